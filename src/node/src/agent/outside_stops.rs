//! Containers that another tool has stopped, as backup tools do with `docker stop` before they copy a volume.
//!
//! Such a stop is no failure. The container stays stopped until somebody starts it, or tries to, or the machine reboots.
//! With `restart: unless-stopped`, it outlasts a reboot.

use fizz_cluster::state::{ContainerReason, Outage};
use fizz_model::{ContainerEvent, ContainerId, WallTime};

use super::{ContainerAgent, local_container::RuntimeRequest};
use crate::{Now, ended::resumes_after_reboot, store::Store};

impl ContainerAgent {
    /// Notes a request, which takes effect with the next observation of the container.
    pub(crate) fn runtime_requested(
        &mut self,
        store: &Store,
        id: ContainerId,
        request: RuntimeRequest,
    ) {
        if store.state.container(id).is_some_and(|it| it.node == store.me) {
            self.containers.entry(id).runtime_request = Some(request);
        }
    }

    /// Whether an end that this node has not asked for was another tool's request. A machine that shuts down stops its
    /// containers in the same way.
    pub(super) fn is_outside_stop(&self, id: ContainerId, ended_at: WallTime) -> bool {
        let request = self.containers.get(&id).and_then(|it| it.runtime_request);
        request == Some(RuntimeRequest::Stop(ended_at)) && self.outage != Some(Outage::Machine)
    }

    /// Starts a container in place of the tool that has stopped it, if that tool's own start has failed.
    pub(super) fn repeat_failed_start(&mut self, store: &mut Store, id: ContainerId, now: Now) {
        let Some(container) = self.containers.get_mut(&id) else { return };
        let failed = container.runtime_request.take_if(|it| *it == RuntimeRequest::FailedStart);
        let is_stopped = store.state.container(id).is_some_and(|it| it.was_stopped_outside());
        if failed.is_some() && is_stopped {
            start_again(store, id, now);
        }
    }
}

/// Records that another tool has stopped a container.
pub(super) fn record_outside_stop(store: &mut Store, id: ContainerId, status: i64, now: Now) {
    store.update_container_record(id, now, |record| {
        record.exit_code = Some(status);
        record.consecutive_restarts = 0;
        record.stopped_on_request = true;
    });
    store.transition(id, ContainerEvent::Stopped, Some(ContainerReason::StoppedOutside), now);
}

/// Starts the containers again that another tool had stopped before the machine rebooted.
pub(super) fn end_outside_stops(store: &mut Store, now: Now) {
    let own = store.state.containers_on(store.me).filter(|it| it.one_off.is_none());
    let stopped = own.filter(|it| {
        let spec = store.projects.spec_of_template(&it.service, it.template_hash);
        spec.is_some_and(|spec| resumes_after_reboot(it, spec))
    });
    for id in stopped.map(|container| container.id).collect::<Vec<_>>() {
        start_again(store, id, now);
    }
}

/// Has a container start like one that its node has stopped, with all the usual checks.
fn start_again(store: &mut Store, id: ContainerId, now: Now) {
    store.update_container_record(id, now, |record| {
        record.stopped_on_request = false;
        record.withdraw();
    });
}
