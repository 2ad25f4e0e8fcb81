//! Tests of the ingress: the backends of published ports, and their shares of the connections.

mod incremental;
mod redirects;
mod versions;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

use fizz_compose::{decode, json::to_tree, problem::Problems};
use fizz_model::{
    ClusterId, ContainerId, ContainerState, NodeId, NodeState, ObservedPort, ProjectName,
    PublicKey, ServiceKey, TemplateHash, WallTime,
    spec::{ProjectSpec, Protocol},
};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{
    AddressLayout, Backend, CanaryGroup, HttpBackends, MAGLEV_TABLE_SIZE, Pool, PublishedPort,
    TemplateSpecs, TopologyView,
    zone::{AddressOrder, Answer, Data, DnsName, Question, RecordKind, Service, SoaZone, Zone},
};
use crate::state::{
    Change, ClusterState, ContainerRecord, DesiredState, IpAllocation, MeshRecord, NodeRecord,
    Rollout, ServiceRecord, Stage, Template, WriterId,
};

const PORT: PublishedPort = PublishedPort { protocol: Protocol::Tcp, port: 8080, host_ip: None };
const OLD: TemplateHash = TemplateHash(1);
const NEW: TemplateHash = TemplateHash(2);

/// A cluster of two nodes with one service. Its containers alternate between the nodes.
struct TestCluster {
    plan: AddressLayout,
    state: ClusterState,
    projects: BTreeMap<ProjectName, Arc<ProjectSpec>>,
}

fn template(revision: TemplateHash) -> Template {
    Template {
        definition: "{}".into(),
        base_hash: revision,
        hash: revision,
        image: None,
        old_resource_definitions: None,
    }
}

impl TestCluster {
    fn new(update: &Value, stage: Stage, containers: &[TemplateHash], host_mode: bool) -> Self {
        let plan = AddressLayout::new(ClusterId(7), "10.100.0.0/16".parse().unwrap(), 24);
        let mut cluster = Self {
            plan: plan.unwrap(),
            state: ClusterState::new(WriterId(1)),
            projects: BTreeMap::new(),
        };
        let model = json!({"name": "shop", "services": {"web": {
            "image": "web", "x-fizz": {"update": update},
        }}});
        let project = decode::project(&to_tree(&model), &mut Problems::default()).unwrap();
        cluster.projects.insert(project.name.clone(), Arc::new(project));
        for node in [1, 2] {
            cluster.write(Change::Node(NodeId(node), Some(Arc::new(node_record(node)))));
        }
        let current = if stage == Stage::RollingBack { OLD } else { NEW };
        cluster.write(Change::Service(web(), Some(Arc::new(service_record(current, stage)))));
        for (index, revision) in (0_u8..).zip(containers) {
            let id = ContainerId(u128::from(index) + 1);
            let node = NodeId(u128::from(index % 2) + 1);
            let port = ObservedPort {
                protocol: "tcp".into(),
                target: 80,
                host_ip: "0.0.0.0".into(),
                published: PORT.port,
                host_mode,
            };
            let record = ContainerRecord {
                state: ContainerState::Running,
                handled_start_requests: 1_u64.into(),
                ports: vec![port],
                ..ContainerRecord::pending(id, node, web(), *revision, WallTime(0))
            };
            cluster.write(Change::Container(id, Some(Arc::new(record))));
            let address = Ipv4Addr::new(10, 100, index % 2 + 1, index + 2);
            let allocation = IpAllocation::new(address, id);
            cluster.write(Change::IpAllocation(allocation, Some(Arc::new(()))));
        }
        cluster
    }

    fn write(&mut self, change: Change) {
        drop(self.state.write_change(change, WallTime(0)));
    }

    /// Publishes a port of the service. `compose_port`: the port as in a Compose file. `recorded_host_ip`: the host address in
    /// the container's record.
    fn set_port(&mut self, compose_port: &str, recorded_host_ip: &str) {
        let (host, port) = compose_port.rsplit_once(':').unwrap_or(("", compose_port));
        let mut port = json!({"target": 80, "published": port, "protocol": "tcp"});
        if !host.is_empty() {
            port["host_ip"] = json!(host.trim_matches(['[', ']']));
        }
        let model = json!({"name": "shop", "services": {"web": {"image": "web", "ports": [port]}}});
        let project = decode::project(&to_tree(&model), &mut Problems::default()).unwrap();
        self.projects.insert(project.name.clone(), Arc::new(project));
        self.update_record(|record| record.ports[0].host_ip = recorded_host_ip.to_owned());
    }

