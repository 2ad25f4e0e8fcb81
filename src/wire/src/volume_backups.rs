//! Backups of volumes and of bind-mounted paths, with restic. A backup can take several passes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{SecretValue, text_enum::text_enum};

/// A request to back up a volume, to list its backups, or to restore or remove one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VolumeBackupRequest {
    /// The volume's name, or an absolute path on a node.
    pub volume: String,
    /// The id or name of the node that does the work. The default is the node that has the data.
    pub node: Option<String>,
    /// The restic repository. The default is `to` of the volume's `x-fizz.backup`.
    pub repository: Option<String>,
    /// With `repository`: its credentials, by the keys of `x-fizz.backup.secrets`. They are not stored.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, String>)]
    pub secrets: BTreeMap<String, SecretValue>,
    /// For a restore or a removal: the snapshot's name, its id, or a prefix of the id. A restore's default is the newest
    /// snapshot without a `mark`.
    pub snapshot: Option<String>,
    /// For a restore: the volume or path that the snapshot was taken from. The default is `volume`.
    pub from: Option<String>,
    /// With a `repository` on S3: the bucket's region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_region: Option<String>,
    /// With a `repository` on S3: `auto`, `dns` or `path`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3_bucket_lookup: Option<String>,
    /// For a backup: verify it afterwards by restoring it to a separate location and reading all of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub verify: bool,
    /// For a backup: continue even if the repository that was used before is missing or has been replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_repository: bool,
    /// For a backup: a name for the snapshot, which is then kept until it is removed by request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// For a restore: stop the services of the data once the backup is downloaded, and start them again afterwards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop: bool,
}

/// A volume or path that has `x-fizz.backup`, or that is lost.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeProtection {
    /// The volume's name, or the path.
    pub volume: String,
    /// Its project.
    pub project: String,
    /// `to` of its `x-fizz.backup`. Absent if it has none.
    pub repository: Option<String>,
    /// Whether its backups have a schedule.
    pub is_scheduled: bool,
    /// The names of the live nodes that have the data.
    pub nodes: Vec<String>,
    /// The nodes in `nodes` that have not used the repository yet, or whose last attempt failed.
    pub untried_on: Vec<String>,
    /// The nodes on which the data is lost.
    pub lost: Vec<LostCopy>,
    /// Set if it is the volume of a group's member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupProtection>,
}

/// The volume of a group, which stands for those of all its members.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GroupProtection {
    /// Its name.
    pub volume: String,
    /// Whether the members had data, and none has it any more.
    pub is_lost: bool,
    /// The name of the volume from which it is derived.
    pub derived_from: Option<String>,
    /// The commands that let a member start again if its data is lost.
    pub ways_out: String,
}

/// Data that was lost on a node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LostCopy {
    /// The node's name.
    pub node_name: String,
    /// Whether a live member of the cluster has that name.
    pub is_member: bool,
}

/// A repository that accepts backups.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeBackupChecked {
    /// The name of the node that tested it.
    pub node_name: String,
    /// Its location.
    pub repository: String,
    /// Whether this request created it.
    pub is_new_repository: bool,
    /// Why a new repository may be in the wrong place.
    pub repository_warning: Option<String>,
}

/// A backup in a repository.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeSnapshot {
    /// restic's id of the snapshot.
    pub id: String,
    /// When it was made.
    pub created_ms: u64,
    /// The name of the node that made it.
    pub node_name: String,
    /// The path of the data in the snapshot.
    pub path: String,
    /// The size of all files. For a snapshot of a release before 0.4, it is absent until the node has measured it.
    pub bytes: Option<u64>,
    /// The name that it was given.
    pub name: Option<String>,
    /// Whether a schedule made it. Absent for a snapshot of a release before 0.4.
    pub is_scheduled: Option<bool>,
    /// Why it is not a backup of the data.
    pub mark: Option<SnapshotMark>,
}

text_enum! {
    /// Why a snapshot is not a backup of the data. Such a snapshot is restored only if a request names it.
    pub enum SnapshotMark {
        #![non_exhaustive]
        /// The data was empty.
        Empty = "empty",
        /// The data was lost, and other files were in its place.
        Lost = "lost",
        /// The repository has lost some of it, or it has failed its verification.
        Damaged = "damaged",
        /// The data was that of a group's member that was not healthy.
        Outdated = "outdated",
    }
}

/// A backup that was just made.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct VolumeBackedUp {
    /// restic's id of the snapshot, or a prefix of it.
    pub snapshot: String,
    /// The name of the node that made it.
    pub node_name: String,
    /// The repository that stores it.
    pub repository: String,
    /// Whether the repository was created for it.
    pub is_new_repository: bool,
    /// Why a new repository may be in the wrong place.
    pub repository_warning: Option<String>,
    /// The size of all files.
    pub bytes: u64,
    /// The bytes that all passes added to the repository, before compression.
    pub added_bytes: u64,
    /// How long containers were paused. Absent if none was.
    pub paused_ms: Option<u64>,
    /// Whether it was verified.
    #[serde(default)]
    pub is_verified: bool,
    /// Why it is not a backup of the data.
    pub mark: Option<SnapshotMark>,
    /// The expired snapshots that were removed afterwards.
    #[serde(default)]
    pub removed: Vec<VolumeSnapshot>,
    /// Problems that did not prevent the backup.
    pub warnings: Vec<String>,
}

/// A backup that was removed by request.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeBackupRemoved {
    /// The backup.
    pub snapshot: VolumeSnapshot,
    /// Problems that did not prevent the removal.
    pub warnings: Vec<String>,
}

/// A backup that was restored.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeRestored {
    /// The backup.
    pub snapshot: VolumeSnapshot,
    /// The name of the node that has the data now.
    pub node_name: String,
    /// The volume or path that has the previous data. Absent if there was none.
    pub previous: Option<String>,
    /// Problems that did not prevent the restore.
    pub warnings: Vec<String>,
}
