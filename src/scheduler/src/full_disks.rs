//! A node with a full disk is the last resort: it gets a container only if no other node can take the replica.
//!
//! It is not ruled out, as a container may still fit, and a replica that is tied to the node has no other chance. A
//! replica that needs no new container stays. Target nodes and bindings are followed regardless of disks.

use fizz_model::NodeId;

use super::{
    node_capacity::PlacementContext,
    node_info::{Disk, NodeTable},
    request::{ExistingContainer, PlacementRequest},
};

impl NodeTable {
    /// Whether a node advertises that its disk is full.
    #[must_use]
    #[doc(hidden)]
    pub fn has_full_disk(&self, node: NodeId) -> bool {
        self.index(node).is_some_and(|index| self.entries()[index].disk == Disk::Full)
    }
}

impl<'a> PlacementContext<'a> {
    pub(super) fn disk(&self, index: usize) -> Disk {
        self.node_table.entries()[index].disk
    }

    /// Whether a container does not keep its replica on its node, because the replica needs a new container and the
    /// disk is full. A container that may have written local data keeps it.
    pub(super) fn should_leave_full_disk(
        &self,
        request: &PlacementRequest<'a>,
        container: &ExistingContainer,
        index: usize,
    ) -> bool {
        let may_have_data = container.is_created() && request.rules.has_local_data();
        self.disk(index) == Disk::Full && !container.is_up_to_date() && !may_have_data
    }
}
