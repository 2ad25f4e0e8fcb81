//! Applies the runtime's reports about containers to their records.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    Activity, Effect, EventSubject, Failure, Node, Now, Observation,
    local_container::{BACKOFF_RESET_TIME, LocalContainer, Operation},
};
use crate::{
    model::{
        ContainerEvent, ContainerId, ContainerName, ContainerState, ImageId, Millis,
        ObservedContainer, ProjectName, RuntimeState, ServiceKey, WallTime,
        spec::{HealthSpec, RestartCondition},
    },
    state::{Change, ContainerRecord, Intent},
};

/// The end of a process, as reported by the runtime.
#[derive(Clone, Copy)]
struct ProcessExit {
    code: i64,
    oom_killed: bool,
    at: WallTime,
}

impl Node {
    /// Applies a complete listing of this node's containers. The listing may be outdated for a single container, so a
    /// missing container is inspected before it counts as removed.
    pub(super) fn containers_listed(
        &mut self,
        list: Vec<ObservedContainer>,
        health: &BTreeMap<ImageId, HealthSpec>,
        now: Now,
    ) {
        let runtime_is_back = self.runtime.containers_listed();
        if runtime_is_back {
            let state = Some("up".to_owned());
            self.outbox.notify("runtime.state", EventSubject::Node, state, None);
        }
        let listed: BTreeSet<ContainerId> =
            list.iter().map(|container| container.container).collect();
        let is_first_listing = self.local_containers.begin_listing(&listed);
        for container in list {
            let image_health = health.get(&container.image).cloned();
            self.apply_container_state(container.container, Some(container), image_health, now);
        }
        if is_first_listing {
            self.local_containers.end_first_listing();
            self.fail_unattended_runs(now);
        }
        if runtime_is_back {
            self.reattach_running_containers();
        }
        let missing = self
            .state
            .containers()
            .filter(|container| container.node == self.me && !listed.contains(&container.id));
        let inspections = missing.filter_map(|container| {
            Some(Effect::Inspect(container.id, container.runtime_id.clone()?))
        });
        self.outbox.extend(inspections);
    }

    /// Fails containers of `fizz run` that were waiting for a client to attach when the daemon stopped. That client is
    /// gone, and they must not run without one.
    fn fail_unattended_runs(&mut self, now: Now) {
        let is_waiting = |container: &&Arc<ContainerRecord>| {
            let waits_for_attach =
                container.one_off.as_ref().is_some_and(|one_off| one_off.waits_for_attach);
            container.node == self.me
                && waits_for_attach
                && container.state == ContainerState::Pending
        };
        let waiting: Vec<ContainerId> =
            self.state.containers().filter(is_waiting).map(|container| container.id).collect();
        for id in waiting {
            let reason = "nobody had attached to it when the daemon was restarted".into();
            self.transition(id, ContainerEvent::Failed, Some(reason), now);
        }
    }

    /// Applies the observation of one container.
    pub(super) fn container_observed(
        &mut self,
        id: ContainerId,
        observation: Observation,
        now: Now,
    ) {
        self.apply_container_state(
            id,
            observation.container.map(|container| *container),
            observation.image_health,
            now,
        );
    }

    /// Records the progress of an operation.
    pub(super) fn operation_progressed(&mut self, id: ContainerId, activity: Activity) {
        let Some(local_container) =
            self.local_containers.get_mut(&id).filter(|container| container.operation.is_some())
        else {
            return;
        };
        if local_container.activity.as_ref() != Some(&activity) {
            local_container.activity = Some(activity.clone());
            self.notify_activity(id, activity);
        }
    }

