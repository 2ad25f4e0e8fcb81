//! The records of data: the volumes and paths in which services keep data, and what plans do to them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

/// A volume or path on one node in which a service stores data.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Data {
    /// The volume's name, or the absolute path.
    pub name: String,
    /// Its kind.
    pub kind: DataKind,
    /// Its kind and name as human-readable text: `volume shop_data`.
    pub description: String,
    /// The project that used it first.
    pub project: String,
    /// The services of that project that mount it, or did so when they were removed.
    pub services: Vec<String>,
    /// The replicas that stay with it, such as `shop/db-2`, if it has no `x-fizz.sharing`.
    #[serde(default)]
    pub replicas: Vec<String>,
    /// The id of its node.
    pub node: String,
    /// That node's name.
    pub node_name: String,
    /// Whether it is available to its services.
    pub state: DataState,
    /// Whether it has ever been seen with content.
    pub used: bool,
    /// If it is lost: what happened.
    pub loss: Option<String>,
    /// If it is lost: the commands that let its services start again.
    pub ways_out: Option<String>,
    /// If it is the volume of a group's member: the name that stands for the volumes of all members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_volume: Option<String>,
    /// When its last successful backup was made.
    pub last_backup_ms: Option<u64>,
    /// When a backup of it was last restored and read as a test.
    pub last_verified_backup_ms: Option<u64>,
    /// When the last backup attempt failed, if it did.
    pub backup_failed_ms: Option<u64>,
    /// Why that attempt failed.
    pub backup_failure: Option<String>,
}

impl Data {
    /// Whether it has content, and has been neither lost nor given up.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        self.used && matches!(self.state, DataState::Available | DataState::Unreachable)
    }

    /// Whether replicas leave it behind if the node with this id is drained. Only those can move that are not bound to it, and
    /// whose service has data of the same name on another node. `all` is the data of the cluster.
    #[must_use]
    pub fn is_left_by_drain(&self, node: &str, all: &[Self]) -> bool {
        let is_alternative = |other: &Self| {
            other.name == self.name && other.node != node && other.state == DataState::Available
        };
        self.node == node
            && self.is_intact()
            && self.replicas.is_empty()
            && all.iter().any(is_alternative)
    }
}

text_enum! {
    /// The kind of a data location.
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
    /// Whether data is available to its services.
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

/// A request to abandon lost data, so that its services start with empty storage.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ResetVolume {
    /// The volume's name, or the absolute path of the data.
    pub volume: String,
    /// The id of the node that lost it. By default, all nodes that lost it.
    #[serde(default)]
    pub node: Option<String>,
    /// Instead, let the empty members of the volume's group start although no member with the data is healthy.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// A request to use one node's data instead of the data with the same name on other nodes.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdoptVolume {
    /// The volume's name, or the absolute path of the data.
    pub volume: String,
    /// The project that will use it, if that is not deployed and the volume's labels name no project.
    #[serde(default)]
    pub project: Option<String>,
}

/// The effect of a plan on a volume or path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DataChange {
    /// The kind of change.
    pub effect: DataEffect,
    /// The data, as human-readable text: `volume shop_data`.
    pub subject: String,
    /// What happens to it, as human-readable text.
    pub message: String,
    /// When its last backup was made.
    pub last_backup_ms: Option<u64>,
}

impl DataChange {
    /// Whether a user must agree to it.
    #[must_use]
    pub fn needs_confirmation(&self) -> bool {
        match self.effect {
            DataEffect::Lost
            | DataEffect::OptionsDiffer
            | DataEffect::Anonymous
            | DataEffect::Namesake
            | DataEffect::Sharing
            | DataEffect::Snapshot
            | DataEffect::ProtectionChanged => false,
            DataEffect::StartsEmpty
            | DataEffect::LeftBehind
            | DataEffect::Deleted
            | DataEffect::Reverted
            | DataEffect::ProtectionReduced
            | DataEffect::SecondWriter
            | DataEffect::Other(_) => true,
        }
    }
}

text_enum! {
    /// The kind of a change to data.
    pub enum DataEffect {
        /// It is new, although its service has other data.
        StartsEmpty = "starts_empty",
        /// It stays on its node, but a service no longer mounts it.
        LeftBehind = "left_behind",
        /// It belongs to another project with the same services, and this one was given its own name.
        Namesake = "namesake",
        /// It is deleted.
        Deleted = "deleted",
        /// A second service or replica writes to it.
        SecondWriter = "second_writer",
        /// It is lost, so its services wait.
        Lost = "lost",
        /// The volume exists with another driver or other options, which cannot change.
        OptionsDiffer = "options_differ",
        /// It is an anonymous volume, which does not move with its service.
        Anonymous = "anonymous",
        /// It gets backups or standby copies, their settings change, or it is no longer disposable.
        ProtectionChanged = "protection_changed",
        /// It has fewer backups or standby copies or none, or it becomes disposable.
        ProtectionReduced = "protection_reduced",
        /// It is replaced with an earlier copy, without the writes since then.
        Reverted = "reverted",
        /// It is copied before the update begins.
        Snapshot = "snapshot",
        /// The replicas of a service get their directories.
        Sharing = "sharing",
    }
}

/// The disk space that a volume or path takes on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DataSize {
    /// The volume's name, or the absolute path.
    pub name: String,
    /// The id of the node.
    pub node: String,
    /// The space that its files took when they were last counted.
    pub bytes: u64,
    /// Whether all files were counted. Otherwise the data takes at least `bytes`.
    pub is_complete: bool,
}
