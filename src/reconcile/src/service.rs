//! Plans a reconcile pass of a project: the steps of its containers, and the status of each service.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{DesiredState, Stage};
use fizz_model::{ContainerId, ContainerState, Millis, NodeId, ServiceName};

use super::{
    Assignment, ContainerView, ContainersByReplica, Project, RolloutOutcome, ServiceView,
    StartReason, Step, Unplaced,
    container_step::{self, ReplicaContext},
    container_view, job,
    order::{self, Blocked, JobRequirement, Start},
    progress::Progress,
    replica, rollout,
};

/// The number of restarts after which a service whose container cannot start, or is unhealthy, is reported as stuck.
/// The first attempts may fail for a temporary reason, such as a port that is still in use.
const ATTEMPTS_BEFORE_STUCK: u32 = 2;

/// How long a container is unhealthy before its service is reported as stuck. A database fails its check during its first import.
pub const UNHEALTHY_TIME_MAX: Millis = Millis::from_secs(120);

/// The result of a reconcile pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The steps to carry out, each with its service.
    pub steps: Vec<(ServiceName, Step)>,
    /// The services that are ready, sorted.
    pub ready: Vec<ServiceName>,
    /// The services that will not become ready without a user's help, with the reasons.
    pub stuck: BTreeMap<ServiceName, Arc<str>>,
    /// The outcomes of rollouts.
    pub rollout_outcomes: Vec<(ServiceName, RolloutOutcome)>,
    /// The time until the next pass, if nothing happens before.
    pub wake: Option<Millis>,
}

/// Plans a reconcile pass of the services for which `is_selected` holds. The others only matter as dependencies.
#[must_use]
pub fn plan(project: &Project<'_>, is_selected: impl Fn(&ServiceName) -> bool) -> Plan {
    let mut plan = Plan::default();
    let stopping_dependents = order::stopping_dependents(project);
    for (name, view) in project.services.iter().filter(|service| is_selected(service.0)) {
        let blocked = blocker(project, view);
        let recovery_blocker = blocked.as_ref().and_then(|_| recovery_blocker(project, view));
        let one_off_blocker = blocked.as_ref().and_then(|_| awaited_dependency(project, view));
        let context = ServiceContext {
            one_off_blocker: one_off_blocker.as_ref(),
            blocked: blocked.as_ref(),
            recovery_blocker: recovery_blocker.as_ref(),
            missing_container: order::missing_container(project, view),
            has_running_dependents: order::has_running_dependents(
                project,
                &stopping_dependents,
                name,
            ),
        };
        let containers_by_replica = group_by_replica(view);
        // A migration must not fall back to its previous version, so only its start waits.
        let waits_for_migration = view.role.update_waits_for.is_some() && !view.role.is_migration;
        let may_begin = !waits_for_migration && order::have_jobs_completed(project, view);
        let progress = if view.spec.deploy.mode.is_job() {
            job::progress(view, &containers_by_replica)
        } else {
            rollout::progress(view, &containers_by_replica, may_begin)
        };
        let mut steps = steps(project.me, view, &context, &containers_by_replica, &progress);
        create_pruned_container(project, view, &context, &mut steps);
        plan.steps.extend(steps.into_iter().map(|step| (name.clone(), step)));
        let gate_wake = view
            .singleton_gate
            .as_ref()
            .and_then(|gate| gate.wake_for(project.me, &view.containers));
        let wakes = [plan.wake, progress.wake, gate_wake, time_until_unhealthy_limit(view)];
        plan.wake = wakes.into_iter().flatten().min();
        if let Some(outcome) = rollout::outcome(view, &containers_by_replica) {
            plan.rollout_outcomes.push((name.clone(), outcome));
        }
        if is_ready(view) {
            plan.ready.push(name.clone());
        } else if let Some(reason) = stuck_reason(view, blocked.as_ref()) {
            plan.stuck.insert(name.clone(), reason);
        }
    }
    plan
}

/// Whether neither a dependency nor a migration holds back the containers of a service's current version.
#[must_use]
pub fn is_free_to_start(project: &Project<'_>, view: &ServiceView<'_>) -> bool {
    awaited_service(project, view).is_none()
}

/// What blocks the start of a container of the service's current version.
fn blocker(project: &Project<'_>, view: &ServiceView<'_>) -> Option<Blocked> {
    let rival = view.role.start_waits_for.clone();
    awaited_service(project, view).or(rival.map(|waiting| Blocked { waiting, is_permanent: false }))
}

