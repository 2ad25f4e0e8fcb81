//! Seals (encrypts) and opens (decrypts) values with age (C2SP age-encryption.org/v1, X25519 recipients). A *vault*
//! holds the age identity (private key) for this. It stores no secrets.
//!
//! The plaintext contains the value, the cluster's name and the secret's path (its key in the replicated state). So a
//! ciphertext that is copied to another path does not open.
//!
//! The *fingerprint* is the HMAC-SHA-256 of the plaintext (computed by the extract step of HKDF, RFC 5869), with a key
//! that is derived from the identity. It shows that a value has changed, and reveals nothing without the key.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use fizz_model::{ProjectName, SecretScope};
use hkdf::Hkdf;
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use zeroize::{Zeroize, Zeroizing};

use age::{secrecy::ExposeSecret, x25519};

use crate::{
    gossip::Epoch,
    state::{CertificateKind, MountedSecret, SealedSecret, SecretPath, SourceSecret},
};

/// The longest value, in bytes.
const VALUE_BYTES_MAX: usize = 1 << 20;

/// The maximum size of a plaintext without its value and strings: tags, numbers and lengths.
const FIELDS_BYTES_MAX: usize = 64;

/// The HKDF info strings of the keys that are derived from the identity.
const FINGERPRINT_INFO: &[u8] = b"fizz secrets fingerprint v1";
const AUTHORITY_INFO: &[u8] = b"fizz certificate authority v1";

/// The reason why a value was not sealed or opened. It never contains any part of the value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    /// The identity is damaged.
    #[error("the key for secrets is damaged ({0}): restore it from a backup of the data directory")]
    Identity(&'static str),
    /// The value is too long.
    #[error(
        "a secret is limited to {VALUE_BYTES_MAX} bytes, but this one has {0}: use a volume instead"
    )]
    TooLong(usize),
    /// The encryption failed.
    #[error("could not encrypt the secret: {0}")]
    Seal(String),
    /// The value was sealed to another identity, or was changed.
    #[error("the secret can't be decrypted with this node's key ({0}): deploy it again")]
    Open(String),
    /// The value has a second layer of encryption, with an epoch of the cluster's key that this node lacks.
    #[error("the secret is encrypted with cluster key {0}, which this node has not received yet")]
    UnknownKey(Epoch),
    /// This node lacks the key of `fizz secret lock`, which is on no disk.
    #[error(
        "the cluster's secrets are locked: this node unlocks them when it reaches an unlocked member, or after three \
         people have run `fizz secret unlock`"
    )]
    Locked,
    /// The value was sealed for another cluster or path.
    #[error("the secret was encrypted for another cluster or path: deploy it again")]
    WrongPath,
}

/// The value of a secret, with its cluster and its path.
#[derive(Serialize, Deserialize)]
enum Plaintext<'a> {
    Project {
        cluster: &'a str,
        project: &'a str,
        key: &'a str,
        value: &'a [u8],
    },
    Registry {
        cluster: &'a str,
        registry: &'a str,
        value: &'a [u8],
    },
    JoinToken {
        cluster: &'a str,
        token: u64,
        value: &'a [u8],
    },
    ClusterKey {
        cluster: &'a str,
        epoch: u32,
        node: u128,
        value: &'a [u8],
    },
    External {
        cluster: &'a str,
        project: Option<&'a str>,
        service: Option<&'a str>,
        name: &'a str,
        value: &'a [u8],
    },
    Certificate {
        cluster: &'a str,
        kind: u8,
        name: &'a str,
        value: &'a [u8],
    },
    AcmeAccount {
        cluster: &'a str,
        value: &'a [u8],
    },
    Channel {
        cluster: &'a str,
        name: &'a str,
        value: &'a [u8],
    },
    DnsProvider {
        cluster: &'a str,
        name: &'a str,
        value: &'a [u8],
    },
    Source {
        cluster: &'a str,
        kind: u8,
        /// The repository or the project.
        owner: &'a str,
        name: &'a str,
        value: &'a [u8],
    },
}

/// Seals values to one age identity, and opens them.
pub struct Vault {
    identity: x25519::Identity,
    cluster: String,
    fingerprint_key: Zeroizing<[u8; 32]>,
    authority_key: Zeroizing<[u8; 32]>,
}

