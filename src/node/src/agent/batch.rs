//! Reconcile batches: the services of a project that are reconciled in one step of the event loop, and the plan for
//! them. A small project is one batch. A *pass* reconciles each of its batches once.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use fizz_cluster::state::ContainerRecord;
use fizz_model::{ProjectName, ServiceKey, ServiceName};
use fizz_reconcile::{
    self as reconcile, Assignment, ContainerView, Plan, Project, ServiceView, SharedNamespaces,
    VersionRole,
};
use fizz_scheduler::PlacementRules;

use super::{
    ContainerAgent,
    hold::{Forbidden, Hold},
    restored_migrations::{FailedMigration, take_failures},
    retirement::{last_obstacles, rivalries},
    single_replicas::is_of_stopped_replica,
    waits::waits_of,
};
use crate::{
    Now, Placements,
    deployments::replica_requests::is_stopped_replica,
    nature::Nature,
    placement::services::{place, place_services},
    store::{Store, reconcile_scope::BATCH_MAX, work_queue::Pass},
    versions::progress::VersionProgress,
};

/// The services of a project that are reconciled in one step.
#[derive(Debug)]
pub(super) struct Batch {
    pub(crate) services: BTreeSet<ServiceName>,
    /// The services of the batch with all services that their plan depends on. Empty if the batch is the whole project.
    services_needed_to_plan: BTreeSet<ServiceName>,
    /// The number of its services and their containers.
    pub(super) size: usize,
    /// Whether it contains all services of the project.
    pub(super) is_whole: bool,
    /// Whether this is the last batch of its pass.
    pub(crate) is_last: bool,
}

/// This node's next actions on the containers of a batch, with the status of its services.
#[derive(Debug, Default)]
pub(super) struct BatchPlan {
    pub(super) plan: Plan,
    /// Why steps are missing from it.
    holds: Vec<Hold>,
    /// The retiring services that are all that a successor still waits for.
    pub(super) last_obstacles: BTreeSet<ServiceName>,
    pub(super) failed_migrations: Vec<FailedMigration>,
}

impl ContainerAgent {
    /// The plan for a batch, after it has passed the gates.
    pub(super) fn plan_batch(
        &mut self,
        store: &mut Store,
        name: &ProjectName,
        batch: &Batch,
        pass: &mut Pass,
        is_first: bool,
        now: Now,
    ) -> BatchPlan {
        let mut batch_plan = self.place_and_plan(store, name, batch, pass, is_first, now);
        let plan = &mut batch_plan.plan;
        batch_plan.failed_migrations = take_failures(store, name, &batch.services, plan);
        batch_plan.holds.extend(self.apply_gates(store, name, &batch.services, plan, now));
        batch_plan
    }

    /// Places the replicas of a batch, and returns the steps that would bring its containers there.
    fn place_and_plan(
        &self,
        store: &mut Store,
        name: &ProjectName,
        batch: &Batch,
        pass: &mut Pass,
        is_first: bool,
        now: Now,
    ) -> BatchPlan {
        if batch.is_whole {
            let placements = place(store, name, now);
            let plan =
                self.plan_services(store, name, &batch.services, &batch.services, &placements, now);
            store.projects.set_placements(name, placements);
            return plan;
        }
        let Some(parsed) = store.projects.get(name) else { return BatchPlan::default() };
        // The dependents stop before the services of the batch.
        let dependents = batch.services.iter().flat_map(|service| parsed.dependents_of(service));
        let context: BTreeSet<ServiceName> =
            batch.services_needed_to_plan.iter().chain(dependents).cloned().collect();
        let previous_placements = store.projects.take_placements(name);
        // The placements of all services are known after the first complete pass.
        pass.must_repeat |= previous_placements.is_none();
        let mut placements = previous_placements.unwrap_or_default();
        // If the placements of these services change, other batches were reconciled with the old ones.
        pass.must_repeat |= place_services(
            store,
            name,
            &batch.services,
            is_first,
            &batch.services_needed_to_plan,
            &mut placements,
            now,
        );
        let plan = self.plan_services(store, name, &batch.services, &context, &placements, now);
        store.projects.set_placements(name, placements);
        plan
    }

    /// The plan for `services` with these placements. `context` contains `services` and all services whose state
    /// affects them.
    fn plan_services(
        &self,
        store: &Store,
        name: &ProjectName,
        services: &BTreeSet<ServiceName>,
        context: &BTreeSet<ServiceName>,
        placements: &Placements,
        now: Now,
    ) -> BatchPlan {
        let Some(parsed) = store.projects.get(name) else { return BatchPlan::default() };
        let Some(progress) = VersionProgress::of(store, name) else { return BatchPlan::default() };
        let rivalries = rivalries(store, name, placements);
        let uses_mesh = store.state.uses_overlay(name);
        let mut service_views = BTreeMap::new();
        for service in context {
            let key = ServiceKey { project: name.clone(), service: service.clone() };
            let record = store.state.services().get(&key);
            let Some((record, spec)) = record.zip(parsed.spec.services.get(service)) else {
                continue;
            };
            let assignments = placements.assignments(service);
            let containers = store.containers.of_service(&key).filter(|it| {
                is_relevant(store, assignments, it) && !is_of_stopped_replica(store, it)
            });
            let runs = |slot| !is_stopped_replica(store, &key, slot);
            let rivals = || rivalries.iter().filter(|rivalry| rivalry.successor == *service);
            let start_waits_for = rivals().next().map(|rivalry| rivalry.awaited().into());
            let may_get_room = rivals().any(|rivalry| rivalry.will_end);
            let service_view = ServiceView {
                record,
                spec,
                extension: parsed.spec.extension.of(service),
                is_global: spec.deploy.mode.is_global(),
                uses_mesh,
                writes_local_volumes: parsed
                    .rules
                    .get(service)
                    .is_some_and(PlacementRules::writes_local_volumes),
                assignments: assignments.iter().filter(|it| runs(it.slot)).copied().collect(),
                unplaced: placements
                    .unplaced(service)
                    .iter()
                    .filter(|it| runs(it.slot))
                    .cloned()
                    .collect(),
                singleton_gate: self.singleton_gate(store, &key, now),
                role: VersionRole { start_waits_for, may_get_room, ..progress.role_of(service) },
                containers: containers
                    .map(|container| self.container_view(store, container, now))
                    .collect(),
            };
            service_views.insert(service.clone(), service_view);
        }
        let project = Project { me: store.me, services: service_views };
        let mut plan = reconcile::plan(&project, |service| services.contains(service));
        self.plan_replica_requests(store, (name, &project), services, &mut plan, now);
        BatchPlan {
            plan,
            holds: holds_of_jobs(&project, services),
            last_obstacles: last_obstacles(&project, services, &rivalries),
            failed_migrations: vec![],
        }
    }

