//! Replaces the data of a whole group: for a restore, a revert, a rollback with data and a reset.
//!
//! Each member's volume has a [revert](super::revert) of its own, and each of these stops all members. So none starts
//! before the last has its data. A member without a copy is emptied, as its newer data could undo the change, and so
//! are the derived volumes.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DataCondition, DataKey, RevertRecord, RevertStage};
use fizz_model::{
    Millis, NodeId, ServiceKey, Slot, WallTime, earlier_copy_of, spec::replica_volume_name,
};

use super::{
    colocated::volume_group,
    revert::{check_at_rest, copy_in_use, is_of_group, write_revert},
};
use crate::{
    GroupVolume, Now, Refusal, Response,
    data::{
        members::group_volume::GROUP_VOLUMES, replica_volumes::volumes_of_replica,
        requests::reset_data,
    },
    store::Store,
};

/// Replaces the members' data with the copies that have this suffix. `copies` names the data of which a node has one.
/// Without it, each member gets a copy on the node that has its data or should get it.
pub(super) fn revert_group(
    store: &mut Store,
    name: &str,
    suffix: &str,
    copies: Option<BTreeSet<DataKey>>,
    now: Now,
) -> Result<Response, Refusal> {
    store.refresh_node_cache();
    let not_found = || Refusal::NotFound { what: "volume", name: name.to_owned() };
    let volume = store.group_volume(name).ok_or_else(not_found)?;
    let copies = copies.unwrap_or_else(|| places_for_members(store, &volume));
    let reverts = plan_reverts(store, &volume, suffix, &copies, now).map_err(Refusal::Conflict)?;
    for revert in reverts {
        write_revert(store, revert, now);
    }
    Ok(Response::Done)
}

fn plan_reverts(
    store: &Store,
    volume: &GroupVolume<'_>,
    suffix: &str,
    copies: &BTreeSet<DataKey>,
    now: Now,
) -> Result<Vec<RevertRecord>, String> {
    store.state.supports(GROUP_VOLUMES).map_err(|error| error.to_string())?;
    let copy_name = format!("{}{suffix}", volume.name());
    let (_, copy_time) = earlier_copy_of(&copy_name)
        .ok_or_else(|| format!("`{copy_name}` is not an earlier copy"))?;
    let mut reverts: Vec<RevertRecord> = vec![];
    // The derived volumes have such copies if a revert undoes a restore.
    let volumes = [*volume].into_iter().chain(volume.derived());
    let members =
        volumes.flat_map(|volume| volume.slots().into_iter().map(move |slot| (volume, slot)));
    for (volume, slot) in members {
        let name = replica_volume_name(&volume.spec.name, slot);
        let Some(DataKey { node, .. }) = copies.iter().find(|copy| copy.name == name) else {
            continue;
        };
        if reverts.iter().any(|revert| revert.group.contains(&name)) {
            continue;
        }
        check_alive(store, &name, *node)?;
        let mut group = volumes_of_replica(store, &volume.service_key(), slot);
        group.retain(|name| copies.contains(&DataKey { name: name.clone(), node: *node }));
        group.sort_unstable();
        if let Some(home) = home_of(store, &name).filter(|home| home != node) {
            return Err(format!(
                "`{name}` is on {}, and its copy is on {}; try again",
                store.state.node_name(home),
                store.state.node_name(*node)
            ));
        }
        check_at_rest(store, &volume_group(store, &name, *node))?;
        let revert = RevertRecord {
            node: *node,
            suffix: Some(suffix.to_owned()),
            group,
            time: now.wall.max(copy_time + Millis::from_secs(1)),
            services: vec![volume.service_key()],
            rollback: None,
            stage: RevertStage::Pending,
        };
        if let Some(reason) = copy_in_use(store, &revert) {
            return Err(reason);
        }
        reverts.push(revert);
    }
    if reverts.is_empty() {
        return Err(format!("no member has the copy `{copy_name}`"));
    }
    include_whole_groups(store, &mut reverts)?;
    Ok(reverts)
}