    /// Connects the first container to these networks. `with` has IPv6, `without` does not.
    fn connect(&mut self, networks: &[&str]) {
        let network_specs =
            json!({"with": {"name": "with"}, "without": {"name": "without", "enable_ipv6": false}});
        let model = json!({"name": "shop", "services": {"web": {"image": "web"}}, "networks": network_specs});
        let project = decode::project(&to_tree(&model), &mut Problems::default()).unwrap();
        self.projects.insert(project.name.clone(), Arc::new(project));
        let addresses =
            networks.iter().map(|network| ((*network).to_owned(), String::new())).collect();
        self.update_record(|record| record.addresses = addresses);
    }

    /// Changes the record of the first container.
    fn update_record(&mut self, update: impl FnOnce(&mut ContainerRecord)) {
        let id = ContainerId(1);
        let mut record = ContainerRecord::clone(self.state.container(id).unwrap());
        update(&mut record);
        self.write(Change::Container(id, Some(Arc::new(record))));
    }

    fn pool(&self, node: u128) -> Pool {
        let unreachable = BTreeSet::new();
        let view =
            TopologyView::new(self.plan, NodeId(node), &self.state, &self.projects, &unreachable);
        view.ingress().remove(&PORT).unwrap_or_default()
    }

    /// The percentage of the connections that each container gets.
    fn percentages(&self) -> Vec<usize> {
        let container = |backend: &Backend| backend.container;
        let table = self.pool(1).fallback_table(container);
        assert_eq!(table, self.pool(2).fallback_table(container), "all nodes have the same table");
        let mut slot_counts: BTreeMap<ContainerId, usize> = BTreeMap::new();
        table.iter().for_each(|container| *slot_counts.entry(*container).or_default() += 1);
        let ids = self.state.containers().map(|container| container.id);
        let slot_count = |id| slot_counts.get(&id).copied().unwrap_or(0);
        ids.map(|id| (slot_count(id) * 100 + MAGLEV_TABLE_SIZE / 2) / MAGLEV_TABLE_SIZE).collect()
    }
}

fn web() -> ServiceKey {
    ServiceKey { project: "shop".parse().unwrap(), service: "web".parse().unwrap() }
}

fn node_record(node: u128) -> NodeRecord {
    let block = format!("10.100.{node}.0/24").parse().unwrap();
    let mesh = MeshRecord {
        key: PublicKey([u8::try_from(node).unwrap(); 32]),
        endpoints: vec![],
        observed_endpoints: BTreeMap::new(),
        peers_without_direct_path: BTreeSet::new(),
        degraded: false,
        ingress_degraded: None,
        claims: BTreeMap::from([(block, WallTime(0))]),
    };
    let name = format!("n{node}").parse().unwrap();
    NodeRecord {
        mesh: Some(mesh),
        ..NodeRecord::without_machine_facts(name, NodeState::Alive, WallTime(0))
    }
}

fn service_record(current: TemplateHash, stage: Stage) -> ServiceRecord {
    ServiceRecord {
        template: template(current),
        previous: Some(Arc::new(template(OLD))),
        rollout: Rollout { stage, last_failure: None },
        target_nodes: BTreeMap::new(),
        cron_start_time: None,
        completed_job_slots: BTreeSet::new(),
        replicas: 4,
        desired_state: DesiredState::Run,
        restart_requests: 0,
        start_requests: 1,
        grace: None,
        renew_volumes: false,
    }
}

#[test]
fn canaries_get_their_configured_weight_until_they_are_promoted() {
    let one_canary = json!({"canary": 1, "canary_weight": 10});
    let percentages = |update: &Value, stage, containers: &[TemplateHash]| {
        TestCluster::new(update, stage, containers, false).percentages()
    };
    let one_updated = [NEW, OLD, OLD, OLD];
    assert_eq!(percentages(&one_canary, Stage::Canary, &one_updated), [10, 30, 30, 30]);
    assert_eq!(percentages(&one_canary, Stage::Paused, &one_updated), [10, 30, 30, 30]);
    assert_eq!(
        percentages(&json!({"canary": 1}), Stage::Canary, &one_updated),
        [25; 4],
        "there is no canary weight"
    );
    let two_canaries = json!({"canary": 2, "canary_weight": 10});
    assert_eq!(percentages(&two_canaries, Stage::Canary, &[NEW, NEW, OLD, OLD]), [5, 5, 45, 45]);
    // After the promotion all replicas are equal, even if the rollout is paused.
    assert_eq!(percentages(&one_canary, Stage::Progressing, &one_updated), [25; 4]);
    assert_eq!(percentages(&one_canary, Stage::Paused, &[NEW, NEW, OLD, OLD]), [25; 4]);
    // There are no other replicas.
    assert_eq!(percentages(&one_canary, Stage::Canary, &[NEW]), [100]);
}

