//! Jobs: services whose replicas run to completion once. A completed replica stays completed even if its node is lost.
//! It runs again only when its definition changes or a user restarts it. The restart policy retries a failed replica,
//! on another node if its own node dies.
//!
//! A scheduled service is a job that runs at each tick of a cron schedule, with the time as its slot.

use std::collections::BTreeMap;

use fizz_cluster::state::{ContainerRecord, DesiredState, ServiceRecord};
use fizz_model::{Millis, Slot, WallTime, spec::ServiceSpec};

use super::{
    Assignment, ContainerView, ContainersByReplica, Replica, ServiceView, Step, TemplateVersion,
    container_step::{self, ReplicaContext},
    container_view, cron,
    job_runs::JobRuns,
    progress::{Progress, UpdatePermission},
    replica,
    singleton_gate::blocks_start,
};

/// Whether a container has finished its replica's run. A scheduled run that failed for good has finished, too, as the
/// next tick starts another run.
#[must_use]
pub fn is_finished(
    container: &ContainerRecord,
    service: &ServiceRecord,
    spec: &ServiceSpec,
) -> bool {
    if !spec.deploy.mode.is_job() || container.one_off.is_some() {
        return false;
    }
    if spec.x_fizz.cron.is_some() {
        return cron::is_finished(container, spec.deploy.restart);
    }
    container.has_completed()
        && container.matches_template(&service.template)
        && container.handled_restart_requests >= service.restart_requests
}

/// The pending and finished replicas of a job. `None` if the service is no job. `containers` has all containers of the
/// service, including those on dead nodes. `now` is the time for scheduled runs.
#[must_use]
pub fn job_runs<'a>(
    service: &ServiceRecord,
    spec: &ServiceSpec,
    containers: impl Iterator<Item = &'a ContainerRecord>,
    now: WallTime,
) -> Option<JobRuns> {
    if !spec.deploy.mode.is_job() {
        return None;
    }
    match service.desired_state {
        DesiredState::Run | DesiredState::Stop => {}
        DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. } => {
            return Some(JobRuns::default());
        }
    }
    if let Some(cron_spec) = &spec.x_fizz.cron {
        return Some(cron::runs(service, cron_spec, spec.deploy.restart, containers, now));
    }
    let is_global = spec.deploy.mode.is_global();
    // Both sides of a partition may have run a replica. Then the older container counts.
    let mut finished: BTreeMap<Replica, &ContainerRecord> = BTreeMap::new();
    for container in containers.filter(|container| {
        let is_wanted = is_global || (1..=service.replicas).contains(&container.slot.0);
        is_wanted && is_finished(container, service, spec)
    }) {
        let replica =
            if is_global { Replica::Node(container.node) } else { Replica::Slot(container.slot) };
        let oldest = finished.entry(replica).or_insert(container);
        if (container.created, container.id) < (oldest.created, oldest.id) {
            *oldest = container;
        }
    }
    let slots = (1..=if is_global { 0 } else { service.replicas }).map(Slot);
    let pending = slots
        .filter(|slot| {
            !finished.contains_key(&Replica::Slot(*slot))
                && !service.completed_job_slots.contains(slot)
        })
        .collect();
    let mut finished: Vec<Assignment> = finished
        .values()
        .map(|container| Assignment { slot: container.slot, node: container.node })
        .collect();
    finished.sort();
    Some(JobRuns { pending, finished })
}

/// The replicas of a job that may start now: in slot order, as many at a time as `parallelism` allows. Outdated
/// containers are replaced, except those of scheduled runs, which keep their template.
pub(super) fn progress(
    view: &ServiceView<'_>,
    containers_by_replica: &ContainersByReplica<'_>,
) -> Progress {
    let parallelism = match view.spec.deploy.update.parallelism {
        0 => view.assignments.len(),
        limit => limit as usize,
    };
    let restart = view.spec.deploy.restart;
    let is_cron = view.spec.x_fizz.cron.is_some();
    let is_up_to_date = |container: &ContainerView<'_>| {
        is_cron || container.matches_template(&view.record.template)
    };
    let containers_of =
        |replica: &Replica| containers_by_replica.get(replica).map_or(&[][..], Vec::as_slice);
    let replicas =
        view.assignments.iter().map(|assignment| view.replica(assignment.slot, assignment.node));
    let replicas: Vec<Replica> = replicas.collect();
    let started = replicas.iter().filter(|replica| {
        containers_of(replica).iter().any(|container| {
            is_up_to_date(container)
                && !is_finished(container.record, view.record, view.spec)
                && !container.is_completed()
                && !container_view::has_ended_for_good(container, view.record, restart)
        })
    });
    let mut available_starts = parallelism.saturating_sub(started.count());
    let mut progress = Progress::default();
    let may_update = !(is_cron && cron::keeps_previous_template(view));
    for replica in replicas {
        let is_new = !containers_of(&replica).iter().any(is_up_to_date);
        let may_start = !is_new || available_starts > 0;
        available_starts -= usize::from(is_new && may_start);
        let update = UpdatePermission {
            may_update,
            may_surge: may_start,
            may_stop: true,
            monitor_period: Millis(0),
        };
        progress.updates.insert(replica, update);
    }
    progress
}

