//! Writes the records that bind replicas to their directories. [`super::view`] reads them.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{
    BindingKey, BindingRecord, Change, ClusterState, ContainerRecord, DataCondition, DataKey,
    EncodingVersion, Feature,
};
use fizz_model::{NodeId, ServiceKey, Slot};

use super::{
    content::has_directory,
    users::{exclusive_data, sharing_of},
};
use crate::{Now, Replica, store::Store};

/// Older releases place replicas without regard to their data, and refuse a project with `x-fizz.sharing`.
pub(crate) const BINDINGS: Feature = Feature {
    name: "volumes with `x-fizz.sharing`",
    encoding_version: EncodingVersion(11),
    first_release: "0.4",
};

/// Whether all members follow the bindings. Until then no member does, so that all compute the same placement.
pub(crate) fn can_bind(store: &Store) -> bool {
    store.state.encoding_version_max() >= BINDINGS.encoding_version
        && store.state.supports(BINDINGS).is_ok()
}

fn is_bindable(store: &Store, key: &DataKey) -> bool {
    has_directory(store, key) && sharing_of(store, &key.name).is_none()
}

/// The bindings of all services to the directories of a name. `service` only serves to build the first key.
pub(super) fn bindings_to<'a>(
    store: &'a Store,
    name: &'a str,
    service: &ServiceKey,
) -> impl Iterator<Item = (&'a BindingKey, &'a Arc<BindingRecord>)> + use<'a> {
    let first = BindingKey {
        data: DataKey { name: name.to_owned(), node: NodeId(0) },
        slot: Slot(0),
        service: service.clone(),
    };
    let named =
        store.state.bindings().from(first).take_while(move |(key, _)| key.data.name == name);
    named.filter(|(key, _)| has_directory(store, &key.data))
}

/// Binds a replica to the directories that its container on this node writes to.
pub(super) fn bind_container(store: &mut Store, container: &ContainerRecord, now: Now) {
    let ContainerRecord { service, slot, template_hash, .. } = container;
    if container.one_off.is_some() || !can_bind(store) {
        return;
    }
    let parsed = store.projects.get(&service.project);
    let specs =
        parsed.and_then(|parsed| parsed.specs_of_template(&service.service, *template_hash));
    let Some((project, spec)) = specs else { return };
    let is_only = !store
        .containers
        .of_service(service)
        .any(|other| other.slot == *slot && other.node != store.me);
    for data in exclusive_data(store, spec, project) {
        let key = BindingKey {
            data: DataKey { name: data.name.clone(), node: store.me },
            slot: *slot,
            service: service.clone(),
        };
        let elsewhere = bindings_to(store, &data.name, service).filter(|(other, _)| {
            other.slot == *slot && other.service == *service && other.data.node != store.me
        });
        // Of its directories, a replica returns to the one on which it has last run alone.
        let rank_min = elsewhere.map(|(_, other)| other.rank.saturating_add(1)).max();
        let rank = if is_only { rank_min.unwrap_or(0) } else { 0 };
        let is_bound = store.state.bindings().get(&key).is_some_and(|own| own.rank >= rank);
        if !is_bound && is_bindable(store, &key.data) {
            store.write(Change::Binding(key, Some(Arc::new(BindingRecord { rank }))), now);
        }
    }
}

/// Which replicas have the directories of a volume or path, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaDirectories {
    /// The number of nodes that have a directory, or have lost one.
    pub count: usize,
    /// The replicas that are bound to this node's.
    pub own: BTreeSet<Replica>,
    /// The replicas whose directory is on another node that is alive, and still has it.
    pub intact: BTreeSet<Replica>,
}

impl ReplicaDirectories {
    pub(super) fn of(
        state: &ClusterState,
        name: &str,
        me: NodeId,
        is_alive: impl Fn(NodeId) -> bool,
    ) -> Self {
        let mut directories = Self::default();
        for (key, record) in state.data_named(name) {
            if record.condition == DataCondition::Released || !state.is_current_data(key) {
                continue;
            }
            directories.count += 1;
            if key.node == me {
                directories.own.extend(replicas_bound_to(state, key));
            } else if is_alive(key.node) && state.data_loss(key).is_none() {
                directories.intact.extend(replicas_bound_to(state, key));
            }
        }
        directories
    }
}

/// The replicas with a binding to a directory.
pub(super) fn replicas_bound_to(state: &ClusterState, data: &DataKey) -> BTreeSet<Replica> {
    let keys = state.bindings().iter().map(|(key, _)| key).filter(|key| key.data == *data);
    keys.map(|key| Replica { service: key.service.clone(), slot: key.slot }).collect()
}

/// Binds the replicas that a backup was made of to the directory into which this node has restored it. A replica that still
/// has a directory keeps it, and so do those that are bound to this node's.
pub(super) fn bind_restored(store: &mut Store, name: &str, replicas: &BTreeSet<Replica>, now: Now) {
    let directories = ReplicaDirectories::of(&store.state, name, store.me, |it| store.is_alive(it));
    if replicas.is_empty() || !directories.own.is_empty() || !can_bind(store) {
        return;
    }

    unbind(store, name, now);
    let mut changes = vec![];
    for Replica { service, slot } in replicas.difference(&directories.intact).cloned() {
        let earlier = bindings_to(store, name, &service).map(|(_, binding)| binding.rank);
        let rank = earlier.max().map_or(0, |rank| rank.saturating_add(1));
        let data = DataKey { name: name.to_owned(), node: store.me };
        changes.push(Change::Binding(
            BindingKey { data, slot, service },
            Some(Arc::new(BindingRecord { rank })),
        ));
    }
    store.write_batch(changes, now);
}

/// Removes the bindings to this node's directory of a name, as it now has other data.
pub(super) fn unbind(store: &mut Store, name: &str, now: Now) {
    let own = DataKey { name: name.to_owned(), node: store.me };
    let keys = store.state.bindings().iter().map(|(key, _)| key).filter(|key| key.data == own);
    let removals = keys.map(|key| Change::Binding(key.clone(), None)).collect();
    store.write_batch(removals, now);
}

/// Removes the bindings to data that is gone, or whose replicas no longer stay with it. Each node removes its own, and
/// one node those of the nodes that have left.
pub(super) fn remove_obsolete_bindings(store: &mut Store, now: Now) {
    let keys = store.state.bindings().iter().map(|(key, _)| key);
    let obsolete = keys.filter(|key| must_remove_bindings(store, &key.data));
    let removals = obsolete.map(|key| Change::Binding(key.clone(), None)).collect();
    store.write_batch(removals, now);
}

fn must_remove_bindings(store: &Store, data: &DataKey) -> bool {
    if data.node == store.me {
        return !is_bindable(store, data);
    }
    !has_directory(store, data)
        && store.state.joined_node(data.node).is_none()
        && store.cluster.has_lowest_live_id()
}
