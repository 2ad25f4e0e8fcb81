//! A small cluster for scenarios: nodes, services and their containers.

use std::collections::BTreeMap;

use fizz_compose::{decode, json::to_tree, problem::Problems};
use fizz_model::{
    ContainerId, NodeId, Random, ServiceKey, ServiceName, Slot, WallTime, spec::ProjectSpec,
};
use serde_json::{Value, json};

use crate::{
    Count, ExistingContainer, NodeExplanation, NodeInfo, NodeTable, PlacedContainer, Placement,
    PlacementGroup, PlacementRequest, PlacementRules, RuntimeAvailability, Schedulability, Usage,
    explain, place, placement_order,
};

pub(super) const GIB: u64 = 1 << 30;

/// Nodes, and services with the containers that hold their slots.
#[derive(Clone, Default)]
pub(super) struct Harness {
    pub(super) nodes: BTreeMap<NodeId, NodeInfo>,
    pub(super) services: BTreeMap<ServiceKey, Service>,
    pub(super) usage: Usage,
    /// The number of containers created so far.
    created: u64,
}

#[derive(Clone)]
pub(super) struct Service {
    pub(super) rules: PlacementRules,
    pub(super) count: Count,
    pub(super) containers: Vec<ExistingContainer>,
    pub(super) target_nodes: BTreeMap<Slot, NodeId>,
}

pub(super) fn node(id: u128) -> NodeInfo {
    NodeInfo {
        id: NodeId(id),
        name: format!("n{id}"),
        labels: BTreeMap::new(),
        architecture: "x86_64".to_owned(),
        cpus_milli: 4000,
        memory_bytes: 8 * GIB,
        runtime: RuntimeAvailability::Available,
        schedulability: Schedulability::Schedulable,
        local_resources: [].into(),
    }
}

pub(super) fn key(name: &str) -> ServiceKey {
    ServiceKey { project: "shop".parse().unwrap(), service: name.parse().unwrap() }
}

/// A project `shop` with these services. Each gets an image.
pub(super) fn project(services: &Value, volumes: &Value) -> ProjectSpec {
    let mut services = services.clone();
    for (_, service) in services.as_object_mut().unwrap() {
        service["image"] = json!("app");
    }
    let root = json!({"name": "shop", "services": services, "volumes": volumes});
    let mut problems = Problems::default();
    decode::project(&to_tree(&root), &mut problems).unwrap_or_else(|| panic!("{problems}"))
}

impl Harness {
    /// A cluster with this number of equal, schedulable nodes: `n1`, `n2` and so on.
    pub(super) fn with_nodes(nodes: u128) -> Self {
        let nodes = (1..=nodes).map(|number| (NodeId(number), node(number))).collect();
        Self { nodes, ..Self::default() }
    }

    /// Deploys these services.
    pub(super) fn with_services(mut self, services: &Value) -> Self {
        self.deploy(services, &json!({}));
        self
    }

    pub(super) fn deploy(&mut self, services: &Value, volumes: &Value) {
        let project = project(services, volumes);
        for (name, spec) in &project.services {
            let count = match spec.deploy.mode {
                fizz_model::spec::DeployMode::Replicated(slots)
                | fizz_model::spec::DeployMode::ReplicatedJob(slots) => Count::Slots(slots),
                fizz_model::spec::DeployMode::Global | fizz_model::spec::DeployMode::GlobalJob => {
                    Count::OnePerNode
                }
            };
            let rules = PlacementRules::from_spec(spec, &project);
            let old_service = self.services.remove(&key(name.as_str()));
            let (containers, target_nodes) = old_service
                .map(|service| (service.containers, service.target_nodes))
                .unwrap_or_default();
            let service = Service { rules, count, containers, target_nodes };
            self.services.insert(key(name.as_str()), service);
        }
    }

    pub(super) fn node(&mut self, id: u128) -> &mut NodeInfo {
        self.nodes.get_mut(&NodeId(id)).unwrap()
    }

    pub(super) fn service(&mut self, name: &str) -> &mut Service {
        self.services.get_mut(&key(name)).unwrap()
    }

    pub(super) fn node_table(&self) -> NodeTable {
        NodeTable::new(self.nodes.values().cloned())
    }

    pub(super) fn request<'a>(&'a self, key: &'a ServiceKey) -> PlacementRequest<'a> {
        let Service { rules, count, containers, target_nodes } = &self.services[key];
        PlacementRequest {
            service: key,
            rules,
            count: *count,
            slots_to_place: None,
            containers,
            target_nodes,
        }
    }

