//! Anti-entropy: finds and repairs lost broadcasts. Members compare their version vectors, and each gets the writes
//! that it lacks (see [`super::exchange`]).
//!
//! A version vector tells which writes a member has; SWIM's acks carry a digest of it. The missing writes arrive in the
//! packets of an exchange, or are fetched over a stream.
//!
//! A tombstone may be garbage-collected once the vectors of all members cover it. Each node numbers its writes, and a
//! vector covers them only up to the first missing number. If that node has left, the missing write may never arrive.
//! A member with such a gap clears `allows_tombstone_gc`: the others then keep their tombstones.

use std::sync::Arc;

use fizz_model::{Millis, MonotonicTime, NodeId, Now};

use super::{
    EXCHANGE_INTERVAL, Gossip,
    broadcast::fragment,
    broadcast_range::BroadcastRange,
    delivery::DeliveryOutcome,
    exchange::{ExchangeOutput, LocalState, UndeliveredWrites},
    output::Output,
    packet::{AckPayload, BroadcastPayload, Packet},
};
use crate::state::{ClusterState, CodecError, VersionVector};

/// If no write has arrived for this long and the digests still differ, writes were lost. Exchanges then run at this
/// shorter interval.
const IDLE_EXCHANGE_INTERVAL: Millis = Millis(100);

impl Gossip {
    /// The state that a peer's packets are compared with.
    pub(super) fn local_state<'a>(&self, state: &'a ClusterState) -> LocalState<'a> {
        LocalState { state, allows_tombstone_gc: self.allows_tombstone_gc }
    }

    /// Compares an ack's digest. If it differs from this member's digest, an exchange starts, unless the last one was
    /// too recent.
    pub(super) fn handle_ack_payload(
        &mut self,
        peer: NodeId,
        ack_payload: AckPayload,
        state: &Arc<ClusterState>,
        now: Now,
    ) {
        let peer_digest = ack_payload.digest;
        if self.has_synced() {
            self.lags.record_digest(peer, peer_digest, state, now.monotonic);
        }
        if peer_digest == state.digest() {
            self.outputs.push(Output::StateMatchesPeer);
            self.note_caught_up(peer);
            self.note_peer_vector(
                peer,
                state.version_vector_shared(),
                ack_payload.allows_tombstone_gc,
                state,
                now,
            );
        } else if peer_digest != self.durable_digest {
            let elapsed = |time: MonotonicTime| now.monotonic - time;
            let is_due =
                self.last_exchange_at.is_none_or(|time| elapsed(time) >= EXCHANGE_INTERVAL);
            let has_lost_writes = elapsed(self.last_change_at) >= IDLE_EXCHANGE_INTERVAL
                && self.last_exchange_at.is_none_or(|time| elapsed(time) >= IDLE_EXCHANGE_INTERVAL);
            if self.has_synced() && (is_due || has_lost_writes) {
                self.start_exchange(peer, state, now);
            }
        }
    }

    /// Records that this member has everything that a peer had when they compared.
    pub(super) fn note_caught_up(&mut self, peer: NodeId) {
        self.synced_with.insert(peer);
        self.outputs.push(Output::ReceivedAllFrom(peer));
    }

    pub(super) fn start_exchange(&mut self, peer: NodeId, state: &ClusterState, now: Now) {
        let has_restarted = !self.has_synced();
        let packet = self.exchanges.start(peer, has_restarted, state, now.monotonic);
        self.last_exchange_at = Some(now.monotonic);
        self.outputs.push(Output::Send(peer, packet));
    }

    /// Applies the output of an exchange. Returns the received writes that are *held back* until the rest of their
    /// deployment arrives, and those that only a newer release can read. Returns `None` if any write was dropped: the
    /// exchange is then incomplete, and a later one brings that write again.
    pub(super) fn apply_exchange_output(
        &mut self,
        peer: NodeId,
        output: ExchangeOutput,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) -> Option<UndeliveredWrites> {
        if let Some((peer_vector, allows_tombstone_gc)) = output.peer_vector {
            self.note_peer_vector(peer, Arc::new(peer_vector), allows_tombstone_gc, state, now);
        }
        let is_doubted = self.doubted_peers.contains(&peer);
        let mut is_incomplete = is_doubted;
        let mut undelivered = UndeliveredWrites::default();
        for bytes in output.writes.iter().filter(|_| !is_doubted) {
            let decoded = state.decode_readable_write(bytes);
            match decoded.map(|write| self.receive_write(write, state, now)) {
                Ok(DeliveryOutcome::Applied) => {}
                Ok(DeliveryOutcome::HeldBack(write)) => undelivered.held_back_writes.push(write),
                Err(CodecError::Version(_)) => {
                    is_incomplete |= undelivered.unreadable_writes.add(bytes).is_err()
                }
                Ok(DeliveryOutcome::Dropped) | Err(_) => is_incomplete = true,
            }
        }
        self.deliver_ready_writes(state, now);
        // The packets may acknowledge writes that are not on disk yet, so they are sent once those are.
        self.outputs.extend(
            output.packets.into_iter().map(|packet| Output::SendAfterPersist(peer, packet)),
        );
        if output.needs_fetch {
            self.start_fetch(peer, now);
        }
        (!is_incomplete).then_some(undelivered)
    }

    /// Records a peer's version vector.
    pub(super) fn note_peer_vector(
        &mut self,
        peer: NodeId,
        peer_vector: Arc<VersionVector>,
        allows_tombstone_gc: bool,
        state: &ClusterState,
        now: Now,
    ) {
        if state.can_send_delta(&peer_vector) {
            self.doubted_peers.remove(&peer);
        } else {
            self.doubted_peers.insert(peer);
        }
        self.lags.record_vector(peer, &peer_vector, state, now.monotonic);
        // If the peer has more writes of this member than this member itself, this member's disk was restored from a backup.
        self.detect_own_lost_writes(peer_vector.last_sequence(state.writer_id()));
        if allows_tombstone_gc {
            let known = self.acknowledged_vectors.entry(peer).or_default();
            // While no member writes, all vectors are the same and shared.
            if !Arc::ptr_eq(known, &peer_vector) {
                if peer_vector.covers(known) {
                    *known = peer_vector;
                } else if !known.covers(&peer_vector) {
                    Arc::make_mut(known).join(&peer_vector);
                }
            }
        }
    }

    /// Sends the current membership to a member that was just started.
    pub(super) fn send_membership(&mut self, receiver: NodeId) {
        let updates = self.swim.membership_updates();
        for payload in fragment(BroadcastPayload { updates, ..BroadcastPayload::default() }) {
            // The range names the members that the receiver forwards the packet to: none.
            let packet = Packet::Broadcast(BroadcastRange::empty(), payload);
            self.outputs.push(Output::Send(receiver, packet));
        }
    }
}
