//! The completed runs of jobs, and the timeout (`x-fizz.job.timeout`) of runs.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{ContainerId, Millis, ProjectName, ScheduledTime, ServiceKey, ServiceName, Slot};

use super::{ContainerAgent, local_container::LocalContainer};
use crate::{Now, placement::completed::completed_migrations, store::Store};

impl ContainerAgent {
    /// Sets the deadline of a job's run from the job's timeout. `run_time` is the time since the run started.
    pub(super) fn set_run_deadline(
        &mut self,
        store: &Store,
        id: ContainerId,
        run_time: Millis,
        now: Now,
    ) {
        let Some(record) =
            store.state.container(id).filter(|container| container.one_off.is_none())
        else {
            return;
        };
        let spec = store.projects.spec_of_template(&record.service, record.template_hash);
        let timeout = spec.and_then(|service| service.x_fizz.job?.timeout);
        if let Some(local_container) = self.containers.get_mut(&id) {
            let deadline = timeout.map(|timeout| (now.monotonic + (timeout - run_time), timeout));
            local_container.run_deadline = deadline;
            local_container.exceeded_timeout = None;
        }
    }

    /// Stops runs that have exceeded their timeout. They count as failed.
    pub(super) fn stop_timed_out_jobs(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        now: Now,
    ) {
        let containers = store
            .containers
            .of_services(project, services)
            .filter(|container| container.node == store.me);
        let timed_out = containers.map(|container| container.id).filter(|container| {
            self.containers
                .get(container)
                .is_some_and(|local_container| must_stop(local_container, now))
        });
        let timed_out: Vec<ContainerId> = timed_out.collect();
        for container in timed_out {
            self.stop_container(store, container);
        }
    }
}

/// Whether a job still runs after its timeout, and can be stopped now.
fn must_stop(local_container: &LocalContainer, now: Now) -> bool {
    local_container.alive
        && local_container.exceeded_timeout.is_some()
        && !local_container.is_busy(now.monotonic)
}

/// Saves the slots of completed containers in their services' records, before the containers' own records are deleted.
/// For a service with a cron schedule, the slot is the time of the run.
pub(super) fn save_completed_job_slots(store: &mut Store, containers: &[ContainerId], now: Now) {
    let mut completed: BTreeMap<ServiceKey, BTreeSet<Slot>> = BTreeMap::new();
    let mut migrations: BTreeMap<&ServiceKey, BTreeSet<ContainerId>> = BTreeMap::new();
    let records = containers.iter().filter_map(|container| store.state.container(*container));
    for container in records {
        let key = &container.service;
        let is_completed_migration = container.has_completed()
            && migrations
                .entry(key)
                .or_insert_with(|| completed_migrations(store, key))
                .contains(&container.id);
        if is_completed_migration || store.projects.is_job_finished(container, &store.state) {
            completed.entry(key.clone()).or_default().insert(container.slot);
        }
    }
    for (key, slots) in completed {
        let is_global =
            store.projects.spec_of(&key).is_none_or(|service| service.deploy.mode.is_global());
        let last_run = slots.iter().filter_map(|slot| ScheduledTime::from_slot(*slot)).max();
        store.update_service_status(&key, now, |record| match record.cron_start_time {
            Some(after) => {
                record.cron_start_time = Some(last_run.map_or(after, |time| time.max(after)))
            }
            None if is_global => {}
            None => record.completed_job_slots.extend(slots),
        });
    }
}
