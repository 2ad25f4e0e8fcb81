//! A SWIM suspicion: who suspects that a member has failed, and until when it can refute that.

use std::collections::BTreeSet;

use fizz_model::{Millis, MonotonicTime, NodeId};

use super::deadline_queue::HasDeadline;

/// A member that is suspected to have failed.
#[derive(Clone, Debug)]
pub(super) struct Suspicion {
    /// The members that suspect it.
    pub(super) accusers: BTreeSet<NodeId>,
    /// The highest number of other members that, by one accuser's report, did not reach it either.
    pub(super) confirmations: usize,
    /// When it becomes unreachable, if it is not yet.
    pub(super) unreachable_at: Option<MonotonicTime>,
    /// When it is declared dead, once it is unreachable.
    pub(super) dead_at: Option<MonotonicTime>,
    /// When this member probes it next, if this member is one of the few that keep probing it.
    pub(super) next_probe: Option<MonotonicTime>,
    /// Whether the suspicion is only due to this member's own isolation: it receives no messages at all.
    pub(super) is_due_to_isolation: bool,
}

impl HasDeadline for Suspicion {
    fn due(&self) -> Option<MonotonicTime> {
        [self.unreachable_at, self.dead_at, self.next_probe].into_iter().flatten().min()
    }
}

impl Suspicion {
    /// The suspicion of a member that becomes unreachable at this time, unless it refutes the suspicion before.
    pub(super) fn new(unreachable_at: MonotonicTime, next_probe: Option<MonotonicTime>) -> Self {
        let accusers = BTreeSet::new();
        let unreachable_at = Some(unreachable_at);
        Self {
            accusers,
            confirmations: 0,
            unreachable_at,
            dead_at: None,
            next_probe,
            is_due_to_isolation: false,
        }
    }

    /// Extends the deadlines by the time that this member was suspended.
    pub(super) fn postpone(&mut self, delay: Millis) {
        for deadline in [&mut self.unreachable_at, &mut self.dead_at].into_iter().flatten() {
            *deadline = *deadline + delay;
        }
    }

    /// The suspicion of a member that is unreachable because this member is isolated.
    pub(super) fn due_to_isolation(now: MonotonicTime) -> Self {
        Self { is_due_to_isolation: true, ..Self::new(now, None) }
    }

    /// The number of members that suspect it.
    pub(super) fn accuser_count(&self) -> usize {
        self.accusers.len().max(self.confirmations + 1)
    }
}