/// What a job's replica waits for, if other replicas keep it from getting a container.
pub(super) fn awaited_replicas(
    view: &ServiceView<'_>,
    assignment: Assignment,
    progress: &Progress,
) -> Option<String> {
    let update = progress.updates.get(&view.replica(assignment.slot, assignment.node))?;
    if !update.may_surge {
        let parallelism = view.spec.deploy.update.parallelism;
        return Some(format!("its turn, as `update_config.parallelism` is {parallelism}"));
    }
    cron::waits_for_replaced_run(view, assignment).then(|| "the previous run to stop".to_owned())
}

/// This node's steps for a job's replica.
pub(super) fn job_steps(
    assignment: Assignment,
    view: &ServiceView<'_>,
    containers: &[ContainerView<'_>],
    context: ReplicaContext<'_>,
) -> Vec<Step> {
    let is_cron = view.spec.x_fizz.cron.is_some();
    match view.record.desired_state {
        DesiredState::Run => steps_to_run(assignment, view, containers, context),
        // A stopped scheduled service creates no containers in advance.
        DesiredState::Stop if is_cron => {
            let local_containers =
                containers.iter().filter(|container| container.record.node == context.me);
            let running = local_containers
                .filter(|container| container.alive && !container.operation_pending);
            running.map(|container| Step::Stop(container.record.id)).collect()
        }
        DesiredState::Stop
        | DesiredState::RemoveContainers { .. }
        | DesiredState::DeleteService { .. } => {
            replica::steps(assignment, view.record, containers, context)
        }
    }
}

fn steps_to_run(
    assignment: Assignment,
    view: &ServiceView<'_>,
    containers: &[ContainerView<'_>],
    context: ReplicaContext<'_>,
) -> Vec<Step> {
    let me = context.me;
    let service = view.record;
    let has_finished =
        |container: &ContainerView<'_>| is_finished(container.record, service, view.spec);
    // A scheduled run keeps the template that it was created from.
    let is_cron = view.spec.x_fizz.cron.is_some();
    let is_up_to_date =
        |container: &ContainerView<'_>| is_cron || container.matches_template(&service.template);
    let candidates = containers.iter().filter(|container| {
        container.record.node == assignment.node
            && is_up_to_date(container)
            && (has_finished(container) || !container.must_be_replaced(context.restart))
    });
    // A finished container has precedence over one that another node started before it knew the result.
    let current =
        candidates.min_by_key(|container| (!has_finished(container), container.creation_order()));
    let others = || {
        let current = current.map(|container| container.record.id);
        containers.iter().filter(move |container| Some(container.record.id) != current)
    };
    // A container whose liveness check failed is kept until its successor is recorded, which takes over the restart
    // count.
    let is_kept = |container: &ContainerView<'_>| {
        current.is_none()
            && !container.alive
            && container.record.node == assignment.node
            && is_up_to_date(container)
    };
    let removable = others().filter(|container| container.record.node == me && !is_kept(container));
    let mut steps: Vec<Step> = removable
        .filter_map(|container| {
            container_step::remove_step(container, service.renew_volumes, false)
        })
        .collect();
    // The next run starts only after the last has ended and, on the same node, has released its name.
    let is_waiting = others().any(|container| {
        blocks_start(container, assignment.node, context.singleton_gate) && !is_kept(container)
    }) || cron::waits_for_replaced_run(view, assignment);
    match current {
        Some(current) if current.record.node != me || has_finished(current) => {}
        Some(current) if is_waiting && !current.alive => {}
        Some(current) => steps.extend(container_step::next_step(current, service, context)),
        None => {
            let is_backing_off =
                others().any(|container| container.backing_off && is_kept(container));
            if assignment.node == me && !is_waiting && !is_backing_off && context.update.may_surge {
                let version = if context.update.may_update {
                    TemplateVersion::Current
                } else {
                    TemplateVersion::Previous
                };
                steps.push(Step::CreateRecord(assignment.slot, version));
            }
        }
    }
    steps
}

/// Whether every replica of a job has completed or is healthy.
pub(super) fn is_ready(view: &ServiceView<'_>) -> bool {
    let restart = view.spec.deploy.restart;
    let is_up_to_date = |container: &ContainerView<'_>| {
        container.needs_no_replacement(&view.record.template, restart)
            && (container.is_healthy() || container.is_completed())
            && container.has_handled_start_and_restart_requests(view.record)
    };
    let containers =
        || view.containers.iter().filter(|container| container.record.one_off.is_none());
    if view.spec.x_fizz.cron.is_some() {
        // A scheduled service is ready while it waits for its next tick, whatever the result of its runs.
        return view.unplaced.is_empty();
    }
    view.unplaced.is_empty()
        && view.assignments.iter().all(|assignment| {
            containers().any(|container| {
                container.record.node == assignment.node
                    && container.record.slot == assignment.slot
                    && is_up_to_date(container)
            })
        })
        && containers().all(|container| {
            !container.alive || (view.has_assignment(container.record) && is_up_to_date(container))
        })
}
