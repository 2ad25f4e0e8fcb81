//! Compares what a node derives from each change with what it derives from the whole state.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use fizz_compose::{decode, json::to_tree, problem::Problems};
use fizz_model::{
    ClusterId, ContainerId, ContainerState, NodeId, ObservedPort, Random, ServiceKey, Slot,
    WallTime,
};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{NEW, node_record};
use crate::{
    state::{
        Change, ClusterState, ContainerRecord, DeploymentRecord, FormerAddressRecord,
        GatewayRecord, ImportEndpoint, IpAllocation, WriterId,
    },
    topology::{
        AddressLayout, HttpBackends, Isolation, NetworkMembers, Pool, PublishedPort, RedirectCache,
        TemplateSpecs, TopologyInputs, TopologyView, ZoneCache,
        zone::{AddressOrder, Answer, DnsName, NetworkName, Question, RecordKind, Zone},
    },
};

const ME: NodeId = NodeId(1);
const NODES: usize = 3;
const CONTAINERS: usize = 14;

/// The services, the ordinary ones first, each with its networks. `gone` is in no file, and `1.web` has the name of a replica.
const SERVICES: [(&str, &str, &[&str]); 10] = [
    ("shop", "web", &["shared", "shop_back"]),
    ("shop", "worker", &["shop_back"]),
    ("blog", "web", &["shared"]),
    ("shop", "db", &["shop_back"]),
    ("shop", "queue", &["shop_back"]),
    ("shop", "gone", &["shop_back"]),
    ("blog", "1.web", &["shared"]),
    ("dns", "server", &["dns_default"]),
    ("dns", "client", &["dns_default"]),
    ("api", "v1", &["api_default"]),
];
const ORDINARY_SERVICES: usize = 3;

/// The Compose files in one of their two versions.
fn models(is_changed: bool) -> [Value; 4] {
    let on_back = json!({"back": null});
    let on_default = json!({"default": null});
    let alias = if is_changed { "www" } else { "front" };
    let shop = json!({
        "name": "shop",
        "networks": {
            "back": {"name": "shop_back", "internal": is_changed},
            "shared": {"name": "shared", "enable_ipv6": !is_changed},
        },
        "services": {
            "web": {"image": "a", "expose": ["80"], "networks": {"back": null, "shared": {"aliases": [alias]}}},
            "worker": {"image": "a", "networks": on_back},
            "db": {"image": "a", "networks": on_back, "x-fizz": {"primary": {"test": "true"}}},
            "queue": {
                "image": "a",
                "networks": on_back,
                "hostname": if is_changed { "q{{.Task.Slot}}" } else { "{{.Task.Slot}}.web" },
                "x-fizz": {"placeholders": true},
            },
        },
    });
    let mut blog = json!({
        "name": "blog",
        "networks": {"default": {"name": "blog_default"}, "shared": {"name": "shared"}},
        "services": {"web": {"image": "a", "networks": {"shared": null}}},
    });
    if is_changed {
        blog["services"]["1.web"] = json!({"image": "a", "networks": {"shared": null}});
        let import = json!({"service": "api/v1", "from": ["here", "rome"], "networks": ["shared"]});
        blog["x-fizz"] = json!({"import": {"v1": import}});
    }
    let dns = json!({
        "name": "dns",
        "networks": {"default": {"name": "dns_default", "ipam": {"config": [{"subnet": "172.20.0.0/24"}]}}},
        "services": {
            "server": {"image": "a", "networks": {"default": {"ipv4_address": "172.20.0.53"}}},
            "client": {"image": "a", "networks": on_default, "dns": ["172.20.0.53"]},
        },
    });
    let api = json!({
        "name": "api",
        "networks": {"default": {"name": "api_default"}},
        "services": {"v1": {"image": "a", "networks": on_default}},
    });
    [shop, blog, dns, api]
}

fn service_key(project: &str, service: &str) -> ServiceKey {
    ServiceKey { project: project.parse().unwrap(), service: service.parse().unwrap() }
}

/// A cluster that changes at random.
struct History {
    random: Random,
    inputs: TopologyInputs,
    /// Of how many choices one is unusual.
    rarity: usize,
}

