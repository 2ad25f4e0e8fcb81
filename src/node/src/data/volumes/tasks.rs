//! Derives this node's tasks with volumes (copy, put in place, rename, discard) from the volumes' records in the
//! replicated state, and handles their results. The daemon carries them out.

use fizz_cluster::state::{Change, DataKey, DataKind, DataRecord, MovePhase, VolumeRecord};
use fizz_model::{NodeId, WallTime, copied_data_name, is_path};

use super::{
    VolumeController,
    colocated::{
        advertises, global_user_of, is_any_reverting, own_containers_of, volume_group,
        volumes_with_files,
    },
    failover::adopt_standby_copy,
    group_reverts::{reset, revert_group},
    lost_writes::set_aside_time,
    moves::{
        fail_move, install_finished, last_pass_finished, precopy_finished, take_over_moved_data,
        update_moves,
    },
    removed_copies::forget_removed_copies,
    restore::{adopt, volume_restored},
    revert::{
        EarlierCopy, plan_revert, remove_obsolete_reverts, revert_finished, revert_tasks,
        write_revert,
    },
    snapshots::{
        notify, remove_obsolete_snapshots, snapshot_expired, snapshot_finished, snapshot_tasks,
    },
    standby::{refresh_finished, refresh_tasks},
    standby_status::{record_own_obstacle, record_shutdown, remove_obsolete_standby_records},
};
use crate::{
    Now, Refusal, Response, VolumeAction, VolumeRequest, VolumeTask,
    agent::ContainerAgent,
    data::{
        members::bootstrap::force_bootstrap,
        requests::{check_adoption, set_backup_status},
    },
    leftover_data_name,
    store::Store,
    versions::progress::runs_migration,
};

impl VolumeController {
    /// Carries out a request about local data.
    pub(crate) fn handle_volume_request(
        &mut self,
        store: &mut Store,
        agent: &ContainerAgent,
        request: VolumeRequest,
        now: Now,
    ) -> Result<Response, Refusal> {
        match request {
            VolumeRequest::Move { volume, to } => return self.start_move(store, &volume, to, now),
            VolumeRequest::Restored { volume, replicas } => {
                return volume_restored(store, &volume, &replicas, now);
            }
            VolumeRequest::Adopt { volume, project } => return adopt(store, &volume, project, now),
            VolumeRequest::AdoptStandbyCopy(volume) => {
                check_adoption(store, &volume)?;
                adopt_standby_copy(store, agent, &volume, now).map_err(Refusal::Conflict)?;
            }
            VolumeRequest::Revert { volume, suffix, available } => {
                store.refresh_node_cache();
                let copy = EarlierCopy {
                    volume: &volume,
                    node: store.me,
                    suffix: &suffix,
                    available: &available,
                };
                let revert = plan_revert(store, &copy, now).map_err(Refusal::Conflict)?;
                write_revert(store, revert, now);
            }
            VolumeRequest::RevertGroup { volume, suffix, copies } => {
                return revert_group(store, &volume, &suffix, copies, now);
            }
            VolumeRequest::Bootstrap(volume) => force_bootstrap(store, &volume, now)?,
            VolumeRequest::Reset { volume, node } => return reset(store, &volume, node, now),
            VolumeRequest::ShuttingDown => {
                self.is_shutting_down = true;
                record_shutdown(store, now);
            }
            VolumeRequest::BackupStatus { volume, status } => {
                set_backup_status(store, &volume, status, now)
            }
            VolumeRequest::Progress(task, progress) if self.is_wanted(store, agent, &task) => {
                update_moves(store, &task.group, now, |moving| moving.progress = progress);
            }
            VolumeRequest::Finished(task, result) if self.is_wanted(store, agent, &task) => {
                self.task_finished(store, task, result, now);
            }
            VolumeRequest::UnsuitableHolder(task, why) if self.is_wanted(store, agent, &task) => {
                if let VolumeAction::Refresh { to, .. } = task.action {
                    self.tasks.note_unsuitable(&task.group, to, why.clone(), now.monotonic);
                }
                self.task_finished(store, task, Err(why), now);
            }
            VolumeRequest::Progress(..)
            | VolumeRequest::Finished(..)
            | VolumeRequest::UnsuitableHolder(..) => {}
        }
        Ok(Response::Done)
    }

