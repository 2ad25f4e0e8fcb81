//! Decides the next action on a container: create, start, stop, remove, or wait.

use std::sync::Arc;

use fizz_cluster::state::ServiceRecord;
use fizz_model::{ContainerId, ContainerState, NodeId, Slot, spec::RestartSpec};

use super::{
    SingletonGate,
    container_view::{ContainerView, SharedNamespaces, restarts_by_policy},
    progress::UpdatePermission,
};

/// A step that this node carries out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Write the record of a new container for a slot to the replicated state.
    CreateRecord(Slot, TemplateVersion),
    /// Create the container in the runtime, and start it if `start` is set.
    Launch {
        /// The container's id.
        container: ContainerId,
        /// Whether to start it, too.
        start: bool,
        /// Why the container is started.
        cause: StartReason,
    },
    /// Start the container.
    Start(ContainerId, StartReason),
    /// Stop the container.
    Stop(ContainerId),
    /// Remove the container.
    Remove {
        /// The container's id.
        container: ContainerId,
        /// Whether to remove its anonymous volumes, too.
        volumes: bool,
    },
    /// Report what the container waits for.
    Wait(ContainerId, Arc<str>),
}

impl Step {
    /// The container that the step is for, if it has a record already.
    #[must_use]
    #[doc(hidden)]
    pub fn container(&self) -> Option<ContainerId> {
        match self {
            Self::CreateRecord(..) => None,
            Self::Launch { container: id, .. } | Self::Remove { container: id, .. } => Some(*id),
            Self::Start(id, _) | Self::Stop(id) | Self::Wait(id, _) => Some(*id),
        }
    }
}

/// Why a container is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartReason {
    /// The service should run: this is the container's first start, or it has not carried out the last start or restart
    /// request.
    Wanted,
    /// The container ended, and the restart policy starts it again.
    RestartPolicy,
}

/// Which template a container is created from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TemplateVersion {
    /// The current template.
    Current,
    /// The template before the rollout in progress.
    Previous,
}

/// What a replica's steps depend on, apart from its own containers.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplicaContext<'a> {
    /// The id of this node. Steps are returned only for containers of this node.
    pub(super) me: NodeId,
    /// The dependency that a start waits for, if any, as text for users.
    pub(super) blocked: Option<&'a Arc<str>>,
    /// Like `blocked`, but `None` if the wait would not end without help. A restart waits for
    /// this instead of `blocked`.
    pub(super) restart_waits_for: Option<&'a Arc<str>>,
    /// What must be created first, if anything.
    pub(super) missing_container: Option<&'a Arc<str>>,
    /// Whether dependents that must stop first are still running.
    pub(super) has_running_dependents: bool,
    /// What the rollout allows this replica to do.
    pub(super) update: UpdatePermission,
    /// Whether the old container stops before the new one starts.
    pub(super) stops_first: bool,
    /// The restart policy.
    pub(super) restart: RestartSpec,
    /// For a singleton: the conditions for a start.
    pub(super) singleton_gate: Option<&'a SingletonGate>,
}

/// The next step to remove a container: stop it, then remove it.
pub(super) fn remove_step(
    container: &ContainerView<'_>,
    volumes: bool,
    has_running_dependents: bool,
) -> Option<Step> {
    let id = container.record.id;
    match (container.operation_pending, container.alive) {
        (true, _) => None,
        (false, true) => (!has_running_dependents).then_some(Step::Stop(id)),
        (false, false) => Some(Step::Remove { container: id, volumes }),
    }
}

