//! Reconciles projects: places the replicas, asks `reconcile` for this node's steps, and applies them.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    Activity, Effect, EventSubject, Node, Now, RuntimeStatus, batch::Batch,
    cluster_containers::ClusterContainers, local_container::LocalContainer, teardown::NextStep,
    work_queue::Pass,
};
use crate::{
    health::Monitor,
    model::{ContainerId, ContainerState, Millis, ProjectName, ServiceKey, ServiceName},
    reconcile::{self, Plan, RolloutOutcome, Step},
    state::{Change, ClusterState, ContainerRecord, Intent, Removal, Rollout, Stage},
};

/// The maximum number of rounds of planning and applying steps in one reconcile pass. The first round records new
/// containers, and the next one launches them.
const ROUNDS_MAX: usize = 3;

/// The maximum number of steps that one reconcile pass applies. The next pass applies the others, so that the node
/// answers other members in between.
const STEPS_MAX: usize = 64;

/// The pause after a reconcile pass is one millisecond for this many services and containers of the project. The
/// duration of a pass grows with the project, and the deployment of a thousand services causes ten thousand events.
const ITEMS_PER_MILLI: usize = 20;

/// The maximum number of services and containers that one step reconciles. The next step reconciles the others.
const BATCH_MAX: usize = 64;

impl Node {
    /// Reconciles the enqueued projects, as many as one step may.
    pub(super) fn reconcile_projects(&mut self, now: Now) {
        self.refresh_node_cache();
        self.enqueue_resource_contenders();
        let (state, containers) = (&self.state, &self.containers);
        let mut budget = BATCH_MAX;
        for project in self.work_queue.take_due(now.moment, || all_projects(state, containers)) {
            // A project whose newest records are not parsed yet waits, as a partial deployment must not be reconciled.
            if budget == 0 || self.projects.is_dirty(&project) {
                self.work_queue.requeue_in_front(project);
                continue;
            }
            budget = budget.saturating_sub(self.reconcile_next_batch(&project, now));
        }
    }

    /// Reconciles the next batch of a project. Returns its number of services and containers.
    fn reconcile_next_batch(&mut self, project: &ProjectName, now: Now) -> usize {
        let mut pass = self.work_queue.start_pass(project);
        let batch = self.next_batch(project, pass.last_service.as_ref(), BATCH_MAX);
        match self.runtime.status() {
            RuntimeStatus::Unknown => return 0,
            // No step can be applied, but the desired state may have changed.
            RuntimeStatus::Down(_) => {
                let plan = self.plan_batch(project, &batch, (&mut pass, true), now);
                self.report_services(project, &batch, &plan);
            }
            RuntimeStatus::Up => self.reconcile_batch(project, &batch, &mut pass, now),
        }
        if !batch.is_last {
            pass.last_service = batch.services.last().cloned();
            self.work_queue.suspend_pass(project, pass);
            return batch.size;
        }
        self.delete_containers_of_left_nodes(project, now);
        if self.runtime.is_up() {
            self.remove_undecodable_deployment(project, now);
            self.remove_undeclared_containers(project, now);
        }
        if pass.is_stale {
            self.work_queue.enqueue(project);
        }
        let pause = self.pass_interval(project);
        if pause != Millis(0) {
            self.work_queue.rate_limit_until(project, now.moment + pause);
        }
        batch.size
    }

    /// The pause until a project's next reconcile pass. It is 0 for projects with singletons.
    fn pass_interval(&self, project: &ProjectName) -> Millis {
        if self.projects.with_singletons().contains(project) {
            return Millis(0);
        }
        let services = self.projects.get(project).map_or(0, |parsed| parsed.spec.services.len());
        Millis(((services + self.containers.of_project(project).count()) / ITEMS_PER_MILLI) as u64)
    }

