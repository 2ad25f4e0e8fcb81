//! How much of a project is reconciled when one of its containers changes.
//!
//! Every node sees each change of each container. If all of these reconciled the whole project, the work of a deployment
//! would grow with the square of its size. So a large project gets a partial pass at once, and a full one a little later.

use fizz_model::{ContainerId, MonotonicTime, ProjectName, ServiceKey};

use super::Store;

/// The maximum number of services and containers that are reconciled after one event. The others follow after the next.
pub(crate) const BATCH_MAX: usize = 64;

impl Store {
    /// Whether single services of a project are reconciled without the others. Singletons, groups and the
    /// successors of renamed services wait for containers that such a pass leaves out.
    pub(crate) fn has_partial_passes(&self, project: &ProjectName) -> bool {
        let Some(parsed) = self.projects.get(project) else { return false };
        let containers = self.containers.of_project(project).take(BATCH_MAX).count();
        parsed.spec.services.len() + containers > BATCH_MAX
            && parsed.groups.is_empty()
            && parsed.renames.is_empty()
            && !self.projects.with_singletons().contains(project)
    }

    /// Enqueues what a change of a container affects.
    pub(crate) fn enqueue_service_of(&mut self, container: ContainerId) {
        if let Some(record) = self.state.container(container).cloned() {
            self.enqueue_service(&record.service);
        }
    }

    /// Enqueues what a change of a service's containers affects.
    pub(super) fn enqueue_service(&mut self, ServiceKey { project, service }: &ServiceKey) {
        match self.projects.get(project) {
            Some(parsed) if self.has_partial_passes(project) => {
                let services = parsed.with_waiting_services(service);
                self.work_queue.schedule_services(project, services, MonotonicTime(0));
            }
            Some(_) | None => self.work_queue.enqueue(project),
        }
    }
}
