//! Derives this node's tasks with local data from the records of volumes, and handles their results.

use super::{
    Node, Now, Refusal, Response,
    volume_request::{VolumeAction, VolumeRequest, VolumeTask},
};
use crate::{
    model::{NodeId, WallTime},
    scheduler::is_path,
    state::{Change, MovePhase, VolumeRecord},
};

impl Node {
    /// Carries out a request about local data.
    pub(super) fn handle_volume_request(
        &mut self,
        request: VolumeRequest,
        now: Now,
    ) -> Result<Response, Refusal> {
        match request {
            VolumeRequest::Move { volume, to } => return self.start_move(&volume, to, now),
            VolumeRequest::Restored(volume) => return self.volume_restored(&volume, now),
            VolumeRequest::Progress(task, progress) if self.is_wanted(&task) => {
                self.update_moves(&task.group, now, |moving| moving.progress = progress);
            }
            VolumeRequest::Finished(task, result) if self.is_wanted(&task) => {
                self.volume_task_finished(task, result, now);
            }
            VolumeRequest::Progress(..) | VolumeRequest::Finished(..) => {}
        }
        Ok(Response::Done)
    }

    fn is_wanted(&mut self, task: &VolumeTask) -> bool {
        self.refresh_node_cache();
        self.update_volume_tasks();
        self.volume_tasks.current().contains(task)
    }

    fn volume_task_finished(
        &mut self,
        task: VolumeTask,
        result: Result<WallTime, String>,
        now: Now,
    ) {
        let volumes = &task.group;
        match (task.action, result) {
            (VolumeAction::Precopy { to, .. }, Ok(_)) => self.precopy_finished(volumes, to, now),
            (VolumeAction::LastPass { to, .. }, Ok(copy)) => {
                self.last_pass_finished(volumes, to, copy, now);
            }
            (VolumeAction::Precopy { .. } | VolumeAction::LastPass { .. }, Err(reason)) => {
                self.fail_move(volumes, &reason, now);
            }
            (VolumeAction::Refresh { to, .. }, result) => {
                self.refresh_finished(volumes, to, &result, now)
            }
            (VolumeAction::Install { .. }, result) => {
                self.install_finished(volumes, result.map(drop).map_err(Into::into), now);
            }
            (VolumeAction::SetAside { .. }, Ok(_)) => {
                for volume in volumes {
                    self.advertised_resources.volume_removed(volume, &self.projects);
                }
            }
            // The daemon tries these again.
            (VolumeAction::SetAside { .. }, Err(_)) | (VolumeAction::DiscardCopies { .. }, _) => {}
        }
    }

    /// Writes what follows for the records of volumes from the state of nodes and deployments.
    pub(super) fn reconcile_volumes(&mut self, now: Now) {
        if self.state.volumes().next().is_none() {
            return;
        }
        self.refresh_node_cache();
        self.fail_hopeless_moves(now);
        let obsolete = self.state.volumes().filter(|(name, record)| self.is_obsolete(name, record));
        let removals = obsolete.map(|(name, _)| Change::Volume(name.clone(), None)).collect();
        self.write_batch(removals, now);
    }

    /// Whether this node is to remove a record: its data is gone, or no longer belongs to one node.
    fn is_obsolete(&self, name: &str, record: &VolumeRecord) -> bool {
        let is_gone =
            |node: NodeId| self.state.has_left(node) || self.state.nodes().get(&node).is_none();
        if is_gone(record.owner) {
            let has_copy =
                |(node, copy): (&NodeId, &Option<WallTime>)| copy.is_some() && !is_gone(*node);
            return self.cluster.is_first_in_ring() && !record.standby.iter().any(has_copy);
        }
        let is_known =
            self.advertised_resources.is_complete() && self.projects.dirty().next().is_none();
        if record.owner != self.me || !record.is_settled() || !is_known {
            return false;
        }
        let is_advertised = || self.state.nodes().iter().any(|(id, _)| self.advertises(*id, name));
        self.global_user_of(name).is_some() || !(self.projects.is_needed(name) || is_advertised())
    }

