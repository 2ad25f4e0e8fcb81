//! Reconciles projects: places the replicas, asks `reconcile` for this node's steps, and applies them. A pass over a
//! large project handles its services in batches.

use std::collections::BTreeSet;

use fizz_cluster::state::{ClusterState, DesiredState, Rollout, Stage};
use fizz_model::{ContainerId, ContainerState, Millis, ProjectName, ServiceKey, ServiceName};
use fizz_reconcile::{self as reconcile, RolloutOutcome, Step};

use super::{
    ContainerAgent,
    apply_steps::mark_starts_applied,
    batch::{Batch, BatchPlan, next_batch, report_services},
    restored_migrations::give_up,
    retirement::{retire_services, retiring_services},
    single_replicas::withdraw_for_restart,
};
use crate::{
    Activity, EventSubject, Now, RuntimeStatus,
    deployments::{
        cron::next_cron_check, init::roll_back_init_containers, lookup::removal_of,
        opened_data::pause_on_opened_data, watches::record_rollout_ends,
    },
    health::HealthChecker,
    placement::{
        container_sync::next_node_report_deadline, rebalance::drop_finished_replica_moves,
        services::is_coordinator,
    },
    store::{
        Store, cluster_containers::ClusterContainers, reconcile_scope::BATCH_MAX, work_queue::Pass,
    },
};

/// The maximum number of rounds of planning and applying steps in one reconcile pass. The first round records new
/// containers, and the next one launches them.
const ROUNDS_MAX: usize = 3;

/// The maximum number of steps that one reconcile pass applies. The next pass applies the others, so that the node
/// answers other nodes in between.
const STEPS_MAX: usize = 64;

/// The number of a project's services and containers that add one millisecond to the pause between its reconcile
/// passes. Large projects need the pause: their passes take longer, and deploying a thousand services causes ten
/// thousand events.
const ITEMS_PER_MILLI: usize = 20;

/// The longest pause that follows from the duration of a pass.
const PAUSE_MAX: Millis = Millis::from_secs(2);

/// The result of planning and applying the steps for a batch.
struct AppliedSteps {
    /// The last plan.
    batch_plan: BatchPlan,
    /// Whether all steps were applied, so that none is left for the next pass.
    all_applied: bool,
}

/// How much later than a partial pass the full one follows, for each of the project's services and containers and at
/// most. It finds the effects of a change on the services that the partial pass has left out.
const FULL_PASS_DELAY_PER_ITEM: Millis = Millis(5);
const FULL_PASS_DELAY_MAX: Millis = Millis::from_secs(5);

impl ContainerAgent {
    /// Reconciles the enqueued projects, up to `BATCH_MAX` services and containers.
    pub(crate) fn reconcile_projects(&mut self, store: &mut Store, now: Now) {
        store.refresh_node_cache();
        store.enqueue_projects_waiting_for_resources();
        let state = &store.state;
        let containers = &store.containers;
        let mut budget = BATCH_MAX;
        for project in store.work_queue.take_due(now.monotonic, || all_projects(state, containers))
        {
            // A project whose newest records are not parsed yet waits, as a partial deployment must not be reconciled.
            if budget == 0 || store.projects.is_dirty(&project) {
                store.work_queue.requeue_in_front(project);
                continue;
            }
            budget = budget.saturating_sub(self.reconcile_next_batch(store, &project, now));
        }
    }

    /// Reconciles the next batch of a project. Returns its number of services and containers.
    fn reconcile_next_batch(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        now: Now,
    ) -> usize {
        let mut pass = store.work_queue.start_pass(project);
        let started = *pass.started.get_or_insert(now.monotonic);
        let batch = next_batch(store, project, &pass);
        match store.host.runtime.status() {
            RuntimeStatus::Unknown => return 0,
            // No step can be applied, but the desired state may have changed.
            RuntimeStatus::Down(_) => {
                let plan = self.plan_batch(store, project, &batch, &mut pass, true, now);
                report_services(store, project, &batch, &plan);
            }
            RuntimeStatus::Up => self.reconcile_batch(store, project, &batch, &mut pass, now),
        }
        if !batch.is_last {
            pass.last_service = batch.services.last().cloned();
            store.work_queue.suspend_pass(project, pass);
            return batch.size;
        }
        if pass.only.is_none() {
            self.remove_leftovers(store, project, now);
        }
        if pass.must_repeat {
            store.work_queue.enqueue(project);
        }
        let size = size_of(store, project);
        if pass.only.is_some() {
            let delay = Millis(FULL_PASS_DELAY_PER_ITEM.0 * size as u64).min(FULL_PASS_DELAY_MAX);
            store.work_queue.schedule_by(project, now.monotonic + delay);
        }
        let pause = if store.projects.with_singletons().contains(project) {
            Millis(0)
        } else {
            pause_after_pass(size, now.monotonic - started)
        };
        if pause != Millis(0) {
            store.work_queue.rate_limit_until(project, now.monotonic + pause);
        }
        batch.size
    }

