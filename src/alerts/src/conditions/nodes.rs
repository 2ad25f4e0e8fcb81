//! The states of nodes.

use std::collections::BTreeSet;

use fizz_cluster::{
    gossip::LAG_MAX,
    state::{Availability, ContainerRecord},
};
use fizz_doctor::{Severity, stall_finding};
use fizz_model::{CLOCK_ERROR_MAX, Millis, NodeId, ServiceKey, WallTime};
use fizz_node::{
    NodeView, RuntimeStatus, UpgradeBlocker, UpgradeStep, reboot::RebootState, sources::parent_of,
};
use fizz_wire::{AddedAlertKind, AlertKind};

use crate::{
    Assessment, Condition, Evidence, LocalFacts, SubjectPrefix,
    assessment::{Deadline, Verdict},
    condition::{COPY_TIME_MAX, STEP_TIME_MAX},
};

/// How long a drain may seem blocked, as until the move of its data begins.
const BLOCKED_TIME_MAX: Millis = Millis::from_secs(5);

/// How long a node may take to upgrade, or for the next container to leave it.
const MAINTENANCE_TIME_MAX: Millis = Millis::from_secs(3_600);

/// `moving` has the services whose data is being moved.
pub(super) fn assess(
    view: &NodeView,
    moving: &BTreeSet<&ServiceKey>,
    now: WallTime,
    assessment: &mut Assessment,
) {
    let upgrade_step = view.state.upgrade().map(|upgrade| view.upgrade_step(upgrade));
    for (id, record) in view.state.members() {
        let node = Member { view, id, name: record.name.as_str() };
        let is_draining = record.settings.availability == Availability::Draining;
        // A reboot has deadlines of its own, and its failure is a problem.
        let verdict = if view.is_rebooting(id, now) {
            Verdict::Changing("it is being rebooted".to_owned(), None)
        } else if view.is_dead(id) {
            node.dead().critical_if(!is_draining || !node.running().is_empty()).into()
        } else if upgrade_step == Some(UpgradeStep::Node(id)) {
            node.upgrading()
        } else if view.unreachable_state(id).is_some() {
            let deadline =
                Deadline { limit: STEP_TIME_MAX, progress: <_>::default(), overdue: node.dead() };
            Verdict::changing("it does not answer probes".to_owned(), deadline)
        } else if let Some(summary) = node.reboot_summary() {
            Verdict::Changing(summary, None)
        } else if is_draining {
            node.draining(moving)
        } else if let Err(too_old) = record.check_floor() {
            let problem = node.problem(AddedAlertKind::NodeTooOld, "release", "must be upgraded");
            problem.because(too_old.cause(), too_old.way_to_upgrade()).into()
        } else {
            Verdict::Ok
        };
        assessment.node(SubjectPrefix::Node.subject(node.name), verdict);
    }
}

struct Member<'a> {
    view: &'a NodeView,
    id: NodeId,
    name: &'a str,
}

impl Member<'_> {
    fn problem(&self, kind: impl Into<AlertKind>, topic: &str, title: &str) -> Condition {
        Condition::new(
            kind,
            SubjectPrefix::Node.subject(self.name),
            topic,
            format!("node {} {title}", self.name),
        )
    }

    fn running(&self) -> Vec<&ContainerRecord> {
        let own = self.view.state.containers_on(self.id);
        own.filter(|it| it.state.is_up()).map(AsRef::as_ref).collect()
    }

    fn dead(&self) -> Condition {
        let dead = self.problem(AlertKind::NodeDown, "reachability", "is dead");
        let removal = format!("if it is gone for good, run `fizz node rm {}`", self.name);
        if !self.view.alive_peers().is_empty() {
            let cause = "it does not answer probes, and the cause is unknown: its machine, its disk, its network or its \
                         daemon may have failed";
            return dead.because(cause, format!("start it again; {removal}"));
        }
        let me = self.view.name_of(self.view.me);
        dead.because(
            format!("it does not answer probes, and the cause is unknown: no node answers {me}, so {me} itself may be cut off"),
            format!(
                "if it is down, start it again; if the other nodes were replaced while {me} was offline, run `fizz join \
                 ADDRESS --token TOKEN` on {me}; {removal}"
            ),
        )
    }

    /// What it waits for before or after a reboot.
    fn reboot_summary(&self) -> Option<String> {
        let progress =
            self.view.state.node_reboots().get(&self.id).filter(|it| !it.stage.has_ended())?;
        Some(match progress.detail.as_str() {
            "" => "it is being rebooted".to_owned(),
            awaited => format!("its reboot waits for {awaited}"),
        })
    }

    fn upgrading(&self) -> Verdict {
        let overdue = self
            .problem(AlertKind::UpgradeFailed, "upgrade", "does not finish its upgrade")
            .because(
                format!("it has been its turn for {MAINTENANCE_TIME_MAX}"),
                "fizz cluster upgrade status",
            );
        let deadline = Deadline { limit: MAINTENANCE_TIME_MAX, progress: <_>::default(), overdue };
        Verdict::changing("it is being upgraded".to_owned(), deadline)
    }

    /// A drain is blocked once only containers are left that nothing will move.
    fn draining(&self, moving: &BTreeSet<&ServiceKey>) -> Verdict {
        let (running, previews): (Vec<_>, Vec<_>) = self
            .running()
            .into_iter()
            .partition(|it| parent_of(&self.view.state, &it.service.project).is_none());
        let Some(first) = running.first() else {
            let summary = "draining: only containers of previews are left";
            return if previews.is_empty() {
                Verdict::Ok
            } else {
                Verdict::Changing(summary.to_owned(), None)
            };
        };
        let is_moving = running.iter().any(|it| moving.contains(&it.service));
        let obstacles: Option<Vec<String>> = running.iter().map(|it| self.obstacle(it)).collect();
        let (limit, cause) = if is_moving {
            (COPY_TIME_MAX, "its data is still being moved".to_owned())
        } else if let Some(obstacles) = obstacles {
            (BLOCKED_TIME_MAX, obstacles.join("; "))
        } else {
            (MAINTENANCE_TIME_MAX, format!("{} has not left", first.name))
        };
        let hint = format!(
            "`fizz drain --stop {0}` stops what is left, and `fizz uncordon {0}` ends the drain",
            self.name
        );
        let overdue =
            self.problem(AlertKind::DrainBlocked, "drain", "can't be drained").because(cause, hint);
        let progress = (WallTime::default(), running.len());
        let left = match running.len() {
            1 => "1 container is left".to_owned(),
            count => format!("{count} containers are left"),
        };
        Verdict::changing(format!("draining: {left}"), Deadline { limit, progress, overdue })
    }

    /// Why a container will not leave by itself. Runs of jobs and of `fizz run` end.
    fn obstacle(&self, container: &ContainerRecord) -> Option<String> {
        let key = &container.service;
        let spec = self.view.projects.get(&key.project)?.services.get(&key.service)?;
        if container.one_off.is_some() || spec.deploy.mode.is_job() || container.is_terminating() {
            return None;
        }
        let stays = self.view.ready.contains(key).then_some("no other node can run it");
        let reason = self.view.stuck.get(key).map(AsRef::as_ref).or(stays)?;
        Some(format!("{key} can't leave: {reason}"))
    }
}