    /// Whether a member says that it has data of this name, regardless of its owner.
    pub(super) fn advertises(&self, node: NodeId, name: &str) -> bool {
        let record = self.state.nodes().get(&node).filter(|_| !self.state.has_left(node));
        record.is_some_and(|record| record.local_resources.contains(name))
    }

    /// Computes this node's tasks.
    pub(super) fn update_volume_tasks(&mut self) {
        let mut tasks = vec![];
        for (name, record) in self.state.volumes().filter(|_| self.runtime.is_up()) {
            tasks.extend(self.group_task(name, record));
            tasks.extend(self.refresh_tasks(name, record));
            tasks.extend(self.cleanup_task(name, record));
        }
        self.volume_tasks.set(tasks);
    }

    /// The volumes of a group that have files, if this node owns the group and this is its first volume. The records of a
    /// group may arrive one by one, so the result is `None` until all agree.
    pub(super) fn volumes_with_files(
        &self,
        name: &String,
        record: &VolumeRecord,
    ) -> Option<Vec<String>> {
        if record.owner != self.me || record.group.first() != Some(name) {
            return None;
        }
        let mut with_files = vec![];
        for volume in &record.group {
            let other = self.state.volume(volume)?;
            if (other.owner, other.pending_copy) != (record.owner, record.pending_copy) {
                return None;
            }
            with_files.extend(other.has_files.then(|| volume.clone()));
        }
        Some(with_files)
    }

    /// The task that moves or installs a group of this node.
    fn group_task(&self, name: &String, record: &VolumeRecord) -> Option<VolumeTask> {
        let with_files = self.volumes_with_files(name, record)?;
        let action = match (record.pending_copy, record.outgoing_move()) {
            (Some(copy), _) => VolumeAction::Install { copy },
            (None, Some(moving)) if moving.phase == MovePhase::Precopy => {
                VolumeAction::Precopy { to: moving.to, started: moving.started }
            }
            (None, Some(moving)) => {
                let last_start = self.last_start_if_stopped(name)?;
                VolumeAction::LastPass { to: moving.to, started: moving.started, last_start }
            }
            (None, None) => return None,
        };
        Some(VolumeTask { group: record.group.clone(), with_files, action })
    }

    /// When a container of a volume's group last started here, if none runs or is about to.
    fn last_start_if_stopped(&self, volume: &str) -> Option<WallTime> {
        let mut last_start = WallTime::default();
        for container in self.own_containers_of(&self.volume_group(volume, self.me)) {
            let Some(local) = self.local_containers.get(&container.id) else { continue };
            if local.alive || local.operation.is_some() {
                return None;
            }
            last_start = last_start.max(local.started_at);
        }
        Some(last_start)
    }

    /// The task that removes what this node no longer needs of a volume. Nothing is touched while the owner is dead.
    fn cleanup_task(&self, name: &str, record: &VolumeRecord) -> Option<VolumeTask> {
        if !self.is_owner_alive(record) || record.pending_copy.is_some() {
            return None;
        }
        let action = if record.owner != self.me && self.advertises(self.me, name) {
            let is_unused =
                self.own_containers_of(&self.volume_group(name, record.owner)).is_empty();
            let may_rename = is_unused && self.global_user_of(name).is_none();
            may_rename.then_some(VolumeAction::SetAside { since: record.since })?
        } else if record.is_copied_to(self.me) {
            return None;
        } else {
            let last_move = record.last_move.as_ref().map(|last_move| last_move.started);
            VolumeAction::DiscardCopies { last_move }
        };
        // A path below another one is renamed with that. A volume without files must still be removed.
        let with_files = (record.has_files || !is_path(name)).then(|| name.to_owned());
        let (group, with_files) = (vec![name.to_owned()], with_files.into_iter().collect());
        Some(VolumeTask { group, with_files, action })
    }
}
