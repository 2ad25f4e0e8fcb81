//! Anti-entropy in packets: two members find out which writes each of them lacks, and send just those. One such
//! comparison is an *exchange*. A version vector has the number of each writer's last write. Its entries are grouped
//! into *buckets* by writer, so that a few digests show where two vectors differ.
//!
//! Four steps, each of a few packets at most: (1) the digests of the initiator's version vector buckets; (2) the peer's
//! entries in the buckets that differ; (3) the writes that the peer lacks, and the initiator's entries; (4) the writes
//! that the initiator lacks. Nothing is sent again. If a packet is lost, the received writes are kept, and the next
//! exchange continues from there. A difference that is too large for packets is fetched (downloaded) over a stream.
//!
//! Both members save their version vector when the buckets are compared. Equal buckets mean that the peer has the
//! writes that this member had at that time. The current vector may have newer ones, which the peer lacks.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{Millis, MonotonicTime, NodeId};

use super::packet::{BucketDigest, BucketVersions, LISTS_BYTES_MAX, Packet, WRITE_BYTES_MAX};
use crate::state::{
    BUCKETS, BucketSet, ClusterState, Dot, EncodingVersion, UnreadableWrites, VersionVector, Write,
    encode_write_in,
};

/// The largest delta (the writes that a peer lacks) that is sent in packets, in bytes; a larger one is fetched by
/// stream.
const DELTA_BYTES_MAX: usize = 16 << 10;

/// The maximum number of version vector entries in a packet. Writes fit beside them.
const VECTOR_ENTRIES_MAX: usize = 56;

/// The longest duration of an exchange.
const EXCHANGE_DURATION_MAX: Millis = Millis(2_000);

/// The maximum number of concurrent exchanges.
const EXCHANGES_MAX: usize = 64;

/// The maximum number of packets with writes in one direction.
const PACKETS_MAX: u16 = 64;

/// The exchanges in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct Exchanges {
    /// The number of the last exchange that this member started.
    last_number: u16,
    active: BTreeMap<ExchangeId, Exchange>,
}

/// Identifies an exchange: the peer, its number, and its initiator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ExchangeId {
    peer: NodeId,
    number: u16,
    initiator: Initiator,
}

/// The initiator of an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Initiator {
    Local,
    Peer,
}

impl ExchangeId {
    /// An exchange that this member started.
    pub(super) fn initiated_here(peer: NodeId, number: u16) -> Self {
        Self { peer, number, initiator: Initiator::Local }
    }

    /// An exchange that the peer started.
    pub(super) fn initiated_by_peer(peer: NodeId, number: u16) -> Self {
        Self { peer, number, initiator: Initiator::Peer }
    }

    /// The exchange of a packet with writes. `to_initiator`: the packet was sent to the initiator.
    pub(super) fn of_writes(peer: NodeId, number: u16, to_initiator: bool) -> Self {
        if to_initiator {
            Self::initiated_here(peer, number)
        } else {
            Self::initiated_by_peer(peer, number)
        }
    }
}

/// The local state that a peer's packets are compared with.
#[derive(Clone, Copy, Debug)]
pub(super) struct LocalState<'a> {
    /// The replicated state.
    pub(super) state: &'a ClusterState,
    /// Whether others may use this state's version vector to garbage-collect tombstones.
    pub(super) allows_tombstone_gc: bool,
}

/// An exchange with one peer.
#[derive(Clone, Debug)]
struct Exchange {
    /// This member's version vector when the buckets were compared.
    initial_vector: Arc<VersionVector>,
    expires_at: MonotonicTime,
    /// The peer's version vector entries, once received.
    peer_versions: Option<BucketVersions>,
    /// The indices of the received packets.
    received_packets: BTreeSet<u16>,
    packet_count: u16,
    /// Whether a write was deferred, as the state could not apply it yet, so that the peer's version vector must not be
    /// merged.
    is_incomplete: bool,
    undelivered: UndeliveredWrites,
}