impl History {
    fn new(seed: u64, rarity: usize) -> Self {
        let inputs = TopologyInputs {
            plan: AddressLayout::new(ClusterId(7), "10.100.0.0/16".parse().unwrap(), 24).unwrap(),
            me: ME,
            state: Arc::new(ClusterState::new(WriterId(1))),
            projects: BTreeMap::new(),
            extensions: BTreeMap::new(),
            unreachable: BTreeSet::new(),
        };
        let mut history = Self { random: Random::new(seed), inputs, rarity };
        for node in 1..=NODES as u128 {
            history.write(Change::Node(NodeId(node), Some(Arc::new(node_record(node)))));
        }
        let import = ImportEndpoint { address: Ipv4Addr::new(10, 100, 1, 200), source: None };
        let imports = [(service_key("blog", "v1"), import)].into();
        let gateway = GatewayRecord { imports, ..GatewayRecord::default() };
        history.write(Change::Gateway(ME, Some(Arc::new(gateway))));
        history.deploy();
        history
    }

    fn write(&mut self, change: Change) {
        drop(Arc::make_mut(&mut self.inputs.state).write_change(change, WallTime(0)));
    }

    fn toss(&mut self) -> bool {
        self.random.below(2) == 0
    }

    fn is_unusual(&mut self) -> bool {
        self.random.below(self.rarity) == 0
    }

    fn any_node(&mut self) -> NodeId {
        NodeId(1 + self.random.below(NODES) as u128)
    }

    fn deploy(&mut self) {
        for model in models(self.toss()) {
            let project = decode::project(&to_tree(&model), &mut Problems::default()).unwrap();
            let deployment = DeploymentRecord {
                version: 1,
                model: "{}".into(),
                working_dir: String::new(),
                files: vec![],
                updated: WallTime(0),
                overlay: !self.is_unusual(),
                removal: None,
            };
            self.write(Change::Deployment(project.name.clone(), Some(Arc::new(deployment))));
            self.inputs.projects.insert(project.name.clone(), Arc::new(project));
        }
    }

    fn step(&mut self) {
        let id = ContainerId(self.random.below(CONTAINERS) as u128);
        match self.random.below(30) {
            0 => self.deploy(),
            1 => self.change_node(),
            2 => self.inputs.unreachable = [self.any_node(), NodeId(9)].into(),
            3 => drop(Arc::make_mut(&mut self.inputs.state).collect_tombstones(&BTreeMap::new())),
            4..=6 => self.write(Change::Container(id, None)),
            7..=12 => self.change_allocation(id),
            13..=15 => self.change_former_address(id),
            _ => self.change_container(id),
        }
    }

    /// Writes a node's record, which may claim the block of another node.
    fn change_node(&mut self) {
        let node = self.any_node();
        let block = if self.toss() { node } else { self.any_node() };
        let mut record = node_record(node.0);
        record.mesh.as_mut().unwrap().claims = node_record(block.0).mesh.unwrap().claims;
        self.write(Change::Node(node, Some(Arc::new(record))));
    }

    /// The usual node and address of a container, or those of another one.
    fn place_of(&mut self, id: ContainerId) -> (NodeId, Ipv4Addr) {
        let number = if self.is_unusual() { self.random.below(CONTAINERS) } else { id.0 as usize };
        let node = (1 + number % NODES) as u8;
        (NodeId(node.into()), Ipv4Addr::new(10, 100, node, 2 + number as u8))
    }

    fn change_allocation(&mut self, id: ContainerId) {
        let (_, v4) = self.place_of(id);
        let address = if self.toss() { v4.into() } else { self.inputs.plan.v6(v4).into() };
        let value = self.toss().then(|| Arc::new(()));
        self.write(Change::IpAllocation(IpAllocation { address, container: id }, value));
    }

    fn change_former_address(&mut self, id: ContainerId) {
        let (node, address) = self.place_of(id);
        let (project, service, _) = SERVICES[self.random.below(SERVICES.len())];
        let slot = Slot(1 + self.random.below(3) as u32);
        let record = FormerAddressRecord { service: service_key(project, service), slot, node };
        let record = (!self.is_unusual()).then(|| Arc::new(record));
        self.write(Change::FormerAddress(address, record));
    }

