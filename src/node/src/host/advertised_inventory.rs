//! What this machine has, and what the node advertises of it as local resources in its record. Services that need its
//! local volumes, bind-mounted host paths with data or locally built images run here. Services that need a port or name
//! that other programs use here run elsewhere.
//!
//! A host port or container name is *taken* if a program other than Fizz uses it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use fizz_cluster::state::{ClusterState, NodeRecord};
use fizz_compose::lexical;
use fizz_model::{LocalResource, NodeId, PathContent, is_path};
use fizz_scheduler::{NodeDevices, PlacementRules, ResourceClaim, TakenPortOrName, is_image};

use crate::projects::Projects;

/// The volumes, images and other resources on this machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeInventory {
    /// The local volumes that deployments of Fizz, Docker Compose or Swarm have created.
    pub project_volumes: BTreeSet<String>,
    /// The other local volumes. Only those that a project uses are advertised.
    pub external_volumes: BTreeSet<String>,
    /// The images that services run or have run by their id, in the form in which nodes advertise them.
    pub images: BTreeSet<String>,
    /// The advertised paths and images that this machine no longer has.
    pub missing: BTreeSet<String>,
    /// The mount points of network file systems. Other nodes may have the same files there.
    pub network_mounts: BTreeSet<String>,
    /// The container names and host ports that other programs use. Only those that a service needs are advertised.
    pub taken_ports_and_names: BTreeSet<TakenPortOrName>,
    /// The devices such as GPUs, Compose's `generic_resources`, and the networks of the container engine.
    pub devices: NodeDevices,
    /// The volumes that a plugin keeps on this machine, and that a project has created or uses.
    pub plugin_volumes: BTreeSet<String>,
    /// What this machine has at the paths that services only read, as far as the other nodes need to know.
    pub read_paths: BTreeMap<String, PathContent>,
}

impl NodeInventory {
    /// Whether a path is on a network file system.
    fn is_shared(&self, path: &str) -> bool {
        self.network_mounts.iter().any(|mount| Path::new(path).starts_with(mount))
    }
}

/// This node's local resources, and what it advertises of them.
#[derive(Clone, Debug)]
pub(crate) struct AdvertisedInventory {
    /// The machine's resources; `None` until the runtime has reported them.
    resources: Option<NodeInventory>,
    /// The paths with data and the images that this node has.
    paths_and_images: BTreeSet<String>,
    /// What this node advertises.
    advertised: BTreeSet<String>,
}

impl AdvertisedInventory {
    /// The advertised resources of a node that has just started. It advertises `advertised` until the runtime has
    /// reported.
    pub(crate) fn new(me: NodeId, state: &ClusterState, advertised: BTreeSet<String>) -> Self {
        Self { resources: None, paths_and_images: paths_and_images(me, state), advertised }
    }

    /// Updates the machine's resources. `paths_in_use` are the data paths of this node's containers.
    pub(crate) fn update(
        &mut self,
        resources: NodeInventory,
        paths_in_use: BTreeSet<String>,
        projects: &Projects,
    ) {
        self.paths_and_images.extend(paths_in_use);
        self.paths_and_images.extend(resources.images.iter().cloned());
        self.paths_and_images.retain(|resource| {
            if is_path(resource) {
                // A missing path that a service needs may be on a disk that is not mounted now.
                !resources.is_shared(resource)
                    && (!resources.missing.contains(resource) || projects.is_needed(resource))
            } else {
                !resources.missing.contains(resource)
                    && (resources.images.contains(resource) || projects.is_needed(resource))
            }
        });
        self.resources = Some(resources);
        self.recompute(projects);
    }

    /// Adds a path with data or an image that this node has from now on.
    pub(crate) fn add_path_or_image(&mut self, resource: String) {
        if self.is_shared(&resource) {
            return;
        }
        // This avoids `recompute`, as a deployment may add a thousand resources one by one.
        if self.resources.is_some() {
            self.advertised.insert(resource.clone());
        }
        self.paths_and_images.insert(resource);
    }

    /// Adds an existing volume that a project is about to use.
    pub(crate) fn add_external_volume(&mut self, volume: String) {
        if let Some(resources) = &mut self.resources {
            self.advertised.insert(volume.clone());
            resources.external_volumes.insert(volume);
        }
    }

    /// Updates the names and ports that other programs use on this machine.
    pub(crate) fn update_taken_ports_and_names(
        &mut self,
        taken_ports_and_names: &BTreeSet<TakenPortOrName>,
        projects: &Projects,
    ) {
        if let Some(resources) = self
            .resources
            .as_mut()
            .filter(|resources| resources.taken_ports_and_names != *taken_ports_and_names)
        {
            resources.taken_ports_and_names.clone_from(taken_ports_and_names);
            self.recompute(projects);
        }
    }