/// Received writes that were not applied at once.
#[derive(Clone, Debug, Default)]
pub(super) struct UndeliveredWrites {
    /// Writes that are held back. They are applied together at the end of the exchange.
    pub(super) held_back_writes: Vec<Write>,
    /// Writes in an encoding version that this member does not read.
    pub(super) unreadable_writes: UnreadableWrites,
}

/// The result of handling a packet of an exchange.
#[derive(Clone, Debug, Default)]
pub(super) struct ExchangeOutput {
    /// Packets for the peer, to be sent once the state is durable.
    pub(super) packets: Vec<Packet>,
    /// The peer's version vector, and whether it may be used to collect tombstones.
    pub(super) peer_vector: Option<(VersionVector, bool)>,
    /// Encoded writes to apply.
    pub(super) writes: Vec<Vec<u8>>,
    /// Whether to fetch the peer's writes by stream.
    pub(super) needs_fetch: bool,
}

impl Exchanges {
    /// Starts an exchange, and returns the packet of step 1.
    pub(super) fn start(
        &mut self,
        peer: NodeId,
        has_restarted: bool,
        state: &ClusterState,
        now: MonotonicTime,
    ) -> Packet {
        let restarted_writer = has_restarted.then(|| state.writer_id());
        self.last_number = self.last_number.wrapping_add(1);
        let number = self.last_number;
        self.insert(ExchangeId::initiated_here(peer, number), state, now);
        Packet::Compare { number, restarted_writer, short_digests: short_digests(state) }
    }

    /// Handles step 1: answers with the entries of the buckets that differ. `last_seen_of_receiver`: if the peer was just
    /// started, the number of its last write that this member has seen; otherwise 0.
    pub(super) fn handle_compare(
        &mut self,
        exchange_id: ExchangeId,
        peer_digests: &[(u8, BucketDigest)],
        last_seen_of_receiver: u64,
        local: LocalState<'_>,
        now: MonotonicTime,
    ) -> ExchangeOutput {
        let peer_digests: BTreeMap<usize, BucketDigest> = peer_digests
            .iter()
            .map(|(bucket, digest)| (usize::from(*bucket) % BUCKETS, *digest))
            .collect();
        let local_digests: BTreeMap<usize, BucketDigest> = short_digests(local.state)
            .into_iter()
            .map(|(bucket, digest)| (usize::from(bucket), digest))
            .collect();
        let differing =
            (0..BUCKETS).filter(|bucket| peer_digests.get(bucket) != local_digests.get(bucket));
        let FittingVersions { versions, has_more } = versions_of(local, differing);
        self.insert(exchange_id, local.state, now);
        let packet = Packet::CompareReply {
            number: exchange_id.number,
            versions,
            needs_stream: has_more,
            last_seen_of_receiver,
        };
        ExchangeOutput { packets: vec![packet], ..ExchangeOutput::default() }
    }

    /// Handles step 2: sends the writes that the peer lacks.
    pub(super) fn handle_compare_reply(
        &mut self,
        exchange_id: ExchangeId,
        versions: &BucketVersions,
        needs_stream: bool,
        local: LocalState<'_>,
    ) -> ExchangeOutput {
        let Some(exchange) = self.active.get(&exchange_id) else {
            return ExchangeOutput::default();
        };
        let vector =
            exchange.initial_vector.with_buckets_replaced(versions.buckets, &versions.vector);
        let peer_vector = (!needs_stream).then(|| (vector.clone(), versions.allows_tombstone_gc));
        if needs_stream || versions.buckets == BucketSet(0) {
            self.active.remove(&exchange_id);
            // If too many entries differ, both sides fetch by stream. If none differs, the exchange has ended.
            let use_stream = Packet::UseStream { number: exchange_id.number };
            let packets = if needs_stream { vec![use_stream] } else { vec![] };
            return ExchangeOutput {
                packets,
                peer_vector,
                needs_fetch: needs_stream,
                writes: vec![],
            };
        }
        let packets = packets_for_peer(exchange_id, &vector, versions.buckets, local);
        ExchangeOutput { packets, peer_vector, ..ExchangeOutput::default() }
    }

