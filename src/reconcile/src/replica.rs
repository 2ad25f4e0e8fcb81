//! The next steps of a long-running service's replica.
//!
//! The containers of a replica are first classified into sets, and then each set gets its steps. The new container is
//! created while the old one runs. With `stop-first`, the old one then stops and is removed before the new one starts.
//! With `start-first`, the old one stops once the new one has served for the monitor period (`update_config.monitor`).
//!
//! A container *serves* if it is healthy and not terminating, like a ready pod.

use fizz_cluster::state::{DesiredState, ServiceRecord};
use fizz_model::ContainerState;

use super::{
    Assignment, ContainerView, StartReason, Step, TemplateVersion,
    container_step::{ReplicaContext, create_step, new_container_step, next_step, remove_step},
    container_view::restarts_by_policy,
    singleton_gate::blocks_start,
};

/// This node's steps for an assigned replica.
pub(super) fn steps(
    assignment: Assignment,
    service: &ServiceRecord,
    containers: &[ContainerView<'_>],
    ctx: ReplicaContext<'_>,
) -> Vec<Step> {
    match service.desired_state {
        DesiredState::Run => steps_to_run(assignment, service, containers, ctx),
        DesiredState::Stop => steps_to_keep_stopped(assignment, service, containers, ctx),
        DesiredState::RemoveContainers { volumes } | DesiredState::DeleteService { volumes } => {
            local_containers(containers, ctx)
                .filter_map(|container| remove_step(container, volumes, ctx.has_running_dependents))
                .collect()
        }
    }
}

/// The containers of this node.
fn local_containers<'i, 'a>(
    containers: &'i [ContainerView<'a>],
    ctx: ReplicaContext<'_>,
) -> impl Iterator<Item = &'i ContainerView<'a>> {
    containers.iter().filter(move |container| container.record.node == ctx.me)
}

/// The steps of a replica whose container is to exist, but not to run.
fn steps_to_keep_stopped(
    assignment: Assignment,
    service: &ServiceRecord,
    containers: &[ContainerView<'_>],
    ctx: ReplicaContext<'_>,
) -> Vec<Step> {
    if containers.iter().any(|container| container.alive) {
        let stoppable = local_containers(containers, ctx).filter(|container| {
            container.alive && !container.operation_pending && !ctx.has_running_dependents
        });
        return stoppable.map(|container| Step::Stop(container.record.id)).collect();
    }
    let up_to_date =
        containers.iter().filter(|container| container.matches_template(&service.template));
    let is_local = assignment.node == ctx.me;
    let Some(current) = up_to_date
        .filter(|container| container.record.node == assignment.node)
        .min_by_key(|container| container.creation_order())
    else {
        return if is_local {
            vec![Step::CreateRecord(assignment.slot, TemplateVersion::Current)]
        } else {
            vec![]
        };
    };
    if !current.counts_as_created(service) {
        let create =
            create_step(current.record.id, false, StartReason::Wanted, ctx.missing_container);
        let is_requested = !current.record.state.has_ended()
            || current.record.is_pruned()
            || !current.record.has_handled_start_requests(service);
        return if is_local && is_requested && !current.operation_pending {
            vec![create]
        } else {
            vec![]
        };
    }
    let others = local_containers(containers, ctx)
        .filter(|container| container.record.id != current.record.id);
    others.filter_map(|container| remove_step(container, service.renew_volumes, false)).collect()
}

/// The classified containers of a replica that is to run.
struct ReplicaContainers<'i, 'a> {
    /// The container that stays: the oldest on the assigned node that is made from the replica's target template.
    current: Option<&'i ContainerView<'a>>,
    /// Containers of this node that are removed at once, because the replica is assigned to another node and serves
    /// there. This happens after a move or a partition.
    surplus: Vec<&'i ContainerView<'a>>,
    /// The other containers of this node. They keep serving until the current one does.
    replaced: Vec<&'i ContainerView<'a>>,
    /// Containers of other nodes, which remove them themselves.
    remote: Vec<&'i ContainerView<'a>>,
}

impl<'i, 'a> ReplicaContainers<'i, 'a> {
    fn classify(
        assignment: Assignment,
        service: &ServiceRecord,
        containers: &'i [ContainerView<'a>],
        ctx: ReplicaContext<'_>,
    ) -> Self {
        let current = containers
            .iter()
            .filter(|container| {
                container.record.node == assignment.node
                    && !container.must_be_replaced(ctx.restart)
                    && has_target_template(container, service, ctx)
            })
            .min_by_key(|container| container.creation_order());
        let mut sets = Self { current, surplus: vec![], replaced: vec![], remote: vec![] };
        for container in containers {
            if current.is_some_and(|current| current.record.id == container.record.id) {
                continue;
            }
            let set = if container.record.node != ctx.me {
                &mut sets.remote
            } else if assignment.node != ctx.me
                && containers.iter().any(|other| supersedes(other, container, assignment, ctx))
            {
                &mut sets.surplus
            } else {
                &mut sets.replaced
            };
            set.push(container);
        }
        sets
    }
}

/// Whether `other` serves on the assigned node in place of `container`. A replacement from another template counts only
/// after the monitor period: it may still fail.
fn supersedes(
    other: &ContainerView<'_>,
    container: &ContainerView<'_>,
    assignment: Assignment,
    ctx: ReplicaContext<'_>,
) -> bool {
    let is_stable = other.record.template_hash == container.record.template_hash
        || other.time_in_state >= ctx.update.monitor_period;
    other.record.node == assignment.node && other.is_serving() && is_stable
}

