//! What users' requests do to the records of data: `volume reset`, `volume adopt`, `down -v` and `node rm`.

use std::sync::Arc;

use fizz_cluster::state::{
    BackupStatus, Change, DATA_RECORDS, DataCondition, DataKey, DataKind, DataLoss, DataRecord,
    VolumeRecord,
};
use fizz_model::{NodeId, ProjectName, ServiceKey, copies_name, spec::VolumeSharing};

use super::{
    bindings::{replicas_bound_to, unbind},
    loss::describe_data,
    members::bootstrap::end_bootstrap,
    records::{can_record_data, data_key, release, take_over_data, write_own_data},
    users::{DataUsers, containers_using, has_data_on_each_node, sharing_of},
    view::DataView,
};
use crate::{Now, Refusal, Response, store::Store};

/// Gives up the lost data of a name, on one node or on all, so that its services start empty. It deletes nothing.
pub(crate) fn reset_data(
    store: &mut Store,
    name: &str,
    node: Option<NodeId>,
    now: Now,
) -> Result<Response, Refusal> {
    let state = &store.state;
    let records = state.data_named(name).filter(|(key, record)| {
        node.is_none_or(|node| node == key.node) && record.condition != DataCondition::Released
    });
    let records: Vec<_> = records.collect();
    let not_found = || Refusal::NotFound { what: "volume", name: name.to_owned() };
    let (key, record) = *records.first().ok_or_else(not_found)?;
    if !records.iter().any(|(key, _)| state.data_loss(key).is_some()) {
        let data = describe_data(name, &record.kind);
        let owner = state.node_name(key.node);
        let message = if store.is_alive(key.node) {
            format!("{data} is not lost: it is on {owner}")
        } else {
            format!(
                "{data} is not lost: it is on {owner}, which is dead. If that node will not return, run \
                 `fizz node rm {owner}` first"
            )
        };
        return Err(Refusal::Conflict(message));
    }
    let lost = records.iter().filter(|(key, _)| state.data_loss(key).is_some());
    let changes = releases(store, name, lost.copied(), now);
    store.write_batch(changes, now);
    Ok(Response::Done)
}

/// Gives up the data of a node that has set it aside, and that of the nodes that have left the cluster.
pub(crate) fn give_up_data(store: &mut Store, name: &str, node: NodeId, now: Now) {
    let records = store.state.data_named(name);
    let gone = records.filter(|(key, _)| key.node == node || store.state.has_left(key.node));
    let changes = releases(store, name, gone, now);
    store.write_batch(changes, now);
}

/// The changes that release these records of a volume, and the volume itself if its owner has left the cluster.
fn releases<'a>(
    store: &Store,
    name: &str,
    records: impl Iterator<Item = (&'a DataKey, &'a Arc<DataRecord>)>,
    now: Now,
) -> Vec<Change> {
    let mut changes: Vec<Change> =
        records.map(|(key, record)| release(store, key, record, now)).collect();
    if store.state.volume(name).is_some_and(|volume| store.state.has_left(volume.owner)) {
        changes.push(Change::Volume(name.to_owned(), None));
    }
    changes
}

