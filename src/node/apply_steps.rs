//! Applies the steps of `reconcile`: writes records and emits effects for the daemon.

use std::sync::Arc;

use super::{Activity, Effect, Launch, Node, Now, definition, local_container::Operation};
use crate::{
    model::{ContainerId, ContainerState, Millis, ServiceKey, Slot, spec::PullPolicy},
    reconcile::{StartReason, Step, TemplateVersion},
    scheduler::local_image,
    state::{Change, ContainerRecord, Intent, ServiceRecord, Template},
};

/// The time for connection draining if the Compose file does not set one.
const DRAIN_DEFAULT: Millis = Millis::from_secs(10);

impl Node {
    /// Applies a step: writes the records that it changes, and starts its operation on the container.
    pub(super) fn apply_step(&mut self, key: &ServiceKey, step: Step, now: Now) {
        match step {
            Step::CreateRecord(slot, version) => self.create_record(key, slot, version, now),
            Step::Launch { container, start, cause } => {
                self.launch_container(container, start, cause, now);
            }
            Step::Start(container, cause) => self.start_container(container, cause, now),
            Step::Stop(container) => {
                self.mark_stopping(key, container, now);
                self.stop_container(container);
            }
            Step::Remove { container, volumes } => {
                self.save_job_that_follows_its_data(container, now);
                self.remove_container(container, volumes);
            }
            Step::Wait(container, reason) => self.report_wait(container, reason),
        }
    }

    /// Records that a container of a running service is about to stop. Otherwise other nodes would rely on it until it
    /// has stopped, and might stop their replicas, too. The record then has no applied start request, so that the
    /// container starts again if the service still needs it.
    fn mark_stopping(&mut self, key: &ServiceKey, container: ContainerId, now: Now) {
        let intent = self.state.services().get(key).map(|service| service.intent);
        // The record of a container that has failed its liveness checks says already that it has ended.
        let is_up =
            self.state.container(container).is_some_and(|container| container.state.is_up());
        if intent == Some(Intent::Run) && is_up {
            self.update_container_record(container, now, ContainerRecord::withdraw);
        }
    }

    /// Records a new container for a slot.
    fn create_record(&mut self, key: &ServiceKey, slot: Slot, version: TemplateVersion, now: Now) {
        let Some(service) = self.state.services().get(key).cloned() else { return };
        let template = match (version, &service.previous) {
            (TemplateVersion::Previous, Some(previous)) => previous,
            (TemplateVersion::Current | TemplateVersion::Previous, _) => &service.template,
        };
        let Some(spec) = self.projects.spec_of_template(key, template.hash) else { return };
        let Ok(name) = definition::container_name(key, slot, spec) else { return };
        let id = ContainerId(self.random.next_u128());
        let mut record = self.new_container_record(id, key, &service, template, now);
        let replaced = self.containers.of_service(key).filter(|container| {
            let is_same_replica =
                container.slot == slot && container.template_hash == template.hash;
            is_same_replica && container.one_off.is_none() && container.liveness_failed
        });
        record.restart_attempts = replaced
            .map(|container| container.restart_attempts.saturating_add(1))
            .max()
            .unwrap_or(0);
        (record.slot, record.name) = (slot, name);
        self.write(Change::Container(record.id, Some(Arc::new(record))), now);
        self.notify_container_state(id, ContainerState::Pending, None);
        if self.projects.is_singleton(key) {
            self.check_quorum(now);
        }
    }

    /// The record of a container that is yet to be created.
    pub(super) fn new_container_record(
        &self,
        id: ContainerId,
        key: &ServiceKey,
        service: &ServiceRecord,
        template: &Template,
        now: Now,
    ) -> ContainerRecord {
        ContainerRecord {
            wanted_image: template.image.clone(),
            state_since: now.wall,
            applied_restarts: service.restart_requests,
            applied_starts: service.start_requests.into(),
            ..ContainerRecord::pending(id, self.me, key.clone(), template.hash, now.wall)
        }
    }

