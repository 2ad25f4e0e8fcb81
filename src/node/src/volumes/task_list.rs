//! What a node keeps in memory about its work on volumes: moves, and standby copies (copies on other nodes, for a
//! failover).

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{Millis, MonotonicTime, NodeId};

use crate::VolumeTask;

/// The shortest time between two checks of the nodes with standby copies, each of which runs the scheduler.
const STANDBY_CHECK_INTERVAL: Millis = Millis::from_secs(1);

/// How long a node that could not start the services of a group is passed over for its standby copies.
const UNSUITABLE_TIME: Millis = Millis::from_secs(10 * 60);

/// The tasks that the daemon is to carry out with local data.
#[derive(Debug, Default)]
pub(super) struct VolumeTasks {
    current: Vec<VolumeTask>,
    /// The volumes whose move was requested since the daemon started. Other moves were interrupted.
    moves_started: BTreeSet<String>,
    next_standby_check: MonotonicTime,
    /// The nodes that could not start the services of a group of volumes, and until when they are passed over.
    unsuitable_holders: BTreeMap<(Vec<String>, NodeId), MonotonicTime>,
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

    /// Whether a check of the nodes with standby copies is due. If so, the caller makes it.
    pub(super) fn take_due_standby_check(&mut self, now: MonotonicTime) -> bool {
        let is_due = self.next_standby_check <= now;
        if is_due {
            self.next_standby_check = now + STANDBY_CHECK_INTERVAL;
        }
        is_due
    }

    /// Notes that a node could not start the services of a group.
    pub(super) fn note_unsuitable(&mut self, group: &[String], node: NodeId, now: MonotonicTime) {
        self.unsuitable_holders.retain(|_, until| now < *until);
        self.unsuitable_holders.insert((group.to_vec(), node), now + UNSUITABLE_TIME);
    }

    /// Notes that a node could start the services of a group.
    pub(super) fn note_suitable(&mut self, group: &[String], node: NodeId) {
        self.unsuitable_holders.remove(&(group.to_vec(), node));
    }

    /// The nodes that recently could not start the services of a group.
    pub(super) fn unsuitable(&self, group: &[String], now: MonotonicTime) -> BTreeSet<NodeId> {
        let current = self.unsuitable_holders.iter().filter(|(_, until)| now < **until);
        current.filter(|((volumes, _), _)| volumes == group).map(|((_, node), _)| *node).collect()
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
