//! The addresses that a node allocates for its containers.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use fizz_cluster::{
    gossip::{Epoch, Key, Keyring},
    state::{
        Change, ClusterState, ContainerRecord, EncodingVersion, IpAllocation, MeshRecord,
        NodeRecord, WriterId,
    },
    swim::Config,
    topology::AddressLayout,
};
use fizz_model::{
    ClusterId, ContainerId, ContainerState, ImageId, MonotonicTime, NodeId, NodeState,
    ObservedContainer, PublicKey, RuntimeId, RuntimeState, ServiceKey, TemplateHash, WallTime,
};
use serde_json::json;

use crate::{
    ClusterConfig, DeployRequest, Effect, Event, Launch, MeshConfig, Node, Now, Observation,
    Request, RequestId,
};

const ME: NodeId = NodeId(7);
const WEB: ContainerId = ContainerId(1);
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 100, 1, 2);

fn plan() -> AddressLayout {
    AddressLayout::new(ClusterId(7), "10.100.0.0/16".parse().unwrap(), 24).unwrap()
}

fn cluster_config() -> ClusterConfig {
    ClusterConfig {
        keys: Keyring::new(Epoch(1), Key::new([1; 32])),
        incarnation: 1,
        config: Config::lan(),
        mesh: Some(MeshConfig {
            plan: plan(),
            key: PublicKey([1; 32]),
            endpoints: vec![],
            degraded: false,
        }),
    }
}

/// A node that is alone in its cluster, with a container that has an address of the node's block.
fn node(now: &mut Now) -> Node {
    let mesh = MeshRecord {
        key: PublicKey([1; 32]),
        endpoints: vec![],
        observed_endpoints: BTreeMap::new(),
        peers_without_direct_path: BTreeSet::new(),
        degraded: false,
        ingress_degraded: None,
        claims: BTreeMap::from([("10.100.1.0/24".parse().unwrap(), WallTime(0))]),
    };
    let startup_record = NodeRecord {
        writer: WriterId(1),
        mesh: Some(mesh),
        version: EncodingVersion::NEWEST.advertised_version("0"),
        cpus: 1,
        memory_bytes: 1 << 30,
        ..NodeRecord::without_machine_facts("here".parse().unwrap(), NodeState::Alive, WallTime(0))
    };
    let service = ServiceKey { project: "shop".parse().unwrap(), service: "web".parse().unwrap() };
    let container = ContainerRecord {
        state: ContainerState::Running,
        runtime_id: Some(RuntimeId("web".into())),
        addresses: [("shop_default".to_owned(), ADDRESS.to_string())].into(),
        ..ContainerRecord::pending(WEB, ME, service, TemplateHash(1), WallTime(0))
    };
    let mut state = ClusterState::new(WriterId(1));
    for change in [
        Change::Node(ME, Some(Arc::new(startup_record.clone()))),
        Change::Container(WEB, Some(Arc::new(container))),
        Change::IpAllocation(IpAllocation::new(ADDRESS, WEB), Some(Arc::new(()))),
    ] {
        let _update = state.write_change(change, now.wall);
    }
    let mut node = Node::new(ME, startup_record, state, 1).with_cluster(cluster_config(), *now);
    for _ in 0..500 {
        now.monotonic.0 += 10;
        node.handle(Event::Tick, *now);
    }
    node
}

fn allocated(node: &Node) -> Vec<IpAddr> {
    node.state().ip_allocations().map(|ip_allocation| ip_allocation.address).collect()
}

#[test]
fn a_containers_ipv6_address_is_allocated_only_while_its_programs_answer_there() {
    let mut now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let mut node = node(&mut now);
    let v4 = IpAddr::V4(ADDRESS);
    let v6 = IpAddr::V6(plan().v6(ADDRESS));
    assert_eq!(allocated(&node), [v4]);
    node.handle(Event::Ipv6SupportChanged(WEB, true), now);
    assert_eq!(allocated(&node), [v4, v6]);
    node.handle(Event::Ipv6SupportChanged(WEB, false), now);
    assert_eq!(allocated(&node), [v4]);
    node.handle(Event::Ipv6SupportChanged(WEB, true), now);
    // After a restart of the daemon with both allocations, the container has its IPv4 address.
    let state = ClusterState::clone(node.state());
    let restarted = Node::new(ME, (**node.state().nodes().get(&ME).unwrap()).clone(), state, 2);
    assert_eq!(restarted.agent.address_of(WEB), Some(ADDRESS));
    // The container was removed, and both addresses are free.
    node.handle(Event::ContainerObserved(WEB, Observation::default()), now);
    assert_eq!(allocated(&node), [] as [IpAddr; 0]);
}

#[test]
fn a_stopped_container_whose_address_is_recorded_nowhere_gets_one_before_it_starts() {
    let mut now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let mut before = node(&mut now);
    let own_record = (**before.state().nodes().get(&ME).unwrap()).clone();
    let model = json!({"name": "blog", "networks": {"default": {"name": "blog_default"}},
        "services": {"db": {"image": "db", "restart": "always", "networks": {"default": null}}}});
    let request = Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }));
    let events = [
        Event::RuntimeFound("docker 28".into()),
        Event::ContainersListed(vec![], BTreeMap::new()),
        Event::Requested(RequestId(1), request),
    ];
    let launch = first_launch(&mut before, events, &mut now);
    let allocation = IpAllocation::new(launch.address.unwrap(), launch.container);
    // The data directory has the deployment, but neither the container nor its address.
    let mut state = ClusterState::clone(before.state());
    let _update = state.write_change(Change::Container(launch.container, None), now.wall);
    let _update = state.write_change(Change::IpAllocation(allocation, None), now.wall);
    let mut restored = Node::new(ME, own_record, state, 2).with_cluster(cluster_config(), now);
    let exited = RuntimeState::Exited { code: 255, oom_killed: false, finished_at: now.wall };
    let stopped = observed(&launch, exited, now);
    let events = [
        Event::RuntimeFound("docker 28".into()),
        Event::ContainersListed(vec![stopped], BTreeMap::new()),
    ];
    let start = first_launch(&mut restored, events, &mut now);
    assert_eq!(start.container, launch.container);
    assert!(start.address.is_some());
}

