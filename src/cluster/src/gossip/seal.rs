//! Seals (encrypts and authenticates) and opens datagrams: only members can create and read them, and replayed ones are
//! rejected.
//!
//! A packet is encrypted with XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha-03). The key is derived from the root key of
//! an epoch, for one incarnation of the sender (see [`super::keyring`]). The nonce is the count of datagrams in that
//! incarnation. So no nonce is used twice, as long as no two incarnations have the same number. The header and the
//! receiver's id are authenticated, too: only the intended receiver can open a datagram. A sliding window over the
//! counts (RFC 6479) detects replays. A datagram that does not open gets no answer.
//!
//! A member that was just started has no windows yet. It accepts a replayed datagram of a sender that is still in the
//! same incarnation. That changes nothing: changes to the state are numbered, membership updates have incarnations, and
//! answers have numbers that only the member that asked knows.

use std::collections::BTreeMap;

use chacha20poly1305::{
    KeyInit, XChaCha20Poly1305, XNonce,
    aead::{Aead, Payload},
};
use fizz_model::NodeId;
use serde::{Deserialize, Serialize};

use super::{
    keyring::{Epoch, Keyring},
    packet::PACKET_BYTES_MAX,
};

/// The version of the format.
const VERSION: u8 = 1;

/// The version, the epoch's tag, the first 48 bits of the sender's id, its incarnation, and the count.
const HEADER_BYTES: usize = 1 + 1 + 6 + 4 + 5;
const TAG_BYTES: usize = 16;

/// The number of bytes that sealing adds to a packet.
pub const SEAL_BYTES: usize = HEADER_BYTES + TAG_BYTES;

/// The maximum number of datagrams of one incarnation.
const COUNT_MAX: u64 = (1 << 40) - 1;

/// The size of the replay window, in datagrams. Older ones are rejected.
const WINDOW: u64 = 1_024;
const WINDOW_WORDS: usize = 16;

/// The maximum number of keys that a sender caches: the newest, and the one for members that lack it.
const CIPHERS_MAX: usize = 2;

/// The maximum number of senders with a replay window. There may be more senders than members, as nodes leave and come
/// back.
const SENDERS_MAX: usize = 65_536;

/// The reason why a datagram was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum RejectReason {
    /// It has another format.
    #[error("a datagram in a format that this version of fizz does not support")]
    UnsupportedFormat,
    /// This member does not know the sender.
    #[error("a datagram from an unknown sender")]
    UnknownSender,
    /// This member does not have the key.
    #[error("a datagram encrypted with an unknown key: this node may have missed a key rotation")]
    UnknownKey,
    /// It was made by another sender or for another receiver, or was changed.
    #[error("a datagram that failed authentication")]
    Forged,
    /// It was received before, or is older than the replay window.
    #[error("a datagram that is a duplicate or too old")]
    Replayed,
}

/// A node that may send to this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthorizedSender {
    /// The node's id.
    pub id: NodeId,
    /// The newest key that the node is known to have. If this member has that key, too, it rejects datagrams with an
    /// older one.
    pub epoch: Epoch,
}

/// The place of a datagram among those of its sender. A receiver rejects those that are far before the last one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DatagramNumber {
    /// The sender's incarnation.
    pub incarnation: u32,
    /// The count within that incarnation.
    pub count: u64,
}

/// Seals the packets that this member sends.
#[derive(Debug)]
pub struct PacketSealer {
    me: NodeId,
    incarnation: u32,
    /// The count of the last datagram.
    count: u64,
    ciphers: BTreeMap<Epoch, Cipher>,
}

/// Opens the datagrams that this member receives.
#[derive(Debug)]
pub struct PacketOpener {
    me: NodeId,
    senders: BTreeMap<NodeId, SenderState>,
}

/// The last key and the replay window of a sender.
#[derive(Debug)]
struct SenderState {
    incarnation: u32,
    epoch: Epoch,
    cipher: Cipher,
    window: ReplayWindow,
}

struct Cipher(XChaCha20Poly1305);

impl std::fmt::Debug for Cipher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Cipher")
    }
}

/// The unencrypted header of a datagram.
#[derive(Clone, Copy)]
struct Header {
    epoch_tag: u8,
    /// The first 48 bits of the sender's id.
    sender_prefix: u64,
    incarnation: u32,
    count: u64,
}

impl PacketSealer {
    /// A sealer for one incarnation of a member. The number must be new: the caller keeps the last one on disk.
    #[must_use]
    pub fn new(me: NodeId, incarnation: u32) -> Self {
        Self { me, incarnation, count: 0, ciphers: BTreeMap::new() }
    }

