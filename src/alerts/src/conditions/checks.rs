//! The checks of `fizz doctor` that fail on this node, and that have no kind of alert of their own.

use std::collections::BTreeMap;

use fizz_doctor::Failure;
use fizz_node::NodeView;
use fizz_wire::{AlertKind, CheckName};

use crate::{Condition, SubjectPrefix};

/// The failures without those that concern a member that is down or gone, as its own state explains them.
pub(super) fn problems(view: &NodeView, failures: &[Failure]) -> Vec<Condition> {
    let current = failures
        .iter()
        .filter(|failure| failure.peer.as_ref().is_none_or(|peer| is_reachable_member(view, peer)));
    by_check_and_node(&view.name_of(view.me), current)
}

fn is_reachable_member(view: &NodeView, name: &str) -> bool {
    let mut members = view.state.members();
    members.any(|(id, node)| node.name.as_str() == name && view.unreachable_state(id).is_none())
}

/// One problem for each check and each node that is at fault. All nodes give it the same id, so that it is shown once.
fn by_check_and_node<'a>(me: &str, failures: impl Iterator<Item = &'a Failure>) -> Vec<Condition> {
    let failures: Vec<&Failure> = failures.collect();
    let mut groups: BTreeMap<(&str, &str), Vec<&Failure>> = BTreeMap::new();
    for &failure in &failures {
        // If a check fails with several members, the fault is probably here.
        let fails_with_others = failures.iter().any(|other| {
            other.check == failure.check && other.peer.is_some() && other.peer != failure.peer
        });
        let node = match &failure.peer {
            Some(peer) if !fails_with_others => peer.as_str(),
            Some(_) | None => me,
        };
        groups.entry((node, failure.check)).or_default().push(failure);
    }
    groups.into_iter().filter_map(|((node, _), failures)| problem(me, node, &failures)).collect()
}

fn problem(me: &str, node: &str, failures: &[&Failure]) -> Option<Condition> {
    let (Failure { check, peer, finding }, others) = failures.split_first()?;
    let mut causes = vec![finding.seen.as_str(), finding.why.as_str()];
    causes.extend(others.iter().map(|other| other.finding.fault.as_str()));
    causes.retain(|cause| !cause.is_empty());
    let title = format!("node {me}: {}", finding.fault);
    let topic = format!("check {check}");
    let is_disconnected = peer.is_some() && CheckName::from(*check) == CheckName::Udp;
    let condition =
        Condition::new(AlertKind::CheckFailed, SubjectPrefix::Node.subject(node), &topic, title)
            .critical_if(is_disconnected)
            .because(causes.join("; "), format!("fizz doctor --node {me}"));
    Some(condition)
}

#[cfg(test)]
mod tests {
    use fizz_doctor::{Finding, Severity};
    use fizz_wire::{Alert, AlertSeverity};

    use super::*;

    fn failure(check: &'static str, peer: Option<&str>, fault: &str) -> Failure {
        let finding = Finding {
            severity: Severity::Failed,
            fault: fault.to_owned(),
            seen: "seen".to_owned(),
            why: String::new(),
            cure: vec![],
        };
        Failure { check, peer: peer.map(str::to_owned), finding }
    }

    fn only_alert(me: &str, failures: &[Failure]) -> Alert {
        let [condition] = by_check_and_node(me, failures.iter()).try_into().unwrap();
        condition.alert
    }

    #[test]
    fn all_nodes_report_a_node_that_is_cut_off_as_the_same_problem() {
        let on_a = only_alert("a", &[failure("udp", Some("b"), "b is unreachable")]);
        let both = ["a", "c"].map(|it| failure("udp", Some(it), &format!("{it} is unreachable")));
        let on_b = only_alert("b", &both);
        assert_eq!([on_a.id, on_b.id], ["node:b check udp"; 2]);
        assert_eq!(on_a.title, "node a: b is unreachable");
        assert_eq!(on_a.severity, AlertSeverity::Critical);
        assert_eq!(on_b.cause, "seen; c is unreachable");
    }

    #[test]
    fn the_failures_of_one_check_are_one_warning() {
        let routes = [failure("range", None, "a route"), failure("range", None, "an address")];
        let alert = only_alert("a", &routes);
        assert_eq!(alert.id, "node:a check range");
        assert_eq!(alert.severity, AlertSeverity::Warning);
        assert_eq!(alert.hint, "fizz doctor --node a");

        let checks = [failure("range", None, "a route"), failure("dns", None, "a loop")];
        assert_eq!(by_check_and_node("a", checks.iter()).len(), 2);
    }
}