    /// The placement groups: one for each service, or one for all services if they are colocated.
    pub(super) fn groups(&self, colocated: bool) -> Vec<PlacementGroup<'_>> {
        let requests: Vec<_> = self.services.keys().map(|service| self.request(service)).collect();
        if colocated {
            vec![PlacementGroup { requests, colocated }]
        } else {
            requests
                .into_iter()
                .map(|request| PlacementGroup { requests: vec![request], colocated })
                .collect()
        }
    }

    pub(super) fn place(&self, name: &str) -> Placement {
        let requests = vec![self.request(self.services.get_key_value(&key(name)).unwrap().0)];
        place(&PlacementGroup { requests, colocated: false }, &self.node_table(), &self.usage)
    }

    /// The nodes of a service's slots, in slot order.
    pub(super) fn nodes_of(&self, name: &str) -> Vec<u128> {
        self.place(name).assignments.iter().map(|assignment| assignment.node.0).collect()
    }

    /// Explains the placement of a service, node by node.
    pub(super) fn explain(&self, name: &str) -> Vec<NodeExplanation> {
        let requests = vec![self.request(self.services.get_key_value(&key(name)).unwrap().0)];
        let group = PlacementGroup { requests, colocated: false };
        explain(&group, &key(name).service, &self.node_table(), &self.usage)
    }

    /// The reasons why a node cannot take another replica of a service, joined by `; `.
    pub(super) fn rejections(&self, name: &str, node: u128) -> String {
        let explanation =
            self.explain(name).into_iter().find(|explanation| explanation.node.0 == node).unwrap();
        let rejections: Vec<String> =
            explanation.rejections.iter().map(ToString::to_string).collect();
        rejections.join("; ")
    }

    /// Places all services, one after another, and runs their containers there. Returns the number of unplaced slots.
    pub(super) fn settle(&mut self) -> usize {
        self.settle_as(false)
    }

    /// The same. `colocated`: whether all services must share one node.
    pub(super) fn settle_as(&mut self, colocated: bool) -> usize {
        let names =
            placement_order(self.services.iter().map(|(key, service)| (key, &service.rules)));
        let names: Vec<ServiceKey> = names.into_iter().cloned().collect();
        let node_table = self.node_table();
        let groups: Vec<&[ServiceKey]> =
            if colocated { vec![&names[..]] } else { names.chunks(1).collect() };
        let mut unplaced = 0;
        for group in groups {
            let requests = group.iter().map(|service| self.request(service)).collect();
            let placement =
                place(&PlacementGroup { requests, colocated }, &node_table, &self.usage);
            unplaced += placement.unplaced.len();
            for name in group {
                self.run(name, &placement);
            }
        }
        unplaced
    }

    /// Moves a service's containers to the nodes of a placement.
    fn run(&mut self, name: &ServiceKey, placement: &Placement) {
        let service = self.services.get_mut(name).unwrap();
        let assignments =
            placement.assignments.iter().filter(|assignment| assignment.service == name.service);
        let assignments: Vec<_> =
            assignments.map(|assignment| (assignment.slot, assignment.node)).collect();
        let resource_claim = service.rules.resource_claim().clone();
        for existing in &service.containers {
            let container = PlacedContainer {
                service: name,
                slot: existing.slot,
                created: existing.created,
                resource_claim: &resource_claim,
            };
            self.usage.remove(existing.node, container);
        }
        let old_containers = std::mem::take(&mut service.containers);
        for (slot, node) in assignments {
            self.created += 1;
            let kept_container = old_containers
                .iter()
                .find(|existing| existing.slot == slot && existing.node == node);
            let new_container = ExistingContainer {
                slot,
                node,
                keep_priority: 2,
                is_current: true,
                created: WallTime(self.created),
                id: ContainerId(self.created.into()),
            };
            service.containers.push(kept_container.cloned().unwrap_or(new_container));
        }
        for existing in &service.containers {
            let container = PlacedContainer {
                service: name,
                slot: existing.slot,
                created: existing.created,
                resource_claim: &resource_claim,
            };
            self.usage.add(existing.node, container);
        }
    }

    /// The node of each slot that has a container.
    pub(super) fn assignments(&self) -> BTreeMap<(ServiceName, Slot), NodeId> {
        let all = self.services.iter();
        all.flat_map(|(key, service)| {
            service
                .containers
                .iter()
                .map(|existing| ((key.service.clone(), existing.slot), existing.node))
        })
        .collect()
    }

    /// The number of containers on a node.
    pub(super) fn container_count(&self, node: u128) -> usize {
        self.assignments().values().filter(|assignment| assignment.0 == node).count()
    }

    /// A random scenario: up to eight nodes, and up to six services with random rules.
    pub(super) fn random(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let mut harness = Self::with_nodes(1 + random.below(8) as u128);
        for node_info in harness.nodes.values_mut() {
            node_info.cpus_milli = [0, 1000, 2000, 8000][random.below(4)];
            node_info.memory_bytes = [1, 2, 8][random.below(3)] * GIB;
            let zone = ["a", "b", "c"][random.below(3)];
            node_info.labels = [("zone".to_owned(), zone.to_owned())].into();
            if random.below(5) == 0 {
                node_info.labels.clear();
            }
        }
        let mut services = json!({});
        for name in ["a", "b", "c", "d", "e", "f"].iter().take(1 + random.below(6)) {
            services[name] = random_service(&mut random);
        }
        harness.deploy(&services, &json!({}));
        harness
    }
}

/// A random definition of a service.
fn random_service(random: &mut Random) -> Value {
    let mut service = json!({"deploy": {"replicas": random.below(8), "placement": {}}});
    let deploy = &mut service["deploy"];
    if random.below(3) == 0 {
        let memory = ["100m", "500m", "1g"][random.below(3)];
        deploy["resources"] = json!({"reservations": {"memory": memory, "cpus": "0.2"}});
    }
    if random.below(3) == 0 {
        let operator = ["==", "!="][random.below(2)];
        deploy["placement"]["constraints"] = json!([format!("node.labels.zone {operator} a")]);
    }
    if random.below(3) == 0 {
        deploy["placement"]["preferences"] = json!([{"spread": "node.labels.zone"}]);
    }
    if random.below(4) == 0 {
        deploy["placement"]["max_replicas_per_node"] = json!(1 + random.below(2));
    }
    if random.below(4) == 0 {
        let published = (80 + random.below(2)).to_string();
        service["ports"] = json!([{"target": 80, "published": published, "protocol": "tcp"}]);
    }
    service
}
