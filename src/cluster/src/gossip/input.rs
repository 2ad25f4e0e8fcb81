//! The inputs of [`Gossip`](super::Gossip).

use std::collections::BTreeSet;

use fizz_model::NodeId;

use super::packet::Packet;
use crate::state::{Inventory, UnreadableWrites, VersionVector, Write};

/// An event for the gossip.
#[derive(Clone, Debug)]
pub enum Input {
    /// A packet from a member.
    Packet(NodeId, Packet),
    /// This member's own new writes.
    Wrote(Vec<Write>),
    /// These nodes' records in the state have changed.
    MembersChanged(BTreeSet<NodeId>),
    /// Writes that were fetched from a member.
    Fetched(NodeId, Vec<Write>),
    /// A fetch has ended; `None` if it failed.
    FetchEnded(NodeId, Option<Fetched>),
    /// A member has let this one reconnect, and has sent its state.
    Reconnected(NodeId, Box<WholeState>),
    /// Probe these members now.
    ProbeMembers(Vec<NodeId>),
    /// Probe this member at once, as it did not answer another request.
    ProbeNow(NodeId),
    /// This member leaves.
    Leave,
    /// Time has passed.
    Tick,
}

/// The whole state of a member, as it sends it to one that reconnects.
#[derive(Clone, Debug)]
pub struct WholeState {
    /// All its live writes.
    pub writes: Vec<Write>,
    /// Its inventory.
    pub inventory: Inventory,
}

/// The result of a fetch, with the sender's version vector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// The writes that this member lacked.
    Delta(VersionVector),
    /// A delta with some writes in an encoding version that this member does not read.
    Partial(VersionVector, UnreadableWrites),
    /// The whole state. The inventory has the sender's version vector, and the ids of all its live writes.
    Full(Inventory),
}

impl Fetched {
    /// The version vector of the sender.
    pub(super) fn version_vector(&self) -> &VersionVector {
        match self {
            Self::Delta(vector) | Self::Partial(vector, _) => vector,
            Self::Full(inventory) => inventory.version_vector(),
        }
    }

    /// The result for a member that does not read these writes. `None` for a full state: it can be merged only if every
    /// write was read.
    #[must_use]
    pub fn without_writes(self, unreadable_writes: UnreadableWrites) -> Option<Self> {
        match self {
            fetched if unreadable_writes.is_empty() => Some(fetched),
            Self::Delta(vector) | Self::Partial(vector, _) => {
                Some(Self::Partial(vector, unreadable_writes))
            }
            Self::Full(_) => None,
        }
    }
}
