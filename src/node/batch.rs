//! Reconcile batches: the services of a project that are reconciled in one step, and the plan for them. A small project
//! is one batch.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use super::{Node, Now, placements::Placements, work_queue::Pass};
use crate::{
    model::{ProjectName, ServiceKey, ServiceName},
    reconcile::{self, Assignment, ContainerView, Plan, Project, ServiceView, SharedNamespaces},
    scheduler::PlacementRules,
    state::ContainerRecord,
};

/// The services of a project that are reconciled in one step.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) services: BTreeSet<ServiceName>,
    /// The services of the batch with all services that their plan depends on. Empty if the batch is the whole project.
    related_services: BTreeSet<ServiceName>,
    /// The number of its services and their containers.
    pub(super) size: usize,
    /// Whether the project has no services before these.
    is_first: bool,
    /// Whether the project has no services after these.
    pub(super) is_last: bool,
}

impl Batch {
    /// Whether it contains all services of the project.
    pub(super) fn is_whole(&self) -> bool {
        self.is_first && self.is_last
    }
}

impl Node {
    /// The next services of a project after `after`, until they and their containers number `size_max`.
    pub(super) fn next_batch(
        &self,
        project: &ProjectName,
        after: Option<&ServiceName>,
        size_max: usize,
    ) -> Batch {
        let (mut services, mut size, mut is_last) = (BTreeSet::new(), 0, true);
        let specs = self.projects.get(project).map(|parsed| &parsed.spec.services);
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        for (service, _) in
            specs.into_iter().flat_map(|specs| specs.range((start, Bound::Unbounded)))
        {
            if size_max <= size {
                is_last = false;
                break;
            }
            size += 1 + self.containers.count(project, service);
            services.insert(service.clone());
        }
        let (size, is_first) = (size.max(1), after.is_none());
        let parsed = self.projects.get(project).filter(|_| !is_first || !is_last);
        let related_services =
            parsed.map(|parsed| parsed.with_related_services(&services)).unwrap_or_default();
        Batch { services, related_services, size, is_first, is_last }
    }

    /// The next steps of this node for a batch, and the status of its services.
    pub(super) fn plan_batch(
        &mut self,
        name: &ProjectName,
        batch: &Batch,
        (pass, is_first): (&mut Pass, bool),
        now: Now,
    ) -> Plan {
        if batch.is_whole() {
            let placements = self.place(name, now);
            let plan = self.plan_services(name, &batch.services, &batch.services, &placements, now);
            self.projects.set_placements(name, placements);
            return plan;
        }
        let Some(parsed) = self.projects.get(name) else { return Plan::default() };
        // The dependents stop before the services of the batch.
        let dependents = batch.services.iter().flat_map(|service| parsed.dependents_of(service));
        let context: BTreeSet<ServiceName> =
            batch.related_services.iter().chain(dependents).cloned().collect();
        let previous_placements = self.projects.take_placements(name);
        // The placements of all services are known after the first complete pass.
        pass.is_stale |= previous_placements.is_none();
        let mut placements = previous_placements.unwrap_or_default();
        // If the placements of these services change, other batches were reconciled with the old ones.
        pass.is_stale |= self.place_services(
            name,
            (&batch.services, is_first),
            &batch.related_services,
            &mut placements,
            now,
        );
        let plan = self.plan_services(name, &batch.services, &context, &placements, now);
        self.projects.set_placements(name, placements);
        plan
    }

    /// The plan for `services`, by these placements. `context` has them and all services whose state affects them.
    fn plan_services(
        &self,
        name: &ProjectName,
        services: &BTreeSet<ServiceName>,
        context: &BTreeSet<ServiceName>,
        placements: &Placements,
        now: Now,
    ) -> Plan {
        let Some(parsed) = self.projects.get(name) else { return Plan::default() };
        let uses_overlay = self.state.uses_overlay(name);
        let mut service_views = BTreeMap::new();
        for service in context {
            let key = ServiceKey { project: name.clone(), service: service.clone() };
            let record = self.state.services().get(&key);
            let Some((record, spec)) = record.zip(parsed.spec.services.get(service)) else {
                continue;
            };
            let assignments = placements.assignments(service);
            let is_relevant = |container: &ContainerRecord| {
                let assignment = Assignment { slot: container.slot, node: container.node };
                container.node == self.me
                    || self.cluster.is_alive(container.node)
                    || (self.projects.is_job_finished(container, &self.state)
                        && assignments.binary_search(&assignment).is_ok())
            };
            let containers =
                self.containers.of_service(&key).filter(|container| is_relevant(container));
            let service_view = ServiceView {
                record,
                spec,
                is_global: spec.deploy.mode.is_global(),
                uses_overlay,
                writes_local_volumes: parsed
                    .rules
                    .get(service)
                    .is_some_and(PlacementRules::writes_local_volumes),
                assignments: assignments.to_vec(),
                unplaced: placements.unplaced(service).to_vec(),
                singleton_gate: self.singleton_gate(&key, now),
                containers: containers
                    .map(|container| self.container_view(container, now))
                    .collect(),
            };
            service_views.insert(service.clone(), service_view);
        }
        let project = Project { me: self.me, services: service_views };
        let mut plan = reconcile::plan(&project, |service| services.contains(service));
        self.gate_by_volumes(name, services, &mut plan.steps, now);
        plan
    }

    fn container_view<'a>(&self, record: &'a ContainerRecord, now: Now) -> ContainerView<'a> {
        let time_in_state = self.containers.time_in_state(record.id, now.moment);
        let is_own = record.node == self.me;
        let local_container = self.local_containers.get(&record.id).filter(|_| is_own);
        ContainerView {
            record,
            time_in_state,
            busy: local_container.is_some_and(|container| container.is_busy(now.moment)),
            backing_off: local_container
                .is_some_and(|container| container.is_backing_off(now.moment)),
            alive: if is_own {
                local_container.is_some_and(|container| container.alive)
            } else {
                record.state.is_up()
            },
            is_job: self.projects.is_job_container(record),
            waits_for_attach: local_container.is_some_and(|container| container.waits_for_attach),
            lease_held: local_container.is_some_and(|container| container.lease_held),
            shared_namespaces: local_container
                .map_or(SharedNamespaces::Unchanged, |local_container| {
                    self.shared_namespaces_of(local_container, &record.service)
                }),
        }
    }

    /// Reports the services whose status has changed.
    pub(super) fn report_services(&mut self, project: &ProjectName, batch: &Batch, plan: &Plan) {
        let api_events = self.last_reported.services_reconciled(project, &batch.services, plan);
        self.outbox.report(api_events);
    }
}
