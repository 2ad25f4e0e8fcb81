//! Rolling updates: which replicas of a service may be updated or moved now while the others serve, and how the rollout
//! ends.
//!
//! There is no leader. Each node computes from the replicated state which replicas may change, in the order of their
//! slots, and the primary last. So a node with an older state may be behind the others, but never ahead. The project's coordinator records
//! whether the rollout succeeded, as containers may fail or recover later.
//!
//! The *monitor period* is how long a new container must be healthy to count as ready (`update_config.monitor`).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{DesiredState, Rollout, ServiceRecord, Stage, Template};
use fizz_model::{
    Millis, NodeId,
    spec::{FailureAction, UpdateOrder, UpdateSpec},
};

use super::{
    Assignment, ContainerView, ContainersByReplica, Replica, ServiceView,
    group::turn_order,
    pace,
    progress::{Progress, UpdatePermission},
    rollout_failures::{cannot_recover, creation_has_failed, failure, tolerated_failures},
};

/// The outcome of a rollout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutOutcome {
    /// All replicas are updated and healthy.
    Succeeded,
    /// Too many replicas failed: the rollout pauses, for this reason.
    Pause(Arc<str>),
    /// Too many replicas failed: the rollout is rolled back, for this reason.
    RollBack(Arc<str>),
}

/// The previous template and the rollout of a service that changes to `template` now. `current` is the service's
/// current record. `is_ready`: whether the service is ready with it.
#[must_use]
pub fn begin_rollout(
    current: Option<&ServiceRecord>,
    template: &Template,
    has_canary: bool,
    is_ready: bool,
) -> (Option<Arc<Template>>, Rollout) {
    let Some(current) = current else {
        return (None, Rollout { stage: Stage::Progressing, last_failure: None });
    };
    if current.template.is_same(template) {
        return (current.previous.clone(), current.rollout.clone());
    }
    let fallback = match current.rollout.stage {
        Stage::Done | Stage::RollingBack => Some(Arc::new(current.template.clone())),
        Stage::Progressing if is_ready => Some(Arc::new(current.template.clone())),
        Stage::Progressing | Stage::Canary | Stage::Paused => current.previous.clone(),
    };
    // Without containers, no old version can keep serving, so this counts as a new service.
    let fallback =
        fallback.filter(|fallback| current.wants_containers() && !fallback.is_same(template));
    let stage = if has_canary && fallback.is_some() { Stage::Canary } else { Stage::Progressing };
    (fallback, Rollout { stage, last_failure: None })
}

/// Sets a service's record back to the previous template, if there is one. `failure`: the failure that caused the
/// rollback, if there was one.
pub fn roll_back(record: &mut ServiceRecord, failure: Option<Arc<str>>) {
    let Some(previous) = record.previous.take() else { return };
    let last_failure = failure.map(|failure| (record.template.hash, failure));
    record.template = (*previous).clone();
    record.rollout = Rollout { stage: Stage::RollingBack, last_failure };
}

/// The progress of a replica's update.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReplicaStatus {
    /// Its container is up to date. During a rollout it is also healthy, or has completed. The value is how long it has
    /// been in its current state.
    Ready(Millis),
    /// Its new container exists, but has not been healthy for long enough, or an old one still runs.
    Updating,
    /// It is moving to another node without an update, and is not ready there yet.
    Moving,
    /// It has a running container, but none of the new template.
    Outdated,
    /// It has no running container.
    Missing,
}

/// The update settings of the rollout in progress.
fn update_spec<'a>(view: &ServiceView<'a>) -> &'a UpdateSpec {
    view.record.update_spec(&view.spec.deploy)
}

/// Whether the update order has the old container stop first. `is_move`: whether the new container differs only in its
/// node.
pub(super) fn prefers_stop_first(view: &ServiceView<'_>, is_move: bool) -> bool {
    match update_spec(view).order {
        UpdateOrder::StopFirst => true,
        UpdateOrder::StartFirst => false,
        // A new container takes over the volumes that the image declares.
        UpdateOrder::StartFirstIfIndependent => {
            (!view.spec.x_fizz.is_routed() && !is_move)
                || view.spec.container.shares_resources()
                || view.containers.iter().any(|container| container.writes_volumes)
        }
    }
}