    /// Creates a container, and starts it if `start` is set.
    fn launch_container(&mut self, id: ContainerId, start: bool, cause: StartReason, now: Now) {
        let Some(record) = self.state.container(id) else { return };
        // A singleton is only created now and starts with a later step, which checks again that it may run: the pull of
        // its image can take long.
        let start =
            start && !(record.one_off.is_none() && self.projects.is_singleton(&record.service));
        let has_ended = record.state.has_ended();
        if !self.ensure_address(id, now) {
            return;
        }
        if has_ended {
            self.begin_run(id, cause == StartReason::RestartPolicy, now);
        } else if start {
            self.mark_starts_applied(id, true, now);
        }
        let Some(launch) = self.build_launch(id, !start) else { return };
        self.claim_data_paths(id);
        self.start_operation(id, Operation::Launch, Effect::Launch(Box::new(launch)));
    }

    /// Starts a container, after its creation if the runtime does not have it.
    fn start_container(&mut self, id: ContainerId, cause: StartReason, now: Now) {
        let Some(record) = self.state.container(id) else { return };
        if record.runtime_id.is_none() {
            return self.launch_container(id, true, cause, now);
        }
        if record.state.has_ended() {
            self.begin_run(id, cause == StartReason::RestartPolicy, now);
        } else {
            self.mark_starts_applied(id, true, now);
        }
        let Some(launch) = self.build_launch(id, false) else { return };
        self.start_operation(id, Operation::Start, Effect::Start(Box::new(launch)));
    }

    /// Resets the record of an ended container for its next run. `by_policy` is set if the restart policy restarts it.
    pub(super) fn begin_run(&mut self, id: ContainerId, by_policy: bool, now: Now) {
        let Some(record) = self.state.container(id) else { return };
        let service = self.state.services().get(&record.service);
        let (restarts, starts) =
            service.map_or((0, 0), |service| (service.restart_requests, service.start_requests));
        self.update_container_record(id, now, |record| {
            record.state = ContainerState::Pending;
            (record.state_since, record.reason, record.exit_code) = (now.wall, None, None);
            record.restart_count = record.restart_count.saturating_add(1);
            record.restart_attempts =
                if by_policy { record.restart_attempts.saturating_add(1) } else { 0 };
            (record.applied_restarts, record.applied_starts) = (restarts, starts.into());
            (record.liveness_failed, record.stopped_on_request) = (false, false);
        });
        if let Some(local_container) = self.local_containers.get_mut(&id) {
            (local_container.backoff_until, local_container.monitor) = (None, None);
        }
        self.notify_container_state(id, ContainerState::Pending, None);
    }

    /// Stops a container, after its hooks have run and its connections have drained.
    pub(super) fn stop_container(&mut self, container: ContainerId) {
        let Some(record) = self.state.container(container) else { return };
        let Some(runtime_id) = record.runtime_id.clone() else { return };
        let service_grace =
            self.state.services().get(&record.service).and_then(|service| service.grace);
        let removal_grace =
            self.removal_of(&record.service.project).and_then(|removal| removal.grace);
        let spec = self
            .projects
            .spec_of_template(&record.service, record.template_hash)
            .map(|service| &service.container);
        let grace = service_grace.or(removal_grace).or_else(|| spec?.stop_grace);
        let hooks = spec.map(|spec| spec.pre_stop.clone()).unwrap_or_default();
        let drain = self.drain_time(container);
        let effect = Effect::Stop { container, runtime_id, hooks, grace, drain };
        self.start_operation(container, Operation::Stop, effect);
    }

    /// The time for connection draining, if a healthy container stops while its service continues.
    fn drain_time(&self, container: ContainerId) -> Option<Millis> {
        let record = self.state.container(container)?;
        let intent = self.state.services().get(&record.service).map(|service| service.intent);
        let spec = self.projects.spec_of_template(&record.service, record.template_hash)?;
        let drain = spec
            .extension
            .ingress
            .as_ref()
            .and_then(|ingress| ingress.drain)
            .unwrap_or(DRAIN_DEFAULT);
        // Its record already says that it stops, so it does not count as serving, and its health decides.
        (intent == Some(Intent::Run) && record.is_healthy()).then_some(drain)
    }