/// The dependency or the migration that the service's current version waits for. A dependency that has failed comes first.
fn awaited_service(project: &Project<'_>, view: &ServiceView<'_>) -> Option<Blocked> {
    let own = awaited_dependency(project, view);
    match &view.role.update_waits_for {
        Some(waiting) if own.as_ref().is_none_or(|own| !own.is_permanent) => {
            Some(Blocked { waiting: waiting.clone(), is_permanent: false })
        }
        Some(_) | None => own,
    }
}

fn awaited_dependency(project: &Project<'_>, view: &ServiceView<'_>) -> Option<Blocked> {
    order::blocked(project, Start::first(view, job_requirement(project.me, view)))
}

/// What blocks the start of a container that keeps up a replica as it has run before.
fn recovery_blocker(project: &Project<'_>, view: &ServiceView<'_>) -> Option<Blocked> {
    let start = Start { is_recovery: true, ..Start::first(view, JobRequirement::Ignored) };
    order::blocked(project, start)
}

/// The replicas of a job that [`plan`] gives no container because of its other replicas, each with what it waits for.
#[must_use]
pub fn queued_replicas(view: &ServiceView<'_>) -> Vec<(Assignment, String)> {
    if !view.spec.deploy.mode.is_job() || view.record.desired_state != DesiredState::Run {
        return vec![];
    }
    let progress = job::progress(view, &group_by_replica(view));
    let mut queued = vec![];
    for &assignment in &view.assignments {
        if let Some(awaited) = job::awaited_replicas(view, assignment, &progress) {
            queued.push((assignment, awaited));
        }
    }
    queued
}

/// Whether containers that start now must wait for the service's pre-deploy jobs and init containers.
///
/// After a completed rollout and during a rollback they need not: a job that runs then belongs to another version.
/// Runs of a cron schedule always wait. A global service also waits for this node's init containers if its version has
/// not run here yet, as on a node that joined later.
fn job_requirement(me: NodeId, view: &ServiceView<'_>) -> JobRequirement {
    let is_rolled_out = match view.record.rollout.stage {
        Stage::Done | Stage::RollingBack => view.spec.x_fizz.cron.is_none(),
        Stage::Progressing | Stage::Canary | Stage::Paused => false,
    };
    let mut local_records =
        view.containers.iter().map(|container| container.record).filter(|record| record.node == me);
    let is_initialized =
        !view.is_global || local_records.any(|record| record.was_initialized_for(view.record));
    match (is_rolled_out, is_initialized) {
        (false, _) => JobRequirement::Required,
        (true, false) => JobRequirement::InitOnNode,
        (true, true) => JobRequirement::Ignored,
    }
}

/// What the containers of a service wait for.
struct ServiceContext<'a> {
    /// What blocks the start of containers that may be updated.
    blocked: Option<&'a Blocked>,
    /// What blocks the start of containers that keep up a replica as it has run before.
    recovery_blocker: Option<&'a Blocked>,
    /// What blocks the start of containers of `fizz run` with the current template. They wait only for their dependencies, as
    /// they may be meant to repair the version.
    one_off_blocker: Option<&'a Blocked>,
    /// Another container that must exist before these can be created, as they use its namespaces or volumes, or link to it.
    missing_container: Option<Arc<str>>,
    /// Whether dependents that must stop first are still running.
    has_running_dependents: bool,
}

