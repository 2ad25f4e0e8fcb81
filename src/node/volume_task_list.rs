//! What a node keeps in memory about its work on local data.

use std::collections::BTreeSet;

use super::volume_request::VolumeTask;

/// The tasks that the daemon is to carry out with local data.
#[derive(Debug, Default)]
pub(super) struct VolumeTasks {
    current: Vec<VolumeTask>,
    /// The volumes whose move was requested since the daemon started. Other moves were interrupted.
    moves_started: BTreeSet<String>,
}

impl VolumeTasks {
    /// The tasks of the last reconcile pass.
    pub(super) fn current(&self) -> &[VolumeTask] {
        &self.current
    }

    /// Replaces the tasks.
    pub(super) fn set(&mut self, tasks: Vec<VolumeTask>) {
        self.current = tasks;
    }

    /// Notes that this run of the daemon moves these volumes.
    pub(super) fn note_move_started(&mut self, volumes: &[String]) {
        self.moves_started.extend(volumes.iter().cloned());
    }

    /// Whether this run of the daemon has started a move of a volume.
    pub(super) fn was_move_started(&self, volume: &str) -> bool {
        self.moves_started.contains(volume)
    }
}