impl std::fmt::Debug for Vault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Vault({})", self.identity.to_public())
    }
}

impl Vault {
    /// A new age identity, as the text that [`Vault::new`] takes.
    #[must_use]
    pub fn new_identity() -> Zeroizing<String> {
        let identity = x25519::Identity::generate();
        Zeroizing::new(identity.to_string().expose_secret().to_owned())
    }

    /// A vault with this age identity, for the secrets of a cluster.
    pub fn new(identity: &str, cluster: &str) -> Result<Self, VaultError> {
        let identity: x25519::Identity = identity.trim().parse().map_err(VaultError::Identity)?;
        let fingerprint_key = derived_key(&identity, FINGERPRINT_INFO)?;
        let authority_key = derived_key(&identity, AUTHORITY_INFO)?;
        Ok(Self { identity, cluster: cluster.to_owned(), fingerprint_key, authority_key })
    }

    /// The private key of the cluster's certificate authority. It is derived from the identity, and does not reveal it.
    #[must_use]
    pub fn authority_key(&self) -> &[u8; 32] {
        &self.authority_key
    }

    /// The part of the vault that is on disk while the cluster's secrets are locked (see [`text_without_secrets_key`]).
    #[must_use]
    pub fn text_without_secrets_key(&self) -> Zeroizing<String> {
        text_without_secrets_key(&self.authority_key)
    }

    /// The age identity as text, for another node that decrypts the cluster's secrets.
    #[must_use]
    pub fn identity(&self) -> Zeroizing<String> {
        Zeroizing::new(self.identity.to_string().expose_secret().to_owned())
    }

    /// The age recipient, with which others seal values for this vault.
    #[must_use]
    pub fn recipient(&self) -> String {
        self.identity.to_public().to_string()
    }

    /// Seals a value for one path.
    pub fn seal(&self, path: &SecretPath, value: &[u8]) -> Result<SealedSecret, VaultError> {
        self.seal_to(&self.identity.to_public(), path, value)
    }

    /// Seals a value for one path, to the vault of another node.
    pub fn seal_for(
        &self,
        recipient: &str,
        path: &SecretPath,
        value: &[u8],
    ) -> Result<SealedSecret, VaultError> {
        let recipient: x25519::Recipient =
            recipient.parse().map_err(|reason: &str| VaultError::Seal(reason.to_owned()))?;
        self.seal_to(&recipient, path, value)
    }