    /// Handles the end of an operation.
    pub(super) fn operation_finished(
        &mut self,
        id: ContainerId,
        result: Result<(), Failure>,
        observation: Option<Observation>,
        now: Now,
    ) {
        let Some(local_container) = self.local_containers.get_mut(&id) else { return };
        let operation = local_container.operation.take();
        local_container.activity = None;
        let is_gone =
            observation.as_ref().is_some_and(|observation| observation.container.is_none());
        match (operation, result) {
            (Some(Operation::Reconnect), result) => {
                return self.reconnect_finished(id, result, observation, now);
            }
            (Some(Operation::Remove), Ok(())) => return self.container_removed(id, now),
            (None, _) => {}
            (Some(_), Ok(())) => local_container.operation_failures = 0,
            (Some(Operation::Stop), Err(_)) => local_container.delay_retry(now.moment),
            (Some(Operation::Remove), Err(_)) => return local_container.delay_retry(now.moment),
            (Some(Operation::Launch | Operation::Start), Err(failure)) => {
                self.apply_observation(id, observation, now);
                return self.start_failed(id, &failure, now);
            }
        }
        if is_gone && operation == Some(Operation::Stop) {
            return self.delete_container_record(id, now);
        }
        self.apply_observation(id, observation, now);
        if operation == Some(Operation::Stop)
            && let Some(local_container) = self.local_containers.get_mut(&id)
        {
            local_container.stop_requested = false;
        }
    }

    /// Handles the removal of a container. If its project is being removed, the record of a node's last container stays
    /// until the node has removed the project's networks and volumes, too. So all nodes know when that is done.
    fn container_removed(&mut self, id: ContainerId, now: Now) {
        let project = self.state.container(id).map(|container| &container.service.project);
        let is_last = project.is_some_and(|project| {
            let mut others = self
                .containers
                .of_project(project)
                .filter(|container| container.node == self.me && container.id != id);
            self.removal_of(project).is_some() && others.next().is_none()
        });
        let local_container = self.local_containers.get_mut(&id).filter(|_| is_last);
        match local_container {
            Some(local_container) => {
                (local_container.operation, local_container.is_removed) =
                    (Some(Operation::Remove), true)
            }
            None => self.delete_container_record(id, now),
        }
    }

    /// Deletes the records of removed containers that waited for the removal of their project's networks and volumes.
    pub(super) fn delete_removed_container_records(&mut self, project: &ProjectName, now: Now) {
        let is_removed = |container: &ContainerId| {
            self.local_containers.get(container).is_some_and(|container| container.is_removed)
        };
        let removed: Vec<ContainerId> = self
            .containers
            .of_project(project)
            .map(|container| container.id)
            .filter(is_removed)
            .collect();
        removed.into_iter().for_each(|container| self.delete_container_record(container, now));
    }

    pub(super) fn apply_observation(
        &mut self,
        id: ContainerId,
        observation: Option<Observation>,
        now: Now,
    ) {
        if let Some(observation) = observation {
            self.container_observed(id, observation, now);
        }
    }

    /// Handles a container that could not be created or started, or whose `post_start` hook failed.
    fn start_failed(&mut self, id: ContainerId, failure: &Failure, now: Now) {
        let Some(record) = self.state.container(id) else { return };
        let (attempts, first_delay) = (record.restart_attempts, self.restart_delay_of(record));
        let spec = self.projects.spec_of_template(&record.service, record.template_hash);
        let restart_condition =
            spec.map_or(RestartCondition::Never, |service| service.deploy.restart.condition);
        let Some(local_container) = self.local_containers.get_mut(&id) else { return };
        local_container.monitor = None;
        if failure.is_transient {
            local_container.delay_retry(now.moment);
            self.update_container_record(id, now, |record| {
                record.reason = Some(failure.reason.clone())
            });
        } else {
            if restarts_by_policy(restart_condition, ContainerEvent::Failed) {
                local_container.back_off(first_delay, attempts, now.moment);
            }
            self.transition(id, ContainerEvent::Failed, Some(failure.reason.clone()), now);
        }
    }

