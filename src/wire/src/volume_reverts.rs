//! The earlier copies of data, `NAME.before-TIME`, and reverts to them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

/// Data that a restore, a move, a failover or a revert has set aside, or a snapshot from before an update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EarlierCopy {
    /// Its name or path.
    pub name: String,
    /// The id of the node that has it.
    pub node: String,
    /// That node's name.
    pub node_name: String,
    /// The time in its name.
    pub time_ms: u64,
    /// For the copy of a group's volume: the members' volumes that have data but no such copy. A revert empties them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_for: Vec<String>,
}

/// A request to replace data with an earlier copy. Its services are stopped meanwhile.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RevertVolume {
    /// The volume's name, or the absolute path of the data.
    pub volume: String,
    /// The name or path of the copy.
    pub copy: String,
}

text_enum! {
    /// The stage of a revert.
    pub enum RevertState {
        /// The services stop, and the copy is put in place.
        Pending = "pending",
        /// The copy could not be put in place. The services stay stopped while the node tries again.
        Failing = "failing",
        /// The copy is in place.
        Done = "done",
        /// The services were started without the copy.
        Abandoned = "abandoned",
    }
}

/// The last revert of a volume or path.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeRevert {
    /// Its stage.
    pub state: RevertState,
    /// Why it is failing.
    pub reason: Option<String>,
    /// When it was requested. This identifies it.
    pub requested_ms: u64,
    /// The name of the node that has the copy.
    pub node_name: String,
    /// The volumes and paths that are replaced together.
    pub volumes: Vec<String>,
    /// The services that are stopped meanwhile: `shop/db`.
    pub services: Vec<String>,
    /// The names and paths under which the replaced data is kept.
    pub kept_as: Vec<String>,
    /// Why the revert may not have the effect that its user expects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
