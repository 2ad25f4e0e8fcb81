//! Connects the gossip to the failure detector (SWIM): tells it which nodes are members of the cluster, sends its
//! messages, and measures the other members' clock offsets by their acks.

use std::collections::BTreeSet;

use fizz_model::{CLOCK_ERROR_MAX, NodeId, NodeState, Now};

use super::{
    Gossip,
    clock::Clock,
    output::Output,
    packet::{AckPayload, BroadcastPayload, Packet},
};
use crate::{
    state::ClusterState,
    swim::{self, Incarnation, MessageKind},
};

impl Gossip {
    /// The offset of this node's wall clock from the median clock of its reachable peers, in milliseconds. `None` with
    /// fewer than two peers, as a single other clock may be the wrong one.
    #[must_use]
    pub fn clock_error(&self) -> Option<i64> {
        let is_reachable = |node: &&NodeId| self.swim.state(**node) == Some(NodeState::Alive);
        let reachable = self.clock_offsets.iter().filter(|(id, _)| is_reachable(id));
        let mut offsets: Vec<i64> = reachable.map(|(_, offset)| *offset).collect();
        offsets.sort_unstable();
        (offsets.len() >= 2).then(|| -offsets[offsets.len() / 2])
    }

    /// Measures the offset of a peer's clock by its ack, unless the round trip took too long to tell.
    pub(super) fn update_clock_offset(&mut self, peer: NodeId, clock: Clock, now: Now) {
        let Some(ping_sent_at) = self.swim.last_acked_ping(peer) else { return };
        let round_trip = now.monotonic - ping_sent_at;
        let offset = clock.offset_beyond_round_trip(now.wall.0, round_trip.0);
        if offset != 0 || round_trip <= CLOCK_ERROR_MAX {
            self.clock_offsets.insert(peer, offset);
        }
    }

    /// Updates the membership from some nodes' records in the replicated state.
    pub(super) fn members_changed(
        &mut self,
        nodes: &BTreeSet<NodeId>,
        state: &ClusterState,
        now: Now,
    ) {
        let me = self.me;
        for &id in nodes.iter().filter(|id| **id != me) {
            let record = state.joined_node(id);
            // The version vector that a member has acknowledged is dropped if it has restarted, or numbers its writes
            // under another writer id: its data directory may have been restored. It sends a new vector.
            let writer = record.map(|node| (node.writer, Incarnation(node.incarnation)));
            if self.writers.get(&id).copied() != writer {
                self.acknowledged_vectors.remove(&id);
            }
            match writer {
                Some(writer) => drop(self.writers.insert(id, writer)),
                None => {
                    self.writers.remove(&id);
                    self.clock_offsets.remove(&id);
                }
            }
            match record.filter(|node| node.is_member()) {
                Some(record) => {
                    let incarnation = Incarnation(record.incarnation);
                    self.handle_swim(swim::Input::MemberAdded(id, incarnation), now);
                }
                None if self.swim.state(id).is_some() => {
                    self.handle_swim(swim::Input::MemberRemoved(id), now);
                }
                None => {}
            }
        }
    }

    /// Passes an input to the failure detector, and carries out its outputs.
    pub(super) fn handle_swim(&mut self, input: swim::Input, now: Now) {
        for output in self.swim.handle(input, now) {
            match output {
                swim::Output::Send(receiver, message) => {
                    let is_ack = matches!(message.kind, MessageKind::Ack { .. });
                    let ack_payload = is_ack.then(|| self.ack_payload(now));
                    self.outputs.push(Output::Send(receiver, Packet::Swim(message, ack_payload)));
                }
                swim::Output::Broadcast(updates) => {
                    self.broadcast(
                        BroadcastPayload { updates, ..BroadcastPayload::default() },
                        Output::Send,
                    );
                }
                swim::Output::StateChanged(id, state) => {
                    self.outputs.push(Output::MemberChanged(id, state))
                }
            }
        }
    }

    fn ack_payload(&self, now: Now) -> AckPayload {
        AckPayload {
            digest: self.durable_digest,
            allows_tombstone_gc: self.allows_tombstone_gc,
            clock: Clock::from_millis(now.wall.0),
        }
    }
}
