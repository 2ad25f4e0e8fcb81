//! The results of runs whose records are deleted, and the timeout (`x-fizz.job.timeout`) of runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{ContainerRecord, DesiredState};
use fizz_model::{ContainerId, Millis, ProjectName, ScheduledTime, ServiceKey, ServiceName, Slot};

use super::{ContainerAgent, local_container::LocalContainer};
use crate::{Now, ended::Outcome, store::Store};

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

/// Saves what containers have done in their services' records, before the containers' own records are deleted.
pub(super) fn save_outcomes(store: &mut Store, containers: &[ContainerId], now: Now) {
    let mut by_service: BTreeMap<ServiceKey, Vec<Arc<ContainerRecord>>> = BTreeMap::new();
    for container in containers.iter().filter_map(|id| store.state.container(*id)) {
        if container.state.has_ended() && container.one_off.is_none() {
            by_service.entry(container.service.clone()).or_default().push(Arc::clone(container));
        }
    }

    for (key, deleted) in by_service {
        // The slot of a scheduled run is its time.
        let finished = deleted.iter().filter(|it| store.projects.is_job_finished(it, &store.state));
        let last_run = finished.filter_map(|it| ScheduledTime::from_slot(it.slot)).max();

        let outcome = Outcome::of(store, &key, now);
        let (completed, others): (Vec<Slot>, Vec<Slot>) =
            deleted.iter().map(|it| it.slot).partition(|slot| outcome.completed.contains(slot));
        store.update_service_status(&key, now, |record| {
            record.cron_start_time =
                record.cron_start_time.map(|after| last_run.map_or(after, |time| time.max(after)));
            record.completed_job_slots.extend(completed);
            if outcome.has_failed && !others.is_empty() {
                record.desired_state = DesiredState::Stop;
            }
        });
    }
}
