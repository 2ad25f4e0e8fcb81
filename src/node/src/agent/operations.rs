//! Starts operations on this node's containers: launch (create and start), start, reconnect to networks, stop and
//! remove. A container has at most one at a time. The node returns each as an [`Effect`], which the daemon carries out.

use std::sync::Arc;

use fizz_cluster::{
    state::{ContainerReason, ContainerRecord, DesiredState, ServiceRecord},
    topology::identity_of,
};
use fizz_model::{
    ContainerId, ContainerState, Millis, ServiceKey,
    spec::{ContainerSpec, HookSpec},
};

use super::{
    ContainerAgent,
    local_container::{LocalContainer, Operation},
    single_replicas::is_of_stopped_replica,
};
use crate::{
    Activity, BaseLaunch, Effect, Launch, Now,
    data::replica_volumes::project_for_replica,
    deployments::{lookup::removal_of, replica_requests::is_restart_requested},
    projects::ContainerSpecs,
    store::Store,
    trial_launch::{ImagePolicy, image_policy},
};

/// The time for connection draining if the Compose file does not set one.
const DRAIN_DEFAULT: Millis = Millis::from_secs(10);

impl ContainerAgent {
    /// Resets the record of an ended container for its next run. `by_policy` is set if the restart policy restarts it.
    pub(super) fn begin_run(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        by_policy: bool,
        now: Now,
    ) {
        let Some(record) = store.state.container(id) else { return };
        let last_end = match record.state {
            ContainerState::Stopped => Some("exited with status 0"),
            ContainerState::Failed => record.reason.as_deref(),
            ContainerState::Pending
            | ContainerState::Running
            | ContainerState::Healthy
            | ContainerState::Unhealthy => None,
        };
        let reason: Option<Arc<str>> = if by_policy {
            last_end.map(|end| ContainerReason::restarted_after(end).to_string().into())
        } else {
            None
        };
        let service = store.state.services().get(&record.service);
        let (restarts, starts) =
            service.map_or((0, 0), |service| (service.restart_requests, service.start_requests));
        store.update_container_record(id, now, |record| {
            record.state = ContainerState::Pending;
            record.state_since = now.wall;
            record.reason.clone_from(&reason);
            record.exit_code = None;
            record.passes_primary_check = false;
            record.restart_count = record.restart_count.saturating_add(1);
            record.consecutive_restarts =
                if by_policy { record.consecutive_restarts.saturating_add(1) } else { 0 };
            record.handled_restart_requests = restarts;
            record.handled_start_requests = starts.into();
            record.liveness_failed = false;
            record.stopped_on_request = false;
        });
        if let Some(local_container) = self.containers.get_mut(&id) {
            local_container.backoff_until = None;
            local_container.health_checker = None;
            local_container.restart_reason = reason;
        }
        store.notify_container_state(id, ContainerState::Pending, None);
    }

    /// Stops a container, after its hooks have run and its connections have drained.
    pub(super) fn stop_container(&mut self, store: &mut Store, container: ContainerId) {
        let Some(record) = store.state.container(container) else { return };
        let Some(runtime_id) = record.runtime_id.clone() else { return };
        let service = store.state.services().get(&record.service);
        let service_grace = service
            .filter(|service| is_stop_requested(service, record))
            .and_then(|service| service.grace);
        let removal_grace =
            removal_of(store, &record.service.project).and_then(|removal| removal.grace);
        let spec = store
            .projects
            .spec_of_template(&record.service, record.template_hash)
            .map(|service| &service.container);
        let is_requested =
            is_of_stopped_replica(store, record) || is_restart_requested(store, record);
        let requests =
            if is_requested { store.state.replica_requests().get(&record.service) } else { None };
        let grace = requests
            .and_then(|requests| requests.grace)
            .or(service_grace)
            .or(removal_grace)
            .or_else(|| spec?.stop_grace);
        let current = store.projects.spec_of(&record.service).map(|service| &service.container);
        let hooks = spec.map(|own| pre_stop_hooks(own, current)).unwrap_or_default();
        let drain = drain_time(store, container);
        let effect = Effect::Stop { container, runtime_id, hooks, grace, drain };
        self.start_operation(store, container, Operation::Stop, effect);
    }

    /// Removes a container from the runtime, with its anonymous volumes if `volumes` is set.
    pub(super) fn remove_container(
        &mut self,
        store: &mut Store,
        container: ContainerId,
        volumes: bool,
    ) {
        let Some(record) = store.state.container(container) else { return };
        let runtime_id = record.runtime_id.clone();
        let effect = Effect::Remove { container, runtime_id, volumes };
        self.start_operation(store, container, Operation::Remove, effect);
    }

