//! Groups whose members share a node or a zone. They work, so their redundancy is a subject of its own.

use fizz_node::NodeView;
use fizz_wire::AlertKind;

use crate::{Assessment, Condition, SubjectPrefix, condition::STEP_TIME_MAX};

pub(super) fn assess(view: &NodeView, assessment: &mut Assessment) {
    for group in view.groups.iter().filter(|group| group.missing < group.members) {
        let Some(fate) = &group.shared_fate else { continue };
        let name = format!("{}/{}", group.project, group.name);
        let subject = SubjectPrefix::Redundancy.subject(&name);
        let title = format!("one failure can take several members of the group {name}");
        let problem =
            Condition::new(AlertKind::ReplicasOnOneNode, subject.clone(), "members", title)
                .in_project(&group.project)
                .because(&fate.cause, &fate.hint);
        // Whoever has just deployed the group has time to separate its members before anybody is notified.
        let problem = Condition { pending_time: STEP_TIME_MAX, ..problem };
        assessment.redundancy(subject, &group.project, problem.into());
    }
}