fn steps(
    me: NodeId,
    view: &ServiceView<'_>,
    service_context: &ServiceContext<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
    progress: &Progress,
) -> Vec<Step> {
    let mut steps = vec![];
    let must_stop_first = rollout::must_stop_first(view);
    let updates_stop_first = rollout::prefers_stop_first(view, false);
    let moves_stop_first = rollout::prefers_stop_first(view, true);
    let is_rolled_out =
        job_requirement(me, view) == JobRequirement::Ignored && view.role.start_waits_for.is_none();
    for &assignment in &view.assignments {
        let replica = view.replica(assignment.slot, assignment.node);
        let Some(&update) = progress.updates.get(&replica) else { continue };
        let containers = containers_by_replica.get(&replica).map_or(&[][..], Vec::as_slice);
        let containers_on_node =
            containers.iter().filter(|container| container.record.node == assignment.node).count();
        // A replica may have to move to another node before the rollout lets it update. Its healthy container keeps
        // serving meanwhile, so the order `stop-first` does not apply.
        let only_moves = !update.may_update && containers_on_node < 2;
        let is_move = containers_on_node < 2
            && containers.iter().all(|it| it.matches_template(&view.record.template));
        let prefers_stop_first = if is_move { moves_stop_first } else { updates_stop_first };
        let is_recovery =
            !update.may_update || (is_rolled_out && !is_asked_to_run_again(view, containers));
        let blocked =
            if is_recovery { service_context.recovery_blocker } else { service_context.blocked };
        let replica_context = ReplicaContext {
            me,
            blocked: blocked.map(|blocked| &blocked.waiting),
            restart_waits_for: blocked
                .filter(|blocked| !blocked.is_permanent)
                .map(|blocked| &blocked.waiting),
            missing_container: service_context.missing_container.as_ref(),
            has_running_dependents: service_context.has_running_dependents,
            update,
            stops_first: must_stop_first || (prefers_stop_first && !only_moves),
            restart: view.spec.deploy.restart,
            singleton_gate: view.singleton_gate.as_ref(),
        };
        steps.extend(if view.spec.deploy.mode.is_job() {
            job::job_steps(assignment, view, containers, replica_context)
        } else {
            replica::steps(assignment, view.record, containers, replica_context)
        });
    }
    let volumes = match view.record.desired_state {
        DesiredState::Run | DesiredState::Stop => false,
        DesiredState::RemoveContainers { volumes } | DesiredState::DeleteService { volumes } => {
            volumes
        }
    };
    for container in replica_containers(view, |container| {
        container.record.node == me && !is_kept(view, progress, container)
    }) {
        steps.extend(container_step::remove_step(
            &container,
            volumes,
            service_context.has_running_dependents,
        ));
    }
    for container in view.containers.iter().filter(|container| container.record.one_off.is_some()) {
        if container.record.node == me {
            steps.extend(one_off_step(view, container, service_context));
        }
    }
    stop_for_restart(me, view, service_context, &mut steps);
    steps
}

/// Whether a replica has ended by itself or on request, and a user has asked for it since.
fn is_asked_to_run_again(view: &ServiceView<'_>, containers: &[ContainerView<'_>]) -> bool {
    containers.iter().any(|container| {
        container.record.state.has_ended()
            && !container.record.was_interrupted()
            && !container.has_handled_start_and_restart_requests(view.record)
    })
}

/// Whether a container belongs to a replica that stays.
fn is_kept(view: &ServiceView<'_>, progress: &Progress, container: &ContainerView<'_>) -> bool {
    let replica = view.replica(container.record.slot, container.record.node);
    // A replica without a node keeps its container.
    progress.updates.contains_key(&replica)
        || (view.record.desired_state == DesiredState::Run
            && view.unplaced.iter().any(|unplaced| unplaced.replica() == replica))
}

/// Adds the steps that stop containers for a restart, once their own dependents have stopped. Any other step of such a
/// container is dropped: the services that it depends on may be waiting for it to stop.
fn stop_for_restart(
    me: NodeId,
    view: &ServiceView<'_>,
    context: &ServiceContext<'_>,
    steps: &mut Vec<Step>,
) {
    let local_containers = view.containers.iter().filter(|container| container.record.node == me);
    let restarting: Vec<&ContainerView<'_>> =
        local_containers.filter(|container| view.needs_restart(container)).collect();
    let ids: BTreeSet<ContainerId> =
        restarting.iter().map(|container| container.record.id).collect();
    steps.retain(|step| step.container().is_none_or(|container| !ids.contains(&container)));
    if !context.has_running_dependents {
        let stoppable = restarting.iter().filter(|container| !container.operation_pending);
        steps.extend(stoppable.map(|container| Step::Stop(container.record.id)));
    }
}

/// Adds the step that creates a pruned container again, without starting it, if another one can't be created without it.
fn create_pruned_container(
    project: &Project<'_>,
    view: &ServiceView<'_>,
    context: &ServiceContext<'_>,
    steps: &mut Vec<Step>,
) {
    let pruned = view.containers.iter().find(|container| {
        let record = container.record;
        record.is_pruned()
            && record.node == project.me
            && record.one_off.is_none()
            && !container.operation_pending
            && view.has_assignment(record)
            && steps.iter().all(|step| step.container() != Some(record.id))
    });
    if let Some(container) = pruned
        && order::is_needed_for_creation(project, &view.spec.name)
    {
        let missing = context.missing_container.as_ref();
        let id = container.record.id;
        steps.push(container_step::create_step(id, false, StartReason::Wanted, missing));
    }
}

