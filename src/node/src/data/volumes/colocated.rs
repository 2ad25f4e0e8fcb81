//! Volume groups: volumes, writable bind mounts and services that must be on one node, and so move together.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use fizz_cluster::state::{Change, ContainerRecord, DesiredState, Term, VolumeRecord};
use fizz_model::{
    NodeId, ProjectName, ServiceKey, ServiceName, Slot, is_path, spec::VolumeSharing,
};
use fizz_scheduler::{PlacementRules, RuntimeAvailability, Schedulability, data_mounts};

use crate::{
    Now,
    data::{
        records::data_key,
        replica_volumes::{replica_with_volume, volumes_of_replica},
        users::{DataUsers, sharing_of},
        view::{DataView, Layout},
    },
    placement::{
        ended::has_completed,
        services::{colocation_group_of, colocation_groups, simulate_placement},
    },
    store::Store,
};

/// The maximum number of volumes and paths in a group, as the record of each names them all.
const GROUP_VOLUMES_MAX: usize = 64;

/// Volumes and paths of one node, with the services that use them.
#[derive(Debug)]
pub(crate) struct VolumeGroup {
    /// The names and paths, sorted.
    pub(crate) volumes: Vec<String>,
    /// The colocation groups that use the data, of any project.
    colocation_groups: BTreeSet<(ProjectName, Vec<ServiceName>)>,
    /// The only replica that uses the data, if the volumes have `sharing: per_replica`.
    replica: Option<Slot>,
}

impl VolumeGroup {
    /// Whether this replica of its services uses the data.
    pub(super) fn includes(&self, slot: Slot) -> bool {
        self.replica.is_none_or(|replica| replica == slot)
    }

    /// The services that use the data, or must share a node with one that does.
    pub(crate) fn services(&self) -> impl Iterator<Item = ServiceKey> + '_ {
        self.colocation_groups.iter().flat_map(|(project, services)| keys(project, services))
    }

    /// Whether any of its services is to run. A job that has completed is not.
    pub(super) fn should_run(&self, store: &Store, now: Now) -> bool {
        self.services().any(|key| {
            let is_scheduled =
                store.projects.spec_of(&key).is_some_and(|spec| spec.x_fizz.cron.is_some());
            !is_stopped(store, &key) && (is_scheduled || !has_completed(store, &key, now))
        })
    }
}

/// Whether a person has stopped a service, scaled it to nothing, or removed it.
pub(super) fn is_stopped(store: &Store, key: &ServiceKey) -> bool {
    let service = store.state.services().get(key);
    service
        .is_none_or(|service| service.desired_state != DesiredState::Run || service.replicas == 0)
}

/// Whether this node has lost any of these volumes and paths.
pub(super) fn is_any_lost(store: &Store, volumes: &[String]) -> bool {
    volumes.iter().any(|name| store.state.data_loss(&data_key(name, store.me)).is_some())
}

/// Whether any of these volumes and paths is being replaced with an earlier copy. Nothing else touches it meanwhile.
pub(super) fn is_any_reverting(store: &Store, volumes: &[String]) -> bool {
    let mut reverts = volumes.iter().filter_map(|name| store.state.reverts().get(name));
    reverts.any(|revert| revert.is_in_progress())
}

/// The records of all volumes and paths of a record's group.
pub(super) fn records_of<'a>(
    store: &'a Store,
    record: &'a VolumeRecord,
) -> impl Iterator<Item = &'a VolumeRecord> {
    record.group.iter().filter_map(|name| store.state.volume(name).map(AsRef::as_ref))
}

/// The records of a group in a new term, which overrules all earlier ones.
pub(super) fn in_next_term(
    store: &Store,
    record: &VolumeRecord,
    now: Now,
) -> Vec<(String, VolumeRecord)> {
    let term = next_term(records_of(store, record), now);
    let records = record.group.iter().filter_map(|name| {
        Some((
            name.clone(),
            VolumeRecord { term, ..VolumeRecord::clone(store.state.volume(name)?) },
        ))
    });
    records.collect()
}

/// The term that overrules those of all these records.
pub(super) fn next_term<'a>(records: impl Iterator<Item = &'a VolumeRecord>, now: Now) -> Term {
    Term {
        number: records.map(|record| record.term.number + 1).max().unwrap_or(0),
        began: now.wall,
    }
}