/// Whether a container is made from its replica's target template. If the replica may not be updated, any template
/// counts, unless the container has never started: its version may have been superseded before its migration completed.
fn has_target_template(
    container: &ContainerView<'_>,
    service: &ServiceRecord,
    ctx: ReplicaContext<'_>,
) -> bool {
    let is_previous = service.previous.as_ref().is_some_and(|it| container.matches_template(it));
    container.matches_template(&service.template)
        || (!ctx.update.may_update && (container.has_started() || is_previous))
}

fn steps_to_run(
    assignment: Assignment,
    service: &ServiceRecord,
    containers: &[ContainerView<'_>],
    ctx: ReplicaContext<'_>,
) -> Vec<Step> {
    let sets = ReplicaContainers::classify(assignment, service, containers, ctx);
    let volumes = service.renew_volumes;
    let Some(current) = sets.current else {
        let surplus =
            sets.surplus.iter().filter_map(|container| remove_step(container, volumes, false));
        return surplus.chain(record_step(assignment, service, containers, ctx)).collect();
    };
    let all_stopped = containers.iter().all(|container| !container.alive);
    let surplus = sets
        .surplus
        .iter()
        .filter_map(|container| remove_step(container, volumes, ctx.has_running_dependents));
    let replaced = sets
        .replaced
        .iter()
        .filter_map(|container| old_container_step(container, current, all_stopped, service, ctx));
    let current_step = current_step(current, &sets, service, ctx);
    current_step.into_iter().chain(surplus).chain(replaced).collect()
}

/// The step that writes the record of a new container for a replica without a usable one.
fn record_step(
    assignment: Assignment,
    service: &ServiceRecord,
    containers: &[ContainerView<'_>],
    ctx: ReplicaContext<'_>,
) -> Option<Step> {
    // A container whose liveness check failed is replaced by one from the same template only after a backoff.
    let is_in_backoff = containers
        .iter()
        .any(|container| container.backing_off && has_target_template(container, service, ctx));
    let has_no_usable_container = containers
        .iter()
        .all(|container| !container.alive || container.must_be_replaced(ctx.restart));
    // A new container of the previous version would repeat what the old one has done.
    let would_repeat = !ctx.update.may_update
        && containers.iter().any(|container| container.is_superseded_run(service, ctx.restart));
    let may_create = assignment.node == ctx.me
        && !would_repeat
        && !is_in_backoff
        && (ctx.update.may_surge || has_no_usable_container);
    let template_version = match (ctx.update.may_update, &service.previous) {
        (false, Some(_)) => TemplateVersion::Previous,
        (true, _) | (false, None) => TemplateVersion::Current,
    };
    may_create.then_some(Step::CreateRecord(assignment.slot, template_version))
}

/// The step of the current container, if it is on this node.
fn current_step(
    current: &ContainerView<'_>,
    sets: &ReplicaContainers<'_, '_>,
    service: &ServiceRecord,
    ctx: ReplicaContext<'_>,
) -> Option<Step> {
    if current.record.node != ctx.me {
        return None;
    }
    let mut others = sets.replaced.iter().chain(&sets.remote);
    let blocking =
        others.find(|other| ctx.stops_first && blocks_start(other, ctx.me, ctx.singleton_gate));
    let Some(blocking) = blocking else { return next_step(current, service, ctx) };
    // While the old container runs, the new one is only created.
    new_container_step(current, service, ctx).or_else(|| {
        // Nothing else would show why the replica does not run.
        let is_unexplained = blocking.record.node != ctx.me
            && blocking.record.state == ContainerState::Pending
            && current.record.state == ContainerState::Pending
            && !current.operation_pending;
        let awaited = "another node to remove its container of this replica";
        is_unexplained.then(|| Step::Wait(current.record.id, awaited.into()))
    })
}

/// The step of a container that the current one replaces. `all_stopped`: whether no container of the replica is
/// running.
fn old_container_step(
    container: &ContainerView<'_>,
    current: &ContainerView<'_>,
    all_stopped: bool,
    service: &ServiceRecord,
    ctx: ReplicaContext<'_>,
) -> Option<Step> {
    let is_waiting =
        ctx.blocked.is_some() && !current.is_healthy() && !current.is_done(ctx.restart);
    // A singleton, which must never run twice, starts on one node only.
    let may_start = all_stopped && (current.record.node == ctx.me || ctx.singleton_gate.is_none());
    // A request to start is meant for the new container. It does not start an old one that a user has stopped.
    let is_interrupted = container.record.state == ContainerState::Failed
        || container.has_handled_start_and_restart_requests(service);
    // Its node withdraws a container that it stops for the update, and one that has failed in an outage.
    let restarts = if container.record.is_withdrawn() {
        container.record.state == ContainerState::Failed
    } else {
        restarts_by_policy(container.record, ctx.restart)
    };
    let may_continue = container.record.state.has_ended()
        && is_interrupted
        && restarts
        && !container.must_be_replaced(ctx.restart);
    // Until the new container may start, the old one is kept running, and its restart policy applies.
    if is_waiting && may_start && may_continue {
        let unblocked = ReplicaContext { blocked: None, restart_waits_for: None, ..ctx };
        return next_step(container, service, unblocked);
    }
    // The old container serves until the new one can.
    let may_stop = if ctx.stops_first {
        !is_waiting && (ctx.update.may_stop || !container.is_healthy())
    } else {
        // The new container may still fail, so the old one stays until the monitor period is over.
        let is_replaced =
            current.is_serving() && current.time_in_state >= ctx.update.monitor_period;
        is_replaced || current.is_done(ctx.restart) || container.must_be_replaced(ctx.restart)
    };
    let is_created = current.counts_as_created(service);
    let is_removable = is_created && (may_stop || !container.alive);
    is_removable
        .then(|| remove_step(container, service.renew_volumes, ctx.has_running_dependents))
        .flatten()
}