/// Whether the old container must stop first regardless of the update order, because two containers of a replica cannot
/// or must not run at the same time.
pub(super) fn must_stop_first(view: &ServiceView<'_>) -> bool {
    let has_container_name = !view.is_global && view.spec.container_name.is_some();
    view.singleton_gate.is_some()
        || view.spec.x_fizz.group.is_some()
        || has_fixed_port(view)
        || view.extension.has_fixed_engine_address(&view.spec.container)
        || has_container_name
        || view.writes_local_volumes
        || !super::shared_namespace_services(view.spec).is_empty()
}

fn has_fixed_port(view: &ServiceView<'_>) -> bool {
    view.spec.container.host_ports(view.uses_mesh).next().is_some()
}

/// A replica and the progress of its update.
struct ReplicaProgress {
    replica: Replica,
    status: ReplicaStatus,
    /// Whether the rollout's stage allows its update. The budget may still delay it.
    eligible: bool,
    /// Whether it has a container from the new template.
    has_new_container: bool,
    /// Whether it needs a new container, which counts against the parallelism.
    needs_new_container: bool,
    /// Whether all its containers are on other nodes than the assigned one.
    runs_only_elsewhere: bool,
    /// Whether any of its containers serves.
    is_serving: bool,
    /// Whether its containers will not serve again without an update.
    cannot_recover: bool,
    /// Whether its node has failed to create its container. An update of it then takes nothing out of service.
    cannot_be_created: bool,
    /// Whether it does not serve and there is no previous version. It may then be updated at once.
    has_no_fallback: bool,
    /// Whether one of its containers still runs on another node than the assigned one.
    is_moving: bool,
    /// The other replicas that still use the service's port on the assigned node.
    port_users: Vec<Replica>,
    /// Whether all `port_users` are moving away, so that this replica only has to wait for the port.
    waits_for_port: bool,
    /// Whether it uses a port that another replica waits for, on a node that it must leave.
    must_release_port: bool,
}

impl ReplicaProgress {
    /// Whether it has a new container that is not ready yet.
    fn is_in_progress(&self) -> bool {
        matches!(self.status, ReplicaStatus::Updating | ReplicaStatus::Moving)
    }

    /// Whether other replicas wait for it. They do not wait for an update that a paused rollout has left unfinished.
    fn is_awaited(&self, stage: Stage) -> bool {
        let is_unfinished = self.status == ReplicaStatus::Moving
            || (self.status == ReplicaStatus::Updating && stage != Stage::Paused);
        is_unfinished && !self.waits_for_port
    }

    /// Whether it is updated first: it does not serve, and will not without the update.
    fn is_prioritized(&self) -> bool {
        self.status == ReplicaStatus::Outdated
            && self.eligible
            && self.cannot_recover
            && !self.has_no_fallback
    }
}

/// The replicas that use the service's host port, if it has a fixed one.
struct PortUsers {
    /// The replicas that use the port, by node.
    users: BTreeMap<NodeId, BTreeSet<Replica>>,
    /// The nodes on which a replica that does not serve yet waits for the port.
    awaited: BTreeSet<NodeId>,
}

impl PortUsers {
    fn new(view: &ServiceView<'_>, containers_by_replica: &ContainersByReplica<'_>) -> Self {
        let mut ports = Self { users: BTreeMap::new(), awaited: BTreeSet::new() };
        if !has_fixed_port(view) {
            return ports;
        }
        for (replica, containers) in containers_by_replica {
            for container in containers.iter().filter(|container| container.alive) {
                ports.users.entry(container.record.node).or_default().insert(*replica);
            }
        }
        let waiting = view.assignments.iter().filter(|assignment| {
            let containers =
                containers_by_replica.get(&view.replica(assignment.slot, assignment.node));
            !containers.is_some_and(|containers| containers.iter().any(ContainerView::is_serving))
        });
        ports.awaited = waiting.map(|assignment| assignment.node).collect();
        ports
    }
}

/// The progress of each replica, in the order of their updates.
fn replicas(
    view: &ServiceView<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
    monitor_period: Millis,
    may_begin: bool,
) -> Vec<ReplicaProgress> {
    let ports = PortUsers::new(view, containers_by_replica);
    let assignments = view.assignments.iter().enumerate();
    let mut replicas: Vec<ReplicaProgress> = assignments
        .map(|(position, assignment)| {
            let eligible = is_eligible(view, position, may_begin);
            replica_progress(
                view,
                containers_by_replica,
                *assignment,
                monitor_period,
                eligible,
                &ports,
            )
        })
        .collect();
    if view.spec.x_fizz.primary.is_some() {
        replicas.sort_by_key(|progress| {
            let mut containers = containers_by_replica.get(&progress.replica).into_iter().flatten();
            turn_order(containers.any(|it| it.record.is_primary()), progress.replica)
        });
    }
    wait_for_ports(&mut replicas);
    replicas
}

