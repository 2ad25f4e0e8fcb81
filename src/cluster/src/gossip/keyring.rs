//! The cluster's root keys, and the keys that are derived from them.
//!
//! Each key rotation starts a new *epoch*, with a new *root* key of 256 random bits. The root encrypts nothing itself:
//! each use has its own key, derived by HKDF-SHA-256 (RFC 5869) with an info string that names the use. So a leaked key
//! reveals nothing about the others. The newest epoch seals (encrypts and authenticates) datagrams. Earlier epochs
//! still open (decrypt) the datagrams of members that lack the newest. A root is removed once every member has a newer
//! one.

use std::collections::BTreeMap;

use fizz_model::NodeId;
use hkdf::Hkdf;
use sha2::Sha256;
use zeroize::{Zeroize, Zeroizing};

/// The info strings of HKDF, one for each use of a root.
const GOSSIP_INFO: &[u8] = b"fizz gossip v1";
const JOIN_INFO: &[u8] = b"fizz join v1";
const ENTRY_INFO: &[u8] = b"fizz entry v1";
const ROOT_HASH_INFO: &[u8] = b"fizz epoch v1";
const STREAM_INFO: &[u8] = b"fizz stream v1";
const SECRETS_INFO: &[u8] = b"fizz secrets v1";
const GENERATION_INFO: &[u8] = b"fizz generated secrets v1";

/// The info string of the key for reconnecting, which is derived from the key of the certificate authority.
const RECONNECT_INFO: &[u8] = b"fizz reconnect v1";

/// The info string of a member's datagram keys, which are derived from the gossip key.
const DATAGRAM_INFO: &[u8] = b"fizz gossip datagram v1";

/// The maximum number of roots to keep. They are kept for a member that is absent while the key is rotated, and as long
/// as they wrap secrets.
const ROOTS_MAX: usize = 1_024;

/// The number of bits of an epoch that are a hash of its root. If both sides of a partition rotate the root, they get
/// equal epochs for two roots only once in 65,536 times.
const ROOT_HASH_BITS: u32 = 16;

/// Identifies one of the cluster's roots: the number of earlier rotations, and in the last [`ROOT_HASH_BITS`] a hash of
/// the root. So if both sides of a partition rotate the root, they get two epochs, and all members agree which is
/// newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch(pub u32);

/// A key of 256 bits, overwritten when it is dropped.
pub type Key = Zeroizing<[u8; 32]>;

/// The cluster's roots.
#[derive(Clone)]
pub struct Keyring(BTreeMap<Epoch, Key>);

impl std::fmt::Debug for Keyring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Keyring").field(&self.0.keys()).finish()
    }
}

impl std::fmt::Display for Epoch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.number())
    }
}

impl Epoch {
    /// The epoch of this root, if it follows the root of the current epoch.
    #[must_use]
    pub fn next_with_root(self, root: &Key) -> Self {
        let [first, second, ..] = *expand(&**root, &[ROOT_HASH_INFO]);
        let root_hash = u32::from(u16::from_be_bytes([first, second]));
        Self((self.number() + 1) << ROOT_HASH_BITS | root_hash)
    }

    /// The number of earlier rotations, as shown to users.
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0 >> ROOT_HASH_BITS
    }

    /// The epoch's short form in a datagram: the last four bits of its number, and of the root's hash.
    pub(super) const fn tag(self) -> u8 {
        (self.number() << 4 & 0xf0 | self.0 & 0xf) as u8
    }
}

impl Keyring {
    /// A keyring with one root.
    #[must_use]
    pub fn new(epoch: Epoch, root: Key) -> Self {
        Self(BTreeMap::from([(epoch, root)]))
    }

    /// Adds a root. Its keys open datagrams from now on, and seal them if it is the newest.
    pub fn add(&mut self, epoch: Epoch, root: Key) {
        self.0.entry(epoch).or_insert(root);
        if self.0.len() > ROOTS_MAX {
            self.0.pop_first();
        }
    }

    /// Removes a root that no other member knows.
    pub fn forget(&mut self, epoch: Epoch) {
        self.0.remove(&epoch);
    }

