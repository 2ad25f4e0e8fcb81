//! Requests about the rolling upgrade of Fizz itself on all nodes: start, pause, resume, abort, and the progress
//! reports of this node.

use std::sync::Arc;

use fizz_cluster::state::{
    Change, ClusterState, EncodingVersion, Feature, NodeUpgrade, UpgradeRecord, UpgradeStage,
};
use fizz_model::{NodeId, WallTime};

use super::order::participants;
use crate::{
    BaseView, Now, Refusal, Response, UpgradeBlocker, UpgradeRequest, UpgradeStart, UpgradeStep,
    UpgradeVerb, reboot::RebootState, store::Store,
};

/// Upgrades need version 2 of the replicated state's encoding on all nodes.
const UPGRADES: Feature = Feature {
    name: "cluster upgrades",
    encoding_version: EncodingVersion(2),
    first_release: "0.2",
};

/// Starts or controls an upgrade, or records the progress of this node.
pub(crate) fn upgrade(
    store: &mut Store,
    request: UpgradeRequest,
    view: &BaseView,
    now: Now,
) -> Result<Response, Refusal> {
    let is_rebooting = store
        .state
        .reboot()
        .is_some_and(|it| matches!(view.reboot_state(it, now.wall), RebootState::Turn(..)));
    match request {
        UpgradeRequest::Start(_) | UpgradeRequest::Control(UpgradeVerb::Resume) if is_rebooting => {
            Err(Refusal::Conflict(
                "nodes are being rebooted: wait with `fizz node reboot --wait`".to_owned(),
            ))
        }
        UpgradeRequest::Start(start) => start_upgrade(store, start, view, now),
        UpgradeRequest::Control(verb) => control_upgrade(store, verb, view, now),
        UpgradeRequest::Report(started, progress) => {
            report_upgrade(store, started, progress, now);
            Ok(Response::Done)
        }
    }
}

fn start_upgrade(
    store: &mut Store,
    start: UpgradeStart,
    view: &BaseView,
    now: Now,
) -> Result<Response, Refusal> {
    let current = store.state.upgrade();
    match current.map(|upgrade| (upgrade, view.upgrade_step(upgrade))) {
        None
        | Some((
            _,
            UpgradeStep::Finished
            | UpgradeStep::Blocked(UpgradeBlocker::Aborted | UpgradeBlocker::Failed(..)),
        )) => {}
        Some((
            upgrade,
            UpgradeStep::Node(_)
            | UpgradeStep::Blocked(UpgradeBlocker::Paused | UpgradeBlocker::NotReady(_)),
        )) => {
            return Err(Refusal::Conflict(format!(
                "the upgrade to {} ({}) has not finished: see `fizz cluster upgrade status`, or cancel it with `fizz \
                 cluster upgrade abort`",
                upgrade.version,
                upgrade.binary.short()
            )));
        }
    }
    let started = next_start_time(current.map(|upgrade| upgrade.started), now);
    let upgrade = planned_upgrade(&store.state, store.me, start, started)?;
    write_upgrade(store, upgrade, now);
    Ok(Response::Done)
}

fn control_upgrade(
    store: &mut Store,
    verb: UpgradeVerb,
    view: &BaseView,
    now: Now,
) -> Result<Response, Refusal> {
    let no_upgrade = || Refusal::Conflict("no cluster upgrade is in progress".to_owned());
    let current = Arc::clone(store.state.upgrade().ok_or_else(no_upgrade)?);
    let step = view.upgrade_step(&current);
    if matches!(step, UpgradeStep::Finished | UpgradeStep::Blocked(UpgradeBlocker::Aborted)) {
        return Err(no_upgrade());
    }
    let mut upgrade = UpgradeRecord::clone(&current);
    upgrade.stage = match verb {
        UpgradeVerb::Pause => UpgradeStage::Paused,
        UpgradeVerb::Resume => UpgradeStage::Running,
        UpgradeVerb::Abort => UpgradeStage::Aborted,
    };
    if verb == UpgradeVerb::Resume
        && matches!(step, UpgradeStep::Blocked(UpgradeBlocker::Failed(..)))
    {
        // A node stores its failure under the upgrade's start time. A new start time makes it try again.
        upgrade.started = next_start_time(Some(current.started), now);
        for (_, progress) in &mut upgrade.nodes {
            if matches!(progress, NodeUpgrade::Failed(_)) {
                *progress = NodeUpgrade::Waiting;
            }
        }
    }
    write_upgrade(store, upgrade, now);
    Ok(Response::Done)
}

/// Records the progress of this node. A user's concurrent request overwrites the report; the daemon then repeats it.
fn report_upgrade(store: &mut Store, started: WallTime, progress: NodeUpgrade, now: Now) {
    let current = store.state.upgrade().filter(|upgrade| upgrade.started == started);
    let Some(mut upgrade) = current.map(|current| UpgradeRecord::clone(current)) else {
        return;
    };
    let own_progress = upgrade.nodes.iter_mut().find(|(id, _)| *id == store.me);
    let Some((_, own_progress)) = own_progress.filter(|(_, current)| *current != progress) else {
        return;
    };
    *own_progress = progress;
    store.write_low_priority(Change::Upgrade(Some(Arc::new(upgrade))), now);
}

fn write_upgrade(store: &mut Store, upgrade: UpgradeRecord, now: Now) {
    if store.state.upgrade().is_none_or(|current| **current != upgrade) {
        store.write(Change::Upgrade(Some(Arc::new(upgrade))), now);
    }
}

/// Builds the record of a new upgrade. `target` is the node that received the request. Fails if a member's release is too
/// old.
pub fn planned_upgrade(
    state: &ClusterState,
    target: NodeId,
    start: UpgradeStart,
    started: WallTime,
) -> Result<UpgradeRecord, Refusal> {
    for (_, member) in state.members() {
        member.check_floor().map_err(|error| Refusal::Conflict(error.to_string()))?;
    }
    state.supports(UPGRADES).map_err(|error| Refusal::Conflict(error.to_string()))?;
    let UpgradeStart { binary, bytes, version, signature, canary } = start;
    let nodes = participants(state, target, canary)?;
    let nodes = nodes.into_iter().map(|node| (node, NodeUpgrade::Waiting)).collect();
    let stage = UpgradeStage::Running;
    Ok(UpgradeRecord { started, binary, bytes, version, signature, stage, nodes })
}

/// The start time of an upgrade. It is later than that of the previous one, even if the clock was set back.
fn next_start_time(previous: Option<WallTime>, now: Now) -> WallTime {
    previous.map_or(now.wall, |previous| now.wall.max(WallTime(previous.0 + 1)))
}