    /// Removes what belongs to none of a project's services, or to no member.
    fn remove_leftovers(&mut self, store: &mut Store, project: &ProjectName, now: Now) {
        self.delete_containers_of_left_nodes(store, project, now);
        if store.host.runtime.is_up() {
            self.remove_undecodable_deployment(store, project, now);
            self.remove_undeclared_containers(store, project, now);
        }
    }

    fn reconcile_batch(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        batch: &Batch,
        pass: &mut Pass,
        now: Now,
    ) {
        self.start_requested_removals(store, project, &batch.services, now);
        if store.projects.get(project).is_none() {
            return;
        }
        self.update_health_checkers(store, project, &batch.services, now);
        self.mark_running_starts_applied(store, project, &batch.services, now);
        withdraw_for_restart(store, project, &batch.services, now);
        self.stop_timed_out_jobs(store, project, &batch.services, now);
        self.reconnect_networks(store, project, &batch.services, now);
        let AppliedSteps { batch_plan, all_applied } =
            self.apply_steps(store, project, batch, pass, now);
        report_services(store, project, batch, &batch_plan);
        let BatchPlan { plan, last_obstacles, failed_migrations, .. } = batch_plan;
        match plan.wake.map(|millis| now.monotonic + millis.max(Millis(1))) {
            Some(wake) if pass.only.is_some() || store.has_partial_passes(project) => {
                store.work_queue.schedule_services(project, batch.services.clone(), wake);
            }
            wake => pass.wake = pass.wake.into_iter().chain(wake).min(),
        }
        if batch.is_last && pass.only.is_none() {
            let cron_check = next_cron_check(store, project, now);
            let sync_check = next_node_report_deadline(store, project, now);
            store.work_queue.schedule_at(
                project,
                pass.wake.into_iter().chain(cron_check).chain(sync_check).min(),
            );
        }
        let deleted_services =
            if batch.is_last { services_to_delete(store, project) } else { vec![] };
        // The project leaves the queue before the coordinator's writes below, so that these enqueue it again.
        store.enqueue_projects_waiting_for_resources();
        if batch.is_whole {
            store.work_queue.mark_reconciled(project);
        }
        if !all_applied {
            store.work_queue.enqueue(project);
        }
        let has_cluster_changes = !plan.rollout_outcomes.is_empty()
            || !failed_migrations.is_empty()
            || !retiring_services(store, project).is_empty()
            || (batch.is_last
                && (!deleted_services.is_empty() || has_cluster_changes(store, project)));
        if has_cluster_changes && is_coordinator(store, project) {
            for migration in failed_migrations {
                give_up(store, project, migration, now);
            }
            write_cluster_changes(store, project, plan.rollout_outcomes, deleted_services, now);
            retire_services(store, project, &last_obstacles, now);
        }
        if batch.is_last {
            self.tear_down(store, project, now);
        }
    }

    /// Plans and applies the steps for a batch.
    fn apply_steps(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        batch: &Batch,
        pass: &mut Pass,
        now: Now,
    ) -> AppliedSteps {
        let mut batch_plan = self.plan_batch(store, project, batch, pass, true, now);
        let mut budget = STEPS_MAX;
        for _ in 0..ROUNDS_MAX {
            let steps = std::mem::take(&mut batch_plan.plan.steps);
            self.clear_waiting_activities(store, project, batch, &steps);
            if steps.is_empty() {
                break;
            }
            let mut has_recorded = false;
            let mut has_applied = false;
            for (service, step) in steps {
                let key = ServiceKey { project: project.clone(), service };
                let is_new = matches!(step, Step::CreateRecord(..));
                // A `Wait` step costs nothing, and is returned again in each pass.
                if !matches!(step, Step::Wait(..)) {
                    if budget == 0 {
                        continue;
                    }
                    budget -= 1;
                    has_applied = true;
                }
                has_recorded |= is_new;
                self.apply_step(store, &key, step, now);
            }
            if !has_applied {
                break;
            }
            // The batch is planned again, as a restarted container no longer counts as failed.
            batch_plan = self.plan_batch(store, project, batch, pass, false, now);
            if !has_recorded || budget == 0 {
                break;
            }
        }
        AppliedSteps { batch_plan, all_applied: budget != 0 }
    }