    fn apply_container_state(
        &mut self,
        id: ContainerId,
        observed: Option<ObservedContainer>,
        image_health: Option<HealthSpec>,
        now: Now,
    ) {
        match observed {
            None => self.container_missing(id, now),
            Some(observed) => {
                if self.state.container(id).is_none() && !self.adopt_container(&observed, now) {
                    return;
                }
                let local_container = self.local_containers.entry(id);
                local_container.image_health = image_health.or(local_container.image_health.take());
                local_container.namespace_owners.clone_from(&observed.namespace_owners);
                // In the overlay, this node allocates addresses and ports, not the runtime.
                let is_in_overlay = local_container.address.is_some();
                self.update_container_record(id, now, |record| {
                    record.runtime_id = Some(observed.runtime_id.clone());
                    record.image = Some(observed.image.clone());
                    record.command.clone_from(&observed.command);
                    if !is_in_overlay {
                        record.ports.clone_from(&observed.ports);
                        record.addresses.clone_from(&observed.addresses);
                    }
                });
                self.update_network_connection(id, &observed);
                match observed.state {
                    RuntimeState::Created => {}
                    RuntimeState::Running { started_at, paused } => {
                        self.container_running(id, started_at, paused, now);
                        if !is_in_overlay && observed.addresses.is_empty() {
                            self.note_missing_overlay_address(id);
                        }
                    }
                    RuntimeState::Exited { code, oom_killed, finished_at } => {
                        let exit = ProcessExit { code, oom_killed, at: finished_at };
                        self.container_ended(id, exit, now);
                    }
                    RuntimeState::Broken => {
                        let exit = ProcessExit { code: -1, oom_killed: false, at: now.wall };
                        self.container_ended(id, exit, now);
                    }
                }
            }
        }
    }

    /// Handles a container that the runtime does not have any more, because a user removed it. Its slot is free again.
    fn container_missing(&mut self, id: ContainerId, now: Now) {
        self.local_containers.forget_unrecorded(id);
        let Some(record) = self.state.container(id) else { return };
        let is_busy =
            self.local_containers.get(&id).is_some_and(|container| container.operation.is_some());
        if self.projects.is_job_finished(record, &self.state) && !is_busy {
            // A completed job stays completed after its container was removed.
            return self.update_container_record(id, now, |record| record.runtime_id = None);
        }
        if record.runtime_id.is_some() && !is_busy {
            self.transition(id, ContainerEvent::Failed, Some("it was removed".into()), now);
            // Its network connection and files still exist.
            self.outbox.push(Effect::Remove { container: id, runtime_id: None, volumes: false });
            self.delete_container_record(id, now);
        }
    }

    /// Handles the report that a container runs.
    fn container_running(&mut self, id: ContainerId, started_at: WallTime, paused: bool, now: Now) {
        let Some(record) = self.state.container(id) else { return };
        let Some(container) = self.local_containers.get_mut(&id) else { return };
        let is_late =
            record.state.has_ended() && !container.alive && container.started_at == started_at;
        if is_late {
            return;
        }
        // The container has exited after the start of this run. So the report is late, or the clock was set back. The
        // runtime is asked again.
        let is_contradicting = !container.alive && started_at <= container.ended_at;
        if is_contradicting && container.contradicting_report != Some(started_at) {
            container.contradicting_report = Some(started_at);
            let inspect = |runtime_id| Effect::Inspect(id, runtime_id);
            return self.outbox.extend(record.runtime_id.clone().map(inspect));
        }
        (container.paused, container.contradicting_report) = (paused, None);
        if let Some(monitor) = container.monitor.as_mut().filter(|_| paused && container.is_probing)
        {
            // The check in progress may time out because of the pause, even after its end.
            monitor.skip_check(now.moment);
        }
        if container.alive && container.started_at == started_at {
            let running_for = now.moment - container.alive_since;
            return self.update_health_monitor(id, running_for, now);
        }
        // Whether the container was running already before the daemon was restarted.
        let was_running = !container.alive && record.state.is_up();
        let running_for = if was_running { now.wall.0.saturating_sub(started_at.0) } else { 0 };
        let running_for = Millis(running_for);
        (container.alive, container.alive_since) = (true, now.moment);
        container.started_at = started_at;
        self.set_run_deadline(id, running_for, now);
        if !was_running {
            // This is written before the container counts as running. Otherwise other nodes could consider it healthy
            // without a check.
            let has_check = self.health_check_of(id).is_some();
            self.update_container_record(id, now, |record| record.has_health_check = has_check);
        }
        let Some(record) = self.state.container(id) else { return };
        let Some(container) = self.local_containers.get(&id) else { return };
        match record.state {
            ContainerState::Pending => {
                self.transition(id, ContainerEvent::Started, None, now);
                self.start_monitoring(id, now);
            }
            ContainerState::Running | ContainerState::Healthy | ContainerState::Unhealthy => {
                if was_running {
                    self.update_health_monitor(id, running_for, now);
                } else {
                    self.start_monitoring(id, now);
                }
            }
            ContainerState::Stopped | ContainerState::Failed => {
                let is_stopping =
                    record.liveness_failed || container.operation == Some(Operation::Stop);
                if !is_stopping {
                    self.begin_run(id, false, now);
                    self.transition(id, ContainerEvent::Started, None, now);
                    self.start_monitoring(id, now);
                }
            }
        }
    }

