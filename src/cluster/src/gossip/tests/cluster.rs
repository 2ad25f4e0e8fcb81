//! A simulated cluster of a few members. Packets arrive at once, and writes are durable at once.

use std::sync::Arc;

use fizz_model::{Millis, MonotonicTime, NodeId, NodeState, Now, WallTime};

use crate::{
    gossip::{Fetched, Gossip, Input, Output, Packet},
    state::{
        Change, ChangedRecord, ClusterState, EncodingVersion, NodeRecord, SealedSecret, SecretPath,
        StateUpdate, VersionVector, Write, WriterId, decode_write, decode_writes, encode_write_in,
    },
    swim::{Config, Incarnation},
};

struct Member {
    id: NodeId,
    gossip: Gossip,
    state: Arc<ClusterState>,
}

pub(super) struct TestCluster {
    members: Vec<Member>,
    now: Now,
    is_lost: fn(&Packet) -> bool,
    /// The encoding version in which a write is sent.
    encoding_version: fn(&Write) -> EncodingVersion,
    /// The incarnation of the member that was started last.
    last_incarnation: u32,
    /// All packets that were sent, also the lost ones.
    pub(super) sent_packets: Vec<Packet>,
    /// The number of fetches by stream.
    pub(super) fetches: usize,
    pub(super) has_streams: bool,
    pub(super) allows_tombstone_gc: bool,
}

pub(super) fn broadcast_writes(packet: &Packet) -> usize {
    match packet {
        Packet::Broadcast(_, payload) => payload.writes.len(),
        Packet::Swim(..)
        | Packet::Writes { .. }
        | Packet::Compare { .. }
        | Packet::CompareReply { .. }
        | Packet::UseStream { .. }
        | Packet::Time { .. } => 0,
    }
}

pub(super) fn exchanged_writes(packet: &Packet) -> usize {
    match packet {
        Packet::Writes { writes, .. } => writes.len(),
        Packet::Swim(..)
        | Packet::Broadcast(..)
        | Packet::Compare { .. }
        | Packet::CompareReply { .. }
        | Packet::UseStream { .. }
        | Packet::Time { .. } => 0,
    }
}

fn secret_path(name: &str) -> SecretPath {
    SecretPath::Registry(name.to_owned())
}

fn node_record(index: usize) -> NodeRecord {
    let name = format!("n{index}").parse().unwrap();
    NodeRecord {
        writer: writer_id(index),
        version: "0".into(),
        cpus: 1,
        memory_bytes: 1,
        architecture: "x86_64".into(),
        kernel: "6".into(),
        ..NodeRecord::without_machine_facts(name, NodeState::Alive, WallTime(0))
    }
}

fn node_id(index: usize) -> NodeId {
    NodeId((index as u128 + 1) << 96)
}

fn writer_id(index: usize) -> WriterId {
    WriterId((index as u64 + 1) << 56)
}

impl TestCluster {
    /// A cluster of members that know each other, and are ready.
    pub(super) fn new(count: usize) -> Self {
        let now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
        let mut updates: Vec<StateUpdate> = vec![];
        for index in 0..count {
            let mut state = ClusterState::new(writer_id(index));
            let change = Change::Node(node_id(index), Some(Arc::new(node_record(index))));
            updates.push(state.write_change(change, now.wall));
        }
        let member = |index| {
            let mut state = ClusterState::new(writer_id(index));
            for write in updates.iter().flat_map(StateUpdate::new_writes) {
                assert!(state.apply_write(write.clone(), now.wall).update().is_some());
            }
            let id = node_id(index);
            let gossip = Gossip::new(id, Incarnation(1), Config::lan(), &state, 1, now);
            Member { id, gossip, state: Arc::new(state) }
        };
        let mut cluster = Self {
            members: (0..count).map(member).collect(),
            now,
            is_lost: |_| false,
            encoding_version: |_| EncodingVersion::FIRST,
            last_incarnation: 1,
            sent_packets: vec![],
            fetches: 0,
            has_streams: true,
            allows_tombstone_gc: true,
        };
        cluster.run_for(2_000);
        assert!((0..count).all(|index| cluster.has_synced(index)));
        cluster.sent_packets.clear();
        cluster
    }

    /// Loses these packets from now on.
    pub(super) fn lose_packets(&mut self, is_lost: fn(&Packet) -> bool) {
        self.is_lost = is_lost;
        self.sent_packets.clear();
    }

