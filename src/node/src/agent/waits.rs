//! Tells users what the wanted replicas of a service wait for.
//!
//! A plan has only this node's steps. Most holds follow from the replicated state, so every node also reports them for
//! the replicas of other nodes.

use std::collections::BTreeMap;

use fizz_cluster::state::{ContainerRecord, DesiredState};
use fizz_model::{ContainerId, ContainerState, NodeId, ServiceKey, Slot};
use fizz_reconcile::{Assignment, runs_or_will_run};

use super::hold::{Forbidden, Hold, is_being_replaced};
use crate::{
    deployments::replica_requests::is_stopped_replica,
    store::{Store, change_events::ServiceWaits},
};

/// What a replacement waits for while its predecessor is terminating.
const PREDECESSOR: &str = "the old container, which has not ended yet";

/// The node and the replica to which a hold is limited, if any.
type HoldLimits = (Option<NodeId>, Option<Slot>);

/// What the replicas of a service wait for. Of several holds, the last one gives the reason. A replica without a node
/// waits, unless it has made its service stuck.
pub(super) fn waits_of(
    store: &Store,
    key: &ServiceKey,
    holds: &[Hold],
    is_stuck: bool,
) -> ServiceWaits {
    let mut waits = ServiceWaits::default();
    let service = store.state.services().get(key);
    if service.is_none_or(|service| service.desired_state != DesiredState::Run) {
        return waits;
    }
    let Some(placements) = store.projects.placements(&key.project) else { return waits };
    let name = &key.service;
    let is_wanted = |slot| !is_stopped_replica(store, key, slot);
    let mut unplaced = placements.unplaced(name).iter();
    if let Some(replica) = unplaced.find(|it| (it.is_temporary || !is_stuck) && is_wanted(it.slot))
    {
        let text = format!("{name}-{} can't be placed yet: {}", replica.slot, replica.reason);
        waits.missing_replica = Some(text.into());
    }
    for id in waiting_replacements(store, key) {
        waits.containers.insert(id, PREDECESSOR.into());
    }
    let holds: Vec<&Hold> = holds.iter().filter(|hold| hold.service == *name).collect();
    if holds.is_empty() {
        return waits;
    }
    let assignments = assignments_by_limits(placements.assignments(name));
    let by_replica = containers_by_replica(store, key);
    for hold in holds {
        // A container that is to leave its node has no assignment there.
        if let (Forbidden::Change, Some(container)) = (&hold.forbidden, hold.container) {
            waits.containers.insert(container, hold.awaited.clone());
            continue;
        }
        let Some(covered) = assignments.get(&(hold.node, hold.replica)) else { continue };
        for &Assignment { slot, node } in covered {
            if !is_wanted(slot) {
                continue;
            }
            if let Some(containers) = by_replica.get(&(slot, node)) {
                for container in containers {
                    if delays(store, hold, container) {
                        waits.containers.insert(container.id, hold.awaited.clone());
                    }
                }
            } else if forbids_records(hold) {
                let text = format!("{name}-{slot} waits for {}", hold.awaited);
                waits.missing_replica = Some(text.into());
            }
        }
    }
    waits
}

/// The containers that start once their predecessors have ended.
fn waiting_replacements(store: &Store, key: &ServiceKey) -> Vec<ContainerId> {
    let containers = || store.containers.of_service(key);
    let mut terminating: BTreeMap<Slot, Vec<&ContainerRecord>> = BTreeMap::new();
    for old in containers().filter(|it| it.is_terminating() && store.is_alive(it.node)) {
        terminating.entry(old.slot).or_default().push(old.as_ref());
    }
    let is_global = store.projects.spec_of(key).is_some_and(|it| it.deploy.mode.is_global());
    let waiting = containers().filter(|new| {
        let mut of_slot = terminating.get(&new.slot).into_iter().flatten();
        of_slot.any(|old| new.awaits_end_of(old, is_global))
    });
    waiting.map(|it| it.id).collect()
}

/// Lists each assignment under all the limits with which [`Hold::covers_replica`] accepts it, in the given order.
/// A service can have a hold for each of its replicas, so a hold must find its own without a scan.
fn assignments_by_limits(assignments: &[Assignment]) -> BTreeMap<HoldLimits, Vec<Assignment>> {
    let mut by_limits: BTreeMap<HoldLimits, Vec<Assignment>> = BTreeMap::new();
    for &assignment in assignments {
        let node = Some(assignment.node);
        let replica = Some(assignment.slot.max(Slot(1)));
        for limits in [(None, None), (node, None), (None, replica), (node, replica)] {
            by_limits.entry(limits).or_default().push(assignment);
        }
    }
    by_limits
}

/// The containers of a service by slot and node, without those of `fizz run`.
fn containers_by_replica<'a>(
    store: &'a Store,
    key: &ServiceKey,
) -> BTreeMap<(Slot, NodeId), Vec<&'a ContainerRecord>> {
    let mut by_replica: BTreeMap<(Slot, NodeId), Vec<&ContainerRecord>> = BTreeMap::new();
    for container in store.containers.of_service(key).filter(|it| it.one_off.is_none()) {
        by_replica.entry((container.slot, container.node)).or_default().push(container.as_ref());
    }
    by_replica
}

/// Whether a hold keeps a replica from getting a container.
fn forbids_records(hold: &Hold) -> bool {
    matches!(
        hold.forbidden,
        Forbidden::Record | Forbidden::Change | Forbidden::Update | Forbidden::Running { .. }
    )
}

/// Whether a hold keeps a container from starting, or from being replaced.
fn delays(store: &Store, hold: &Hold, container: &ContainerRecord) -> bool {
    if !hold.covers(container) {
        return false;
    }
    match hold.forbidden {
        Forbidden::Record
        | Forbidden::WantedStart
        | Forbidden::Start
        | Forbidden::Launch
        | Forbidden::Running { .. } => is_to_start(store, container),
        Forbidden::Update => {
            is_being_replaced(store, container)
                && !store.projects.is_job_finished(container, &store.state)
        }
        Forbidden::Change => {
            is_being_replaced(store, container) || container.state == ContainerState::Pending
        }
        Forbidden::Nothing => hold.container.is_some() && container.state.has_ended(),
        // Only its own node knows whether a container is to stop.
        Forbidden::Stop => false,
    }
}

/// Whether a container does not run, and would be started or replaced without a further request.
fn is_to_start(store: &Store, container: &ContainerRecord) -> bool {
    let service = store.state.services().get(&container.service);
    let spec = store.projects.spec_of(&container.service);
    !container.state.is_up()
        && !store.projects.is_job_finished(container, &store.state)
        && service
            .zip(spec)
            .is_some_and(|(service, spec)| runs_or_will_run(container, service, spec))
}