/// Refuses to adopt data on this node while a container of another node that is alive runs with data of the name.
pub(crate) fn check_adoption(store: &Store, name: &str) -> Result<(), Refusal> {
    store.state.supports(DATA_RECORDS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    let user = containers_using(store, name).find(|container| {
        container.node != store.me
            && container.state.is_up()
            && store.cluster.is_alive(container.node)
            && !has_data_on_each_node(store, &container.service, name)
    });
    let Some(container) = user else { return Ok(()) };
    let ServiceKey { project, service } = &container.service;
    Err(Refusal::Conflict(format!(
        "{} is running on {} with different data named `{name}`. Stop it first with `fizz -p {project} stop \
             {service}`",
        container.name,
        store.state.node_name(container.node)
    )))
}

/// Makes the data that this node has the data of that name. `project` is the project that the data's labels name.
pub(crate) fn adopt_data(
    store: &mut Store,
    name: &str,
    project: Option<ProjectName>,
    now: Now,
) -> Result<(), Refusal> {
    let users = DataUsers::new(store);
    let known = store.state.data_named(name).next();
    let known = known.map(|(_, record)| (record.project.clone(), record.kind.clone()));
    let mounted =
        users.of(name).first().map(|(key, data)| (key.project.clone(), data.kind.clone()));
    let labelled = project.map(|project| (project, DataKind::Volume));
    let Some((project, kind)) = known.or(mounted).or(labelled) else {
        return Err(Refusal::Conflict(format!(
            "no project uses `{name}`, so it can't be adopted. List the volumes with `fizz volume ls`"
        )));
    };
    let own = store.state.data(name, store.me).map(|record| DataRecord::clone(record));
    let own = own.unwrap_or_else(|| DataRecord::new(project, kind, now.wall));
    let has_own_copy = own.is_needed();
    write_own_data(
        store,
        name,
        Some(DataRecord { is_used: true, condition: DataCondition::Present, ..own }),
        now,
    );
    let is_shared = users.of(name).iter().any(|(key, _)| has_data_on_each_node(store, key, name));
    let replaced = replaced_directory(store, name, |node| store.state.has_left(node));
    let is_replaced = |_: &Store, node| !is_shared || (!has_own_copy && replaced == Some(node));
    if !is_shared {
        unbind(store, name, now);
    }
    take_over_data(store, name, DataCondition::Present, is_replaced, now);
    end_bootstrap(store, name, now);
    Ok(())
}

/// Makes data that this node has restored from a backup the data of that name. It replaces that of nodes which are dead
/// or have lost it, unless this node had data of its own.
pub(crate) fn take_over_restored_data(store: &mut Store, name: &str, now: Now) {
    let has_own_copy = store.state.data(name, store.me).is_some_and(|record| record.is_needed());
    let is_gone = |store: &Store, node| {
        !store.is_alive(node) || store.state.data_loss(&data_key(name, node)).is_some()
    };
    let users = DataUsers::new(store);
    let is_shared = users.of(name).iter().any(|(key, _)| has_data_on_each_node(store, key, name));
    let replaced = replaced_directory(store, name, |node| is_gone(store, node));
    let is_replaced = |store: &Store, node| {
        store.state.volume(name).is_some()
            || (!has_own_copy && is_gone(store, node) && (!is_shared || replaced == Some(node)))
    };
    take_over_data(store, name, DataCondition::MayBeEmpty, is_replaced, now);
    record_member_data(store, name, now);
    end_bootstrap(store, name, now);
}

/// Records the restored volume of a group's member as used at once. Otherwise the member would count as empty.
fn record_member_data(store: &mut Store, name: &str, now: Now) {
    let Some(service) = store.group_volume_of(name).map(|volume| volume.service_key()) else {
        return;
    };
    if store.state.data(name, store.me).is_none_or(|record| !record.is_needed()) {
        let record = DataRecord {
            services: [service.service].into(),
            is_used: true,
            condition: DataCondition::MayBeEmpty,
            ..DataRecord::new(service.project, DataKind::Volume, now.wall)
        };
        store.write(Change::Data(data_key(name, store.me), Some(Arc::new(record))), now);
    }
}

/// The one node whose directory this node's replaces, where each node has its own: the replicas of the others still
/// wait for theirs. It is that of the replicas that are now bound to this node's. Without any, a machine that replaces
/// another usually has its name.
fn replaced_directory(
    store: &Store,
    name: &str,
    is_gone: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let state = &store.state;
    let needed = state.data_named(name).filter(|(_, record)| record.is_needed());
    let gone = needed.map(|(key, _)| key.node).filter(|node| *node != store.me && is_gone(*node));
    let own = replicas_bound_to(state, &data_key(name, store.me));
    gone.min_by_key(|node| {
        let is_of_others = replicas_bound_to(state, &data_key(name, *node)).is_disjoint(&own);
        let is_lost = state.data_loss(&data_key(name, *node)).is_some();
        (is_of_others, state.node_name(*node) != state.node_name(store.me), !is_lost)
    })
}

/// Records the backups of data that this node has.
pub(crate) fn set_backup_status(store: &mut Store, name: &str, backup: BackupStatus, now: Now) {
    if let Some(record) = store.state.data(name, store.me) {
        let record = DataRecord { backup, ..DataRecord::clone(record) };
        write_own_data(store, name, Some(record), now);
    }
}

/// The changes that give up a project's volumes for `fizz down -v`, except those that other projects mount.
pub(crate) fn release_volumes_of(store: &Store, project: &ProjectName, now: Now) -> Vec<Change> {
    if !can_record_data(store) {
        return vec![];
    }
    let users = DataUsers::new(store);
    let volumes = store.state.all_data().filter(|(key, record)| {
        record.project == *project
            && record.kind == DataKind::Volume
            && users.of(&key.name).iter().all(|(user, _)| user.project == *project)
    });
    let mut changes = vec![];
    for (key, record) in volumes {
        changes.push(release(store, key, record, now));
        let volume = store.state.volume(&key.name).filter(|volume| volume.owner == key.node);
        let Some(volume) = volume else { continue };
        changes.extend(release_standby_copies(store, project, &key.name, volume, now));
        if !store.is_alive(key.node) {
            changes.push(Change::Volume(key.name.clone(), None));
        }
    }
    changes
}

/// The records that tell the nodes with standby copies of some data to remove these. They hold even once the record of
/// its owner is gone.
pub(crate) fn release_standby_copies(
    store: &Store,
    project: &ProjectName,
    name: &str,
    volume: &VolumeRecord,
    now: Now,
) -> Vec<Change> {
    let copies = DataRecord::new(project.clone(), DataKind::StandbyCopies, now.wall);
    let keys = volume.standby.keys().map(|holder| data_key(&copies_name(name), *holder));
    keys.map(|key| release(store, &key, &copies, now)).collect()
}

/// The changes that mark the used data of a node as lost, as the node is removed from the cluster. No service can wait
/// for its other data, nor for that of global services, nor for a volume with `sharing: per_node`.
pub(crate) fn lose_data_of(store: &Store, node: NodeId, now: Now) -> Vec<Change> {
    if !can_record_data(store) {
        return vec![];
    }
    let users = DataUsers::new(store);
    let mut changes = vec![];
    for (key, record) in store.state.all_data().filter(|(key, _)| key.node == node) {
        let mut specs =
            users.of(&key.name).iter().filter_map(|(user, _)| store.projects.spec_of(user));
        let is_global = specs.any(|spec| spec.deploy.mode.is_global())
            || sharing_of(store, &key.name) == Some(VolumeSharing::PerNode);
        let is_awaited = match record.service() {
            Some(service) => is_tied_to(store, &service, key),
            None => record.ties_to_node() && !is_global,
        };
        let mut lost = DataRecord::clone(record);
        lost.set_condition(DataCondition::Lost(DataLoss::NodeRemoved), now.wall);
        changes.push(Change::Data(key.clone(), is_awaited.then(|| Arc::new(lost))));
    }
    changes
}

/// Whether a replica of a service can't do without this anonymous volume.
fn is_tied_to(store: &Store, service: &ServiceKey, volume: &DataKey) -> bool {
    let Some(view) = DataView::deployed(store, &service.project) else { return false };
    let Some(record) = store.state.services().get(service) else { return false };
    view.anonymous_ties(&service.service, record).values().flatten().any(|tie| tie.key == volume)
}
