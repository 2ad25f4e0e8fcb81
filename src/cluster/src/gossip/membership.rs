//! Connects the gossip to the failure detector (SWIM): tells it which nodes are members of the cluster, sends its
//! messages, and measures the other members' clock offsets by their acks.

use std::collections::BTreeSet;

use fizz_model::{NodeId, NodeState, Now, WallTime};

use super::{
    Gossip,
    clock::Clock,
    output::Output,
    packet::{AckPayload, BroadcastPayload, Packet},
    peer_clocks::error_from_median,
};
use crate::{
    state::{ClusterState, EncodingVersion},
    swim::{self, Incarnation, MessageKind},
};

/// The releases that read this encoding version know [`Packet::Time`].
const TIME_PACKETS: EncodingVersion = EncodingVersion(16);

impl Gossip {
    /// How far this node's wall clock is ahead of the median of all reachable members' clocks, in milliseconds. `None`
    /// with fewer than two peers, as a single other clock may be the wrong one, unless more have shown a large error before.
    #[must_use]
    pub fn clock_error(&self) -> Option<i64> {
        error_from_median(self.clock_offsets().collect()).or(self.peer_clocks.known_error())
    }

    /// How far the clocks of the reachable peers are ahead of this node's, in milliseconds.
    pub fn clock_offsets(&self) -> impl Iterator<Item = i64> {
        let is_reachable = |node: NodeId| self.swim.state(node) == Some(NodeState::Alive);
        let reachable = self.peer_clocks.offsets().filter(move |(id, _)| is_reachable(*id));
        reachable.map(|(_, offset)| offset)
    }

    /// Reads a peer's clock from its ack, and asks for the whole time if that is not enough.
    pub(super) fn read_clock(
        &mut self,
        peer: NodeId,
        clock: Clock,
        state: &ClusterState,
        now: Now,
    ) {
        let Some(ping_sent_at) = self.swim.last_acked_ping(peer) else { return };
        let reading = (clock, now.monotonic - ping_sent_at);
        let can_ask = state.nodes().get(&peer).is_some_and(|node| {
            node.encoding_version_max().min(state.encoding_version_max()) >= TIME_PACKETS
        });
        if self.peer_clocks.record_ack(peer, reading, can_ask, now) {
            self.outputs
                .push(Output::Send(peer, Packet::Time { wall: now.wall, wants_reply: true }));
        }
    }

    /// Handles a peer's whole time.
    pub(super) fn handle_time(
        &mut self,
        peer: NodeId,
        wall: WallTime,
        wants_reply: bool,
        now: Now,
    ) {
        self.peer_clocks.record_time(peer, wall, now);
        self.peer_clocks.remember_error(self.clock_offsets().collect());
        if wants_reply {
            let reply = Packet::Time { wall: now.wall, wants_reply: false };
            self.outputs.push(Output::Send(peer, reply));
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
                self.peer_clocks.forget(id);
                self.lags.forget(id);
            }
            match writer {
                Some(writer) => drop(self.writers.insert(id, writer)),
                None => {
                    self.writers.remove(&id);
                    self.doubted_peers.remove(&id);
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
                    if state == NodeState::Dead {
                        self.doubted_peers.insert(id);
                        self.peer_clocks.forget(id);
                        self.lags.forget(id);
                    }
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
