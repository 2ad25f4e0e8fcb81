//! Requests about local data, and the tasks that the daemon carries out with it. A *volume* here is a local volume by
//! its name, or the data of bind mounts by its path.

use std::collections::BTreeSet;

use fizz_cluster::state::{BackupStatus, CopyProgress, DataKey};
use fizz_model::{Millis, NodeId, ProjectName, ServiceKey, Slot, WallTime};

/// A request about local data.
#[derive(Clone, Debug)]
pub enum VolumeRequest {
    /// Move a volume of this node, with everything that must stay with it. If `to` is this node, cancel its move.
    Move {
        /// The volume's name or path.
        volume: String,
        /// The node that gets it.
        to: NodeId,
    },
    /// Report that this node has restored a volume from a backup. It takes the volume over if the owner is dead.
    Restored {
        /// The volume's name or path.
        volume: String,
        /// The replicas whose directory the backup was made of, if it says so.
        replicas: BTreeSet<Replica>,
    },
    /// Use the data that this node has under a name, and no longer that of other nodes.
    Adopt {
        /// The volume's name or path.
        volume: String,
        /// The project that the volume's labels name, if any.
        project: Option<ProjectName>,
    },
    /// Continue with this node's standby copy of data whose owner is dead or has lost it, even if the copy is outdated.
    AdoptStandbyCopy(String),
    /// Replace data with an earlier copy that this node has.
    Revert {
        /// The volume's name or path.
        volume: String,
        /// What follows that name in the name of the copy: `.before-TIME`.
        suffix: String,
        /// The volumes and paths of which this node has a copy with that suffix.
        available: BTreeSet<String>,
    },
    /// Replace the data of all members of a group with earlier copies. Members without one start empty.
    RevertGroup {
        /// The name of the group's volume.
        volume: String,
        /// What follows the name of a member's volume in the name of its copy: `.before-TIME`.
        suffix: String,
        /// The volumes of which a node has a copy with that suffix. `None`, in the rehearsal of a restore: the node
        /// chooses where each member should get one.
        copies: Option<BTreeSet<DataKey>>,
    },
    /// Let the empty members of the group with this data start, although no member with the data is healthy.
    Bootstrap(String),
    /// Give up lost data, so that its services start empty.
    Reset {
        /// The volume's name or path.
        volume: String,
        /// The node that has lost it, or `None` for all that have.
        node: Option<NodeId>,
    },
    /// Report that the daemon has been told to stop, as it is before a reboot. No standby copy of its data takes over then.
    ShuttingDown,
    /// Report the backups of data that this node has.
    BackupStatus {
        /// The volume's name or path.
        volume: String,
        /// The new status.
        status: BackupStatus,
    },
    /// Report why the node that gets a standby copy could not start the services. Another node may get the copy.
    UnsuitableHolder(VolumeTask, String),
    /// Report the progress of a task.
    Progress(VolumeTask, CopyProgress),
    /// Report that a task has ended: with the time of the copy that it made or of its end, or with the reason why it
    /// failed. Reports of tasks that are no longer wanted are ignored.
    Finished(VolumeTask, Result<WallTime, String>),
}

/// One replica of a service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    /// Its service.
    pub service: ServiceKey,
    /// Its number.
    pub slot: Slot,
}

impl VolumeRequest {
    /// Whether it needs a disk that accepts writes. A failure does not: the services must start again in any case.
    pub(super) fn is_mutation(&self) -> bool {
        !matches!(self, Self::Finished(_, Err(_)) | Self::UnsuitableHolder(..))
    }

    /// Whether a user makes it.
    pub(crate) fn is_user_change(&self) -> bool {
        matches!(
            self,
            Self::Move { .. }
                | Self::Adopt { .. }
                | Self::AdoptStandbyCopy(_)
                | Self::Revert { .. }
                | Self::RevertGroup { .. }
                | Self::Bootstrap(_)
                | Self::Reset { .. }
        )
    }
}

/// Work on local data. The node lists its tasks in its snapshot for readers, the
/// [`BaseView`](crate::BaseView). The daemon runs each of them once while it is listed, and ends a copy
/// that is no longer listed. A task may be repeated after a restart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VolumeTask {
    /// The volumes that the task is for, sorted.
    pub group: Vec<String>,
    /// Those of them that have files of their own, unlike a path below another one.
    pub volumes_with_files: Vec<String>,
    /// What to do.
    pub action: VolumeAction,
}

/// What a task does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum VolumeAction {
    /// Copy the files to a node while the services run, until little is left.
    Precopy {
        /// The receiving node.
        to: NodeId,
        /// When the move was requested.
        started: WallTime,
    },
    /// Copy the rest after the services have stopped, and complete the copy.
    LastPass {
        /// The receiving node.
        to: NodeId,
        /// When the move was requested.
        started: WallTime,
        /// When a container of the services last started. If another one starts during the pass, a new task replaces
        /// this one.
        last_start: WallTime,
    },
    /// Update the standby copy that another node keeps for a failover, when that is due. The services are paused for
    /// its last pass.
    Refresh {
        /// The node that keeps the copy.
        to: NodeId,
        /// The time of the complete copy that it has.
        previous: Option<WallTime>,
        /// The time from one copy to the next.
        every: Millis,
        /// The services that may write to the files.
        services: Vec<ServiceKey>,
        /// A copy from before this time is outdated, and is renewed at once.
        cutoff: WallTime,
        /// Changes with each deployment of the services, after which the other node must be checked again.
        deployments: u64,
    },
    /// Check that this node could start the services of a dead owner, before its standby copy takes over.
    CheckFailover {
        /// The services.
        services: Vec<ServiceKey>,
    },
    /// Make a verified copy beside the data, under its [`leftover_data_name`]. The services are paused for its last pass.
    Snapshot {
        /// The time in that name.
        time: WallTime,
        /// The services that may write to the files.
        services: Vec<ServiceKey>,
    },
    /// Remove a snapshot that is no longer kept.
    RemoveSnapshot {
        /// The time in its name.
        time: WallTime,
    },
    /// Rename the data to its [`leftover_data_name`], and put an earlier copy in its place.
    Revert {
        /// What follows the data's name in the name of the copy.
        suffix: String,
        /// The time in the new name of the replaced data.
        time: WallTime,
    },
    /// Rename a volume to its [`leftover_data_name`], so that its service starts empty.
    Empty {
        /// The time in that name.
        time: WallTime,
    },
    /// Put a complete copy into the place of the data.
    Install {
        /// The time of the copy.
        copy: WallTime,
    },
    /// Rename data that another node owns now to its [`leftover_data_name`].
    SetAside {
        /// When the other node got it.
        since: WallTime,
    },
    /// Remove the copies that this node has received, if there are any.
    DiscardCopies {
        /// When the last move was requested. Each move may leave new copies.
        last_move: Option<WallTime>,
    },
}

/// The name or path under which a former owner keeps its data: `shop_data.before-20260102T132300Z`.
#[must_use]
pub fn leftover_data_name(volume: &str, since: WallTime) -> String {
    format!("{volume}.before-{}", since.utc().strftime("%Y%m%dT%H%M%SZ"))
}
