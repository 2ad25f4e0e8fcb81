//! The containers that one service has on each node while it is being placed, and what still fits beside them.

use fizz_model::Slot;

use super::{
    node_capacity::{NodeCapacity, PlacementContext, Sharing},
    rejection::Rejection,
    request::{ExistingContainer, PlacementRequest},
};

/// The containers of one service so far. Nodes are identified by their positions in the node table.
pub(super) struct Allocations<'s, 'a> {
    context: &'s PlacementContext<'a>,
    request: &'a PlacementRequest<'a>,
    /// The remaining capacity of the nodes that have any containers. In a large cluster, these are few.
    capacities: Vec<NodeCapacity<'a>>,
    /// For each node, its position in `capacities`.
    positions: Vec<Option<usize>>,
}

impl<'s, 'a> Allocations<'s, 'a> {
    /// No containers on any node, and room for those of this number of slots.
    pub(super) fn new(
        context: &'s PlacementContext<'a>,
        request: &'a PlacementRequest<'a>,
        slots: usize,
    ) -> Self {
        let positions = vec![None; context.node_table.entries().len()];
        let capacities = Vec::with_capacity(slots.min(positions.len()));
        Self { context, request, capacities, positions }
    }

    /// Adds a container to a node.
    pub(super) fn add(&mut self, index: usize, slot: Slot) {
        let position = *self.positions[index].get_or_insert_with(|| {
            self.capacities.push(self.context.capacity(index));
            self.capacities.len() - 1
        });
        self.capacities[position].allocate(self.request, slot);
    }

    /// The number of containers on each node of the node table.
    pub(super) fn counts(&self) -> Vec<u64> {
        let count = |position: usize| self.capacities[position].count.into();
        self.positions.iter().map(|position| position.map_or(0, count)).collect()
    }

    /// Whether a node has any of the containers.
    pub(super) fn has_any(&self, index: usize) -> bool {
        self.positions[index].is_some()
    }

    /// Whether one more container fits on a node. `container` is an existing container on the node, which may stay
    /// where a new one would not fit.
    pub(super) fn fits(&self, index: usize, container: Option<&ExistingContainer>) -> bool {
        self.with_capacity(index, |capacity| self.context.fits(self.request, capacity, container))
    }

    /// Whether a new container fits on a node in a pass.
    pub(super) fn fits_in_pass(&self, index: usize, sharing: Sharing) -> bool {
        self.with_capacity(index, |capacity| {
            self.context.fits_in_pass(self.request, capacity, sharing)
        })
    }

    /// All reasons why a new container does not fit on a node.
    pub(super) fn rejections(&self, index: usize) -> Vec<Rejection> {
        self.with_capacity(index, |capacity| {
            self.context.rejections(self.request, capacity).collect()
        })
    }

    fn with_capacity<T>(&self, index: usize, read: impl FnOnce(&NodeCapacity<'a>) -> T) -> T {
        match self.positions[index] {
            Some(position) => read(&self.capacities[position]),
            None => read(&self.context.capacity(index)),
        }
    }
}
