//! What a node keeps in memory about its work on volumes: moves and standby copies.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{Millis, MonotonicTime, NodeId};

use super::standby_status::Rejections;
use crate::VolumeTask;

/// The shortest time between two checks of the nodes with standby copies, each of which runs the scheduler.
const STANDBY_CHECK_INTERVAL: Millis = Millis::from_secs(1);

/// How long a node that could not start the services of a group is passed over for its standby copies.
const UNSUITABLE_TIME: Millis = Millis::from_secs(10 * 60);

/// The time between two attempts of a drain to move a group. An attempt may stop its services.
const DRAIN_ATTEMPT_INTERVAL: Millis = Millis::from_secs(10 * 60);

/// The tasks that the daemon is to carry out with local data.
#[derive(Debug, Default)]
pub(super) struct VolumeTasks {
    current: Vec<VolumeTask>,
    /// The volumes whose move was requested since the daemon started. Other moves were interrupted.
    moves_started: BTreeSet<String>,
    next_standby_check: MonotonicTime,
    /// The nodes that could not start the services of a group of volumes, until when they are passed over, and why.
    unsuitable_holders: BTreeMap<(Vec<String>, NodeId), (MonotonicTime, String)>,
    /// The groups of dead owners whose services this node could start.
    startable: BTreeSet<Vec<String>>,
    /// When a drain may next try to move each group.
    next_drain_attempts: BTreeMap<Vec<String>, MonotonicTime>,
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
        let is_due = now >= self.next_standby_check;
        if is_due {
            self.next_standby_check = now + STANDBY_CHECK_INTERVAL;
        }
        is_due
    }

    /// Notes that a node could not start the services of a group.
    pub(super) fn note_unsuitable(
        &mut self,
        group: &[String],
        node: NodeId,
        why: String,
        now: MonotonicTime,
    ) {
        self.unsuitable_holders.retain(|_, (until, _)| now < *until);
        self.unsuitable_holders.insert((group.to_vec(), node), (now + UNSUITABLE_TIME, why));
    }

    /// Notes that a node could start the services of a group.
    pub(super) fn note_suitable(&mut self, group: &[String], node: NodeId) {
        self.unsuitable_holders.remove(&(group.to_vec(), node));
    }

    /// The nodes that recently could not start the services of a group.
    pub(super) fn unsuitable(&self, group: &[String], now: MonotonicTime) -> Rejections {
        let all = self.unsuitable_holders.iter();
        let current = all.filter(|((volumes, _), (until, _))| volumes == group && now < *until);
        current.map(|((_, node), (_, why))| (*node, why.clone())).collect()
    }

    /// Notes that this node could start the services of a group whose owner is dead.
    pub(super) fn note_startable(&mut self, group: &[String]) {
        self.startable.insert(group.to_vec());
    }

    /// Whether this node has found that it could start the services of a group since its owner died.
    pub(super) fn could_start(&self, group: &[String]) -> bool {
        self.startable.contains(group)
    }

    /// Forgets the checks of the groups whose owner is no longer dead.
    pub(super) fn retain_startable(&mut self, has_dead_owner: impl Fn(&[String]) -> bool) {
        self.startable.retain(|group| has_dead_owner(group));
    }

    /// Whether a drain may try to move a group now. If so, the caller does.
    pub(super) fn take_due_drain_attempt(&mut self, group: &[String], now: MonotonicTime) -> bool {
        self.next_drain_attempts.retain(|_, next| now < *next);
        let is_due = !self.next_drain_attempts.contains_key(group);
        if is_due {
            self.next_drain_attempts.insert(group.to_vec(), now + DRAIN_ATTEMPT_INTERVAL);
        }
        is_due
    }

    /// Makes the next attempts of a drain due.
    pub(super) fn forget_drain_attempts(&mut self) {
        self.next_drain_attempts.clear();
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