/// Decides which replicas wait for a port. If replica A needs a port that replica B uses, and B is moving away from
/// that node, B moves first. In a cycle no replica could move first, so none waits.
fn wait_for_ports(replicas: &mut [ReplicaProgress]) {
    let unblocked =
        replicas.iter().filter(|replica| replica.is_moving && replica.port_users.is_empty());
    let mut releasing: BTreeSet<Replica> = unblocked.map(|replica| replica.replica).collect();
    let mut added = releasing.len();
    while added > 0 {
        let old_count = releasing.len();
        for replica in replicas.iter_mut().filter(|replica| !replica.port_users.is_empty()) {
            replica.waits_for_port = replica.port_users.iter().all(|user| releasing.contains(user));
            if replica.waits_for_port && replica.is_moving {
                releasing.insert(replica.replica);
            }
        }
        added = releasing.len() - old_count;
    }
}

fn replica_progress(
    view: &ServiceView<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
    assignment: Assignment,
    monitor_period: Millis,
    eligible: bool,
    ports: &PortUsers,
) -> ReplicaProgress {
    let replica = view.replica(assignment.slot, assignment.node);
    let containers = containers_by_replica.get(&replica).map_or(&[][..], Vec::as_slice);
    let mut status = replica_status(view, assignment, containers, monitor_period);
    if eligible && status == ReplicaStatus::Moving {
        // It can be updated while it moves.
        status = ReplicaStatus::Outdated;
    }
    let has_new_container =
        containers.iter().any(|container| container.matches_template(&view.record.template));
    let needs_new_container = match status {
        ReplicaStatus::Ready(_) | ReplicaStatus::Updating | ReplicaStatus::Moving => false,
        ReplicaStatus::Outdated => true,
        ReplicaStatus::Missing => view.record.previous.is_some() && !has_new_container,
    };
    let remote_containers =
        || containers.iter().filter(|container| container.record.node != assignment.node);
    let is_serving = containers.iter().any(ContainerView::is_serving);
    let users = ports.users.get(&assignment.node).into_iter().flatten();
    ReplicaProgress {
        replica,
        status,
        eligible,
        has_new_container,
        needs_new_container,
        runs_only_elsewhere: !containers.is_empty()
            && remote_containers().count() == containers.len(),
        is_serving,
        cannot_recover: !containers.is_empty()
            && containers.iter().all(|container| cannot_recover(view, container)),
        cannot_be_created: !containers.is_empty() && containers.iter().all(creation_has_failed),
        has_no_fallback: view.record.previous.is_none() && !is_serving,
        is_moving: remote_containers().any(|container| container.alive),
        port_users: users.filter(|user| **user != replica).copied().collect(),
        waits_for_port: false,
        must_release_port: remote_containers()
            .any(|container| container.alive && ports.awaited.contains(&container.record.node)),
    }
}

/// How many replicas may still change now. The replicas use up the budget in slot order, so that all nodes compute the
/// same result.
struct Budget {
    /// How many new containers may still be started.
    starts: usize,
    /// How many of these starts are reserved for replicas that no longer serve. These are updated first.
    reserved_starts: usize,
    /// How many serving replicas may still stop.
    stops: usize,
    /// Whether the replicas are members of a group. The others then wait for a broken one, so it needs no budget.
    is_group: bool,
}

impl Budget {
    /// `tolerated_failures`: the number of failed replicas that the update does not wait for.
    fn new(
        replicas: &[ReplicaProgress],
        update_spec: &UpdateSpec,
        stage: Stage,
        tolerated_failures: usize,
    ) -> Self {
        let count = |predicate: &dyn Fn(&ReplicaProgress) -> bool| {
            replicas.iter().filter(|replica| predicate(replica)).count()
        };
        let replica_count = replicas.len();
        let parallelism = if update_spec.parallelism == 0 {
            replica_count
        } else {
            update_spec.parallelism as usize
        };
        let awaited = count(&|replica| replica.is_awaited(stage));
        // Broken replicas are left out of the number that must keep serving. Otherwise they would block the update of
        // the healthy ones.
        let unrecoverable = count(&|replica| replica.cannot_recover && !replica.is_in_progress());
        let serving = count(&|replica| replica.is_serving);
        Self {
            starts: parallelism.saturating_sub(awaited.saturating_sub(tolerated_failures)),
            reserved_starts: count(&ReplicaProgress::is_prioritized),
            stops: serving.saturating_sub(
                (replica_count - unrecoverable).saturating_sub(parallelism + tolerated_failures),
            ),
            is_group: false,
        }
    }

