//! Reverts: an earlier copy, `NAME.before-TIME`, takes the place of the data, which is kept under such a name in turn.
//!
//! The record of a revert stops its services on all nodes. The node with the copy then renames both, and becomes the
//! owner if it is not. So a revert completes without the client that has asked for it.
//!
//! A rollback with data abandons the later versions: none of their containers ever starts with the earlier data. They are
//! removed before the swap, and the services keep no version to fall back to.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{Change, ContainerRecord, DesiredState, RevertRecord, RevertStage};
use fizz_model::{Millis, NodeId, ProjectName, ServiceKey, WallTime, earlier_copy_of};

use super::{
    colocated::{
        VolumeGroup, check_destination, has_files, in_next_term, own_containers_of, volume_group,
        write_volumes,
    },
    snapshots::{SNAPSHOTS, forget_snapshot, notify},
};
use crate::{
    Now, VolumeAction, VolumeTask,
    agent::ContainerAgent,
    data::{
        records::write_own_data,
        requests::{give_up_data, take_over_restored_data},
        users::DataUsers,
    },
    leftover_data_name,
    store::Store,
};

/// An earlier copy that is to replace a volume or path.
pub(crate) struct EarlierCopy<'a> {
    /// The data.
    pub(crate) volume: &'a str,
    /// The node that has the copy.
    pub(crate) node: NodeId,
    /// `.before-TIME`.
    pub(crate) suffix: &'a str,
    /// All data of which that node has a copy with this suffix.
    pub(crate) available: &'a BTreeSet<String>,
}

/// The record of a revert to a copy. It includes the data that must stay consistent with it and has such a copy, too.
pub(crate) fn plan_revert(
    store: &Store,
    copy: &EarlierCopy<'_>,
    now: Now,
) -> Result<RevertRecord, String> {
    store.state.supports(SNAPSHOTS).map_err(|error| error.to_string())?;
    let EarlierCopy { volume, node, suffix, available } = *copy;
    let name = format!("{volume}{suffix}");
    let (_, copy_time) =
        earlier_copy_of(&name).ok_or_else(|| format!("`{name}` is not an earlier copy"))?;
    let node_name = store.state.node_name(node);
    if !store.is_alive(node) {
        return Err(format!("{name} is on {node_name}, which is dead: start that node first"));
    }
    let owner = store.state.volume(volume).map_or(node, |record| record.owner);
    let group = volume_group(store, volume, owner);
    check_at_rest(store, &group)?;
    if owner != node {
        check_return(store, &group, owner, copy, now)?;
    } else if store.state.data(volume, node).is_none()
        && let Some((other, _)) = store.state.data_named(volume).find(|(_, it)| it.ties_to_node())
    {
        // Without a record of the owner, nothing would make that node set its data aside.
        return Err(format!(
            "`{volume}` is on {}, and {name} is on {node_name}: move it there first with `fizz volume mv {volume} \
             {node_name}`, and then run `fizz volume revert {volume} {name}`",
            store.state.node_name(other.node)
        ));
    }
    // The names of copies have whole seconds.
    let last = store.state.reverts().get(&volume.to_owned()).map(|revert| revert.time);
    let time = now.wall.max(copy_time.max(last.unwrap_or_default()) + Millis::from_secs(1));
    let revert = RevertRecord {
        node,
        suffix: Some(suffix.to_owned()),
        group: group.volumes.iter().filter(|name| available.contains(*name)).cloned().collect(),
        time,
        services: group.services().collect(),
        rollback: None,
        stage: RevertStage::Pending,
    };
    match copy_in_use(store, &revert) {
        Some(reason) => Err(reason),
        None => Ok(revert),
    }
}

/// Tells of a service that mounts one of a revert's copies, as one does that recovers rows from it. It would write to the
/// same files as the services of the data.
pub(super) fn copy_in_use(store: &Store, revert: &RevertRecord) -> Option<String> {
    let suffix = revert.suffix.as_ref()?;
    let users = DataUsers::new(store);
    revert.group.iter().find_map(|name| {
        let copy = format!("{name}{suffix}");
        let (user, _) = users.of(&copy).first()?;
        let ServiceKey { project, service } = user;
        Some(format!(
            "{user} mounts {copy}: remove it first with `fizz -p {project} down {service}`"
        ))
    })
}

/// Checks that no move and no other revert is at work on a group.
pub(super) fn check_at_rest(store: &Store, group: &VolumeGroup) -> Result<(), String> {
    for name in &group.volumes {
        if store.state.volume(name).is_some_and(|record| !record.has_stable_owner()) {
            return Err(format!("`{name}` is being moved: wait until that has finished"));
        }
        let revert = store.state.reverts().get(name);
        if revert.is_some_and(|it| it.is_in_progress() && !is_stuck(store, it)) {
            return Err(format!(
                "`{name}` is already being reverted: wait until that has finished"
            ));
        }
    }
    Ok(())
}