    fn seal_to(
        &self,
        recipient: &x25519::Recipient,
        path: &SecretPath,
        value: &[u8],
    ) -> Result<SealedSecret, VaultError> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(VaultError::TooLong(value.len()));
        }
        let plaintext = self.plaintext(path, value)?;
        let capacity = plaintext.strings_bytes() + value.len() + FIELDS_BYTES_MAX;
        let plaintext = encode(&plaintext, capacity)?;
        let fingerprint = self.fingerprint(&plaintext);
        let ciphertext = age::encrypt(recipient, &plaintext)
            .map_err(|error| VaultError::Seal(error.to_string()))?;
        Ok(SealedSecret { ciphertext, fingerprint })
    }

    /// Opens a value that was sealed for this path.
    pub fn open(
        &self,
        path: &SecretPath,
        sealed: &SealedSecret,
    ) -> Result<Zeroizing<Vec<u8>>, VaultError> {
        let decrypted = age::decrypt(&self.identity, &sealed.ciphertext)
            .map_err(|error| VaultError::Open(error.to_string()))?;
        let decrypted = Zeroizing::new(decrypted);
        let plaintext: Plaintext<'_> =
            postcard::from_bytes(&decrypted).map_err(|_| VaultError::WrongPath)?;
        let value = match plaintext {
            Plaintext::Project { value, .. }
            | Plaintext::Registry { value, .. }
            | Plaintext::JoinToken { value, .. }
            | Plaintext::ClusterKey { value, .. }
            | Plaintext::External { value, .. }
            | Plaintext::Certificate { value, .. }
            | Plaintext::AcmeAccount { value, .. }
            | Plaintext::Channel { value, .. }
            | Plaintext::DnsProvider { value, .. }
            | Plaintext::Source { value, .. } => value,
        };
        let expected = encode(&self.plaintext(path, value)?, decrypted.len())?;
        if *expected == *decrypted {
            Ok(Zeroizing::new(value.to_vec()))
        } else {
            Err(VaultError::WrongPath)
        }
    }

    /// The plaintext for a value at a path. Fails with [`VaultError::WrongPath`] for the public metadata of
    /// `fizz secret lock`, which is never sealed.
    fn plaintext<'a>(
        &'a self,
        path: &'a SecretPath,
        value: &'a [u8],
    ) -> Result<Plaintext<'a>, VaultError> {
        let cluster = self.cluster.as_str();
        Ok(match path {
            SecretPath::Project(project, key)
            | SecretPath::PastVersion(MountedSecret::Project(project, key), _) => {
                Plaintext::Project { cluster, project: project.as_str(), key, value }
            }
            SecretPath::Registry(registry) => Plaintext::Registry { cluster, registry, value },
            SecretPath::JoinToken(token) => Plaintext::JoinToken { cluster, token: token.0, value },
            SecretPath::ClusterKey(epoch, node) => {
                Plaintext::ClusterKey { cluster, epoch: *epoch, node: node.0, value }
            }
            SecretPath::Certificate(key) => {
                let kind = match key.kind {
                    CertificateKind::Managed => 0,
                    CertificateKind::UserProvided => 1,
                    CertificateKind::Authority => 2,
                };
                Plaintext::Certificate { cluster, kind, name: key.name.as_str(), value }
            }
            SecretPath::AcmeAccount => Plaintext::AcmeAccount { cluster, value },
            SecretPath::Channel(name) => Plaintext::Channel { cluster, name: name.as_str(), value },
            SecretPath::DnsProvider(zone) => {
                Plaintext::DnsProvider { cluster, name: zone.as_str(), value }
            }
            SecretPath::Source(secret) => {
                let (kind, owner, name) = match secret {
                    SourceSecret::Repository(url) => (0, url.as_str(), ""),
                    SourceSecret::File(project) => (1, project.as_str(), ""),
                    SourceSecret::Variable(project, name) => (2, project.as_str(), name.as_str()),
                    SourceSecret::PreviewVariable(project, name) => {
                        (3, project.as_str(), name.as_str())
                    }
                    SourceSecret::IdentityProvider => (4, "", ""),
                };
                Plaintext::Source { cluster, kind, owner, name, value }
            }
            SecretPath::Lock(_) => return Err(VaultError::WrongPath),
            SecretPath::External(scope, name)
            | SecretPath::PastVersion(MountedSecret::External(scope, name), _) => {
                let service = match scope {
                    SecretScope::Service(key) => Some(key.service.as_str()),
                    SecretScope::Cluster | SecretScope::Project(_) => None,
                };
                let project = scope.project().map(ProjectName::as_str);
                Plaintext::External { cluster, project, service, name: name.as_str(), value }
            }
        })
    }

    /// What a browser shows to visit a preview with a token or a login, which has this verifier. No plaintext begins
    /// with the prefix, so a pass is never the fingerprint of a secret.
    #[doc(hidden)]
    #[must_use]
    pub fn preview_pass(&self, preview: &ProjectName, verifier: &[u8; 32]) -> String {
        let parts = [b"fizz preview pass".as_slice(), verifier, preview.as_str().as_bytes()];
        format!("{:032x}", u128::from_be_bytes(self.fingerprint(&parts.concat())))
    }

    fn fingerprint(&self, plaintext: &[u8]) -> [u8; 16] {
        let (mut hmac, _) = Hkdf::<Sha256>::extract(Some(self.fingerprint_key.as_ref()), plaintext);
        let mut fingerprint = [0; 16];
        fingerprint.copy_from_slice(&hmac[..16]);
        hmac.as_mut_slice().zeroize();
        fingerprint
    }
}

/// The part of a vault that a node has on its disk.
#[derive(Debug)]
pub enum StoredVault {
    /// The whole vault.
    Open(Vault),
    /// Only the private key of the cluster's certificate authority, as secrets are locked.
    Locked(Zeroizing<[u8; 32]>),
}

/// The prefix of the text on disk while secrets are locked. No age identity begins with it.
const LOCKED_PREFIX: &str = "locked ";