    /// Adds a volume or a data path that has moved to this node.
    pub(crate) fn add_moved_data(&mut self, name: &str) {
        if is_path(name) {
            return self.add_path_or_image(name.to_owned());
        }
        if let Some(resources) = &mut self.resources {
            self.advertised.insert(name.to_owned());
            resources.project_volumes.insert(name.to_owned());
        }
    }

    /// Removes a volume that a user has removed from this node through the API, or data that was renamed because it has
    /// moved to another node.
    pub(crate) fn volume_removed(&mut self, volume: &str, projects: &Projects) {
        self.paths_and_images.remove(volume);
        if let Some(resources) = &mut self.resources {
            resources.project_volumes.remove(volume);
            resources.external_volumes.remove(volume);
            resources.plugin_volumes.remove(volume);
        }
        self.recompute(projects);
    }

    /// Computes again what to advertise, from the current projects. Until the runtime has reported, the last
    /// advertisement stays.
    pub(crate) fn recompute(&mut self, projects: &Projects) {
        let Some(resources) = &self.resources else { return };
        let mut advertised = resources.project_volumes.clone();
        if !resources.external_volumes.is_empty() {
            let volumes = projects.iter().flat_map(|(_, parsed)| parsed.spec.volumes.values());
            let used = volumes.filter(|volume| {
                volume.external && resources.external_volumes.contains(&volume.name)
            });
            advertised.extend(used.map(|volume| volume.name.clone()));
        }
        advertised.extend(self.paths_and_images.iter().cloned());
        advertised.extend(resources.devices.to_resources());
        let plugin_volumes = resources.plugin_volumes.iter();
        advertised.extend(plugin_volumes.map(|name| LocalResource::PluginVolume(name).to_string()));
        advertised.extend(resources.read_paths.iter().map(|(path, content)| content.at(path)));
        advertised.extend(self.conflicting_ports_and_names(projects.rules()));
        self.advertised = advertised;
    }

    /// The local resources for this node's own record. `current` is that record before the change. Until the runtime
    /// has reported, none of its resources is dropped.
    pub(crate) fn for_record(&self, current: Option<&NodeRecord>) -> BTreeSet<String> {
        if self.resources.is_none()
            && let Some(current) = current
        {
            current.local_resources.union(&self.paths_and_images).cloned().collect()
        } else {
            self.advertised.clone()
        }
    }

    /// Whether the taken ports and names in the node's record differ from those to advertise.
    pub(crate) fn has_unadvertised_ports_or_names(&self, current: Option<&NodeRecord>) -> bool {
        let is_taken_entry = |resource: &&String| TakenPortOrName::parse(resource).is_some();
        let recorded = current.into_iter().flat_map(|node| &node.local_resources);
        self.resources.is_some()
            && !recorded.filter(is_taken_entry).eq(self.advertised.iter().filter(is_taken_entry))
    }

    /// The taken ports and names on this machine that conflict with what services need.
    pub(crate) fn conflicting_ports_and_names<'a>(
        &self,
        rules: impl Iterator<Item = &'a PlacementRules>,
    ) -> BTreeSet<String> {
        let Some(resources) =
            self.resources.as_ref().filter(|resources| !resources.taken_ports_and_names.is_empty())
        else {
            return BTreeSet::new();
        };
        let resource_claims: Vec<&ResourceClaim> = rules
            .map(|rules| &**rules.resource_claim())
            .filter(|claim| claim.name.is_some() || !claim.ports.is_empty())
            .collect();
        let taken_ports_and_names = resources.taken_ports_and_names.iter();
        taken_ports_and_names
            .filter(|taken| resource_claims.iter().any(|claim| taken.conflicts_with(claim)))
            .map(TakenPortOrName::to_text)
            .collect()
    }

    /// Whether another program uses this name or port on this machine.
    pub(crate) fn is_taken(&self, taken: &TakenPortOrName) -> bool {
        self.resources
            .as_ref()
            .is_some_and(|resources| resources.taken_ports_and_names.contains(taken))
    }

    /// Whether a path is on a network file system.
    pub(crate) fn is_shared(&self, path: &str) -> bool {
        self.resources.as_ref().is_some_and(|resources| resources.is_shared(path))
    }

    /// Whether the runtime has reported the machine's resources.
    pub(crate) fn has_runtime_report(&self) -> bool {
        self.resources.is_some()
    }
}

/// The paths and images that a node has advertised in its record.
pub(crate) fn paths_and_images(me: NodeId, state: &ClusterState) -> BTreeSet<String> {
    let resources = state.nodes().get(&me).into_iter().flat_map(|node| &node.local_resources);
    let mut paths_and_images: BTreeSet<String> =
        resources.filter(|text| is_path(text) || is_image(text)).cloned().collect();
    // Earlier releases advertised paths as they were written in Compose files, such as `/srv//db`.
    let paths =
        paths_and_images.iter().filter(|text| is_path(text)).map(|text| lexical::clean(text));
    let paths: Vec<String> = paths.collect();
    paths_and_images.extend(paths);
    paths_and_images
}
