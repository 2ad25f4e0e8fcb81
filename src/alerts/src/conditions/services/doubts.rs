//! What speaks against a service although it may have converged: the part of its verdict that `fizz up --wait` needs.
//!
//! It leaves out what a deployment can't change, such as an earlier rollout that has failed, and what only one node sees.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{
    ContainerState, Millis, ProjectName, ServiceName, WallTime, spec::DependencyCondition,
};
use fizz_node::{NodeView, UNHEALTHY_TIME_MAX};
use fizz_wire::Doubt;

use super::{ClusterIndex, Service};
use crate::{Condition, assessment::Verdict};

/// Many programs exit until their database is up. This covers eight restarts.
const CRASHING_TIME_MAX: Millis = Millis::from_secs(30);

/// The doubts about the services of a project that should run, by their names.
#[must_use]
pub fn doubts(view: &NodeView, project: &ProjectName, now: WallTime) -> BTreeMap<String, Doubt> {
    let now = view.shared_time(now);
    let services = || view.state.services_of(project);
    let containers = services().flat_map(|(key, _)| view.state.containers_of(key));
    let index = ClusterIndex::with_containers(view, containers);

    let specs = view.projects.get(project).into_iter().flat_map(|it| it.services.values());
    let awaited: BTreeSet<&ServiceName> = specs
        .flat_map(|spec| &spec.depends_on)
        .filter(|(_, dependency)| dependency.condition == DependencyCondition::Completed)
        .map(|(name, _)| name)
        .collect();

    let mut doubts = BTreeMap::new();
    for (key, record) in services() {
        let service = Service::new(view, &index, key, record, now);
        let is_scheduled = service.spec.is_some_and(|spec| spec.x_fizz.cron.is_some());
        let doubt = if !service.should_run() || is_scheduled || view.is_retiring(key) {
            None
        } else if service.is_job() || awaited.contains(&key.service) {
            service.unfinished_run()
        } else {
            service.doubt_about_replicas()
        };
        doubts.extend(doubt.map(|doubt| (key.service.to_string(), doubt)));
    }
    doubts
}

impl Service<'_> {
    /// A run may take as long as it needs. One that has failed for good makes its service stuck.
    fn unfinished_run(&self) -> Option<Doubt> {
        let run = self.live.iter().find(|run| run.state.is_up())?;
        let cause = format!("{} has not ended yet", self.name_and_node(run));
        Some(Doubt { cause, wait_ms: None })
    }

    fn doubt_about_replicas(&self) -> Option<Doubt> {
        let doubt = |problem: Condition, limit: Millis| Doubt {
            cause: problem.alert.cause,
            wait_ms: Some(limit.0),
        };
        if let Some(problem) = self.failing_replicas() {
            let is_unhealthy = self.live.iter().any(|it| it.state == ContainerState::Unhealthy);
            let limit = if is_unhealthy { UNHEALTHY_TIME_MAX } else { CRASHING_TIME_MAX };
            return Some(doubt(problem, limit));
        }
        if let Some(problem) = self.exited_replicas(self.spec?) {
            return Some(doubt(problem, Millis(0)));
        }
        match self.unproven_replicas()? {
            Verdict::Changing(_, Some(deadline)) => Some(doubt(deadline.overdue, deadline.limit)),
            Verdict::Changing(_, None)
            | Verdict::Ok
            | Verdict::Stopped(_)
            | Verdict::Problem(_) => None,
        }
    }
}
