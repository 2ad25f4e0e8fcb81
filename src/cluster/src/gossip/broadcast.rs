//! Broadcast to all members in a few network delays. Each member gets about two copies.
//!
//! Broadcast by division of the ring (El-Ansary, Alima, Brand, Haridi, 2003): the sender divides the ring of the other
//! members, sorted by id, into a few ranges. It sends the message to the first member of each range, which divides the
//! rest of its range likewise. Every member gets one copy, after log(N) steps. A receiver divides the range by its own
//! member list, so that members that only it knows are reached, too. One lost message would lose a range, so every
//! broadcast is sent twice, with different random starts; anti-entropy repairs the rest.

use fizz_model::{NodeId, Random};

use super::{
    broadcast_range::{BroadcastRange, ring_position},
    packet::{BroadcastPayload, DOT_BYTES_MAX, LISTS_BYTES_MAX, UPDATE_BYTES_MAX},
};

/// The number of ranges that one member divides its range into. A cluster of a thousand members is reached in three
/// steps.
pub const FAN_OUT: usize = 16;

/// How many times every message is broadcast, in case packets are lost.
pub const REDUNDANCY: usize = 2;

/// The next receivers, each with the range that it forwards the message to. `ring` is sorted.
#[must_use]
pub fn broadcast_targets(
    ring: &[NodeId],
    me: NodeId,
    range: BroadcastRange,
    random: &mut Random,
) -> Vec<(NodeId, BroadcastRange)> {
    let (first, count) = range.members(ring);
    let member = |index: usize| ring.get((first + index) % ring.len()).copied();
    let subrange_count = FAN_OUT.min(count);
    let jitter = random.below(count.checked_div(subrange_count).unwrap_or(0));
    let position = |index: usize| member(index).map(ring_position);
    // A range cannot begin between two members that have the same position.
    let first_index = |subrange: usize| match subrange {
        0 => 0,
        _ => (count * subrange / subrange_count + jitter..count)
            .find(|index| position(*index) != position(index - 1))
            .unwrap_or(count),
    };
    let mut targets = vec![];
    for subrange in 0..subrange_count {
        let end = first_index(subrange + 1);
        // This member needs no copy. If it is the first one of a range, the next one is the receiver.
        let mut members =
            (first_index(subrange)..end).filter_map(member).filter(|node| *node != me);
        let Some(receiver) = members.next() else { continue };
        let last_position = match position(end) {
            Some(next) if end < count => next.wrapping_sub(1),
            _ => range.start.wrapping_add(range.length),
        };
        let start = ring_position(receiver);
        targets
            .push((receiver, BroadcastRange { start, length: last_position.wrapping_sub(start) }));
        // The receiver's range begins after its position, so it leaves out the other members at that position.
        let left_out = members.take_while(|node| ring_position(*node) == start);
        targets.extend(left_out.map(|node| (node, BroadcastRange::empty())));
    }
    targets
}

/// Splits a payload into fragments that each fit into a packet. A payload has membership updates, writes, and
/// announcements: the dots of writes that receivers must download separately.
#[must_use]
pub fn fragment(payload: BroadcastPayload) -> Vec<BroadcastPayload> {
    let mut fragments = vec![];
    let mut fragment = BroadcastPayload::default();
    let mut free_bytes = LISTS_BYTES_MAX;
    let mut reserve = |fragment: &mut BroadcastPayload, bytes: usize| {
        if free_bytes < bytes {
            fragments.push(std::mem::take(fragment));
            free_bytes = LISTS_BYTES_MAX;
        }
        free_bytes -= bytes;
    };
    for update in payload.updates {
        reserve(&mut fragment, UPDATE_BYTES_MAX);
        fragment.updates.push(update);
    }
    for dot in payload.announcements {
        reserve(&mut fragment, DOT_BYTES_MAX);
        fragment.announcements.push(dot);
    }
    for write in payload.writes {
        reserve(&mut fragment, write.len() + 2);
        fragment.writes.push(write);
    }
    if !fragment.is_empty() {
        fragments.push(fragment);
    }
    fragments
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn ring(count: usize, seed: u64) -> Vec<NodeId> {
        let mut random = Random::new(seed);
        let mut ring: Vec<NodeId> = (0..count).map(|_| NodeId(random.next_u128())).collect();
        ring.sort();
        ring
    }

    /// The number of copies that each member receives, and the number of steps until the last one.
    fn broadcast(ring: &[NodeId], origin: NodeId, seed: u64) -> (BTreeMap<NodeId, usize>, usize) {
        let mut random = Random::new(seed);
        let mut copies = BTreeMap::new();
        let mut pending = vec![(origin, BroadcastRange::all(ring, &mut random), 0)];
        let mut steps = 0;
        while let Some((node, range, step)) = pending.pop() {
            steps = steps.max(step);
            for (receiver, subrange) in broadcast_targets(ring, node, range, &mut random) {
                *copies.entry(receiver).or_default() += 1;
                pending.push((receiver, subrange, step + 1));
            }
        }
        (copies, steps)
    }

    fn expect_one_copy_for_each(ring: &[NodeId], origin: usize, seed: u64) {
        let origin = ring[origin % ring.len()];
        let (copies, _) = broadcast(ring, origin, seed);
        assert!(copies.values().all(|number| *number == 1));
        // The origin gets a copy, too, if it is not the first member of its range.
        let receivers = copies.keys().filter(|node| **node != origin).count();
        assert_eq!(receivers, ring.len() - 1);
    }

    proptest! {
        #[test]
        fn every_other_member_gets_a_broadcast_exactly_once(count in 1..400_usize, seed: u64, origin: usize) {
            expect_one_copy_for_each(&ring(count, seed), origin, seed);
        }

        #[test]
        fn members_with_equal_or_adjacent_positions_get_one_copy_too(
            positions in prop::collection::vec(-40..40_i32, 1..200),
            seed: u64,
            origin: usize,
        ) {
            let id = |(position, number): (i32, u128)| NodeId(u128::from(position.cast_unsigned()) << 96 | number);
            let mut ring: Vec<NodeId> = positions.into_iter().zip(0..).map(id).collect();
            ring.sort();
            expect_one_copy_for_each(&ring, origin, seed);
        }
    }

    #[test]
    fn random_ids_can_have_the_same_position() {
        let seed = 17_922_495_854_748_153_337;
        let ring = ring(117, seed);
        assert!(ring.windows(2).any(|pair| ring_position(pair[0]) == ring_position(pair[1])));
        expect_one_copy_for_each(&ring, 0, seed);
    }

    #[test]
    fn a_thousand_members_are_reached_in_a_few_steps() {
        let ring = ring(1_024, 7);
        let (copies, steps) = broadcast(&ring, ring[99], 7);
        assert!(copies.len() >= 1_023 && steps <= 4, "{steps}");
    }

    #[test]
    fn a_broadcast_reaches_a_member_that_only_a_receiver_knows() {
        let origin_ring = ring(100, 3);
        let mut random = Random::new(1);
        let origin = origin_ring[0];
        let newcomer = NodeId(origin_ring[50].0 + 1);
        let mut receiver_ring = origin_ring.clone();
        receiver_ring.insert(51, newcomer);
        let mut copies = 0;
        let mut pending =
            vec![(origin, BroadcastRange::all(&origin_ring, &mut random), &origin_ring)];
        while let Some((node, range, ring)) = pending.pop() {
            for (receiver, subrange) in broadcast_targets(ring, node, range, &mut random) {
                copies += usize::from(receiver == newcomer);
                pending.push((receiver, subrange, &receiver_ring));
            }
        }
        assert_eq!(copies, 1);
    }
}