    fn reconcile_batch(&mut self, project: &ProjectName, batch: &Batch, pass: &mut Pass, now: Now) {
        if self.projects.get(project).is_none() {
            return;
        }
        self.update_health_monitors(project, &batch.services, now);
        self.mark_running_starts_applied(project, &batch.services, now);
        self.stop_timed_out_jobs(project, &batch.services, now);
        self.reconnect_networks(project, &batch.services, now);
        let (plan, held_back, all_applied) = self.apply_steps(project, batch, pass, now);
        self.report_services(project, batch, &plan);
        let wake = plan.wake.map(|millis| now.moment + millis.max(Millis(1)));
        let settled_at = self.cluster.settling_until(now.moment).filter(|_| held_back);
        pass.wake = pass.wake.into_iter().chain(wake).chain(settled_at).min();
        let mut deleted_services = vec![];
        if batch.is_last {
            let cron_check = self.next_cron_check(project, now);
            let report_check = self.next_container_report_check(project, now);
            self.work_queue.schedule_at(
                project,
                pass.wake.into_iter().chain(cron_check).chain(report_check).min(),
            );
            deleted_services = self.services_to_delete(project);
        }
        // The project leaves the queue before the coordinator's writes below, so that these enqueue it again.
        self.enqueue_resource_contenders();
        if batch.is_whole() {
            self.work_queue.mark_reconciled(project);
        }
        if !all_applied {
            self.work_queue.enqueue(project);
        }
        let has_cluster_changes = !plan.rollout_outcomes.is_empty()
            || (batch.is_last
                && (!deleted_services.is_empty() || self.has_cluster_changes(project)));
        if has_cluster_changes && self.is_coordinator(project) {
            self.write_cluster_changes(project, plan.rollout_outcomes, deleted_services, now);
        }
        if batch.is_last {
            self.tear_down(project, now);
        }
    }

    /// Plans and applies the steps for a batch. Returns the last plan, whether new containers were held back because
    /// this node is settling, and whether all steps were applied.
    fn apply_steps(
        &mut self,
        project: &ProjectName,
        batch: &Batch,
        pass: &mut Pass,
        now: Now,
    ) -> (Plan, bool, bool) {
        let mut plan = self.plan_batch(project, batch, (&mut *pass, true), now);
        let is_settling = self.cluster.settling_until(now.moment).is_some();
        let (mut held_back, mut budget) = (false, STEPS_MAX);
        for _ in 0..ROUNDS_MAX {
            let steps = std::mem::take(&mut plan.steps);
            self.clear_waiting_activities(project, batch, &steps);
            if steps.is_empty() {
                break;
            }
            let (mut has_recorded, mut has_applied) = (false, false);
            for (service, step) in steps {
                let key = ServiceKey { project: project.clone(), service };
                let is_new = matches!(step, Step::CreateRecord(..));
                if is_new && is_settling {
                    held_back = true;
                    continue;
                }
                // A `Wait` step costs nothing, and is returned again in each pass.
                if !matches!(step, Step::Wait(..)) {
                    if budget == 0 {
                        continue;
                    }
                    budget -= 1;
                    has_applied = true;
                }
                has_recorded |= is_new;
                self.apply_step(&key, step, now);
            }
            if !has_applied {
                break;
            }
            // The batch is planned again, as a restarted container no longer counts as failed.
            plan = self.plan_batch(project, batch, (&mut *pass, false), now);
            if !has_recorded || budget == 0 {
                break;
            }
        }
        (plan, held_back, budget != 0)
    }

    /// Whether the project's coordinator has anything to write. Usually it has not, and computing the coordinator needs
    /// a search through all members.
    fn has_cluster_changes(&self, project: &ProjectName) -> bool {
        let has_moves = || {
            self.state.services_of(project).any(|(_, service)| !service.requested_nodes.is_empty())
        };
        self.removal_of(project).is_some() || has_moves()
    }

    /// Makes the writes that only the project's coordinator may make.
    fn write_cluster_changes(
        &mut self,
        project: &ProjectName,
        outcomes: Vec<(ServiceName, RolloutOutcome)>,
        deleted_services: Vec<ServiceName>,
        now: Now,
    ) {
        let has_changes = !deleted_services.is_empty() || !outcomes.is_empty();
        let deleted_services = deleted_services
            .into_iter()
            .map(|service| ServiceKey { project: project.clone(), service });
        self.delete_service_records(deleted_services.collect(), now);
        for (service, outcome) in outcomes {
            let key = ServiceKey { project: project.clone(), service };
            self.write_rollout_outcome(&key, outcome, now);
        }
        if has_changes {
            self.reparse_project(project);
        }
        self.remove_late_changed_services(project, now);
        self.drop_finished_moves(project, now);
    }

    /// The services whose records must be deleted, once none of them has any container. They are deleted together,
    /// because services refer to each other, and a project with a reference to a missing service cannot be decoded.
    fn services_to_delete(&self, project: &ProjectName) -> Vec<ServiceName> {
        let services = self.state.services_of(project);
        let deleted =
            services.filter(|(_, service)| matches!(service.intent, Intent::DeleteService { .. }));
        let deleted: BTreeSet<ServiceName> = deleted.map(|(key, _)| key.service.clone()).collect();
        let exists = |container: &Arc<ContainerRecord>| {
            container.node == self.me || self.cluster.is_alive(container.node)
        };
        let has_containers = self.containers.of_services(project, &deleted).any(exists);
        if has_containers { vec![] } else { deleted.into_iter().collect() }
    }

