//! Applies the steps that `reconcile` has planned. A step writes records to the replicated state, and returns effects
//! that call the runtime.

use std::sync::Arc;

use fizz_cluster::state::{Change, ContainerRecord, ServiceRecord, Template};
use fizz_model::{ContainerId, ServiceKey, Slot};
use fizz_reconcile::{StartReason, Step, TemplateVersion};

use super::{
    ContainerAgent, local_container::Operation, operations::service_continues,
    volume_gate::save_outcome_before_data_moves,
};
use crate::{
    Activity, Effect, Now,
    data::{
        anonymous::leave_anonymous_volumes_behind, records::record_mounted_data,
        volumes::standby_status::record_start,
    },
    placement::ended::inherit_result,
    projects::definition,
    store::Store,
};

impl ContainerAgent {
    /// Applies a step: writes the records that it changes, and starts its operation on the container.
    pub(super) fn apply_step(&mut self, store: &mut Store, key: &ServiceKey, step: Step, now: Now) {
        match step {
            Step::CreateRecord(slot, version) => self.create_record(store, key, slot, version, now),
            Step::Launch { container, start, cause } => {
                self.launch_container(store, container, start, cause, now);
            }
            Step::Start(container, cause) => self.start_container(store, container, cause, now),
            Step::Stop(container) => {
                mark_stopping(store, key, container, now);
                self.stop_container(store, container);
            }
            Step::Remove { container, volumes } => {
                save_outcome_before_data_moves(store, container, now);
                self.remove_container(store, container, volumes);
            }
            Step::Wait(container, reason) => self.report_wait(store, container, reason),
        }
    }

    /// Records a new container for a slot.
    fn create_record(
        &mut self,
        store: &mut Store,
        key: &ServiceKey,
        slot: Slot,
        version: TemplateVersion,
        now: Now,
    ) {
        let Some(service) = store.state.services().get(key).cloned() else { return };
        let template = match (version, &service.previous) {
            (TemplateVersion::Previous, Some(previous)) => previous,
            (TemplateVersion::Current | TemplateVersion::Previous, _) => &service.template,
        };
        let Some(spec) = store.projects.spec_of_template(key, template.hash) else { return };
        let Ok(name) = definition::container_name(key, slot, spec) else { return };
        let id = ContainerId::from_random(store.random.next_u128());
        let mut record = new_container_record(store, id, key, &service, template, now);
        let replaced = store.containers.of_service(key).filter(|container| {
            let is_same_replica = container.slot == slot && container.matches_template(template);
            is_same_replica && container.one_off.is_none() && container.liveness_failed
        });
        record.consecutive_restarts = replaced
            .map(|container| container.consecutive_restarts.saturating_add(1))
            .max()
            .unwrap_or(0);
        record.slot = slot;
        record.name = name;
        inherit_result(store, &mut record, template, now);
        let state = record.state;
        store.write(Change::Container(record.id, Some(Arc::new(record))), now);
        store.notify_container_state(id, state, None);
        if store.projects.is_singleton(key) {
            self.check_quorum(store, now);
        }
    }

    /// Creates a container, and starts it if `start` is set.
    fn launch_container(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        start: bool,
        cause: StartReason,
        now: Now,
    ) {
        let Some(record) = store.state.container(id) else { return };
        // A pruned container that is only created keeps the result of its last run.
        let begins_run = record.state.has_ended() && (start || !record.is_pruned());
        // A singleton, which must never run twice, is only created now and starts with a later step, which checks again
        // that it may run: the pull of its image can take long. So is a migration, whose version may be superseded by then.
        let starts_later = (record.one_off.is_none()
            && store.projects.is_singleton(&record.service))
            || store.projects.is_migration(&store.state, record);
        let start = start && !starts_later;
        if !self.ensure_address(store, id, now) {
            return;
        }
        if begins_run {
            self.begin_run(store, id, cause == StartReason::RestartPolicy, now);
        } else if start {
            mark_starts_applied(store, id, true, now);
        }
        let Some(launch) = self.build_launch(store, id, !start) else { return };
        store.advertise_data_paths(id);
        record_data(store, id, start, now);
        self.start_operation(store, id, Operation::Launch, Effect::Launch(Box::new(launch)));
    }

    /// Starts a container, after its creation if the runtime does not have it.
    fn start_container(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        cause: StartReason,
        now: Now,
    ) {
        let Some(record) = store.state.container(id) else { return };
        if record.runtime_id.is_none() {
            return self.launch_container(store, id, true, cause, now);
        }
        let has_ended = record.state.has_ended();
        if !self.ensure_address(store, id, now) {
            return;
        }
        if has_ended {
            self.begin_run(store, id, cause == StartReason::RestartPolicy, now);
        } else {
            mark_starts_applied(store, id, true, now);
        }
        let Some(launch) = self.build_launch(store, id, false) else { return };
        record_data(store, id, true, now);
        self.start_operation(store, id, Operation::Start, Effect::Start(Box::new(launch)));
    }

    /// Reports what a container waits for, unless that was reported already.
    fn report_wait(&mut self, store: &mut Store, id: ContainerId, reason: Arc<str>) {
        let local_container = self.containers.entry(id);
        let activity = Activity::Waiting(reason);
        if local_container.activity.as_ref() != Some(&activity) {
            local_container.activity = Some(activity.clone());
            store.notify_activity(id, activity);
        }
    }
}

/// Records the data of a container that is about to be created or started. The records are durable before that happens.
fn record_data(store: &mut Store, id: ContainerId, starts: bool, now: Now) {
    let Some(container) = store.state.container(id).cloned() else { return };
    record_mounted_data(store, &container, true, now);
    // Only a start makes the last standby copy outdated. A one-off container starts without another step.
    if starts || container.one_off.is_some() {
        record_start(store, &container, now);
    }
    leave_anonymous_volumes_behind(store, &container, now);
}

/// Records that a container is *withdrawn*: it is about to stop while its service should run. Otherwise other nodes
/// would count it as serving, and might stop their replicas, too. A withdrawn container starts again if the service
/// still needs it.
fn mark_stopping(store: &mut Store, key: &ServiceKey, container: ContainerId, now: Now) {
    // The record of a container that has failed its liveness checks says already that it has ended.
    let is_up = store.state.container(container).is_some_and(|container| container.state.is_up());
    if service_continues(store, key) && is_up {
        store.update_container_record(container, now, ContainerRecord::withdraw);
    }
}

/// The record of a container that is yet to be created.
pub(super) fn new_container_record(
    store: &Store,
    id: ContainerId,
    key: &ServiceKey,
    service: &ServiceRecord,
    template: &Template,
    now: Now,
) -> ContainerRecord {
    ContainerRecord {
        desired_image: template.image.clone(),
        state_since: now.wall,
        handled_restart_requests: service.restart_requests,
        handled_start_requests: service.start_requests.into(),
        ..ContainerRecord::pending(id, store.me, key.clone(), template.hash, now.wall)
    }
}

/// Records that a container has carried out all start requests of users, and with `restarts` all restart requests, too.
pub(super) fn mark_starts_applied(store: &mut Store, id: ContainerId, restarts: bool, now: Now) {
    let Some(record) = store.state.container(id) else { return };
    let Some(service) = store.state.services().get(&record.service).cloned() else { return };
    store.update_container_record(id, now, |record| {
        record.handled_start_requests = service.start_requests.into();
        if restarts {
            record.handled_restart_requests = service.restart_requests;
        }
    });
}
