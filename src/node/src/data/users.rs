//! Which services and containers mount which data.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{ContainerRecord, DataIdentity};
use fizz_model::{
    ServiceKey,
    spec::{DeployMode, ProjectSpec, ServiceSpec, VolumeSharing},
};
use fizz_scheduler::{MountedData, mounted_data};

use super::replica_volumes::{for_replicas, replicas_with_volume};
use crate::store::Store;

/// The data that a service mounts. A volume with `sharing: per_replica` has its name without a replica's number.
pub(crate) fn data_of<'a>(
    spec: &'a ServiceSpec,
    project: &'a ProjectSpec,
) -> impl Iterator<Item = MountedData> {
    mounted_data(&spec.container, &spec.x_fizz, project)
}

/// The data of a service to which its replicas are bound. Jobs have new replicas for each run, and a global service
/// has one on each node. A network file system is the same on all nodes.
pub(super) fn exclusive_data(
    store: &Store,
    spec: &ServiceSpec,
    project: &ProjectSpec,
) -> Vec<MountedData> {
    if !matches!(spec.deploy.mode, DeployMode::Replicated(_)) || spec.x_fizz.cron.is_some() {
        return vec![];
    }
    let is_remote = |name: &str| {
        let mut records = store.state.data_named(name);
        records.any(|(_, record)| record.identity == Some(DataIdentity::NetworkFileSystem))
    };
    let written = data_of(spec, project).filter(|data| {
        data.is_written
            && data.is_recorded()
            && project.volume_named(&data.name).is_none_or(|volume| volume.x_fizz.sharing.is_none())
            && !is_remote(&data.name)
    });
    let by_name: BTreeMap<String, MountedData> =
        written.map(|data| (data.name.clone(), data)).collect();
    by_name.into_values().collect()
}

/// The data that a container mounts, by the version of its service that it was created from.
pub(crate) fn data_of_container(store: &Store, container: &ContainerRecord) -> Vec<MountedData> {
    let key = &container.service;
    let parsed = store.projects.get(&key.project);
    let specs =
        parsed.and_then(|parsed| parsed.specs_of_template(&key.service, container.template_hash));
    let Some((project, spec)) = specs else { return vec![] };
    let own = |data| for_replicas(data, project, |_| [container.slot].into());
    data_of(spec, project).flat_map(own).collect()
}

/// The containers of all nodes that mount a volume or path.
pub(crate) fn containers_using<'a>(
    store: &'a Store,
    name: &'a str,
) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
    let mounts = move |container: &&Arc<ContainerRecord>| {
        data_of_container(store, container).iter().any(|data| data.name == name)
    };
    store.state.containers().filter(mounts)
}

/// The deployed services of all projects, by the volumes and paths that they mount.
pub(crate) struct DataUsers(BTreeMap<String, Vec<(ServiceKey, MountedData)>>);

impl DataUsers {
    pub(crate) fn new(store: &Store) -> Self {
        let mut users: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for (project, parsed) in store.projects.iter() {
            for spec in parsed.spec.services.values() {
                let key = ServiceKey { project: project.clone(), service: spec.name.clone() };
                let slots = |volume: &str| replicas_with_volume(&store.state, &key, volume);
                let mounted = data_of(spec, &parsed.spec);
                for data in mounted.flat_map(|data| for_replicas(data, &parsed.spec, slots)) {
                    users.entry(data.name.clone()).or_default().push((key.clone(), data));
                }
            }
        }
        Self(users)
    }

    /// The services that mount a volume or path, and how they do.
    pub(crate) fn of(&self, name: &str) -> &[(ServiceKey, MountedData)] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }
}

/// `x-fizz.sharing` of the volume with this name in the runtime.
pub(crate) fn sharing_of(store: &Store, name: &str) -> Option<VolumeSharing> {
    store.projects.iter().find_map(|(_, parsed)| parsed.spec.volume_named(name)?.x_fizz.sharing)
}

/// Whether the replicas of a service may be on several nodes, each of which then has its own data of this name.
pub(crate) fn has_data_on_each_node(store: &Store, key: &ServiceKey, name: &str) -> bool {
    let volume = store.projects.get(&key.project).and_then(|parsed| parsed.spec.volume_named(name));
    match volume.and_then(|volume| volume.x_fizz.sharing) {
        Some(VolumeSharing::PerNode) => true,
        Some(VolumeSharing::PerReplica | VolumeSharing::Shared) => false,
        None => {
            store.projects.spec_of(key).is_some_and(|spec| spec.deploy.mode.is_global())
                || store.state.services().get(key).is_some_and(|service| service.replicas > 1)
        }
    }
}