/// The group of a volume that a node has.
pub(crate) fn volume_group(store: &Store, volume: &str, node: NodeId) -> VolumeGroup {
    let is_on_node =
        |name: &&String| store.node_cache.nodes_with_data_or_image(name).any(|id| id == node);
    if let Some((key, slot)) = replica_with_volume(store, volume) {
        let mut volumes = volumes_of_replica(store, &key, slot);
        volumes.retain(|name| name == volume || is_on_node(&name));
        volumes.sort_unstable();
        let colocation_groups = [(key.project, vec![key.service])].into();
        return VolumeGroup { volumes, colocation_groups, replica: Some(slot) };
    }
    // Such a volume ties no service to a node, so it is in no group but its own.
    if sharing_of(store, volume) == Some(VolumeSharing::PerNode) {
        let users = DataUsers::new(store);
        let users = users.of(volume).iter();
        let colocation_groups =
            users.map(|(key, _)| (key.project.clone(), vec![key.service.clone()])).collect();
        return VolumeGroup { volumes: vec![volume.to_owned()], colocation_groups, replica: None };
    }
    let mut candidates = vec![];
    for (project, parsed) in store.projects.iter() {
        for services in colocation_groups(store, project, parsed).iter() {
            let rules = services.iter().filter_map(|service| parsed.rules.get(service));
            let data: Vec<&String> = rules
                .flat_map(PlacementRules::local_volumes_and_paths)
                .filter(is_on_node)
                .collect();
            if !data.is_empty() {
                candidates.push((project, services.clone(), data));
            }
        }
    }
    let mut volumes = BTreeSet::from([volume]);
    let mut colocation_groups = BTreeSet::new();
    let overlaps = |data: &[&String], volumes: &BTreeSet<&str>| {
        data.iter().any(|a| volumes.iter().any(|b| is_within(a, b) || is_within(b, a)))
    };
    while let Some(index) = candidates.iter().position(|(.., data)| overlaps(data, &volumes)) {
        let (project, services, data) = candidates.swap_remove(index);
        volumes.extend(data.into_iter().map(String::as_str));
        colocation_groups.insert((project.clone(), services));
    }
    let volumes = volumes.into_iter().map(str::to_owned).collect();
    VolumeGroup { volumes, colocation_groups, replica: None }
}

/// The containers of a group's services on this node.
pub(crate) fn own_containers_of(store: &Store, group: &VolumeGroup) -> Vec<Arc<ContainerRecord>> {
    let mut containers = vec![];
    for key in group.services() {
        let own = store.containers.of_service(&key).filter(|container| {
            container.node == store.me
                && group.replica.is_none_or(|slot| slot == container.slot.max(Slot(1)))
        });
        containers.extend(own.cloned());
    }
    containers
}

/// A service that has a volume of this name on each node: a global one, or any if the volume has `sharing: per_node`.
pub(super) fn global_user_of(store: &Store, volume: &str) -> Option<ServiceKey> {
    if sharing_of(store, volume) == Some(VolumeSharing::PerNode) {
        return DataUsers::new(store).of(volume).first().map(|(key, _)| key.clone());
    }
    store.projects.iter().find_map(|(project, parsed)| {
        let mut globals = parsed.spec.services.values().filter(|spec| spec.deploy.mode.is_global());
        let user = globals.find(|spec| {
            let rules = parsed.rules.get(&spec.name);
            rules.is_some_and(|rules| rules.local_volumes_and_paths().any(|name| name == volume))
        });
        user.map(|spec| ServiceKey { project: project.clone(), service: spec.name.clone() })
    })
}

/// Checks that no service outside a group runs on this node with a mount of the group's paths: after a move it would
/// keep the old files. A global service may read them, as it reads the files of each node.
pub(super) fn check_other_users(store: &Store, group: &VolumeGroup) -> Result<(), String> {
    let group_services: BTreeSet<ServiceKey> = group.services().collect();
    for (project, parsed) in store.projects.iter() {
        for spec in parsed.spec.services.values() {
            let key = ServiceKey { project: project.clone(), service: spec.name.clone() };
            if group_services.contains(&key) {
                continue;
            }
            let mut mounts = data_mounts(spec, &parsed.spec)
                .filter(|(_, is_written)| *is_written || !spec.deploy.mode.is_global());
            let mount =
                mounts.find(|(path, _)| group.volumes.iter().any(|outer| is_within(path, outer)));
            let Some((path, _)) = mount else { continue };
            if store
                .containers
                .of_service(&key)
                .any(|container| container.node == store.me && container.state.is_up())
            {
                return Err(format!(
                    "{key} mounts `{path}` and does not move with it, so it would keep the old files: stop it with \
                     `fizz -p {project} stop {}`, or remove that mount",
                    key.service
                ));
            }
        }
    }
    Ok(())
}

