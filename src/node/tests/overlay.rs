//! The addresses that a node allocates for its containers.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use crate::{
    gossip::{Epoch, Key, Keyring},
    model::{
        ClusterId, ContainerId, ContainerState, MonotonicTime, NodeId, NodeState, PublicKey,
        RuntimeId, ServiceKey, TemplateHash, WallTime,
    },
    node::{ClusterConfig, Event, MeshConfig, Node, Now, Observation},
    state::{
        Change, ClusterState, ContainerRecord, IpAllocation, MeshRecord, NodeRecord, WriterId,
    },
    swim::Config,
    topology::AddressLayout,
};

const ME: NodeId = NodeId(7);
const WEB: ContainerId = ContainerId(1);
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 100, 1, 2);

fn plan() -> AddressLayout {
    AddressLayout::new(ClusterId(7), "10.100.0.0/16".parse().unwrap(), 24).unwrap()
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
        let _update = state.write(change, now.wall);
    }
    let config = ClusterConfig {
        keys: Keyring::new(Epoch(1), Key::new([1; 32])),
        incarnation: 1,
        config: Config::lan(),
        mesh: Some(MeshConfig {
            plan: plan(),
            key: PublicKey([1; 32]),
            endpoints: vec![],
            degraded: false,
        }),
    };
    let mut node = Node::new(ME, startup_record, state, 1).with_cluster(config, *now);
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
    let (v4, v6) = (IpAddr::V4(ADDRESS), IpAddr::V6(plan().v6(ADDRESS)));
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