/// The next step of a one-off container, which `fizz run` has created.
fn one_off_step(
    view: &ServiceView<'_>,
    container: &ContainerView<'_>,
    context: &ServiceContext<'_>,
) -> Option<Step> {
    let one_off = container.record.one_off.as_ref()?;
    let has_ended = container.record.state.has_ended();
    match view.record.desired_state {
        DesiredState::DeleteService { volumes } => {
            container_step::remove_step(container, volumes, context.has_running_dependents)
        }
        DesiredState::Run | DesiredState::Stop | DesiredState::RemoveContainers { .. }
            if container.operation_pending =>
        {
            None
        }
        DesiredState::Run | DesiredState::Stop | DesiredState::RemoveContainers { .. }
            if has_ended =>
        {
            one_off.remove.then(|| container_step::remove_step(container, true, false)).flatten()
        }
        DesiredState::Run | DesiredState::Stop | DesiredState::RemoveContainers { .. } => {
            let is_pending =
                container.record.state == ContainerState::Pending && !container.backing_off;
            let waits_for_attach =
                container.waits_for_attach && container.record.runtime_id.is_some();
            let blocked = if one_off.no_deps {
                None
            } else if container.record.matches_template(&view.record.template) {
                context.one_off_blocker
            } else {
                context.recovery_blocker
            };
            let blocked = blocked.map(|blocked| &blocked.waiting);
            (is_pending && !waits_for_attach).then(|| {
                container_step::first_step(container, blocked, context.missing_container.as_ref())
            })
        }
    }
}

/// The selected containers of a service, without one-off containers.
fn replica_containers<'a>(
    view: &ServiceView<'a>,
    is_selected: impl Fn(&ContainerView<'a>) -> bool,
) -> Vec<ContainerView<'a>> {
    let containers = view.containers.iter().filter(|container| container.record.one_off.is_none());
    containers.filter(|container| is_selected(container)).copied().collect()
}

/// Groups a service's containers by replica. This is done once for each pass, as a service may have hundreds.
fn group_by_replica<'a>(view: &ServiceView<'a>) -> ContainersByReplica<'a> {
    let mut containers_by_replica = ContainersByReplica::new();
    for container in replica_containers(view, |_| true) {
        let replica = view.replica(container.record.slot, container.record.node);
        containers_by_replica.entry(replica).or_default().push(container);
    }
    containers_by_replica
}

/// Whether every container is up to date and healthy, or stopped if a user has stopped the service.
fn is_ready(view: &ServiceView<'_>) -> bool {
    let containers = replica_containers(view, |_| true);
    match view.record.desired_state {
        DesiredState::Run if view.spec.deploy.mode.is_job() => job::is_ready(view),
        DesiredState::Run => {
            let is_complete =
                view.unplaced.is_empty() && containers.len() == view.assignments.len();
            is_complete && containers.iter().all(|container| is_up_to_date(view, container))
        }
        DesiredState::Stop => {
            let is_complete =
                view.unplaced.is_empty() && containers.len() == view.assignments.len();
            is_complete && containers.iter().all(|container| is_stopped(view, container))
        }
        DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. } => {
            containers.is_empty()
        }
    }
}

fn is_stopped(view: &ServiceView<'_>, container: &ContainerView<'_>) -> bool {
    !container.alive
        && !container.operation_pending
        && container.matches_template(&view.record.template)
        && container.counts_as_created(view.record)
}

fn is_up_to_date(view: &ServiceView<'_>, container: &ContainerView<'_>) -> bool {
    container.needs_no_replacement(&view.record.template, view.spec.deploy.restart)
                    && (container.is_healthy() || container.is_done(view.spec.deploy.restart))
                    && container.has_handled_start_and_restart_requests(view.record)
                    && view.has_assignment(container.record)
                    // Its `post_start` hooks may still fail.
                    && !container.operation_pending
}