    /// Marks all start requests (`fizz start`, `fizz up`) so far as applied for running containers, as an old request
    /// would otherwise start them again after they have exited. If a container's health check has changed, the new
    /// check must first decide whether it is healthy.
    fn mark_running_starts_applied(
        &self,
        store: &mut Store,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        now: Now,
    ) {
        let own = store.containers.of_services(project, services).filter(|it| it.node == store.me);
        let outdated = own.filter(|container| {
            let service = store.state.services().get(&container.service);
            let is_starting =
                container.state == ContainerState::Running && container.has_health_check;
            let is_running = self.containers.get(&container.id).is_some_and(|local| {
                let has_verdict = is_starting
                    || local.health_checker.as_ref().is_none_or(HealthChecker::has_verdict);
                local.alive && local.operation.is_none() && has_verdict
            });
            service.is_some_and(|service| !container.has_handled_start_requests(service))
                && container.state.is_up()
                && !container.stopped_on_request
                && is_running
        });
        let outdated: Vec<ContainerId> = outdated.map(|container| container.id).collect();
        for id in outdated {
            mark_starts_applied(store, id, false, now);
        }
    }

    /// Clears the "waiting for" status of containers that no longer wait.
    fn clear_waiting_activities(
        &mut self,
        store: &Store,
        project: &ProjectName,
        batch: &Batch,
        steps: &[(ServiceName, Step)],
    ) {
        let waiting = steps.iter().filter_map(|(_, step)| match step {
            Step::Wait(id, _) => Some(*id),
            Step::CreateRecord(..)
            | Step::Launch { .. }
            | Step::Start(..)
            | Step::Stop(_)
            | Step::Remove { .. } => None,
        });
        let waiting: BTreeSet<ContainerId> = waiting.collect();
        for record in store.containers.of_services(project, &batch.services) {
            let Some(local_container) = self.containers.get_mut(&record.id) else { continue };
            if matches!(local_container.activity, Some(Activity::Waiting(_)))
                && !waiting.contains(&record.id)
            {
                local_container.activity = None;
            }
        }
    }

    /// Stops and removes this node's containers whose service has no record.
    fn remove_undeclared_containers(&mut self, store: &mut Store, project: &ProjectName, now: Now) {
        let deployment = store.state.deployments().get(project);
        let is_undecodable = deployment.is_some_and(|deployment| deployment.removal.is_none())
            && store.projects.get(project).is_none();
        if is_undecodable {
            return;
        }
        let undeclared = store.containers.of_project(project).filter(|container| {
            container.node == store.me && store.state.services().get(&container.service).is_none()
        });
        let undeclared: Vec<ContainerId> = undeclared.map(|container| container.id).collect();
        for id in undeclared {
            let local_container = self.containers.entry(id);
            match (local_container.is_busy(now.monotonic), local_container.alive) {
                (true, _) => {}
                (false, true) => self.stop_container(store, id),
                (false, false) => self.remove_container(store, id, false),
            }
        }
    }
}

/// The number of a project's services and containers.
fn size_of(store: &Store, project: &ProjectName) -> usize {
    let services = store.projects.get(project).map_or(0, |parsed| parsed.spec.services.len());
    services + store.containers.count_in(project)
}

/// The pause until a project's next reconcile pass. It grows with the time that the last one took, so that a node on an
/// overloaded machine still has time to answer the others.
fn pause_after_pass(size: usize, duration: Millis) -> Millis {
    Millis((size / ITEMS_PER_MILLI) as u64).max(duration.min(PAUSE_MAX))
}

/// Whether the project's coordinator has anything to write. Usually it has not, and computing the coordinator needs a
/// search through all nodes.
fn has_cluster_changes(store: &Store, project: &ProjectName) -> bool {
    removal_of(store, project).is_some()
        || store.state.services_of(project).any(|(_, service)| !service.target_nodes.is_empty())
}

