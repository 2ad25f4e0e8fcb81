//! Resources of a node that containers compete for: host ports, names, CPU and memory. If a container takes or releases
//! some, the projects that compete for them are enqueued for reconciling. A container's *claim* is the set of these
//! resources that it reserves.

use std::sync::Arc;

use fizz_cluster::state::ContainerRecord;
use fizz_model::{ContainerId, MonotonicTime, ProjectName};
use fizz_scheduler::ResourceClaim;

use super::Store;

impl Store {
    /// Updates a container in `self.containers` after a change of its record, and enqueues its service. Returns the
    /// previous record.
    pub(crate) fn update_cluster_container(
        &mut self,
        id: ContainerId,
        now: MonotonicTime,
    ) -> Option<Arc<ContainerRecord>> {
        let record = self.state.container(id);
        let with_claim =
            record.map(|container| (container, self.projects.claim_of(container, &self.state)));
        let previous = self.containers.update(id, with_claim, now);
        if record.is_none()
            && let Some(previous) = &previous
        {
            self.enqueue_service(&previous.service);
        }
        self.enqueue_service_of(id);
        previous
    }

    /// Updates the resources that the containers of a project use, after a change of the project.
    pub(super) fn update_resource_claims(&mut self, project: &ProjectName) {
        let claims: Vec<(ContainerId, Arc<ResourceClaim>)> = self
            .containers
            .of_project(project)
            .map(|container| (container.id, self.projects.claim_of(container, &self.state)))
            .collect();
        for (id, claim) in claims {
            self.containers.set_resource_claim(id, claim);
        }
    }

    /// Enqueues the projects that need resources which containers have taken or released since the last call. They may
    /// have waited for these resources, or must be placed on another node now. Projects that have all their resources
    /// are not enqueued, so that a change of one project does not cause a reconcile pass of all.
    pub(crate) fn enqueue_projects_waiting_for_resources(&mut self) {
        let changed = self.containers.take_changed_claims();
        if changed.is_empty() {
            return;
        }
        for (name, parsed, placements) in self.projects.with_placements() {
            let claims = || parsed.rules.values().map(|rules| rules.resource_claim());
            let shares_port_or_name =
                claims().any(|claim| changed.iter().any(|other| claim.shares_port_or_name(other)));
            let has_conflict =
                claims().any(|claim| changed.iter().any(|other| claim.conflicts_with(other)));
            let waits_for_conflict = has_conflict
                && (placements.has_unplaced() || self.containers.lacks_replicas(name, placements));
            if shares_port_or_name || waits_for_conflict {
                self.work_queue.enqueue(name);
            }
        }
    }
}
