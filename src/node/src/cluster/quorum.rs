//! Whether this node is certainly part of a quorum, and until when. Singletons run only on such nodes.
//!
//! This is a lease (Gray, Cheriton, 1989) that no server grants: a node counts the members that have acknowledged its
//! pings recently. An ack counts from when its ping was sent. While the counted members and the node itself are more
//! than half of all members, the remaining members cannot be. A node that has a singleton sends pings often enough that
//! its lease does not expire spuriously. `docs/decisions/015-singleton.md` explains the guarantee and its
//! assumptions.
//!
//! All durations are the same on every node and cannot be configured, as each node relies on how long the others wait.

use fizz_model::{Millis, MonotonicTime, NodeId, RuntimeId};

/// How long an ack counts, from when its ping was sent.
pub(crate) const LEASE: Millis = Millis::from_secs(12);

/// The time between two rounds of pings.
pub(crate) const PROBE_INTERVAL: Millis = Millis::from_secs(2);

/// The grace period of a singleton's container after the quorum is lost. Then the container is killed.
pub(crate) const STOP_GRACE: Millis = Millis::from_secs(5);

/// The maximum time until a node that has lost the quorum runs no singleton any more: the grace period, and as much
/// again for the runtime.
const STOP_MAX: Millis = Millis::from_secs(10);

/// A safety margin for clocks that run at different rates, and for a runtime that starts a container late.
const MARGIN: Millis = Millis::from_secs(8);

/// How long a node must be dead before its singletons start on a node that has had a quorum all that time. This is
/// longer than the dead node may need to notice its lost quorum and stop them.
pub(crate) const FAILOVER_DELAY: Millis = Millis(LEASE.0 + STOP_MAX.0 + MARGIN.0);

/// How long after the end of the lease the fence kills the singletons, if the daemon has not stopped them. A daemon must
/// restart within the sum of the two.
pub(crate) const FENCE_DELAY: Millis = Millis::from_secs(14);

/// The time until connected members have received each other's writes. A container's record must be this old before the
/// container starts, and a node that regains the quorum waits for this time before it starts any.
pub(crate) const GOSSIP_PROPAGATION_TIME: Millis = Millis::from_secs(3);

/// The minimum remaining time of the lease for a container to start, as the start itself takes time.
const REMAINING_MIN: Millis = Millis(LEASE.0 / 2);

// A replacement waits longer than a partitioned node needs to stop its containers. A kill happens in time. And two of
// three successive pings may be lost.
const _: () = {
    assert!(LEASE.0 + STOP_MAX.0 < FAILOVER_DELAY.0);
    assert!(STOP_MAX.0 < FENCE_DELAY.0 && LEASE.0 + FENCE_DELAY.0 < FAILOVER_DELAY.0);
    assert!(STOP_GRACE.0 + 2 * PROBE_INTERVAL.0 <= STOP_MAX.0);
    assert!(3 * PROBE_INTERVAL.0 <= REMAINING_MIN.0);
};

/// What the fence of a node is to do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Fence {
    /// What the previous daemon has told it, as this one has not heard from a majority yet.
    #[default]
    Unchanged,
    /// Nothing.
    Off,
    /// To kill containers at a time.
    Armed {
        /// The containers.
        containers: Vec<RuntimeId>,
        /// The time.
        kill_at: MonotonicTime,
    },
}

/// Tracks whether this node is part of a quorum, while it has a singleton.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quorum(Option<Lease>);

/// The lease of a node that has a singleton.
#[derive(Clone, Debug)]
struct Lease {
    /// Until when the node is certainly part of a quorum.
    expires_at: MonotonicTime,
    /// Since when this has been certain without a gap, if it is.
    held_since: Option<MonotonicTime>,
    /// Whether the loss of the quorum was noticed.
    is_lost: bool,
    last_probe: Option<MonotonicTime>,
}

/// The change that an update has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuorumChange {
    Unchanged,
    Gained,
    /// The quorum is lost, or was lost for some time since the last update.
    Lost,
}

