//! A SWIM probe (a ping to another member of the cluster) that was sent, and its purpose.

use fizz_model::{MonotonicTime, NodeId};

use super::deadline_queue::HasDeadline;

/// A probe that waits for an ack.
#[derive(Clone, Debug)]
pub(super) struct Probe {
    pub(super) target: NodeId,
    /// When the timeout for the ack ends.
    pub(super) due: MonotonicTime,
    pub(super) purpose: Purpose,
    /// When the first ping was sent.
    pub(super) sent: MonotonicTime,
    /// The number of pings that were sent.
    pub(super) tries: u8,
    /// The number of members that did not reach the target either.
    pub(super) nacks: u8,
}

impl HasDeadline for Probe {
    fn due(&self) -> Option<MonotonicTime> {
        Some(self.due)
    }
}

/// Why a member is probed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The regular probe of a period, and the number of members that were asked for an indirect probe.
    Regular { indirect_probes: usize },
    /// An indirect probe for another member, with the number of its ping-req.
    IndirectProbe { requester: NodeId, probe_number: u16 },
    /// A probe of an unreachable or dead member.
    Retry,
    /// A probe of a dead member. If it answers, a partition may have ended, and all other dead members are probed.
    Recovery,
}