    /// Handles the report that a container has exited.
    fn container_ended(&mut self, id: ContainerId, exit: ProcessExit, now: Now) {
        let Some(record) = self.state.container(id).cloned() else { return };
        let intent = self.state.services().get(&record.service).map(|service| service.intent);
        let first_delay = self.restart_delay_of(&record);
        let spec = self.projects.spec_of_template(&record.service, record.template_hash);
        let restart_condition =
            spec.map_or(RestartCondition::Never, |service| service.deploy.restart.condition);
        let is_job =
            spec.is_some_and(|service| service.deploy.mode.is_job()) && record.one_off.is_none();
        let Some(container) = self.local_containers.get_mut(&id) else { return };
        // The exit is older than the current run. So the report is late, or the clock was set back. The runtime is
        // asked again.
        let is_contradicting = container.alive && exit.at < container.started_at;
        if is_contradicting && container.contradicting_report != Some(exit.at) {
            container.contradicting_report = Some(exit.at);
            let inspect = |runtime_id| Effect::Inspect(id, runtime_id);
            return self.outbox.extend(record.runtime_id.clone().map(inspect));
        }
        // All attempts of a job count, however long each of them ran.
        let ran_for = now.moment - container.alive_since;
        let was_stable = container.alive && BACKOFF_RESET_TIME <= ran_for && !is_job;
        (container.alive, container.monitor, container.run_deadline) = (false, None, None);
        container.ended_at = exit.at;
        let exceeded_timeout = container.exceeded_timeout.take();
        // An exit before the start of this run belongs to the previous run.
        let is_current_run = record.state.is_up()
            || (record.state == ContainerState::Pending && record.state_since < exit.at);
        if !is_current_run {
            return;
        }
        // The record also tells whether this node was stopping the container. This survives a restart of the daemon.
        let stopped_by_node = container.stop_requested || record.is_terminating();
        let is_expected = stopped_by_node
            || record.stopped_on_request
            || intent.is_none_or(|intent| intent != Intent::Run);
        let is_expected = is_expected && exceeded_timeout.is_none();
        let attempts = if was_stable { 0 } else { record.restart_attempts };
        let (event, reason) = match (exceeded_timeout, exit.code) {
            (Some(limit), _) => (ContainerEvent::Failed, format!("timed out after {limit}")),
            _ if exit.oom_killed => (ContainerEvent::Failed, "killed for want of memory".into()),
            (None, 0) => (ContainerEvent::Stopped, "completed".into()),
            (None, code) if is_expected => {
                (ContainerEvent::Stopped, format!("stopped with status {code}"))
            }
            (None, code) => (ContainerEvent::Failed, format!("ended with status {code}")),
        };
        if !is_expected && restarts_by_policy(restart_condition, event) {
            container.back_off(first_delay, attempts, now.moment);
        }
        // This node stopped the container to replace or restart it. The container is withdrawn, so that it starts again
        // if it is still needed, and does not count as completed.
        let must_withdraw = is_expected && stopped_by_node && intent == Some(Intent::Run);
        self.update_container_record(id, now, |record| {
            (record.exit_code, record.restart_attempts) = (Some(exit.code), attempts);
            // A job that was asked to stop has not completed, even if it exits with status 0.
            record.stopped_on_request |= is_job && is_expected && exit.code == 0;
            if must_withdraw {
                record.withdraw();
            }
        });
        self.transition(id, ContainerEvent::Started, None, now);
        self.transition(id, event, Some(reason.into()), now);
    }