/// Checks that a group can return to the node with its earlier copies, all of its data together.
fn check_return(
    store: &Store,
    group: &VolumeGroup,
    owner: NodeId,
    copy: &EarlierCopy<'_>,
    now: Now,
) -> Result<(), String> {
    for name in &group.volumes {
        let is_used = store.state.data(name, owner).is_some_and(|data| data.is_needed());
        if is_used && has_files(store, name, group)? && !copy.available.contains(name) {
            let node = store.state.node_name(copy.node);
            return Err(format!(
                "the services also need `{name}`, and {node} has no {name}{}: move the data there first with \
                 `fizz volume mv {} {node}`",
                copy.suffix, copy.volume
            ));
        }
    }
    check_destination(store, group, (owner, copy.node), now)
        .map_err(|why| format!("the data would return to the node of the copy, but {why}"))
}

/// Writes the record of a revert for each volume and path that it replaces.
pub(crate) fn write_revert(store: &mut Store, mut revert: RevertRecord, now: Now) {
    // A node that has left the cluster has nothing to set aside.
    if revert.suffix.is_none() && store.state.has_left(revert.node) {
        for name in &revert.group {
            give_up_data(store, name, revert.node, now);
        }
        revert.stage = RevertStage::Done;
    }
    let revert = Arc::new(revert);
    let changes =
        revert.group.iter().map(|name| Change::Revert(name.clone(), Some(revert.clone())));
    store.write_batch(changes.collect(), now);
}

/// The reverts that are in progress, each once.
pub(crate) fn reverts_in_progress(store: &Store) -> impl Iterator<Item = &RevertRecord> {
    let all = store.state.reverts().iter();
    let first = all.filter(|(name, revert)| revert.group.first() == Some(name));
    first.map(|(_, revert)| &**revert).filter(|revert| revert.is_in_progress())
}

/// Why a revert in progress does not complete by itself, if it does not.
pub(crate) fn revert_obstacle(store: &Store, revert: &RevertRecord) -> Option<String> {
    match &revert.stage {
        RevertStage::Failing(reason) => Some(reason.clone()),
        RevertStage::Pending if !store.is_alive(revert.node) => {
            Some(format!("the copy is on {}, which is dead", store.state.node_name(revert.node)))
        }
        RevertStage::Pending => copy_in_use(store, revert),
        RevertStage::Done | RevertStage::Abandoned => None,
    }
}

/// Whether a revert replaces the volume of a group's member.
pub(super) fn is_of_group(store: &Store, revert: &RevertRecord) -> bool {
    revert.group.iter().any(|name| store.group_volume_of(name).is_some())
}

/// Whether the services may continue without a stuck revert. The members of a group may not once one of them may have
/// its earlier data, as the others would undo that.
pub(crate) fn can_abandon(store: &Store, revert: &RevertRecord) -> bool {
    let all = store.state.reverts().iter().map(|(_, other)| other);
    let mut fellows = all.filter(|other| other.is_simultaneous_with(revert));
    is_stuck(store, revert)
        && (!is_of_group(store, revert)
            || store.state.has_left(revert.node)
            || fellows.all(|other| is_stuck(store, other)))
}

/// Whether a revert is stuck, and is known to have left the current data in place. A node that died may have swapped some.
pub(crate) fn is_stuck(store: &Store, revert: &RevertRecord) -> bool {
    let is_elsewhere =
        |name: &String| store.state.volume(name).is_some_and(|it| it.owner != revert.node);
    revert_obstacle(store, revert).is_some()
        && (store.is_alive(revert.node)
            || store.state.has_left(revert.node)
            || revert.group.iter().all(is_elsewhere))
}

/// Gives up the reverts that can't complete, as a person wants services of a project to run.
pub(crate) fn abandon_stuck_reverts(store: &mut Store, project: &ProjectName, now: Now) {
    let stuck = reverts_in_progress(store).filter(|revert| {
        revert.services.iter().any(|key| key.project == *project) && can_abandon(store, revert)
    });
    for revert in stuck.cloned().collect::<Vec<_>>() {
        write_revert(store, RevertRecord { stage: RevertStage::Abandoned, ..revert }, now);
    }
}

/// Whether a container is a replica of another version than its service is to have. The finished runs of a schedule keep
/// their version, but never start again.
pub(crate) fn is_of_other_version(store: &Store, container: &ContainerRecord) -> bool {
    let service = store.state.services().get(&container.service);
    container.one_off.is_none()
        && service.is_some_and(|service| {
            matches!(service.desired_state, DesiredState::DeleteService { .. })
                || !container.matches_template(&service.template)
        })
        && !store.projects.is_job_finished(container, &store.state)
}

/// Whether the current version of a project is a rollback whose data is in place.
pub(crate) fn is_rolled_back_with_data(store: &Store, project: &ProjectName) -> bool {
    let Some(deployment) = store.state.deployments().get(project) else { return false };
    store.state.reverts().iter().any(|(_, revert)| {
        let rollback = revert.rollback.as_ref().map(|(project, version)| (project, *version));
        // The numbers begin again after `fizz down`.
        revert.stage == RevertStage::Done
            && rollback == Some((project, deployment.version))
            && deployment.updated <= revert.time
    })
}

