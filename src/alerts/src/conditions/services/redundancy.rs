//! Services whose replicas all run on one node. They work, so their redundancy is a subject of its own.

use fizz_node::Spreading;
use fizz_wire::AlertKind;

use super::Service;
use crate::{
    Condition, SubjectPrefix,
    assessment::{Assessment, Deadline, Verdict},
    condition::{COPY_TIME_MAX, STEP_TIME_MAX},
};

impl Service<'_> {
    pub(super) fn assess_redundancy(&self, assessment: &mut Assessment) {
        let Some(spreading) = self.view.services_on_one_node.get(self.key) else { return };
        // The problem of its group says more.
        if self.spec.is_some_and(|spec| spec.x_fizz.group.is_some()) {
            return;
        }
        // The node's survey is some seconds old.
        let [first, others @ ..] = self.live.as_slice() else { return };
        if others.is_empty() || others.iter().any(|it| it.node != first.node) {
            return;
        }
        let subject = SubjectPrefix::Redundancy.subject(self.key);
        let node = self.view.name_of(first.node);
        let cause = format!("all {} replicas run on {node}", self.live.len());
        let title = format!("{} depends on one node", self.key);
        let problem = Condition::new(AlertKind::ReplicasOnOneNode, subject.clone(), "nodes", title)
            .in_project(&self.key.project)
            .because(format!("{cause}, although another node could run some"), "fizz rebalance");
        let verdict = match spreading {
            Spreading::Automatic => Verdict::changing(
                format!(
                    "{cause}; they spread out once all nodes have been stable for five minutes"
                ),
                Deadline { limit: COPY_TIME_MAX, progress: <_>::default(), overdue: problem },
            ),
            // Whoever has just added a node has time to rebalance before anybody is notified.
            Spreading::Manual => Condition { pending_time: STEP_TIME_MAX, ..problem }.into(),
        };
        assessment.redundancy(subject, &self.key.project, verdict);
    }
}