    /// Adopts a container that has this node's label but no record, because the data directory is older than the
    /// container. Later it is treated like any other container. Except in the node's first listing, the container is
    /// inspected again before, as the report may be late and the container already removed.
    fn adopt_container(&mut self, observed: &ObservedContainer, now: Now) -> bool {
        if !self.local_containers.may_adopt(observed.container) {
            self.outbox.push(Effect::Inspect(observed.container, observed.runtime_id.clone()));
            return false;
        }
        let name =
            observed.name.parse().unwrap_or_else(|_| ContainerName::from_id(observed.container));
        let service =
            ServiceKey { project: observed.project.clone(), service: observed.service.clone() };
        let service_record = self.state.services().get(&service).cloned();
        let record = ContainerRecord {
            slot: observed.slot,
            name,
            image: Some(observed.image.clone()),
            runtime_id: Some(observed.runtime_id.clone()),
            state_since: WallTime(0),
            applied_restarts: service_record.as_ref().map_or(0, |service| service.restart_requests),
            applied_starts: service_record
                .as_ref()
                .map_or(0, |service| service.start_requests)
                .into(),
            ..ContainerRecord::pending(
                observed.container,
                self.me,
                service,
                observed.template_hash,
                observed.created,
            )
        };
        self.write(Change::Container(record.id, Some(Arc::new(record))), now);
        true
    }

    /// Deletes the record of a removed container.
    pub(super) fn delete_container_record(&mut self, id: ContainerId, now: Now) {
        let subject = self.subject(id);
        if self.state.container(id).is_some() {
            self.write(Change::Container(id, None), now);
        }
        self.release_address(id, now);
        self.local_containers.remove(&id);
        if let Some(subject) = subject {
            self.outbox.notify("container.removed", subject, None, None);
        }
    }

    /// Handles the end of a teardown: a project's networks and volumes were removed, or could not be.
    pub(super) fn teardown_finished(
        &mut self,
        project: &ProjectName,
        result: Result<(), Failure>,
        now: Now,
    ) {
        match result {
            Err(failure) if failure.is_transient => {
                return self.teardowns.retry_later(project, now.moment);
            }
            Err(failure) => {
                let subject = EventSubject::Project(project.clone());
                self.outbox.notify("resource.failed", subject, None, Some(failure.reason));
            }
            Ok(()) => {}
        }
        self.teardowns.finish(project);
        self.delete_removed_container_records(project, now);
        self.delete_deployment_if_torn_down(project, now);
    }

    /// The delay before the first restart of a container, if its service sets one.
    fn restart_delay_of(&self, record: &ContainerRecord) -> Option<Millis> {
        self.projects.spec_of_template(&record.service, record.template_hash)?.deploy.restart.delay
    }

    /// Starts an operation on a container.
    pub(super) fn start_operation(
        &mut self,
        id: ContainerId,
        operation: Operation,
        effect: Effect,
    ) {
        let local_container: &mut LocalContainer = self.local_containers.entry(id);
        local_container.operation = Some(operation);
        local_container.stop_requested = operation == Operation::Stop;
        self.outbox.push(effect);
        match operation {
            Operation::Stop => self.operation_progressed(id, Activity::Stopping),
            Operation::Remove => self.operation_progressed(id, Activity::Removing),
            // The executor reports the progress of these.
            Operation::Launch | Operation::Start | Operation::Reconnect => {}
        }
    }
}

/// Whether the restart policy restarts a container after this event.
fn restarts_by_policy(condition: RestartCondition, event: ContainerEvent) -> bool {
    match condition {
        RestartCondition::Unset | RestartCondition::Never => false,
        RestartCondition::OnFailure => event == ContainerEvent::Failed,
        RestartCondition::Always => true,
    }
}
