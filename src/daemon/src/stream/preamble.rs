//! The preamble: the unencrypted bytes that the initiator of a stream sends first. They name the protocol, the stream's
//! purpose, and the secret that the initiator knows. The handshake that follows authenticates them.
//!
//! ```text
//! magic `fizz` (4) | wire version (1) | purpose (1) | credential's kind (1) | credential
//! ```
//!
//! A credential is a token's public fields (29), or cluster hash (6) and key epoch (4). The *cluster hash* is a short
//! hash of the cluster's id. All keys derive from the cluster's *root key*.

use std::fmt;

use fizz_cluster::gossip::{
    ClusterHash, Epoch, Key, Keyring, TOKEN_FIELDS_BYTES, TokenFields, psk_for,
};

/// The version of the stream protocol: preamble, handshake and frames.
pub const WIRE_VERSION: u8 = 1;

const MAGIC: &[u8; 4] = b"fizz";

/// Magic, version, purpose, kind.
pub(super) const HEADER_BYTES: usize = 4 + 1 + 1 + 1;

/// Cluster hash and epoch.
const CLUSTER_AND_EPOCH_BYTES: usize = 6 + 4;

/// What a stream is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To join the cluster, and so become a member.
    Join,
    /// To exchange state.
    Sync,
    /// To ask the node's API.
    Api,
    /// To wait until the node routes no connections to a container any more.
    WithdrawEndpoint,
    /// To fetch the binary of an upgrade.
    Binary,
    /// To fetch the key that the cluster's secrets are locked with (`fizz secret lock`).
    LockKey,
    /// To wait until the node's HTTP proxy can answer the ACME challenge of a certificate's order.
    ConfirmOrder,
    /// To send a copy of a volume.
    Volume,
    /// To fetch the blobs of images.
    Images,
    /// To find out whether another machine runs as the same node.
    Presence,
    /// To hold the node's part of the lock for the creation of backup repositories.
    CreationLock,
    /// To get the state and the current key, for a member whose datagrams are rejected.
    Reconnect,
}

/// The secret that the initiator of a stream knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credential {
    /// The secret of a join token.
    Token(TokenFields),
    /// The cluster's own secret, used by a node that is no member yet.
    Secret {
        /// The cluster's hash.
        cluster: ClusterHash,
        /// The epoch of the root key that the key comes from.
        epoch: Epoch,
    },
    /// The members' key.
    Member {
        /// The cluster's hash.
        cluster: ClusterHash,
        /// The epoch of the root key that the key comes from.
        epoch: Epoch,
    },
}

/// The unencrypted first bytes of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preamble {
    /// What the stream is for.
    pub purpose: Purpose,
    /// Which secret it is opened with.
    pub credential: Credential,
}

/// Why a stream is refused, as one byte. It is neither encrypted nor authenticated, so it is only shown to people, and
/// no decision depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The peer has another version of the protocol.
    #[error("it uses a different protocol version")]
    OtherVersion,
    /// This node is of another cluster.
    #[error("it belongs to another cluster")]
    OtherCluster,
    /// This node does not have the root key of that epoch.
    #[error("its key is unknown")]
    UnknownEpoch,
    /// This node has too many handshakes under way.
    #[error("too many handshakes are in progress")]
    Busy,
}

/// Why a preamble cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PreambleError {
    /// The bytes are no preamble: the peer speaks another protocol.
    #[error("the peer is not a Fizz node")]
    NotFizz,
    /// It has the wrong length.
    #[error("the stream preamble has the wrong length")]
    Length,
    /// It has another version of the protocol.
    #[error("unsupported protocol version ({0})")]
    Version(u8),
    /// Its purpose is unknown.
    #[error("unknown stream purpose ({0}); the other node may run a newer version")]
    Purpose(u8),
    /// The kind of its credential is unknown.
    #[error("unknown credential type ({0}); the other node may run a newer version")]
    Credential(u8),
    /// Its token is for an unknown role.
    #[error("unknown token role ({0}); the other node may run a newer version")]
    Role(u8),
}

impl Refusal {
    /// The first code of a refusal. No other protocol is expected to begin with one of these bytes.
    pub(super) const CODE_MIN: u8 = 0xe1;

    pub(super) const fn code(self) -> u8 {
        match self {
            Self::OtherVersion => 0xe1,
            Self::OtherCluster => 0xe2,
            Self::UnknownEpoch => 0xe3,
            Self::Busy => 0xe4,
        }
    }

    pub(super) const fn from_code(code: u8) -> Option<Self> {
        match code {
            0xe1 => Some(Self::OtherVersion),
            0xe2 => Some(Self::OtherCluster),
            0xe3 => Some(Self::UnknownEpoch),
            0xe4 => Some(Self::Busy),
            _ => None,
        }
    }
}

