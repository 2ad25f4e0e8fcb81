//! Ranges of the ring: the members of the cluster, sorted by id. A broadcast names the range in which its receiver must
//! forward it.

use std::cmp::Ordering;

use fizz_model::{NodeId, Random};

/// A range of positions in the ring, which may wrap around. A position is the leading 32 bits of an id, so
/// several members can have the same position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BroadcastRange {
    /// The position before the first one of the range.
    pub start: u32,
    /// The number of positions.
    pub length: u32,
}

impl BroadcastRange {
    /// The whole ring, beginning at a random member. One position that no member has is left out, as a length
    /// cannot distinguish the whole ring from an empty range.
    #[must_use]
    pub fn all(ring: &[NodeId], random: &mut Random) -> Self {
        let first = ring.get(random.below(ring.len())).copied().map_or(0, ring_position);
        let mut start = first.wrapping_sub(1);
        while ring.binary_search_by_key(&start, |node| ring_position(*node)).is_ok() {
            start = start.wrapping_sub(1);
        }
        Self { start, length: u32::MAX }
    }

    /// The empty range, for a message that its receiver does not forward.
    #[must_use]
    pub fn empty() -> Self {
        Self { start: 0, length: 0 }
    }

    /// The members of a sorted ring that are in the range: the index of the first one, and their number.
    pub(super) fn members(self, ring: &[NodeId]) -> (usize, usize) {
        let last = self.start.wrapping_add(self.length);
        let begin = ring.partition_point(|node| ring_position(*node) <= self.start);
        let end = ring.partition_point(|node| ring_position(*node) <= last);
        match last.cmp(&self.start) {
            Ordering::Greater => (begin, end - begin),
            Ordering::Equal => (begin, 0),
            Ordering::Less => (begin, ring.len() - begin + end),
        }
    }
}

/// The position of an id in the ring.
pub(super) fn ring_position(node: NodeId) -> u32 {
    (node.0 >> 96) as u32
}
