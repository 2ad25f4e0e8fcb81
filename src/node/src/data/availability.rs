//! Decides whether a replica may start on a node, by the records of its data. Every node comes to the same result.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{DataCondition, DataKey, DataRecord};
use fizz_model::{
    NodeId, ServiceKey, Slot,
    spec::{VolumeSharing, replica_volume_name},
};
use fizz_scheduler::ReplicaBindings;

use super::{
    anonymous::anonymous_volumes,
    loss::{describe_data, describe_loss, explain_loss},
    previous::has_directory,
    records::data_key,
    users::{data_of, has_data_on_each_node},
};
use crate::store::Store;

/// Why a replica waits for its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DataWait {
    /// The cause and the ways out, as text for users.
    pub(crate) reason: Arc<str>,
    /// Whether a standby copy will soon take the place of the data.
    pub(crate) is_temporary: bool,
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

impl<'a> DataNeeds<'a> {
    /// The needs of a service. `None` if the cluster has no records of data.
    pub(crate) fn of(store: &'a Store, service: &'a ServiceKey) -> Option<Self> {
        store.state.all_data().next()?;
        let parsed = store.projects.get(&service.project)?;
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
        let is_available = parsed.prefers_availability(&service.service);
        Some(Self {
            store,
            service,
            names,
            replica_volumes,
            per_node,
            bindings: None,
            may_start_empty: is_available || spec.deploy.mode.is_global(),
        })
    }

    /// The needs of a service whose replicas are bound to separate directories, among which the scheduler chooses.
    pub(crate) fn with_bindings(mut self, bindings: Option<&'a ReplicaBindings>) -> Self {
        for name in bindings.into_iter().flat_map(|bindings| &bindings.exclusive) {
            self.per_node.extend(self.names.take(name));
        }
        Self { bindings, ..self }
    }

    /// Why a replica may not start on a node. Without a node: why it may start on none.
    pub(crate) fn wait(&self, slot: Option<Slot>, node: Option<NodeId>) -> Option<DataWait> {
        let own = self.replica_volumes.iter();
        let own = own.map(|volume| replica_volume_name(volume, slot.unwrap_or(Slot(1))));
        let mut names = self.names.iter().cloned().chain(own);
        names
            .find_map(|name| self.wait_for(&name, node))
            .or_else(|| self.wait_for_directory(slot, node))
            .or_else(|| self.wait_for_anonymous(slot?, node?))
    }

    /// The loss of an anonymous volume that a replica has on a node.
    fn wait_for_anonymous(&self, slot: Slot, node: NodeId) -> Option<DataWait> {
        if self.store.state.services().get(self.service)?.renew_volumes {
            return None;
        }
        anonymous_volumes(self.store, self.service)
            .filter(|volume| volume.slot == slot && volume.key.node == node)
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
        let (key, record) =
            missing.flat_map(|name| self.needed_copies(name)).find(|(key, record)| {
                record.project == self.service.project
                    && record.services.contains(&self.service.service)
                    && names.iter().any(|name| has(name, node) && !has(name, key.node))
            })?;
        self.wait_for_lost(key).or_else(|| Some(self.wait_for_misplaced(key, record)))
    }

    fn wait_for_misplaced(&self, key: &DataKey, record: &DataRecord) -> DataWait {
        let data = describe_data(&key.name, &record.kind);
        let reason = format!("{data} is on {}", self.store.state.node_name(key.node));
        DataWait { reason: reason.into(), is_temporary: false }
    }

    fn wait_for(&self, name: &str, node: Option<NodeId>) -> Option<DataWait> {
        let state = &self.store.state;
        let own = node.map(|node| data_key(name, node));
        if let Some(wait) = own.as_ref().and_then(|own| self.wait_for_lost(own)) {
            return Some(wait);
        }
        if self.may_start_empty || node.is_some_and(|node| !self.lacks(name, node)) {
            return None;
        }
        let mut copies = self.needed_copies(name).peekable();
        let (first, _) = *copies.peek()?;
        let Some((key, record)) = copies.find(|(key, _)| state.data_loss(key).is_none()) else {
            return self.wait_for_lost(first);
        };
        if node.is_none() && !self.store.is_alive(key.node) {
            let data = describe_data(name, &record.kind);
            let owner = state.node_name(key.node);
            return self.wait_for_failover(name, &format!("{data} is on {owner}, which is dead"));
        }
        // The scheduler avoids such a node, and moves have their own gate.
        let is_misplaced = node.is_some()
            && !has_data_on_each_node(self.store, self.service, name)
            && state.volume(name).is_none();
        is_misplaced.then(|| self.wait_for_misplaced(key, record))
    }

    fn wait_for_lost(&self, key: &DataKey) -> Option<DataWait> {
        let state = &self.store.state;
        let loss = state.data_loss(key)?;
        let cause = describe_loss(state, key, state.data(&key.name, key.node)?, loss);
        self.wait_for_failover(&key.name, &cause).or_else(|| {
            let reason = match self.store.group_volume_of(&key.name) {
                Some(volume) => format!("{cause}; {}", volume.ways_out_of_loss()),
                None => explain_loss(state, key)?,
            };
            Some(DataWait { reason: reason.into(), is_temporary: false })
        })
    }

    /// The wait for a standby copy of some data, if one is ready to take over.
    fn wait_for_failover(&self, name: &str, cause: &str) -> Option<DataWait> {
        let state = &self.store.state;
        let mut copies = state.standby_copies(state.volume(name)?);
        let copy = copies.find(|copy| copy.is_ready() && self.store.is_alive(copy.holder))?;
        let reason =
            format!("{cause}; its standby copy on {} takes over", state.node_name(copy.holder));
        Some(DataWait { reason: reason.into(), is_temporary: true })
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
        let state = &self.store.state;
        if !self.needed_copies(name).any(|(key, _)| key.node != node) {
            return false;
        }
        match state.data(name, node) {
            Some(record) if record.condition == DataCondition::Released => true,
            Some(record) if record.is_used => false,
            Some(record) if record.identity.is_some() => {
                !has_data_on_each_node(self.store, self.service, name)
            }
            Some(_) if has_data_on_each_node(self.store, self.service, name) => false,
            Some(_) | None => !self.may_have(name, node),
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

    /// The records of the used data of a name that counts.
    fn needed_copies<'s>(
        &'s self,
        name: &'s str,
    ) -> impl Iterator<Item = (&'s DataKey, &'s Arc<DataRecord>)> {
        let state = &self.store.state;
        state
            .data_named(name)
            .filter(|(key, record)| record.ties_to_node() && state.is_current_data(key))
    }
}