    fn change_container(&mut self, id: ContainerId) {
        let choices = if self.is_unusual() { SERVICES.len() } else { ORDINARY_SERVICES };
        let (project, service, usual_networks) = SERVICES[self.random.below(choices)];
        let networks = if self.is_unusual() { &["shared", "old"][..] } else { usual_networks };
        let (node, address) = self.place_of(id);
        let is_bridged = self.is_unusual();
        let text = if is_bridged { "172.17.0.2".to_owned() } else { address.to_string() };
        let port = ObservedPort {
            protocol: "tcp".into(),
            target: 80,
            host_ip: "0.0.0.0".into(),
            published: 8080,
            host_mode: self.is_unusual(),
        };
        let slot = Slot(1 + self.random.below(3) as u32);
        let states = [ContainerState::Running, ContainerState::Healthy, ContainerState::Stopped];
        let record = ContainerRecord {
            slot,
            name: format!("{project}-{service}-{}", slot.0).parse().unwrap(),
            state: states[self.random.below(states.len())],
            has_health_check: self.toss(),
            passes_primary_check: service == "db" && self.toss(),
            ports: self.is_unusual().then_some(port).into_iter().collect(),
            addresses: networks.iter().map(|name| ((*name).to_owned(), text.clone())).collect(),
            ..ContainerRecord::pending(id, node, service_key(project, service), NEW, WallTime(0))
        };
        self.write(Change::Container(id, Some(Arc::new(record))));
        if !is_bridged {
            self.write(Change::IpAllocation(IpAllocation::new(address, id), Some(Arc::new(()))));
        }
    }
}

/// What a node's firewall and published ports follow, without the members of its networks.
#[derive(Debug, PartialEq)]
struct LocalRules {
    isolation: Isolation,
    ingress: BTreeMap<PublishedPort, Pool>,
    import_clients: BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>>,
    bridged_hosts: String,
}

impl LocalRules {
    fn of(view: &TopologyView<'_>) -> Self {
        let mut isolation = view.isolation();
        isolation.networks.values_mut().for_each(BTreeSet::clear);
        Self {
            isolation,
            ingress: view.ingress(),
            import_clients: view.import_clients(),
            bridged_hosts: format!("{:?}", view.bridged_hosts()),
        }
    }
}

fn route_pools(inputs: &TopologyInputs, view: &TopologyView<'_>) -> Vec<Pool> {
    let templates = TemplateSpecs::new();
    let backends = HttpBackends::new(ME, &inputs.state, &templates, Some(view));
    let specs = inputs.projects[&service_key("shop", "web").project].services.values();
    specs.map(|it| backends.pool_at(&service_key("shop", it.name.as_str()), it, |_| 80)).collect()
}

/// The answers for the node and each container. The order of namesakes' addresses does not count.
fn answers(zone: &Zone, inputs: &TopologyInputs) -> BTreeMap<String, String> {
    let names = [
        "web",
        "www",
        "front",
        "worker",
        "gone",
        "v1",
        "q1",
        "1.web",
        "2.web",
        "primary.db",
        "replicas.db",
        "shop-web-1",
        "blog-web-2",
        "web.shared",
        "web.shop.fizz.internal",
        "1.web.shop.fizz.internal",
        "1.web.blog.fizz.internal",
        "3.worker.shop.fizz.internal",
        "example.com",
    ];
    let mut questions = names.map(|name| (name.to_owned(), RecordKind::A)).to_vec();
    questions.push(("web.shop".to_owned(), RecordKind::Aaaa));
    questions.push(("_80._tcp.web.shop".to_owned(), RecordKind::Srv));
    questions.extend((2..6).map(|it| (format!("{it}.2.100.10.in-addr.arpa"), RecordKind::Ptr)));
    let allocated = inputs.state.ip_allocations().map(|allocation| allocation.address);
    let mut answers = BTreeMap::new();
    for client in allocated.filter(IpAddr::is_ipv4).chain([Ipv4Addr::LOCALHOST.into()]) {
        for (name, kind) in &questions {
            let question = Question { name: DnsName::from_text(name), kind: *kind };
            let mut answer = zone.answer(client, &question, 0);
            if let Answer::Found { records, additional } = &mut answer {
                records.sort_by_key(|it| format!("{it:?}"));
                additional.sort_by_key(|it| format!("{it:?}"));
                additional.dedup();
            }
            answers.insert(format!("{client} asks for {name}"), format!("{answer:?}"));
        }
    }
    answers
}

