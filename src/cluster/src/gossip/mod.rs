//! Gossip: replicates the state between members, in encrypted packets.
//!
//! [`Gossip`] is one member's state machine. It carries the packets of the failure detector, [`Swim`]. New writes are
//! *broadcast* ([`broadcast`]) and reach the cluster in a few network delays. *Anti-entropy* ([`exchange`]) finds lost
//! writes: acks carry a digest of the sender's version vector, and members whose digests differ compare them. Writes
//! that do not fit into packets are *announced* by their id, and *fetched* over a stream.
//!
//! Join tokens and the cluster's keys are part of this module, too.
//!
//! A member sends its own writes and its version vector only after they are durable. It may forward writes of others
//! before that, as their writers have them on disk.

mod clock;
mod stream_messages;
mod exchange;
mod fetches;
mod hold_back;
mod input;
mod output;
mod anti_entropy;
mod membership;
mod dissemination;
mod delivery;
mod keyring;
mod lag;
mod packet;
mod packet_codec;
mod peer_clocks;
mod reconnect;
mod reconnect_schedule;
mod seal;
mod broadcast_range;
mod secret;
mod broadcast;
mod startup;
mod startup_phase;
#[cfg(test)]
mod tests;
mod token;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub use broadcast::{FAN_OUT, REDUNDANCY, broadcast_targets, fragment};
pub use broadcast_range::BroadcastRange;
pub use clock::Clock;
pub use input::{Fetched, Input, WholeState};
pub use keyring::{Epoch, Key, Keyring, reconnect_key};
pub use lag::LAG_MAX;
pub use output::Output;
pub use packet::{
    AckPayload, BroadcastPayload, BucketDigest, BucketVersions, PACKET_BYTES_MAX, Packet,
};
pub use packet_codec::PacketError;
pub use seal::{
    AuthorizedSender, DatagramNumber, PacketOpener, PacketSealer, RejectReason, SEAL_BYTES,
};
pub use secret::ClusterSecret;
pub use stream_messages::{
    JoinRequest, JoinResponse, SyncRequest, SyncResponse, SyncStep, Welcome,
};
pub use token::{ClusterHash, Role, TOKEN_FIELDS_BYTES, Token, TokenFields, psk_for};

use fizz_model::{Millis, MonotonicTime, NodeId, Now, Random};

use crate::{
    state::{ClusterState, Digest, VersionVector, WriterId},
    swim::{self, Config, Incarnation, MessageKind, Swim},
};
use exchange::{ExchangeId, Exchanges, UndeliveredWrites};
use fetches::Fetches;
use hold_back::HoldBack;
use lag::Lags;
use peer_clocks::PeerClocks;
use reconnect_schedule::ReconnectSchedule;
use startup_phase::{STARTUP_INTERVAL, StartupPhase, startup_phase_of};

/// The shortest time between two exchanges that this member starts.
const EXCHANGE_INTERVAL: Millis = Millis(1_000);

/// The gossip state machine of one member.
#[derive(Debug)]
pub struct Gossip {
    me: NodeId,
    swim: Swim,
    random: Random,
    exchanges: Exchanges,
    fetches: Fetches,
    /// Writes that wait for the other writes of their deployment, so that it is applied atomically.
    hold_back: HoldBack,
    /// The version vectors that others have acknowledged as durable.
    acknowledged_vectors: BTreeMap<NodeId, Arc<VersionVector>>,
    /// For each member: the id under which it numbers its writes, and its SWIM incarnation when it started.
    writers: BTreeMap<NodeId, (WriterId, Incarnation)>,
    /// The members whose writes are not accepted in exchanges until their version vector shows that they were not set
    /// back, or have caught up.
    doubted_peers: BTreeSet<NodeId>,
    peer_clocks: PeerClocks,
    lags: Lags,
    reconnect_schedule: ReconnectSchedule,
    /// The digest of the durable state.
    durable_digest: Digest,
    /// Whether others may use this member's version vector to garbage-collect tombstones.
    allows_tombstone_gc: bool,
    /// When the last new write of another member arrived.
    last_change_at: MonotonicTime,
    /// When this member last started an exchange.
    last_exchange_at: Option<MonotonicTime>,
    started_at: MonotonicTime,
    startup_phase: StartupPhase,
    /// The members whose state this member has fully applied since its start.
    synced_with: BTreeSet<NodeId>,
    /// The members that have told this one which of its writes they saw last.
    reported_last_write: BTreeSet<NodeId>,
    /// The number of this member's last write on disk when it started.
    last_own_write: u64,
    /// The state on disk when this member started, unless the others have shown that it was not restored.
    state_at_start: Option<Arc<ClusterState>>,
    has_left: bool,
    outputs: Vec<Output>,
}

