//! Finds the data of single replicas, and the nodes that it rules out.

use fizz_model::{NodeId, Slot, spec::replica_volume_name};

use super::{
    bindings::{BoundData, ReplicaBindings},
    node_capacity::PlacementContext,
    rejection::Rejection,
    request::PlacementRequest,
};

impl<'a> PlacementContext<'a> {
    /// The data of a replica: its directories, and its own volumes that exist already.
    pub(super) fn bound_data(&self, request: &PlacementRequest<'a>, slot: Slot) -> Vec<BoundData> {
        let rules = request.rules;
        let mut data = rules.bindings.bound.get(&slot).cloned().unwrap_or_default();
        for volume in rules.replica_volumes() {
            let name = replica_volume_name(volume, slot);
            let holders = self.node_table.nodes_with_data_or_image(&name);
            let awaited = holders.filter(|node| rules.waits_for(volume, node.schedulability));
            let nodes: Vec<NodeId> = awaited.map(|node| node.id).collect();
            if !nodes.is_empty() {
                data.push(BoundData { name, nodes });
            }
        }
        data
    }

    /// A rejection if a node lacks any of a replica's data.
    pub(super) fn missing_bound_data(&self, data: &[BoundData], index: usize) -> Option<Rejection> {
        let id = self.node_table.entries()[index].node_info.id;
        let missing = data.iter().find(|data| !data.nodes.contains(&id))?;
        Some(self.elsewhere(&missing.name, missing.nodes.iter().take(1)))
    }

    /// A rejection if a replica without data would not get a directory of its own on a node, or would start empty
    /// beside unclaimed data. `has_replicas`: whether other replicas are assigned to the node.
    pub(super) fn directory_conflict(
        &self,
        request: &PlacementRequest<'a>,
        index: usize,
        has_replicas: bool,
    ) -> Option<Rejection> {
        let ReplicaBindings { exclusive, taken, unclaimed, .. } = &request.rules.bindings;
        let name = exclusive.first()?;
        let id = self.node_table.entries()[index].node_info.id;
        if has_replicas || taken.contains(&id) {
            return Some(Rejection::OtherReplicasData { resource: name.clone() });
        }
        (!unclaimed.is_empty() && !unclaimed.contains(&id))
            .then(|| self.elsewhere(name, unclaimed.iter()))
    }

    fn elsewhere<'n>(&self, name: &str, nodes: impl Iterator<Item = &'n NodeId>) -> Rejection {
        let nodes = nodes.filter_map(|id| self.node_table.get(*id));
        Rejection::MissingResource {
            resource: name.to_owned(),
            nodes: nodes.map(|node| (node.name.clone(), node.schedulability)).collect(),
        }
    }
}
