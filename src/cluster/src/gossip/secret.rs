//! A cluster's secret, as `fizz init` writes it to a file. A machine that has it can join the cluster and make tokens.

use std::{fmt, str::FromStr};

use fizz_model::{ClusterId, CredentialKind, CredentialTextError, credential_text};
use zeroize::Zeroizing;

use super::{
    keyring::{Epoch, Key, Keyring, entry_key},
    token::ClusterHash,
};

/// The size of the encoded secret: cluster id, epoch, root.
const CONTENT_BYTES: usize = 16 + 4 + 32;

/// A cluster's root key of one epoch, with the cluster's id.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterSecret {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The epoch of the root.
    pub epoch: Epoch,
    /// The root key.
    pub root: Key,
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClusterSecret").field(&self.cluster).field(&self.epoch).finish()
    }
}

impl ClusterSecret {
    /// The secret with the newest root of a keyring.
    #[must_use]
    pub fn from_keyring(cluster: ClusterId, keys: &Keyring) -> Option<Self> {
        let epoch = keys.newest();
        Some(Self { cluster, epoch, root: keys.get(epoch)?.clone() })
    }

    /// A keyring with this root alone.
    #[must_use]
    pub fn keyring(&self) -> Keyring {
        Keyring::new(self.epoch, self.root.clone())
    }

    /// The hash of the cluster's id.
    #[must_use]
    pub fn cluster_hash(&self) -> ClusterHash {
        ClusterHash::from_cluster(self.cluster)
    }

    /// The pre-shared key with which a joining node authenticates its connection to a node of the cluster.
    #[must_use]
    pub fn psk(&self) -> Key {
        entry_key(&self.root)
    }

    /// The secret as text. There is no `Display`, so that no secret gets into a log by mistake.
    #[must_use]
    pub fn text(&self) -> Zeroizing<String> {
        let mut content = Zeroizing::new([0; CONTENT_BYTES]);
        let (cluster, rest) = content.split_at_mut(16);
        let (epoch, root) = rest.split_at_mut(4);
        cluster.copy_from_slice(&self.cluster.0.to_be_bytes());
        epoch.copy_from_slice(&self.epoch.0.to_be_bytes());
        root.copy_from_slice(&*self.root);
        credential_text::encode(CredentialKind::ClusterSecret, &*content)
    }
}

impl FromStr for ClusterSecret {
    type Err = CredentialTextError;

    fn from_str(text: &str) -> Result<Self, CredentialTextError> {
        let content =
            credential_text::decode::<CONTENT_BYTES>(CredentialKind::ClusterSecret, text)?;
        let parts = content.split_first_chunk().and_then(|(cluster, rest)| {
            let (epoch, root) = rest.split_first_chunk()?;
            Some((cluster, epoch, root.first_chunk()?))
        });
        let (cluster, epoch, root) =
            parts.ok_or(CredentialTextError::Mistyped(CredentialKind::ClusterSecret))?;
        Ok(Self {
            cluster: ClusterId(u128::from_be_bytes(*cluster)),
            epoch: Epoch(u32::from_be_bytes(*epoch)),
            root: Key::new(*root),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn secret() -> ClusterSecret {
        ClusterSecret {
            cluster: ClusterId(0x0102 << 100),
            epoch: Epoch(7),
            root: Key::new([231; 32]),
        }
    }

    #[test]
    fn the_format_is_unchanged() {
        assert_eq!(
            *secret().text(),
            "fizz-secret-aeaaaebaaaaaaaaaaaaaaaaaaaaaaaaaa7t6pz7h47t6pz7h47t6pz7h47t6pz7h47t6pz7h47t6pz7h47t6ojyxfnlq"
        );
    }

    #[test]
    fn members_know_the_key_that_a_secret_opens_streams_with() {
        let mut keys = Keyring::new(Epoch(6), Key::new([1; 32]));
        keys.add(Epoch(7), Key::new([231; 32]));
        assert_eq!(ClusterSecret::from_keyring(secret().cluster, &keys), Some(secret()));
        assert_eq!(keys.entry_key(Epoch(7)), Some(secret().psk()));
    }

    #[test]
    fn a_secret_does_not_print_its_root() {
        let text = format!("{:?}", secret());
        assert!(!text.contains("231"), "{text}");
    }

    proptest! {
        #[test]
        fn a_secret_round_trips(cluster: u128, epoch: u32, root: [u8; 32]) {
            let cluster = ClusterId(cluster);
            let epoch = Epoch(epoch);
            let secret = ClusterSecret { cluster, epoch, root: Key::new(root) };
            prop_assert_eq!(secret.text().parse(), Ok(secret));
        }

        #[test]
        fn a_changed_character_is_detected(index: prop::sample::Index, character in "[!-~]") {
            let mut text = secret().text().to_string();
            let index = index.index(text.len());
            prop_assume!(!text[index..=index].eq_ignore_ascii_case(&character));
            text.replace_range(index..=index, &character);
            prop_assert!(text.parse::<ClusterSecret>().is_err());
        }
    }
}
