//! Brings a state that was *set back* up to date: one that lacks tombstones which the cluster has collected, because its
//! data directory was restored from a backup.
//!
//! Such a node may have run for a while without the others, and has then written to records that the cluster removed
//! long ago. No tombstone is left to win over these writes, so the node removes the records again itself.

use std::{collections::BTreeSet, sync::Arc};

use fizz_model::{NodeId, NodeState, WallTime};

use super::{
    change::{Change, RecordKey, Write},
    cluster::ClusterState,
    exchange::Inventory,
    records::{NodeRecord, SecretPath},
    update::StateUpdate,
};

/// What a node that was set back knows besides the sender's inventory.
#[derive(Debug)]
pub struct SetBack {
    me: NodeId,
    /// The node's state when it started.
    at_start: Arc<ClusterState>,
    /// The nodes of which the sender has a record, if it has sent all of its writes.
    nodes_of_sender: Option<BTreeSet<NodeId>>,
}

impl SetBack {
    /// `received` has the writes that the sender has sent with its inventory.
    #[must_use]
    pub fn new(
        me: NodeId,
        at_start: Arc<ClusterState>,
        sender: &Inventory,
        received: &[Write],
    ) -> Self {
        let nodes = received.iter().filter_map(|write| {
            let Change::Node(id, Some(_)) = write.change else { return None };
            Some(id)
        });
        let is_whole_state = received.len() == sender.live.len();
        Self { me, at_start, nodes_of_sender: is_whole_state.then(|| nodes.collect()) }
    }

    /// Whether a write only derives something from a value that the sender has removed. A derived write keeps the time
    /// of that value, or has none, and a user's change has its own.
    fn derives_from_removed_value(&self, write: &Write, sender: &Inventory) -> bool {
        let original = self.at_start.collections.latest_write(&write.change.key());
        original.is_some_and(|original| {
            [original.stamp.wall, WallTime(0)].contains(&write.stamp.wall)
                && sender.seen.contains(original.dot)
                && !sender.live.contains(&original.dot)
        })
    }

    /// Whether the sender has known a node, and has no record of it any more.
    fn is_removed_node(&self, id: NodeId, sender: &Inventory) -> bool {
        let was_known =
            self.at_start.collections.latest_write(&RecordKey::Node(id)).is_some_and(|write| {
                write.past.iter().chain([write.dot]).any(|dot| sender.seen.contains(dot))
            });
        id != self.me
            && was_known
            && self.nodes_of_sender.as_ref().is_some_and(|nodes| !nodes.contains(&id))
    }
}

impl Inventory {
    /// Whether the sender has collected a tombstone that a state has not seen. That takes an acknowledgement from every
    /// member, so a member with such a state was set back.
    #[must_use]
    pub fn is_ahead_of_restored(&self, state: &ClusterState) -> bool {
        self.collected.values().any(|collected| !state.version_vector().covers(collected))
    }
}

impl ClusterState {
    /// Ends the full exchange of a member that was set back, like [`join_cluster`](Self::join_cluster). What users have
    /// changed on this node stays, but nothing returns that the cluster has removed.
    #[doc(hidden)]
    pub fn catch_up(
        &mut self,
        sender: &Inventory,
        set_back: &SetBack,
        now: WallTime,
    ) -> StateUpdate {
        let mut update = self.new_update();
        let removed_nodes =
            self.nodes().iter().filter(|(id, _)| set_back.is_removed_node(**id, sender));
        let removed_nodes: Vec<(NodeId, Arc<NodeRecord>)> =
            removed_nodes.map(|(id, record)| (*id, Arc::clone(record))).collect();
        let unknown = self.unknown_values(sender);
        self.merge_inventory(sender, &mut update);
        let mut changes = vec![];
        for write in unknown {
            if matches!(write.change, Change::Node(id, _) if set_back.is_removed_node(id, sender)) {
                continue;
            }
            let is_removed = set_back.derives_from_removed_value(&write, sender);
            changes.push(if is_removed { write.change.key().into_removal() } else { write.change });
        }
        // The record of a departure also has the key rotated, if this node has given the newest one to the removed node.
        for (id, record) in removed_nodes.iter().filter(|(id, _)| self.has_traces_of(*id)) {
            let left = NodeRecord { state: NodeState::Left, ..NodeRecord::clone(record) };
            changes.push(Change::Node(*id, Some(Arc::new(left))));
        }
        self.write_into(changes, now, &mut update);
        update
    }

    /// Whether this state has a node's record, or a copy of a cluster key for it.
    fn has_traces_of(&self, node: NodeId) -> bool {
        let is_key_copy =
            |path: &SecretPath| matches!(path, SecretPath::ClusterKey(_, id) if *id == node);
        self.nodes().get(&node).is_some()
            || self.secrets().iter().any(|(path, _)| is_key_copy(path))
    }
}
