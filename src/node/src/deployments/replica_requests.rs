//! Users' requests for single replicas: `stop --index`, `restart --index`, and restarts of one replica after the other.

use std::sync::Arc;

use fizz_cluster::state::{
    Change, ContainerRecord, ContainerRun, DesiredState, Feature, ReplicaRequests,
};
use fizz_model::{Millis, ProjectName, ServiceKey, ServiceName, Slot};

use super::lookup::service_keys;
use crate::{Now, Refusal, Response, groups::GROUPS, store::Store};

/// Older releases cannot read the requests.
const REPLICA_REQUESTS: Feature = Feature { name: "`--index` and `--rolling`", ..GROUPS };

/// Refuses a request that some nodes could not read.
pub(super) fn check_support(store: &Store) -> Result<(), Refusal> {
    store.state.supports(REPLICA_REQUESTS).map_err(|error| Refusal::Conflict(error.to_string()))
}

/// Whether a user has stopped a replica by itself, while its service runs.
pub(crate) fn is_stopped_replica(store: &Store, key: &ServiceKey, slot: Slot) -> bool {
    store.state.replica_requests().get(key).is_some_and(|it| it.stopped.contains(&slot))
        && store
            .state
            .services()
            .get(key)
            .is_some_and(|it| it.desired_state == DesiredState::Run && slot.0 <= it.replicas)
}

/// Whether a user has asked for the restart of a container's current run by itself.
pub(crate) fn is_restart_requested(store: &Store, container: &ContainerRecord) -> bool {
    let requests = store.state.replica_requests().get(&container.service);
    requests.is_some_and(|requests| requests.restarts.contains_key(&container.run()))
}

/// Changes the requests for a service's replicas, and drops those that are done.
pub(crate) fn update_requests(
    store: &mut Store,
    key: &ServiceKey,
    now: Now,
    change: impl FnOnce(&mut ReplicaRequests),
) {
    let current = store.state.replica_requests().get(key);
    let current = current.map(|requests| ReplicaRequests::clone(requests)).unwrap_or_default();
    let mut next = current.clone();
    change(&mut next);
    if next != current {
        next.restarts
            .retain(|run, _| store.state.container(run.0).is_some_and(|it| it.run() == *run));
        store.write(Change::Replicas(key.clone(), Some(Arc::new(next))), now);
    }
}

/// Lets the replicas of a service run again that were stopped by themselves.
pub(super) fn start_stopped_replicas(store: &mut Store, key: &ServiceKey, now: Now) {
    update_requests(store, key, now, |requests| requests.stopped.clear());
}

/// Restarts the running containers of a service, each by itself. `is_rolling`: whether each waits for the others. The
/// members of a group always do, by the rule of their group.
pub(super) fn restart_each(
    store: &mut Store,
    key: &ServiceKey,
    grace: Option<Millis>,
    is_rolling: bool,
    now: Now,
) {
    let is_rolling = is_rolling && !is_member(store, key);
    let running =
        store.containers.of_service(key).filter(|it| it.state.is_up() && it.one_off.is_none());
    let runs: Vec<(ContainerRun, bool)> = running.map(|it| (it.run(), is_rolling)).collect();
    update_requests(store, key, now, |requests| {
        requests.restarts.extend(runs);
        requests.grace = grace;
    });
}

/// Whether a service is in a group.
pub(super) fn is_member(store: &Store, key: &ServiceKey) -> bool {
    store.projects.spec_of(key).is_some_and(|spec| spec.x_fizz.group.is_some())
}

/// `fizz stop --index`.
pub(super) fn stop_replica(
    store: &mut Store,
    (project, services, slot): (&ProjectName, &[ServiceName], Slot),
    grace: Option<Millis>,
    now: Now,
) -> Result<Response, Refusal> {
    for key in checked_keys(store, project, services, slot)? {
        update_requests(store, &key, now, |requests| {
            requests.stopped.insert(slot);
            requests.grace = grace;
        });
    }
    Ok(Response::Done)
}

/// `fizz restart --index`. It also starts a replica that has ended.
pub(super) fn restart_replica(
    store: &mut Store,
    (project, services, slot): (&ProjectName, &[ServiceName], Slot),
    grace: Option<Millis>,
    now: Now,
) -> Result<Response, Refusal> {
    let keys = checked_keys(store, project, services, slot)?;
    let stopped = keys.iter().find(|key| {
        store.state.services().get(key).is_some_and(|it| it.desired_state != DesiredState::Run)
    });
    if let Some(ServiceKey { service, .. }) = stopped {
        return Err(Refusal::Conflict(format!(
            "all replicas of `{service}` are stopped; start them with `fizz -p {project} start {service}`"
        )));
    }
    for key in keys {
        let containers = store.containers.of_service(&key);
        let containers = containers.filter(|it| it.slot == slot && it.one_off.is_none());
        let started = containers.filter(|it| it.state.is_up() || it.state.has_ended());
        let runs: Vec<(ContainerRun, bool)> = started.map(|it| (it.run(), false)).collect();
        update_requests(store, &key, now, |requests| {
            requests.stopped.remove(&slot);
            requests.restarts.extend(runs);
            requests.grace = grace;
        });
        store.update_service(&key, now, |record| {
            record.completed_job_slots.remove(&slot);
        });
    }
    Ok(Response::Done)
}

/// The named services, if each has a long-running replica with this number.
fn checked_keys(
    store: &Store,
    project: &ProjectName,
    services: &[ServiceName],
    slot: Slot,
) -> Result<Vec<ServiceKey>, Refusal> {
    check_support(store)?;
    let keys = service_keys(&store.state, project, services)?;
    for key in &keys {
        let service = &key.service;
        let mode = store.projects.spec_of(key).map(|spec| spec.deploy.mode);
        let replicas = store.state.services().get(key).map_or(0, |it| it.replicas);
        let reason = if mode.is_some_and(|mode| mode.is_job() || mode.is_global()) {
            format!(
                "`{service}` is a job or a global service, whose replicas can't be chosen by number; omit `--index`"
            )
        } else if !(1..=replicas).contains(&slot.0) {
            format!(
                "`{service}` has no replica {slot}; `fizz -p {project} ps {service}` lists its replicas"
            )
        } else {
            continue;
        };
        return Err(Refusal::Conflict(reason));
    }
    Ok(keys)
}
