//! What this node knows about its side of a possible partition, and the lease of its *workers*: the single replicas that
//! nothing connects to.
//!
//! A worker follows the rules of a [singleton](super::singleton), with two differences. Its node stops it only if it reaches
//! fewer than half of the members, as the others are no majority until then. And its node sends pings for the lease only while
//! a member does not respond.

use fizz_model::{ContainerId, Millis, MonotonicTime, NodeId, NodeState, ServiceKey};

use super::members::{other_members, ping_for_quorum};
use crate::{
    Now,
    cluster::quorum::{
        FAILOVER_DELAY, GOSSIP_PROPAGATION_TIME, PROBE_INTERVAL, Quorum, QuorumChange,
    },
    overlap::{Overlap, is_bound_to_one_node},
    store::Store,
};

/// The time after which a container that waits for an ack looks again, as an ack changes no record.
const ACK_CHECK_INTERVAL: Millis = Millis(50);

/// Whether this node may run workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WorkerLease {
    Held,
    /// It is not certain yet. The value is the time until the next look.
    Awaited(Millis),
    Lost,
}

/// Follows the acks of the other members while it is in doubt whether enough of them respond.
#[derive(Debug, Default)]
pub(super) struct MajorityWatch {
    /// Whether a majority has answered since the daemon started.
    has_seen_majority: bool,
    /// Whether this node may have a worker with a lease.
    has_workers: bool,
    doubt: Option<Doubt>,
    /// The workers that are being stopped.
    pub(super) fenced: Vec<ContainerId>,
}

/// The leases during a time in which not all members respond.
#[derive(Debug)]
struct Doubt {
    since: MonotonicTime,
    majority: Quorum,
    half: Quorum,
    /// When this node will have learned what the others did while it had lost `half`.
    caught_up_at: MonotonicTime,
}

impl MajorityWatch {
    pub(super) fn has_seen_majority(&self) -> bool {
        self.has_seen_majority
    }

    /// Notes that this node has a container of a worker with a lease.
    pub(super) fn note_worker(&mut self) {
        self.has_workers = true;
    }

    /// When the next round of pings is due.
    pub(super) fn due(&self) -> Option<MonotonicTime> {
        self.doubt.as_ref()?.majority.due()
    }

    pub(super) fn worker_lease(&self, now: MonotonicTime) -> WorkerLease {
        let Some(doubt) = &self.doubt else {
            let awaited = WorkerLease::Awaited(ACK_CHECK_INTERVAL);
            return if self.has_seen_majority { WorkerLease::Held } else { awaited };
        };
        if doubt.half.is_lost(now) {
            WorkerLease::Lost
        } else if doubt.half.held_since().is_none() {
            WorkerLease::Awaited(ACK_CHECK_INTERVAL)
        } else if now < doubt.caught_up_at {
            WorkerLease::Awaited(doubt.caught_up_at - now)
        } else {
            WorkerLease::Held
        }
    }

    /// The time until it may be certain that a dead node has stopped its workers. `None` if it is certain.
    pub(super) fn fencing_time(
        &self,
        store: &Store,
        node: NodeId,
        now: MonotonicTime,
    ) -> Option<Millis> {
        let Some(doubt) = &self.doubt else { return Some(ACK_CHECK_INTERVAL) };
        let dead_since = store.cluster.dead_since(node);
        let held_since =
            doubt.majority.held_since().filter(|_| doubt.majority.start_delay(now).is_some());
        let Some((dead_since, held_since)) = dead_since.zip(held_since) else {
            return Some(PROBE_INTERVAL);
        };
        let remaining = (dead_since.max(held_since) + FAILOVER_DELAY) - now;
        (remaining != Millis(0)).then_some(remaining)
    }

    /// Updates the leases, and sends the pings for them. Returns whether the workers must stop.
    pub(super) fn update(&mut self, store: &mut Store, now: Now) -> bool {
        let is_needed = !self.has_seen_majority || self.has_workers || !self.fenced.is_empty();
        let Some(membership) = store.cluster.membership().filter(|_| is_needed) else {
            self.doubt = None;
            return false;
        };
        let is_anyone_silent = membership
            .states()
            .any(|(_, state, _)| matches!(state, NodeState::Unreachable | NodeState::Dead));
        let is_quiet = !is_anyone_silent && self.doubt.is_none();
        if is_quiet && self.has_seen_majority {
            return false;
        }

        let others: Vec<NodeId> = other_members(store).collect();
        let mut acks: Vec<MonotonicTime> =
            others.iter().filter_map(|node| membership.last_acked_ping(*node)).collect();
        let is_first_majority = !self.has_seen_majority && acks.len() >= others.len().div_ceil(2);
        self.has_seen_majority |= is_first_majority;
        if is_quiet && (self.has_seen_majority || !self.has_workers) {
            return false;
        }

        let doubt = self.doubt.get_or_insert_with(|| Doubt {
            since: now.monotonic,
            majority: Quorum::default(),
            half: Quorum::default(),
            caught_up_at: now.monotonic,
        });
        // An older ack could end a lease before the first pings are answered.
        acks.retain(|sent_at| *sent_at + PROBE_INTERVAL >= doubt.since);
        let was_lost = doubt.half.is_lost(now.monotonic);
        doubt.majority.update(others.len(), &acks, now.monotonic);
        // Half of the members are a majority of all but one.
        let change = doubt.half.update(others.len().saturating_sub(1), &acks, now.monotonic);
        let is_lost = doubt.half.is_lost(now.monotonic);
        if was_lost && !is_lost {
            doubt.caught_up_at = now.monotonic + GOSSIP_PROPAGATION_TIME;
        }
        if was_lost != is_lost
            || change == QuorumChange::Lost
            || (is_first_majority && is_anyone_silent)
        {
            store.work_queue.enqueue_all();
        }

        let is_over = !is_anyone_silent
            && self.fenced.is_empty()
            && doubt.majority.start_delay(now.monotonic) == Some(Millis(0));
        if is_over {
            self.doubt = None;
        } else if doubt.majority.take_due_probe(now.monotonic) {
            ping_for_quorum(store, &others, now);
            self.has_workers = own_workers(store).next().is_some();
        }
        is_lost || change == QuorumChange::Lost
    }
}

/// Whether a service is a worker that another node may take over. That needs three members, and a second node that can run it.
pub(super) fn has_lease(store: &Store, key: &ServiceKey, overlap: Overlap) -> bool {
    overlap == Overlap::Worker
        && other_members(store).nth(1).is_some()
        && !is_bound_to_one_node(store, key)
}

/// This node's containers of workers with a lease.
pub(super) fn own_workers(store: &Store) -> impl Iterator<Item = ContainerId> {
    let workers = store.state.containers_on(store.me).filter(|container| {
        let key = &container.service;
        container.one_off.is_none() && has_lease(store, key, Overlap::of(store, key))
    });
    workers.map(|container| container.id)
}
