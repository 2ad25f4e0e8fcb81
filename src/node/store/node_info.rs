//! Refreshes the scheduler's cached data about the nodes, and enqueues the projects that a change of a node affects, so
//! that they are reconciled.

use super::{Store, node_cache};
use crate::{
    model::{NodeId, NodeState},
    scheduler::{NodeInfo, Schedulability},
};

impl Store {
    /// Marks all nodes as changed, so that the node cache is refreshed.
    pub(in crate::node) fn mark_all_nodes_dirty(&mut self) {
        self.node_cache.mark_all_dirty();
        self.node_cache.mark_dirty(self.state.nodes().iter().map(|(id, _)| *id).chain([self.me]));
    }

    /// Refreshes the data and the membership state of each node that has changed.
    pub(in crate::node) fn refresh_node_cache(&mut self) {
        for id in self.node_cache.take_dirty() {
            let is_known = self.state.nodes().get(&id).is_some();
            let membership_state =
                is_known.then(|| (self.cluster.node_state(id), self.state.has_left(id)));
            let node = self.node_info(id);
            // Most fields of a node's record do not affect placement, and a local resource (such as a volume or a built
            // image) affects only the projects that need it.
            match self.node_cache.update(id, node, membership_state) {
                None => self.work_queue.enqueue_all(),
                Some(resources) => {
                    let affected = self.projects.affected_by_resources(&resources);
                    affected.for_each(|project| self.work_queue.enqueue(project));
                }
            }
        }
    }

    /// The scheduler's data about a node. `None` if no container may be placed on it.
    fn node_info(&self, id: NodeId) -> Option<NodeInfo> {
        let (record, is_me) = (self.state.nodes().get(&id), id == self.me);
        let membership_state =
            if is_me { Some(NodeState::Alive) } else { self.cluster.node_state(id) };
        if self.cluster.is_joined() {
            let record =
                record.filter(|node| node.is_member() && (is_me || !self.state.has_left(id)));
            return Some(self.with_owned_data(node_cache::node_info(
                id,
                record?,
                membership_state,
            )));
        }
        let local_node = || match record {
            Some(record) => node_cache::node_info(id, record, membership_state),
            None => node_cache::node_info(id, &self.record_from_host_facts(), membership_state),
        };
        is_me.then(|| NodeInfo { schedulability: Schedulability::Schedulable, ..local_node() })
    }

    /// Marks what the change of a volume's record affects.
    pub(super) fn volume_changed(&mut self, name: &str) {
        self.mark_all_nodes_dirty();
        for project in self.projects.affected_by_resources(&[name.to_owned()].into()) {
            self.work_queue.enqueue(project);
        }
    }

    /// Corrects a node's local resources by the volume records: a volume with a record counts only on its owner, the
    /// node that the record names.
    pub(super) fn with_owned_data(&self, mut node: NodeInfo) -> NodeInfo {
        for (name, record) in self.state.volumes() {
            if record.owner == node.id {
                node.local_resources.insert(name.clone());
            } else {
                node.local_resources.remove(name);
            }
        }
        node
    }
}
