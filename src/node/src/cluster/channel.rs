//! The encrypted channel to the other members. It seals and opens gossip packets, and stores each member's address and
//! key epoch.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

use fizz_cluster::{
    gossip::{
        AuthorizedSender, DatagramNumber, Epoch, Keyring, Packet, PacketOpener, PacketSealer,
        RejectReason,
    },
    state::NodeRecord,
};
use fizz_model::{Millis, MonotonicTime, NodeId};

use super::takeover::{Takeover, Takeovers};
use crate::{LastContact, Traffic};

/// The maximum number of stored addresses per member that have replayed its datagrams.
const REPLAY_SOURCES_MAX: usize = 4;

/// The maximum number of stored addresses per node that have a copy of its data directory.
const DUPLICATES_MAX: usize = 8;

/// A copy of a node that was not seen for so long counts as a new one.
const DUPLICATE_AGE_MAX: Millis = Millis::from_secs(600);

/// The encrypted channel between this node and the other members.
#[derive(Debug)]
pub(super) struct Channel {
    me: NodeId,
    pub(crate) keys: Keyring,
    sealer: PacketSealer,
    opener: PacketOpener,
    /// The members whose packets this node accepts, sorted by id.
    pub(super) peers: Vec<AuthorizedSender>,
    /// The source address of each member's last packet.
    pub(crate) endpoints: BTreeMap<NodeId, SocketAddr>,
    /// The address in each member's record.
    recorded_addresses: BTreeMap<NodeId, SocketAddr>,
    /// The members whose recorded address has changed since their last packet.
    moved: BTreeSet<NodeId>,
    /// When each member's last packet arrived, and which addresses have replayed its datagrams.
    pub(crate) contacts: BTreeMap<NodeId, LastContact>,
    pub(crate) traffic: Traffic,
    /// The number of packets to each member for which its key was not known.
    key_guesses: BTreeMap<NodeId, usize>,
    pub(super) takeovers: Takeovers,
}

impl Channel {
    pub(crate) fn new(me: NodeId, incarnation: u32, keys: Keyring) -> Self {
        Self {
            me,
            keys,
            sealer: PacketSealer::new(me, incarnation),
            opener: PacketOpener::new(me),
            peers: vec![],
            endpoints: BTreeMap::new(),
            recorded_addresses: BTreeMap::new(),
            moved: BTreeSet::new(),
            contacts: BTreeMap::new(),
            traffic: Traffic::default(),
            key_guesses: BTreeMap::new(),
            takeovers: Takeovers::default(),
        }
    }

    /// See [`PacketSealer::with_random_count`].
    pub(super) fn with_random_count(self, random: u64) -> Self {
        Self { sealer: self.sealer.with_random_count(random), ..self }
    }

    /// The number of this node's last datagram.
    pub(super) fn last_number(&self) -> DatagramNumber {
        self.sealer.last_number()
    }

    /// The highest number among a member's datagrams that were accepted with the newest key. A removed node may have forged
    /// others, and they do not keep out a member that has the newest key.
    pub(super) fn last_number_of(&self, id: NodeId) -> Option<DatagramNumber> {
        self.opener.last_number_of(id, self.keys.newest())
    }

    /// Accepts packets from a node with a record in the replicated state, and rejects them from one without.
    pub(super) fn update_peer(&mut self, id: NodeId, record: Option<&NodeRecord>) {
        let position = self.peers.binary_search_by_key(&id, |peer| peer.id);
        let peer = record.map(|node| AuthorizedSender { id, epoch: Epoch(node.key_epoch) });
        match (position, peer) {
            (Ok(index), Some(peer)) => self.peers[index] = peer,
            (Err(index), Some(peer)) => self.peers.insert(index, peer),
            (Ok(index), None) => {
                self.peers.remove(index);
                self.endpoints.remove(&id);
                self.recorded_addresses.remove(&id);
                self.moved.remove(&id);
                self.contacts.remove(&id);
                self.key_guesses.remove(&id);
                self.takeovers.forget(id);
                self.opener.forget(id);
            }
            (Err(_), None) => {}
        }
        if let Some(address) = record.and_then(|node| node.address)
            && self.recorded_addresses.insert(id, address).is_some_and(|old| old != address)
        {
            self.moved.insert(id);
        }
    }

    /// Records the current address of a member.
    pub(super) fn set_endpoint(&mut self, id: NodeId, address: SocketAddr) {
        if self.peers.binary_search_by_key(&id, |peer| peer.id).is_ok() {
            self.endpoints.insert(id, address);
            self.moved.remove(&id);
        }
    }

    /// The new address in a member's record, if no packet has arrived since it changed. Two members that have both moved
    /// learn their addresses only in this way, through a third. It does not replace the endpoint: behind a NAT, only
    /// that works.
    pub(super) fn unconfirmed_address(&self, id: NodeId) -> Option<SocketAddr> {
        let recorded = self.recorded_addresses.get(self.moved.get(&id)?)?;
        (self.endpoints.get(&id)? != recorded).then_some(*recorded)
    }

    /// The newest key that this node and a member both have, according to the member's record and its packets.
    pub(super) fn shared_epoch(&self, id: NodeId) -> Option<Epoch> {
        let index = self.peers.binary_search_by_key(&id, |peer| peer.id).ok();
        let recorded_epoch = index.map(|index| self.peers[index].epoch);
        let peer_epochs = [recorded_epoch, self.opener.epoch_of(id)].into_iter().flatten();
        peer_epochs.filter(|epoch| self.keys.contains(*epoch)).max()
    }

