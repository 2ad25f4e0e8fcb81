//! Containers that ended because their machine or their runtime went down. They start again unless the Compose file says
//! `restart: "no"`, just as they would on another node if this one stayed down.

use fizz_cluster::state::{ContainerReason, ContainerRecord, Outage};
use fizz_model::{ContainerEvent, ContainerId, spec::RestartCondition};

use super::ContainerAgent;
use crate::{Now, store::Store};

/// The exit status that Docker gives a container whose end it did not see.
const UNKNOWN_STATUS: i64 = 255;

impl ContainerAgent {
    /// Notes an outage, which lasts until the runtime has listed its containers.
    pub(crate) fn note_outage(&mut self, outage: Outage) {
        self.outage.get_or_insert(outage);
    }

    /// Records the end of the containers of a machine that has rebooted, without waiting for a runtime that is down.
    /// Otherwise other nodes would take them for healthy. Only the runtime knows whether a job has completed.
    pub(crate) fn end_containers_of_previous_boot(&self, store: &mut Store, now: Now) {
        if self.outage != Some(Outage::Machine) {
            return;
        }
        let own = store.state.containers_on(store.me).filter(|it| it.state.is_up());
        let ended = own.filter(|it| is_interrupted(store, it, 0));
        for id in ended.map(|container| container.id).collect::<Vec<_>>() {
            record_interruption(store, id, Outage::Machine, UNKNOWN_STATUS, now);
        }
    }
}

/// Whether a container that ended with this status during an outage has ended because of it.
pub(super) fn is_interrupted(store: &Store, container: &ContainerRecord, status: i64) -> bool {
    let key = &container.service;
    let has_completed = status == 0 && store.projects.is_awaited_to_complete(key);
    store.is_meant_to_run(key)
        && container.one_off.is_none()
        && !container.stopped_on_request
        && !container.is_terminating()
        // A job has its own limit of attempts.
        && !store.projects.is_job_container(container)
        && !has_completed
}

/// Records that an outage has ended a container.
pub(super) fn record_interruption(
    store: &mut Store,
    id: ContainerId,
    outage: Outage,
    status: i64,
    now: Now,
) {
    store.update_container_record(id, now, |record| {
        record.exit_code = Some(status);
        record.consecutive_restarts = 0;
    });
    start_again_later(store, id, now);
    store.transition(id, ContainerEvent::Failed, Some(ContainerReason::Interrupted(outage)), now);
}

/// Has a container without a restart policy start again once it has failed. The others follow their policy.
pub(super) fn start_again_later(store: &mut Store, id: ContainerId, now: Now) {
    let Some(record) = store.state.container(id) else { return };
    let spec = store.projects.spec_of_template(&record.service, record.template_hash);
    if spec.is_some_and(|spec| {
        spec.deploy.restart.condition == RestartCondition::Unset && !spec.deploy.mode.is_job()
    }) {
        store.update_container_record(id, now, ContainerRecord::withdraw);
    }
}
