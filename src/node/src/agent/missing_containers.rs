//! Containers that another tool has removed from the runtime, as `docker rm` and `docker system prune` do.
//!
//! A removal is no request to run something again. So a replica gets a new container only if it would have kept running
//! or been restarted. Otherwise its record stays, with the result of its last run.

use fizz_cluster::state::{ContainerReason, ContainerRecord, DesiredState};
use fizz_model::{ContainerEvent, ContainerId, Millis};
use fizz_reconcile as reconcile;

use super::ContainerAgent;
use crate::{Effect, Now, store::Store};

/// The exit status of a container whose end the runtime can no longer report.
const UNKNOWN_STATUS: i64 = -1;

/// The exit statuses of a container that `docker rm --force` ends: by `SIGKILL`, by Podman's `SIGTERM`, or unknown.
const FORCED_REMOVAL_STATUSES: [i64; 3] = [137, 143, UNKNOWN_STATUS];

/// How long after the end of its container a forced removal may be reported.
const FORCED_REMOVAL_DELAY_MAX: Millis = Millis::from_secs(10);

impl ContainerAgent {
    /// Handles a container that the runtime does not have any more.
    pub(super) fn container_missing(&mut self, store: &mut Store, id: ContainerId, now: Now) {
        self.containers.forget_unrecorded(id);
        let Some(record) = store.state.container(id) else { return };
        let is_busy = self.containers.get(&id).is_some_and(|it| it.operation.is_some());
        if record.runtime_id.is_none() || is_busy {
            return;
        }
        if record.state.is_up() && is_meant_to_complete(store, record) {
            // It may have completed, as while the daemon was down. So its restart policy decides whether it runs again.
            store.update_container_record(id, now, |it| it.exit_code = Some(UNKNOWN_STATUS));
            let reason = ContainerReason::Other("it was removed before its result was known");
            store.transition(id, ContainerEvent::Failed, Some(reason), now);
        }
        if store.state.container(id).is_some_and(|record| keeps_result(store, record, now)) {
            self.containers.entry(id).forget_process();
            return store.update_container_record(id, now, |record| record.runtime_id = None);
        }
        let reason = ContainerReason::Other("it was removed");
        store.transition(id, ContainerEvent::Failed, Some(reason), now);
        // Its network connection and files still exist.
        store.pending_output.push(Effect::Remove {
            container: id,
            runtime_id: None,
            volumes: false,
        });
        self.delete_container_record(store, id, now);
    }
}

/// Whether the record of a removed container stays, so that its replica does not run again.
fn keeps_result(store: &Store, container: &ContainerRecord, now: Now) -> bool {
    if store.projects.is_job_finished(container, &store.state) {
        return true;
    }
    let key = &container.service;
    let Some(service) = store.state.services().get(key) else { return false };
    let Some(spec) = store.projects.spec_of_template(key, container.template_hash) else {
        // The project may not be decoded yet. If the replica is to run, its container is then created for this record.
        return container.one_off.is_none() && container.state.has_ended();
    };
    if container.one_off.is_some() || !reconcile::has_final_result(container, spec.deploy.restart) {
        return false;
    }
    match service.desired_state {
        DesiredState::Run => {
            is_meant_to_complete(store, container) || !has_ended_by_removal(container, now)
        }
        // A new container of a stopped service does not start.
        DesiredState::Stop => container.has_completed(),
        DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. } => false,
    }
}

/// Whether a container is a run of a job, or of a service that another one waits for to complete.
pub(super) fn is_meant_to_complete(store: &Store, container: &ContainerRecord) -> bool {
    store.projects.is_job_container(container)
        || (container.one_off.is_none()
            && store.projects.is_awaited_to_complete(&container.service))
}

/// Whether a container ran until its removal. The runtime may report the end of its process first.
fn has_ended_by_removal(container: &ContainerRecord, now: Now) -> bool {
    container.exit_code.is_some_and(|status| FORCED_REMOVAL_STATUSES.contains(&status))
        && !container.stopped_on_request
        && now.wall < container.state_since + FORCED_REMOVAL_DELAY_MAX
}