    /// Sends writes in these encoding versions from now on, also to members that do not read them.
    pub(super) fn set_encoding_version(&mut self, encoding_version: fn(&Write) -> EncodingVersion) {
        self.encoding_version = encoding_version;
    }

    /// Encodes the writes of a packet again, in the encoding versions of this cluster.
    fn encode_again(&self, mut packet: Packet) -> Packet {
        if let Packet::Writes { writes, .. } = &mut packet {
            for bytes in writes {
                let write = decode_write(bytes).unwrap();
                *bytes = encode_write_in(&write, (self.encoding_version)(&write)).unwrap();
            }
        }
        packet
    }

    /// A member writes a secret with a value of this size.
    pub(super) fn write(&mut self, index: usize, name: &str, bytes: usize) {
        self.write_all(index, &[name.to_owned()], bytes);
    }

    /// A member writes several secrets in one step.
    pub(super) fn write_all(&mut self, index: usize, names: &[String], bytes: usize) {
        let mut writes = vec![];
        for name in names {
            let sealed = SealedSecret { ciphertext: vec![7; bytes], fingerprint: [0; 16] };
            let change = Change::Secret(secret_path(name), Some(Arc::new(sealed)));
            let state = Arc::make_mut(&mut self.members[index].state);
            writes.extend_from_slice(state.write_change(change, self.now.wall).new_writes());
        }
        self.handle(index, Input::Wrote(writes));
    }

    /// A member that was started writes its new incarnation.
    pub(super) fn write_incarnation(&mut self, index: usize) {
        let record = NodeRecord { incarnation: self.last_incarnation, ..node_record(index) };
        self.write_change(index, Change::Node(node_id(index), Some(Arc::new(record))));
    }

    pub(super) fn write_change(&mut self, index: usize, change: Change) {
        let update =
            Arc::make_mut(&mut self.members[index].state).write_change(change, self.now.wall);
        self.handle(index, Input::Wrote(update.new_writes().to_vec()));
    }

    /// Restarts all members with their present states.
    pub(super) fn restart_all(&mut self) {
        (0..self.members.len()).for_each(|index| self.restart(index));
    }

    fn restart(&mut self, index: usize) {
        self.last_incarnation += 1;
        let incarnation = self.last_incarnation;
        let now = self.now;
        let member = &mut self.members[index];
        let seed = u64::from(incarnation);
        let state = &member.state;
        let incarnation = Incarnation(incarnation);
        member.gossip = Gossip::new(member.id, incarnation, Config::lan(), state, seed, now);
    }

    /// Restarts a member with an earlier state.
    pub(super) fn restore_backup(&mut self, index: usize, backup: ClusterState) {
        self.members[index].state = Arc::new(backup);
        self.restart(index);
    }

    pub(super) fn run_for(&mut self, millis: u64) {
        let end = self.now.monotonic + Millis(millis);
        while self.now.monotonic < end {
            self.now.monotonic = self.now.monotonic + Millis(1);
            self.now.wall.0 += 1;
            for index in 0..self.members.len() {
                if self.members[index].gossip.next_wake() <= self.now.monotonic {
                    self.handle(index, Input::Tick);
                }
            }
        }
    }

    /// Passes an input to a member, and carries out its outputs.
    fn handle(&mut self, index: usize, input: Input) {
        let now = self.now;
        let member = &mut self.members[index];
        let outputs = member.gossip.handle(input, &mut member.state, now);
        member.gossip.set_durable_digest(member.state.digest(), self.allows_tombstone_gc);
        let sender = member.id;
        for output in outputs {
            match output {
                Output::Send(receiver, packet) | Output::SendAfterPersist(receiver, packet) => {
                    assert!(packet.encode().is_ok(), "{packet:?}");
                    self.sent_packets.push(packet.clone());
                    if !(self.is_lost)(&packet) {
                        let packet = self.encode_again(packet);
                        self.handle(self.index_of(receiver), Input::Packet(sender, packet));
                    }
                }
                Output::StateChanged(update) => {
                    let nodes = update.affected_records().filter_map(changed_node);
                    self.handle(index, Input::MembersChanged(nodes.collect()));
                }
                Output::MemberChanged(..)
                | Output::StateMatchesPeer
                | Output::ReceivedAllFrom(_)
                | Output::RestorePossible
                | Output::Reconnect(_)
                | Output::InitialSyncDone => {}
                Output::Fetch(peer) => self.fetch(index, peer, false),
                Output::Rejoin(peer) => self.fetch(index, peer, true),
                Output::RestoredFromBackup => {
                    let state = Arc::make_mut(&mut self.members[index].state);
                    assert!(!state.take_new_writer_id(WriterId(77)).is_empty());
                }
            }
        }
    }

