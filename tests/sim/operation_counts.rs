//! Checks that no more containers are created and stopped than there were reasons for.
//!
//! For each request of a user, a replica changes at most once, and once back if the change fails. Each failure causes
//! one retry. So the numbers of requests, disruptions and failures limit the number of created containers. Two nodes
//! that undo each other's work soon exceed this limit.

use std::collections::BTreeMap;

use fizz_model::ProjectName;
use fizz_testing::{Micros, SECOND};

use crate::simulation::Simulation;

/// The operations since all services were last healthy, and the reasons for them.
#[derive(Default)]
pub(crate) struct OperationCounts {
    projects: BTreeMap<ProjectName, ProjectCounts>,
    /// The number of events that affect all deployments, such as a node that joins, leaves, dies or changes its
    /// availability.
    disruptions: u64,
    /// When the counters were last reset.
    since: Micros,
}

/// The operations for one deployment, and the reasons for them.
#[derive(Default)]
pub(crate) struct ProjectCounts {
    created: u64,
    stopped: u64,
    /// The number of requests of users.
    requests: u64,
    /// The number of containers that exited by themselves, could not be created or started, or failed their liveness
    /// check.
    failures: u64,
    /// The maximum number of replicas at any time.
    replicas_max: u64,
    /// Whether a replica was unplaced.
    has_unplaced: bool,
}

impl OperationCounts {
    /// The counters of a project.
    fn project(&mut self, project: &ProjectName) -> &mut ProjectCounts {
        if !self.projects.contains_key(project) {
            self.projects.insert(project.clone(), ProjectCounts::default());
        }
        self.projects.entry(project.clone()).or_default()
    }

    pub(crate) fn count_created(&mut self, project: &ProjectName) {
        self.project(project).created += 1;
    }

    pub(crate) fn count_stopped(&mut self, project: &ProjectName) {
        self.project(project).stopped += 1;
    }

    pub(crate) fn count_failure(&mut self, project: &ProjectName) {
        self.project(project).failures += 1;
    }

    pub(crate) fn count_disruption(&mut self) {
        self.disruptions += 1;
    }
}

impl Simulation {
    /// Counts a request of a user for a deployment.
    pub(crate) fn count_request(&mut self, stack_index: usize) {
        self.update_replicas_max(stack_index).requests += 1;
    }

    /// Updates the maximum number of replicas of a deployment from its current definition.
    pub(crate) fn update_replicas_max(&mut self, stack_index: usize) -> &mut ProjectCounts {
        let machines = self.machines.len();
        let workload = self.workload();
        let stack = &workload.stacks[stack_index];
        let project_counts = workload.operation_counts.project(&stack.name);
        project_counts.replicas_max =
            project_counts.replicas_max.max(stack.containers_max(machines));
        project_counts
    }

    /// Checks the operations that it took until all services were healthy, and resets the counters.
    pub(crate) fn check_operation_counts(&mut self) {
        let machines = self.machines.len();
        let now = self.queue.now;
        // Deployments that still fail keep their reasons, as the operations for them follow later.
        let (failing, unplaced) = (self.failing_projects(), self.projects_with_unplaced_replicas());
        let Some(workload) = &mut self.workload else { return };
        let mut counts = std::mem::take(&mut workload.operation_counts);
        workload.operation_counts.since = now;
        let minutes = 1 + (now - counts.since) / (60 * SECOND);
        let all_reasons: u64 =
            counts.projects.values().map(|project| project.requests + project.failures).sum();
        let mut percent_max = 0;
        for stack in &workload.stacks {
            let replicas = stack.containers_max(machines);
            let Some(project_counts) = counts.projects.get(&stack.name) else { continue };
            let scheduled_runs = if stack.settings.kind == crate::stacks::ServiceKind::Scheduled {
                minutes
            } else {
                0
            };
            let freed_capacity = if project_counts.has_unplaced { all_reasons } else { 0 };
            let reasons =
                project_counts.requests + counts.disruptions + scheduled_runs + freed_capacity;
            // Each replica changes once for each reason, and once back.
            let replaced = 2 * replicas.max(project_counts.replicas_max) * reasons;
            let created_max = replaced + project_counts.failures;
            // The earlier containers and the created ones stop once each. Those with a failed liveness check stop once
            // more.
            let stopped_max = replaced + project_counts.created + project_counts.failures;
            if created_max < project_counts.created || stopped_max < project_counts.stopped {
                let message = format!(
                    "{}: {} containers created and {} stopped, for {} requests, {} disruptions, {} failures and {replicas} replicas",
                    stack.name,
                    project_counts.created,
                    project_counts.stopped,
                    project_counts.requests,
                    counts.disruptions,
                    project_counts.failures
                );
                self.failure.get_or_insert(message);
                return;
            }
            percent_max = percent_max
                .max((100 * project_counts.created).checked_div(created_max).unwrap_or_default());
        }
        let projects = std::mem::take(&mut counts.projects).into_iter();
        let projects = projects.filter(|(name, _)| failing.contains(name));
        let projects = projects.map(|(name, project_counts)| {
            (
                name,
                ProjectCounts {
                    requests: project_counts.requests + counts.disruptions,
                    ..project_counts
                },
            )
        });
        workload.operation_counts.projects = projects.collect();
        for name in unplaced {
            workload.operation_counts.project(&name).has_unplaced = true;
        }
        self.log_message(|| format!("all services are healthy: at most {percent_max} % of the allowed containers were created"));
    }
}