/// The reason why a service will not become ready without help, if there is one.
fn stuck_reason(view: &ServiceView<'_>, blocked: Option<&Blocked>) -> Option<Arc<str>> {
    // A scheduled run that failed is followed by the next.
    let is_cron = view.spec.x_fizz.cron.is_some();
    let ended = replica_containers(view, |container| {
        let is_wanted = !is_cron
            && container.matches_template(&view.record.template)
            && view.has_assignment(container.record);
        is_wanted && has_failed_for_good(view, container)
    });
    // A replica that a user has killed must not hide what is wrong with the others.
    if let Some(record) = ended.iter().map(|it| it.record).min_by_key(|it| it.stopped_on_request) {
        if record.stopped_on_request
            && let Some(reason) = unplaced_reason(view)
        {
            return Some(reason);
        }
        return Some(record.describe_end().into());
    }
    if let Some(reason) = view
        .singleton_gate
        .as_ref()
        .filter(|gate| gate.is_quorum_lost)
        .and_then(|gate| gate.all_starts_wait_for.as_ref())
    {
        return Some(format!("waits for {reason}").into());
    }
    if let Some(reason) = unplaced_reason(view) {
        return Some(reason);
    }
    if view.record.rollout.stage == Stage::Paused {
        let failure =
            view.record.rollout.last_failure.as_ref().map(|(_, reason)| format!(": {reason}"));
        let reason = failure.unwrap_or_default();
        return Some(format!("its update is paused{reason}").into());
    }
    let to_start = replica_containers(view, |container| {
        !container.alive || !container.matches_template(&view.record.template)
    });
    let has_starts = !to_start.is_empty() || view.containers.is_empty();
    let should_run = view.record.desired_state == DesiredState::Run;
    let blocked = blocked.filter(|blocked| blocked.is_permanent && has_starts && should_run)?;
    Some(format!("waits for {}", blocked.waiting).into())
}

fn has_failed_for_good(view: &ServiceView<'_>, container: &ContainerView<'_>) -> bool {
    let restart = view.spec.deploy.restart;
    match view.record.desired_state {
        // A container that repeatedly fails to start is reported as stuck while it is retried. After a new start
        // request only the new attempts count.
        DesiredState::Run if never_started(container) => {
            let is_retried = container_view::restarts_by_policy(container.record, restart);
            container.has_handled_start_and_restart_requests(view.record)
                && (!is_retried || container.record.consecutive_restarts >= ATTEMPTS_BEFORE_STUCK)
        }
        // So is one that stays unhealthy, or is again after it was replaced, as otherwise a command would wait for it for ever.
        DesiredState::Run if container.record.state == ContainerState::Unhealthy => {
            container.has_handled_start_and_restart_requests(view.record)
                && (container.record.consecutive_restarts >= ATTEMPTS_BEFORE_STUCK
                    || container.time_in_state >= UNHEALTHY_TIME_MAX)
        }
        DesiredState::Run => {
            container_view::has_ended_for_good(container, view.record, restart)
                && !container.is_done(restart)
        }
        DesiredState::Stop => {
            let creation_failed =
                container.record.state.has_ended() && container.record.runtime_id.is_none();
            creation_failed
                && !container.record.is_pruned()
                && !container.operation_pending
                && container.has_handled_start_and_restart_requests(view.record)
        }
        DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. } => false,
    }
}

/// The time until the next of a service's containers has been unhealthy for [`UNHEALTHY_TIME_MAX`].
fn time_until_unhealthy_limit(view: &ServiceView<'_>) -> Option<Millis> {
    let unhealthy = view.containers.iter().filter(|container| {
        container.record.state == ContainerState::Unhealthy
            && container.time_in_state < UNHEALTHY_TIME_MAX
    });
    unhealthy.map(|container| UNHEALTHY_TIME_MAX - container.time_in_state).min()
}

/// Why a replica will not get a node without help.
fn unplaced_reason(view: &ServiceView<'_>) -> Option<Arc<str>> {
    if view.role.may_get_room {
        return None;
    }
    let Unplaced { slot, reason, .. } = view.unplaced.iter().find(|it| !it.is_temporary)?;
    matches!(view.record.desired_state, DesiredState::Run | DesiredState::Stop)
        .then(|| format!("{}-{slot} can't be placed: {reason}", view.spec.name).into())
}

/// Whether the container's last attempt failed before its process started.
fn never_started(container: &ContainerView<'_>) -> bool {
    let record = container.record;
    record.state == ContainerState::Failed && record.exit_code.is_none() && !record.liveness_failed
}