#[test]
fn a_failing_replica_gets_no_new_connections_if_others_suffice() {
    let percentages = |containers: &[TemplateHash]| {
        TestCluster::new(&json!({}), Stage::RollingBack, containers, false).percentages()
    };
    assert_eq!(percentages(&[NEW, OLD, OLD, OLD]), [0, 33, 33, 33]);
    assert_eq!(
        percentages(&[NEW, NEW, OLD, OLD]),
        [25; 4],
        "the others may not have enough capacity"
    );
}

#[test]
fn names_ports_and_routes_lead_to_the_only_replica_that_passes_the_primary_check() {
    let mut cluster = TestCluster::new(&json!({}), Stage::Done, &[NEW, NEW, NEW], false);
    let model = json!({"name": "shop", "networks": {"default": {}}, "services": {"web": {
        "image": "web", "networks": {"default": null}, "x-fizz": {"primary": {"test": "true"}},
    }}});
    let project = decode::project(&to_tree(&model), &mut Problems::default()).unwrap();
    let spec = Arc::clone(&project.services[&web().service]);
    cluster.projects.insert(project.name.clone(), Arc::new(project));
    // Container 2 runs on node 2, and the others on node 1.
    for (passing, unreachable, primary, replicas, draining) in [
        (&[][..], None, &[][..], &[1, 2, 3][..], &[1, 2, 3][..]),
        (&[2], None, &[2], &[1, 3], &[1, 3]),
        (&[2, 3], None, &[], &[1], &[1, 2, 3]),
        (&[2], Some(NodeId(2)), &[2], &[1, 3], &[1, 3]),
        (&[2, 3], Some(NodeId(2)), &[3], &[1], &[1]),
    ] {
        for id in [1, 2, 3].map(ContainerId) {
            let record = ContainerRecord {
                passes_primary_check: passing.contains(&id.0),
                addresses: [("shop_default".to_owned(), String::new())].into(),
                ..ContainerRecord::clone(cluster.state.container(id).unwrap())
            };
            cluster.write(Change::Container(id, Some(Arc::new(record))));
        }
        let unreachable = BTreeSet::from_iter(unreachable);
        let TestCluster { plan, state, projects } = &cluster;
        let view = TopologyView::new(*plan, NodeId(1), state, projects, &unreachable);
        let ids = |set: &BTreeSet<Backend>| Vec::from_iter(set.iter().map(|it| it.container.0));
        let templates = TemplateSpecs::new();
        let backends = HttpBackends::new(NodeId(1), state, &templates, Some(&view));
        for pool in [view.ingress().remove(&PORT).unwrap(), backends.pool_at(&web(), &spec, |_| 80)]
        {
            assert_eq!(
                [ids(&pool.active), ids(&pool.draining)],
                [primary, draining],
                "{passing:?}"
            );
        }
        let mut inputs = view.zone_inputs(AddressOrder::Rotated);
        inputs.services.push(Service {
            key: web(),
            networks: BTreeMap::new(),
            links: vec![],
            external_links: vec![],
            resolvers: vec![],
            search_domains: vec![],
            ports: vec![],
            primary_scope: Some("web".into()),
        });
        let zone = Zone::new(&inputs);
        for (role, expected) in [("primary", primary), ("replicas", replicas)] {
            let name = DnsName::from_text(&format!("{role}.web.shop.fizz.internal"));
            let question = Question { name, kind: RecordKind::A };
            let records = expected.iter().map(|id| Data::A(view.addresses()[&ContainerId(*id)]));
            let expected = match expected {
                [] => Answer::NoData(SoaZone::Domain),
                _ => Answer::Found { records: records.collect(), additional: vec![] },
            };
            assert_eq!(zone.answer(Ipv4Addr::LOCALHOST.into(), &question, 0), expected);
        }
    }
}

#[test]
fn the_services_of_a_group_have_no_primary_if_two_of_them_pass_the_check() {
    let mut cluster = TestCluster::new(&json!({}), Stage::Done, &[NEW, NEW], false);
    let mut other = ContainerRecord::clone(cluster.state.container(ContainerId(2)).unwrap());
    other.service.service = "other".parse().unwrap();
    other.passes_primary_check = true;
    cluster.write(Change::Container(other.id, Some(Arc::new(other))));
    cluster.update_record(|record| record.passes_primary_check = true);
    for (group, primaries) in [("one", 0), ("two", 2)] {
        let service =
            |group| json!({"image": "a", "x-fizz": {"group": group, "primary": {"test": "a"}}});
        let model =
            json!({"name": "shop", "services": {"web": service("one"), "other": service(group)}});
        let project = decode::project(&to_tree(&model), &mut Problems::default()).unwrap();
        cluster.projects.insert(project.name.clone(), Arc::new(project));
        assert_eq!(cluster.pool(1).active.len(), primaries);
    }
}

