//! The cluster itself: creation, membership and join tokens.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{NodeState, text_enum::text_enum};

/// The default lifetime of a join token.
const TOKEN_TTL_MS: u64 = 3_600_000;

/// The response to the creation of a cluster.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Founded {
    /// Its id, 32 hexadecimal digits.
    pub id: String,
    /// Its secret, which lets nodes join without a token. It is shown only once.
    pub secret: String,
}

impl fmt::Debug for Founded {
    /// Never shows the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Founded({})", self.id)
    }
}

/// A request to join a cluster.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Join {
    /// The address of a member: `HOST:PORT`.
    pub address: String,
    /// A token, or the cluster's secret.
    pub ticket: String,
}

impl fmt::Debug for Join {
    /// Never shows the ticket.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Join({})", self.address)
    }
}

/// The response to a node that joined a cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Joined {
    /// The cluster's name.
    pub cluster: String,
}

/// A request that tells a member where another member is now.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Locate {
    /// The address of the other member: `HOST:PORT`.
    pub address: String,
}

/// The member that was found at an address.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Located {
    /// Its name.
    pub node: String,
    /// Whether the two nodes reached each other before the request, which then changed nothing.
    pub was_connected: bool,
}

/// The query of a request to leave the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Leave {
    /// Leave immediately, without moving containers, even if no other member can be notified.
    #[serde(default)]
    pub force: bool,
    /// How long to wait for containers to move to other nodes; five minutes by default.
    pub timeout_ms: Option<u64>,
}

/// The cluster as this node sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// Its name.
    pub name: String,
    /// Its id; absent while this node is not in a cluster.
    pub id: Option<String>,
    /// The responding node.
    pub node: String,
    /// The number of the cluster's newest key.
    pub key_epoch: Option<u32>,
    /// The number of members by state.
    pub members: BTreeMap<NodeState, u32>,
    /// How far this node's clock is ahead of the other members' clocks, if that is known.
    pub clock_error_ms: Option<i64>,
    /// Whether this node has synchronized its state with the other members since it started. Until then it makes no
    /// changes.
    pub synced: bool,
    /// A hash of the replicated state. Members with the same state have the same hash.
    pub state: String,
    /// Whether this node can serve requests.
    pub ready: bool,
    /// The reasons why it can't.
    pub problems: Vec<String>,
}

/// The response to a rotation of the cluster's key.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Rotated {
    /// The new key's number.
    pub key_epoch: u32,
}

/// A request for a join token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// How long it is valid; an hour by default.
    #[serde(default = "default_token_ttl")]
    pub ttl_ms: u64,
    /// How many nodes may join with it; 1 by default, and 0 means unlimited.
    #[serde(default = "default_uses")]
    pub uses: u16,
}

fn default_token_ttl() -> u64 {
    TOKEN_TTL_MS
}

fn default_uses() -> u16 {
    1
}

/// A new join token.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct NewToken {
    /// Its id.
    pub id: String,
    /// The token itself. It is shown only once.
    pub token: String,
}

impl fmt::Debug for NewToken {
    /// Never shows the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NewToken({})", self.id)
    }
}

text_enum! {
    /// Whether a join token is valid.
    pub enum TokenState {
        /// Nodes can join with it.
        Good = "good",
        /// It was revoked.
        Revoked = "revoked",
        /// It has expired.
        Expired = "expired",
        /// The maximum number of nodes have joined with it.
        Used = "used",
        /// The cluster's key was rotated after it was created.
        Stale = "stale",
    }
}

/// A join token, without its secret.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// Its id, 16 hexadecimal digits.
    pub id: String,
    /// Whether it is valid, or why not.
    pub state: TokenState,
    /// When it was created.
    pub created_ms: u64,
    /// The id of the node that created it.
    pub by: String,
    /// That node's name.
    pub by_name: String,
    /// When it expires.
    pub expires_ms: u64,
    /// How many nodes may join with it; 0 means unlimited.
    pub uses: u16,
    /// How many nodes have joined with it.
    pub used: u32,
}

/// The query of a request to remove a node.
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct RemoveNode {
    /// Remove the node even if it is alive.
    #[serde(default)]
    pub force: bool,
    /// Rotate the cluster's key, so that the node has no valid key; true by default.
    #[serde(default = "default_rotate")]
    pub rotate: bool,
}

fn default_rotate() -> bool {
    true
}

/// Changes of a node's labels: a value sets a label, and null removes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Labels(pub BTreeMap<String, Option<String>>);