    fn is_wanted(&mut self, store: &mut Store, agent: &ContainerAgent, task: &VolumeTask) -> bool {
        store.refresh_node_cache();
        self.update_volume_tasks(store, agent);
        self.tasks.current().contains(task)
    }

    /// Fails the moves that can't succeed, and removes obsolete records of volumes.
    pub(crate) fn reconcile_volumes(&self, store: &mut Store, now: Now) {
        remove_obsolete_standby_records(store, now);
        remove_obsolete_snapshots(store, now);
        remove_obsolete_reverts(store, now);
        if store.state.volumes().next().is_none() {
            return;
        }
        store.refresh_node_cache();
        self.fail_impossible_moves(store, now);
        forget_removed_copies(store, now);
        // A node that gets data back installs nothing, and its record may have been taken over already.
        let unrecorded = store.state.volumes().filter(|(name, record)| {
            record.is_usable_on(store.me) && store.state.data(name, store.me).is_none()
        });
        for name in unrecorded.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            take_over_moved_data(store, &name, now);
        }
        let obsolete =
            store.state.volumes().filter(|(name, record)| is_obsolete(store, name, record));
        let removals = obsolete.map(|(name, _)| Change::Volume(name.clone(), None)).collect();
        store.write_batch(removals, now);
    }

    /// Computes this node's tasks.
    pub(crate) fn update_volume_tasks(&mut self, store: &Store, agent: &ContainerAgent) {
        self.tasks.retain_startable(|group| {
            let record = group.first().and_then(|name| store.state.volume(name));
            record.is_some_and(|record| !store.is_alive(record.owner))
        });
        if !store.host.runtime.is_up() {
            return self.tasks.set(vec![]);
        }
        let mut tasks = snapshot_tasks(store);
        tasks.extend(revert_tasks(store, agent));
        for (name, record) in store.state.volumes() {
            tasks.extend(group_task(store, agent, name, record));
            if !self.is_shutting_down {
                tasks.extend(refresh_tasks(store, name, record));
            }
            tasks.extend(self.failover_check(store, name, record));
            tasks.extend(cleanup_task(store, name, record));
        }
        let data = store.state.all_data();
        tasks.extend(data.filter_map(|(key, record)| discard_task(store, key, record)));
        self.tasks.set(tasks);
    }

    fn task_finished(
        &mut self,
        store: &mut Store,
        task: VolumeTask,
        result: Result<WallTime, String>,
        now: Now,
    ) {
        let volumes = &task.group;
        match (task.action, result) {
            (VolumeAction::Precopy { to, .. }, Ok(_)) => precopy_finished(store, volumes, to, now),
            // The last pass is the final copy, with the services stopped.
            (VolumeAction::LastPass { to, .. }, Ok(copy)) => {
                last_pass_finished(store, volumes, to, copy, now);
            }
            (VolumeAction::Precopy { .. } | VolumeAction::LastPass { .. }, Err(reason)) => {
                fail_move(store, volumes, &reason, now);
            }
            (VolumeAction::Refresh { to, .. }, result) => {
                if result.is_ok() {
                    self.tasks.note_suitable(volumes, to);
                }
                refresh_finished(store, volumes, to, &result, now);
            }
            (VolumeAction::CheckFailover { .. }, Ok(_)) => self.tasks.note_startable(volumes),
            (VolumeAction::CheckFailover { .. }, Err(reason)) => {
                record_own_obstacle(store, volumes, Some(&reason), now);
                for volume in volumes {
                    notify(store, volume, "standby_failed", reason.clone());
                }
            }
            (VolumeAction::Install { .. }, result) => {
                install_finished(store, volumes, result.map(drop).map_err(Into::into), now);
            }
            (VolumeAction::SetAside { since }, Ok(_)) => {
                for volume in volumes {
                    let inventory = &mut store.host.advertised_inventory;
                    inventory.volume_removed(volume, &store.projects);
                    // A person may mount it at once, to recover the writes that a failover has lost.
                    if !is_path(volume) {
                        inventory.add_moved_data(&leftover_data_name(volume, since));
                    }
                }
            }
            (VolumeAction::Snapshot { time, .. }, result) => {
                snapshot_finished(store, volumes, time, &result, now);
            }
            (VolumeAction::RemoveSnapshot { time }, Ok(_)) => {
                for volume in volumes {
                    snapshot_expired(store, volume, time, now);
                }
            }
            (VolumeAction::Revert { .. } | VolumeAction::Empty { .. }, result) => {
                revert_finished(store, volumes, result, now);
            }
            // The daemon tries these again.
            (VolumeAction::SetAside { .. } | VolumeAction::RemoveSnapshot { .. }, Err(_))
            | (VolumeAction::DiscardCopies { .. }, _) => {}
        }
    }
}

