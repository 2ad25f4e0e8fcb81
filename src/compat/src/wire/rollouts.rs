//! The version of a deployment without its source and its result, and a rollback that always runs its migrations.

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

/// A request to roll back a deployment. The response is a plan, or the new version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Rollback {
    /// Roll back only this service.
    #[serde(default)]
    pub service: Option<String>,
    /// The version to restore; by default the last one that differs from the current one.
    #[serde(default)]
    pub version: Option<u64>,
    /// A prefix of the revision's content hash, if several revisions have the version.
    #[serde(default)]
    pub content: Option<String>,
    /// Refuse if the deployment is no longer at this version (see [`Plan::version`](fizz_wire::Plan::version)).
    #[serde(default)]
    pub if_version: Option<u64>,
    /// Only return the plan, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Also return the data to its snapshot from the end of that version (`x-fizz.update.snapshot`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_data: bool,
}
