//! The records of secrets.

use fizz_model::{
    ChannelName, HostName, NodeId, ProjectName, SecretName, SecretScope, SecretVersion,
    SecretsLockId, TokenId,
};
use serde::{Deserialize, Serialize};

use super::{CertificateId, SourceSecret};
use crate::state::{codec_error::CodecError, encoding_version::EncodingVersion, lists::Bytes};

/// The key of a secret in the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretPath {
    /// A secret of a project, by its key under `secrets:`.
    Project(ProjectName, String),
    /// The credentials for a registry, by its domain.
    Registry(String),
    /// The record of a join token.
    JoinToken(TokenId),
    /// A key of the cluster, by its epoch, encrypted for one node.
    ClusterKey(u32, NodeId),
    /// A secret of `fizz secret create`, by its scope (cluster, project or service) and name.
    External(SecretScope, SecretName),
    /// A past version of a secret, to which a past version of a deployment refers.
    PastVersion(MountedSecret, SecretVersion),
    /// The record of `fizz secret lock`, which encrypts all secrets with a key that is on no disk. A new lock replaces
    /// the previous one.
    Lock(SecretsLockId),
    /// A certificate's chain and its private key, in PEM.
    Certificate(CertificateId),
    /// The cluster's account with an ACME authority.
    AcmeAccount,
    /// The URL of a notification channel, and the key that signs its messages.
    Channel(ChannelName),
    /// The credentials for the provider of a DNS zone.
    DnsProvider(HostName),
    /// The credentials of a Git repository, a pasted Compose file, or a variable of a project.
    Source(SourceSecret),
}

/// A secret that services mount.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MountedSecret {
    /// A secret of a project, by its key under `secrets:`.
    Project(ProjectName, String),
    /// A secret of `fizz secret create`, by its scope and name.
    External(SecretScope, SecretName),
}

impl MountedSecret {
    /// The path of its current value.
    #[must_use]
    pub fn current_path(&self) -> SecretPath {
        match self.clone() {
            Self::Project(project, key) => SecretPath::Project(project, key),
            Self::External(scope, name) => SecretPath::External(scope, name),
        }
    }
}

impl SecretPath {
    /// The secret, if services can mount it.
    #[must_use]
    pub fn mounted_secret(&self) -> Option<MountedSecret> {
        match self.clone() {
            Self::Project(project, key) => Some(MountedSecret::Project(project, key)),
            Self::External(scope, name) => Some(MountedSecret::External(scope, name)),
            Self::PastVersion(secret, _) => Some(secret),
            Self::Registry(_)
            | Self::JoinToken(_)
            | Self::ClusterKey(..)
            | Self::Lock(_)
            | Self::Certificate(_)
            | Self::AcmeAccount
            | Self::Channel(_)
            | Self::DnsProvider(_)
            | Self::Source(_) => None,
        }
    }

    /// For a past version: the secret and the version.
    #[must_use]
    pub fn past_version(&self) -> Option<(&MountedSecret, SecretVersion)> {
        match self {
            Self::PastVersion(secret, version) => Some((secret, *version)),
            Self::Project(..)
            | Self::Registry(_)
            | Self::JoinToken(_)
            | Self::ClusterKey(..)
            | Self::External(..)
            | Self::Lock(_)
            | Self::Certificate(_)
            | Self::AcmeAccount
            | Self::Channel(_)
            | Self::DnsProvider(_)
            | Self::Source(_) => None,
        }
    }

    /// The project that it belongs to, and with which it is removed.
    #[must_use]
    pub fn project(&self) -> Option<&ProjectName> {
        match self {
            Self::Project(project, _)
            | Self::PastVersion(MountedSecret::Project(project, _), _) => Some(project),
            Self::Registry(_)
            | Self::JoinToken(_)
            | Self::ClusterKey(..)
            | Self::External(..)
            | Self::PastVersion(MountedSecret::External(..), _)
            | Self::Lock(_)
            | Self::Certificate(_)
            | Self::AcmeAccount
            | Self::Channel(_)
            | Self::DnsProvider(_)
            | Self::Source(_) => None,
        }
    }

    /// The oldest encoding version that has this kind of path.
    pub(in crate::state) fn encoding_version_min(&self) -> EncodingVersion {
        match self {
            Self::Project(..) | Self::Registry(_) | Self::JoinToken(_) | Self::ClusterKey(..) => {
                EncodingVersion::FIRST
            }
            Self::External(..) | Self::PastVersion(..) => EncodingVersion(3),
            Self::Lock(_) => EncodingVersion(4),
            Self::Certificate(_) | Self::AcmeAccount => EncodingVersion(5),
            Self::Channel(_) => EncodingVersion(8),
            Self::DnsProvider(_) => EncodingVersion(13),
            Self::Source(SourceSecret::PreviewVariable(..) | SourceSecret::IdentityProvider) => {
                EncodingVersion(16)
            }
            Self::Source(_) => EncodingVersion(14),
        }
    }
}

/// An encrypted secret. Only nodes of the cluster can decrypt it.
#[derive(Clone, PartialEq, Eq)]
pub struct SealedSecret {
    /// The value, encrypted with age (age-encryption.org), and usually again with the cluster's key.
    pub ciphertext: Vec<u8>,
    /// A keyed hash of the plaintext, to detect changes.
    pub fingerprint: [u8; 16],
}

impl SealedSecret {
    /// The version of its value.
    #[must_use]
    pub fn version(&self) -> SecretVersion {
        SecretVersion(u128::from_be_bytes(self.fingerprint))
    }
}

impl std::fmt::Debug for SealedSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SealedSecret({} bytes)", self.ciphertext.len())
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct SecretEncoding {
    ciphertext: Bytes,
    fingerprint: [u8; 16],
}

impl From<&SealedSecret> for SecretEncoding {
    fn from(secret: &SealedSecret) -> Self {
        Self { ciphertext: Bytes(secret.ciphertext.clone()), fingerprint: secret.fingerprint }
    }
}

impl SecretEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<SealedSecret, CodecError> {
        Ok(SealedSecret { ciphertext: self.ciphertext.0, fingerprint: self.fingerprint })
    }
}