    /// Handles steps 3 and 4: receives the writes that this member lacks.
    pub(super) fn handle_writes(
        &mut self,
        exchange_id: ExchangeId,
        (index, packet_count): (u16, u16),
        versions: Option<BucketVersions>,
        writes: Vec<Vec<u8>>,
        local: LocalState<'_>,
    ) -> ExchangeOutput {
        let Some(exchange) = self.active.get_mut(&exchange_id) else {
            return ExchangeOutput { writes, ..ExchangeOutput::default() };
        };
        if packet_count == 0 || packet_count > PACKETS_MAX || packet_count <= index {
            return ExchangeOutput::default();
        }
        exchange.packet_count = packet_count;
        exchange.received_packets.insert(index);
        let mut output = ExchangeOutput { writes, ..ExchangeOutput::default() };
        let Some(versions) = versions else { return output };
        let vector =
            exchange.initial_vector.with_buckets_replaced(versions.buckets, &versions.vector);
        output.peer_vector = Some((vector.clone(), versions.allows_tombstone_gc));
        if exchange_id.initiator == Initiator::Peer {
            output.packets = packets_for_peer(exchange_id, &vector, versions.buckets, local);
        }
        exchange.peer_versions = Some(versions);
        output
    }

    /// Marks an exchange as incomplete, as one of its writes was deferred.
    pub(super) fn mark_incomplete(&mut self, exchange_id: ExchangeId) {
        if let Some(exchange) = self.active.get_mut(&exchange_id) {
            exchange.is_incomplete = true;
        }
    }

    /// Keeps writes that were not applied at once until the end of an exchange.
    pub(super) fn keep_writes(
        &mut self,
        exchange_id: ExchangeId,
        mut undelivered: UndeliveredWrites,
    ) {
        if let Some(exchange) = self.active.get_mut(&exchange_id) {
            exchange.undelivered.held_back_writes.append(&mut undelivered.held_back_writes);
            exchange.undelivered.unreadable_writes.append(undelivered.unreadable_writes);
        }
    }

    /// Ends an exchange once all of its packets have arrived. Returns the peer's version vector to merge, and the
    /// writes that were kept.
    pub(super) fn take_complete(
        &mut self,
        exchange_id: ExchangeId,
    ) -> Option<(VersionVector, UndeliveredWrites)> {
        let exchange = self.active.get(&exchange_id)?;
        let has_all_packets = exchange.received_packets.len() == usize::from(exchange.packet_count);
        if !has_all_packets || exchange.is_incomplete {
            return None;
        }
        let exchange = self.active.remove(&exchange_id)?;
        Some((exchange.peer_versions?.vector, exchange.undelivered))
    }

    /// Handles a peer's message that the writes do not fit into packets: both sides fetch by stream then. If the peer
    /// started the exchange, the same message is sent back, so that it fetches, too.
    pub(super) fn handle_use_stream(&mut self, peer: NodeId, number: u16) -> ExchangeOutput {
        let local_exchange = self.active.remove(&ExchangeId::initiated_here(peer, number));
        let peer_exchange = self.active.remove(&ExchangeId::initiated_by_peer(peer, number));
        let packets =
            if peer_exchange.is_some() { vec![Packet::UseStream { number }] } else { vec![] };
        let needs_fetch = local_exchange.is_some() || peer_exchange.is_some();
        ExchangeOutput { packets, needs_fetch, ..ExchangeOutput::default() }
    }

    fn insert(&mut self, exchange_id: ExchangeId, state: &ClusterState, now: MonotonicTime) {
        self.active.retain(|_, exchange| now < exchange.expires_at);
        if self.active.len() >= EXCHANGES_MAX {
            self.active.pop_first();
        }
        let exchange = Exchange {
            initial_vector: state.version_vector_shared(),
            expires_at: now + EXCHANGE_DURATION_MAX,
            peer_versions: None,
            received_packets: BTreeSet::new(),
            packet_count: 0,
            is_incomplete: false,
            undelivered: UndeliveredWrites::default(),
        };
        self.active.insert(exchange_id, exchange);
    }
}

