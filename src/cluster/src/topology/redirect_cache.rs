//! A node's [redirects](super::Redirect), kept up to date at the cost of the services whose containers change.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
};

use fizz_model::{ServiceKey, spec::ProjectSpec};
use rpds::RedBlackTreeSetSync;

use super::{
    Redirect, TopologyInputs, TopologyView, deployed_imports,
    redirects::{Nodes, holders, redirects_of},
    zone::NetworkName,
};
use crate::state::{ClusterState, Collection, StateChanges};

/// The redirects by their addresses. It stays the same allocation while nothing changes.
pub type Redirects = Arc<BTreeMap<Ipv4Addr, Redirect>>;

/// Remembers the redirects that were asked for last.
#[derive(Debug, Default)]
pub struct RedirectCache(Option<Known>);

#[derive(Debug)]
struct Known {
    inputs: Arc<TopologyInputs>,
    nodes: Nodes,
    networks: BTreeSet<NetworkName>,
    without_data: RedBlackTreeSetSync<ServiceKey>,
    /// The former addresses of all services.
    former: BTreeMap<ServiceKey, BTreeSet<Ipv4Addr>>,
    /// The redirects of each service that containers on the networks can reach.
    by_service: BTreeMap<ServiceKey, Vec<(Ipv4Addr, Redirect)>>,
    all: Redirects,
}

impl RedirectCache {
    /// The redirects for clients on these networks. `without_data` are the services that are known to write no data.
    pub fn of(
        &mut self,
        networks: &[&NetworkName],
        inputs: &Arc<TopologyInputs>,
        without_data: &RedBlackTreeSetSync<ServiceKey>,
    ) -> Redirects {
        let followed = self.0.take().and_then(|known| known.follow(inputs));
        let (known, mut outdated) =
            followed.unwrap_or_else(|| (Known::new(inputs), <_>::default()));
        let known = self.0.insert(known);

        let earlier = std::mem::replace(&mut known.inputs, Arc::clone(inputs));
        let [specs, earlier_specs] =
            [inputs, &earlier].map(|inputs| inputs.projects.values().map(Arc::as_ptr));
        let networks: BTreeSet<NetworkName> = networks.iter().copied().cloned().collect();
        if networks != known.networks || !specs.eq(earlier_specs) {
            known.networks = networks;
            outdated.extend(known.select_services(&earlier));
        }

        if !known.without_data.ptr_eq(without_data) {
            let before = std::mem::replace(&mut known.without_data, without_data.clone());
            let has_changed =
                |key: &&ServiceKey| before.contains(*key) != without_data.contains(*key);
            outdated.extend(known.by_service.keys().filter(has_changed).cloned());
        }

        known.update(outdated);
        Arc::clone(&known.all)
    }
}

impl Known {
    /// A cache without networks, and so without services.
    fn new(inputs: &Arc<TopologyInputs>) -> Self {
        let mut former: BTreeMap<ServiceKey, BTreeSet<Ipv4Addr>> = BTreeMap::new();
        for (address, record) in inputs.state.former_addresses().iter() {
            former.entry(record.service.clone()).or_default().insert(*address);
        }
        Self {
            inputs: Arc::clone(inputs),
            nodes: nodes_of(inputs),
            networks: BTreeSet::new(),
            without_data: RedBlackTreeSetSync::new_sync(),
            former,
            by_service: BTreeMap::new(),
            all: Redirects::default(),
        }
    }

    /// Finds the services that change with `inputs`. `None` if that is unknown, or may be any.
    fn follow(mut self, inputs: &TopologyInputs) -> Option<(Self, BTreeSet<ServiceKey>)> {
        let changes = inputs.changes_since(&self.inputs)?;
        let may_change_nodes = changes.collections.contains(&Collection::Node)
            || inputs.unreachable != self.inputs.unreachable;
        if may_change_nodes && nodes_of(inputs) != self.nodes {
            return None;
        }

        for address in &changes.former_addresses {
            if let Some(before) = self.inputs.state.former_addresses().get(address)
                && let Some(addresses) = self.former.get_mut(&before.service)
            {
                addresses.remove(address);
            }
            if let Some(after) = inputs.state.former_addresses().get(address) {
                self.former.entry(after.service.clone()).or_default().insert(*address);
            }
        }

        let states = [&*self.inputs.state, &*inputs.state];
        let outdated = changed_services(states, &changes);
        Some((self, outdated))
    }

