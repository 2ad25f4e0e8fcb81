//! The guarantees of singletons, jobs and scheduled services.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::ContainerRecord;
use fizz_model::{
    ContainerId, ContainerState, NodeId, ProjectName, RuntimeState, ScheduledTime, ServiceKey,
    Slot, TemplateHash,
};
use fizz_node::Effect;
use fizz_testing::{Micros, SECOND};

use crate::{simulation::Simulation, slow_runtime::TASK, stacks::ServiceKind};

/// How long after its tick a scheduled run must have completed, unless there are faults.
const RUN_MAX: Micros = 20 * SECOND;

/// The observed runs of singletons and jobs.
#[derive(Default)]
pub(crate) struct Guarantees {
    /// The machine on which each singleton replica ran last.
    last_machines: BTreeMap<(ProjectName, Slot), usize>,
    /// The containers that have completed each replica of a job.
    completed: BTreeMap<JobReplica, BTreeSet<ContainerId>>,
    /// The containers whose last run has completed.
    completed_containers: BTreeSet<ContainerId>,
    /// The replicas that have ended, and that no user has asked to run again.
    pub(crate) ended: BTreeSet<(ServiceKey, Slot)>,
    pub(crate) starts: crate::runs_once::Starts,
    /// The tick after which each scheduled service must run.
    pub(crate) scheduled_since: BTreeMap<ProjectName, ScheduledTime>,
}

/// A replica of a job: project, slot, node if the job runs on each node, and template.
type JobReplica = (ProjectName, Slot, Option<NodeId>, TemplateHash);

impl Guarantees {
    pub(crate) fn has_completed_containers(&self) -> bool {
        !self.completed_containers.is_empty()
    }

    /// Forgets the completed replicas of a project, because they may run again after a change.
    pub(crate) fn reset_project(&mut self, project: &ProjectName) {
        self.completed.retain(|replica, _| replica.0 != *project);
    }
}

impl Simulation {
    /// The kind of a service.
    pub(crate) fn kind_of(&self, key: &ServiceKey) -> ServiceKind {
        let workload = self.workload.as_ref();
        let stack =
            workload.and_then(|workload| workload.stacks.iter().find(|stack| stack.key() == *key));
        stack.map_or(ServiceKind::Replicated, |stack| stack.settings.kind)
    }

    /// Records that a container has started. A singleton must not run twice, and what has ended must stay ended.
    pub(crate) fn record_start(&mut self, index: usize, container: ContainerId) {
        let containers = self.machines[index].containers.values();
        let Some(started) = containers.into_iter().find(|observed| observed.container == container)
        else {
            return;
        };
        let key = ServiceKey { project: started.project.clone(), service: started.service.clone() };
        let (slot, name) = (started.slot, started.name.clone());
        let replica = (key.clone(), slot);
        if self.workload.as_ref().is_some_and(|it| it.guarantees.ended.contains(&replica)) {
            return self
                .fail(format!("{name} runs again on n{index}, and no command asked for it"));
        }
        if self.kind_of(&key) != ServiceKind::Singleton {
            return;
        }
        let running = self.machines.iter().flat_map(|machine| {
            let same_replica = machine.containers.values().filter(|container| {
                let is_running = matches!(container.state, RuntimeState::Running { .. });
                is_running
                    && container.project == key.project
                    && container.service == key.service
                    && container.slot == slot
            });
            same_replica.map(|_| machine.index)
        });
        let running: Vec<usize> = running.collect();
        let workload = self.workload();
        let last_machine = workload.guarantees.last_machines.insert((key.project, slot), index);
        let is_protected = workload.singletons_protected;
        self.counters.count("singletons started");
        if last_machine.is_some_and(|machine| machine != index) {
            self.counters.count("singletons moved");
        }
        if is_protected && 1 < running.len() {
            self.fail(format!("{name} must never run twice, and does on {running:?}"));
        }
    }

    /// Checks the effects that a node has just returned: a completed job of a superseded version never starts.
    pub(crate) fn check_starts(&mut self, index: usize, effects: &[Effect]) {
        let (Some(run), Some(workload)) = (&self.machines[index].run, &self.workload) else {
            return;
        };
        let repeated = effects.iter().find_map(|effect| {
            let (Effect::Start(launch) | Effect::Launch(launch)) = effect else { return None };
            let service = run.node.state().services().get(&launch.service)?;
            let is_repeated = !launch.no_start
                && launch.spec.image.contains(TASK)
                && launch.template_hash != service.template.hash
                && workload.guarantees.completed_containers.contains(&launch.container);
            is_repeated.then(|| launch.name.clone())
        });
        if let Some(name) = repeated {
            self.fail(format!("{name} had completed, and starts again in a superseded version"));
        }
    }

    /// Records that a node has written a container's record. A job must not complete twice.
    pub(crate) fn record_completion(&mut self, container: &ContainerRecord) {
        let kind = self.kind_of(&container.service);
        if container.liveness_failed {
            self.counters.count("containers with failed liveness checks");
        }
        let completed_containers = &mut self.workload().guarantees.completed_containers;
        if has_completed(container) && !container.is_withdrawn() {
            completed_containers.insert(container.id);
        } else {
            completed_containers.remove(&container.id);
        }
        if !kind.is_job() || !has_completed(container) {
            return;
        }
        let project = container.service.project.clone();
        let node = kind.is_global().then_some(container.node);
        let workload = self.workload();
        let replica = (project, container.slot, node, container.template_hash);
        let completed = workload.guarantees.completed.entry(replica).or_default();
        if !completed.insert(container.id) {
            return;
        }
        let has_repeated = workload.is_fault_free && 1 < completed.len();
        self.counters.count(match kind {
            ServiceKind::Scheduled => "scheduled runs completed",
            ServiceKind::GlobalJob => "jobs completed on each node",
            ServiceKind::Job
            | ServiceKind::Replicated
            | ServiceKind::Global
            | ServiceKind::Singleton => "jobs completed",
        });
        if has_repeated {
            self.fail(format!("{} had completed, and ran again", container.name));
        }
    }

    /// From now on all scheduled services must run each minute.
    pub(crate) fn start_tick_checks(&mut self) {
        let tick = ScheduledTime::from_time(self.machines[0].now(self.queue.now).wall);
        let workload = self.workload();
        let scheduled =
            workload.stacks.iter().filter(|stack| stack.settings.kind == ServiceKind::Scheduled);
        workload.guarantees.scheduled_since =
            scheduled.map(|stack| (stack.name.clone(), tick)).collect();
    }

    /// Checks that each tick has run, as there were no faults and nodes were available.
    pub(crate) fn check_ticks(&mut self) {
        let end = self.machines[0].now(self.queue.now.saturating_sub(RUN_MAX)).wall;
        let end = ScheduledTime::from_time(end);
        let Some(workload) = &self.workload else { return };
        let guarantees = &workload.guarantees;
        let has_run = |project: &ProjectName, tick: ScheduledTime| {
            guarantees
                .completed
                .keys()
                .any(|replica| replica.0 == *project && replica.1 == tick.slot())
        };
        for (project, since) in &guarantees.scheduled_since {
            let missing =
                (since.0 + 1..=end.0).find(|minute| !has_run(project, ScheduledTime(*minute)));
            if let Some(tick) = missing {
                return self.fail(format!("{project} did not run at {tick}"));
            }
        }
    }
}

/// Whether a container of a job has completed.
pub(crate) fn has_completed(container: &ContainerRecord) -> bool {
    container.state == ContainerState::Stopped
        && container.exit_code == Some(0)
        && !container.stopped_on_request
}
