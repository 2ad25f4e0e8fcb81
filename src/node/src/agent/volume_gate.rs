//! Lets this node's containers run only while the records of their volumes allow it.
//!
//! A volume's record names its owner. The gate blocks the services that use the volume on all other nodes, and during
//! the last phases of a move.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{MovePhase, VolumeRecord};
use fizz_model::{ContainerId, ServiceKey, ServiceName, Slot, WallTime};
use fizz_reconcile::Plan;

use super::{
    ContainerAgent,
    hold::{Forbidden, Hold, Scope},
    job::save_completed_job_slots,
    missing_containers::is_meant_to_complete,
};
use crate::{
    Now,
    data::replica_volumes::volumes_of_replica,
    placement::{
        inputs::{is_owner_alive, node_bound_volumes},
        services::{colocation_group_of, colocation_groups},
    },
    store::Store,
    volumes::group::{own_containers_of, volume_group},
};

/// The holds on the services and the replicas that may not use their data on this node.
pub(super) fn unusable_volumes(scope: &Scope<'_>, _: &Plan) -> Vec<Hold> {
    let store = scope.store;
    if store.state.volumes().next().is_none() {
        return vec![];
    }
    let Some(parsed) = store.projects.get(scope.project) else { return vec![] };
    let mut holds = vec![];
    for group in colocation_groups(store, scope.project, parsed).iter() {
        let volumes = node_bound_volumes(store, scope.project, group);
        let Some(unusable) = volumes.iter().find(|volume| !volume.is_usable_on(store.me)) else {
            continue;
        };
        let has_moved = volumes.iter().all(|volume| has_moved_away(store, volume));
        for service in group.iter().filter(|service| scope.services.contains(*service)) {
            holds.push(hold_for(scope, service, unusable, has_moved));
        }
    }
    for service in scope.services {
        holds.extend(holds_of_replicas(scope, service));
    }
    holds
}

/// The holds on the single replicas of a service that may not use their own volumes on this node.
fn holds_of_replicas(scope: &Scope<'_>, service: &ServiceName) -> Vec<Hold> {
    let store = scope.store;
    let Some(parsed) = store.projects.get(scope.project) else { return vec![] };
    let Some(rules) = parsed.rules.get(service) else { return vec![] };
    let is_available = parsed.prefers_availability(service);
    let mut unusable: BTreeMap<Slot, &VolumeRecord> = BTreeMap::new();
    for (name, volume) in store.state.volumes() {
        if !volume.is_usable_on(store.me)
            && (!is_available || is_owner_alive(store, volume))
            && let Some(slot) = rules.replica_of(name)
        {
            unusable.entry(slot).or_insert(volume);
        }
    }
    let mut holds = vec![];
    for (slot, volume) in unusable {
        let names = volumes_of_replica(store, &scope.key(service), slot);
        let mut volumes = names.iter().filter_map(|name| store.state.volume(name));
        let has_moved = volumes.all(|volume| has_moved_away(store, volume));
        holds.push(Hold { replica: Some(slot), ..hold_for(scope, service, volume, has_moved) });
    }
    holds
}

/// The hold on a service for a volume that this node may not use. Its containers are removed only once all their data
/// has moved away: after a failed move they start again.
fn hold_for(
    scope: &Scope<'_>,
    service: &ServiceName,
    volume: &VolumeRecord,
    has_moved: bool,
) -> Hold {
    let store = scope.store;
    let mut obsolete = BTreeSet::new();
    if has_moved {
        obsolete.extend(store.containers.of_service(&scope.key(service)).map(|it| it.id));
    }
    let forbidden = Forbidden::Running { obsolete };
    let data = volume.group.join(", ");
    if volume.is_usable_on(volume.owner) {
        let awaited =
            format!("its data {data}, which is on {}", store.state.node_name(volume.owner));
        return Hold { node: Some(store.me), ..Hold::of_service(service, forbidden, awaited) };
    }
    let target = volume.outgoing_move().map_or(volume.owner, |moving| moving.to);
    let awaited = format!("its data {data} to arrive on {}", store.state.node_name(target));
    Hold::of_service(service, forbidden, awaited)
}

impl ContainerAgent {
    /// The last start on this node of a container whose service uses a volume, or must share a node with one that does.
    /// `None` if one of them is running or has an operation in progress.
    pub(crate) fn last_start_if_all_stopped(
        &self,
        store: &Store,
        volume: &str,
    ) -> Option<WallTime> {
        let mut last_start = WallTime::default();
        for container in own_containers_of(store, &volume_group(store, volume, store.me)) {
            let Some(local) = self.containers.get(&container.id) else { continue };
            if local.alive || local.operation.is_some() {
                return None;
            }
            last_start = last_start.max(local.started_at);
        }
        Some(last_start)
    }
}

/// Whether another node that is not dead owns the volume and has put its copy of the data in place, so that this node's
/// containers are no longer needed.
pub(super) fn has_moved_away(store: &Store, record: &VolumeRecord) -> bool {
    record.owner != store.me && record.copy_to_install.is_none() && is_owner_alive(store, record)
}

/// Whether a move has brought the data of a service to this node. Its previous owner has then stopped the service before
/// it gave the data away, and no other node may use the data.
pub(super) fn has_moved_here(store: &Store, key: &ServiceKey) -> bool {
    let Some(parsed) = store.projects.get(&key.project) else { return false };
    let volumes = node_bound_volumes(store, &key.project, &colocation_group_of(store, key, parsed));
    volumes.iter().any(|volume| {
        let last_move = volume.last_move.as_ref().filter(|it| it.phase == MovePhase::Done);
        volume.owner == store.me
            && volume.failover_copy_time.is_none()
            && last_move
                .is_some_and(|it| it.to == store.me && Some(it.from) == volume.previous_owner)
    })
}

/// Records that a job or a migration has completed, if its container is removed because its data has moved away.
/// Otherwise it would run again on the new owner.
pub(super) fn save_completion_before_data_moves(
    store: &mut Store,
    container: ContainerId,
    now: Now,
) {
    let Some(record) = store.state.container(container) else { return };
    if store.state.volumes().next().is_none() || !is_meant_to_complete(store, record) {
        return;
    }
    let project = &record.service.project;
    let Some(parsed) = store.projects.get(project) else { return };
    let volumes =
        node_bound_volumes(store, project, &colocation_group_of(store, &record.service, parsed));
    let service = store.state.services().get(&record.service);
    if volumes.iter().any(|volume| has_moved_away(store, volume))
        && service.is_some_and(|service| record.matches_template(&service.template))
    {
        save_completed_job_slots(store, &[container], now);
    }
}
