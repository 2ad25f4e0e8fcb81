//! Lets this node's containers run only while the records of their volumes allow it.
//!
//! A volume's record names its owner. The gate blocks the services that use the volume on all other nodes, and during
//! the last phases of a move.

use std::collections::BTreeSet;

use fizz_model::{ContainerId, ServiceKey, ServiceName, WallTime};
use fizz_reconcile::Plan;

use super::{
    ContainerAgent,
    hold::{Forbidden, Hold, Scope},
    job::save_outcomes,
};
use crate::{
    Now,
    data::{
        view::{Absence, Barrier, DataView},
        volumes::colocated::{own_containers_of, volume_group},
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
    let view = DataView::new(store, parsed);
    let mut holds = vec![];
    for group in colocation_groups(store, scope.project, parsed).iter() {
        let Some(barrier) = view.owned_data(group).barrier() else { continue };
        for service in group.iter().filter(|service| scope.services.contains(*service)) {
            holds.push(hold_for(scope, service, barrier));
        }
    }
    for service in scope.services {
        for (slot, barrier) in view.replica_barriers(service) {
            holds.push(Hold { replica: Some(slot), ..hold_for(scope, service, barrier) });
        }
    }
    holds
}

/// The hold on a service for data that this node may not use.
fn hold_for(scope: &Scope<'_>, service: &ServiceName, barrier: Barrier<'_>) -> Hold {
    let store = scope.store;
    let mut obsolete = BTreeSet::new();
    if barrier.is_final {
        obsolete.extend(store.containers.of_service(&scope.key(service)).map(|it| it.id));
    }
    let forbidden = Forbidden::Running { obsolete };
    let data = barrier.data.join(", ");
    match barrier.absence {
        Absence::On(owner) => {
            let awaited = format!("its data {data}, which is on {}", store.state.node_name(owner));
            Hold { node: Some(store.me), ..Hold::of_service(service, forbidden, awaited) }
        }
        Absence::MovingTo(target) => {
            let awaited = format!("its data {data} to arrive on {}", store.state.node_name(target));
            Hold::of_service(service, forbidden, awaited)
        }
    }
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

/// Whether a move has brought the data of a service to this node, so that no other node can still run the service.
pub(super) fn has_moved_here(store: &Store, key: &ServiceKey) -> bool {
    let Some(parsed) = store.projects.get(&key.project) else { return false };
    let group = colocation_group_of(store, key, parsed);
    DataView::new(store, parsed).owned_data(&group).has_moved_here()
}

/// Records that a replica has ended, if its container is removed because its data has moved away.
/// Otherwise it would run again on the new owner.
pub(super) fn save_outcome_before_data_moves(store: &mut Store, container: ContainerId, now: Now) {
    let Some(record) = store.state.container(container) else { return };
    if store.state.volumes().next().is_none() || !record.state.has_ended() {
        return;
    }
    let Some(parsed) = store.projects.get(&record.service.project) else { return };
    let group = colocation_group_of(store, &record.service, parsed);
    let service = store.state.services().get(&record.service);
    if DataView::new(store, parsed).owned_data(&group).has_any_moved_away()
        && service.is_some_and(|service| record.matches_template(&service.template))
    {
        save_outcomes(store, &[container], now);
    }
}