impl Quorum {
    /// Updates the lease. `other_count` is the number of other members. `acked_pings` has the time of the last ping that
    /// each of them has acknowledged, if any.
    pub(crate) fn update(
        &mut self,
        other_count: usize,
        acked_pings: &[MonotonicTime],
        now: MonotonicTime,
    ) -> QuorumChange {
        // A node that has just started to track the quorum has not lost it.
        let lease = self.0.get_or_insert_with(|| Lease {
            expires_at: now + LEASE,
            held_since: None,
            is_lost: false,
            last_probe: None,
        });
        let has_expired = lease.expires_at <= now && !lease.is_lost;
        if lease.expires_at <= now {
            lease.held_since = None;
            lease.is_lost = true;
        }
        let was_held = lease.held_since.is_some();
        match lease_end(other_count, acked_pings) {
            Some(end) if now < end => {
                lease.expires_at = end;
                lease.is_lost = false;
                lease.held_since.get_or_insert(now);
            }
            // New members have joined. They get time to acknowledge a ping before they count against the quorum.
            Some(_) | None if now < lease.expires_at => {
                lease.expires_at = lease.expires_at.min(now + LEASE);
            }
            Some(_) | None => {}
        }
        match (has_expired, was_held, lease.held_since.is_some()) {
            (true, ..) => QuorumChange::Lost,
            (false, false, true) => QuorumChange::Gained,
            (false, true, _) | (false, false, false) => QuorumChange::Unchanged,
        }
    }

    /// Stops the tracking, as this node has no singleton any more.
    pub(crate) fn stop_tracking(&mut self) {
        self.0 = None;
    }

    /// Whether this node tracks the quorum.
    pub(crate) fn is_tracking(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the quorum is lost, so that no singleton may run on this node.
    pub(crate) fn is_lost(&self, now: MonotonicTime) -> bool {
        self.0.as_ref().is_some_and(|lease| lease.expires_at <= now)
    }

    /// Since when the node has certainly been part of a quorum, without a gap.
    pub(crate) fn held_since(&self) -> Option<MonotonicTime> {
        self.0.as_ref()?.held_since
    }

    /// Until when the node is certainly part of a quorum, if it is one now.
    pub(crate) fn held_until(&self) -> Option<MonotonicTime> {
        self.0.as_ref().filter(|lease| lease.held_since.is_some()).map(|lease| lease.expires_at)
    }

    /// The time until a singleton may start on this node. `None`: the lease must be renewed first.
    pub(crate) fn start_delay(&self, now: MonotonicTime) -> Option<Millis> {
        let lease = self.0.as_ref()?;
        let delay = (lease.held_since? + GOSSIP_PROPAGATION_TIME) - now;
        (lease.expires_at >= now + REMAINING_MIN).then_some(delay)
    }

    /// Whether a round of pings is due. If so, the caller sends it, and the next one is due after [`PROBE_INTERVAL`].
    pub(crate) fn take_due_probe(&mut self, now: MonotonicTime) -> bool {
        let Some(lease) = &mut self.0 else { return false };
        let is_due = lease.last_probe.is_none_or(|sent_at| now >= sent_at + PROBE_INTERVAL);
        if is_due {
            lease.last_probe = Some(now);
        }
        is_due
    }

    /// When the next [`Self::update`] is due.
    pub(crate) fn due(&self) -> Option<MonotonicTime> {
        let lease = self.0.as_ref()?;
        let next_probe = lease.last_probe? + PROBE_INTERVAL;
        // A lost quorum is checked again only with the next round of pings.
        Some(if lease.held_since.is_some() { next_probe.min(lease.expires_at) } else { next_probe })
    }
}

/// Until when the acks of `acked_pings`, with this node, count as more than half of all members. `None`: there are too
/// few.
fn lease_end(other_count: usize, acked_pings: &[MonotonicTime]) -> Option<MonotonicTime> {
    let needed = other_count.div_ceil(2);
    if needed == 0 {
        return Some(MonotonicTime(u64::MAX));
    }
    let mut acked_pings = acked_pings.to_vec();
    acked_pings.sort_unstable_by(|a, b| b.cmp(a));
    acked_pings.get(needed - 1).map(|sent_at| *sent_at + LEASE)
}

/// The members to ping: enough for a quorum and some more, the most recently acknowledged first. `living` are the
/// living members, each with the time of its last acknowledged ping.
pub(crate) fn probe_targets(
    other_count: usize,
    mut living: Vec<(NodeId, Option<MonotonicTime>)>,
    now: MonotonicTime,
) -> Vec<NodeId> {
    let needed = other_count.div_ceil(2);
    let target_count = needed + needed / 4 + 3;
    living.sort_unstable_by(|a, b| b.1.cmp(&a.1).then(a.0.cmp(&b.0)));
    living
        .into_iter()
        .take(target_count)
        .filter(|(_, acked_ping)| acked_ping.is_none_or(|at| now >= at + PROBE_INTERVAL))
        .map(|(id, _)| id)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime(seconds * 1_000)
    }

