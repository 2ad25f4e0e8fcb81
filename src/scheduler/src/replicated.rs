//! Spreads a replicated service over the nodes. Replicas that have a node stay there. The others go to the nodes with
//! the highest rendezvous-hash scores that are below their *quota*, the number of replicas that they would get if all
//! were placed from scratch.
//!
//! `node_loads` counts the containers of each node and chooses the node of the next slot.

use std::collections::BTreeMap;

use fizz_model::{NodeId, Slot};

use super::{
    allocations::Allocations,
    bindings::BoundData,
    hash::{service_seed, slot_seed},
    node_capacity::{PlacementContext, Sharing},
    node_info::{Disk, Schedulability},
    node_loads::NodeLoads,
    rejection::Rejection,
    request::{ExistingContainer, PlacementReason, PlacementRequest},
};

/// The placement of a replicated service.
pub(super) struct ReplicatedPlacement<'s, 'a> {
    context: &'s PlacementContext<'a>,
    request: &'a PlacementRequest<'a>,
    allocations: Allocations<'s, 'a>,
    /// The service's slots, in order.
    pub(super) slots: Vec<Slot>,
    /// For each slot in `slots`, the position of its node and the reason.
    pub(super) assignments: Vec<Option<(usize, PlacementReason)>>,
    /// The slots that wait for the target node.
    waiting: Vec<Slot>,
    /// The slots that have data of their own. They get the node with that data, or none.
    pub(super) bound: BTreeMap<Slot, Vec<BoundData>>,
}

impl<'s, 'a> ReplicatedPlacement<'s, 'a> {
    /// Places a service's slots.
    pub(super) fn place(
        context: &'s PlacementContext<'a>,
        request: &'a PlacementRequest<'a>,
    ) -> Self {
        let slots = request.slots();
        let allocations = Allocations::new(context, request, slots.len());
        let assignments = vec![None; slots.len()];
        let waiting = Vec::new();
        let bound = BTreeMap::new();
        let mut placement =
            Self { context, request, allocations, slots, assignments, waiting, bound };
        let mut containers = request.containers();
        if request.rules.has_local_data() {
            placement.place_bound_slots(&containers);
            containers.retain(|container| !placement.bound.contains_key(&container.slot));
        }
        let slot_groups = || containers.chunk_by(|a, b| a.slot == b.slot);
        for group in
            slot_groups().filter(|group| !request.target_nodes.contains_key(&group[0].slot))
        {
            placement.keep_slot_that_can_run(group);
        }
        for (slot, node) in
            request.target_nodes.iter().filter(|requested| request.includes(*requested.0))
        {
            if placement.bound.contains_key(slot) {
                continue;
            }
            let group = slot_groups().find(|group| group[0].slot == *slot).unwrap_or_default();
            placement.apply_target_node(*slot, *node, group);
        }
        if placement.assignments.contains(&None) {
            placement.place_remaining(Disk::HasSpace);
            for group in slot_groups() {
                placement.keep_on_draining_nodes(group);
                placement.keep_on_full_disks(group);
            }
            if context.node_table.entries().iter().any(|node| node.disk == Disk::Full) {
                placement.place_remaining(Disk::Full);
            }
        }
        placement
    }

    /// Places the slots that have data of their own on the nodes with that data. Existing containers come first, as a
    /// node may be too small for all.
    fn place_bound_slots(&mut self, containers: &[&ExistingContainer]) {
        let slots =
            self.slots.iter().map(|slot| (*slot, self.context.bound_data(self.request, *slot)));
        let bound: BTreeMap<_, _> = slots.filter(|(_, data)| !data.is_empty()).collect();
        let has_data =
            |data: &[BoundData], node: NodeId| data.iter().all(|data| data.nodes.contains(&node));
        for group in containers.chunk_by(|a, b| a.slot == b.slot) {
            let Some(data) = bound.get(&group[0].slot) else { continue };
            let mut group = group.to_vec();
            group.retain(|container| has_data(data, container.node));
            if !group.is_empty() {
                self.keep_placed_slot(&group);
                self.keep_on_draining_nodes(&group);
            }
        }
        for (slot, data) in &bound {
            let node =
                data.iter().flat_map(|data| data.nodes.first()).find(|node| has_data(data, **node));
            if let Some(index) = node.and_then(|node| self.context.node_table.index(*node))
                && self.is_unplaced(*slot)
                && self.is_eligible(index)
                && self.allocations.fits(index, None)
            {
                self.assign(*slot, index, PlacementReason::Chosen);
            }
        }
        self.bound = bound;
    }

    /// Whether a node can take a slot that has neither data nor a target node.
    fn takes_new_slot(&self, index: usize, sharing: Sharing) -> bool {
        self.allocations.fits_in_pass(index, sharing) && self.directory_conflict(index).is_none()
    }