impl Credential {
    /// The hash of the cluster that it is for.
    #[must_use]
    pub const fn cluster(&self) -> ClusterHash {
        match self {
            Self::Token(fields) => fields.cluster,
            Self::Secret { cluster, .. } | Self::Member { cluster, .. } => *cluster,
        }
    }

    /// The epoch of the root key that its key is derived from.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        match self {
            Self::Token(fields) => fields.epoch,
            Self::Secret { epoch, .. } | Self::Member { epoch, .. } => *epoch,
        }
    }

    /// The pre-shared key for this credential, as a member of `cluster` derives it.
    pub fn psk(&self, cluster: ClusterHash, keys: &Keyring) -> Result<Key, Refusal> {
        if self.cluster() != cluster {
            return Err(Refusal::OtherCluster);
        }
        let key = match self {
            Self::Token(fields) => psk_for(fields, keys),
            Self::Secret { epoch, .. } => keys.entry_key(*epoch),
            Self::Member { epoch, .. } => keys.stream_key(*epoch),
        };
        key.ok_or(Refusal::UnknownEpoch)
    }

    const fn kind(&self) -> u8 {
        match self {
            Self::Token(_) => 0,
            Self::Secret { .. } => 1,
            Self::Member { .. } => 2,
        }
    }
}

impl Purpose {
    /// Its byte in a preamble.
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::Join => 0,
            Self::Sync => 1,
            Self::Api => 2,
            Self::WithdrawEndpoint => 3,
            Self::Binary => 4,
            Self::LockKey => 5,
            Self::ConfirmOrder => 6,
            Self::Volume => 7,
            Self::Images => 8,
            Self::Presence => 10,
            Self::CreationLock => 11,
            Self::Reconnect => 12,
        }
    }

    const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Join),
            1 => Some(Self::Sync),
            2 => Some(Self::Api),
            3 => Some(Self::WithdrawEndpoint),
            4 => Some(Self::Binary),
            5 => Some(Self::LockKey),
            6 => Some(Self::ConfirmOrder),
            7 => Some(Self::Volume),
            8 => Some(Self::Images),
            10 => Some(Self::Presence),
            11 => Some(Self::CreationLock),
            12 => Some(Self::Reconnect),
            _ => None,
        }
    }
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Join => "join",
            Self::Sync => "sync",
            Self::Api => "api",
            Self::WithdrawEndpoint => "withdraw endpoint",
            Self::Binary => "binary",
            Self::LockKey => "lock key",
            Self::ConfirmOrder => "confirm order",
            Self::Volume => "volume",
            Self::Images => "images",
            Self::Presence => "presence",
            Self::CreationLock => "creation lock",
            Self::Reconnect => "reconnect",
        })
    }
}

impl Preamble {
    /// Whether the stream is opened with the key that every present and former member has, and not with a current one.
    pub(crate) fn reconnects_by_own_key(&self) -> bool {
        self.purpose == Purpose::Reconnect && matches!(self.credential, Credential::Member { .. })
    }

