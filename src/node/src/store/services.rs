//! Changes the records of services in the replicated state.

use std::sync::Arc;

use fizz_cluster::state::{Change, ServiceRecord, Stage};
use fizz_model::{ServiceKey, spec::ServiceSpec};

use super::Store;
use crate::{EventSubject, Now};

impl Store {
    /// Makes the changes that follow from a user's request. `next` is the service's new record, and `spec` its new
    /// definition.
    pub(crate) fn complete_request(
        &self,
        key: &ServiceKey,
        spec: Option<&ServiceSpec>,
        next: &mut ServiceRecord,
    ) {
        self.reset_rollout_if_no_containers(key, next);
        // Unlike a job, a completed service runs again when it is started.
        let current = self.state.services().get(key);
        if current.is_some_and(|current| next.start_requests > current.start_requests)
            && spec.is_some_and(|spec| !spec.deploy.mode.is_job())
        {
            next.completed_job_slots.clear();
        }
    }

    /// Resets the rollout of a service that was scaled to 0 or removed, and now gets containers again. As for a new
    /// service, they are all created from the current definition and image, after its init containers have completed.
    /// `next` is the service's new record.
    fn reset_rollout_if_no_containers(&self, key: &ServiceKey, next: &mut ServiceRecord) {
        let is_empty =
            self.state.services().get(key).is_some_and(|current| !current.wants_containers());
        if !is_empty || !next.wants_containers() {
            return;
        }
        let has_init_containers =
            self.projects.spec_of(key).is_some_and(|spec| !spec.init_containers.is_empty());
        match next.rollout.stage {
            Stage::Done if has_init_containers => next.rollout.stage = Stage::Progressing,
            Stage::Progressing => next.previous = None,
            Stage::Done | Stage::Canary | Stage::Paused | Stage::RollingBack => {}
        }
    }

    /// Changes a service's record on a user's request.
    pub(crate) fn update_service(
        &mut self,
        key: &ServiceKey,
        now: Now,
        change: impl FnOnce(&mut ServiceRecord),
    ) {
        let record = self.changed_service_record(key, |record| {
            change(record);
            self.complete_request(key, self.projects.spec_of(key), record);
        });
        if let Some(record) = record {
            self.write(Change::Service(key.clone(), Some(record)), now);
        }
    }

    /// Changes the status that nodes compute in a service's record, such as the progress of its rollout. A user's
    /// concurrent request on another node takes precedence over this change.
    pub(crate) fn update_service_status(
        &mut self,
        key: &ServiceKey,
        now: Now,
        change: impl FnOnce(&mut ServiceRecord),
    ) {
        if let Some(record) = self.changed_service_record(key, change) {
            self.write_low_priority(Change::Service(key.clone(), Some(record)), now);
        }
    }

    /// A service's record after a change; `None` if that changes nothing.
    pub(crate) fn changed_service_record(
        &self,
        key: &ServiceKey,
        change: impl FnOnce(&mut ServiceRecord),
    ) -> Option<Arc<ServiceRecord>> {
        let current = self.state.services().get(key)?;
        let mut record = (**current).clone();
        change(&mut record);
        (record != **current).then(|| Arc::new(record))
    }

    /// Deletes the records of services, and reports their removal.
    pub(crate) fn delete_service_records(&mut self, keys: Vec<ServiceKey>, now: Now) {
        self.write_batch(keys.iter().map(|key| Change::Service(key.clone(), None)).collect(), now);
        self.forget_orphaned_addresses(now);
        for key in keys {
            self.last_published_status.forget_service(&key);
            self.last_published_status.set_writes_data(&key, true);
            self.pending_output.notify("service.removed", EventSubject::Service(key), None, None);
        }
    }

    /// Deletes the former addresses of services that no longer exist, so that none leads to a new service of the same name.
    pub(crate) fn forget_orphaned_addresses(&mut self, now: Now) {
        let former = self.state.former_addresses().iter();
        let orphaned = former.filter(|(_, it)| self.state.services().get(&it.service).is_none());
        let orphaned: Vec<_> = orphaned.map(|(address, _)| *address).collect();
        for address in orphaned {
            self.write(Change::FormerAddress(address, None), now);
        }
    }
}
