//! The members, and the order in which they are probed.
//!
//! SWIM probes at random. Here the members form a ring, ordered by id, and all compute the same distance for each
//! period from the wall clock. Every member probes the one at that distance after it. So each member is probed exactly
//! once a period. With random targets it would be probed once on average, and not at all in 37 of 100 periods. All
//! distances are used before one is repeated, which keeps SWIM's bound: a member probes every other one within one
//! round. Where clocks or views differ, the targets are as good as random ones, and never worse.

use fizz_model::{MonotonicTime, NodeId, NodeState, Random, WallTime, mix};
use indexmap::IndexMap;

use super::message::Incarnation;

/// What is known of another member.
#[derive(Clone, Debug)]
pub(super) struct Member {
    /// The incarnation with which it started, from the replicated state. An incarnation is SWIM's version number of a
    /// member's state: the member raises it to refute a suspicion.
    pub(super) start_incarnation: Incarnation,
    /// The highest incarnation that this member has heard of.
    pub(super) incarnation: Incarnation,
    /// Its state.
    pub(super) state: NodeState,
    /// When it entered its state.
    pub(super) state_since: MonotonicTime,
    /// Its round-trip time.
    pub(super) rtt: RttEstimate,
    /// When the last ping was sent that it has acknowledged itself.
    pub(super) last_ack: Option<MonotonicTime>,
}

/// A member's round-trip time: smoothed, and its deviation (Jacobson 1988; RFC 6298), in eighths of a
/// millisecond.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RttEstimate {
    smoothed: u32,
    deviation: u32,
    has_samples: bool,
}

/// A hasher for node ids. They are hashes already, so their bits are used as they are.
#[derive(Clone, Copy, Default)]
pub(super) struct IdHasher(u64);

impl std::hash::Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u128(&mut self, id: u128) {
        self.0 = (id as u64) ^ ((id >> 64) as u64);
    }
}

type MemberMap = IndexMap<NodeId, Member, std::hash::BuildHasherDefault<IdHasher>>;

/// The other members, and the ring of all that are probed, which includes this one.
#[derive(Clone, Debug)]
pub(super) struct Members {
    me: NodeId,
    by_id: MemberMap,
    ring: Vec<NodeId>,
}

impl Members {
    pub(super) fn new(me: NodeId) -> Self {
        Self { me, by_id: MemberMap::default(), ring: vec![me] }
    }

    pub(super) fn get(&self, id: NodeId) -> Option<&Member> {
        self.by_id.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: NodeId) -> Option<&mut Member> {
        self.by_id.get_mut(&id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.by_id.iter().map(|(id, member)| (*id, member))
    }

    /// The alive and unreachable members, including this one, ordered by id.
    pub(super) fn living(&self) -> &[NodeId] {
        &self.ring
    }

    pub(super) fn insert(&mut self, id: NodeId, member: Member) {
        self.by_id.insert(id, member);
        self.update_ring(id);
    }

    pub(super) fn remove(&mut self, id: NodeId) {
        self.by_id.swap_remove(&id);
        self.update_ring(id);
    }

    /// Updates the ring after a member's state has changed.
    pub(super) fn update_ring(&mut self, id: NodeId) {
        let is_in_ring = self.by_id.get(&id).is_some_and(|member| is_probed(member.state));
        match (self.ring.binary_search(&id), is_in_ring) {
            (Err(index), true) => self.ring.insert(index, id),
            (Ok(index), false) => drop(self.ring.remove(index)),
            (Ok(_), true) | (Err(_), false) => {}
        }
    }

    /// The member that this one probes in a period.
    pub(super) fn target(&self, period: u64) -> Option<NodeId> {
        let count = self.ring.len();
        let others = count.checked_sub(1).filter(|others| *others > 0)?;
        let index = self.ring.binary_search(&self.me).ok()?;
        self.ring.get((index + ring_distance(period, others)) % count).copied()
    }

    /// The next `count` members after a member in the ring.
    pub(super) fn next_in_ring(&self, id: NodeId, count: usize) -> impl Iterator<Item = NodeId> {
        let start = self.ring.partition_point(|node| *node <= id);
        let wrapped = self.ring.iter().skip(start).chain(self.ring.iter().take(start)).copied();
        wrapped.filter(move |node| *node != id).take(count)
    }

    /// Up to `count` random alive members other than this one and `excluded`.
    pub(super) fn random_members(
        &self,
        count: usize,
        excluded: NodeId,
        random: &mut Random,
    ) -> Vec<NodeId> {
        let mut chosen: Vec<NodeId> = vec![];
        // Most draws find a new member. In a small cluster, more draws are needed than there are members.
        for _ in 0..count * 8 {
            let Some(&id) = self.ring.get(random.below(self.ring.len())) else { break };
            let alive = self.by_id.get(&id).is_some_and(|member| member.state == NodeState::Alive);
            if alive && id != excluded && !chosen.contains(&id) {
                chosen.push(id);
            }
            if chosen.len() == count {
                break;
            }
        }
        chosen
    }
}

/// Whether members in this state are regular probe targets.
fn is_probed(state: NodeState) -> bool {
    match state {
        NodeState::Alive | NodeState::Unreachable => true,
        NodeState::Joining | NodeState::Dead | NodeState::Left | NodeState::JoinFailed => false,
    }
}

/// The distance in the ring from each member to its probe target in a period: 1 to `others`. Each distance is used once
/// before one is repeated.
fn ring_distance(period: u64, others: usize) -> usize {
    let others = others as u64;
    let round = period / others;
    let index = period % others;
    let factor = coprime(mix(round), others);
    let distance = u128::from(index) * u128::from(factor) + u128::from(mix(!round) % others);
    (distance % u128::from(others)) as usize + 1
}

/// The first number from `start` on that is coprime to `modulus`, modulo that.
fn coprime(start: u64, modulus: u64) -> u64 {
    let mut candidate = start % modulus;
    while greatest_common_divisor(candidate, modulus) != 1 {
        candidate = (candidate + 1) % modulus;
        if modulus == 1 {
            break;
        }
    }
    candidate
}

fn greatest_common_divisor(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}

/// The number of the period at a wall time, and the time since that period began. All values are in milliseconds.
pub(super) fn period_of(wall: WallTime, period: u64, phase: u64) -> (u64, u64) {
    let shifted = wall.0.saturating_sub(phase);
    (shifted / period, shifted % period)
}

impl RttEstimate {
    /// Adds a sample in milliseconds.
    pub(super) fn add_sample(&mut self, millis: u64) {
        let sample = u32::try_from(millis.min(60_000)).unwrap_or(60_000) * 8;
        if self.has_samples {
            let difference = self.smoothed.abs_diff(sample);
            self.deviation = self.deviation - self.deviation / 4 + difference / 4;
            self.smoothed = self.smoothed - self.smoothed / 8 + sample / 8;
        } else {
            *self = Self { smoothed: sample, deviation: sample / 2, has_samples: true };
        }
    }

