//! The gate of volumes without the view. Debug builds assert that both give the same answers.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{MovePhase, VolumeRecord};
use fizz_model::{ServiceKey, ServiceName, Slot};
use fizz_reconcile::Plan;

use super::hold::{Forbidden, Hold, Scope};
use crate::{
    data::{
        previous::{has_moved_away, is_owner_alive, node_bound_volumes},
        replica_volumes::volumes_of_replica,
    },
    placement::services::{colocation_group_of, colocation_groups},
    store::Store,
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