    /// Decides what the next replica may do, and subtracts it from the budget.
    fn permit(&mut self, replica: &ReplicaProgress, monitor_period: Millis) -> UpdatePermission {
        let is_prioritized = replica.is_prioritized();
        self.reserved_starts -= usize::from(is_prioritized);
        let available_starts = if is_prioritized {
            self.starts
        } else {
            self.starts.saturating_sub(self.reserved_starts)
        };
        // A replica that must leave its node moves with its previous template if it may not be updated.
        let is_allowed = replica.eligible
            || replica.has_new_container
            || (replica.needs_new_container && replica.runs_only_elsewhere);
        let is_waiting = replica.is_serving && replica.waits_for_port;
        let may_start = !replica.needs_new_container
            || replica.has_no_fallback
            || replica.must_release_port
            || (self.is_group && replica.eligible && replica.cannot_recover)
            // The replicas that have the starts may not stop before this one serves, so it must not wait for them.
            || (replica.eligible && replica.cannot_be_created)
            || (available_starts > 0 && is_allowed && !is_waiting);
        if may_start && replica.needs_new_container && !replica.has_no_fallback {
            self.starts = self.starts.saturating_sub(1);
        }
        let can_stop =
            replica.is_serving && replica.is_in_progress() && self.stops > 0 && !is_waiting;
        self.stops -= usize::from(can_stop);
        UpdatePermission {
            may_update: replica.has_new_container
                || replica.has_no_fallback
                || (may_start && replica.eligible),
            may_surge: may_start,
            may_stop: !replica.is_serving || replica.must_release_port || can_stop,
            monitor_period,
        }
    }
}

/// The permissions of all replicas. `may_begin`: whether the migrations that the update waits for have completed.
pub(super) fn progress(
    view: &ServiceView<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
    may_begin: bool,
) -> Progress {
    let update_spec = update_spec(view);
    let stage = view.record.rollout.stage;
    let full_period = if stage == Stage::Done { Millis(0) } else { update_spec.monitor };
    let is_proven = pace::is_proven(view, containers_by_replica, update_spec);
    let monitor_period = if is_proven { Millis(0) } else { full_period };
    let replicas = replicas(view, containers_by_replica, monitor_period, may_begin);
    let tolerated_failures =
        tolerated_failures(view, containers_by_replica, update_spec, replicas.len());
    let mut budget = Budget::new(&replicas, update_spec, stage, tolerated_failures);
    if view.spec.x_fizz.group.is_some() {
        // The rule of the group decides when a member stops.
        budget = Budget { stops: replicas.len(), is_group: true, ..budget };
    }
    let delay = remaining_delay(&replicas, update_spec, monitor_period, stage);
    if delay.is_some() {
        budget.starts = 0;
    }
    let updates = replicas
        .iter()
        .map(|replica| (replica.replica, budget.permit(replica, monitor_period)))
        .collect();
    Progress {
        updates,
        wake: wake(view, containers_by_replica, full_period).into_iter().chain(delay).min(),
    }
}

/// Whether the rollout's stage allows the update of a replica. `position`: the replica's position in slot order.
fn is_eligible(view: &ServiceView<'_>, position: usize, may_begin: bool) -> bool {
    match view.record.rollout.stage {
        Stage::Done | Stage::RollingBack => true,
        Stage::Progressing => may_begin,
        Stage::Canary => {
            let canary = view.spec.x_fizz.canary;
            may_begin && canary.is_none_or(|count| position < count as usize)
        }
        Stage::Paused => false,
    }
}

