//! A *claim* is the record of a new container whose replica must not run twice. The container starts once a majority of the
//! members has that record. After any later partition, the only side that may begin another container knows about this one.

use fizz_cluster::gossip::Input;
use fizz_model::{Millis, MonotonicTime, NodeId};

use super::{
    local_container::OpenClaim,
    members::{Side, other_members},
};
use crate::{Now, cluster::quorum::GOSSIP_PROPAGATION_TIME, store::Store};

/// The shortest and the longest time between two looks at an open claim. Most are confirmed while the runtime still creates
/// their container.
const CHECK_INTERVAL_MIN: Millis = Millis(20);
const CHECK_INTERVAL_MAX: Millis = Millis::from_secs(1);

/// How many members are asked whether the record has left this node.
const WITNESSES: usize = 3;

impl OpenClaim {
    pub(super) fn new(now: MonotonicTime) -> Self {
        Self { since: now, broadcast_at: None, next_ping: now + CHECK_INTERVAL_MIN }
    }

    /// Sends the pings that are due. Returns the time until the next look, or `None` if the claim is confirmed. Without a
    /// majority, all members of this side must confirm it.
    pub(super) fn advance(&mut self, store: &mut Store, now: Now) -> Option<Millis> {
        let living: Vec<NodeId> = other_members(store).filter(|it| store.is_alive(*it)).collect();
        let needed = match Side::of(store) {
            Side::Majority => other_members(store).count().div_ceil(2),
            Side::Half | Side::Minority => living.len(),
        };
        if needed == 0 {
            return None;
        }

        // A member with the same state has the record, and has none of a rival that this node lacks. In a busy cluster two states
        // are rarely the same, so time stands in for that.
        let is_in_sync = store.cluster.last_in_sync().is_some_and(|at| at > self.since);
        if is_in_sync || now.monotonic >= self.since + GOSSIP_PROPAGATION_TIME {
            self.broadcast_at.get_or_insert(now.monotonic);
        }

        let membership = store.cluster.membership()?;
        let (confirmers, mut awaited): (Vec<NodeId>, Vec<NodeId>) =
            living.into_iter().partition(|node| {
                self.broadcast_at.is_some_and(|at| membership.last_acked_ping(*node) >= Some(at))
            });
        let is_catching_up = store.cluster.partition_recovery_until(now.monotonic).is_some();
        if confirmers.len() >= needed && !is_catching_up {
            return None;
        }

        if now.monotonic >= self.next_ping {
            let age = now.monotonic - self.since;
            let interval = Millis(age.0 / 4).clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX);
            self.next_ping = now.monotonic + interval;
            if self.broadcast_at.is_none() {
                awaited.truncate(WITNESSES);
            }
            store.handle_gossip(Input::ProbeMembers(awaited), now);
        }
        Some(self.next_ping - now.monotonic)
    }
}