/// The records of a group of this node, new ones included, or the reason why the group cannot be copied.
pub(super) fn records_for(
    store: &Store,
    group: &VolumeGroup,
    now: Now,
) -> Result<Vec<(String, VolumeRecord)>, String> {
    if group.volumes.len() > GROUP_VOLUMES_MAX {
        return Err(format!("more than {GROUP_VOLUMES_MAX} volumes and paths must stay together"));
    }
    check_replicas_can_follow(store, group)?;
    let mut records = vec![];
    for volume in &group.volumes {
        if let Some(service) = global_user_of(store, volume) {
            return Err(format!("`{volume}` belongs to {service}, which has one on each node"));
        }
        // Once the data has a record, other nodes set theirs aside.
        let mut others = store.state.members().map(|(id, _)| id).filter(|id| *id != store.me);
        if store.state.volume(volume).is_none()
            && let Some(other) = others.find(|id| advertises(store, *id, volume))
        {
            return Err(format!(
                "both {} and {} have data named `{volume}`, and Fizz does not merge or overwrite data: remove or rename \
                 the one that is not needed",
                store.state.node_name(store.me),
                store.state.node_name(other)
            ));
        }
        let current = store.state.volume(volume).map(|record| VolumeRecord::clone(record));
        let record = current.unwrap_or_else(|| VolumeRecord::new(store.me, now.wall));
        let has_files = has_files(store, volume, group)?;
        let record = VolumeRecord { group: group.volumes.clone(), has_files, ..record };
        records.push((volume.clone(), record));
    }
    Ok(records)
}

/// Whether a volume has files that no other one of its group includes. An error if they cannot be copied.
pub(super) fn has_files(store: &Store, volume: &str, group: &VolumeGroup) -> Result<bool, String> {
    if is_path(volume) {
        return Ok(!group.volumes.iter().any(|outer| outer != volume && is_within(volume, outer)));
    }
    let mut specs = store.projects.iter().flat_map(|(_, parsed)| parsed.spec.volumes.values());
    let Some(spec) = specs.find(|spec| spec.name == volume && !spec.driver_options.is_empty())
    else {
        return Ok(true);
    };
    let is_tmpfs = spec.driver_options.get("type").is_some_and(|kind| kind == "tmpfs");
    if is_tmpfs || spec.bind_source().is_some() {
        return Ok(false);
    }
    Err(format!("`{volume}` mounts a device through its `driver_opts`, so it can't be copied"))
}

/// Checks that a group's services could run on the node `to`, if it had the data instead of `from`.
pub(super) fn check_destination(
    store: &Store,
    group: &VolumeGroup,
    (from, to): (NodeId, NodeId),
    now: Now,
) -> Result<(), String> {
    check_replicas_can_follow(store, group)?;
    let mut table = store.node_cache.nodes().clone();
    let name = store.state.node_name(to);
    let mut destination =
        table.get(to).cloned().ok_or_else(|| format!("{name} is not a member"))?;
    if destination.schedulability == Schedulability::Unreachable {
        // A suspected node counts as schedulable, as the suspicion is soon refuted or confirmed.
        destination.schedulability = Schedulability::Schedulable;
    }
    if destination.schedulability != Schedulability::Schedulable {
        return Err(format!("{name} is {}", destination.schedulability));
    }
    if destination.runtime != RuntimeAvailability::Available {
        return Err(format!("{name} can't receive data: {}", destination.runtime));
    }
    destination.local_resources.extend(group.volumes.iter().cloned());
    table.set(to, Some(destination));
    if let Some(mut source) = table.get(from).cloned() {
        source.local_resources.retain(|resource| !group.volumes.contains(resource));
        // Pretend that the source has no runtime, so that the scheduler keeps no container there.
        source.runtime = RuntimeAvailability::Unavailable;
        table.set(from, Some(source));
    }
    for (project, services) in &group.colocation_groups {
        let Some(parsed) = store.projects.get(project) else { continue };
        let records = keys(project, services)
            .filter_map(|key| Some((key.clone(), store.state.services().get(&key)?.clone())));
        let placement = simulate_placement(store, parsed, records.collect(), &table, now);
        if let Some(slot) = placement.unplaced.iter().find(|unplaced| group.includes(unplaced.slot))
        {
            let rejection = slot.rejections.iter().find(|(node, _)| *node == to);
            let reason = rejection.map(|(_, rejection)| format!(": {rejection}"));
            let service = &slot.service;
            let reason = reason.unwrap_or_default();
            return Err(format!("{project}/{service} can't run on {name}{reason}"));
        }
    }
    Ok(())
}

