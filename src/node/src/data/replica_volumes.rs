//! Volumes with `sharing: per_replica`. Each replica mounts a volume whose name ends with its number. Everything else
//! treats that as an ordinary volume, with its own records, moves and backups.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::ClusterState;
use fizz_model::{
    ServiceKey, Slot,
    spec::{ProjectSpec, VolumeSpec, replica_of_volume, replica_volume_name},
};
use fizz_scheduler::MountedData;

use crate::store::Store;

/// A project as one replica sees it: its volumes have the names of that replica's.
pub(crate) fn project_for_replica(project: &Arc<ProjectSpec>, slot: Slot) -> Arc<ProjectSpec> {
    if !project.volumes.values().any(VolumeSpec::is_per_replica) {
        return Arc::clone(project);
    }
    let mut project = ProjectSpec::clone(project);
    for volume in project.volumes.values_mut().filter(|volume| volume.is_per_replica()) {
        volume.name = replica_volume_name(&volume.name, slot);
    }
    Arc::new(project)
}

/// Mounted data under the names that it has for these replicas.
pub(super) fn for_replicas(
    data: MountedData,
    project: &ProjectSpec,
    slots: impl FnOnce(&str) -> BTreeSet<Slot>,
) -> Vec<MountedData> {
    if !project.volume_named(&data.name).is_some_and(VolumeSpec::is_per_replica) {
        return vec![data];
    }
    let named = |slot| MountedData { name: replica_volume_name(&data.name, slot), ..data.clone() };
    slots(&data.name).into_iter().map(named).collect()
}

/// The replicas whose volumes have records, including those that were scaled away.
pub(crate) fn recorded_replicas(state: &ClusterState, volume: &str) -> BTreeSet<Slot> {
    state.all_data().filter_map(|(key, _)| replica_of_volume(volume, &key.name)).collect()
}

/// The replicas of a service that have a volume of their own or will get one, including those that were scaled away.
pub(crate) fn replicas_with_volume(
    state: &ClusterState,
    service: &ServiceKey,
    volume: &str,
) -> BTreeSet<Slot> {
    let replicas = state.services().get(service).map_or(1, |record| record.replicas.max(1));
    let mut slots = recorded_replicas(state, volume);
    slots.extend((1..=replicas).map(Slot));
    slots
}

/// The replica whose own volume has this name.
pub(crate) fn replica_with_volume(store: &Store, name: &str) -> Option<(ServiceKey, Slot)> {
    store.projects.iter().find_map(|(project, parsed)| {
        parsed.rules.iter().find_map(|(service, rules)| {
            let slot = rules.replica_of(name)?;
            Some((ServiceKey { project: project.clone(), service: service.clone() }, slot))
        })
    })
}

/// The names of a replica's own volumes.
pub(crate) fn volumes_of_replica(store: &Store, key: &ServiceKey, slot: Slot) -> Vec<String> {
    let volumes =
        store.projects.rules_of(key).into_iter().flat_map(|rules| rules.replica_volumes());
    volumes.map(|volume| replica_volume_name(volume, slot)).collect()
}