/// The next step of a replica's current container.
pub(super) fn next_step(
    container: &ContainerView<'_>,
    service: &ServiceRecord,
    ctx: ReplicaContext<'_>,
) -> Option<Step> {
    let record = container.record;
    let id = container.record.id;
    if container.operation_pending {
        return None;
    }
    let gate_reason = ctx.singleton_gate.and_then(|gate| gate.blocking_reason(container));
    match record.state {
        ContainerState::Pending if container.backing_off => None,
        ContainerState::Pending => {
            Some(first_step(container, gate_reason.as_ref().or(ctx.blocked), ctx.missing_container))
        }
        ContainerState::Running | ContainerState::Healthy | ContainerState::Unhealthy => {
            // It starts again after it has stopped.
            let must_restart = record.handled_restart_requests < service.restart_requests
                || container.shared_namespaces == SharedNamespaces::Restarted;
            must_restart.then_some(Step::Stop(id))
        }
        ContainerState::Stopped | ContainerState::Failed if container.alive => Some(Step::Stop(id)),
        ContainerState::Stopped | ContainerState::Failed => {
            let cause = restart_reason(container, service, ctx)?;
            // After a reboot all containers have stopped and start in dependency order again.
            // `fizz restart` must not leave a container stopped because a dependency has failed.
            let is_restart = record.exit_code.is_some()
                && record.handled_restart_requests < service.restart_requests;
            let blocked = match cause {
                StartReason::Wanted if !is_restart => ctx.blocked,
                StartReason::Wanted | StartReason::RestartPolicy => ctx.restart_waits_for,
            };
            let missing_container = if record.is_pruned() { ctx.missing_container } else { None };
            Some(match gate_reason.as_ref().or(blocked).or(missing_container) {
                Some(reason) => Step::Wait(id, reason.clone()),
                None => Step::Start(id, cause),
            })
        }
    }
}

/// The next step of a new container while the one that it replaces still runs.
pub(super) fn new_container_step(
    container: &ContainerView<'_>,
    service: &ServiceRecord,
    ctx: ReplicaContext<'_>,
) -> Option<Step> {
    if container.record.runtime_id.is_some() {
        if container.record.state != ContainerState::Pending {
            return None;
        }
        return ctx.blocked.map(|blocked| Step::Wait(container.record.id, blocked.clone()));
    }
    let cause = match container.record.state {
        ContainerState::Pending => StartReason::Wanted,
        ContainerState::Stopped | ContainerState::Failed => {
            restart_reason(container, service, ctx)?
        }
        ContainerState::Running | ContainerState::Healthy | ContainerState::Unhealthy => {
            return None;
        }
    };
    let id = container.record.id;
    (!container.operation_pending).then(|| create_step(id, false, cause, ctx.missing_container))
}

/// The reason to start an ended container now, if there is one.
fn restart_reason(
    container: &ContainerView<'_>,
    service: &ServiceRecord,
    ctx: ReplicaContext<'_>,
) -> Option<StartReason> {
    if container.is_superseded_run(service, ctx.restart) {
        return None;
    }
    if !container.has_handled_start_and_restart_requests(service) {
        return Some(StartReason::Wanted);
    }
    let is_due = !container.backing_off && restarts_by_policy(container.record, ctx.restart);
    is_due.then_some(StartReason::RestartPolicy)
}

/// The first step of a container that has not started yet.
pub(super) fn first_step(
    container: &ContainerView<'_>,
    blocked: Option<&Arc<str>>,
    missing_container: Option<&Arc<str>>,
) -> Step {
    let id = container.record.id;
    match (blocked, &container.record.runtime_id) {
        (None, None) => {
            create_step(id, !container.waits_for_attach, StartReason::Wanted, missing_container)
        }
        (None, Some(_)) => Step::Start(id, StartReason::Wanted),
        (Some(_), None) => create_step(id, false, StartReason::Wanted, missing_container),
        (Some(blocked), Some(_)) => Step::Wait(id, blocked.clone()),
    }
}

/// Creates the container once its missing dependency exists.
pub(super) fn create_step(
    id: ContainerId,
    start: bool,
    cause: StartReason,
    missing_container: Option<&Arc<str>>,
) -> Step {
    match missing_container {
        Some(missing_container) => Step::Wait(id, missing_container.clone()),
        None => Step::Launch { container: id, start, cause },
    }
}