#[test]
fn a_host_mode_port_is_routed_to_local_containers_only() {
    let cluster = TestCluster::new(&json!({}), Stage::Done, &[NEW, NEW], true);
    for node in [1, 2] {
        let active = cluster.pool(node).active;
        assert_eq!(active.iter().map(|backend| backend.node).collect::<Vec<_>>(), [NodeId(node)]);
    }
}

fn published_port(cluster: &TestCluster) -> (Option<IpAddr>, [bool; 2]) {
    let unreachable = BTreeSet::new();
    let view =
        TopologyView::new(cluster.plan, NodeId(1), &cluster.state, &cluster.projects, &unreachable);
    let mut ports = view.ingress().into_keys();
    let port = ports.next().unwrap();
    assert_eq!(ports.next(), None);
    (port.host_ip, [false, true].map(|ipv6| port.has_family(ipv6)))
}

#[test]
fn a_port_on_the_any_address_serves_its_own_family_only() {
    let mut cluster = TestCluster::new(&json!({}), Stage::Done, &[NEW], false);
    let v4 = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    let v6 = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
    for (compose_port, recorded_host_ip, expected) in [
        (json!("8080"), "0.0.0.0", (None, [true, true])),
        (json!("0.0.0.0:8080"), "0.0.0.0", (Some(v4), [true, false])),
        (json!("[::]:8080"), "::", (Some(v6), [false, true])),
    ] {
        cluster.set_port(compose_port.as_str().unwrap(), recorded_host_ip);
        assert_eq!(published_port(&cluster), expected, "{compose_port}");
    }
}

#[test]
fn a_containers_ipv6_address_is_published_if_it_serves_ipv6_and_its_network_has_ipv6() {
    let mut cluster = TestCluster::new(&json!({}), Stage::Done, &[NEW], false);
    let id = ContainerId(1);
    let v4 = Ipv4Addr::new(10, 100, 1, 2);
    let ipv6_state = |cluster: &TestCluster| {
        let unreachable = BTreeSet::new();
        let view = TopologyView::new(
            cluster.plan,
            NodeId(1),
            &cluster.state,
            &cluster.projects,
            &unreachable,
        );
        let networks = view.zone_inputs(AddressOrder::Rotated).replicas.remove(0).networks;
        let publish_aaaa: Vec<bool> =
            networks.into_values().map(|network| network.publish_aaaa).collect();
        let pool = view.ingress().into_values().next().unwrap();
        (publish_aaaa, pool.active.first().unwrap().ipv6, view.isolation().ipv4_only.contains(&v4))
    };
    cluster.connect(&["with", "without"]);
    assert_eq!(
        ipv6_state(&cluster),
        (vec![false, false], false, false),
        "its node has not allocated the IPv6 address"
    );
    let allocation = IpAllocation { address: cluster.plan.v6(v4).into(), container: id };
    cluster.write(Change::IpAllocation(allocation, Some(Arc::new(()))));
    assert_eq!(ipv6_state(&cluster), (vec![true, false], true, false));
    cluster.connect(&["without"]);
    assert_eq!(ipv6_state(&cluster), (vec![false], false, true));
}

fn backends(first: u8, count: u8) -> BTreeSet<Backend> {
    let backend = |number: u8| Backend {
        container: ContainerId(u128::from(number) + 1),
        address: Ipv4Addr::new(10, 100, 0, number),
        port: 80,
        node: NodeId(u128::from(number % 3)),
        ipv6: number.is_multiple_of(2),
    };
    (first..first + count).map(backend).collect()
}

proptest! {
    #[test]
    fn canaries_get_their_weight_on_every_node(
        canary_count in 1_u8..6,
        other_count in 1_u8..30,
        percent in 0_u32..=100,
        local_first: bool,
    ) {
        let canaries = backends(0, canary_count);
        let others = backends(canary_count, other_count);
        let active = &canaries | &others;
        let group = CanaryGroup { percent, canaries: canaries.clone(), others };
        let pool = Pool { active, canary_groups: vec![group], local_first, ..Pool::default() };
        for node in 0..3 {
            let expected = percent as usize * MAGLEV_TABLE_SIZE / 100;
            let table = pool.table(NodeId(node), |backend| *backend);
            for backends in [table, pool.active_backends(NodeId(node))] {
                let canary_slots = backends.iter().filter(|backend| canaries.contains(backend)).count();
                let canary_slots = canary_slots * MAGLEV_TABLE_SIZE / backends.len();
                // Each backend gets a whole number of slots.
                let is_close = canary_slots.abs_diff(expected) <= 1 + usize::from(canary_count + other_count);
                prop_assert!(is_close, "{canary_slots} of {MAGLEV_TABLE_SIZE}, not {expected}");
            }
        }
    }
}