    /// Lets the count begin at a random number in the lower half of its range. A data directory that is restored from a
    /// backup may repeat an incarnation, and then still repeats no nonce.
    #[must_use]
    #[doc(hidden)]
    pub fn with_random_count(self, random: u64) -> Self {
        Self { count: random % (COUNT_MAX / 2), ..self }
    }

    /// The number of the last datagram that was sealed.
    #[must_use]
    #[doc(hidden)]
    pub fn last_number(&self) -> DatagramNumber {
        DatagramNumber { incarnation: self.incarnation, count: self.count }
    }

    /// Seals a packet for one member, with the key of an epoch. `None` if the key is missing, if the packet is too
    /// long, or if this incarnation has sent the maximum number of datagrams.
    pub fn seal(
        &mut self,
        receiver: NodeId,
        packet: &[u8],
        keys: &Keyring,
        epoch: Epoch,
    ) -> Option<Vec<u8>> {
        if self.count >= COUNT_MAX || packet.len() > PACKET_BYTES_MAX {
            return None;
        }
        if !self.ciphers.contains_key(&epoch) {
            let cipher = Cipher::new(keys, epoch, self.me, self.incarnation)?;
            if self.ciphers.len() >= CIPHERS_MAX {
                self.ciphers.pop_first();
            }
            self.ciphers.insert(epoch, cipher);
        }
        let cipher = self.ciphers.get(&epoch)?;
        self.count += 1;
        let header = Header {
            epoch_tag: epoch.tag(),
            sender_prefix: id_prefix(self.me),
            incarnation: self.incarnation,
            count: self.count,
        };
        let mut datagram = header.encode().to_vec();
        let sealed = cipher.0.encrypt(
            &nonce(self.count),
            Payload { msg: packet, aad: &associated_data(&datagram, receiver) },
        );
        datagram.extend(sealed.ok()?);
        Some(datagram)
    }
}

impl PacketOpener {
    /// An opener for one member.
    #[must_use]
    pub fn new(me: NodeId) -> Self {
        Self { me, senders: BTreeMap::new() }
    }

    /// Opens a datagram. Returns its sender and its packet. `known_senders`: the nodes that may send to this member,
    /// sorted by id.
    pub fn open(
        &mut self,
        datagram: &[u8],
        known_senders: &[AuthorizedSender],
        keys: &Keyring,
    ) -> Result<(NodeId, Vec<u8>), RejectReason> {
        let (header, sealed) = Header::decode(datagram)?;
        if keys.epochs_with_tag(header.epoch_tag).next().is_none() {
            return Err(RejectReason::UnknownKey);
        }
        let senders = with_prefix(known_senders, header.sender_prefix);
        if senders.is_empty() {
            return Err(RejectReason::UnknownSender);
        }
        // Two members may share their first 48 bits, and two epochs their tag. Only one combination has the right key.
        let with_epochs =
            |sender| keys.epochs_with_tag(header.epoch_tag).map(move |epoch| (sender, epoch));
        for (sender, epoch) in senders.iter().flat_map(with_epochs) {
            // A sender uses an older key only for members that lack its newest one.
            if epoch < sender.epoch && keys.contains(sender.epoch) {
                continue;
            }
            match self.open_from(sender.id, epoch, header, sealed, datagram, keys) {
                Ok(packet) => return Ok((sender.id, packet)),
                Err(RejectReason::Forged) => {}
                Err(reason) => return Err(reason),
            }
        }
        Err(RejectReason::Forged)
    }

    /// The epoch of the key that a member last used. So the member has that key.
    #[must_use]
    pub fn epoch_of(&self, node: NodeId) -> Option<Epoch> {
        self.senders.get(&node).map(|sender| sender.epoch)
    }

    /// The highest number among a member's datagrams that were opened with the key of this epoch.
    #[must_use]
    #[doc(hidden)]
    pub fn last_number_of(&self, node: NodeId, epoch: Epoch) -> Option<DatagramNumber> {
        let sender = self.senders.get(&node).filter(|sender| sender.epoch == epoch)?;
        Some(DatagramNumber { incarnation: sender.incarnation, count: sender.window.latest })
    }

    /// The sender that a datagram claims, unverified. `known_senders` is as in [`PacketOpener::open`].
    #[must_use]
    pub fn claimed_sender(datagram: &[u8], known_senders: &[AuthorizedSender]) -> Option<NodeId> {
        let (header, _) = Header::decode(datagram).ok()?;
        with_prefix(known_senders, header.sender_prefix).first().map(|sender| sender.id)
    }

