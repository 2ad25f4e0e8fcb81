//! Requests that start and abort a rolling reboot, and the steps that the daemon asks for.

use std::sync::Arc;

use fizz_cluster::state::{Change, REBOOTS, RebootRecord};
use fizz_model::WallTime;

use super::{RebootState, stages::step};
use crate::{
    BaseView, Now, Refusal, Response, UpgradeBlocker, UpgradeStep, request::reboot::RebootRequest,
    store::Store,
};

/// Carries out a request about a reboot.
pub(crate) fn change_reboot(
    store: &mut Store,
    request: RebootRequest,
    view: &BaseView,
    now: Now,
) -> Result<Response, Refusal> {
    let current = store.state.reboot().cloned();
    match request {
        RebootRequest::Check => check_start(view, now)?,
        RebootRequest::Start(mut reboot) => {
            check_start(view, now)?;
            // The start identifies a reboot, so it must differ even if the clock was set back.
            reboot.started =
                current.map_or(now.wall, |it| now.wall.max(WallTime(it.started.0 + 1)));
            let records = store.state.node_reboots().iter().map(|(node, _)| *node);
            let obsolete = records.filter(|node| store.state.joined_node(*node).is_none());
            let mut changes: Vec<_> = obsolete.map(|node| Change::NodeReboot(node, None)).collect();
            changes.push(Change::Reboot(Some(Arc::new(reboot))));
            store.write_batch(changes, now);
        }
        RebootRequest::Abort => {
            let reboot = current.filter(|it| {
                let state = view.reboot_state(it, now.wall);
                !matches!(state, RebootState::Finished | RebootState::Aborted)
            });
            let reboot =
                reboot.ok_or_else(|| Refusal::Conflict("no reboot is in progress".to_owned()))?;
            let aborted = RebootRecord { is_aborted: true, ..RebootRecord::clone(&reboot) };
            store.write(Change::Reboot(Some(Arc::new(aborted))), now);
        }
        RebootRequest::Step(report) => step(store, view, report, now),
    }
    Ok(Response::Done)
}

fn check_start(view: &BaseView, now: Now) -> Result<(), Refusal> {
    let state = &view.state;
    state.supports(REBOOTS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    let reason = if let Some(RebootState::Turn(node, _)) =
        state.reboot().map(|it| view.reboot_state(it, now.wall))
    {
        format!("a reboot is in progress, and has reached node {}", view.name_of(node))
    } else if let Some((_, node)) =
        state.members().find(|(id, _)| view.unreachable_state(*id).is_some())
    {
        format!(
            "node {0} does not answer; start it, or remove it with `fizz node rm {0}`",
            node.name
        )
    } else if state.upgrade().is_some_and(|it| {
        matches!(
            view.upgrade_step(it),
            UpgradeStep::Node(_) | UpgradeStep::Blocked(UpgradeBlocker::NotReady(_))
        )
    }) {
        "a cluster upgrade is in progress; wait until it has finished".to_owned()
    } else {
        return Ok(());
    };
    Err(Refusal::Conflict(reason))
}