    fn directory_conflict(&self, index: usize) -> Option<Rejection> {
        self.context.directory_conflict(self.request, index, self.allocations.has_any(index))
    }

    fn is_unplaced(&self, slot: Slot) -> bool {
        self.slots.binary_search(&slot).is_ok_and(|position| self.assignments[position].is_none())
    }

    fn assign(&mut self, slot: Slot, index: usize, reason: PlacementReason) {
        let Ok(position) = self.slots.binary_search(&slot) else { return };
        self.assignments[position] = Some((index, reason));
        self.allocations.add(index, slot);
    }

    /// Keeps a slot on the node of the first container that may stay.
    fn keep_placed_slot(&mut self, containers: &[&ExistingContainer]) {
        self.keep_first(containers, PlacementReason::Kept, Self::may_stay);
    }

    /// The same, unless the slot needs a new container there and the disk is full.
    fn keep_slot_that_can_run(&mut self, containers: &[&ExistingContainer]) {
        self.keep_first(containers, PlacementReason::Kept, |this, container, index| {
            !this.context.should_leave_full_disk(this.request, container, index)
                && this.may_stay(container, index)
        });
    }

    /// Keeps a slot on its node with a full disk if no other node can take it.
    fn keep_on_full_disks(&mut self, containers: &[&ExistingContainer]) {
        if self.is_unplaced(containers[0].slot) {
            self.keep_first(containers, PlacementReason::Stranded, |this, container, index| {
                this.context.disk(index) == Disk::Full && this.may_stay(container, index)
            });
        }
    }

    /// Assigns a slot to the node of the first of its containers that `is_kept` there.
    fn keep_first(
        &mut self,
        containers: &[&ExistingContainer],
        reason: PlacementReason,
        is_kept: impl Fn(&Self, &ExistingContainer, usize) -> bool,
    ) {
        let kept = containers.iter().find_map(|container| {
            let index = self.context.node_table.index(container.node)?;
            is_kept(self, container, index).then_some((container.slot, index))
        });
        if let Some((slot, index)) = kept {
            self.assign(slot, index, reason);
        }
    }

    fn may_stay(&self, container: &ExistingContainer, index: usize) -> bool {
        self.context.node_table.entries()[index].node_info.schedulability.keeps_containers()
            && self.context.meets_constraints(self.request, index)
            && !self.lacks_volume(container, index)
            && !self.lacks_image(container, index)
            && self.allocations.fits(index, Some(container))
    }

    /// Whether the container has not been started yet and the service's volume is on another node. This applies only to
    /// a service with one replica: if there are several, each creates its own volume.
    fn lacks_volume(&self, container: &ExistingContainer, index: usize) -> bool {
        !container.is_created()
            && self.assignments.len() == 1
            && self.context.missing_data(self.request, index).is_some()
    }

    /// Whether the container must be created, and the node lacks its image or the files that it reads.
    fn lacks_image(&self, container: &ExistingContainer, index: usize) -> bool {
        !container.is_up_to_date()
            && self.context.missing_image_or_files(self.request, index).is_some()
    }

    /// Whether a node accepts new containers, meets the service's rules, and has its image and data.
    fn is_eligible(&self, index: usize) -> bool {
        self.context.is_schedulable(index)
            && self.context.meets_constraints(self.request, index)
            && self.context.has_image_and_data(self.request, index)
    }

    /// Moves a slot to the target node if it fits there. Otherwise the slot stays. A slot without a node waits if
    /// its volume is to be created on a node that is unreachable now.
    fn apply_target_node(&mut self, slot: Slot, node: NodeId, containers: &[&ExistingContainer]) {
        let containers_on_node: Vec<&ExistingContainer> =
            containers.iter().copied().filter(|container| container.node == node).collect();
        self.keep_placed_slot(&containers_on_node);
        if !self.is_unplaced(slot) {
            return;
        }
        match self.context.node_table.index(node) {
            Some(index) if self.is_eligible(index) && self.allocations.fits(index, None) => {
                self.assign(slot, index, PlacementReason::Requested);
            }
            Some(_) | None => self.keep_placed_slot(containers),
        }
        if self.is_unplaced(slot) && self.context.awaits_initial_data_node(self.request, node) {
            self.waiting.push(slot);
        }
    }

