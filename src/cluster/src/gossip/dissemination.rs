//! Broadcasts new writes and membership updates, and forwards those of others (see [`super::broadcast`]).
//!
//! If writes are too large or too many for packets, only their dots are announced. Receivers then fetch the writes from
//! the sender over a stream.

use std::sync::Arc;

use fizz_model::{NodeId, Now};

use super::{
    Gossip,
    broadcast::{REDUNDANCY, broadcast_targets, fragment},
    broadcast_range::BroadcastRange,
    exchange::split_oversized,
    output::Output,
    packet::{BroadcastPayload, Packet},
};
use crate::{
    state::{ClusterState, Dot, EncodingVersion, Write},
    swim,
};

/// The maximum number of writes that are broadcast in packets at once. More are fetched by stream: a deployment of
/// a thousand services has as many writes, and encrypting them for each member would block the event loop for too long.
const BROADCAST_WRITES_MAX: usize = 128;

impl Gossip {
    /// Handles a broadcast for the members in a range of node ids.
    pub(super) fn handle_broadcast(
        &mut self,
        sender: NodeId,
        range: BroadcastRange,
        mut payload: BroadcastPayload,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        // The sender may have been set back. If not, the exchange that shows this also brings its writes.
        if self.doubted_peers.contains(&sender) {
            payload.writes.clear();
            payload.announcements.clear();
        }
        // An announcement promises that its sender has the write. So this member forwards an announcement only once it has the write
        // itself.
        let (known, missing): (Vec<Dot>, Vec<Dot>) =
            payload.announcements.iter().partition(|dot| state.has_seen(**dot));
        let forwarded = BroadcastPayload { announcements: known, ..payload.clone() };
        self.forward(range, &forwarded, Output::Send);
        for dot in missing {
            self.fetches.add_announcement(dot, range, now.monotonic);
            self.start_fetch(sender, now);
        }
        for bytes in &payload.writes {
            if let Ok(write) = state.decode_readable_write(bytes) {
                self.receive_write(write, state, now);
            }
        }
        self.deliver_ready_writes(state, now);
        if !payload.updates.is_empty() {
            self.handle_swim(swim::Input::Updates(payload.updates), now);
        }
    }

    /// Broadcasts this member's own writes once they are durable.
    pub(super) fn broadcast_writes(&mut self, writes: &[Write], encoding_version: EncodingVersion) {
        let (writes, announcements) = if writes.len() > BROADCAST_WRITES_MAX {
            // A member that fetches the last write gets all of them.
            (vec![], writes.iter().map(|write| write.dot).max().into_iter().collect())
        } else {
            split_oversized(writes, encoding_version)
        };
        self.broadcast(
            BroadcastPayload { writes, announcements, ..BroadcastPayload::default() },
            Output::SendAfterPersist,
        );
    }

    /// Broadcasts a payload to all members.
    pub(super) fn broadcast(
        &mut self,
        payload: BroadcastPayload,
        output: fn(NodeId, Packet) -> Output,
    ) {
        for payload in fragment(payload) {
            for _ in 0..REDUNDANCY {
                let range = BroadcastRange::all(self.swim.living_members(), &mut self.random);
                self.forward(range, &payload, output);
            }
        }
    }

    /// Sends a payload to the members that forward it within a range.
    fn forward(
        &mut self,
        range: BroadcastRange,
        payload: &BroadcastPayload,
        output: fn(NodeId, Packet) -> Output,
    ) {
        if payload.is_empty() {
            return;
        }
        for (receiver, range) in
            broadcast_targets(self.swim.living_members(), self.me, range, &mut self.random)
        {
            self.outputs.push(output(receiver, Packet::Broadcast(range, payload.clone())));
        }
    }

    /// Forwards the announcements whose writes have arrived since.
    pub(super) fn forward_fetched_announcements(&mut self, state: &ClusterState) {
        for (dot, ranges) in self.fetches.take_arrived(|dot| state.has_seen(dot)) {
            let payload =
                BroadcastPayload { announcements: vec![dot], ..BroadcastPayload::default() };
            ranges
                .into_iter()
                .for_each(|range| self.forward(range, &payload, Output::SendAfterPersist));
        }
    }
}
