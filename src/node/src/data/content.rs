//! What the records say about one volume or path, whichever service uses it. [`super::view`] applies that to services.

use fizz_cluster::state::{DataCondition, DataKey, DataRecord};
use fizz_model::NodeId;

use crate::store::Store;

/// What a node has recorded about its directory for a volume or path. `ClusterState::data_loss` tells whether used data
/// is still there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// The node has no record.
    Unrecorded,
    /// The data was given up.
    Released,
    /// The node has not looked at the directory yet.
    Unchecked,
    /// The node has only ever found it empty.
    Empty,
    /// It has had content.
    Used,
}

impl Content {
    pub(super) fn of(store: &Store, name: &str, node: NodeId) -> Self {
        match store.state.data(name, node) {
            None => Self::Unrecorded,
            Some(record) if record.condition == DataCondition::Released => Self::Released,
            Some(record) if record.is_used => Self::Used,
            Some(record) if record.identity.is_some() => Self::Empty,
            Some(_) => Self::Unchecked,
        }
    }
}

/// Whether a node has, or has lost, a directory that replicas can be bound to.
pub(super) fn has_directory(store: &Store, key: &DataKey) -> bool {
    match Content::of(store, &key.name, key.node) {
        Content::Unrecorded | Content::Released => false,
        Content::Unchecked | Content::Empty | Content::Used => store.state.is_current_data(key),
    }
}

/// The directories of a name that tie services to their nodes, including lost ones.
pub(super) fn needed_directories<'a>(
    store: &'a Store,
    name: &'a str,
) -> impl Iterator<Item = (&'a DataKey, &'a DataRecord)> {
    let records = store.state.data_named(name).map(|(key, record)| (key, &**record));
    records.filter(|(key, record)| record.ties_to_node() && store.state.is_current_data(key))
}

/// Whether any node advertises data of a name, or has recorded it as used.
pub(crate) fn exists_anywhere(store: &Store, name: &str) -> bool {
    store.state.data_named(name).any(|(_, record)| record.is_needed())
        || store.node_cache.nodes_with_data_or_image(name).next().is_some()
}
