//! Secrets that users store in the cluster, and their lock.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Plan, SecretValue};

/// A secret, without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Secret {
    /// Its name, which Compose files refer to.
    pub name: String,
    /// Which services may mount it: `*` for all, `shop` for those of a project, `shop/db` for one.
    pub scope: String,
    /// When its value was last set.
    pub changed_ms: u64,
    /// The services that mount it: `shop/db`.
    pub used_by: Vec<String>,
}

/// A request to create a secret.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateSecret {
    /// Its name.
    pub name: String,
    /// Which services may mount it, as in [`Secret::scope`]; all by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Its value: a string, or an object with its bytes in `base64`.
    #[schema(value_type = String)]
    pub value: SecretValue,
}

/// A request to change a secret's value and replace the containers that mount it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateSecret {
    /// Its scope, if several secrets have this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Its new value: a string, or an object with its bytes in `base64`.
    #[schema(value_type = String)]
    pub value: SecretValue,
    /// Only return the plans, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// The changes caused by a secret's new value.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SecretRotated {
    /// One plan for each project that mounts it.
    pub plans: Vec<Plan>,
    /// The last event before the change.
    pub event: u64,
}

/// Whether the cluster's secrets are locked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecretsLock {
    /// Whether they are locked: the key that decrypts them is not stored on any node's disk.
    pub locked: bool,
    /// Whether the responding node can decrypt them.
    pub open: bool,
    /// The name of the responding node.
    pub node: String,
    /// How many shares that node has received since it started.
    pub shares_given: usize,
    /// How many shares are needed to unlock the secrets.
    pub shares_needed: usize,
}

/// The value of a generated secret.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RevealedSecret {
    /// The value.
    #[schema(value_type = String)]
    pub value: SecretValue,
}

/// A request to lock the cluster's secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LockSecrets {
    /// The age keys (`age1...`) to encrypt the shares to, one per share. If empty, the shares are returned unencrypted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<String>,
}

/// The shares of the key that locks the cluster's secrets. They are shown only once.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct LockShares {
    /// One share for each person.
    pub shares: Vec<String>,
    /// How many of them are needed to unlock the secrets.
    pub needed: usize,
}

impl std::fmt::Debug for LockShares {
    /// Never shows a share.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LockShares({})", self.shares.len())
    }
}

/// A request to submit a share to a node.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GiveShare {
    /// The share, as printed by `fizz secret lock`.
    pub share: String,
}

impl std::fmt::Debug for GiveShare {
    /// Never shows the share.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GiveShare")
    }
}
