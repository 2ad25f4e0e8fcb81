//! The records of data: the volumes and paths in which services keep data, and what plans do to them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

/// A volume or path on one node in which a service keeps data.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Data {
    /// The volume's name, or the absolute path.
    pub name: String,
    /// What it is.
    pub kind: DataKind,
    /// Its kind and name as text for people: `volume shop_data`.
    pub description: String,
    /// The project that has used it first.
    pub project: String,
    /// The services of that project that mount it, or did so when they were removed.
    pub services: Vec<String>,
    /// The id of its node.
    pub node: String,
    /// That node's name.
    pub node_name: String,
    /// Whether its services can have it.
    pub state: DataState,
    /// Whether it has ever been seen with content.
    pub used: bool,
    /// If it is lost: what has happened.
    pub loss: Option<String>,
    /// If it is lost: the commands that end the wait for it.
    pub ways_out: Option<String>,
    /// When its last successful backup was made.
    pub last_backup_ms: Option<u64>,
    /// When a backup of it was last restored and read as a test.
    pub last_verified_backup_ms: Option<u64>,
    /// When the last attempt at a backup has failed, if it has.
    pub backup_failed_ms: Option<u64>,
    /// Why it has failed.
    pub backup_failure: Option<String>,
}

text_enum! {
    /// The kind of a place with data.
    pub enum DataKind {
        /// A named volume of a project.
        Volume = "volume",
        /// A volume that a project declares as external.
        ExternalVolume = "external_volume",
        /// The host path of a bind mount.
        Path = "path",
        /// An anonymous volume of one replica.
        AnonymousVolume = "anonymous_volume",
    }
}

text_enum! {
    /// Whether services can have some data.
    pub enum DataState {
        /// Its node is alive and has it.
        Available = "available",
        /// Its node is dead. Its services wait, or fail over to a standby copy.
        Unreachable = "unreachable",
        /// Its node was removed, or no longer has it. Its services wait.
        Lost = "lost",
        /// Its node may still have it, but no service waits for it.
        Released = "released",
    }
}

/// A request to give up lost data, so that its services start empty.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ResetVolume {
    /// The volume's name, or the absolute path of the data.
    pub volume: String,
    /// The id of the node that has lost it. Without it, all nodes that have.
    #[serde(default)]
    pub node: Option<String>,
}

/// A request to use the data that a node has under a name, and no longer that of other nodes.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdoptVolume {
    /// The volume's name, or the absolute path of the data.
    pub volume: String,
    /// The project that is to use it, if it is not deployed and the volume's labels name none.
    #[serde(default)]
    pub project: Option<String>,
}

/// What a plan does to some data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DataChange {
    /// The kind of change.
    pub effect: DataEffect,
    /// The data, as text for people: `volume shop_data`.
    pub subject: String,
    /// What happens to it, as text for people.
    pub message: String,
    /// When its last backup was made.
    pub last_backup_ms: Option<u64>,
}

text_enum! {
    /// The kind of a change to data.
    pub enum DataEffect {
        /// It is new, although its service has other data.
        StartsEmpty = "starts_empty",
        /// It stays on its node, and a service no longer gets it.
        LeftBehind = "left_behind",
        /// It is deleted.
        Deleted = "deleted",
        /// A second service writes to it.
        SecondWriter = "second_writer",
        /// It is lost, so its services wait.
        Lost = "lost",
        /// The volume exists with another driver or other options, which cannot change.
        OptionsDiffer = "options_differ",
        /// It is an anonymous volume, which does not move with its service.
        Anonymous = "anonymous",
    }
}