impl Gossip {
    /// The gossip of a member that was just started, with the state on its disk.
    #[must_use]
    pub fn new(
        me: NodeId,
        incarnation: Incarnation,
        config: Config,
        state: &ClusterState,
        seed: u64,
        now: Now,
    ) -> Self {
        let mut gossip = Self {
            me,
            reconnect_schedule: ReconnectSchedule::new(&config, now.monotonic),
            swim: Swim::new(me, incarnation, config, seed, now),
            random: Random::new(!seed),
            exchanges: Exchanges::default(),
            fetches: Fetches::default(),
            hold_back: HoldBack::default(),
            acknowledged_vectors: BTreeMap::new(),
            writers: BTreeMap::new(),
            doubted_peers: BTreeSet::new(),
            peer_clocks: PeerClocks::default(),
            lags: Lags::default(),
            durable_digest: state.digest(),
            allows_tombstone_gc: false,
            last_change_at: now.monotonic,
            last_exchange_at: None,
            started_at: now.monotonic,
            startup_phase: startup_phase_of(me, state),
            synced_with: BTreeSet::new(),
            reported_last_write: BTreeSet::new(),
            last_own_write: state.version_vector().last_sequence(state.writer_id()),
            state_at_start: Some(Arc::new(state.clone())),
            has_left: false,
            outputs: vec![],
        };
        let nodes = state.nodes().iter().map(|(id, _)| *id).collect();
        gossip.members_changed(&nodes, state, now);
        gossip
    }

    /// Handles one input.
    pub fn handle(&mut self, input: Input, state: &mut Arc<ClusterState>, now: Now) -> Vec<Output> {
        if self.has_left {
            return vec![];
        }
        self.peer_clocks.follow_own_clock(now);
        match input {
            Input::Packet(sender, packet) => self.handle_packet(sender, packet, state, now),
            Input::Wrote(writes) => self.broadcast_writes(&writes, state.encoding_version()),
            Input::MembersChanged(nodes) => self.members_changed(&nodes, state, now),
            Input::Fetched(peer, writes) => self.fetches.keep_writes(peer, writes),
            Input::FetchEnded(peer, fetched) => self.handle_fetch_end(peer, fetched, state, now),
            Input::Reconnected(peer, whole) => self.handle_reconnection(peer, *whole, state, now),
            Input::Leave => {
                self.handle_swim(swim::Input::Leave, now);
                self.has_left = true;
            }
            Input::ProbeMembers(nodes) => self.handle_swim(swim::Input::ProbeMembers(nodes), now),
            Input::ProbeNow(node) => self.handle_swim(swim::Input::ProbeNow(node), now),
            Input::Tick => {
                self.handle_swim(swim::Input::Tick, now);
                self.reconnect_if_due(now);
            }
        }
        self.advance_startup(state, now);
        self.forward_fetched_announcements(state);
        std::mem::take(&mut self.outputs)
    }

    /// When the next [`Input::Tick`] is due, unless another input comes before.
    #[must_use]
    pub fn next_wake(&self) -> MonotonicTime {
        let startup_wake = match (self.startup_phase, self.last_exchange_at) {
            (StartupPhase::Ready, _) => None,
            (StartupPhase::Comparing | StartupPhase::Rejoining, None) => Some(self.started_at),
            (StartupPhase::Comparing | StartupPhase::Rejoining, Some(last_exchange_at)) => {
                Some(last_exchange_at + STARTUP_INTERVAL)
            }
        };
        startup_wake.into_iter().fold(self.swim.next_wake(), MonotonicTime::min)
    }

    /// Sets the digest of the durable state, and whether others may use its version vector to collect tombstones.
    pub fn set_durable_digest(&mut self, digest: Digest, allows_tombstone_gc: bool) {
        self.durable_digest = digest;
        self.allows_tombstone_gc = allows_tombstone_gc;
    }

    /// Whether this member may write.
    #[must_use]
    pub fn has_synced(&self) -> bool {
        self.startup_phase == StartupPhase::Ready
    }

    /// The failure detector, which has the state of each member.
    #[must_use]
    pub fn membership(&self) -> &Swim {
        &self.swim
    }

    /// The version vector that a member has acknowledged as durable.
    #[must_use]
    pub fn acknowledged_vector(&self, node: NodeId) -> Option<&Arc<VersionVector>> {
        self.acknowledged_vectors.get(&node)
    }

    /// Each member that has lacked writes for [`LAG_MAX`], with a member that has them. One of the two is this member.
    pub fn lagging_members(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        self.lags.overdue(self.me)
    }