    /// The timeout for an ack in milliseconds; `None` without a sample.
    pub(super) fn timeout(self) -> Option<u64> {
        self.has_samples.then(|| u64::from(self.smoothed / 8 + self.deviation / 2 + 1))
    }

    /// The smoothed round-trip time in milliseconds; `None` without a sample.
    pub(super) fn millis(self) -> Option<u64> {
        self.has_samples.then(|| u64::from(self.smoothed / 8))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn members(me: u128, count: u128) -> Members {
        let mut members = Members::new(NodeId(me));
        for id in (0..count).filter(|id| *id != me) {
            let member = Member {
                start_incarnation: Incarnation(1),
                incarnation: Incarnation(1),
                state: NodeState::Alive,
                state_since: MonotonicTime(0),
                rtt: RttEstimate::default(),
                last_ack: None,
            };
            members.insert(NodeId(id), member);
        }
        members
    }

    #[test]
    fn in_each_period_every_member_is_probed_exactly_once() {
        for count in [2, 3, 8, 61] {
            let views: Vec<Members> = (0..count).map(|me| members(me, count)).collect();
            for period in 1_000..1_050 {
                let targets: BTreeSet<NodeId> =
                    views.iter().filter_map(|members| members.target(period)).collect();
                assert_eq!(targets.len() as u128, count);
            }
        }
    }

    #[test]
    fn within_one_round_a_member_probes_every_other_once() {
        for others in [1_u64, 2, 7, 12, 100] {
            let distances: BTreeSet<usize> = (0..others)
                .map(|index| ring_distance(others * 77 + index, others as usize))
                .collect();
            assert_eq!(distances, (1..=others as usize).collect());
        }
    }

    #[test]
    fn a_single_member_sends_no_probes() {
        assert_eq!(members(3, 0).target(9), None);
    }

    #[test]
    fn all_members_compute_the_same_watchers_from_the_ring() {
        let watchers_seen_by = |me| members(me, 6).next_in_ring(NodeId(4), 3).collect::<Vec<_>>();
        assert_eq!(watchers_seen_by(0), [NodeId(5), NodeId(0), NodeId(1)]);
        assert_eq!(watchers_seen_by(2), watchers_seen_by(0));
    }

    #[test]
    fn the_probe_timeout_adapts_to_the_round_trip_times() {
        let mut rtt = RttEstimate::default();
        assert_eq!(rtt.timeout(), None);
        (0..50).for_each(|_| rtt.add_sample(20));
        assert!((20..30).contains(&rtt.timeout().unwrap()), "{rtt:?}");
        (0..4).for_each(|_| rtt.add_sample(200));
        assert!(rtt.timeout().unwrap() > 200, "{rtt:?}");
    }
}
