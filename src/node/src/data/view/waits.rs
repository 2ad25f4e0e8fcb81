//! Whether a replica may start on a node, and the data that it waits for if not.

use std::collections::BTreeSet;

use fizz_cluster::state::{DataKey, DataKind};
use fizz_model::{
    NodeId, ServiceKey, Slot,
    spec::{VolumeSharing, replica_volume_name},
};
use fizz_scheduler::ReplicaBindings;

use super::DataView;
use crate::{
    data::{
        anonymous::anonymous_volumes,
        content::{Content, has_directory, needed_directories},
        loss::{describe_data, describe_loss, explain_loss},
        records::data_key,
        users::{data_of, has_data_on_each_node},
    },
    store::Store,
};

/// Why a replica waits for its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DataWait {
    /// The data is lost.
    Lost(DataKey),
    /// The data is lost or on a dead node, and the standby copy of a holder is about to take over.
    Failover { data: DataKey, holder: NodeId },
    /// Only another node has the data.
    Elsewhere(DataKey),
}

impl DataWait {
    /// Whether the wait ends by itself.
    pub(crate) fn is_temporary(&self) -> bool {
        matches!(self, Self::Failover { .. })
    }

    /// The cause and the ways out, as text for users.
    pub(crate) fn describe(&self, store: &Store) -> String {
        let state = &store.state;
        match self {
            Self::Lost(data) => match store.group_volume_of(&data.name) {
                Some(volume) => {
                    format!("{}; {}", describe_place(store, data), volume.ways_out_of_loss())
                }
                None => explain_loss(state, data).unwrap_or_else(|| describe_place(store, data)),
            },
            Self::Failover { data, holder } => {
                let cause = describe_place(store, data);
                let dead = if state.data_loss(data).is_none() { ", which is dead" } else { "" };
                let holder = state.node_name(*holder);
                format!("{cause}{dead}; its standby copy on {holder} takes over")
            }
            Self::Elsewhere(data) => describe_place(store, data),
        }
    }
}

/// Where data is, or how it was lost.
fn describe_place(store: &Store, key: &DataKey) -> String {
    let state = &store.state;
    let record = state.data(&key.name, key.node);
    if let Some(record) = record
        && let Some(loss) = state.data_loss(key)
    {
        return describe_loss(state, key, record, loss);
    }
    let kind = record.map_or(&DataKind::Volume, |record| &record.kind);
    format!("{} is on {}", describe_data(&key.name, kind), state.node_name(key.node))
}

/// The volumes and paths that a service needs, and the rules for them.
pub(crate) struct DataNeeds<'a> {
    store: &'a Store,
    service: &'a ServiceKey,
    /// The data that all replicas need.
    names: BTreeSet<String>,
    /// The volumes of which each replica has its own, by their names without a replica's number.
    replica_volumes: BTreeSet<String>,
    /// The data for which only the directory on a replica's own node matters.
    per_node: BTreeSet<String>,
    bindings: Option<&'a ReplicaBindings>,
    /// Whether the data of other nodes does not matter: the service is global, or has `partition: available`.
    may_start_empty: bool,
}

impl<'a> DataView<'a> {
    /// The needs of a deployed service. `bindings` are those of its replicas, if the scheduler places them by these.
    /// `None` if the cluster has no records of data.
    pub(crate) fn needs(
        self,
        service: &'a ServiceKey,
        bindings: Option<&'a ReplicaBindings>,
    ) -> Option<DataNeeds<'a>> {
        let Self { store, parsed } = self;
        store.state.all_data().next()?;
        let spec = parsed.spec.services.get(&service.service)?;
        let rules = parsed.rules.get(&service.service)?;
        let mut names: BTreeSet<String> = rules.paths().iter().cloned().collect();
        let mut replica_volumes = BTreeSet::new();
        let mut per_node = BTreeSet::new();
        for data in data_of(spec, &parsed.spec) {
            if data.is_disposable {
                names.remove(&data.name);
            } else if data.is_recorded() {
                let volume = parsed.spec.volume_named(&data.name);
                match volume.and_then(|volume| volume.x_fizz.sharing) {
                    Some(VolumeSharing::PerReplica) => replica_volumes.insert(data.name),
                    Some(VolumeSharing::PerNode) => per_node.insert(data.name),
                    Some(VolumeSharing::Shared) | None => names.insert(data.name),
                };
            }
        }
        for name in bindings.into_iter().flat_map(|bindings| &bindings.exclusive) {
            per_node.extend(names.take(name));
        }
        let is_available = parsed.prefers_availability(&service.service);
        Some(DataNeeds {
            store,
            service,
            names,
            replica_volumes,
            per_node,
            bindings,
            may_start_empty: is_available || spec.deploy.mode.is_global(),
        })
    }
}