    /// Removes services that a user has changed while their deployment was being removed. The node that accepted the
    /// change had not received the removal yet, or it would have refused.
    fn remove_late_changed_services(&mut self, project: &ProjectName, now: Now) {
        let Some(removal) = self.removal_of(project).cloned() else { return };
        let changed = self.state.services_of(project);
        let changed =
            changed.filter(|(_, service)| !matches!(service.intent, Intent::DeleteService { .. }));
        let changed: Vec<ServiceKey> = changed.map(|(key, _)| key.clone()).collect();
        for key in changed {
            self.update_service_status(&key, now, |record| {
                record.intent = Intent::DeleteService { volumes: removal.volumes };
                record.grace = removal.grace;
            });
        }
    }

    /// Writes the outcome of a service's rollout.
    fn write_rollout_outcome(&mut self, key: &ServiceKey, outcome: RolloutOutcome, now: Now) {
        let (state, reason) = match &outcome {
            RolloutOutcome::Succeeded => ("done", None),
            RolloutOutcome::Pause(reason) => ("paused", Some(reason.clone())),
            RolloutOutcome::RollBack(reason) => ("returning", Some(reason.clone())),
        };
        let is_rollback = matches!(outcome, RolloutOutcome::RollBack(_));
        self.update_service_status(key, now, |record| match outcome {
            RolloutOutcome::Succeeded => {
                record.previous = None;
                record.rollout.stage = Stage::Done;
            }
            RolloutOutcome::Pause(reason) => {
                let last_failure = Some((record.template.hash, reason));
                record.rollout = Rollout { stage: Stage::Paused, last_failure };
            }
            RolloutOutcome::RollBack(reason) => reconcile::roll_back(record, Some(reason)),
        });
        if is_rollback {
            self.roll_back_init_containers(key, now);
        }
        self.outbox.notify(
            "service.rollout",
            EventSubject::Service(key.clone()),
            Some(state.to_owned()),
            reason,
        );
    }

    /// Deletes the records of services, and reports their removal.
    pub(super) fn delete_service_records(&mut self, keys: Vec<ServiceKey>, now: Now) {
        self.write_batch(keys.iter().map(|key| Change::Service(key.clone(), None)).collect(), now);
        for key in keys {
            self.last_reported.forget_service(&key);
            self.outbox.notify("service.removed", EventSubject::Service(key), None, None);
        }
    }

    /// Marks all start requests so far as applied for running containers, as an old request would otherwise start them
    /// again after they have exited. If a container's health check has changed, the new check must have a verdict
    /// first.
    fn mark_running_starts_applied(
        &mut self,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        now: Now,
    ) {
        let outdated = self.containers.of_services(project, services).filter(|container| {
            let service = self.state.services().get(&container.service);
            let is_starting =
                container.state == ContainerState::Running && container.has_health_check;
            let has_verdict = |local_container: &LocalContainer| {
                is_starting || local_container.monitor.as_ref().is_none_or(Monitor::has_verdict)
            };
            let is_running = |local_container: &LocalContainer| {
                local_container.alive
                    && local_container.operation.is_none()
                    && has_verdict(local_container)
            };
            container.node == self.me
                && service.is_some_and(|service| !container.has_applied_starts(service))
                && container.state.is_up()
                && !container.stopped_on_request
                && self.local_containers.get(&container.id).is_some_and(is_running)
        });
        let outdated: Vec<ContainerId> = outdated.map(|container| container.id).collect();
        for id in outdated {
            self.mark_starts_applied(id, false, now);
        }
    }

    /// Removes a deleted deployment that this version cannot decode. Its containers stop in any order, and without
    /// their grace periods.
    fn remove_undecodable_deployment(&mut self, name: &ProjectName, now: Now) {
        if self.removal_of(name).is_none() || self.projects.get(name).is_some() {
            return;
        }
        let keys: Vec<ServiceKey> =
            self.state.services_of(name).map(|(key, _)| key.clone()).collect();
        self.delete_service_records(keys, now);
        self.tear_down(name, now);
    }

    /// Deletes the records of containers on nodes that have left. The member that removed such a node did so already,
    /// but the node may not have received this yet, and have written the records again.
    fn delete_containers_of_left_nodes(&mut self, project: &ProjectName, now: Now) {
        let has_left = |container: &&Arc<ContainerRecord>| {
            container.node != self.me && self.state.has_left(container.node)
        };
        let orphaned: Vec<ContainerId> = self
            .containers
            .of_project(project)
            .filter(has_left)
            .map(|container| container.id)
            .collect();
        if orphaned.is_empty() || !self.is_coordinator(project) {
            return;
        }
        self.delete_container_records(&orphaned, now);
    }