/// Completes reverts that replace the volumes of some members, so that their groups keep no newer data.
pub(crate) fn include_whole_groups(
    store: &Store,
    reverts: &mut Vec<RevertRecord>,
) -> Result<(), String> {
    let mut volumes: BTreeMap<String, GroupVolume<'_>> = BTreeMap::new();
    for name in reverts.iter().flat_map(|revert| &revert.group) {
        let Some(volume) = store.group_volume_of(name) else { continue };
        volumes.extend(volume.derived().into_iter().map(|derived| (derived.name(), derived)));
        volumes.insert(volume.name(), volume);
    }
    let rollback = reverts.first().and_then(|revert| revert.rollback.clone());
    for volume in volumes.values() {
        for name in volume.members() {
            if reverts.iter().all(|revert| !revert.group.contains(&name))
                && let Some(revert) = plan_emptying(store, volume, name)?
            {
                reverts.push(RevertRecord { rollback: rollback.clone(), ..revert });
            }
        }
    }
    let of_groups = reverts.iter_mut().filter(|revert| is_of_group(store, revert));
    synchronize(store, of_groups.collect(), WallTime::default());
    Ok(())
}

/// Makes reverts one change: they stop the same services, and have the same time, which is at least `earliest`.
fn synchronize(store: &Store, reverts: Vec<&mut RevertRecord>, earliest: WallTime) {
    let mut services: BTreeSet<ServiceKey> = BTreeSet::new();
    let mut time = earliest;
    for revert in &reverts {
        services.extend(revert.services.iter().cloned());
        // The names of copies have whole seconds.
        let earlier = revert.group.iter().filter_map(|name| store.state.reverts().get(name));
        let after_earlier = earlier.map(|earlier| earlier.time + Millis::from_secs(1));
        time = after_earlier.fold(time.max(revert.time), Ord::max);
    }
    for revert in reverts {
        revert.services = services.iter().cloned().collect();
        revert.time = time;
    }
}

/// The revert that sets a member's volume aside. `None` if no node has that volume.
fn plan_emptying(
    store: &Store,
    volume: &GroupVolume<'_>,
    name: String,
) -> Result<Option<RevertRecord>, String> {
    // A volume that was given up may still have files.
    let records = store.state.data_named(&name).filter(|(key, record)| {
        store.state.is_current_data(key)
            && (record.condition != DataCondition::Released || store.is_alive(key.node))
    });
    let best = records.max_by_key(|(_, record)| {
        (record.is_needed(), record.condition != DataCondition::Released)
    });
    let recorded = best.map(|(key, _)| key.node);
    // A machine that has joined a rebuilt cluster with its disk has the volume without a record.
    let mut members = store.state.members();
    let leftover =
        members.find(|(id, node)| store.is_alive(*id) && node.local_resources.contains(&name));
    let node = match recorded {
        Some(node) if !store.state.has_left(node) => Some(node),
        Some(_) | None => leftover.map(|(id, _)| id).or(recorded),
    };
    let Some(node) = node else { return Ok(None) };
    store.state.supports(GROUP_VOLUMES).map_err(|error| error.to_string())?;
    if !store.state.has_left(node) {
        check_alive(store, &name, node)?;
        check_at_rest(store, &volume_group(store, &name, node))?;
    }
    Ok(Some(RevertRecord {
        node,
        suffix: None,
        group: vec![name],
        time: WallTime::default(),
        services: vec![volume.service_key()],
        rollback: None,
        stage: RevertStage::Pending,
    }))
}

fn check_alive(store: &Store, name: &str, node: NodeId) -> Result<(), String> {
    if store.is_alive(node) {
        return Ok(());
    }
    let node = store.state.node_name(node);
    Err(format!(
        "`{name}` is on {node}, which is dead, and its data could undo this change when it returns. Start that node, \
         or remove it with `fizz node rm {node}`"
    ))
}

