//! What this node advertises about its machine, for the scheduler: volumes, data paths, images, and the ports and names
//! that other programs use.

use std::collections::BTreeSet;

use fizz_model::{ContainerId, ServiceKey, TemplateHash};

use super::Store;
use crate::{NodeInventory, Now};

impl Store {
    /// Handles a new listing of this machine's resources.
    pub(crate) fn inventory_listed(&mut self, resources: NodeInventory) {
        let in_use = self.paths_in_use();
        self.host.advertised_inventory.update(resources, in_use, &self.projects);
    }

    /// Advertises the data paths of a container that is about to start on this node.
    pub(crate) fn advertise_data_paths(&mut self, container: ContainerId) {
        let Some(record) = self.state.container(container) else { return };
        let paths = self.projects.data_paths(&record.service, record.template_hash, &self.state);
        for path in paths.into_iter().flatten() {
            self.host.advertised_inventory.add_path_or_image(path);
        }
    }

    /// The data paths of this node's containers.
    fn paths_in_use(&self) -> BTreeSet<String> {
        let containers = self.state.containers_on(self.me);
        let containers = containers.filter(|container| container.runtime_id.is_some());
        let templates: BTreeSet<(&ServiceKey, TemplateHash)> =
            containers.map(|container| (&container.service, container.template_hash)).collect();
        templates
            .into_iter()
            .filter_map(|(key, template_hash)| {
                self.projects.data_paths(key, template_hash, &self.state)
            })
            .flatten()
            .collect()
    }

    /// Writes this node's record if other programs use different ports and names than before. This happens before
    /// anything is placed.
    pub(crate) fn advertise_taken_ports_and_container_names(&mut self, now: Now) {
        let record = self.state.nodes().get(&self.me).map(AsRef::as_ref);
        if self.host.advertised_inventory.has_unadvertised_ports_or_names(record) {
            self.write_own_record(now);
        }
    }
}