    /// The instructions for the daemon to create or start a container.
    pub(super) fn build_launch(
        &self,
        store: &Store,
        id: ContainerId,
        no_start: bool,
    ) -> Option<Launch> {
        let record = store.state.container(id)?;
        let ContainerSpecs { project, service, container: mut spec, extension } =
            store.projects.specs_of(record, &store.state)?;
        identity_of(&store.state, record, service).apply(Arc::make_mut(&mut spec));
        let service_record = store.state.services().get(&record.service)?;
        // This node's other replicas with the same name. The new container replaces one of them. It never takes the
        // name of another project's container, or of a container of `fizz run`.
        let same_name_containers: Vec<_> = store
            .containers
            .of_name(&record.name)
            .filter(|container| {
                let are_replicas = container.one_off.is_none() && record.one_off.is_none();
                let is_same_project = container.service.project == record.service.project;
                container.node == store.me && are_replicas && is_same_project && container.id != id
            })
            .collect();
        let replaced = same_name_containers.iter().find(|other| other.runtime_id.is_some());
        let ImagePolicy { pull, requires_exact_image } =
            image_policy(project, service, record.desired_image.as_ref());
        let base = BaseLaunch {
            container: id,
            name: record.name.clone(),
            service: record.service.clone(),
            slot: record.slot,
            template_hash: record.template_hash,
            one_off: record.one_off.is_some(),
            no_start,
            spec,
            project: project_for_replica(&project.base, record.slot),
            pull,
            image: record.desired_image.clone(),
            requires_exact_image,
            address: self.containers.get(&id).and_then(|container| container.address),
            runtime_id: record.runtime_id.clone(),
            has_temporary_name: !same_name_containers.is_empty(),
            replaced_container: replaced.and_then(|container| container.runtime_id.clone()),
            keep_volumes: !service_record.renew_volumes,
            namespace_owners: self.namespace_owners_of(store, &record.service.project, service),
            links: self.links_of(store, &record.service.project, service),
        };
        Some(Launch { base, extension })
    }

    /// Records the progress of an operation.
    pub(crate) fn operation_progressed(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        activity: Activity,
    ) {
        let Some(local_container) =
            self.containers.get_mut(&id).filter(|container| container.operation.is_some())
        else {
            return;
        };
        if local_container.activity.as_ref() != Some(&activity) {
            local_container.activity = Some(activity.clone());
            store.notify_activity(id, activity);
        }
    }

    /// Starts an operation on a container.
    pub(super) fn start_operation(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        operation: Operation,
        effect: Effect,
    ) {
        let local_container: &mut LocalContainer = self.containers.entry(id);
        local_container.operation = Some(operation);
        local_container.stop_requested = operation == Operation::Stop;
        store.pending_output.push(effect);
        match operation {
            Operation::Stop => self.operation_progressed(store, id, Activity::Stopping),
            Operation::Remove => self.operation_progressed(store, id, Activity::Removing),
            // The daemon reports the progress of these.
            Operation::Launch | Operation::Start | Operation::Reconnect => {}
        }
    }
}

/// The time for connection draining, if a healthy container stops while its service continues. A primary has none, as
/// no other replica could take its clients before its `pre_stop` hooks have run.
fn drain_time(store: &Store, container: ContainerId) -> Option<Millis> {
    let record = store.state.container(container).filter(|record| !record.is_primary())?;
    let spec = store.projects.spec_of_template(&record.service, record.template_hash)?;
    let drain =
        spec.x_fizz.ingress.as_ref().and_then(|ingress| ingress.drain).unwrap_or(DRAIN_DEFAULT);
    // The container is already marked as stopping, so `is_serving` would be false. Its health decides instead.
    (service_continues(store, &record.service) && record.is_healthy()).then_some(drain)
}

/// Whether other containers take the clients of one that stops: those of its service, or of a successor.
pub(super) fn service_continues(store: &Store, key: &ServiceKey) -> bool {
    match store.state.services().get(key).map(|service| service.desired_state) {
        Some(DesiredState::Run) => true,
        Some(DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. }) => {
            store.projects.is_retiring(key)
        }
        Some(DesiredState::Stop) | None => false,
    }
}

/// Whether a user's request stops a container. The request's `--timeout` is not for later stops, such as by a node
/// drain.
fn is_stop_requested(service: &ServiceRecord, container: &ContainerRecord) -> bool {
    service.desired_state != DesiredState::Run
        || container.handled_restart_requests < service.restart_requests
        || !container.matches_template(&service.template)
}

/// The `pre_stop` hooks of a container: those of its service's current spec, unless their programs may be in an image or a
/// mount that the container does not have.
fn pre_stop_hooks(own: &ContainerSpec, current: Option<&ContainerSpec>) -> Vec<HookSpec> {
    let with_same_files = current.filter(|current| {
        current.image == own.image && current.mounts == own.mounts && current.configs == own.configs
    });
    with_same_files.unwrap_or(own).pre_stop.clone()
}