    /// Removes a container from the runtime, with its anonymous volumes if `volumes` is set.
    pub(super) fn remove_container(&mut self, container: ContainerId, volumes: bool) {
        let Some(record) = self.state.container(container) else { return };
        let runtime_id = record.runtime_id.clone();
        let effect = Effect::Remove { container, runtime_id, volumes };
        self.start_operation(container, Operation::Remove, effect);
    }

    /// Reports what a container waits for, unless that was reported already.
    fn report_wait(&mut self, id: ContainerId, reason: Arc<str>) {
        let local_container = self.local_containers.entry(id);
        let activity = Activity::Waiting(reason);
        if local_container.activity.as_ref() != Some(&activity) {
            local_container.activity = Some(activity.clone());
            self.notify_activity(id, activity);
        }
    }

    /// The instructions for the daemon to create or start a container.
    pub(super) fn build_launch(&self, id: ContainerId, no_start: bool) -> Option<Launch> {
        let record = self.state.container(id)?;
        let (project, service, spec) = self.projects.specs_of(record, &self.state)?;
        let service_record = self.state.services().get(&record.service)?;
        // This node's other replicas with the same name. One of them is replaced. A name of another project's
        // container, or of a container of `fizz run`, is not taken over.
        let namesakes: Vec<_> = self
            .containers
            .of_name(&record.name)
            .filter(|container| {
                let are_replicas = container.one_off.is_none() && record.one_off.is_none();
                let is_same_project = container.service.project == record.service.project;
                container.node == self.me && are_replicas && is_same_project && container.id != id
            })
            .collect();
        let replaced = namesakes.iter().find(|namesake| namesake.runtime_id.is_some());
        let parsed = self.projects.get(&record.service.project)?;
        let has_image_id = record.wanted_image.as_ref().and_then(local_image).is_some();
        let is_built = has_image_id && parsed.has_local_image(&record.service.service);
        Some(Launch {
            container: id,
            name: record.name.clone(),
            service: record.service.clone(),
            slot: record.slot,
            template_hash: record.template_hash,
            one_off: record.one_off.is_some(),
            no_start,
            spec,
            project: project.clone(),
            // `fizz up` has already asked the registry if the policy requires that, so the node pulls only a missing
            // image. It never pulls a built image: a registry may have a different image of the same name.
            pull: match service.pull {
                PullPolicy::Never => PullPolicy::Never,
                PullPolicy::Missing
                | PullPolicy::Always
                | PullPolicy::Build
                | PullPolicy::OlderThanSeconds(_) => {
                    if is_built {
                        PullPolicy::Build
                    } else {
                        PullPolicy::Missing
                    }
                }
            },
            image: record.wanted_image.clone(),
            requires_exact_image: is_built
                && (service.has_build || service.pull != PullPolicy::Never)
                && self.cluster.is_joined(),
            address: self.local_containers.get(&id).and_then(|container| container.address),
            runtime_id: record.runtime_id.clone(),
            has_temporary_name: !namesakes.is_empty(),
            replaced_container: replaced.and_then(|container| container.runtime_id.clone()),
            keep_volumes: !service_record.renew_volumes,
            namespace_owners: self.namespace_owners_of(&record.service.project, service),
            links: self.links_of(&record.service.project, service),
        })
    }

    /// Records that a container has carried out all start requests, and with `restarts` all restart requests, too.
    pub(super) fn mark_starts_applied(&mut self, id: ContainerId, restarts: bool, now: Now) {
        let Some(record) = self.state.container(id) else { return };
        let Some(service) = self.state.services().get(&record.service).cloned() else { return };
        self.update_container_record(id, now, |record| {
            record.applied_starts = service.start_requests.into();
            if restarts {
                record.applied_restarts = service.restart_requests;
            }
        });
    }
}
