//! Secrets that users store in the cluster.
//!
//! Users can *lock* them: to *open* (decrypt) them then needs a key that is on no disk, and of which users keep Shamir
//! *shares*. *Sealed* means encrypted.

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
    /// When it got its value.
    pub changed_ms: u64,
    /// The services that mount it: `shop/db`.
    pub used_by: Vec<String>,
}

/// Makes a secret.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateSecret {
    /// Its name.
    pub name: String,
    /// Which services may mount it, as in [`Secret::scope`]; all by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Its value: a text, or an object whose `base64` has its bytes.
    #[schema(value_type = String)]
    pub value: SecretValue,
}

/// Gives a secret another value, and has the services that mount it replaced.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateSecret {
    /// Its scope, where several have its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Its new value: a text, or an object whose `base64` has its bytes.
    #[schema(value_type = String)]
    pub value: SecretValue,
    /// Only answer with the plans.
    #[serde(default)]
    pub dry_run: bool,
}

/// What a secret's new value changes.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SecretRotated {
    /// For each project that mounts it.
    pub plans: Vec<Plan>,
    /// The last event before the change.
    pub event: u64,
}

/// Whether the cluster's secrets are locked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SecretsLock {
    /// They are locked: no node's disk has what opens them.
    pub locked: bool,
    /// The node that answers can open them.
    pub open: bool,
    /// The name of the node that answers.
    pub node: String,
    /// How many shares that node has been given since it was started.
    pub shares_given: usize,
    /// How many open the secrets.
    pub shares_needed: usize,
}

/// Locks the cluster's secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LockSecrets {
    /// age keys (`age1...`) to which the shares are sealed, one for each; none: they are sent as they are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<String>,
}

/// The shares of the key that the cluster's secrets are locked with. They are told this once.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct LockShares {
    /// One for each person.
    pub shares: Vec<String>,
    /// How many of them open the secrets.
    pub needed: usize,
}

impl std::fmt::Debug for LockShares {
    /// Never shows a share.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LockShares({})", self.shares.len())
    }
}

/// Gives a node a share.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GiveShare {
    /// As `fizz secret lock` printed it.
    pub share: String,
}

impl std::fmt::Debug for GiveShare {
    /// Never shows the share.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GiveShare")
    }
}