    fn handle_packet(
        &mut self,
        sender: NodeId,
        packet: Packet,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        match packet {
            Packet::Swim(message, ack_payload) => {
                self.handle_swim_message(sender, message, ack_payload, state, now)
            }
            Packet::Broadcast(range, payload) => {
                self.handle_broadcast(sender, range, payload, state, now)
            }
            Packet::Compare { number, restarted_writer, short_digests } => {
                let exchange_id = ExchangeId::initiated_by_peer(sender, number);
                let local = self.local_state(state);
                let last_seen = restarted_writer.map_or(0, |writer| {
                    self.hold_back.last_write_of(writer).max(state.last_seen_sequence(writer))
                });
                let output = self.exchanges.handle_compare(
                    exchange_id,
                    &short_digests,
                    last_seen,
                    local,
                    now.monotonic,
                );
                self.apply_exchange_output(sender, output, state, now);
                if restarted_writer.is_some() {
                    self.send_membership(sender);
                }
            }
            Packet::CompareReply { number, versions, needs_stream, last_seen_of_receiver } => {
                self.reconnect_schedule.note_answer(now.monotonic);
                self.reported_last_write.insert(sender);
                self.detect_own_lost_writes(last_seen_of_receiver);
                let exchange_id = ExchangeId::initiated_here(sender, number);
                let local = self.local_state(state);
                let output = self.exchanges.handle_compare_reply(
                    exchange_id,
                    &versions,
                    needs_stream,
                    local,
                );
                if output.packets.is_empty() && output.peer_vector.is_some() {
                    self.note_caught_up(sender);
                }
                self.apply_exchange_output(sender, output, state, now);
            }
            Packet::Writes { number, to_initiator, index, packet_count, versions, writes } => {
                let exchange_id = ExchangeId::of_writes(sender, number, to_initiator);
                let local = self.local_state(state);
                let position = (index, packet_count);
                let output =
                    self.exchanges.handle_writes(exchange_id, position, versions, writes, local);
                match self.apply_exchange_output(sender, output, state, now) {
                    Some(undelivered) => self.exchanges.keep_writes(exchange_id, undelivered),
                    None => self.exchanges.mark_incomplete(exchange_id),
                }
                self.end_exchange(sender, exchange_id, state, now);
            }
            Packet::UseStream { number } => {
                let output = self.exchanges.handle_use_stream(sender, number);
                self.apply_exchange_output(sender, output, state, now);
            }
            Packet::Time { wall, wants_reply } => self.handle_time(sender, wall, wants_reply, now),
        }
    }

    fn handle_swim_message(
        &mut self,
        sender: NodeId,
        message: swim::Message,
        ack_payload: Option<AckPayload>,
        state: &Arc<ClusterState>,
        now: Now,
    ) {
        let is_ack = matches!(message.kind, MessageKind::Ack { .. });
        // The sender was admitted, but the write that makes it a member was lost, so it is not probed yet.
        let is_pending_member =
            self.swim.state(sender).is_none() && self.writers.contains_key(&sender);
        let previous_ack = self.swim.last_acked_ping(sender);
        self.handle_swim(swim::Input::Received(sender, message), now);
        // A late ack to an earlier ping is not used for the clocks, as the time of that ping is no longer known.
        let is_timely = self.swim.last_acked_ping(sender) != previous_ack;
        if is_timely && let Some(ack_payload) = ack_payload {
            self.reconnect_schedule.note_answer(now.monotonic);
            self.read_clock(sender, ack_payload.clock, state, now);
        }
        let may_compare =
            self.last_exchange_at.is_none_or(|time| now.monotonic - time >= EXCHANGE_INTERVAL);
        if is_pending_member && may_compare && self.has_synced() {
            self.start_exchange(sender, state, now);
        }
        if is_ack && let Some(ack_payload) = ack_payload {
            self.handle_ack_payload(sender, ack_payload, state, now);
        }
    }

    /// Delivers the kept writes of an exchange, and merges the peer's version vector, once all packets have arrived.
    fn end_exchange(
        &mut self,
        peer: NodeId,
        exchange_id: ExchangeId,
        state: &mut Arc<ClusterState>,
        now: Now,
    ) {
        if let Some((peer_vector, UndeliveredWrites { held_back_writes, unreadable_writes })) =
            self.exchanges.take_complete(exchange_id)
            && self.deliver_held_back_writes(held_back_writes, &peer_vector, state, now)
        {
            self.merge_version_vector(peer, &peer_vector, &unreadable_writes, state, now);
        }
    }
}
