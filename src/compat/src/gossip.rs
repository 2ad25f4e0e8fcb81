//! The items of `fizz::gossip` that name writes, packets or outputs.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::{
    gossip::{
        self as inner, AckPayload, BroadcastPayload, BroadcastRange, BucketDigest, BucketVersions,
        Fetched, PacketError,
    },
    state::{
        ClusterState, CodecError, Digest, Inventory, StateUpdate, UnreadableWrites, VersionVector,
        WriterId,
        released::{Write, split_writes},
    },
    swim::{self, Incarnation, Message, Swim},
};
use fizz_model::{MonotonicTime, NodeId, NodeState, Now};
use serde::{Deserialize, Serialize};

use crate::conversion::{Released, released_enum};

released_enum! {
    /// A packet between two members.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub enum Packet from inner {
        Swim(message: Message, ack_payload: Option<AckPayload>),
        Broadcast(range: BroadcastRange, payload: BroadcastPayload),
        Compare { number: u16, restarted_writer: Option<WriterId>, short_digests: Vec<(u8, BucketDigest)> },
        CompareReply { number: u16, versions: BucketVersions, needs_stream: bool, last_seen_of_receiver: u64 },
        Writes { number: u16, to_initiator: bool, index: u16, packet_count: u16, versions: Option<BucketVersions>, writes: Vec<Vec<u8>> },
        UseStream { number: u16 },
    }
}

impl Packet {
    pub fn encode(&self) -> Result<Vec<u8>, PacketError> {
        self.clone().into_inner().encode()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, PacketError> {
        Self::from_inner(inner::Packet::decode(bytes)?)
            .ok_or_else(|| PacketError::Damaged("a packet of a newer kind".to_owned()))
    }

    #[must_use]
    pub fn without_writes(self) -> Self {
        Self::from_inner(self.clone().into_inner().without_writes()).unwrap_or(self)
    }

    #[must_use]
    pub fn trusted_part_under_old_key(self, sender: NodeId) -> Self {
        Self::from_inner(self.clone().into_inner().trusted_part_under_old_key(sender))
            .unwrap_or(self)
    }
}

released_enum! {
    /// An action or notification of the gossip.
    #[derive(Clone, Debug, PartialEq)]
    pub enum Output from inner {
        Send(receiver: NodeId, packet: Packet as converted),
        SendAfterPersist(receiver: NodeId, packet: Packet as converted),
        StateChanged(update: StateUpdate),
        MemberChanged(member: NodeId, state: NodeState),
        Fetch(from: NodeId),
        RestoredFromBackup,
        Rejoin(through: NodeId),
        StateMatchesPeer,
        ReceivedAllFrom(peer: NodeId),
        InitialSyncDone,
    }
}

released_enum! {
    /// An event for the gossip.
    #[derive(Clone, Debug)]
    pub enum Input from inner {
        Packet(sender: NodeId, packet: Packet as converted),
        Wrote(writes: Vec<Write> as converted),
        MembersChanged(nodes: BTreeSet<NodeId>),
        Fetched(sender: NodeId, writes: Vec<Write> as converted),
        FetchEnded(sender: NodeId, result: Option<Fetched>),
        ProbeMembers(nodes: Vec<NodeId>),
        ProbeNow(node: NodeId),
        Leave,
        Tick,
    }
}

/// A member's part in the replication of the state, as a sans-I/O state machine.
#[derive(Debug)]
pub struct Gossip(inner::Gossip);

impl Gossip {
    #[must_use]
    pub fn new(
        me: NodeId,
        incarnation: Incarnation,
        config: swim::Config,
        state: &ClusterState,
        seed: u64,
        now: Now,
    ) -> Self {
        Self(inner::Gossip::new(me, incarnation, config, state, seed, now))
    }

    pub fn handle(&mut self, input: Input, state: &mut Arc<ClusterState>, now: Now) -> Vec<Output> {
        let outputs = self.0.handle(input.into_inner(), state, now);
        outputs.into_iter().filter_map(Output::from_inner).collect()
    }

    #[must_use]
    pub fn next_wake(&self) -> MonotonicTime {
        self.0.next_wake()
    }

    pub fn set_durable_digest(&mut self, digest: Digest, allows_tombstone_gc: bool) {
        self.0.set_durable_digest(digest, allows_tombstone_gc);
    }

    #[must_use]
    pub fn has_synced(&self) -> bool {
        self.0.has_synced()
    }

    #[must_use]
    pub fn membership(&self) -> &Swim {
        self.0.membership()
    }

    #[must_use]
    pub fn acknowledged_vector(&self, node: NodeId) -> Option<&Arc<VersionVector>> {
        self.0.acknowledged_vector(node)
    }

    #[must_use]
    pub fn clock_error(&self) -> Option<i64> {
        self.0.clock_error()
    }
}

released_enum! {
    /// A part of the answer to a request for writes: batches of writes, then the end.
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum SyncResponse from inner {
        Batch(compressed: Vec<u8>),
        Delta(version_vector: Vec<u8>),
        Full(inventory: Vec<u8>),
        Refused(reason: String),
    }
}

/// A decoded [`SyncResponse`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncStep {
    Writes(Vec<Write>, UnreadableWrites),
    Ended(Fetched),
    Refused(String),
}

impl SyncResponse {
    pub fn batch(writes: &[Vec<u8>]) -> Result<Self, CodecError> {
        Self::released(inner::SyncResponse::batch(writes)?)
    }

    pub fn delta(version_vector: &VersionVector) -> Result<Self, CodecError> {
        Self::released(inner::SyncResponse::delta(version_vector)?)
    }

    pub fn full(inventory: &Inventory) -> Result<Self, CodecError> {
        Self::released(inner::SyncResponse::full(inventory)?)
    }

    pub fn decode(self) -> Result<SyncStep, CodecError> {
        Ok(match self.into_inner().decode()? {
            inner::SyncStep::Writes(writes, unreadable) => {
                let (writes, unreadable) = split_writes(writes, unreadable)?;
                SyncStep::Writes(writes, unreadable)
            }
            inner::SyncStep::Ended(fetched) => SyncStep::Ended(fetched),
            inner::SyncStep::Refused(reason) => SyncStep::Refused(reason),
        })
    }

    fn released(response: inner::SyncResponse) -> Result<Self, CodecError> {
        Self::from_inner(response)
            .ok_or_else(|| CodecError::Damaged("a message of a newer kind".to_owned()))
    }
}
