//! The data that single replicas are bound to. A bound replica runs on the node with its data, or waits.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{NodeId, Slot};

/// Which replicas of a service belong to which node's directory, where several nodes may have one of the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaBindings {
    /// The data of each replica that has any.
    pub bound: BTreeMap<Slot, Vec<BoundData>>,
    /// The volumes and paths of which a replica without data gets a directory of its own, unless it has a target node.
    /// If there are none, it may share the directory of any other replica.
    pub exclusive: Vec<String>,
    /// The nodes whose directories belong to replicas.
    pub taken: BTreeSet<NodeId>,
    /// The nodes with used directories that belong to no replica. While there are any, no replica starts empty.
    pub unclaimed: BTreeSet<NodeId>,
}

/// A volume or path of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundData {
    /// The volume's name, or the path.
    pub name: String,
    /// The nodes that have it. The replica keeps a container on any of them, and otherwise returns to the first.
    pub nodes: Vec<NodeId>,
}