    /// Encodes the preamble.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend([WIRE_VERSION, self.purpose.number(), self.credential.kind()]);
        match &self.credential {
            Credential::Token(fields) => bytes.extend(fields.encode()),
            Credential::Secret { cluster, epoch } | Credential::Member { cluster, epoch } => {
                bytes.extend(cluster.0);
                bytes.extend(epoch.0.to_be_bytes());
            }
        }
        bytes
    }

    /// Decodes a preamble. Surplus bytes are an error.
    pub fn decode(bytes: &[u8]) -> Result<Self, PreambleError> {
        let (header, body) = bytes.split_first_chunk().ok_or(PreambleError::Length)?;
        if Self::body_bytes(header)? != body.len() {
            return Err(PreambleError::Length);
        }
        let &[_, _, _, _, _, purpose, kind] = header;
        let purpose = Purpose::from_number(purpose).ok_or(PreambleError::Purpose(purpose))?;
        let credential = if let Some(fields) = body.first_chunk::<TOKEN_FIELDS_BYTES>() {
            Credential::Token(TokenFields::decode(fields).map_err(PreambleError::Role)?)
        } else {
            let (cluster, epoch) = body.split_first_chunk().ok_or(PreambleError::Length)?;
            let epoch = epoch.first_chunk().ok_or(PreambleError::Length)?;
            let cluster = ClusterHash(*cluster);
            let epoch = Epoch(u32::from_be_bytes(*epoch));
            match kind {
                1 => Credential::Secret { cluster, epoch },
                _ => Credential::Member { cluster, epoch },
            }
        };
        Ok(Self { purpose, credential })
    }

    /// How many bytes follow the header of a preamble. Its fields are checked from the first to the last, so a later
    /// version may change all fields but magic and version.
    pub(super) fn body_bytes(header: &[u8; HEADER_BYTES]) -> Result<usize, PreambleError> {
        let [magic @ .., version, purpose, kind] = header;
        if magic != MAGIC {
            return Err(PreambleError::NotFizz);
        } else if *version != WIRE_VERSION {
            return Err(PreambleError::Version(*version));
        } else if Purpose::from_number(*purpose).is_none() {
            return Err(PreambleError::Purpose(*purpose));
        }
        match kind {
            0 => Ok(TOKEN_FIELDS_BYTES),
            1 | 2 => Ok(CLUSTER_AND_EPOCH_BYTES),
            _ => Err(PreambleError::Credential(*kind)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fizz_cluster::gossip::{Role, Token};
    use fizz_model::TokenId;
    use proptest::prelude::*;

    const CLUSTER: ClusterHash = ClusterHash([1, 2, 3, 4, 5, 6]);
    const EPOCH: Epoch = Epoch(7);

    fn token() -> TokenFields {
        let id = TokenId(8);
        let role = Role::Member;
        TokenFields { cluster: CLUSTER, id, epoch: EPOCH, expires: 9, uses: 10, role }
    }

    fn samples() -> [Preamble; 3] {
        let cluster = CLUSTER;
        let epoch = EPOCH;
        [
            Preamble { purpose: Purpose::Join, credential: Credential::Token(token()) },
            Preamble { purpose: Purpose::Join, credential: Credential::Secret { cluster, epoch } },
            Preamble { purpose: Purpose::Api, credential: Credential::Member { cluster, epoch } },
        ]
    }

    #[test]
    fn the_format_is_unchanged() {
        let hex = |preamble: &Preamble| hex::encode(preamble.encode());
        let expected = [
            "66697a7a 01 00 00 010203040506 0000000000000008 00000007 0000000000000009 000a 00",
            "66697a7a 01 00 01 010203040506 00000007",
            "66697a7a 01 02 02 010203040506 00000007",
        ];
        assert_eq!(
            samples().iter().map(hex).collect::<Vec<String>>(),
            expected.map(|text| text.replace(' ', ""))
        );
    }

    #[test]
    fn a_preamble_round_trips_at_its_exact_length_only() {
        for preamble in samples() {
            let mut bytes = preamble.encode();
            assert_eq!(Preamble::decode(&bytes), Ok(preamble));
            bytes.push(0);
            assert_eq!(Preamble::decode(&bytes), Err(PreambleError::Length));
            for length in 0..bytes.len() - 1 {
                assert_eq!(Preamble::decode(&bytes[..length]), Err(PreambleError::Length));
            }
        }
    }

    #[test]
    fn other_protocols_and_other_versions_are_distinguished() {
        let original = samples()[0].encode();
        let with = |at: usize, byte| {
            let mut changed = original.clone();
            changed[at] = byte;
            Preamble::decode(&changed).unwrap_err()
        };
        assert_eq!(with(3, b'y'), PreambleError::NotFizz);
        assert_eq!(with(4, 2), PreambleError::Version(2));
        assert_eq!(with(5, 200), PreambleError::Purpose(200));
        assert_eq!(with(6, 3), PreambleError::Credential(3));
        assert_eq!(with(original.len() - 1, 4), PreambleError::Role(4));
    }

    #[test]
    fn each_credential_has_a_key_of_its_own() {
        let keys = Keyring::new(EPOCH, Key::new([3; 32]));
        let keys_found =
            samples().map(|preamble| *preamble.credential.psk(CLUSTER, &keys).unwrap());
        assert!(
            keys_found[0] != keys_found[1]
                && keys_found[1] != keys_found[2]
                && keys_found[0] != keys_found[2]
        );
        assert_eq!(keys_found[0], *Token::mint(&keys, token()).unwrap().psk());
        for preamble in samples() {
            let other = Keyring::new(Epoch(8), Key::new([3; 32]));
            assert_eq!(preamble.credential.psk(CLUSTER, &other), Err(Refusal::UnknownEpoch));
            let other_cluster = ClusterHash([0; 6]);
            assert_eq!(preamble.credential.psk(other_cluster, &keys), Err(Refusal::OtherCluster));
        }
    }

    #[test]
    fn a_refusal_is_its_code() {
        use Refusal::{Busy, OtherCluster, OtherVersion, UnknownEpoch};
        for refusal in [OtherVersion, OtherCluster, UnknownEpoch, Busy] {
            assert_eq!(Refusal::from_code(refusal.code()), Some(refusal));
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(
            header in (0..=1_u8, 0..4_u8, 0..4_u8), body in prop::collection::vec(any::<u8>(), 0..40),
        ) {
            let bytes = [&MAGIC[..], &[header.0, header.1, header.2], &body].concat();
            if let Ok(preamble) = Preamble::decode(&bytes) {
                prop_assert_eq!(preamble.encode(), bytes);
            }
            prop_assert!(Preamble::decode(&body).is_err());
        }
    }
}
