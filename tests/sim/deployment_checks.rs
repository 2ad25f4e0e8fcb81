//! Checks that deployments are atomic: each node has seen all writes of a deployment, or none.

use std::collections::BTreeSet;

use fizz_cluster::state::{Change, ClusterState, Dot, Write};
use fizz_model::ProjectName;

use crate::simulation::Simulation;

/// The writes of all deployments.
#[derive(Default)]
pub(crate) struct DeploymentChecks {
    deployments: Vec<Deployment>,
}

struct Deployment {
    project: ProjectName,
    writes: BTreeSet<Dot>,
}

/// The project that a write belongs to, if it may be part of a deployment.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "no other kind of record is part of a deployment"
)]
fn project_of(change: &Change) -> Option<&ProjectName> {
    match change {
        Change::Deployment(name, _) => Some(name),
        Change::Secret(path, _) => path.project(),
        Change::Service(key, _) => Some(&key.project),
        Change::Revision(key, _) => Some(&key.project),
        _ => None,
    }
}

impl DeploymentChecks {
    /// Records the writes with which a node has answered a deploy request. The deployment ends with the record of its
    /// revision.
    pub(crate) fn record(&mut self, writes: &[Write]) {
        let Some(last) =
            writes.iter().position(|write| matches!(write.change, Change::Revision(_, Some(_))))
        else {
            return;
        };
        let Some(project) = project_of(&writes[last].change) else { return };
        let writes =
            writes[..=last].iter().filter(|write| project_of(&write.change) == Some(project));
        let writes = writes.map(|write| write.dot).collect();
        self.deployments.push(Deployment { project: project.clone(), writes });
    }

    /// Forgets the deployments that were not durable when their writer crashed. No node has them, and the writer reuses
    /// their sequence numbers.
    pub(crate) fn forget(&mut self, writer: &ClusterState) {
        let is_lost = |dot: &Dot| dot.writer == writer.writer_id() && !writer.has_seen(*dot);
        self.deployments.retain(|deployment| !deployment.writes.iter().any(is_lost));
    }
}

impl Simulation {
    /// Checks that a node has not applied only a part of a deployment.
    pub(crate) fn check_atomicity(&mut self, index: usize) {
        let Some(run) = &self.machines[index].run else { return };
        let state = run.node.state().clone();
        let partial = self.deployments.deployments.iter().find_map(|deployment| {
            let seen = deployment.writes.iter().filter(|dot| state.has_seen(**dot)).count();
            let is_lost = deployment
                .writes
                .iter()
                .any(|dot| self.history.lossy_writers.contains(&dot.writer));
            (0 < seen && seen < deployment.writes.len() && !is_lost).then(|| {
                format!("{seen} of {} writes of {}", deployment.writes.len(), deployment.project)
            })
        });
        // A node that was set back acts on nothing until it has joined again, and only then counts superseded writes as seen.
        let is_ready = || run.node.view().cluster.as_ref().is_none_or(|cluster| cluster.ready);
        if let Some(partial) = partial.filter(|_| is_ready()) {
            self.fail(format!("n{index} has applied only {partial}"));
        }
        self.counters.add("deployment checks", self.deployments.deployments.len() as u64);
    }
}