    /// The sender and the incarnation that a datagram claims, unverified, if datagrams of an earlier incarnation of
    /// that sender were opened. `known_senders` is as in [`PacketOpener::open`].
    #[must_use]
    pub fn claimed_restart(
        &self,
        datagram: &[u8],
        known_senders: &[AuthorizedSender],
    ) -> Option<(NodeId, u32)> {
        let (header, _) = Header::decode(datagram).ok()?;
        let node = with_prefix(known_senders, header.sender_prefix).first()?.id;
        let known = self.senders.get(&node)?;
        (known.incarnation < header.incarnation).then_some((node, header.incarnation))
    }

    /// Removes the replay window of a node that is no longer a member.
    pub fn forget(&mut self, node: NodeId) {
        self.senders.remove(&node);
    }

    /// Opens a datagram with the key of one sender and epoch.
    fn open_from(
        &mut self,
        node: NodeId,
        epoch: Epoch,
        header: Header,
        sealed: &[u8],
        datagram: &[u8],
        keys: &Keyring,
    ) -> Result<Vec<u8>, RejectReason> {
        let known = self.senders.get(&node);
        // Datagrams of an earlier incarnation are refused, except under a newer key: the later incarnation may be
        // forged by a removed member that still had the older key.
        if known
            .is_some_and(|sender| header.incarnation < sender.incarnation && epoch <= sender.epoch)
        {
            return Err(RejectReason::Replayed);
        }
        let current = known
            .filter(|sender| (sender.incarnation, sender.epoch) == (header.incarnation, epoch));
        let new_cipher = match current {
            Some(_) => None,
            None => Some(
                Cipher::new(keys, epoch, node, header.incarnation)
                    .ok_or(RejectReason::UnknownKey)?,
            ),
        };
        let cipher = new_cipher
            .as_ref()
            .or(current.map(|sender| &sender.cipher))
            .ok_or(RejectReason::Forged)?;
        // The packet is decrypted before the window moves, as a forged datagram must not move it.
        let header_bytes = datagram.get(..HEADER_BYTES).ok_or(RejectReason::UnsupportedFormat)?;
        let payload = Payload { msg: sealed, aad: &associated_data(header_bytes, self.me) };
        let packet = cipher.0.decrypt(&nonce(header.count), payload);
        let packet = packet.map_err(|_| RejectReason::Forged)?;
        if let Some(cipher) = new_cipher {
            self.update_sender(node, header.incarnation, epoch, cipher);
        }
        let sender = self.senders.get_mut(&node).ok_or(RejectReason::Forged)?;
        if sender.window.accept(header.count) { Ok(packet) } else { Err(RejectReason::Replayed) }
    }

    /// Updates a sender after its restart, or after a change of its key, which keeps the replay window.
    fn update_sender(&mut self, node: NodeId, incarnation: u32, epoch: Epoch, cipher: Cipher) {
        let window = match self.senders.remove(&node) {
            Some(previous) if previous.incarnation == incarnation => previous.window,
            Some(_) | None => ReplayWindow::default(),
        };
        if self.senders.len() >= SENDERS_MAX {
            self.senders.pop_first();
        }
        self.senders.insert(node, SenderState { incarnation, epoch, cipher, window });
    }
}

impl Cipher {
    fn new(keys: &Keyring, epoch: Epoch, sender: NodeId, incarnation: u32) -> Option<Self> {
        let key = keys.datagram_key(epoch, sender, incarnation)?;
        XChaCha20Poly1305::new_from_slice(key.as_slice()).ok().map(Self)
    }
}

impl Header {
    fn encode(self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let fields: [&[u8]; 5] = [
            &[VERSION],
            &[self.epoch_tag],
            &self.sender_prefix.to_be_bytes()[2..],
            &self.incarnation.to_be_bytes(),
            &self.count.to_be_bytes()[3..],
        ];
        bytes.copy_from_slice(&fields.concat());
        bytes
    }

