//! The phases of a member's startup.
//!
//! A member numbers its writes under a *writer id*. If its disk was restored from a backup, it needs a new id, so that
//! no number is used twice.

use fizz_model::{Millis, NodeId};

use crate::state::ClusterState;

/// The interval between attempts to compare with others at the start.
pub(super) const STARTUP_INTERVAL: Millis = Millis(300);

/// The startup phase of a member. It writes only once it is ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartupPhase {
    /// It checks whether others have more of its writes than it has itself.
    Comparing,
    /// Others have more of its writes: it must join again under a new writer id.
    Rejoining,
    /// It may write.
    Ready,
}

/// The first phase of a member with this state. A new writer id of an existing member means that it was restored from a
/// backup and stopped before it had joined again.
pub(super) fn startup_phase_of(me: NodeId, state: &ClusterState) -> StartupPhase {
    let is_new_writer = state.version_vector().last_sequence(state.writer_id()) == 0;
    let is_member = state.nodes().get(&me).is_some_and(|node| node.is_member());
    if is_new_writer && is_member { StartupPhase::Rejoining } else { StartupPhase::Comparing }
}
