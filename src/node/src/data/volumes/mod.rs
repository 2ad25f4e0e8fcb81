//! The volumes and bind-mounted data on this node's disks: their moves to other nodes, their standby copies, their
//! backups, and the snapshots and reverts that undo changes to them.

pub(crate) mod backup_schedule;
pub(crate) mod backups;
pub(crate) mod colocated;
mod drain;
mod dropped_holders;
mod failover;
mod group_backups;
pub(crate) mod group_reverts;
mod lost_writes;
mod moves;
pub(crate) mod removed_copies;
mod restore;
pub(crate) mod revert;
pub(crate) mod snapshots;
mod standby;
pub(crate) mod standby_specs;
pub(crate) mod standby_status;
mod task_list;
mod tasks;
pub(crate) mod unneeded_owners;

use crate::VolumeTask;
use task_list::VolumeTasks;

/// The controller of local data. It derives the daemon's tasks from the records of volumes, and records their results.
#[derive(Debug, Default)]
pub(crate) struct VolumeController {
    tasks: VolumeTasks,
    /// Whether the daemon is about to stop. A standby copy made now would lack the writes until the machine is off.
    is_shutting_down: bool,
}

impl VolumeController {
    /// The tasks of the last reconcile pass.
    pub(crate) fn tasks(&self) -> &[VolumeTask] {
        self.tasks.current()
    }
}