/// The members that answer probes, but lack changes. Each node sees that for itself.
pub(super) fn lagging(view: &NodeView) -> impl Iterator<Item = Condition> {
    let reachable =
        view.lagging_members.iter().filter(|(id, _)| view.unreachable_state(**id).is_none());
    reachable.map(|(id, ahead)| {
        let name = view.name_of(*id);
        let cause = format!(
            "it answers probes, but has lacked changes of node {} for more than {LAG_MAX}; the cause is unknown",
            view.name_of(*ahead)
        );
        Member { view, id: *id, name: &name }
            .problem(AddedAlertKind::NodeBehind, "state", "does not get the cluster's changes")
            .critical_if(true)
            .because(cause, format!("fizz doctor --node {name}"))
    })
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
        Condition::new(
            AlertKind::UpgradeFailed,
            SubjectPrefix::Node.subject(name),
            "upgrade",
            title,
        )
        .because(&*why, hint),
    )
}

pub(super) fn failed_reboot(view: &NodeView, now: WallTime) -> Option<Condition> {
    let RebootState::Failed(node, why) = view.reboot_state(view.state.reboot()?, now) else {
        return None;
    };
    let name = view.name_of(node);
    let title = format!("the reboot has stopped at node {name}");
    let hint = "run `fizz node reboot` again with the remaining nodes, or end it with `fizz node reboot --abort`";
    Some(
        Condition::new(AlertKind::RebootFailed, SubjectPrefix::Node.subject(name), "reboot", title)
            .because(why, hint),
    )
}

/// The problems of this node that other nodes can't see.
pub(super) fn own_problems(
    view: &NodeView,
    facts: &LocalFacts,
    evidence: &Evidence,
) -> Vec<Condition> {
    let name = view.name_of(view.me);
    let problem = |kind: AlertKind, topic: &str, title: &str| {
        Condition::new(
            kind,
            SubjectPrefix::Node.subject(&name),
            topic,
            format!("node {name}: {title}"),
        )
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
    if let Some(finding) = evidence.disk_stall.map(stall_finding) {
        let stalled = problem(AddedAlertKind::DiskStalled.into(), "stall", &finding.fault);
        all.push(stalled.critical_if(true).because(finding.seen, &doctor));
    }
    let clock_error = view.cluster.as_ref().and_then(|cluster| cluster.clock_error_ms);
    if let Some(error) = clock_error.filter(|error| error.unsigned_abs() > CLOCK_ERROR_MAX.0) {
        let direction = if error < 0 { "behind" } else { "ahead of" };
        let unit = if error.unsigned_abs() < 60_000 { 1 } else { 1_000 };
        let offset = Millis((error.unsigned_abs() + unit / 2) / unit * unit);
        let cause =
            format!("it is {offset} {direction} the other nodes, so the node refuses changes");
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
    for (listener, cause) in &evidence.listeners {
        let title = format!("{listener} does not listen");
        all.push(problem(AlertKind::ListenerFailed, listener, &title).because(cause, &doctor));
    }
    for (name, state) in &evidence.tasks {
        let Some(finding) = state.problem(name) else { continue };
        let failed = problem(AlertKind::TaskFailed, &format!("task {name}"), &finding.fault);
        all.push(failed.because(finding.seen, &doctor));
    }
    if let Some((cause, hint)) = &facts.history_problem {
        all.push(
            problem(AlertKind::HistoryFailing, "history", "the history is incomplete")
                .because(cause, hint),
        );
    }
    all
}