    /// Places the slots that have no node yet on the nodes with such a disk.
    fn place_remaining(&mut self, disk: Disk) {
        let assignments = self.slots.iter().zip(&self.assignments);
        let remaining: Vec<Slot> = assignments
            .filter(|assignment| assignment.1.is_none())
            .map(|assignment| *assignment.0)
            .filter(|slot| !self.waiting.contains(slot) && !self.bound.contains_key(slot))
            .collect();
        if remaining.is_empty() {
            return;
        }
        let mut loads = self.node_loads(disk);
        let quotas = self.quotas(&loads);
        let service_seed = service_seed(self.request.service);
        let mut remaining = remaining.into_iter().peekable();
        for sharing in self.context.passes(self.request) {
            loads.set_available(|index| self.takes_new_slot(index, *sharing));
            while let Some(slot) = remaining.peek().copied() {
                let seed = slot_seed(service_seed, slot);
                let best = if self.request.rules.group_services.is_empty() {
                    loads
                        .best_node_below_quota(seed, &quotas)
                        .or_else(|| loads.best_node(&loads.scores(seed)))
                } else {
                    self.best_node_for_member(&loads, seed)
                };
                let Some(best) = best else { break };
                let index = loads.nodes[best].index;
                self.assign(slot, index, PlacementReason::Chosen);
                loads.add_container(best);
                remaining.next();
                if !self.takes_new_slot(index, *sharing) {
                    loads.set_full(best);
                }
            }
        }
    }

    /// The position in `loads` of the best node among those with the fewest other members of the service's group.
    fn best_node_for_member(&self, loads: &NodeLoads, seed: u64) -> Option<usize> {
        let table = self.context.node_table;
        let id = |index: usize| table.entries()[index].node_info.id;
        let mut others = self.context.nodes_of_other_members(self.request);
        others.extend(self.assignments.iter().flatten().map(|(index, _)| id(*index)));
        loads.best_node_by(&loads.scores(seed), |index| table.crowding(id(index), &others))
    }

    /// Keeps a slot on its draining node if no other node can take it.
    fn keep_on_draining_nodes(&mut self, containers: &[&ExistingContainer]) {
        if !self.is_unplaced(containers[0].slot) {
            return;
        }
        let kept = containers.iter().find_map(|container| {
            let index = self.context.node_table.index(container.node)?;
            let is_draining = self.context.node_table.entries()[index].node_info.schedulability
                == Schedulability::Draining;
            let may_stay = is_draining
                && self.context.meets_constraints(self.request, index)
                && self.allocations.fits(index, Some(container));
            may_stay.then_some((container.slot, index))
        });
        if let Some((slot, index)) = kept {
            self.assign(slot, index, PlacementReason::Stranded);
        }
    }

    /// The reasons against one more container on a node.
    pub(super) fn rejections(&self, index: usize) -> Vec<Rejection> {
        let mut rejections = self.node_rejections(index);
        rejections.extend(self.directory_conflict(index));
        rejections
    }

    /// The reasons against a node for a slot that has this data.
    pub(super) fn bound_rejections(&self, data: &[BoundData], index: usize) -> Vec<Rejection> {
        let missing = self.context.missing_bound_data(data, index);
        missing.map_or_else(|| self.node_rejections(index), |missing| vec![missing])
    }

    fn node_rejections(&self, index: usize) -> Vec<Rejection> {
        let mut rejections =
            self.context.constraint_and_availability_rejections(self.request, index);
        rejections.extend(self.allocations.rejections(index));
        rejections
    }

    /// The quota of each eligible node: the number of containers that it would get if all slots were placed from
    /// scratch. It does not depend on the slots that are placed already, so that all nodes place the remaining slots
    /// alike.
    fn quotas(&self, current_loads: &NodeLoads) -> Vec<u64> {
        let mut loads = current_loads.emptied();
        let mut allocations = Allocations::new(self.context, self.request, self.slots.len());
        let scores = loads.scores(service_seed(self.request.service));
        // Containers on nodes that are not eligible stay where they are.
        let assigned = self.assignments.iter().flatten();
        let mut slot = assigned.filter(|(index, _)| loads.position(*index).is_none()).count();
        for sharing in self.context.passes(self.request) {
            loads.set_available(|index| allocations.fits_in_pass(index, *sharing));
            while slot < self.assignments.len() {
                let Some(best) = loads.best_node(&scores) else { break };
                let index = loads.nodes[best].index;
                loads.add_container(best);
                allocations.add(index, Slot(u32::try_from(slot).unwrap_or(u32::MAX)));
                slot += 1;
                if !allocations.fits_in_pass(index, *sharing) {
                    loads.set_full(best);
                }
            }
        }
        loads.counts()
    }

    /// The number of the service's containers on each eligible node with such a disk, and for each label value.
    pub(super) fn node_loads(&self, disk: Disk) -> NodeLoads {
        let counts = self.allocations.counts();
        let eligible: Vec<usize> = (0..counts.len())
            .filter(|node| self.context.disk(*node) == disk && self.is_eligible(*node))
            .collect();
        NodeLoads::new(self.context, self.request, &eligible, &counts)
    }
}
