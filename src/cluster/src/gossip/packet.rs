//! The packets of the gossip protocol.

use fizz_model::{NodeId, WallTime};

use super::{broadcast_range::BroadcastRange, clock::Clock};
use crate::{
    state::{BucketSet, Digest, Dot, VersionVector, WriterId, decode_dot},
    swim::{MembershipUpdate, Message, MessageKind},
};

/// The maximum size of a packet before it is sealed. Sealed, it fits into the smallest MTU that IPv6 allows, inside
/// WireGuard.
pub const PACKET_BYTES_MAX: usize = 1_120;

/// The maximum size of a packet's fields besides its lists.
const FIELDS_BYTES_MAX: usize = 24;

/// The maximum size of the lists of one packet.
pub(super) const LISTS_BYTES_MAX: usize = PACKET_BYTES_MAX - FIELDS_BYTES_MAX;

/// The maximum size of a membership update, and of a dot, in bytes.
pub(super) const UPDATE_BYTES_MAX: usize = 40;
pub(super) const DOT_BYTES_MAX: usize = 18;

/// The maximum size of a write in a packet; longer ones are sent by stream.
pub(super) const WRITE_BYTES_MAX: usize = LISTS_BYTES_MAX - 2;

/// A packet between two members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    /// A message of the failure detector. An ack also carries an [`AckPayload`].
    Swim(Message, Option<AckPayload>),
    /// A broadcast to all members in a range of node ids. The receiver forwards it within the range.
    Broadcast(BroadcastRange, BroadcastPayload),
    /// Step 1 of anti-entropy: the digests of the sender's version vector.
    Compare {
        /// The number of the exchange, chosen by its initiator.
        number: u16,
        /// The sender's writer id if it was just started, and so does not know yet who is alive.
        restarted_writer: Option<WriterId>,
        /// The short digest of each bucket of the sender's version vector, without empty buckets.
        short_digests: Vec<(u8, BucketDigest)>,
    },
    /// Step 2: the sender's version vector entries in the buckets that differ.
    CompareReply {
        /// The number of the exchange.
        number: u16,
        /// The sender's version vector entries.
        versions: BucketVersions,
        /// Whether the difference is too large for a packet, so that the exchange continues by stream.
        needs_stream: bool,
        /// The last write of the receiver that the sender has seen, if the receiver was just started. The version
        /// vector does not show it if earlier writes are missing.
        last_seen_of_receiver: u64,
    },
    /// Steps 3 and 4: the writes that the receiver lacks.
    Writes {
        /// The number of the exchange.
        number: u16,
        /// Whether the receiver is the initiator of the exchange.
        to_initiator: bool,
        /// The index of this packet.
        index: u16,
        /// The number of packets in this direction.
        packet_count: u16,
        /// In the first packet: the sender's version vector entries in the buckets that differ.
        versions: Option<BucketVersions>,
        /// The encoded writes.
        writes: Vec<Vec<u8>>,
    },
    /// Replaces writes that cannot be sent in packets: the receiver must fetch them by stream.
    UseStream {
        /// The number of the exchange.
        number: u16,
    },
    /// The sender's whole wall clock, of which acks have only the last bits.
    Time {
        /// The time on the sender's clock.
        wall: WallTime,
        /// Whether the receiver is to answer with its own time.
        wants_reply: bool,
    },
}

/// What an ack carries besides the SWIM message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AckPayload {
    /// The digest of the sender's durable version vector.
    pub digest: Digest,
    /// Whether the receiver may use the sender's version vector to garbage-collect tombstones.
    pub allows_tombstone_gc: bool,
    /// The sender's wall clock.
    pub clock: Clock,
}

/// The first bytes of a bucket's digest.
pub type BucketDigest = [u8; 6];

/// The payload of a broadcast.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BroadcastPayload {
    /// Membership updates.
    pub updates: Vec<MembershipUpdate>,
    /// Encoded writes.
    pub writes: Vec<Vec<u8>>,
    /// The dots of writes that are announced instead of sent, as they are too long or too many. A member that lacks one
    /// fetches it from the sender by stream.
    pub announcements: Vec<Dot>,
}

/// The version vector entries of the writers in some buckets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketVersions {
    /// The buckets.
    pub buckets: BucketSet,
    /// The version vector, restricted to these buckets.
    pub vector: VersionVector,
    /// Whether the receiver may use the sender's version vector to collect tombstones.
    pub allows_tombstone_gc: bool,
}

impl Packet {
    /// The packet for a receiver that lacks the newest key. Removed members may have the older key, so the packet names
    /// its writes but does not carry them. The receiver fetches them by stream, where both sides prove their identity.
    #[must_use]
    pub fn without_writes(self) -> Self {
        match self {
            Self::Swim(message, ack_payload) => Self::Swim(
                message,
                ack_payload.map(|payload| AckPayload { allows_tombstone_gc: false, ..payload }),
            ),
            Self::Broadcast(range, BroadcastPayload { updates, writes, mut announcements }) => {
                announcements.extend(writes.iter().filter_map(|write| decode_dot(write)));
                Self::Broadcast(range, BroadcastPayload { updates, writes: vec![], announcements })
            }
            Self::CompareReply { number, versions, needs_stream, last_seen_of_receiver } => {
                Self::CompareReply {
                    number,
                    versions: BucketVersions { allows_tombstone_gc: false, ..versions },
                    needs_stream,
                    last_seen_of_receiver,
                }
            }
            Self::Writes { number, .. } => Self::UseStream { number },
            Self::Compare { .. } | Self::UseStream { .. } | Self::Time { .. } => self,
        }
    }

    /// The part of a packet that is trusted if it was sealed with an older key, as its sender may be a removed member:
    /// no writes, and membership updates only about the sender itself.
    #[must_use]
    pub fn trusted_part_under_old_key(self, sender: NodeId) -> Self {
        let mut packet = self.without_writes();
        match &mut packet {
            Self::Swim(message, _) => {
                message.updates.retain(|update| update.member == sender);
                if let MessageKind::Ping { suspected_incarnation, .. } = &mut message.kind {
                    *suspected_incarnation = None;
                }
            }
            Self::Broadcast(_, payload) => payload.updates.retain(|update| update.member == sender),
            Self::Compare { .. }
            | Self::CompareReply { .. }
            | Self::Writes { .. }
            | Self::UseStream { .. }
            | Self::Time { .. } => {}
        }
        packet
    }
}

impl BroadcastPayload {
    /// Whether it has no updates, writes or announcements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.updates.is_empty() && self.writes.is_empty() && self.announcements.is_empty()
    }
}