    fn fetch(&mut self, index: usize, peer: NodeId, is_rejoin: bool) {
        if !self.has_streams {
            return self.handle(index, Input::FetchEnded(peer, None));
        }
        self.fetches += 1;
        let vector = self.members[index].state.version_vector().clone();
        let peer_state = self.members[self.index_of(peer)].state.clone();
        let writes = peer_state.writes_since(&vector);
        let writes =
            writes.map(|write| encode_write_in(&write, (self.encoding_version)(&write)).unwrap());
        let writes: Vec<Vec<u8>> = writes.collect();
        let (writes, unreadable_writes) =
            decode_writes(&writes, peer_state.encoding_version_max()).unwrap();
        self.handle(index, Input::Fetched(peer, writes));
        let fetched = if is_rejoin || !peer_state.can_send_delta(&vector) {
            Fetched::Full(peer_state.inventory())
        } else {
            Fetched::Delta(VersionVector::clone(peer_state.version_vector()))
        };
        self.handle(index, Input::FetchEnded(peer, fetched.without_writes(unreadable_writes)));
    }

    fn index_of(&self, id: NodeId) -> usize {
        self.members.iter().position(|member| member.id == id).unwrap()
    }

    pub(super) fn count_packets(&self, is_counted: impl Fn(&Packet) -> bool) -> usize {
        self.sent_packets.iter().filter(|packet| is_counted(packet)).count()
    }

    /// Whether all members have a secret.
    pub(super) fn all_have(&self, name: &str) -> bool {
        (0..self.members.len()).all(|index| self.has(index, name))
    }

    /// Whether a member has a secret.
    pub(super) fn has(&self, index: usize, name: &str) -> bool {
        self.members[index].state.secrets().get(&secret_path(name)).is_some()
    }

    pub(super) fn has_converged(&self) -> bool {
        let digest = self.members[0].state.digest();
        self.members
            .iter()
            .all(|member| !member.state.has_gaps() && member.state.digest() == digest)
    }

    pub(super) fn has_synced(&self, index: usize) -> bool {
        self.members[index].gossip.has_synced()
    }

    pub(super) fn state(&self, index: usize) -> ClusterState {
        (*self.members[index].state).clone()
    }

    /// The number of the last write of its own that a peer has acknowledged to a member.
    pub(super) fn last_acknowledged_write(&self, index: usize, peer: usize) -> u64 {
        let peer = &self.members[peer];
        let vector = self.members[index].gossip.acknowledged_vector(peer.id);
        vector.map_or(0, |vector| vector.last_sequence(peer.state.writer_id()))
    }

    /// A member receives these acks now, from each of the others.
    pub(super) fn replay_acks(&mut self, index: usize, acks: &[Packet]) {
        for peer in (0..self.members.len()).filter(|peer| *peer != index) {
            for ack in acks {
                self.handle(index, Input::Packet(node_id(peer), ack.clone()));
            }
        }
    }

    pub(super) fn clock_error(&self, index: usize) -> Option<i64> {
        self.members[index].gossip.clock_error()
    }

    /// Whether a peer has acknowledged a secret to a member.
    pub(super) fn has_acknowledged(&self, index: usize, peer: usize, name: &str) -> bool {
        let dot = self.members[index].state.secrets().dot(&secret_path(name)).unwrap();
        let vector = self.members[index].gossip.acknowledged_vector(self.members[peer].id);
        vector.is_some_and(|vector| vector.contains(dot))
    }
}

fn changed_node(changed_record: ChangedRecord<'_>) -> Option<NodeId> {
    match changed_record {
        ChangedRecord::Node(id) => Some(id),
        ChangedRecord::Project(_)
        | ChangedRecord::Revision(_)
        | ChangedRecord::Secret(_)
        | ChangedRecord::Container(_)
        | ChangedRecord::Address(_)
        | ChangedRecord::Upgrade
        | ChangedRecord::Grant(_)
        | ChangedRecord::Certificate(_)
        | ChangedRecord::Volume(_)
        | ChangedRecord::Data(_) => None,
    }
}