    /// The key for packets to a member: the newest that both have.
    ///
    /// Before its first packet, a member may have a newer key than its record says, and none of the older keys any
    /// more. It may also lack this node's newest key: its data directory was restored from a backup without the keys,
    /// or both sides of a partition have rotated the key. So until then, each key that the member may have is tried in
    /// turn, the newest first. A starting node waits only briefly for answers, so the keys are tried in order, not at
    /// random.
    fn epoch_for(&mut self, receiver: NodeId) -> Epoch {
        let shared = self.shared_epoch(receiver);
        if let Some(shared) = shared
            && self.opener.epoch_of(receiver).is_some()
        {
            return shared;
        }
        let candidates =
            self.keys.iter().map(|(epoch, _)| epoch).filter(|epoch| Some(*epoch) >= shared);
        let candidates: Vec<Epoch> = candidates.collect();
        let guesses = self.key_guesses.entry(receiver).or_default();
        let index = guesses.checked_rem(candidates.len()).unwrap_or_default();
        *guesses = guesses.wrapping_add(1);
        candidates.into_iter().nth_back(index).unwrap_or_else(|| self.keys.newest())
    }

    /// Seals a packet as a datagram for a member. Under an old key it carries no writes of the replicated state.
    pub(crate) fn seal(&mut self, receiver: NodeId, packet: &Packet) -> Option<Vec<u8>> {
        let epoch = self.epoch_for(receiver);
        let is_old = epoch < self.keys.newest();
        let bytes = if is_old { packet.clone().without_writes().encode() } else { packet.encode() };
        let datagram = self.sealer.seal(receiver, &bytes.ok()?, &self.keys, epoch)?;
        self.traffic.sent += 1;
        self.traffic.comparisons += u64::from(matches!(packet, Packet::Compare { .. }));
        self.traffic.sent_bytes += datagram.len() as u64;
        Some(datagram)
    }

    /// Opens a datagram. Returns its sender and the packet, or `None` if the datagram is rejected.
    pub(crate) fn open(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        now: MonotonicTime,
    ) -> Option<(NodeId, Packet)> {
        self.traffic.received += 1;
        self.traffic.received_bytes += datagram.len() as u64;
        let opened = self.opener.open(datagram, &self.peers, &self.keys);
        let (node, bytes) = match opened {
            Ok(opened) => opened,
            Err(reason) => {
                self.traffic.count_rejected(reason);
                if reason == RejectReason::Replayed {
                    self.note_replay_source(from, datagram, now);
                }
                return None;
            }
        };
        self.contacts.entry(node).or_default().last_datagram = Some(now);
        // The member's address may change, and an authentic packet proves the current one.
        self.set_endpoint(node, from);
        if let Ok(packet) = Packet::decode(&bytes) {
            let is_old = self.opener.epoch_of(node) < Some(self.keys.newest());
            return Some((
                node,
                if is_old { packet.trusted_part_under_old_key(node) } else { packet },
            ));
        }
        self.traffic.count_rejected(RejectReason::UnsupportedFormat);
        None
    }

    /// The takeover that a datagram would be if it were opened. Changes nothing.
    pub(super) fn takeover(&self, from: SocketAddr, datagram: &[u8]) -> Option<Takeover> {
        let (node, incarnation) = self.opener.claimed_restart(datagram, &self.peers)?;
        if self.endpoints.get(&node)?.ip() == from.ip() {
            return None;
        }
        let (sender, _) =
            PacketOpener::new(self.me).open(datagram, &self.peers, &self.keys).ok()?;
        (sender == node).then_some(Takeover { node, incarnation, from: from.ip() })
    }

    /// Records that the machine at an address has a copy of a node's data directory. Returns whether that is news.
    pub(super) fn note_duplicate(&mut self, node: NodeId, at: IpAddr, now: MonotonicTime) -> bool {
        let duplicates = &mut self.contacts.entry(node).or_default().duplicates;
        duplicates.retain(|_, seen_at| now < *seen_at + DUPLICATE_AGE_MAX);
        let has_room = duplicates.len() < DUPLICATES_MAX || duplicates.contains_key(&at);
        has_room && duplicates.insert(at, now).is_none()
    }

    /// Records an address that replays a member's datagrams.
    fn note_replay_source(&mut self, from: SocketAddr, datagram: &[u8], now: MonotonicTime) {
        let Some(node) = PacketOpener::claimed_sender(datagram, &self.peers) else { return };
        if self.endpoints.get(&node) == Some(&from) {
            return;
        }
        let sources = &mut self.contacts.entry(node).or_default().replay_sources;
        sources.insert(from, now);
        if sources.len() > REPLAY_SOURCES_MAX {
            let oldest = sources.iter().min_by_key(|(_, at)| **at).map(|(address, _)| *address);
            if let Some(address) = oldest {
                sources.remove(&address);
            }
        }
    }
}

impl Traffic {
    fn count_rejected(&mut self, reason: RejectReason) {
        *self.rejected.entry(reason).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use fizz_cluster::gossip::Key;

    use super::*;

    #[test]
    fn each_key_is_tried_once_for_each_member_before_any_is_tried_again() {
        let mut keys = Keyring::new(Epoch(0), Key::new([0; 32]));
        for epoch in 1..4 {
            keys.add(Epoch(epoch), Key::new([1; 32]));
        }
        let mut channel = Channel::new(NodeId(1), 1, keys);
        for expected in [3, 2, 1, 0, 3] {
            assert_eq!([2, 3].map(|id| channel.epoch_for(NodeId(id))), [Epoch(expected); 2]);
        }
    }
}