impl StoredVault {
    /// Parses the text on disk: an age identity, or the text of [`text_without_secrets_key`].
    pub fn parse(text: &str, cluster: &str) -> Result<Self, VaultError> {
        let Some(digits) = text.trim().strip_prefix(LOCKED_PREFIX) else {
            return Vault::new(text, cluster).map(Self::Open);
        };
        let key = BASE64.decode(digits).map(Zeroizing::new).ok();
        let key = key.and_then(|key| <[u8; 32]>::try_from(key.as_slice()).ok());
        let damaged = VaultError::Identity("its CA key has the wrong length");
        key.map(Zeroizing::new).map(Self::Locked).ok_or(damaged)
    }
}

/// The text on disk while secrets are locked: the private key of the cluster's certificate authority, with which the
/// node serves the API. [`StoredVault::parse`] parses it.
#[must_use]
pub fn text_without_secrets_key(authority_key: &[u8; 32]) -> Zeroizing<String> {
    Zeroizing::new(format!("{LOCKED_PREFIX}{}", BASE64.encode(authority_key)))
}

impl Plaintext<'_> {
    /// The total length of its strings.
    fn strings_bytes(&self) -> usize {
        match self {
            Self::Project { cluster, project, key, .. } => {
                cluster.len() + project.len() + key.len()
            }
            Self::Registry { cluster, registry, .. } => cluster.len() + registry.len(),
            Self::Certificate { cluster, name, .. }
            | Self::Channel { cluster, name, .. }
            | Self::DnsProvider { cluster, name, .. } => cluster.len() + name.len(),
            Self::Source { cluster, owner, name, .. } => cluster.len() + owner.len() + name.len(),
            Self::JoinToken { cluster, .. }
            | Self::ClusterKey { cluster, .. }
            | Self::AcmeAccount { cluster, .. } => cluster.len(),
            Self::External { cluster, project, service, name, .. } => {
                let scope = [project, service].into_iter().flatten().map(|name| name.len());
                cluster.len() + name.len() + scope.sum::<usize>()
            }
        }
    }
}

fn derived_key(
    identity: &x25519::Identity,
    info: &[u8],
) -> Result<Zeroizing<[u8; 32]>, VaultError> {
    let text = identity.to_string();
    let mut key = Zeroizing::new([0; 32]);
    Hkdf::<Sha256>::new(None, text.expose_secret().as_bytes())
        .expand(info, key.as_mut())
        .map_err(|_| VaultError::Identity("its length is wrong"))?;
    Ok(key)
}