    /// Deletes the records of containers whose node no longer writes them.
    pub(super) fn delete_container_records(&mut self, containers: &[ContainerId], now: Now) {
        self.save_completed_job_slots(containers, now);
        self.release_addresses_of(containers, now);
        containers.iter().for_each(|container| self.delete_container_record(*container, now));
    }

    /// Clears the activity of containers that no longer wait.
    fn clear_waiting_activities(
        &mut self,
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
        for record in self.containers.of_services(project, &batch.services) {
            let Some(local_container) = self.local_containers.get_mut(&record.id) else { continue };
            if matches!(local_container.activity, Some(Activity::Waiting(_)))
                && !waiting.contains(&record.id)
            {
                local_container.activity = None;
            }
        }
    }

    /// Stops and removes this node's containers whose service has no record.
    fn remove_undeclared_containers(&mut self, project: &ProjectName, now: Now) {
        let deployment = self.state.deployments().get(project);
        let is_undecodable = deployment.is_some_and(|deployment| deployment.removal.is_none())
            && self.projects.get(project).is_none();
        if is_undecodable {
            return;
        }
        let undeclared = self.containers.of_project(project).filter(|container| {
            container.node == self.me && self.state.services().get(&container.service).is_none()
        });
        let undeclared: Vec<ContainerId> = undeclared.map(|container| container.id).collect();
        for id in undeclared {
            let local_container = self.local_containers.entry(id);
            match (local_container.is_busy(now.moment), local_container.alive) {
                (true, _) => {}
                (false, true) => self.stop_container(id),
                (false, false) => self.remove_container(id, false),
            }
        }
    }

    /// Removes this node's networks and volumes of a project that is being removed, once all of its containers on this
    /// node are removed.
    fn tear_down(&mut self, name: &ProjectName, now: Now) {
        // The project may have been deployed again.
        let Some(removal) = self.removal_of(name).cloned() else {
            return self.delete_removed_container_records(name, now);
        };
        let local_records =
            || self.containers.of_project(name).filter(|container| container.node == self.me);
        let is_gone =
            |id| self.local_containers.get(&id).is_some_and(|container| container.is_removed);
        if local_records().any(|container| !is_gone(container.id)) {
            return;
        }
        let is_empty = local_records().next().is_none();
        match self.teardowns.next_step(name, is_empty, now.moment) {
            NextStep::Wait => {}
            NextStep::DeleteDeployment => self.delete_deployment_if_torn_down(name, now),
            NextStep::TearDown => {
                let (project, volumes, images) = (name.clone(), removal.volumes, removal.images);
                self.outbox.push(Effect::TearDown { project, volumes, images });
            }
        }
    }

    /// The options of a project's removal, if it is being removed.
    pub(super) fn removal_of(&self, project: &ProjectName) -> Option<&Removal> {
        self.state.deployments().get(project)?.removal.as_ref()
    }

    /// Deletes the record of a removed deployment once no living node has containers of it. Only the coordinator does
    /// this; if it fails, another node becomes the coordinator.
    pub(super) fn delete_deployment_if_torn_down(&mut self, name: &ProjectName, now: Now) {
        let is_removed = self.removal_of(name).is_some();
        let is_in_use = self.state.services_of(name).next().is_some()
            || self.containers.of_project(name).any(|container| {
                container.node == self.me || self.cluster.is_alive(container.node)
            });
        if is_removed && !is_in_use && self.is_coordinator(name) {
            self.teardowns.forget(name);
            self.delete_deployment_record(name, now);
        }
    }

    /// Deletes the record of a deployment, with its secrets and its history.
    fn delete_deployment_record(&mut self, name: &ProjectName, now: Now) {
        let secrets = self.state.secrets().iter().map(|(path, _)| path);
        let own_secrets = secrets.filter(|path| path.project() == Some(name));
        let mut changes: Vec<Change> =
            own_secrets.map(|path| Change::Secret(path.clone(), None)).collect();
        let revisions = self.state.revisions_of(name);
        changes.extend(revisions.map(|(key, _)| Change::Revision(key.clone(), None)));
        changes.push(Change::Deployment(name.clone(), None));
        self.write_batch(changes, now);
        self.projects.remove(name);
        self.advertised_resources.recompute(&self.projects);
        self.work_queue.schedule_at(name, None);
        self.last_reported.forget_services_of(name);
    }
}

fn all_projects(state: &ClusterState, containers: &ClusterContainers) -> BTreeSet<ProjectName> {
    let deployed = state.deployments().iter().map(|(name, _)| name);
    let with_services = state.services().iter().map(|(key, _)| &key.project);
    deployed.chain(with_services).chain(containers.projects()).cloned().collect()
}
