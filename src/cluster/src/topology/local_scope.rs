//! Which containers the rules of one node name. Of all other containers it needs only the addresses, as members of networks
//! and in DNS. So most changes in a large cluster leave its rules as they are.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{ContainerId, NodeId, ProjectName, spec::ProjectSpec};

use super::{AddressLayout, bridged_addresses, deployed_imports};
use crate::state::{ClusterState, ContainerRecord};

/// The node's own containers, those with published ports, the primaries, and those of some projects and networks.
pub(super) struct LocalScope<'a> {
    me: NodeId,
    /// The projects with static addresses, and those with an imported service.
    projects: BTreeSet<&'a ProjectName>,
    /// The networks of imports, and those of this node's containers outside the mesh.
    networks: BTreeSet<&'a str>,
}

impl<'a> LocalScope<'a> {
    pub(super) fn new(
        me: NodeId,
        plan: &AddressLayout,
        state: &'a ClusterState,
        specs: &'a BTreeMap<ProjectName, Arc<ProjectSpec>>,
    ) -> Self {
        let with_static_addresses = specs.iter().filter(|(_, spec)| has_static_addresses(spec));
        let mut projects: BTreeSet<&ProjectName> =
            with_static_addresses.map(|(name, _)| name).collect();
        let mut networks = BTreeSet::new();
        for (key, import) in deployed_imports(state, specs) {
            projects.insert(&import.service.project);
            let Some(spec) = specs.get(&key.project) else { continue };
            let imported_on = import.networks.iter().filter_map(|key| spec.networks.get(key));
            networks.extend(imported_on.map(|network| network.name.as_str()));
        }
        for container in state.containers_on(me) {
            if bridged_addresses(container, plan).next().is_some() {
                networks.extend(container.addresses.keys().map(String::as_str));
            }
        }
        Self { me, projects, networks }
    }

    pub(super) fn contains(&self, container: &ContainerRecord) -> bool {
        container.node == self.me
            || !container.ports.is_empty()
            || container.is_primary()
            || self.contains_project(&container.service.project)
            || container.addresses.keys().any(|network| self.networks.contains(network.as_str()))
    }

    /// Whether all containers of a project are in the scope.
    pub(super) fn contains_project(&self, project: &ProjectName) -> bool {
        self.projects.contains(project)
    }

    pub(super) fn containers(&self, state: &ClusterState) -> BTreeSet<ContainerId> {
        let of_projects = self.projects.iter().flat_map(|project| state.containers_in(project));
        let records = state.containers_on(self.me).chain(state.passing_containers());
        let mut ids: BTreeSet<ContainerId> = records.chain(of_projects).map(|it| it.id).collect();
        ids.extend(state.ids_with_ports());
        ids.extend(self.networks.iter().flat_map(|network| state.ids_on_network(network)));
        ids
    }
}

fn has_static_addresses(project: &ProjectSpec) -> bool {
    let mut attachments =
        project.services.values().flat_map(|service| service.container.attachments());
    attachments.any(|(_, attachment)| attachment.ipv4.is_some() || attachment.ipv6.is_some())
}
