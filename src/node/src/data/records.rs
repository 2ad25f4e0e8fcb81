//! Writes the records of data: when a container first mounts it, when it reaches another node, and when it is given up.

use std::sync::Arc;

use fizz_cluster::state::{
    Change, ContainerRecord, DATA_RECORDS, DataCondition, DataKey, DataRecord,
};
use fizz_model::NodeId;

use super::{
    bindings::{bind_container, unbind},
    places::records_with_places,
    users::data_of_container,
};
use crate::{Now, store::Store};

/// The key of data on a node.
pub(crate) fn data_key(name: &str, node: NodeId) -> DataKey {
    DataKey { name: name.to_owned(), node }
}

/// Whether all members can read the records.
pub(crate) fn can_record_data(store: &Store) -> bool {
    store.can_write(DATA_RECORDS)
}

/// Writes a record of this node, or removes it, if that changes anything. A concurrent request of a user wins.
pub(crate) fn write_own_data(store: &mut Store, name: &str, record: Option<DataRecord>, now: Now) {
    if store.state.data(name, store.me).map(AsRef::as_ref) != record.as_ref()
        && can_record_data(store)
    {
        store.write_low_priority(Change::Data(data_key(name, store.me), record.map(Arc::new)), now);
    }
}

/// Records the data that a container of this node mounts, and binds its replica to that. `is_starting`: the container
/// is about to be created or started, so data that was given up counts again, as new data.
pub(crate) fn record_mounted_data(
    store: &mut Store,
    container: &ContainerRecord,
    is_starting: bool,
    now: Now,
) {
    for data in data_of_container(store, container).into_iter().filter(|data| data.is_recorded()) {
        let is_recorded = store
            .state
            .data(&data.name, store.me)
            .is_some_and(|record| !is_starting || record.condition != DataCondition::Released);
        if is_recorded || !store.state.is_current_data(&data_key(&data.name, store.me)) {
            continue;
        }
        let record = DataRecord {
            services: [container.service.service.clone()].into(),
            ..DataRecord::new(container.service.project.clone(), data.kind, now.wall)
        };
        unbind(store, &data.name, now);
        write_own_data(store, &data.name, Some(record), now);
    }
    for (name, record) in records_with_places(store, container, is_starting) {
        write_own_data(store, &name, Some(record), now);
    }
    bind_container(store, container, now);
}

/// The change that gives data up. A node that has left the cluster needs no record any more.
pub(crate) fn release(store: &Store, key: &DataKey, record: &DataRecord, now: Now) -> Change {
    let mut released = record.clone();
    released.set_condition(DataCondition::Released, now.wall);
    Change::Data(key.clone(), (!store.state.has_left(key.node)).then(|| Arc::new(released)))
}

/// Makes the data that this node has just received the data of that name, with the history of its backups. The node
/// accepts the identity that it finds next. `is_replaced` selects the other nodes whose data it replaces.
pub(crate) fn take_over_data(
    store: &mut Store,
    name: &str,
    condition: DataCondition,
    is_replaced: impl Fn(&Store, NodeId) -> bool,
    now: Now,
) {
    if !can_record_data(store) {
        return;
    }
    let records = store.state.data_named(name).filter(|(key, record)| {
        record.condition != DataCondition::Released
            && (key.node == store.me || is_replaced(store, key.node))
    });
    let records: Vec<(&DataKey, &Arc<DataRecord>)> = records.collect();
    let newest = records.iter().map(|(_, record)| record);
    let newest = newest.max_by_key(|record| (record.is_needed(), record.backup.last_success));
    let Some(newest) = newest else { return };
    let own =
        DataRecord { identity: None, condition, since: now.wall, ..DataRecord::clone(newest) };
    let mut changes = vec![Change::Data(data_key(name, store.me), Some(Arc::new(own)))];
    // The record of a move tells the other nodes to set their data aside. Without one they keep it, and their own
    // records tell that it no longer counts.
    let has_moved = store.state.volume(name).is_some();
    let others = records.iter().filter(|(key, _)| key.node != store.me);
    for (key, record) in others {
        if has_moved {
            changes.push(Change::Data((*key).clone(), None));
        } else {
            changes.push(release(store, key, record, now));
        }
    }
    store.write_batch(changes, now);
}