/// The member of the cluster that has a volume, or has lost it.
fn home_of(store: &Store, name: &str) -> Option<NodeId> {
    let records = store.state.data_named(name).filter(|(key, record)| {
        record.condition != DataCondition::Released
            && store.state.is_current_data(key)
            && !store.state.has_left(key.node)
    });
    records.max_by_key(|(_, record)| record.is_needed()).map(|(key, _)| key.node)
}

/// The nodes on which the members get a backup. A member whose node is gone goes to the machine with the same name, or
/// else to the node with the fewest members. Members that are scaled away get no backup.
fn places_for_members(store: &Store, volume: &GroupVolume<'_>) -> BTreeSet<DataKey> {
    let service = volume.service_key();
    let mut places = BTreeSet::new();
    let mut homeless = vec![];
    for slot in (1..=volume.replicas()).map(Slot) {
        let name = replica_volume_name(&volume.spec.name, slot);
        let others = volumes_of_replica(store, &service, slot);
        let node = home_of(store, &name)
            .or_else(|| others.iter().find_map(|other| home_of(store, other)))
            .or_else(|| successor_of_former_node(store, &name));
        if let Some(node) = node {
            places.insert(DataKey { name, node });
        } else {
            homeless.push(name);
        }
    }
    let rules = store.projects.rules_of(&service);
    let open: Vec<NodeId> =
        rules.into_iter().flat_map(|rules| store.node_cache.nodes().open_to(rules)).collect();
    for name in homeless {
        let members_on = |node: &NodeId| places.iter().filter(|place| place.node == *node).count();
        let node = open.iter().copied().min_by_key(members_on).unwrap_or(store.me);
        places.insert(DataKey { name, node });
    }
    places
}

/// The live node that has the name of the removed node with this data.
fn successor_of_former_node(store: &Store, name: &str) -> Option<NodeId> {
    let (former, _) = store.state.data_named(name).find(|(_, record)| record.is_needed())?;
    let former = store.state.node_name(former.node);
    let mut members = store.state.members();
    let found = members.find(|(id, node)| store.is_alive(*id) && node.name.as_str() == former);
    found.map(|(id, _)| id)
}

/// Handles `fizz volume reset`. The name of a group's volume stands for all members that have lost it. Once no member has
/// data, the derived volumes start empty, too.
pub(super) fn reset(
    store: &mut Store,
    name: &str,
    node: Option<NodeId>,
    now: Now,
) -> Result<Response, Refusal> {
    store.refresh_node_cache();
    let Some(volume) = store.group_volume(name).or_else(|| store.group_volume_of(name)) else {
        return reset_data(store, name, node, now);
    };
    let used = volume.used_data();
    let lost = used.iter().filter(|key| {
        (volume.name() == name || key.name == name)
            && node.is_none_or(|node| node == key.node)
            && store.state.data_loss(key).is_some()
    });
    let lost: Vec<DataKey> = lost.map(|key| DataKey::clone(key)).collect();
    if lost.is_empty() {
        // This finds the words for data that is not lost.
        if volume.name() == name
            && let Some(first) = used.first()
        {
            let member = first.name.clone();
            return reset_data(store, &member, node, now);
        }
        return reset_data(store, name, node, now);
    }
    if lost.len() == used.len() {
        for revert in plan_emptying_of_derived(store, &volume, now).map_err(Refusal::Conflict)? {
            write_revert(store, revert, now);
        }
    }
    for key in lost {
        reset_data(store, &key.name, Some(key.node), now)?;
    }
    Ok(Response::Done)
}

fn plan_emptying_of_derived(
    store: &Store,
    volume: &GroupVolume<'_>,
    now: Now,
) -> Result<Vec<RevertRecord>, String> {
    let mut reverts = vec![];
    for derived in volume.derived() {
        for name in derived.members() {
            reverts.extend(plan_emptying(store, &derived, name)?);
        }
    }
    for revert in &mut reverts {
        revert.services.push(volume.service_key());
    }
    synchronize(store, reverts.iter_mut().collect(), now.wall);
    Ok(reverts)
}