    /// Splits a datagram into its header and the sealed packet.
    fn decode(datagram: &[u8]) -> Result<(Self, &[u8]), RejectReason> {
        let is_too_long = datagram.len() > SEAL_BYTES + PACKET_BYTES_MAX;
        let parts = datagram.split_first_chunk::<HEADER_BYTES>();
        let Some((header, sealed)) =
            parts.filter(|(_, sealed)| sealed.len() >= TAG_BYTES && !is_too_long)
        else {
            return Err(RejectReason::UnsupportedFormat);
        };
        let number =
            |bytes: &[u8]| bytes.iter().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
        let [version, epoch_tag, rest @ ..] = header;
        let (sender_prefix, rest) = rest.split_at(6);
        let (incarnation, count) = rest.split_at(4);
        if *version != VERSION {
            return Err(RejectReason::UnsupportedFormat);
        }
        let incarnation =
            u32::try_from(number(incarnation)).map_err(|_| RejectReason::UnsupportedFormat)?;
        let header = Self {
            epoch_tag: *epoch_tag,
            sender_prefix: number(sender_prefix),
            incarnation,
            count: number(count),
        };
        Ok((header, sealed))
    }
}

/// The first 48 bits of an id.
fn id_prefix(node: NodeId) -> u64 {
    (node.0 >> 80) as u64
}

/// The senders whose ids have this prefix. `senders` is sorted by id.
fn with_prefix(senders: &[AuthorizedSender], prefix: u64) -> &[AuthorizedSender] {
    let begin = senders.partition_point(|sender| id_prefix(sender.id) < prefix);
    let end = senders.partition_point(|sender| id_prefix(sender.id) <= prefix);
    senders.get(begin..end).unwrap_or_default()
}

fn nonce(count: u64) -> XNonce {
    let mut nonce = XNonce::default();
    let (_, last_bytes) = nonce.split_at_mut(16);
    last_bytes.copy_from_slice(&count.to_be_bytes());
    nonce
}

/// The data that is authenticated but not encrypted.
fn associated_data(header: &[u8], receiver: NodeId) -> Vec<u8> {
    [header, &receiver.0.to_be_bytes()].concat()
}

/// The counts that were received, as a ring buffer of bits (RFC 6479, without its blocks).
#[derive(Clone, Debug, Default)]
struct ReplayWindow {
    latest: u64,
    received: [u64; WINDOW_WORDS],
}

impl ReplayWindow {
    /// Marks a count as received. Returns whether it is new.
    fn accept(&mut self, count: u64) -> bool {
        if count == 0 || count + WINDOW <= self.latest {
            return false;
        }
        if self.latest < count {
            for skipped in (self.latest + 1..=count).rev().take(WINDOW as usize) {
                self.set_received(skipped, false);
            }
            self.latest = count;
        }
        let was_received = self.is_received(count);
        self.set_received(count, true);
        !was_received
    }

    fn is_received(&self, count: u64) -> bool {
        let (index, bit) = word_and_bit(count);
        self.received.get(index).is_some_and(|word| word & bit != 0)
    }

    fn set_received(&mut self, count: u64, is_received: bool) {
        let (index, bit) = word_and_bit(count);
        if let Some(word) = self.received.get_mut(index) {
            *word = if is_received { *word | bit } else { *word & !bit };
        }
    }
}

