//! The outputs of [`Gossip`](super::Gossip).

use fizz_model::{NodeId, NodeState};

use super::packet::Packet;
use crate::state::StateUpdate;

/// An action or notification of the gossip.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Send this packet to a member at once.
    Send(NodeId, Packet),
    /// Send this packet to a member once all writes that were applied so far are durable.
    SendAfterPersist(NodeId, Packet),
    /// The state has changed.
    StateChanged(StateUpdate),
    /// A member's state has changed.
    MemberChanged(NodeId, NodeState),
    /// Fetch the writes that this member lacks from another one, by stream.
    Fetch(NodeId),
    /// Others have more writes of this member than it has itself: its data directory was restored from a backup. It
    /// must take a new writer id, under which it numbers its writes, so that no number is used twice.
    RestoredFromBackup,
    /// Too few members have answered since the start to rule out a restore. This member must take a new writer id before
    /// it writes, but need not join again.
    RestorePossible,
    /// Prove this member's identity to one that does not answer, as it may reject this member's datagrams.
    Reconnect(NodeId),
    /// Join the cluster again through another member, which admits this one under its new writer id, and fetch the
    /// whole state.
    Rejoin(NodeId),
    /// Another member has exactly the same state.
    StateMatchesPeer,
    /// This member has everything that another one had when they compared.
    ReceivedAllFrom(NodeId),
    /// This member may write now: it has compared its state with others, or found none to compare with.
    InitialSyncDone,
}