impl DataNeeds<'_> {
    /// Why a replica may not start on a node. Without a node: why it may start on none.
    pub(crate) fn wait(&self, slot: Option<Slot>, node: Option<NodeId>) -> Option<DataWait> {
        let own = self.replica_volumes.iter();
        let own = own.map(|volume| replica_volume_name(volume, slot.unwrap_or(Slot(1))));
        let mut names = self.names.iter().cloned().chain(own);
        names
            .find_map(|name| self.wait_for(&name, node))
            .or_else(|| self.wait_for_directory(slot, node))
            .or_else(|| self.wait_for_anonymous(slot?, node))
    }

    /// The loss of an anonymous volume that a replica has on a node. Without a node: of one that it is bound to.
    fn wait_for_anonymous(&self, slot: Slot, node: Option<NodeId>) -> Option<DataWait> {
        if self.store.state.services().get(self.service)?.renew_volumes {
            return None;
        }
        let nodes: Vec<NodeId> = match node {
            Some(node) => vec![node],
            None => {
                self.bindings?.bound.get(&slot)?.iter().flat_map(|it| &it.nodes).copied().collect()
            }
        };
        anonymous_volumes(self.store, self.service)
            .filter(|volume| volume.slot == slot && nodes.contains(&volume.key.node))
            .find_map(|volume| self.wait_for_lost(volume.key))
    }

    /// The loss of a directory on a replica's node. Without a node: of one that the replica is bound to, or would get.
    fn wait_for_directory(&self, slot: Option<Slot>, node: Option<NodeId>) -> Option<DataWait> {
        let nodes: Vec<NodeId> = match (node, slot.zip(self.bindings)) {
            (None, Some((slot, bindings))) => match bindings.bound.get(&slot) {
                Some(data) => data.iter().filter_map(|data| data.nodes.first().copied()).collect(),
                None => bindings.unclaimed.iter().copied().collect(),
            },
            (Some(_), _) | (None, None) => node.into_iter().collect(),
        };
        let mut keys =
            self.per_node.iter().flat_map(|name| nodes.iter().map(|node| data_key(name, *node)));
        keys.find_map(|key| self.wait_for_lost(&key)).or_else(|| self.wait_for_rest(node?))
    }

    /// The wait on a node that has got only some of a replica's data from another node, as between two restores.
    fn wait_for_rest(&self, node: NodeId) -> Option<DataWait> {
        if self.may_start_empty {
            return None;
        }
        let names = &self.bindings?.exclusive;
        let has = |name: &str, node| has_directory(self.store, &data_key(name, node));
        let missing = names.iter().filter(|name| !has(name, node));
        let (key, _) = missing.flat_map(|name| needed_directories(self.store, name)).find(
            |(key, record)| {
                record.project == self.service.project
                    && record.services.contains(&self.service.service)
                    && names.iter().any(|name| has(name, node) && !has(name, key.node))
            },
        )?;
        self.wait_for_lost(key).or_else(|| Some(DataWait::Elsewhere(key.clone())))
    }

    fn wait_for(&self, name: &str, node: Option<NodeId>) -> Option<DataWait> {
        let state = &self.store.state;
        if let Some(node) = node
            && let Some(wait) = self.wait_for_lost(&data_key(name, node))
        {
            return Some(wait);
        }
        if self.may_start_empty || node.is_some_and(|node| !self.lacks(name, node)) {
            return None;
        }
        let mut directories = needed_directories(self.store, name).map(|(key, _)| key).peekable();
        let first = *directories.peek()?;
        let Some(intact) = directories.find(|key| state.data_loss(key).is_none()) else {
            return self.wait_for_lost(first);
        };
        if node.is_none() && !self.store.is_alive(intact.node) {
            return self.wait_for_failover(intact);
        }
        // The scheduler avoids such a node, and moves have their own gate.
        let is_misplaced = node.is_some()
            && !has_data_on_each_node(self.store, self.service, name)
            && state.volume(name).is_none();
        is_misplaced.then(|| DataWait::Elsewhere(intact.clone()))
    }

    fn wait_for_lost(&self, key: &DataKey) -> Option<DataWait> {
        self.store.state.data_loss(key)?;
        self.wait_for_failover(key).or_else(|| Some(DataWait::Lost(key.clone())))
    }

    /// The wait for a standby copy of some data, if one is ready to take over.
    fn wait_for_failover(&self, key: &DataKey) -> Option<DataWait> {
        let state = &self.store.state;
        let mut copies = state.standby_copies(state.volume(&key.name)?);
        let copy = copies.find(|copy| copy.is_ready() && self.store.is_alive(copy.holder))?;
        Some(DataWait::Failover { data: key.clone(), holder: copy.holder })
    }

    /// Whether a replica must leave a node, as only other nodes have data that it needs. A replica of several that was
    /// created stays: it has data of its own.
    pub(crate) fn must_leave(&self, node: NodeId, is_created: bool) -> bool {
        !self.may_start_empty
            && self.names.iter().any(|name| {
                let has_own = is_created && has_data_on_each_node(self.store, self.service, name);
                !has_own && self.lacks(name, node)
            })
    }

    /// Whether another node has used data of a name, and this one has none.
    fn lacks(&self, name: &str, node: NodeId) -> bool {
        if needed_directories(self.store, name).all(|(key, _)| key.node == node) {
            return false;
        }
        let has_own = has_data_on_each_node(self.store, self.service, name);
        match Content::of(self.store, name, node) {
            Content::Used => false,
            Content::Released => true,
            Content::Empty => !has_own,
            Content::Unchecked => !has_own && !self.may_have(name, node),
            Content::Unrecorded => !self.may_have(name, node),
        }
    }

    /// Whether a node may have data without a record of it. After an upgrade, a node may run the service and not have
    /// looked at its data yet.
    fn may_have(&self, name: &str, node: NodeId) -> bool {
        let mut containers = self.store.containers.of_service(self.service);
        let record = self.store.state.nodes().get(&node);
        containers.any(|container| container.node == node && container.runtime_id.is_some())
            && record.is_some_and(|record| record.local_resources.contains(name))
    }
}