/// Whether this node is to remove a record: its data is gone, or no longer belongs to one node.
fn is_obsolete(store: &Store, name: &str, record: &VolumeRecord) -> bool {
    let is_gone =
        |node: NodeId| store.state.has_left(node) || store.state.nodes().get(&node).is_none();
    if is_gone(record.owner) {
        let has_copy =
            |(node, copy): (&NodeId, &Option<WallTime>)| copy.is_some() && !is_gone(*node);
        return store.cluster.has_lowest_live_id() && !record.standby.iter().any(has_copy);
    }
    let is_known = store.host.advertised_inventory.has_runtime_report()
        && store.projects.awaiting_decode().next().is_none();
    if record.owner != store.me || !record.has_stable_owner() || !is_known {
        return false;
    }
    let is_advertised = || store.state.nodes().iter().any(|(id, _)| advertises(store, *id, name));
    let is_used = store.state.data(name, store.me).is_some_and(|data| data.is_needed());
    global_user_of(store, name).is_some()
        || !(is_used || store.projects.is_needed(name) || is_advertised())
}

/// The task that moves or installs a group of this node.
fn group_task(
    store: &Store,
    agent: &ContainerAgent,
    name: &String,
    record: &VolumeRecord,
) -> Option<VolumeTask> {
    let volumes_with_files = volumes_with_files(store, name, record)?;
    let action = match (record.copy_to_install, record.outgoing_move()) {
        (Some(copy), _) => VolumeAction::Install { copy },
        (None, Some(moving)) if moving.phase == MovePhase::Precopy => {
            // The services would stop afterwards, and stay stopped until the migration has ended.
            if runs_migration(store, &moving.services) {
                return None;
            }
            VolumeAction::Precopy { to: moving.to, started: moving.started }
        }
        (None, Some(moving)) => {
            let last_start = agent.last_start_if_all_stopped(store, name)?;
            VolumeAction::LastPass { to: moving.to, started: moving.started, last_start }
        }
        (None, None) => return None,
    };
    Some(VolumeTask { group: record.group.clone(), volumes_with_files, action })
}

/// The task that removes what this node no longer needs of a volume. Nothing is touched while the owner is dead.
fn cleanup_task(store: &Store, name: &str, record: &VolumeRecord) -> Option<VolumeTask> {
    if !store.is_alive(record.owner)
        || record.copy_to_install.is_some()
        || is_any_reverting(store, &record.group)
    {
        return None;
    }
    let action = if record.owner != store.me && advertises(store, store.me, name) {
        let is_unused =
            own_containers_of(store, &volume_group(store, name, record.owner)).is_empty();
        if !is_unused || global_user_of(store, name).is_some() {
            return None;
        }
        VolumeAction::SetAside { since: set_aside_time(store, name, record) }
    } else if record.is_copied_to(store.me) {
        return None;
    } else {
        let last_move = record.last_move.as_ref().map(|last_move| last_move.started);
        VolumeAction::DiscardCopies { last_move }
    };
    let group = vec![name.to_owned()];
    // A path below another one is renamed with that. A volume without files must still be removed.
    let volumes_with_files =
        if record.has_files || !is_path(name) { group.clone() } else { vec![] };
    Some(VolumeTask { group, volumes_with_files, action })
}

/// The task that removes this node's standby copies of a volume that a user has deleted.
fn discard_task(store: &Store, key: &DataKey, record: &DataRecord) -> Option<VolumeTask> {
    if record.kind != DataKind::StandbyCopies || key.node != store.me {
        return None;
    }
    let name = copied_data_name(&key.name)?;
    let is_in_use = store
        .state
        .volume(name)
        .is_some_and(|volume| volume.is_copied_to(store.me) || volume.copy_to_install.is_some());
    (!is_in_use).then(|| VolumeTask {
        group: vec![name.to_owned()],
        volumes_with_files: vec![name.to_owned()],
        action: VolumeAction::DiscardCopies { last_move: Some(record.since) },
    })
}
