//! The version of a deployment, without its source and its result.

use fizz_wire::{Caller, RevisionChange};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A version of a deployment.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Revision {
    /// Its number.
    pub version: u64,
    /// A hash of its content.
    pub content: String,
    /// Its name: `3`, or `3.1a2b` if several revisions have the number 3.
    pub name: String,
    /// Whether another revision has the same number, as it was applied concurrently in another partition of the
    /// cluster.
    pub conflict: bool,
    /// When it happened, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The id of the node that applied it.
    pub by: String,
    /// That node's name.
    pub by_name: String,
    /// With `callers`: the user or token that applied it, if the audit trail has its request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<Caller>,
    /// What the nodes deployed, if they did so by themselves: a commit or an image, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub automatic: Option<String>,
    /// The version that it rolled back to, if it was a rollback.
    pub returns_to: Option<u64>,
    /// Its services.
    pub services: Vec<String>,
    /// How its services differ from those of the previous version, if that is stored.
    pub changes: Vec<RevisionChange>,
    /// The services whose current definition is from this version, and from no later one.
    pub runs: Vec<String>,
}