    /// Removes all roots before an epoch, except the newest.
    pub fn forget_before(&mut self, epoch: Epoch) {
        let newest = self.newest();
        self.0.retain(|known, _| epoch <= *known || *known == newest);
    }

    /// The newest epoch, whose keys seal datagrams.
    #[must_use]
    pub fn newest(&self) -> Epoch {
        self.0.keys().next_back().copied().unwrap_or_default()
    }

    /// Whether it has an epoch's root.
    #[must_use]
    pub fn contains(&self, epoch: Epoch) -> bool {
        self.0.contains_key(&epoch)
    }

    /// An epoch's root, to be stored or sent to another member.
    #[must_use]
    pub fn get(&self, epoch: Epoch) -> Option<&Key> {
        self.0.get(&epoch)
    }

    /// All roots, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (Epoch, &Key)> {
        self.0.iter().map(|(epoch, root)| (*epoch, root))
    }

    /// The key that the secrets of join tokens are derived from.
    #[must_use]
    pub fn join_key(&self, epoch: Epoch) -> Option<Key> {
        self.derive_key(epoch, JOIN_INFO)
    }

    /// The key with which a node that has the root, but is not a member yet, opens a stream to a member.
    #[must_use]
    pub fn entry_key(&self, epoch: Epoch) -> Option<Key> {
        self.0.get(&epoch).map(entry_key)
    }

    /// The key with which members open streams to each other.
    #[must_use]
    pub fn stream_key(&self, epoch: Epoch) -> Option<Key> {
        self.derive_key(epoch, STREAM_INFO)
    }

    /// The key that wraps the cluster's secrets.
    #[must_use]
    pub fn secrets_key(&self, epoch: Epoch) -> Option<Key> {
        self.derive_key(epoch, SECRETS_INFO)
    }

    /// The newest of the keys from which generated secrets are derived.
    #[doc(hidden)]
    #[must_use]
    pub fn generation_key(&self) -> Option<Key> {
        self.derive_key(self.newest(), GENERATION_INFO)
    }

    /// The epochs that match a datagram's tag, the newest first.
    pub(super) fn epochs_with_tag(&self, tag: u8) -> impl Iterator<Item = Epoch> {
        self.0.keys().rev().copied().filter(move |epoch| epoch.tag() == tag)
    }

    /// The key with which a member seals datagrams in one of its incarnations.
    pub(super) fn datagram_key(
        &self,
        epoch: Epoch,
        sender: NodeId,
        incarnation: u32,
    ) -> Option<Key> {
        let gossip_key = self.derive_key(epoch, GOSSIP_INFO)?;
        let info = [DATAGRAM_INFO, &sender.0.to_be_bytes(), &incarnation.to_be_bytes()];
        Some(expand(&*gossip_key, &info))
    }

    fn derive_key(&self, epoch: Epoch, info: &[u8]) -> Option<Key> {
        Some(expand(&**self.0.get(&epoch)?, &[info]))
    }
}

/// The key with which a node that is not a member yet opens a stream, derived from a root.
pub(super) fn entry_key(root: &Key) -> Key {
    expand(&**root, &[ENTRY_INFO])
}

/// The key with which a member that has no current root opens a stream. No rotation changes it, so former members have
/// it, too, and it proves nothing but that its holder once was a member.
#[must_use]
pub fn reconnect_key(authority_key: &Key) -> Key {
    expand(&**authority_key, &[RECONNECT_INFO])
}

