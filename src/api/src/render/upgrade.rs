//! Converts a rolling upgrade of the Fizz binary on all nodes to the API's type, from a [`NodeView`].

use fizz_cluster::state::{NodeUpgrade, UpgradeRecord};
use fizz_model::NodeId;
use fizz_node::{NodeView, UpgradeBlocker, UpgradeReadiness, UpgradeStep};
use fizz_wire::{self as wire, NodeUpgradeState, UpgradeState};

/// The last upgrade that was requested.
pub(crate) fn upgrade(view: &NodeView, upgrade: Option<&UpgradeRecord>) -> wire::Upgrade {
    let Some(upgrade) = upgrade else {
        let (program, version, reason, nodes) = <_>::default();
        return wire::Upgrade { state: UpgradeState::None, program, version, reason, nodes };
    };
    let (state, reason) = state(view, &view.upgrade_step(upgrade));
    let current_nodes = upgrade.nodes.iter().filter(|(id, _)| view.readiness(*id).is_some());
    wire::Upgrade {
        state,
        reason,
        program: Some(upgrade.binary.to_string()),
        version: Some(upgrade.version.clone()),
        nodes: current_nodes.map(|(id, progress)| node(view, *id, progress)).collect(),
    }
}

/// An upgrade that is only planned, with the first node that would block it.
pub(crate) fn planned_upgrade(view: &NodeView, planned: &UpgradeRecord) -> wire::Upgrade {
    let not_ready = planned
        .nodes
        .iter()
        .find(|(id, _)| view.readiness(*id) == Some(UpgradeReadiness::NotReady));
    let next_step = not_ready.map_or_else(
        || view.upgrade_step(planned),
        |(id, _)| UpgradeStep::Blocked(UpgradeBlocker::NotReady(*id)),
    );
    let (state, reason) = state(view, &next_step);
    wire::Upgrade { state, reason, program: None, version: None, ..upgrade(view, Some(planned)) }
}

/// The state of an upgrade, and the reason if it does not continue.
fn state(view: &NodeView, next_step: &UpgradeStep) -> (UpgradeState, Option<String>) {
    match next_step {
        UpgradeStep::Finished => (UpgradeState::Done, None),
        UpgradeStep::Node(_) => (UpgradeState::Running, None),
        UpgradeStep::Blocked(UpgradeBlocker::Paused) => (UpgradeState::Paused, None),
        UpgradeStep::Blocked(UpgradeBlocker::Aborted) => (UpgradeState::Aborted, None),
        UpgradeStep::Blocked(UpgradeBlocker::Failed(id, why)) => {
            let reason = format!("{} rolled back to its previous binary: {why}", view.name_of(*id));
            (UpgradeState::Failed, Some(reason))
        }
        UpgradeStep::Blocked(UpgradeBlocker::NotReady(id)) => {
            let reason = format!("{} or its container runtime is down", view.name_of(*id));
            (UpgradeState::Waiting, Some(reason))
        }
    }
}

/// The progress of a node in an upgrade.
fn node(view: &NodeView, id: NodeId, progress: &NodeUpgrade) -> wire::UpgradeNode {
    let (state, reason) = match progress {
        NodeUpgrade::Waiting => (NodeUpgradeState::Waiting, None),
        NodeUpgrade::Upgrading => (NodeUpgradeState::Upgrading, None),
        NodeUpgrade::Upgraded => (NodeUpgradeState::Upgraded, None),
        NodeUpgrade::Failed(why) => (NodeUpgradeState::Failed, Some(why.to_string())),
    };
    let record = view.state.nodes().get(&id);
    let version = record.map(|node| node.release().to_owned()).unwrap_or_default();
    wire::UpgradeNode { node: id.to_string(), name: view.name_of(id), version, state, reason }
}