fn assert_indexes_match_records(state: &ClusterState) {
    let ids = |keep: &dyn Fn(&ContainerRecord) -> bool| -> BTreeSet<ContainerId> {
        state.containers().filter(|it| keep(it)).map(|it| it.id).collect()
    };
    let key = service_key("shop", "web");
    assert_eq!(ids(&|it| it.node == ME), state.containers_on(ME).map(|it| it.id).collect());
    assert_eq!(ids(&|it| it.service == key), state.containers_of(&key).map(|it| it.id).collect());
    let in_project = state.containers_in(&key.project).map(|it| it.id).collect();
    assert_eq!(ids(&|it| it.service.project == key.project), in_project);
    assert_eq!(ids(&|it| it.is_primary()), state.passing_containers().map(|it| it.id).collect());
    let nodes: BTreeSet<NodeId> = state.containers().map(|it| it.node).collect();
    assert!(state.nodes_with_containers().eq(nodes));
    for id in (0..CONTAINERS as u128).map(ContainerId) {
        let allocations = state.ip_allocations().filter(|it| it.container == id);
        assert!(state.addresses_of(id).eq(allocations.filter_map(|it| it.v4())));
    }
}

/// How often a history has taken the short way.
#[derive(Debug, Default)]
struct Shortcuts {
    rules: usize,
    zone: usize,
}

/// Follows a history as the daemon does, and compares each result with the full view.
fn follow(mut history: History, steps: usize) -> Shortcuts {
    let order = AddressOrder::NearestFirst;
    let mut last = Arc::new(history.inputs.clone());
    let mut rules = LocalRules::of(&last.local_view());
    let mut members = NetworkMembers::default();
    let mut redirects = RedirectCache::default();
    let mut without_data = [service_key("shop", "web")].into_iter().collect();
    let mut zones = ZoneCache::new(Arc::clone(&last), order);
    let mut shortcuts = Shortcuts::default();
    for _ in 0..steps {
        for _ in 0..=history.random.below(2) {
            history.step();
        }
        let inputs = Arc::new(history.inputs.clone());
        let full = inputs.full_view();
        assert_indexes_match_records(&inputs.state);

        if inputs.has_same_local_view(&last) {
            shortcuts.rules += 1;
        } else {
            rules = LocalRules::of(&inputs.local_view());
        }
        assert_eq!(rules, LocalRules::of(&full));
        assert_eq!(route_pools(&inputs, &inputs.local_view()), route_pools(&inputs, &full));

        let networks: Vec<&NetworkName> = rules.isolation.networks.keys().collect();
        let sets = members.of(&networks, &inputs).into_iter();
        let sets = sets.map(|(network, set)| (network, Arc::unwrap_or_clone(set)));
        assert_eq!(full.isolation().networks, sets.collect());

        if history.is_unusual() {
            let keys = SERVICES.iter().map(|(project, service, _)| service_key(project, service));
            without_data = keys.filter(|_| history.toss()).collect();
        }
        let expected = RedirectCache::default().of(&networks, &inputs, &without_data);
        assert_eq!(redirects.of(&networks, &inputs, &without_data), expected);

        // The server may have no query for a while, or none between the preparation and the next change.
        zones.set_inputs(Arc::clone(&inputs));
        match history.random.below(5) {
            0 => {}
            1 => zones.prepare(),
            _ => {
                shortcuts.zone += usize::from(zones.is_updated_in_place());
                let expected = answers(&Zone::new(&full.zone_inputs(order)), &inputs);
                for (question, answer) in answers(&zones.zone(), &inputs) {
                    assert_eq!(answer, expected[&question], "{question}");
                }
            }
        }
        last = Arc::clone(&inputs);
    }
    shortcuts
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases / 4, ..ProptestConfig::default() })]

    #[test]
    fn following_the_changes_gives_the_same_as_a_full_rebuild(seed: u64, rarity in 2_usize..40) {
        follow(History::new(seed, rarity), 50);
    }
}

#[test]
fn most_changes_of_ordinary_containers_rebuild_nothing() {
    let shortcuts = follow(History::new(1, usize::MAX), 200);
    assert!(shortcuts.rules > 30 && shortcuts.zone > 60, "{shortcuts:?}");
}
