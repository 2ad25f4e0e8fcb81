//! The places of the replicas that have [ended](crate::ended).
//!
//! Such a replica stays where it is, even on a dead node, because a container on another node would repeat its work. If it has
//! to move nevertheless, its new container takes over the result and does not start.

use fizz_cluster::state::{
    ContainerReason, ContainerRecord, DesiredState, ServiceRecord, Template,
};
use fizz_model::{ContainerState, ServiceKey};
use fizz_reconcile::{self as reconcile, Assignment, JobRuns};

use crate::{
    Now,
    ended::{Outcome, Replicas, slots_of},
    store::Store,
};

/// The replicas of a service that are still to run, and those that stay where they have ended. `None` if all are placed.
pub(super) fn runs_of(
    store: &Store,
    key: &ServiceKey,
    service: &ServiceRecord,
    now: Now,
) -> Option<JobRuns> {
    let job_runs = job_runs(store, key, service, now);
    if service.desired_state != DesiredState::Run {
        return job_runs;
    }
    let Some(replicas) = Replicas::of(store, key, now) else { return job_runs };

    let is_global = store.projects.spec_of(key)?.deploy.mode.is_global();
    let mut ended = replicas.ended();
    let saved = replicas.saved();
    let mut runs = match job_runs {
        Some(runs) => runs,
        None if ended.is_empty() && saved.is_empty() => return None,
        None if is_needed_beside_others(store, key) => return None,
        None => JobRuns { pending: slots_of(service).collect(), finished: vec![] },
    };

    // A failed run that counts as completed, as a migration that a rollback has given up, keeps no container.
    ended.retain(|container| container.has_completed() || !saved.contains(&container.slot));

    // The completed replicas of a job have their places already. No other node takes over a replica of a global service.
    ended.retain(|container| {
        if is_global {
            store.is_alive(container.node)
                && !store.projects.is_job_finished(container, &store.state)
        } else {
            runs.pending.binary_search(&container.slot).is_ok()
        }
    });
    runs.finished.extend(ended.iter().map(|it| Assignment { slot: it.slot, node: it.node }));
    runs.finished.sort();
    runs.pending.retain(|slot| {
        !saved.contains(slot) && runs.finished.binary_search_by_key(slot, |it| it.slot).is_err()
    });
    Some(runs)
}

/// Whether all replicas of a service have done their work.
pub(crate) fn has_completed(store: &Store, key: &ServiceKey, now: Now) -> bool {
    let Some(service) = store.state.services().get(key) else { return false };
    match job_runs(store, key, service, now) {
        Some(runs) => runs.pending.is_empty(),
        None => Outcome::of(store, key, now).is_complete(service),
    }
}

/// The pending and completed runs of a job. `None` for any other service.
fn job_runs(store: &Store, key: &ServiceKey, service: &ServiceRecord, now: Now) -> Option<JobRuns> {
    let spec = store.projects.spec_of(key).filter(|spec| spec.deploy.mode.is_job())?;
    let containers = store.containers.of_service(key);
    let skew_corrected_time = store.cluster.skew_corrected_time(now);
    reconcile::job_runs(service, spec, containers.map(AsRef::as_ref), skew_corrected_time)
}

/// Gives the record of a new container the result of its replica, if that has ended elsewhere. Like a pruned container, it is
/// then created only if another one needs it, and is not started.
pub(crate) fn inherit_result(
    store: &Store,
    new: &mut ContainerRecord,
    template: &Template,
    now: Now,
) {
    let key = new.service.clone();
    let Some(replicas) = Replicas::of(store, &key, now) else { return };
    let Some(service) = store.state.services().get(&key) else { return };
    let is_global = store.projects.spec_of(&key).is_none_or(|spec| spec.deploy.mode.is_global());
    if is_global || service.desired_state != DesiredState::Run {
        return;
    }

    let ended = replicas.ended_with(template);
    if let Some(old) = ended.iter().find(|old| old.slot == new.slot && old.node != new.node) {
        new.state = old.state;
        new.exit_code = old.exit_code;
        new.reason.clone_from(&old.reason);
        new.consecutive_restarts = old.consecutive_restarts;
        new.stopped_on_request = old.stopped_on_request;
    } else if replicas.saved().contains(&new.slot) {
        new.state = ContainerState::Stopped;
        new.exit_code = Some(0);
        new.set_reason(Some(ContainerReason::Other("completed")));
    }
}

/// Whether the containers of another service can only be created beside a container of this one, as with `volumes_from`.
fn is_needed_beside_others(store: &Store, key: &ServiceKey) -> bool {
    let Some(parsed) = store.projects.get(&key.project) else { return false };
    let readers = parsed.readers_of(&key.service).iter();
    readers.filter_map(|name| parsed.spec.services.get(name)).any(|reader| {
        let is_linked = reader.container.links.iter().any(|(name, _)| *name == key.service);
        reconcile::shared_namespace_services(reader).contains(&key.service)
            || (is_linked && !store.state.uses_overlay(&key.project))
    })
}