/// Whether a container may use the data after a swap that happens now. One of an abandoned version may be about to start,
/// on a node that pulls its image or has not received the rollback.
fn delays_swap(store: &Store, revert: &RevertRecord, container: &ContainerRecord) -> bool {
    let can_start = store.state.nodes().get(&container.node).is_some_and(|it| it.runtime.is_some());
    let is_abandoned = revert.rollback.is_some() && is_of_other_version(store, container);
    store.is_alive(container.node) && (container.state.is_up() || (is_abandoned && can_start))
}

/// The tasks that put this node's copies in place, once no container of their services runs on any node.
pub(super) fn revert_tasks(store: &Store, agent: &ContainerAgent) -> Vec<VolumeTask> {
    let mut tasks = vec![];
    for revert in reverts_in_progress(store).filter(|revert| is_due(store, agent, revert)) {
        let action = match revert.suffix.clone() {
            Some(suffix) => VolumeAction::Revert { suffix, time: revert.time },
            None => VolumeAction::Empty { time: revert.time },
        };
        tasks.push(VolumeTask {
            group: revert.group.clone(),
            volumes_with_files: revert.group.clone(),
            action,
        });
    }
    tasks
}

/// Whether this node is to swap the data of a revert now.
fn is_due(store: &Store, agent: &ContainerAgent, revert: &RevertRecord) -> bool {
    // Otherwise the version that is being rolled back would start again, with the old data.
    let knows_rollback = revert.rollback.as_ref().is_none_or(|(project, version)| {
        store.state.deployments().get(project).is_none_or(|it| it.version >= *version)
    });
    let mut containers = revert.services.iter().flat_map(|key| store.containers.of_service(key));
    revert.node == store.me
        && knows_rollback
        && copy_in_use(store, revert).is_none()
        && !containers.any(|it| delays_swap(store, revert, it))
        && revert.group.iter().all(|it| agent.last_start_if_all_stopped(store, it).is_some())
        && (revert.suffix.is_some() || revert.group.iter().all(|it| is_unmounted(store, it)))
}

/// Whether no container of this node mounts a volume, not even a stopped one. Only then can the volume be removed.
fn is_unmounted(store: &Store, volume: &str) -> bool {
    own_containers_of(store, &volume_group(store, volume, store.me)).is_empty()
}

/// Lets the services start with the copies that this node has put in place, or records why it could not.
pub(super) fn revert_finished(
    store: &mut Store,
    volumes: &[String],
    result: Result<WallTime, String>,
    now: Now,
) {
    let Some(first) = volumes.first() else { return };
    let Some(revert) = store.state.reverts().get(first).map(|it| RevertRecord::clone(it)) else {
        return;
    };
    let stage = result.map_or_else(RevertStage::Failing, |_| RevertStage::Done);
    if stage == RevertStage::Done {
        become_owner(store, first, revert.time, now);
        for name in volumes {
            let replacement = if let Some(suffix) = &revert.suffix {
                store.host.advertised_inventory.add_moved_data(name);
                take_over_restored_data(store, name, now);
                let copy = format!("{name}{suffix}");
                forget_snapshot(store, &copy, now);
                write_own_data(store, &copy, None, now);
                copy
            } else {
                store.host.advertised_inventory.volume_removed(name, &store.projects);
                give_up_data(store, name, store.me, now);
                "an empty volume".to_owned()
            };
            let kept = leftover_data_name(name, revert.time);
            let reason = format!("to {replacement}; the replaced data is kept as {kept}");
            notify(store, name, "reverted", reason);
        }
        store.write_own_record(now);
    }
    if stage != revert.stage {
        write_revert(store, RevertRecord { stage, ..revert }, now);
    }
}

/// Takes a group over from another node in a new term. That node then names its data after `time`.
fn become_owner(store: &mut Store, volume: &str, time: WallTime, now: Now) {
    let Some(current) = store.state.volume(volume).filter(|it| it.owner != store.me) else {
        return;
    };
    let mut records = in_next_term(store, current, now);
    for (_, record) in &mut records {
        record.last_move = None;
        record.hand_over(store.me, None, time);
    }
    write_volumes(store, records, now);
}

/// Forgets this node's finished reverts of data that no longer exists.
pub(super) fn remove_obsolete_reverts(store: &mut Store, now: Now) {
    let obsolete = store.state.reverts().iter().filter(|(name, revert)| {
        let is_responsible = revert.node == store.me
            || (store.state.has_left(revert.node) && store.cluster.has_lowest_live_id());
        // The client that waits for a revert must see its end.
        let is_over = !revert.is_in_progress() && now.wall > revert.time + Millis::from_secs(3_600);
        is_responsible && is_over && store.state.data_named(name).next().is_none()
    });
    store.write_batch(obsolete.map(|(name, _)| Change::Revert(name.clone(), None)).collect(), now);
}
