//! Applies the records of data to a placement: replicas wait for lost data, and stay with their anonymous volumes.

use std::borrow::Cow;

use fizz_cluster::state::DesiredState;
use fizz_model::{NodeId, ServiceKey, ServiceName, Slot};
use fizz_reconcile::Unplaced;
use fizz_scheduler::{NodeInfo, NodeTable, Placement, Schedulability};

use super::inputs::PlacementInput;
use crate::{
    data::{
        anonymous::anonymous_volumes,
        view::{DataNeeds, DataView},
    },
    store::Store,
};

/// The nodes for the scheduler. A draining node counts as cordoned if these services have data in anonymous volumes
/// there, so that it keeps their containers.
pub(super) fn nodes_for<'a>(store: &'a Store, inputs: &[PlacementInput]) -> Cow<'a, NodeTable> {
    let mut nodes = Cow::Borrowed(store.node_cache.nodes());
    for (_, id) in inputs.iter().flat_map(|input| used_anonymous_volumes(store, &input.key)) {
        let draining = nodes.get(id).filter(|node| node.schedulability == Schedulability::Draining);
        if let Some(node) = draining.cloned() {
            nodes
                .to_mut()
                .set(id, Some(NodeInfo { schedulability: Schedulability::Cordoned, ..node }));
        }
    }
    nodes
}

/// The replicas of a service that have data in anonymous volumes, with their nodes.
pub(super) fn used_anonymous_volumes<'a>(
    store: &'a Store,
    service: &ServiceKey,
) -> impl Iterator<Item = (Slot, NodeId)> + use<'a> {
    let used = anonymous_volumes(store, service).filter(|volume| volume.record.is_needed());
    used.map(|volume| (volume.slot, volume.key.node))
}

/// Takes the replicas that wait for their data out of a placement. They have no node, so their containers are neither
/// created, started nor replaced, and one that runs keeps running.
pub(super) fn take_waiting(
    store: &Store,
    inputs: &[PlacementInput],
    placement: &mut Placement,
) -> Vec<(ServiceName, Unplaced)> {
    let mut waiting = vec![];
    for input in inputs {
        let key = &input.key;
        let Some(view) = DataView::deployed(store, &key.project) else { continue };
        let Some(needs) = view.needs(key, input.bindings()) else { continue };
        let mut may_start = |slot, node| {
            let Some(unplaced) = waiting_replica(store, key, &needs, slot, node) else {
                return true;
            };
            waiting.push((key.service.clone(), unplaced));
            false
        };
        placement.assignments.retain(|replica| {
            replica.service != key.service || may_start(replica.slot, Some(replica.node))
        });
        placement.unplaced.retain(|replica| {
            replica.service != key.service || may_start(replica.slot, replica.node)
        });
    }
    waiting
}

/// The entry of a replica that must wait for its data. `None` if it may start.
fn waiting_replica(
    store: &Store,
    key: &ServiceKey,
    needs: &DataNeeds<'_>,
    slot: Slot,
    node: Option<NodeId>,
) -> Option<Unplaced> {
    let wait = needs.wait(Some(slot), node)?;
    if must_keep_node(store, key, slot, node) {
        return None;
    }
    let is_global = store.projects.spec_of(key).is_some_and(|spec| spec.deploy.mode.is_global());
    let node = if is_global { node } else { None };
    let reason = wait.describe(store).into();
    Some(Unplaced { slot, node, reason, is_temporary: wait.is_temporary() })
}

/// Whether a replica keeps its node although its data is lost, as its container may have to stop: the service is
/// stopped, or it is a singleton that runs. The daemon refuses its start.
fn must_keep_node(store: &Store, key: &ServiceKey, slot: Slot, node: Option<NodeId>) -> bool {
    let desired_state = store.state.services().get(key).map(|service| service.desired_state);
    let containers = store.containers.of_service(key);
    let mut replicas =
        containers.filter(|container| (container.slot, Some(container.node)) == (slot, node));
    replicas.any(|container| {
        if desired_state == Some(DesiredState::Run) {
            container.state.is_up() && store.projects.is_singleton(key)
        } else {
            container.runtime_id.is_some()
        }
    })
}