fn replica_status(
    view: &ServiceView<'_>,
    assignment: Assignment,
    containers: &[ContainerView<'_>],
    monitor_period: Millis,
) -> ReplicaStatus {
    let restart = view.spec.deploy.restart;
    let current = containers
        .iter()
        .filter(|container| {
            container.record.node == assignment.node
                && container.needs_no_replacement(&view.record.template, restart)
        })
        .min_by_key(|container| container.record.created);
    let Some(current) = current else {
        let is_running = containers.iter().any(|container| container.alive);
        let runs_on_old_node = containers
            .iter()
            .any(|container| container.alive && container.record.node != assignment.node);
        let is_on_new_node = containers.iter().any(|container| {
            container.record.node == assignment.node && !container.must_be_replaced(restart)
        });
        return match (is_running, runs_on_old_node && is_on_new_node) {
            (false, _) => ReplicaStatus::Missing,
            (true, true) => ReplicaStatus::Moving,
            (true, false) => ReplicaStatus::Outdated,
        };
    };
    let others_run = containers
        .iter()
        .any(|container| container.alive && container.record.id != current.record.id);
    let is_stable = current.is_healthy() && current.time_in_state >= monitor_period;
    if !others_run
        && (is_stable || current.is_done(restart) || view.record.rollout.stage == Stage::Done)
    {
        return ReplicaStatus::Ready(current.time_in_state);
    }
    ReplicaStatus::Updating
}

/// The remaining delay between two groups of an update.
fn remaining_delay(
    replicas: &[ReplicaProgress],
    update_spec: &UpdateSpec,
    monitor_period: Millis,
    stage: Stage,
) -> Option<Millis> {
    if update_spec.delay == Millis(0) || stage == Stage::Done {
        return None;
    }
    let remaining = replicas.iter().filter_map(|progress| match progress.status {
        ReplicaStatus::Ready(time_in_state) => {
            Some(monitor_period + update_spec.delay - time_in_state)
        }
        ReplicaStatus::Updating
        | ReplicaStatus::Moving
        | ReplicaStatus::Outdated
        | ReplicaStatus::Missing => None,
    });
    remaining.max().filter(|delay| *delay != Millis(0))
}

/// The time until the monitor period of the next healthy container ends.
fn wake(
    view: &ServiceView<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
    monitor_period: Millis,
) -> Option<Millis> {
    let current = containers_by_replica
        .values()
        .flatten()
        .filter(|container| container.matches_template(&view.record.template));
    let remaining = current
        .filter(|container| container.is_healthy())
        .map(|container| monitor_period - container.time_in_state);
    remaining.filter(|millis| *millis != Millis(0)).min()
}

/// The outcome of a rollout, if it has ended.
pub(super) fn outcome(
    view: &ServiceView<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
) -> Option<RolloutOutcome> {
    let record = view.record;
    let stage = view.record.rollout.stage;
    match stage {
        Stage::Done | Stage::Paused => return None,
        Stage::Progressing | Stage::Canary | Stage::RollingBack
            if record.desired_state != DesiredState::Run =>
        {
            return None;
        }
        Stage::Progressing | Stage::Canary | Stage::RollingBack => {}
    }
    // The update of a scheduled service only waits for the migrations. Its runs neither prove nor fail it.
    if view.spec.x_fizz.cron.is_some() {
        return view.role.update_waits_for.is_none().then_some(RolloutOutcome::Succeeded);
    }
    let update_spec = update_spec(view);
    // Unplaced replicas can neither change nor fail.
    let replica_count = view.assignments.len();
    if let Some(reason) = failure(view, containers_by_replica, update_spec, replica_count) {
        match (update_spec.failure_action, stage) {
            // The rollout succeeds once the failed replicas are healthy again.
            (FailureAction::Continue, _) => {}
            // The earlier version of a migration would complete, and so let the new services start.
            (FailureAction::Rollback, Stage::Progressing | Stage::Canary)
                if !view.role.is_migration =>
            {
                return Some(RolloutOutcome::RollBack(reason));
            }
            (FailureAction::Pause | FailureAction::Rollback, _) => {
                return Some(RolloutOutcome::Pause(reason));
            }
        }
    }
    // Unplaced replicas are ignored if others are placed.
    let has_succeeded = stage != Stage::Canary
        && (view.unplaced.is_empty() || !view.assignments.is_empty())
        && view.assignments.iter().all(|assignment| {
            let replica = view.replica(assignment.slot, assignment.node);
            containers_by_replica.get(&replica).is_some_and(|containers| {
                let status = replica_status(view, *assignment, containers, update_spec.monitor);
                let is_unfinished = view.role.is_migration && containers.iter().any(|it| it.alive);
                matches!(status, ReplicaStatus::Ready(_)) && !is_unfinished
            })
        });
    has_succeeded.then_some(RolloutOutcome::Succeeded)
}
