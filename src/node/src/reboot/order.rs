//! Whose turn it is in a rolling reboot, and how the reboot has ended.

use fizz_cluster::state::{NodeRebootRecord, RebootRecord, RebootStage};
use fizz_model::{NodeId, WallTime};

use crate::BaseView;

/// The state of a rolling reboot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RebootState {
    /// It is this node's turn, which it must begin or has begun since the given time.
    Turn(NodeId, WallTime),
    /// It has stopped at this node, for this reason.
    Failed(NodeId, String),
    /// A user has ended it.
    Aborted,
    /// All nodes have rebooted.
    Finished,
}

impl BaseView {
    /// A node's progress in a reboot, once it has begun.
    #[doc(hidden)]
    #[must_use]
    pub fn reboot_progress(
        &self,
        reboot: &RebootRecord,
        node: NodeId,
    ) -> Option<&NodeRebootRecord> {
        self.state
            .node_reboots()
            .get(&node)
            .map(AsRef::as_ref)
            .filter(|it| it.reboot == reboot.started)
    }

    /// The state of a reboot. Nodes that have left the cluster are skipped.
    #[doc(hidden)]
    #[must_use]
    pub fn reboot_state(&self, reboot: &RebootRecord, now: WallTime) -> RebootState {
        let mut since = reboot.started;
        for &node in reboot.nodes.iter().filter(|node| self.state.joined_node(**node).is_some()) {
            let progress = self.reboot_progress(reboot, node);
            since = progress.map_or(since, |it| it.since);
            // A node that is reachable reports its own failure.
            let is_lost = self.unreachable_state(node).is_some() && now > since + reboot.timeout;
            return match progress {
                Some(it) if it.stage == RebootStage::Done => continue,
                Some(it) if !it.stage.has_ended() && !is_lost => RebootState::Turn(node, since),
                Some(_) | None if reboot.is_aborted => RebootState::Aborted,
                Some(it) if it.stage == RebootStage::Failed => {
                    RebootState::Failed(node, it.detail.clone())
                }
                Some(_) | None if is_lost => RebootState::Failed(
                    node,
                    format!("it has not come back within {}", reboot.timeout),
                ),
                Some(_) | None => RebootState::Turn(node, since),
            };
        }
        RebootState::Finished
    }

    /// Whether this node has a step of a reboot to take.
    #[doc(hidden)]
    #[must_use]
    pub fn has_reboot_work(&self, now: WallTime) -> bool {
        self.state.node_reboots().get(&self.me).is_some_and(|it| !it.stage.has_ended())
            || self.state.reboot().is_some_and(|it| {
                let state = self.reboot_state(it, now);
                matches!(state, RebootState::Turn(node, _) if node == self.me)
            })
    }

    /// Whether a node has stopped its containers for a reboot, and is expected back.
    #[doc(hidden)]
    #[must_use]
    pub fn is_rebooting(&self, node: NodeId, now: WallTime) -> bool {
        self.state.reboot().is_some_and(|reboot| {
            let progress = self.reboot_progress(reboot, node);
            progress
                .is_some_and(|it| it.stage.stops_containers() && now <= it.since + reboot.timeout)
        })
    }
}
