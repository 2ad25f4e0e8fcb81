//! Takes this node through the stages of its reboot.

use std::sync::Arc;

use fizz_cluster::state::{Availability, Change, NodeRebootRecord, RebootRecord, RebootStage};
use fizz_model::Millis;

use super::{RebootState, obstacles};
use crate::{BaseView, Now, RuntimeStatus, request::reboot::MachineReport, store::Store};

/// How long a node is back before it trusts the status. Until then its containers may not have failed yet.
const RECOVERY_TIME_MIN: Millis = Millis::from_secs(10);

/// How often the timeout is reset while data is moving.
const EXTENSION_INTERVAL: Millis = Millis::from_secs(15);

/// What follows a stage.
enum Next {
    /// The node waits for this, until the timeout.
    Wait(String),
    /// It waits for this, however long that takes.
    Extend(String),
    Enter(RebootStage),
    Fail(String),
}

/// Takes the next step, if it is this node's turn.
pub(super) fn step(store: &mut Store, view: &BaseView, report: MachineReport, now: Now) {
    let reboot = store.state.reboot().cloned();
    let own = store.state.node_reboots().get(&store.me).filter(|it| !it.stage.has_ended());
    let Some(mut progress) = own.map(|it| NodeRebootRecord::clone(it)) else {
        if let Some(reboot) = reboot {
            begin(store, view, &reboot, &report, now);
        }
        return;
    };
    let reboot = reboot.filter(|it| it.started == progress.reboot);
    let is_overdue = reboot.as_ref().is_some_and(|it| now.wall > progress.since + it.timeout);
    let next = match (next(store, view, &progress, &report, now), reboot) {
        (Next::Wait(what), Some(reboot)) if is_overdue => {
            Next::Fail(format!("it has waited {} for {what}", reboot.timeout))
        }
        // The other nodes may have called it failed already, so it must not continue, however well it is now.
        (Next::Enter(_) | Next::Extend(_), Some(reboot)) if is_overdue => {
            Next::Fail(format!("it took longer than {} to come back", reboot.timeout))
        }
        // Once the machine has been told to reboot, that can't be taken back.
        (next, Some(reboot)) if !reboot.is_aborted || progress.stage == RebootStage::Rebooting => {
            next
        }
        (_, Some(_) | None) => Next::Fail("the reboot was aborted".to_owned()),
    };
    let before = progress.stage;
    match next {
        Next::Wait(what) => progress.detail = what,
        Next::Extend(what) if now.wall > progress.since + EXTENSION_INTERVAL => {
            progress.detail = what;
            progress.since = now.wall;
        }
        Next::Extend(what) => progress.detail = what,
        Next::Enter(stage) => (progress.stage, progress.detail) = (stage, String::new()),
        Next::Fail(why) => (progress.stage, progress.detail) = (RebootStage::Failed, why),
    }
    if progress.stage != before {
        progress.since = now.wall;
        follow_stage(store, before, &mut progress, now);
    }
    if report.failure.is_none() {
        progress.boot = report.boot;
    }
    write(store, progress, now);
}

fn begin(
    store: &mut Store,
    view: &BaseView,
    reboot: &RebootRecord,
    report: &MachineReport,
    now: Now,
) {
    let RebootState::Turn(node, since) = view.reboot_state(reboot, now.wall) else { return };
    if node != store.me {
        return;
    }
    // A node that has missed its turn must not reboot days later.
    let (stage, detail) = if now.wall > since + reboot.timeout {
        (RebootStage::Failed, format!("it has not begun within {}", reboot.timeout))
    } else {
        (RebootStage::Checking, String::new())
    };
    let progress = NodeRebootRecord {
        reboot: reboot.started,
        stage,
        since: now.wall,
        detail,
        availability: availability(store),
        boot: report.boot.clone(),
    };
    write(store, progress, now);
}

fn next(
    store: &Store,
    view: &BaseView,
    progress: &NodeRebootRecord,
    report: &MachineReport,
    now: Now,
) -> Next {
    let unhealthy = || awaited_health(view, report);
    let then = |awaited: Option<String>, stage| awaited.map_or(Next::Enter(stage), Next::Wait);
    // A report of a failure may lack the id of the boot.
    if let Some(why) = &report.failure {
        return Next::Fail(why.clone());
    }
    if progress.stage.stops_containers() && progress.boot != report.boot {
        return Next::Enter(RebootStage::Recovering);
    }
    match progress.stage {
        RebootStage::Checking => then(unhealthy(), RebootStage::Draining),
        RebootStage::Draining | RebootStage::Stopping
            if store.cluster.is_joined() && availability(store) != Availability::Draining =>
        {
            Next::Fail("somebody has ended its drain".to_owned())
        }
        RebootStage::Draining | RebootStage::Stopping
            if let Some(moving) = obstacles::moving_data(store) =>
        {
            Next::Extend(moving)
        }
        RebootStage::Draining => {
            let awaited =
                obstacles::undrained(store, view, now).or_else(|| obstacles::missing_node(view));
            then(awaited, RebootStage::Stopping)
        }
        RebootStage::Stopping => {
            let awaited =
                obstacles::running_container(store, view).or_else(|| obstacles::missing_node(view));
            then(awaited, RebootStage::Rebooting)
        }
        RebootStage::Rebooting => Next::Wait("its machine to reboot".to_owned()),
        RebootStage::Recovering => {
            let is_early = now.wall < progress.since + RECOVERY_TIME_MIN;
            match unhealthy() {
                None if is_early => Next::Wait("its containers to prove stable".to_owned()),
                awaited => then(awaited, RebootStage::Done),
            }
        }
        RebootStage::Done | RebootStage::Failed => Next::Enter(progress.stage),
    }
}

/// What this node waits for until it and the cluster are healthy.
fn awaited_health(view: &BaseView, report: &MachineReport) -> Option<String> {
    if let Some(missing) = obstacles::missing_node(view) {
        Some(missing)
    } else if view.runtime != RuntimeStatus::Up {
        Some("its container runtime".to_owned())
    } else {
        report.awaited.clone()
    }
}

/// Begins or ends the drain when the stage has changed.
fn follow_stage(store: &mut Store, before: RebootStage, progress: &mut NodeRebootRecord, now: Now) {
    let current = availability(store);
    let next = match (before.drains(), progress.stage.drains()) {
        (false, true) if store.cluster.is_joined() => {
            progress.availability = current;
            Availability::Draining
        }
        (true, false) if current == Availability::Draining => progress.availability,
        (_, _) => current,
    };
    store.update_own_record(now, |node| node.settings.availability = next);
    store.work_queue.enqueue_all();
}

fn availability(store: &Store) -> Availability {
    store.state.nodes().get(&store.me).map(|it| it.settings.availability).unwrap_or_default()
}

fn write(store: &mut Store, progress: NodeRebootRecord, now: Now) {
    if store.state.node_reboots().get(&store.me).is_none_or(|current| **current != progress) {
        store.write(Change::NodeReboot(store.me, Some(Arc::new(progress))), now);
    }
}
