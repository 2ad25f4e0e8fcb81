//! Keeps a copy of a member from displacing it.
//!
//! A member's incarnation grows with each start of its daemon, and a later incarnation replaces all earlier ones. A
//! machine with a copy of the member's data directory has the same keys and a later incarnation, just as the member has
//! after a restart. The difference is that the earlier incarnation still answers. So a later incarnation at another IP
//! address is accepted only once the earlier one has been probed, and is silent.

use std::{collections::BTreeMap, net::IpAddr};

use fizz_model::{Millis, MonotonicTime, NodeId};

/// How long the earlier incarnation may take to answer. A member that was restarted with a new address waits for so
/// long, which must be less than the time for which it tries to compare its state with others.
const ANSWER_TIME_MAX: Millis = Millis(800);

/// The same once the earlier incarnation has answered, so that a few lost packets do not let the copy in.
const SILENCE_MAX: Millis = Millis::from_secs(10);

/// An authentic datagram of a later incarnation of a member, from another address than the earlier one has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Takeover {
    /// The member.
    pub(crate) node: NodeId,
    /// The later incarnation.
    pub(crate) incarnation: u32,
    /// The source address of the datagram.
    pub(crate) from: IpAddr,
}

/// What to do with the datagram of a [`Takeover`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Accept it: the member has restarted.
    Restarted,
    /// Drop it, and probe the earlier incarnation.
    Undecided,
    /// Drop it, and probe the earlier incarnation again: that has answered, so the sender is a copy.
    Duplicate,
}

/// The takeovers that are not accepted so far, one for each member at most.
#[derive(Debug, Default)]
pub(super) struct Takeovers(BTreeMap<NodeId, Pending>);

#[derive(Clone, Copy, Debug)]
struct Pending {
    takeover: Takeover,
    /// When the last probe was requested that the earlier incarnation has not answered yet.
    probed_at: MonotonicTime,
    has_answered: bool,
}

impl Takeovers {
    /// Decides about a takeover of a member that is alive. `last_heard` is when the last datagram of its earlier
    /// incarnation arrived.
    pub(super) fn decide(
        &mut self,
        takeover: Takeover,
        last_heard: Option<MonotonicTime>,
        now: MonotonicTime,
    ) -> Verdict {
        let new = Pending { takeover, probed_at: now, has_answered: false };
        let pending = self.0.entry(takeover.node).or_insert(new);
        if pending.takeover != takeover {
            *pending = new;
        }
        if last_heard.is_some_and(|time| pending.probed_at < time) {
            pending.probed_at = now;
            pending.has_answered = true;
            return Verdict::Duplicate;
        }
        let limit = if pending.has_answered { SILENCE_MAX } else { ANSWER_TIME_MAX };
        if now < pending.probed_at + limit {
            return Verdict::Undecided;
        }
        self.forget(takeover.node);
        Verdict::Restarted
    }

    /// Forgets the takeover of a member.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }
}