#[test]
fn a_replica_that_serves_over_ipv6_stays_until_its_successor_does_or_has_had_the_time() {
    let time_until_stop = |has_ipv6: bool, detected_after: Option<u64>| {
        let mut now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
        let mut node = node(&mut now);
        node.handle(Event::RuntimeFound("docker 28".into()), now);
        node.handle(Event::ContainersListed(vec![], BTreeMap::new()), now);
        let (old, started) = launch_version(&mut node, "web:1", &mut now);
        node.handle(started, now);
        node.handle(Event::Ipv6SupportChanged(old, has_ipv6), now);
        let (new, started) = launch_version(&mut node, "web:2", &mut now);
        let mut effects = node.handle(started, now);
        for elapsed in (0..10_000).step_by(10) {
            if effects
                .iter()
                .any(|it| matches!(it, Effect::Stop { container, .. } if *container == old))
            {
                return elapsed;
            }
            now.monotonic.0 += 10;
            now.wall.0 += 10;
            let is_detected = detected_after == Some(elapsed);
            let event =
                if is_detected { Event::Ipv6SupportChanged(new, true) } else { Event::Tick };
            effects = node.handle(event, now);
        }
        panic!("the old replica is never stopped");
    };
    for (has_ipv6, detected_after, expected) in
        [(false, None, 0..100), (true, Some(500), 500..700), (true, None, 3_000..3_200)]
    {
        let elapsed = time_until_stop(has_ipv6, detected_after);
        assert!(expected.contains(&elapsed), "{elapsed} ms instead of {expected:?}");
    }
}

#[test]
fn a_removed_containers_address_stays_with_its_replica_until_the_service_is_deleted() {
    let mut now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let mut node = node(&mut now);
    node.handle(Event::RuntimeFound("docker 28".into()), now);
    node.handle(Event::ContainersListed(vec![], BTreeMap::new()), now);
    let former = |node: &Node| -> Vec<Ipv4Addr> {
        node.state().former_addresses().iter().map(|(address, _)| *address).collect()
    };

    let mut addresses = vec![];
    let mut old = None;
    for version in 1..=3 {
        let (new, started) = launch_version(&mut node, &format!("web:{version}"), &mut now);
        addresses.extend(node.state().addresses_of(new));
        node.handle(started, now);
        if let Some(old) = old.replace(new) {
            node.agent.delete_container_records(&mut node.store, &[old], now);
        }
        now.monotonic.0 += 6_000;
        now.wall.0 += 6_000;
    }
    assert_ne!(addresses[0], addresses[1]);
    assert_eq!(addresses[2], addresses[0], "the replica gets its former address again");
    assert_eq!(BTreeSet::from_iter(former(&node)), BTreeSet::from_iter(addresses));

    let web = ServiceKey { project: "blog".parse().unwrap(), service: "web".parse().unwrap() };
    node.store.delete_service_records(vec![web], now);
    assert!(former(&node).is_empty());
}

/// Deploys a service that is updated start-first. Returns its new container, and the event that reports its start.
fn launch_version(node: &mut Node, image: &str, now: &mut Now) -> (ContainerId, Event) {
    let model = json!({"name": "blog", "networks": {"default": {"name": "blog_default"}},
        "services": {"web": {"image": image, "networks": {"default": null},
            "deploy": {"update_config": {"order": "start-first", "monitor": "1ms"}}}}});
    let request = Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }));
    let launch = first_launch(node, [Event::Requested(RequestId(1), request)], now);
    let running = RuntimeState::Running { started_at: now.wall, paused: false };
    let container = Some(Box::new(observed(&launch, running, *now)));
    let observation = Observation { container, image_health: None };
    (launch.container, Event::OperationFinished(launch.container, Ok(()), Some(observation)))
}

fn observed(launch: &Launch, state: RuntimeState, now: Now) -> ObservedContainer {
    ObservedContainer {
        writes_volumes: false,
        runtime_id: RuntimeId(launch.container.to_string().into()),
        name: launch.name.to_string(),
        container: launch.container,
        project: launch.service.project.clone(),
        service: launch.service.service.clone(),
        slot: launch.slot,
        template_hash: launch.template_hash,
        one_off: false,
        image: ImageId("db".into()),
        command: String::new(),
        state,
        created: now.wall,
        addresses: BTreeMap::new(),
        networks: None,
        ports: vec![],
        namespace_owners: vec![],
    }
}

/// Passes events and then time to a node, until it creates or starts a container.
fn first_launch(node: &mut Node, events: impl IntoIterator<Item = Event>, now: &mut Now) -> Launch {
    for event in events.into_iter().chain(std::iter::repeat_with(|| Event::Tick).take(2_000)) {
        now.monotonic.0 += 10;
        now.wall.0 += 10;
        for effect in node.handle(event, *now) {
            if let Effect::Launch(launch) | Effect::Start(launch) = effect {
                return *launch;
            }
        }
    }
    panic!("the node starts no container");
}