    fn container_view<'a>(
        &self,
        store: &Store,
        record: &'a ContainerRecord,
        now: Now,
    ) -> ContainerView<'a> {
        let time_in_state = store.containers.time_in_state(record.id, now.monotonic);
        let is_own = record.node == store.me;
        let local_container = if is_own { self.containers.get(&record.id) } else { None };
        ContainerView {
            record,
            time_in_state,
            operation_pending: local_container
                .is_some_and(|container| container.is_busy(now.monotonic)),
            is_being_removed: local_container.is_some_and(|container| container.is_being_removed()),
            backing_off: local_container
                .is_some_and(|container| container.is_backing_off(now.monotonic)),
            alive: if is_own {
                local_container.is_some_and(|container| container.alive)
            } else {
                record.state.is_up()
            },
            is_job: store.projects.is_job_container(record),
            waits_for_attach: local_container.is_some_and(|container| container.waits_for_attach),
            has_kept_quorum: local_container.is_some_and(|container| container.has_kept_quorum),
            writes_volumes: local_container.is_some_and(|container| container.writes_volumes),
            shared_namespaces: local_container
                .map_or(SharedNamespaces::Unchanged, |local_container| {
                    self.shared_namespaces_of(store, local_container, record, now)
                }),
        }
    }
}

/// Whether the plan considers a container. One on a lost node counts only if its replica has ended with it.
fn is_relevant(store: &Store, assignments: &[Assignment], container: &ContainerRecord) -> bool {
    let assignment = Assignment { slot: container.slot, node: container.node };
    let has_ended = || {
        let service = store.state.services().get(&container.service);
        store.projects.is_job_finished(container, &store.state)
            || service.is_some_and(|service| container.is_at_rest(service))
    };
    container.node == store.me
        || store.cluster.is_alive(container.node)
        || (assignments.binary_search(&assignment).is_ok() && has_ended())
}

/// The holds that explain why `reconcile` has planned no container for some replicas of jobs.
fn holds_of_jobs(project: &Project<'_>, services: &BTreeSet<ServiceName>) -> Vec<Hold> {
    let mut holds = vec![];
    for (service, view) in project.services.iter().filter(|(name, _)| services.contains(*name)) {
        for (Assignment { slot, node }, awaited) in reconcile::queued_replicas(view) {
            let hold = Hold::of_service(service, Forbidden::Record, awaited);
            holds.push(Hold { node: Some(node), replica: Some(slot), ..hold });
        }
    }
    holds
}

/// The next services of a pass, until they and their containers number `BATCH_MAX`.
pub(super) fn next_batch(store: &Store, project: &ProjectName, pass: &Pass) -> Batch {
    let mut services = BTreeSet::new();
    let mut size = 0;
    let mut is_last = true;
    let specs = store.projects.get(project).map(|parsed| &parsed.spec.services);
    let start = pass.last_service.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
    let remaining = specs.into_iter().flat_map(|specs| specs.range((start, Bound::Unbounded)));
    for (service, _) in remaining {
        if pass.only.as_ref().is_some_and(|only| !only.contains(service)) {
            continue;
        }
        if size >= BATCH_MAX {
            is_last = false;
            break;
        }
        size += 1 + store.containers.count(project, service);
        services.insert(service.clone());
    }
    let size = size.max(1);
    let is_whole = is_last && pass.last_service.is_none() && pass.only.is_none();
    let services_needed_to_plan = if !is_whole && let Some(parsed) = store.projects.get(project) {
        parsed.with_related_services(&services)
    } else {
        BTreeSet::new()
    };
    Batch { services, services_needed_to_plan, size, is_whole, is_last }
}

/// Reports the services whose status has changed, and what their replicas wait for.
pub(super) fn report_services(
    store: &mut Store,
    project: &ProjectName,
    batch: &Batch,
    BatchPlan { plan, holds, .. }: &BatchPlan,
) {
    let api_events =
        store.last_published_status.services_reconciled(project, &batch.services, plan);
    store.pending_output.report(api_events);
    for service in &batch.services {
        let key = ServiceKey { project: project.clone(), service: service.clone() };
        let waits = waits_of(store, &key, holds, plan.stuck.contains_key(service));
        let writes_data = Nature::of(store, &key).is_none_or(|nature| nature.writes_data);
        store.last_published_status.set_writes_data(&key, writes_data);
        store.last_published_status.set_waits(key, waits);
    }
}
