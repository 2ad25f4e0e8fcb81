//! The problems of nodes.

use fizz_cluster::state::Availability;
use fizz_doctor::Severity;
use fizz_model::CLOCK_ERROR_MAX;
use fizz_node::{NodeView, RuntimeStatus, UpgradeBlocker, UpgradeStep};
use fizz_wire::AlertKind;

use crate::{Condition, LocalFacts};

pub(super) fn dead_nodes(view: &NodeView) -> Vec<Condition> {
    let dead = view.state.members().filter(|(id, _)| view.is_dead(*id));
    dead.map(|(id, record)| {
        let name = &record.name;
        let mut containers = view.state.containers().filter(|container| container.node == id);
        let is_drained = record.settings.availability == Availability::Draining
            && !containers.any(|container| container.state.is_up());
        Condition::new(
            AlertKind::NodeDown,
            format!("node:{name}"),
            "reachability",
            format!("node {name} is dead"),
        )
        .critical_if(!is_drained)
        .because(
            "it does not answer probes: its machine, its network or its daemon is down",
            format!("start it again; if it is gone for good, run `fizz node rm {name}`"),
        )
    })
    .collect()
}

pub(super) fn failed_upgrade(view: &NodeView) -> Option<Condition> {
    let UpgradeStep::Blocked(UpgradeBlocker::Failed(node, why)) =
        view.upgrade_step(view.state.upgrade()?)
    else {
        return None;
    };
    let name = view.name_of(node);
    let title = format!("the upgrade failed on node {name}, which was rolled back");
    let hint =
        "`fizz cluster upgrade resume` tries again, and `fizz cluster upgrade abort` ends it";
    Some(
        Condition::new(AlertKind::UpgradeFailed, format!("node:{name}"), "upgrade", title)
            .because(&*why, hint),
    )
}

/// The problems of this node that other nodes can't see.
pub(super) fn own_problems(view: &NodeView, facts: &LocalFacts) -> Vec<Condition> {
    let name = view.name_of(view.me);
    let problem = |kind, topic: &str, title: &str| Condition {
        observer: Some(view.me),
        ..Condition::new(kind, format!("node:{name}"), topic, format!("node {name}: {title}"))
    };
    let doctor = format!("fizz doctor --node {name}");
    let mut all = Vec::new();
    if let RuntimeStatus::Down(why) = &view.runtime {
        let down =
            problem(AlertKind::RuntimeDown, "runtime", "the container runtime does not respond");
        all.push(down.critical_if(true).because(&**why, &doctor));
    }
    for disk in &facts.disks {
        let Some(finding) = disk.problem() else { continue };
        let full = problem(AlertKind::DiskFull, &format!("disk {}", disk.path), &finding.fault);
        all.push(
            full.critical_if(finding.severity == Severity::Failed).because(finding.seen, &doctor),
        );
    }
    let clock_error = view.cluster.as_ref().and_then(|cluster| cluster.clock_error_ms);
    if let Some(error) = clock_error.filter(|error| CLOCK_ERROR_MAX.0 < error.unsigned_abs()) {
        let cause =
            format!("it differs from the other nodes by {error} ms, so the node refuses changes");
        all.push(
            problem(AlertKind::ClockWrong, "clock", "the clock is wrong").because(cause, &doctor),
        );
    }
    if view.lock_keys.is_locked() {
        let cause =
            "containers with secrets can't start there, and the node can't send notifications";
        let locked = problem(AlertKind::SecretsLocked, "secrets", "secrets are locked");
        all.push(locked.critical_if(true).because(cause, "fizz secret unlock"));
    }
    if let Some((cause, hint)) = &facts.history_problem {
        all.push(
            problem(AlertKind::HistoryFailing, "history", "the history is incomplete")
                .because(cause, hint),
        );
    }
    all
}
