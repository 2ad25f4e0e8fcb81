//! The volumes and bind-mounted data on this node's disks: their moves to other nodes, their standby copies, their
//! backups, and the snapshots and reverts that undo changes to them.

pub(super) mod backups;
mod drain;
mod dropped_holders;
mod failover;
pub(super) mod group;
mod group_backups;
pub(super) mod group_reverts;
mod lost_writes;
mod moves;
pub(super) mod removed_copies;
mod restore;
pub(super) mod revert;
pub(super) mod snapshots;
mod standby;
pub(super) mod standby_specs;
pub(super) mod standby_status;
mod task_list;
mod tasks;
pub(super) mod unneeded_owners;

use super::VolumeTask;
use task_list::VolumeTasks;

/// The controller of local data. It derives the daemon's tasks from the records of volumes, and records their results.
#[derive(Debug, Default)]
pub(super) struct VolumeController {
    tasks: VolumeTasks,
}

impl VolumeController {
    /// The tasks of the last reconcile pass.
    pub(super) fn tasks(&self) -> &[VolumeTask] {
        self.tasks.current()
    }
}