/// The index of the word that has a count's bit, and the bit.
fn word_and_bit(count: u64) -> (usize, u64) {
    let position = count % WINDOW;
    ((position / 64) as usize, 1 << (position % 64))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::Key;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    const A: NodeId = NodeId(1 << 100);
    const B: NodeId = NodeId(2 << 100);

    fn known<const N: usize>(ids: [NodeId; N]) -> [AuthorizedSender; N] {
        ids.map(|id| AuthorizedSender { id, epoch: Epoch(0) })
    }

    fn keys() -> Keyring {
        Keyring::new(Epoch(7), Key::new([3; 32]))
    }

    #[test]
    fn a_receiver_opens_a_sealed_datagram_once() {
        let mut sealer = PacketSealer::new(A, 5);
        let mut opener = PacketOpener::new(B);
        let datagram = sealer.seal(B, b"hello", &keys(), Epoch(7)).unwrap();
        assert_eq!(datagram.len(), 5 + SEAL_BYTES);
        assert_eq!(opener.open(&datagram, &known([A, B]), &keys()), Ok((A, b"hello".to_vec())));
        assert_eq!(opener.open(&datagram, &known([A, B]), &keys()), Err(RejectReason::Replayed));
    }

    #[test]
    fn other_receivers_other_keys_and_strangers_cannot_open_a_datagram() {
        let datagram = PacketSealer::new(A, 5).seal(B, b"hello", &keys(), Epoch(7)).unwrap();
        let reason = |me, known: &[AuthorizedSender], keys: &Keyring| {
            PacketOpener::new(me).open(&datagram, known, keys).unwrap_err()
        };
        assert_eq!(reason(A, &known([A, B]), &keys()), RejectReason::Forged);
        let other_root = Keyring::new(Epoch(7), Key::new([4; 32]));
        assert_eq!(reason(B, &known([A, B]), &other_root), RejectReason::Forged);
        let other_epoch = Keyring::new(Epoch(8), Key::new([3; 32]));
        assert_eq!(reason(B, &known([A, B]), &other_epoch), RejectReason::UnknownKey);
        assert_eq!(reason(B, &known([B]), &keys()), RejectReason::UnknownSender);
    }

    #[test]
    fn datagrams_of_an_earlier_incarnation_are_refused_after_a_later_one() {
        let mut opener = PacketOpener::new(B);
        let old = PacketSealer::new(A, 5).seal(B, b"old", &keys(), Epoch(7)).unwrap();
        let new = PacketSealer::new(A, 6).seal(B, b"new", &keys(), Epoch(7)).unwrap();
        assert!(opener.open(&new, &known([A]), &keys()).is_ok());
        assert_eq!(opener.open(&old, &known([A]), &keys()), Err(RejectReason::Replayed));
    }

    #[test]
    fn after_a_rotation_the_counter_continues_and_datagrams_in_flight_still_open() {
        let mut sealer = PacketSealer::new(A, 5);
        let mut opener = PacketOpener::new(B);
        let mut keyring = keys();
        let first = sealer.seal(B, b"1", &keyring, Epoch(7)).unwrap();
        let late = sealer.seal(B, b"2", &keyring, Epoch(7)).unwrap();
        keyring.add(Epoch(8), Key::new([9; 32]));
        let rotated = sealer.seal(B, b"3", &keyring, Epoch(8)).unwrap();
        for datagram in [&first, &rotated, &late] {
            assert!(opener.open(datagram, &known([A]), &keyring).is_ok());
        }
        for datagram in [&first, &rotated, &late] {
            assert_eq!(opener.open(datagram, &known([A]), &keyring), Err(RejectReason::Replayed));
        }
    }

    #[test]
    fn a_member_with_a_newer_key_does_not_send_under_an_older_one() {
        let mut keyring = keys();
        keyring.add(Epoch(8), Key::new([9; 32]));
        let datagram = PacketSealer::new(A, 5).seal(B, b"old", &keyring, Epoch(7)).unwrap();
        let sender = [AuthorizedSender { id: A, epoch: Epoch(8) }];
        assert_eq!(
            PacketOpener::new(B).open(&datagram, &sender, &keyring),
            Err(RejectReason::Forged)
        );
        assert!(PacketOpener::new(B).open(&datagram, &known([A]), &keyring).is_ok());
    }

    #[test]
    fn members_with_a_common_id_prefix_are_distinguished() {
        let other = NodeId(A.0 + 1);
        let datagram = PacketSealer::new(other, 5).seal(B, b"hello", &keys(), Epoch(7)).unwrap();
        let opened = PacketOpener::new(B).open(&datagram, &known([A, other]), &keys());
        assert_eq!(opened, Ok((other, b"hello".to_vec())));
    }

    #[test]
    fn the_format_is_unchanged() {
        let datagram = PacketSealer::new(A, 0x0102_0304).seal(B, b"hi", &keys(), Epoch(7)).unwrap();
        let hex = hex::encode(&datagram);
        let header = "01 07 000000100000 01020304 0000000001".replace(' ', "");
        assert_eq!(hex, header + "ce1ba3f56ad4c32ea8b2356903f313298d2b");
    }

    proptest! {
        #[test]
        fn a_changed_datagram_never_opens(index: usize, bit in 0..8_u8, packet: Vec<u8>) {
            let mut datagram = PacketSealer::new(A, 5).seal(B, &packet, &keys(), Epoch(7)).unwrap();
            let index = index % datagram.len();
            datagram[index] ^= 1 << bit;
            prop_assert!(PacketOpener::new(B).open(&datagram, &known([A, B]), &keys()).is_err());
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let bytes: Vec<u8> = [VERSION, 7].into_iter().chain(bytes).collect();
            prop_assert!(PacketOpener::new(B).open(&bytes, &known([NodeId(0), A, B]), &keys()).is_err());
        }

        #[test]
        fn the_replay_window_accepts_each_counter_once_in_any_order(
            counts in proptest::collection::vec(1..3_000_u64, 0..400),
        ) {
            let mut window = ReplayWindow::default();
            let mut received = BTreeSet::new();
            let mut latest = 0;
            for count in counts {
                let is_in_window = latest < count + WINDOW;
                let expected = is_in_window && received.insert(count);
                prop_assert_eq!(window.accept(count), expected, "{} after {}", count, latest);
                latest = latest.max(count);
            }
        }
    }
}