/// Derives a key by HKDF-SHA-256. There is no salt, as the input is random or derived from random bits.
///
/// A key is as long as the first block of the expansion, which is the HMAC of the info and a 1 under the extracted key.
/// `Hkdf::extract` computes an HMAC, too, and unlike `Hkdf::expand` it cannot fail.
pub(super) fn expand(input: &[u8], info: &[&[u8]]) -> Key {
    let (mut extracted, _) = Hkdf::<Sha256>::extract(None, input);
    let message = [&info.concat()[..], &[1]].concat();
    let (mut block, _) = Hkdf::<Sha256>::extract(Some(extracted.as_slice()), &message);
    let key = Zeroizing::new(block.into());
    extracted.as_mut_slice().zeroize();
    block.as_mut_slice().zeroize();
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> Key {
        Zeroizing::new([byte; 32])
    }

    fn hex(key: Option<Key>) -> String {
        hex::encode(key.unwrap())
    }

    #[test]
    fn the_newest_key_encrypts_and_the_oldest_excess_key_is_dropped() {
        let mut keyring = Keyring::new(Epoch(1), key(1));
        (2..1_050).for_each(|number| keyring.add(Epoch(number), key(7)));
        assert_eq!((keyring.newest(), keyring.0.len()), (Epoch(1_049), ROOTS_MAX));
        keyring.add(Epoch(48), key(9));
        assert_eq!(*keyring.0[&Epoch(48)], [7; 32], "a root of an epoch never changes");
        keyring.forget_before(Epoch(9_999));
        assert_eq!(
            (keyring.newest(), keyring.0.len()),
            (Epoch(1_049), 1),
            "the newest root always stays"
        );
    }

    #[test]
    fn a_stored_keyring_round_trips() {
        let mut keyring = Keyring::new(Epoch(3), key(3));
        keyring.add(Epoch(1), key(1));
        let stored: Vec<_> = keyring.iter().map(|(epoch, root)| (epoch, root.clone())).collect();
        assert_eq!(stored, [(Epoch(1), key(1)), (Epoch(3), key(3))]);
        assert_eq!((keyring.get(Epoch(3)), keyring.get(Epoch(2))), (Some(&key(3)), None));
        assert!(keyring.contains(Epoch(1)) && !keyring.contains(Epoch(0)));
    }

    #[test]
    fn every_member_incarnation_and_epoch_has_its_own_key() {
        let mut keyring = Keyring::new(Epoch(1), key(1));
        keyring.add(Epoch(2), key(2));
        let senders = [(1, 5, 9), (1, 5, 10), (1, 6, 9), (2, 5, 9)];
        let keys: std::collections::BTreeSet<[u8; 32]> = senders
            .iter()
            .map(|&(epoch, node, incarnation)| {
                *keyring.datagram_key(Epoch(epoch), NodeId(node), incarnation).unwrap()
            })
            .collect();
        assert_eq!(keys.len(), senders.len());
        assert!(keyring.datagram_key(Epoch(3), NodeId(5), 9).is_none());
    }

    #[test]
    fn concurrent_rotations_have_one_number_and_two_epochs() {
        let [first, second] = [key(1), key(2)].map(|key| Epoch(0).next_with_root(&key));
        assert_eq!((first.number(), second.number(), first.to_string()), (1, 1, "1".to_owned()));
        assert_ne!(first, second);
        let next = first.min(second).next_with_root(&key(3));
        assert!(first.max(second) < next, "it is newer than both");
        assert_ne!(next.tag(), first.tag());
        let keyring = Keyring::new(first, key(1));
        assert_eq!(keyring.epochs_with_tag(first.tag()).collect::<Vec<_>>(), [first]);
    }

    /// The expected keys were computed with Python's `hmac` by the definition in RFC 5869.
    #[test]
    fn derived_keys_are_unchanged() {
        let keyring = Keyring::new(Epoch(7), key(3));
        let keys = [
            keyring.join_key(Epoch(7)),
            keyring.entry_key(Epoch(7)),
            keyring.stream_key(Epoch(7)),
            keyring.datagram_key(Epoch(7), NodeId(1 << 100), 5),
        ];
        assert_eq!(
            keys.map(hex),
            [
                "12128a74a3bdf8b023392170e129d3da921f043c6e5c2eac22764112f7d39bc0",
                "a98eb67fc9f927bfd3751b27f289619c8056e438ad82f797f0c0cafd767186db",
                "24849c99087674499156d27b5000fa53f455c0816a46f36a28671240a2aa1c84",
                "f4e1f606e376922a148436a134145efbcb3422baeb299917f654f6ed9c5062aa",
            ]
        );
        assert_eq!(keyring.stream_key(Epoch(8)), None);
    }

    #[test]
    fn a_keyring_does_not_print_its_roots() {
        let text = format!("{:?}", Keyring::new(Epoch(1), key(231)));
        assert!(!text.contains("231"), "{text}");
    }
}