    #[test]
    fn a_quorum_lasts_from_the_oldest_ack_of_the_majority() {
        assert_eq!(lease_end(0, &[]), Some(MonotonicTime(u64::MAX)), "alone");
        assert_eq!(lease_end(1, &[]), None, "one of two");
        assert_eq!(lease_end(1, &[at(5)]), Some(at(17)), "both of two");
        assert_eq!(lease_end(2, &[at(5), at(9)]), Some(at(21)), "two of three are enough");
        assert_eq!(lease_end(3, &[at(9)]), None, "two of four are not");
        assert_eq!(lease_end(4, &[at(1), at(9), at(5)]), Some(at(17)), "three of five");
    }

    #[test]
    fn a_quorum_is_lost_when_its_acks_expire() {
        let mut quorum = Quorum::default();
        assert_eq!(quorum.update(2, &[], at(100)), QuorumChange::Unchanged);
        assert_eq!((quorum.start_delay(at(100)), quorum.is_lost(at(111))), (None, false));
        assert_eq!(quorum.update(2, &[at(100)], at(101)), QuorumChange::Gained);
        assert_eq!(quorum.start_delay(at(101)), Some(GOSSIP_PROPAGATION_TIME));
        assert_eq!(quorum.update(2, &[at(103)], at(104)), QuorumChange::Unchanged);
        assert_eq!(quorum.start_delay(at(104)), Some(Millis(0)));
        assert_eq!(quorum.start_delay(at(110)), None, "too little is left of it");
        assert!(!quorum.is_lost(at(114)) && quorum.is_lost(at(115)));
        assert_eq!(quorum.update(2, &[at(103)], at(115)), QuorumChange::Lost);
        assert_eq!(quorum.update(2, &[at(103)], at(117)), QuorumChange::Unchanged);
        assert_eq!(quorum.update(2, &[at(118)], at(119)), QuorumChange::Gained);
        assert_eq!(quorum.start_delay(at(119)), Some(GOSSIP_PROPAGATION_TIME));
    }

    #[test]
    fn a_quorum_that_expired_unnoticed_is_lost_despite_later_acks() {
        let mut quorum = Quorum::default();
        quorum.update(2, &[at(100)], at(101));
        assert_eq!(quorum.update(2, &[at(139)], at(140)), QuorumChange::Lost);
        assert_eq!((quorum.held_since(), quorum.is_lost(at(140))), (Some(at(140)), false));
    }

    #[test]
    fn new_members_get_time_to_acknowledge_a_ping() {
        let mut quorum = Quorum::default();
        quorum.update(0, &[], at(100));
        assert_eq!(quorum.update(1, &[], at(200)), QuorumChange::Unchanged);
        assert!(!quorum.is_lost(at(211)) && quorum.is_lost(at(212)));
    }

    #[test]
    fn only_as_many_members_as_needed_are_pinged_and_the_last_to_answer_first() {
        let living = |count: u128| (0..count).map(|id| (NodeId(id), None)).collect();
        assert_eq!(probe_targets(4, living(4), at(100)).len(), 4);
        assert_eq!(probe_targets(299, living(299), at(100)).len(), 190);
        let living = vec![(NodeId(1), None), (NodeId(2), Some(at(99))), (NodeId(3), Some(at(90)))];
        assert_eq!(probe_targets(3, living, at(100)), [NodeId(3), NodeId(1)]);
    }

    proptest! {
        /// However the members are partitioned in two, at most one side has a quorum by the acks of its members.
        #[test]
        fn two_partitions_never_both_have_a_quorum(sides in proptest::collection::vec(any::<bool>(), 1..40)) {
            let other_count = sides.len() - 1;
            let has_quorum = |side: bool| {
                let member_count = sides.iter().filter(|other| **other == side).count();
                member_count > 0 && lease_end(other_count, &vec![at(1); member_count - 1]).is_some()
            };
            prop_assert!(!(has_quorum(true) && has_quorum(false)));
        }
    }
}
