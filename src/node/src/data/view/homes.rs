//! Where the data of services is before a deployment, or whether it is new.

use fizz_model::{NodeId, ServiceName};
use fizz_scheduler::PlacementRules;

use super::DataView;

/// Where the data of services that share a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    /// This node has some of it.
    On(NodeId),
    /// No member has it, and the services wait for it.
    Lost,
    /// It does not exist, so the deployment may choose its node.
    New,
}

impl<'a> DataView<'a> {
    /// Where the data of a colocation group is.
    pub(crate) fn home(self, group: &[ServiceName]) -> Home {
        let names = group.iter().flat_map(|service| self.local_data(service));
        let mut nodes = names.flat_map(|name| self.store.node_cache.nodes_with_data_or_image(name));
        if let Some(node) = nodes.next().or_else(|| self.node_with_containers(group)) {
            Home::On(node)
        } else if group.iter().any(|service| self.awaits_lost_data(service)) {
            Home::Lost
        } else {
            Home::New
        }
    }

    /// The volumes and paths that tie a service to the nodes that have them.
    fn local_data(self, service: &ServiceName) -> impl Iterator<Item = &'a String> + use<'a> {
        self.parsed.rules.get(service).into_iter().flat_map(PlacementRules::local_volumes_and_paths)
    }

    /// A node with a container that has one of the group's paths. Older releases do not advertise such data.
    fn node_with_containers(self, group: &[ServiceName]) -> Option<NodeId> {
        let mut containers = self.store.containers.of_project(&self.parsed.spec.name);
        let found = containers.find(|container| {
            let service = &container.service.service;
            container.runtime_id.is_some() && group.contains(service) && self.keeps_path(service)
        });
        found.map(|container| container.node)
    }

    /// Whether a service has a path that its deployed version has, too.
    fn keeps_path(self, service: &ServiceName) -> bool {
        let Some(before) = self.store.projects.rules_of(&self.key(service)) else { return false };
        let Some(after) = self.parsed.rules.get(service) else { return false };
        after.paths().iter().any(|path| before.paths().contains(path))
    }

    fn awaits_lost_data(self, service: &ServiceName) -> bool {
        let state = &self.store.state;
        let mut records = self.local_data(service).flat_map(|name| state.data_named(name));
        !self.parsed.prefers_availability(service)
            && records.any(|(key, _)| state.data_loss(key).is_some())
    }
}