/// The packets with the writes that a peer lacks.
fn packets_for_peer(
    exchange_id: ExchangeId,
    peer_vector: &VersionVector,
    buckets: BucketSet,
    local: LocalState<'_>,
) -> Vec<Packet> {
    let LocalState { state, allows_tombstone_gc } = local;
    // The peer of an exchange sends its writes back to the initiator.
    let number = exchange_id.number;
    let to_initiator = exchange_id.initiator == Initiator::Peer;
    let use_stream = || vec![Packet::UseStream { number }];
    let vector = state.version_vector().restricted_to(buckets);
    if vector.iter().count() > VECTOR_ENTRIES_MAX || !state.can_send_delta(peer_vector) {
        return use_stream();
    }
    let versions_bytes = 16 + 18 * vector.iter().count();
    let mut batches = vec![vec![]];
    let mut free_bytes = LISTS_BYTES_MAX - versions_bytes;
    let mut total_bytes = 0;
    let encoding_version = state.encoding_version_for(exchange_id.peer);
    for write in state.writes_since(peer_vector) {
        let Ok(bytes) = encode_write_in(&write, encoding_version) else { return use_stream() };
        total_bytes += bytes.len();
        if bytes.len() > WRITE_BYTES_MAX || total_bytes > DELTA_BYTES_MAX {
            return use_stream();
        }
        if free_bytes < bytes.len() + 2 {
            batches.push(vec![]);
            free_bytes = LISTS_BYTES_MAX;
        }
        free_bytes -= bytes.len() + 2;
        if let Some(batch) = batches.last_mut() {
            batch.push(bytes);
        }
    }
    let packet_count = u16::try_from(batches.len()).unwrap_or(u16::MAX);
    // Only the first packet has the versions.
    let mut versions = Some(BucketVersions { buckets, vector, allows_tombstone_gc });
    let mut packets = vec![];
    for (writes, index) in batches.into_iter().zip(0..) {
        let versions = versions.take();
        packets.push(Packet::Writes {
            number,
            to_initiator,
            index,
            packet_count,
            versions,
            writes,
        });
    }
    packets
}

/// The short digests of all buckets that are not empty.
fn short_digests(state: &ClusterState) -> Vec<(u8, BucketDigest)> {
    let digests = state.bucket_digests().into_iter().zip(0..);
    let filled = digests.filter(|(digest, _)| *digest != [0; 16]);
    filled.map(|([a, b, c, d, e, f, ..], bucket)| (bucket, [a, b, c, d, e, f])).collect()
}

/// The version vector entries of as many buckets as fit into a packet.
struct FittingVersions {
    versions: BucketVersions,
    /// Whether some buckets did not fit.
    has_more: bool,
}

fn versions_of(local: LocalState<'_>, buckets: impl Iterator<Item = usize>) -> FittingVersions {
    let mut versions = BucketVersions {
        allows_tombstone_gc: local.allows_tombstone_gc,
        ..BucketVersions::default()
    };
    for bucket in buckets {
        let buckets = versions.buckets.with(bucket);
        let vector = local.state.version_vector().restricted_to(buckets);
        if vector.iter().count() > VECTOR_ENTRIES_MAX {
            return FittingVersions { versions, has_more: true };
        }
        versions.buckets = buckets;
        versions.vector = vector;
    }
    FittingVersions { versions, has_more: false }
}

/// The encoded writes that fit into a packet, and the dots of those that are too long.
pub(super) fn split_oversized(
    writes: &[Write],
    encoding_version: EncodingVersion,
) -> (Vec<Vec<u8>>, Vec<Dot>) {
    let mut encoded_writes = vec![];
    let mut oversized = vec![];
    for write in writes {
        match encode_write_in(write, encoding_version) {
            Ok(bytes) if bytes.len() <= WRITE_BYTES_MAX => encoded_writes.push(bytes),
            Ok(_) | Err(_) => oversized.push(write.dot),
        }
    }
    (encoded_writes, oversized)
}
