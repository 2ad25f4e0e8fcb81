//! The owner's record of its standby copies: since when they must be, whether anything has written since, and which
//! holders could not start the services. The holders decide by this record whether they may take over.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{
    Change, ContainerRecord, DataKey, EncodingVersion, Feature, StandbyRecord,
};
use fizz_model::{Millis, NodeId};

use super::colocated::{advertises, is_stopped, own_containers_of, volume_group};
use crate::{
    Now,
    agent::ContainerAgent,
    data::{records::data_key, users::data_of_container},
    store::Store,
};

/// Nodes that could not start the services of a group, each with the reason.
pub(super) type Rejections = BTreeMap<NodeId, String>;

const STANDBY_RECORDS: Feature = Feature {
    name: "last standby copies",
    encoding_version: EncodingVersion(11),
    first_release: "0.4",
};

/// Moves the cutoff of a volume of this node past each planned stop, so that a last copy is made.
pub(super) fn record_stops(store: &mut Store, agent: &ContainerAgent, volume: &str, now: Now) {
    let record = store.state.volume(volume).filter(|record| record.is_usable_on(store.me));
    let Some(record) = record.cloned() else { return };
    let group = volume_group(store, volume, store.me);
    let containers = own_containers_of(store, &group);
    let stopped = containers.iter().filter(|container| {
        container.one_off.is_none()
            && container.state.has_ended()
            && is_stopped(store, &container.service)
    });
    let stops = stopped.map(|container| container.state_since);
    let mut cutoff = stops.fold(store.state.standby_cutoff(&record), Ord::max);
    let is_idle = !group.should_run(store, now)
        && agent.last_start_if_all_stopped(store, volume).is_some()
        && containers.iter().all(|it| it.one_off.is_none() || it.state.has_ended());
    let was_idle =
        |name: &String| store.state.standby_record(name, store.me).is_some_and(|it| it.is_idle);
    if is_idle && !record.group.iter().all(was_idle) {
        cutoff = cutoff.max(now.wall);
    }
    update(store, &record.group, now, |standby| {
        standby.cutoff = cutoff;
        standby.is_idle |= is_idle;
        standby.owned_since = record.since;
        standby.is_handed_over = false;
    });
}

/// Makes the copies of this node's data outdated, as its daemon stops on purpose and will not copy the remaining writes. The
/// services then wait for this node, instead of failing over without these writes.
pub(super) fn record_shutdown(store: &mut Store, now: Now) {
    let copied =
        store.state.volumes().filter(|(_, it)| it.owner == store.me && !it.standby.is_empty());
    let volumes: Vec<String> = copied.map(|(name, _)| name.clone()).collect();
    update(store, &volumes, now, |standby| {
        // The last copy of stopped services has every write.
        if !standby.is_idle {
            standby.cutoff = standby.cutoff.max(now.wall + Millis(1));
        }
    });
}

/// Records that a container is about to write to its data. The record is durable before the container starts.
pub(crate) fn record_start(store: &mut Store, container: &ContainerRecord, now: Now) {
    if store.state.standby_records().iter().next().is_none() {
        return;
    }
    let mounted = data_of_container(store, container).into_iter().map(|data| data.name);
    update_existing(store, mounted.collect(), now, |standby| standby.is_idle = false);
}

/// Records that a move has taken all writes of these volumes to another node.
pub(super) fn record_handover(store: &mut Store, volumes: &[String], now: Now) {
    update_existing(store, volumes.to_vec(), now, |standby| standby.is_handed_over = true);
}

/// Records the holders of a group that could not start its services.
pub(super) fn record_unready_holders(
    store: &mut Store,
    volumes: &[String],
    unready: Rejections,
    now: Now,
) {
    update(store, volumes, now, |standby| standby.unready.clone_from(&unready));
}

/// Records why this node could not start the services of a dead owner, so that another holder takes over.
pub(super) fn record_own_obstacle(
    store: &mut Store,
    group: &[String],
    obstacle: Option<&str>,
    now: Now,
) {
    let me = store.me;
    let first = &group[..group.len().min(1)];
    let exists = first.iter().any(|name| store.state.standby_record(name, me).is_some());
    if exists || obstacle.is_some() {
        update(store, first, now, |standby| {
            standby.unready.remove(&me);
            standby.unready.extend(obstacle.map(|reason| (me, reason.to_owned())));
        });
    }
}

/// Removes the records that no longer tell anything. That of a previous owner tells whether a failover lost writes.
pub(super) fn remove_obsolete_standby_records(store: &mut Store, now: Now) {
    // An owner that is alive checks the holders itself.
    let checked = store.state.standby_records().iter().filter(|(key, record)| {
        key.node == store.me
            && record.unready.contains_key(&store.me)
            && store.state.volume(&key.name).is_some_and(|volume| store.is_alive(volume.owner))
    });
    for name in checked.map(|(key, _)| key.name.clone()).collect::<Vec<_>>() {
        record_own_obstacle(store, &[name], None, now);
    }
    let keys = store.state.standby_records().iter().map(|(key, _)| key);
    let removals =
        keys.filter(|key| is_obsolete(store, key)).map(|key| Change::Standby(key.clone(), None));
    store.write_batch(removals.collect(), now);
}

/// Whether this node is to remove a record.
fn is_obsolete(store: &Store, key: &DataKey) -> bool {
    let is_consulted = store.state.volume(&key.name).is_some_and(|volume| {
        volume.owner == key.node
            || volume.previous_owner == Some(key.node)
            || (volume.standby.contains_key(&key.node) && !store.is_alive(volume.owner))
    });
    if is_consulted {
        return false;
    }
    if key.node == store.me {
        !advertises(store, store.me, &key.name)
    } else {
        store.state.joined_node(key.node).is_none() && store.cluster.has_lowest_live_id()
    }
}

fn update_existing(
    store: &mut Store,
    mut volumes: Vec<String>,
    now: Now,
    change: impl Fn(&mut StandbyRecord),
) {
    volumes.retain(|name| store.state.standby_record(name, store.me).is_some());
    update(store, &volumes, now, change);
}

fn update(store: &mut Store, volumes: &[String], now: Now, change: impl Fn(&mut StandbyRecord)) {
    if !store.can_write(STANDBY_RECORDS) {
        return;
    }
    let mut changes = vec![];
    for name in volumes {
        let current = store.state.standby_record(name, store.me);
        let mut record = current.cloned().unwrap_or_default();
        change(&mut record);
        if current != Some(&record) {
            changes.push(Change::Standby(data_key(name, store.me), Some(Arc::new(record))));
        }
    }
    store.write_batch(changes, now);
}