/// Makes the writes that only the project's coordinator may make.
fn write_cluster_changes(
    store: &mut Store,
    project: &ProjectName,
    outcomes: Vec<(ServiceName, RolloutOutcome)>,
    deleted_services: Vec<ServiceName>,
    now: Now,
) {
    let has_changes = !deleted_services.is_empty() || !outcomes.is_empty();
    let deleted_services = deleted_services
        .into_iter()
        .map(|service| ServiceKey { project: project.clone(), service });
    store.delete_service_records(deleted_services.collect(), now);
    let mut ended = vec![];
    for (service, outcome) in outcomes {
        let key = ServiceKey { project: project.clone(), service };
        write_rollout_outcome(store, &key, outcome, now);
        ended.push(key);
    }
    record_rollout_ends(store, project, &ended, now);
    if has_changes {
        store.reparse_project(project);
    }
    remove_services_changed_during_removal(store, project, now);
    drop_finished_replica_moves(store, project, now);
}

/// The services whose records must be deleted, once none of them has any container. They are deleted together,
/// because services refer to each other, and a project with a reference to a missing service cannot be decoded.
fn services_to_delete(store: &Store, project: &ProjectName) -> Vec<ServiceName> {
    let services = store.state.services_of(project);
    let deleted = services
        .filter(|(_, service)| matches!(service.desired_state, DesiredState::DeleteService { .. }));
    let mut deleted: BTreeSet<ServiceName> = deleted.map(|(key, _)| key.service.clone()).collect();
    if !deleted.is_empty()
        && !retiring_services(store, project).is_empty()
        && let Some(parsed) = store.projects.get(project)
    {
        deleted.retain(|service| !parsed.version.transition.is_retiring(service));
    }
    let has_containers = store
        .containers
        .of_services(project, &deleted)
        .any(|container| container.node == store.me || store.cluster.is_alive(container.node));
    if has_containers { vec![] } else { deleted.into_iter().collect() }
}

/// Removes services that a user has changed while their deployment was being removed. The node that accepted the
/// change had not received the removal yet, or it would have refused.
fn remove_services_changed_during_removal(store: &mut Store, project: &ProjectName, now: Now) {
    let Some(removal) = removal_of(store, project).cloned() else { return };
    let changed = store.state.services_of(project);
    let changed = changed.filter(|(_, service)| {
        !matches!(service.desired_state, DesiredState::DeleteService { .. })
    });
    let changed: Vec<ServiceKey> = changed.map(|(key, _)| key.clone()).collect();
    for key in changed {
        store.update_service_status(&key, now, |record| {
            record.desired_state = DesiredState::DeleteService { volumes: removal.volumes };
            record.grace = removal.grace;
        });
    }
}

/// Writes the outcome of a service's rollout.
fn write_rollout_outcome(store: &mut Store, key: &ServiceKey, outcome: RolloutOutcome, now: Now) {
    let outcome = pause_on_opened_data(store, key, outcome);
    let (state, reason) = match &outcome {
        RolloutOutcome::Succeeded => ("done", None),
        RolloutOutcome::Pause(reason) => ("paused", Some(reason.clone())),
        // The API calls a rollout that is being rolled back `returning`.
        RolloutOutcome::RollBack(reason) => ("returning", Some(reason.clone())),
    };
    let is_rollback = matches!(outcome, RolloutOutcome::RollBack(_));
    store.update_service_status(key, now, |record| match outcome {
        RolloutOutcome::Succeeded => {
            // A container that is replaced later, as after a failure, keeps its anonymous volumes.
            record.previous = None;
            record.renew_volumes = false;
            record.rollout.stage = Stage::Done;
        }
        RolloutOutcome::Pause(reason) => {
            let last_failure = Some((record.template.hash, reason));
            record.rollout = Rollout { stage: Stage::Paused, last_failure };
        }
        RolloutOutcome::RollBack(reason) => reconcile::roll_back(record, Some(reason)),
    });
    if is_rollback {
        roll_back_init_containers(store, key, now);
    }
    store.pending_output.notify(
        "service.rollout",
        EventSubject::Service(key.clone()),
        Some(state.to_owned()),
        reason,
    );
}

fn all_projects(state: &ClusterState, containers: &ClusterContainers) -> BTreeSet<ProjectName> {
    let deployed = state.deployments().iter().map(|(name, _)| name);
    let with_services = state.services().iter().map(|(key, _)| &key.project);
    deployed.chain(with_services).chain(containers.projects()).cloned().collect()
}