    /// Decides again which services the networks reach. Returns those that are new, or may have another definition.
    fn select_services(&mut self, earlier: &TopologyInputs) -> Vec<ServiceKey> {
        let reached = reached_services(&self.inputs, &self.networks);
        for (_, redirects) in self.by_service.extract_if(.., |key, _| !reached.contains(key)) {
            for (address, _) in redirects {
                Arc::make_mut(&mut self.all).remove(&address);
            }
        }

        let mut outdated = vec![];
        for key in reached {
            let [spec, earlier_spec] =
                [&*self.inputs, earlier].map(|it| it.projects.get(&key.project).map(Arc::as_ptr));
            if spec != earlier_spec || !self.by_service.contains_key(&key) {
                self.by_service.entry(key.clone()).or_default();
                outdated.push(key);
            }
        }
        outdated
    }

    fn update(&mut self, services: BTreeSet<ServiceKey>) {
        let none = BTreeSet::new();
        let mut added = vec![];
        for key in services {
            let Some(known) = self.by_service.get_mut(&key) else { continue };
            let project = self.inputs.projects.get(&key.project);
            let Some(spec) = project.and_then(|it| it.services.get(&key.service)) else { continue };
            let former = self.former.get(&key).unwrap_or(&none);
            let writes_data = !self.without_data.contains(&key);
            let redirects =
                redirects_of(&self.inputs.state, &self.nodes, &key, spec, former, writes_data);
            if redirects != *known {
                for (address, _) in std::mem::replace(known, redirects.clone()) {
                    Arc::make_mut(&mut self.all).remove(&address);
                }
                added.extend(redirects);
            }
        }

        // After all removals, as an address may have passed from one service to another.
        if !added.is_empty() {
            Arc::make_mut(&mut self.all).extend(added);
        }
    }
}

fn nodes_of(inputs: &TopologyInputs) -> Nodes {
    let TopologyInputs { plan, me, state, projects, unreachable, .. } = inputs;
    let view = TopologyView::with_containers(*plan, *me, state, projects, unreachable, []);
    let nodes = state.nodes().iter().map(|(id, _)| *id);
    Nodes {
        me: *me,
        blocks: view.blocks().clone(),
        unreachable: nodes.filter(|node| !view.reaches(*node) || state.has_left(*node)).collect(),
    }
}

/// The services of the changed containers, and all that have a claim to their addresses, before or after the changes.
fn changed_services(states: [&ClusterState; 2], changes: &StateChanges) -> BTreeSet<ServiceKey> {
    let mut services: BTreeSet<&ServiceKey> = BTreeSet::new();
    let mut addresses = changes.former_addresses.clone();
    for state in states {
        for &id in &changes.containers {
            services.extend(state.container(id).map(|it| &it.service));
            addresses.extend(state.addresses_of(id));
        }
    }

    for state in states {
        for &address in &addresses {
            services.extend(holders(state, address).map(|it| &it.service));
            services.extend(state.former_addresses().get(&address).map(|it| &it.service));
        }
    }
    services.into_iter().cloned().collect()
}

/// The deployed services that are on one of these networks, or are imported there.
fn reached_services(
    inputs: &TopologyInputs,
    networks: &BTreeSet<NetworkName>,
) -> BTreeSet<ServiceKey> {
    let names: BTreeSet<&str> = networks.iter().map(|network| &*network.0).collect();
    let is_listed = |project: &ProjectSpec, key: &String| {
        project.networks.get(key).is_some_and(|network| names.contains(network.name.as_str()))
    };

    let mut reached = BTreeSet::new();
    for (name, project) in &inputs.projects {
        for (service, spec) in &project.services {
            if spec.container.attachments().any(|(key, _)| is_listed(project, key)) {
                reached.insert(ServiceKey { project: name.clone(), service: service.clone() });
            }
        }
    }

    for (key, import) in deployed_imports(&inputs.state, &inputs.projects) {
        let exporter = inputs.projects.get(&import.service.project);
        if exporter.is_some_and(|it| it.services.contains_key(&import.service.service))
            && let Some(importer) = inputs.projects.get(&key.project)
            && import.networks.iter().any(|key| is_listed(importer, key))
        {
            reached.insert(import.service.clone());
        }
    }
    reached
}