/// Checks that exactly the replicas which use a group's data would follow it.
fn check_replicas_can_follow(store: &Store, group: &VolumeGroup) -> Result<(), String> {
    for key in group.services() {
        let record = store.state.services().get(&key);
        let Some((parsed, record)) = store.projects.get(&key.project).zip(record) else { continue };
        let is_colocated = colocation_group_of(store, &key, parsed).len() > 1
            || parsed.rules.get(&key.service).is_some_and(PlacementRules::shares_volume);
        if is_colocated && let Some(slot) = group.replica {
            return Err(format!(
                "{key}-{slot} must share a node with other containers, so it can't move by itself; `fizz -p {} explain \
                 {}` lists them",
                key.project, key.service
            ));
        }
        let directories = DataView::new(store, parsed).directories(&key.service, record);
        if group.replica.is_none() && directories.layout(is_colocated) == Layout::Separate {
            return Err(format!(
                "the replicas of {key} have separate data of the same name, and all would follow this copy; only \
                 volumes with `x-fizz.sharing: per_replica` move one by one"
            ));
        }
    }
    Ok(())
}

/// Writes those records that differ from the current ones, in one batch.
pub(super) fn write_volumes(store: &mut Store, records: Vec<(String, VolumeRecord)>, now: Now) {
    let changed = records
        .into_iter()
        .filter(|(name, record)| store.state.volume(name).is_none_or(|old| **old != *record));
    let changes = changed.map(|(name, record)| {
        Change::Volume(
            name,
            Some(Arc::new(VolumeRecord { revision: record.revision + 1, ..record })),
        )
    });
    store.write_batch(changes.collect(), now);
}

/// Changes the records of those volumes that this node owns.
pub(crate) fn update_volumes(
    store: &mut Store,
    volumes: &[String],
    now: Now,
    change: impl Fn(&mut VolumeRecord),
) {
    let records = volumes.iter().filter_map(|name| {
        let current = store.state.volume(name).filter(|record| record.owner == store.me)?;
        let mut record = VolumeRecord::clone(current);
        change(&mut record);
        Some((name.clone(), record))
    });
    write_volumes(store, records.collect(), now);
}

/// Whether a node advertises data of this name, regardless of its owner.
pub(super) fn advertises(store: &Store, node: NodeId, name: &str) -> bool {
    store.state.joined_node(node).is_some_and(|record| record.local_resources.contains(name))
}

/// The volumes of a group that have files of their own. `None` unless this node owns the group and `name` is its first
/// volume, so that a group gets one task. Also `None` until the group's records agree, as they may arrive one by one.
pub(super) fn volumes_with_files(
    store: &Store,
    name: &String,
    record: &VolumeRecord,
) -> Option<Vec<String>> {
    if record.owner != store.me || record.group.first() != Some(name) {
        return None;
    }
    let mut volumes_with_files = vec![];
    for volume in &record.group {
        let other = store.state.volume(volume)?;
        if other.owner != record.owner || other.copy_to_install != record.copy_to_install {
            return None;
        }
        if other.has_files {
            volumes_with_files.push(volume.clone());
        }
    }
    Some(volumes_with_files)
}

fn keys<'a>(
    project: &'a ProjectName,
    services: &'a [ServiceName],
) -> impl Iterator<Item = ServiceKey> + 'a {
    services.iter().map(|service| ServiceKey { project: project.clone(), service: service.clone() })
}

/// Whether `volume` is `outer`, or a path below it.
fn is_within(volume: &str, outer: &str) -> bool {
    volume == outer || (is_path(outer) && Path::new(volume).starts_with(outer))
}
