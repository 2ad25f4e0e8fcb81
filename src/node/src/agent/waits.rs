//! Tells users what the wanted replicas of a service wait for.
//!
//! A plan has only this node's steps. Most holds follow from the replicated state, so every node also reports them for
//! the replicas of other nodes.

use fizz_cluster::state::{ContainerRecord, DesiredState};
use fizz_model::ServiceKey;
use fizz_reconcile::{Assignment, runs_or_will_run};

use super::hold::{Forbidden, Hold, is_being_replaced};
use crate::{
    deployments::replica_requests::is_stopped_replica,
    store::{Store, change_events::ServiceWaits},
};

/// What the replicas of a service wait for. Of several holds, the last one gives the reason.
pub(super) fn waits_of(store: &Store, key: &ServiceKey, holds: &[Hold]) -> ServiceWaits {
    let mut waits = ServiceWaits::default();
    let service = store.state.services().get(key);
    if service.is_none_or(|service| service.desired_state != DesiredState::Run) {
        return waits;
    }
    let Some(placements) = store.projects.placements(&key.project) else { return waits };
    let name = &key.service;
    let is_wanted = |slot| !is_stopped_replica(store, key, slot);
    let mut unplaced = placements.unplaced(name).iter();
    if let Some(replica) = unplaced.find(|it| it.is_temporary && is_wanted(it.slot)) {
        let text = format!("{name}-{} can't be placed yet: {}", replica.slot, replica.reason);
        waits.missing_replica = Some(text.into());
    }
    for hold in holds.iter().filter(|hold| hold.service == *name) {
        for &Assignment { slot, node } in placements.assignments(name) {
            if !hold.covers_replica(slot, node) || !is_wanted(slot) {
                continue;
            }
            let containers = store.containers.of_service(key);
            let mut containers = containers
                .filter(|it| it.slot == slot && it.node == node && it.one_off.is_none())
                .peekable();
            if containers.peek().is_none() && forbids_records(hold) {
                let text = format!("{name}-{slot} waits for {}", hold.awaited);
                waits.missing_replica = Some(text.into());
            }
            for container in containers.filter(|container| delays(store, hold, container)) {
                waits.containers.insert(container.id, hold.awaited.clone());
            }
        }
    }
    waits
}

/// Whether a hold keeps a replica from getting a container.
fn forbids_records(hold: &Hold) -> bool {
    matches!(hold.forbidden, Forbidden::Record | Forbidden::Update | Forbidden::Running { .. })
}

/// Whether a hold keeps a container from starting, or from being replaced.
fn delays(store: &Store, hold: &Hold, container: &ContainerRecord) -> bool {
    if !hold.covers(container) {
        return false;
    }
    match hold.forbidden {
        Forbidden::WantedStart
        | Forbidden::Start
        | Forbidden::Launch
        | Forbidden::Running { .. } => is_to_start(store, container),
        Forbidden::Update => {
            is_being_replaced(store, container)
                && !store.projects.is_job_finished(container, &store.state)
        }
        Forbidden::Nothing => hold.container.is_some() && container.state.has_ended(),
        // Only its own node knows whether a container is to stop.
        Forbidden::Record | Forbidden::Stop => false,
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
