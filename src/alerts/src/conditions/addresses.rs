//! The states of floating addresses.

use fizz_model::Millis;
use fizz_node::{
    NodeView,
    floating::{Floating, FloatingState},
};
use fizz_wire::AlertKind;

use crate::{
    Assessment, Condition, SubjectPrefix,
    assessment::{Deadline, Verdict},
};

/// How long an address may be without a working holder. One with a job gets time to pull and run that.
const MOVE_TIME_MAX: Millis = Millis::from_secs(15);
const JOB_TIME_MAX: Millis = Millis::from_secs(120);

pub(super) fn assess(view: &NodeView, assessment: &mut Assessment) {
    for floating in view.all_floating() {
        let address = floating.address;
        let subject = SubjectPrefix::Address.subject(address);
        assessment.address(subject.clone(), verdict(view, &floating, &subject));
        assessment.problems(floating.unable_nodes().map(|(node, why)| {
            let name = view.name_of(node);
            let title = format!("node {name} can't hold the floating address {address}");
            Condition::new(AlertKind::AddressFailing, subject.clone(), &name, title)
                .because(why, format!("fix that on {name}; the node tries again by itself"))
        }));
    }
}

fn verdict(view: &NodeView, floating: &Floating<'_>, subject: &str) -> Verdict {
    let state = floating.state();
    let summary = state.describe(view);
    let problem = |title: &str, hint: &str| {
        let title = format!("the floating address {} {title}", floating.address);
        Condition::new(AlertKind::AddressFailing, subject.to_owned(), "holder", title)
            .critical_if(true)
            .because(summary.clone(), hint)
    };
    let changing = |limit, overdue| {
        let deadline = Deadline { limit, progress: (floating.record.created, 0), overdue };
        Verdict::changing(summary.clone(), deadline)
    };
    match state {
        FloatingState::Held => Verdict::Ok,
        FloatingState::Moving(_) => {
            let has_job = floating.record.on_move.is_some();
            let limit = if has_job { JOB_TIME_MAX } else { MOVE_TIME_MAX };
            changing(limit, problem("does not reach its new node", "fizz address ls"))
        }
        FloatingState::Unreachable(_) => {
            let hint = "restore the connection to that node, or turn it off so that another node takes over";
            changing(MOVE_TIME_MAX, problem("is on an unreachable node", hint))
        }
        FloatingState::NoCandidate => {
            let hint = "start a node in its network, or remove it with `fizz address rm`";
            changing(MOVE_TIME_MAX, problem("has no node", hint))
        }
        FloatingState::InUse(_) => {
            let hint = "give that machine another address, and exclude this one from DHCP";
            problem("is in use by another machine", hint).into()
        }
        FloatingState::JobFailed(_) => {
            problem("has a failing job", "fix the job with `fizz up`; Fizz keeps retrying it")
                .into()
        }
    }
}