/// Encodes a plaintext. `capacity` must be large enough for it, as a buffer that grows leaves a copy of the value in
/// memory.
fn encode(plaintext: &Plaintext<'_>, capacity: usize) -> Result<Zeroizing<Vec<u8>>, VaultError> {
    let encoded = postcard::to_extend(plaintext, Vec::with_capacity(capacity))
        .map_err(|error| VaultError::Seal(error.to_string()))?;
    Ok(Zeroizing::new(encoded))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn vault() -> Vault {
        Vault::new(&Vault::new_identity(), "home").unwrap()
    }

    fn path(key: &str) -> SecretPath {
        SecretPath::Project("shop".parse().unwrap(), key.to_owned())
    }

    #[test]
    fn a_sealed_value_opens_under_its_own_path() {
        let vault = vault();
        let sealed = vault.seal(&path("password"), b"correct horse").unwrap();
        assert!(!sealed.ciphertext.windows(7).any(|window| window == b"correct"));
        assert_eq!(*vault.open(&path("password"), &sealed).unwrap(), b"correct horse");
    }

    #[test]
    fn a_sealed_value_does_not_open_under_another_path() {
        let vault = vault();
        let sealed = vault.seal(&path("password"), b"x").unwrap();
        assert_eq!(vault.open(&path("other"), &sealed), Err(VaultError::WrongPath));
        let registry = SecretPath::Registry("password".to_owned());
        assert_eq!(vault.open(&registry, &sealed), Err(VaultError::WrongPath));
    }

    #[test]
    fn an_external_secret_opens_in_its_own_scope_alone_also_as_an_earlier_value() {
        let vault = vault();
        let named = |scope: &str| {
            MountedSecret::External(scope.parse().unwrap(), "password".parse().unwrap())
        };
        let sealed = vault.seal(&named("shop").current_path(), b"x").unwrap();
        let earlier = SecretPath::PastVersion(named("shop"), sealed.version());
        assert_eq!(*vault.open(&earlier, &sealed).unwrap(), b"x");
        for other in ["*", "blog", "shop/web"] {
            let opened = vault.open(&named(other).current_path(), &sealed);
            assert_eq!(opened, Err(VaultError::WrongPath), "{other}");
        }
    }

    #[test]
    fn a_value_that_is_sealed_for_a_member_opens_only_with_its_identity() {
        let sender = vault();
        let receiver = vault();
        let path = SecretPath::ClusterKey(3, fizz_model::NodeId(7));
        let sealed = sender.seal_for(&receiver.recipient(), &path, b"key").unwrap();
        assert_eq!(*receiver.open(&path, &sealed).unwrap(), b"key");
        assert_matches!(sender.open(&path, &sealed), Err(VaultError::Open(_)));
        assert_matches!(sender.seal_for("age1x", &path, b"key"), Err(VaultError::Seal(_)));
    }

    #[test]
    fn a_sealed_value_of_another_cluster_or_identity_does_not_open() {
        let identity = Vault::new_identity();
        let home = Vault::new(&identity, "home").unwrap();
        let away = Vault::new(&identity, "away").unwrap();
        let sealed = home.seal(&path("password"), b"x").unwrap();
        assert_eq!(away.open(&path("password"), &sealed), Err(VaultError::WrongPath));
        assert_matches!(vault().open(&path("password"), &sealed), Err(VaultError::Open(_)));
    }

    #[test]
    fn every_changed_byte_is_detected() {
        let vault = vault();
        let sealed = vault.seal(&path("password"), b"x").unwrap();
        for index in 0..sealed.ciphertext.len() {
            let mut changed = sealed.clone();
            changed.ciphertext[index] ^= 1;
            assert!(vault.open(&path("password"), &changed).is_err(), "byte {index}");
        }
    }

    #[test]
    fn fingerprints_differ_between_values_and_between_keys() {
        let vault = vault();
        let fingerprint =
            |vault: &Vault, value: &[u8]| vault.seal(&path("password"), value).unwrap().fingerprint;
        assert_eq!(fingerprint(&vault, b"a"), fingerprint(&vault, b"a"));
        assert_ne!(fingerprint(&vault, b"a"), fingerprint(&vault, b"b"));
        assert_ne!(fingerprint(&vault, b"a"), fingerprint(&self::vault(), b"a"));
    }

    #[test]
    fn only_members_of_one_cluster_have_the_same_certificate_authority() {
        let identity = Vault::new_identity();
        let key = |identity: &str| *Vault::new(identity, "home").unwrap().authority_key();
        assert_eq!(key(&identity), key(&identity));
        assert_ne!(key(&identity), key(&Vault::new_identity()));
    }

    #[test]
    fn the_disk_has_only_the_authoritys_key_while_secrets_are_locked() {
        let vault = vault();
        let text = vault.text_without_secrets_key();
        let Ok(StoredVault::Locked(key)) = StoredVault::parse(&text, "home") else {
            panic!("it is not locked");
        };
        assert_eq!(*key, *vault.authority_key());
        assert_matches!(StoredVault::parse(&vault.identity(), "home"), Ok(StoredVault::Open(_)));
        assert_matches!(StoredVault::parse("locked x", "home"), Err(VaultError::Identity(_)));
    }

    #[test]
    fn a_damaged_identity_is_refused() {
        let identity = Vault::new_identity();
        let damaged = identity.replacen(&identity[30..31], "b", 1);
        if damaged != *identity {
            assert_matches!(Vault::new(&damaged, "home"), Err(VaultError::Identity(_)));
        }
        assert_matches!(Vault::new("", "home"), Err(VaultError::Identity(_)));
    }

    #[test]
    fn a_value_that_is_too_long_is_refused() {
        let value = vec![0; VALUE_BYTES_MAX + 1];
        assert_eq!(vault().seal(&path("x"), &value), Err(VaultError::TooLong(value.len())));
    }
}
