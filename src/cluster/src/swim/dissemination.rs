//! SWIM's dissemination: updates about the state of members that are piggybacked on probes and acks, in case a
//! broadcast was lost.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, btree_map::Entry},
};

use fizz_model::NodeId;

use super::message::MembershipUpdate;

/// The maximum number of queued updates. A full queue drops the update with the fewest transmissions left.
const UPDATES_MAX: usize = 4_096;

/// The updates to piggyback: those with the most transmissions left first, then the latest.
#[derive(Clone, Debug, Default)]
pub(super) struct DisseminationQueue {
    items: BTreeMap<Priority, MembershipUpdate>,
    /// The priority of the update about each member.
    priorities: BTreeMap<NodeId, Priority>,
    /// The number of updates that were ever added.
    added: u64,
}

/// The transmissions left, and the update's sequence number.
type Priority = (Reverse<u8>, Reverse<u64>);

impl DisseminationQueue {
    /// Adds an update, replacing an earlier one about the same member.
    pub(super) fn add(&mut self, update: MembershipUpdate, repeats: u8) {
        self.remove(update.member);
        if repeats == 0 {
            return;
        }
        if self.items.len() >= UPDATES_MAX
            && let Some((_, last)) = self.items.pop_last()
        {
            self.priorities.remove(&last.member);
        }
        self.added += 1;
        self.insert(update, (Reverse(repeats), Reverse(self.added)));
    }

    /// Returns up to `count` updates, the least transmitted first, and counts this transmission.
    pub(super) fn take_next(&mut self, count: usize) -> Vec<MembershipUpdate> {
        let next = (0..count).map_while(|_| self.items.pop_first());
        let chosen: Vec<(Priority, MembershipUpdate)> = next.collect();
        for ((Reverse(transmissions_left), sequence), update) in &chosen {
            match transmissions_left
                .checked_sub(1)
                .filter(|transmissions_left| *transmissions_left > 0)
            {
                Some(transmissions_left) => {
                    self.insert(*update, (Reverse(transmissions_left), *sequence))
                }
                None => drop(self.priorities.remove(&update.member)),
            }
        }
        chosen.into_iter().map(|(_, update)| update).collect()
    }

    /// Removes the update about a member.
    pub(super) fn remove(&mut self, member: NodeId) {
        if let Entry::Occupied(priority) = self.priorities.entry(member) {
            self.items.remove(&priority.remove());
        }
    }

    fn insert(&mut self, update: MembershipUpdate, priority: Priority) {
        self.items.insert(priority, update);
        self.priorities.insert(update.member, priority);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swim::{Incarnation, MemberClaim};

    fn update(member: u128, incarnation: u32) -> MembershipUpdate {
        MembershipUpdate {
            member: NodeId(member),
            incarnation: Incarnation(incarnation),
            claim: MemberClaim::Alive,
        }
    }

    #[test]
    fn an_update_is_retransmitted_a_limited_number_of_times() {
        let mut queue = DisseminationQueue::default();
        queue.add(update(1, 1), 2);
        assert_eq!(queue.take_next(8), [update(1, 1)]);
        queue.add(update(2, 1), 2);
        assert_eq!(queue.take_next(1), [update(2, 1)], "the latest first");
        assert_eq!(queue.take_next(8).len(), 2);
        assert!(queue.take_next(8).is_empty());
    }

    #[test]
    fn a_newer_update_of_a_member_replaces_the_older_one() {
        let mut queue = DisseminationQueue::default();
        queue.add(update(1, 1), 4);
        queue.add(update(1, 2), 4);
        assert_eq!(queue.take_next(8), [update(1, 2)]);
    }
}
