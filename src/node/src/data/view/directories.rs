//! Which replica of a service belongs to which node's directory, for written data without `x-fizz.sharing`. A replica
//! stays with the directory that it first used or waits, and gets another replica's only at a person's request.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use fizz_cluster::state::{BindingKey, ServiceRecord};
use fizz_model::{NodeId, ServiceKey, ServiceName, Slot};
use fizz_scheduler::{BoundData, MountedData, PlacementRules, ReplicaBindings};

use super::DataView;
use crate::{
    data::{
        bindings::{bindings_to, can_bind},
        content::has_directory,
        users::exclusive_data,
    },
    store::Store,
};

/// How the replicas of a service relate to its directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// No replica is bound to a directory. The service's data, if it has any, ties it to a node as a whole.
    Unbound,
    /// All replicas are bound to one directory, although other nodes have one, too.
    BoundToOne,
    /// Each replica is bound to a directory, or is to get one of its own.
    Separate,
}

/// The directories of one service on all nodes.
pub(crate) struct Directories<'a> {
    view: DataView<'a>,
    /// The volumes and paths.
    pub(crate) data: Vec<MountedData>,
    /// The nodes that have a directory of any of them, or have lost one.
    pub(crate) nodes: BTreeSet<NodeId>,
    pub(crate) bindings: ReplicaBindings,
    replicas: u32,
    /// Whether a volume with `sharing: shared` keeps all replicas on one node.
    shares_volume: bool,
}

impl<'a> DataView<'a> {
    /// The directories of a service with this record.
    pub(crate) fn directories(
        self,
        service: &ServiceName,
        record: &ServiceRecord,
    ) -> Directories<'a> {
        let Self { store, parsed } = self;
        let rules = parsed.rules.get(service);
        let mut directories = Directories {
            view: self,
            data: vec![],
            nodes: BTreeSet::new(),
            bindings: ReplicaBindings::default(),
            replicas: record.replicas,
            shares_volume: rules.is_some_and(PlacementRules::shares_volume),
        };
        if !rules.is_some_and(PlacementRules::has_local_data) {
            return directories;
        }
        let Some(spec) = parsed.spec.services.get(service) else { return directories };
        let key = self.key(service);
        directories.data = exclusive_data(store, spec, &parsed.spec);
        let mut used = BTreeSet::new();
        for name in directories.data.iter().map(|data| &data.name) {
            let mut nodes = BTreeSet::new();
            for (data, record) in store.state.data_named(name) {
                if has_directory(store, data) && self.awaits(service, data.node) {
                    nodes.insert(data.node);
                    if record.is_used {
                        used.insert(data.node);
                    }
                }
            }
            let bindings = &mut directories.bindings;
            for (slot, nodes) in nodes_of_replicas(store, &key, record, name, &nodes) {
                bindings.taken.extend(&nodes);
                bindings
                    .bound
                    .entry(slot)
                    .or_default()
                    .push(BoundData { name: name.clone(), nodes });
            }
            bindings.exclusive.push(name.clone());
            directories.nodes.extend(nodes);
        }
        directories.bindings.unclaimed = &used - &directories.bindings.taken;
        directories
    }
}

impl Directories<'_> {
    /// How the replicas relate to the directories. `is_colocated`: whether other services must share their node.
    pub(crate) fn layout(&self, is_colocated: bool) -> Layout {
        let store = self.view.store;
        if self.data.is_empty() || !store.cluster.is_joined() || !can_bind(store) {
            return Layout::Unbound;
        }
        // Of data with an owner, only that node's directory counts.
        if self.data.iter().any(|data| self.view.owner_reason(&data.name).is_some()) {
            return Layout::Unbound;
        }
        let is_one_for_all = self.is_one_for_all();
        if self.nodes.len() <= 1 && (is_colocated || self.shares_volume || is_one_for_all) {
            Layout::Unbound
        } else if is_one_for_all {
            Layout::BoundToOne
        } else {
            Layout::Separate
        }
    }

    /// Whether all replicas use the same directory, or the only one has none yet.
    fn is_one_for_all(&self) -> bool {
        let ReplicaBindings { bound, taken, .. } = &self.bindings;
        let is_first_replica = self.replicas <= 1 && bound.is_empty();
        let are_all_bound = (1..=self.replicas).all(|slot| bound.contains_key(&Slot(slot)));
        taken.len() <= 1 && (is_first_replica || are_all_bound)
    }
}

/// For each replica, those of `nodes` whose directory of a name belongs to it, the preferred one first.
fn nodes_of_replicas(
    store: &Store,
    key: &ServiceKey,
    record: &ServiceRecord,
    name: &str,
    nodes: &BTreeSet<NodeId>,
) -> BTreeMap<Slot, Vec<NodeId>> {
    let mut bindings: Vec<_> = bindings_to(store, name, key).collect();
    bindings.sort_by_key(|(_, binding)| Reverse(binding.rank));
    let (own, others): (Vec<&BindingKey>, Vec<&BindingKey>) =
        bindings.iter().map(|(binding, _)| *binding).partition(|binding| binding.service == *key);
    let place = |binding: &&BindingKey| (binding.slot, binding.data.node);
    let inherited = others.iter().filter(|other| agrees(other, &own, &others)).map(place).collect();
    let containers = store.containers.of_service(key).filter(|it| it.one_off.is_none());
    let mut containers: Vec<_> = containers.map(|it| (it.slot, it.node)).collect();
    containers.sort_unstable();
    let targets = record.target_nodes.iter().map(|(slot, node)| (*slot, *node));
    // The first of these that knows a replica decides. Containers are there before their bindings, as after an
    // upgrade. A renamed service finds its directories under its old name.
    let sources = [own.iter().map(place).collect(), containers, targets.collect(), inherited];
    let mut replicas = BTreeMap::new();
    for source in sources {
        let mut found: BTreeMap<Slot, Vec<NodeId>> = BTreeMap::new();
        for (slot, node) in source.into_iter().filter(|(_, node)| nodes.contains(node)) {
            found.entry(slot).or_default().push(node);
        }
        found.append(&mut replicas);
        replicas = found;
    }
    replicas
}

/// Whether the service of the binding `other` has all the replicas on its directory that the service with the bindings
/// `own` has there. Only then do its replica numbers count for that service.
fn agrees(other: &BindingKey, own: &[&BindingKey], others: &[&BindingKey]) -> bool {
    own.iter().filter(|own| own.data == other.data).all(|own| {
        others
            .iter()
            .any(|it| it.service == other.service && it.data == own.data && it.slot == own.slot)
    })
}
