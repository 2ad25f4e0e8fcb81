//! The functions that the view replaces. Debug builds assert that both give the same answers.

use std::sync::Arc;

use fizz_cluster::state::{DataCondition, DataKey, VolumeRecord};
use fizz_model::{NodeId, ProjectName, ServiceName};
use fizz_scheduler::PlacementRules;

use crate::{projects::parsed_project::ParsedProject, store::Store};

/// Whether a node has, or has lost, a directory that replicas can be bound to.
pub(crate) fn has_directory(store: &Store, key: &DataKey) -> bool {
    let record = store.state.data(&key.name, key.node);
    record.is_some_and(|record| record.condition != DataCondition::Released)
        && store.state.is_current_data(key)
}

/// The records of the volumes that tie a colocation group to the nodes that own them. Global services are not tied, as
/// they have their own data on each node. A service with `partition: available` is not tied to a dead owner, unless
/// other nodes keep standby copies of its data for a failover.
pub(crate) fn node_bound_volumes<'a>(
    store: &'a Store,
    project: &ProjectName,
    group: &[ServiceName],
) -> Vec<&'a Arc<VolumeRecord>> {
    let parsed = store.projects.get(project).filter(|_| store.state.volumes().next().is_some());
    let Some(parsed) = parsed else { return vec![] };
    let mut records = vec![];
    for service in group {
        let spec = parsed.spec.services.get(service).filter(|spec| !spec.deploy.mode.is_global());
        let Some(rules) = spec.and(parsed.rules.get(service)) else { continue };
        let binds = |record: &&Arc<VolumeRecord>| {
            !parsed.prefers_availability(service) || is_owner_alive(store, record)
        };
        let volumes = rules.local_volumes_and_paths().filter_map(|name| store.state.volume(name));
        records.extend(volumes.filter(binds));
    }
    records
}

/// Whether a volume's owner is this node, or is alive as far as this node knows.
pub(crate) fn is_owner_alive(store: &Store, record: &VolumeRecord) -> bool {
    record.owner == store.me || store.cluster.is_alive(record.owner)
}

/// Whether another node that is not dead owns the volume and has put its copy of the data in place, so that this node's
/// containers are no longer needed.
pub(crate) fn has_moved_away(store: &Store, record: &VolumeRecord) -> bool {
    record.owner != store.me && record.copy_to_install.is_none() && is_owner_alive(store, record)
}

pub(crate) fn node_with_data(
    store: &Store,
    parsed: &ParsedProject,
    group: &[ServiceName],
) -> Option<NodeId> {
    let local_data = group
        .iter()
        .filter_map(|service| parsed.rules.get(service))
        .flat_map(PlacementRules::local_volumes_and_paths);
    let advertised =
        local_data.flat_map(|resource| store.node_cache.nodes_with_data_or_image(resource)).next();
    let current = store.projects.get(&parsed.spec.name);
    // A node with an older Fizz release does not advertise the data of its containers.
    let keeps_data = |service: &ServiceName| {
        let [before, after] = [current, Some(parsed)].map(|parsed| parsed?.rules.get(service));
        let paths_before = before.map_or(&[][..], PlacementRules::paths);
        after.is_some_and(|rules| rules.paths().iter().any(|path| paths_before.contains(path)))
    };
    let containers = store.containers.of_project(&parsed.spec.name).filter(|container| {
        let service = &container.service.service;
        container.runtime_id.is_some() && group.contains(service) && keeps_data(service)
    });
    advertised.or_else(|| containers.map(|container| container.node).next())
}

/// Whether a colocation group waits for lost data. That is not new, even if no node advertises it.
pub(crate) fn awaits_lost_data(
    store: &Store,
    parsed: &ParsedProject,
    group: &[ServiceName],
) -> bool {
    let waiting = group.iter().filter(|service| !parsed.prefers_availability(service));
    waiting
        .filter_map(|service| parsed.rules.get(service))
        .flat_map(PlacementRules::local_volumes_and_paths)
        .flat_map(|name| store.state.data_named(name))
        .any(|(key, _)| store.state.data_loss(key).is_some())
}
