//! Places services that must share one node.

use std::{cmp::Reverse, collections::BTreeMap};

use fizz_model::{ContainerId, NodeId, Slot};

use super::{
    bindings::BoundData,
    hash::{Score, service_seed, slot_seed},
    node_capacity::PlacementContext,
    node_info::{Disk, Schedulability},
    rejection::Rejection,
    request::{ExistingContainer, PlacementReason},
};

/// Services that must share one node, with the containers that hold their slots.
pub(super) struct Colocation<'s, 'a> {
    context: &'s PlacementContext<'a>,
    /// The containers of each service's slots. In each slot, the one that should stay comes first.
    containers: Vec<Vec<&'a ExistingContainer>>,
    /// The data of the slots that have their own, by the position of the service's request and the slot.
    bound: BTreeMap<(usize, Slot), Vec<BoundData>>,
}

/// The replicas that fit on one node, and those that do not.
#[derive(Default)]
pub(super) struct FittingSlots {
    /// The slots that fit, each with the position of its service's request.
    pub(super) assignments: Vec<(usize, Slot)>,
    /// The slots that do not fit, in the same form, with the reason.
    pub(super) unplaced: Vec<(usize, Slot, Rejection)>,
}

impl<'s, 'a> Colocation<'s, 'a> {
    pub(super) fn new(context: &'s PlacementContext<'a>) -> Self {
        let requests = context.requests.iter().enumerate();
        let requests = requests.filter(|(_, request)| request.rules.has_local_data());
        let slots = requests.flat_map(|(request_index, request)| {
            let slots = request.slots().into_iter();
            slots.map(move |slot| ((request_index, slot), context.bound_data(request, slot)))
        });
        Self {
            context,
            containers: context.requests.iter().map(|request| request.containers()).collect(),
            bound: slots.filter(|(_, data)| !data.is_empty()).collect(),
        }
    }

    /// The position of the chosen node, and the reason.
    pub(super) fn node(&self) -> Option<(usize, PlacementReason)> {
        if let Some(index) = self.target_node() {
            return Some((index, PlacementReason::Requested));
        }
        if let Some(index) = self.kept_node() {
            return Some((index, PlacementReason::Kept));
        }
        self.chosen_node(Disk::HasSpace)
            .or_else(|| Some((self.stranded_node()?, PlacementReason::Stranded)))
            .or_else(|| self.chosen_node(Disk::Full))
    }

    /// The node that has the services, if they may stay there.
    fn kept_node(&self) -> Option<usize> {
        let may_keep = |index| {
            self.schedulability(index).keeps_containers() && !self.should_leave_full_disk(index)
        };
        self.current_node(may_keep, true)
    }

    /// The node that has the services, although they should leave it.
    fn stranded_node(&self) -> Option<usize> {
        let is_draining = |index| self.schedulability(index) == Schedulability::Draining;
        let is_full = |index| {
            self.schedulability(index).keeps_containers() && self.context.disk(index) == Disk::Full
        };
        self.current_node(is_draining, false).or_else(|| self.current_node(is_full, true))
    }

    fn chosen_node(&self, disk: Disk) -> Option<(usize, PlacementReason)> {
        if self.awaits_initial_data_node() {
            return None;
        }
        Some((self.best_node(disk)?, PlacementReason::Chosen))
    }

    fn schedulability(&self, index: usize) -> Schedulability {
        self.context.node_table.entries()[index].node_info.schedulability
    }

    /// Whether a node's disk is full, and neither a container nor a target node keeps any of the services there.
    fn should_leave_full_disk(&self, index: usize) -> bool {
        let id = self.context.node_table.entries()[index].node_info.id;
        self.context.disk(index) == Disk::Full
            && self.context.requests.iter().all(|request| {
                let mut containers = request.containers.iter().filter(|it| it.node == id);
                containers.all(|it| self.context.should_leave_full_disk(request, it, index))
                    && !request.target_nodes.values().any(|node| *node == id)
            })
    }

    /// Whether the volume of any service is to be created on a node that is unreachable now.
    fn awaits_initial_data_node(&self) -> bool {
        self.context.requests.iter().any(|request| {
            let mut nodes = request.target_nodes.values();
            nodes.any(|node| self.context.awaits_initial_data_node(request, *node))
        })
    }

    /// The first target node that can take all services, unless they are there already.
    fn target_node(&self) -> Option<usize> {
        let nodes = self.context.requests.iter().flat_map(|request| request.target_nodes.values());
        let mut indices = nodes.filter_map(|node| self.context.node_table.index(*node));
        let index = indices.find(|index| {
            self.is_eligible(*index) && self.fitting_slots(*index).unplaced.is_empty()
        })?;
        (self.kept_node() != Some(index)).then_some(index)
    }

    /// The node that has most of the slots. Of several such nodes, it is the one with the newest container; if the
    /// services have local data, the one with the oldest. `checks_data`: whether a container that has not been started
    /// yet counts only on a node with the services' volumes and bind-mounted data.
    fn current_node(&self, may_keep: impl Fn(usize) -> bool, checks_data: bool) -> Option<usize> {
        /// The number of slots on a node, and the precedence of its best container.
        type NodeRank = (u32, (u64, Reverse<ContainerId>));
        let has_local_data =
            self.context.requests.iter().any(|request| request.rules.has_local_data());
        let mut ranks: BTreeMap<usize, NodeRank> = BTreeMap::new();
        let mut checked_nodes: BTreeMap<NodeId, Option<usize>> = BTreeMap::new();
        for containers in &self.containers {
            for group in containers.chunk_by(|a, b| a.slot == b.slot) {
                let kept = group.iter().find_map(|container| {
                    let index = *checked_nodes.entry(container.node).or_insert_with(|| {
                        let index = self.context.node_table.index(container.node)?;
                        let is_suitable = self.meets_constraints(index)
                            && self.has_bound_data(index)
                            && !self.lacks_image(index)
                            && !self.lacks_devices(index)
                            && !self.has_external_conflict(index);
                        (may_keep(index) && is_suitable).then_some(index)
                    });
                    let is_counted = !checks_data || container.is_created();
                    index
                        .filter(|index| is_counted || !self.lacks_data(*index))
                        .zip(Some(container))
                });
                let Some((index, container)) = kept else { continue };
                let precedence = (container.precedence(has_local_data), Reverse(container.id));
                let rank = ranks.entry(index).or_insert((0, precedence));
                *rank = (rank.0 + 1, rank.1.max(precedence));
            }
        }
        ranks.into_iter().max_by_key(|(_, rank)| *rank).map(|(index, _)| index)
    }

    /// The node with the highest rendezvous-hash score where all slots fit. If there is none, the node where most slots
    /// fit. Nodes with fewer members of the services' groups come first. Only nodes with such a disk are considered.
    fn best_node(&self, disk: Disk) -> Option<usize> {
        let seed = slot_seed(service_seed(self.context.requests.first()?.service), Slot(0));
        let entries = self.context.node_table.entries();
        let mut nodes: Vec<(Score, usize)> = (0..entries.len())
            .filter(|index| self.is_candidate(*index, disk))
            .map(|index| (Score::new(seed, entries[index].seed, entries[index].weight), index))
            .collect();
        nodes.sort_unstable_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(&b.1)));
        let requests = self.context.requests.iter();
        let members: Vec<NodeId> =
            requests.flat_map(|request| self.context.nodes_of_other_members(request)).collect();
        if !members.is_empty() {
            let table = self.context.node_table;
            nodes.sort_by_cached_key(|(_, index)| {
                table.crowding(entries[*index].node_info.id, &members)
            });
        }
        let mut best: Option<(usize, usize)> = None;
        for (_, index) in nodes {
            let FittingSlots { assignments, unplaced } = self.fitting_slots(index);
            if unplaced.is_empty() {
                return Some(index);
            }
            if best.is_none_or(|(most_slots, _)| most_slots < assignments.len()) {
                best = Some((assignments.len(), index));
            }
        }
        best.filter(|(most_slots, _)| *most_slots != 0).map(|(_, index)| index)
    }

    /// Whether a node meets the rules of all services.
    fn meets_constraints(&self, index: usize) -> bool {
        self.context.requests.iter().all(|request| self.context.meets_constraints(request, index))
    }

    /// Whether a node has too few devices even for one container of a service that does not run there as it is.
    fn lacks_devices(&self, index: usize) -> bool {
        let id = self.context.node_table.entries()[index].node_info.id;
        self.context.requests.iter().any(|request| {
            let runs_on_node = |container: &ExistingContainer| {
                container.node == id && container.is_current && container.is_up()
            };
            request.has_slots()
                && self.context.lacks_devices(request, index)
                && !request.containers.iter().any(runs_on_node)
        })
    }

    /// Whether a node has the data of any slot that has its own, or no slot has any.
    fn has_bound_data(&self, index: usize) -> bool {
        let is_here =
            |data: &Vec<BoundData>| self.context.missing_bound_data(data, index).is_none();
        self.bound.is_empty() || self.bound.values().any(is_here)
    }

    /// A rejection if a slot would not get its own data on a node, or would get that of another slot.
    fn data_rejection(&self, request_index: usize, slot: Slot, index: usize) -> Option<Rejection> {
        match self.bound.get(&(request_index, slot)) {
            Some(data) => self.context.missing_bound_data(data, index),
            None => {
                self.context.directory_conflict(self.context.requests[request_index], index, false)
            }
        }
    }

    fn lacks_data(&self, index: usize) -> bool {
        self.context
            .requests
            .iter()
            .any(|request| self.context.missing_data(request, index).is_some())
    }

    /// Whether the image of a service that must be started on the node is missing there.
    fn lacks_image(&self, index: usize) -> bool {
        let id = self.context.node_table.entries()[index].node_info.id;
        self.context.requests.iter().any(|request| {
            self.context.missing_image_or_files(request, index).is_some()
                && request.has_slots()
                && !request.containers.iter().any(|it| it.node == id && it.is_up_to_date())
        })
    }

    /// Whether a program other than Fizz uses a port or name that one of the services needs, and none of them runs on
    /// the node yet.
    fn has_external_conflict(&self, index: usize) -> bool {
        let id = self.context.node_table.entries()[index].node_info.id;
        let requests = || self.context.requests.iter().filter(|request| request.has_slots());
        requests().any(|request| self.context.has_external_conflict(request, index))
            && !requests().any(|request| {
                request.containers.iter().any(|container| container.node == id && container.is_up())
            })
    }

    /// Whether a node is eligible, and has such a disk.
    pub(super) fn is_candidate(&self, index: usize, disk: Disk) -> bool {
        self.context.disk(index) == disk && self.is_eligible(index)
    }

    /// Whether a node accepts new containers, meets the services' rules, and has their images and data.
    fn is_eligible(&self, index: usize) -> bool {
        let requests = &self.context.requests;
        self.context.is_schedulable(index)
            && self.meets_constraints(index)
            && self.has_bound_data(index)
            && requests.iter().all(|request| self.context.has_image_and_data(request, index))
    }

    /// The slots that fit on a node. Existing containers are placed first.
    pub(super) fn fitting_slots(&self, index: usize) -> FittingSlots {
        let mut fitting = FittingSlots::default();
        let mut capacity = self.context.capacity(index);
        let id = self.context.node_table.entries()[index].node_info.id;
        for (request_index, request) in self.context.requests.iter().enumerate() {
            capacity.count = 0;
            let containers = &self.containers[request_index];
            let slots_with_containers = || {
                request
                    .slots()
                    .into_iter()
                    .map(|slot| (slot, Self::container_of(containers, slot, id)))
            };
            let held_slots = slots_with_containers().filter(|(_, container)| container.is_some());
            for (slot, container) in held_slots
                .chain(slots_with_containers().filter(|(_, container)| container.is_none()))
            {
                let rejection = self.data_rejection(request_index, slot, index);
                match rejection.or_else(|| self.context.rejection(request, &capacity, container)) {
                    None => {
                        capacity.allocate(request, slot);
                        fitting.assignments.push((request_index, slot));
                    }
                    Some(rejection) => fitting.unplaced.push((request_index, slot, rejection)),
                }
            }
        }
        fitting
    }

    /// The container of a slot on a node. `containers` is sorted by slot.
    fn container_of<'c>(
        containers: &[&'c ExistingContainer],
        slot: Slot,
        node: NodeId,
    ) -> Option<&'c ExistingContainer> {
        let first = containers.partition_point(|container| container.slot < slot);
        let of_slot = containers[first..].iter().take_while(|container| container.slot == slot);
        of_slot.copied().find(|container| container.node == node)
    }

    /// The reasons against a node, as they are reported for the service at `request_index`.
    pub(super) fn rejections(&self, index: usize, request_index: usize) -> Vec<Rejection> {
        let requests = self.context.requests.iter().enumerate();
        let constraint_and_availability_rejections = requests.flat_map(|(position, request)| {
            let rejections = self.context.constraint_and_availability_rejections(request, index);
            rejections.into_iter().map(move |rejection| (position, rejection))
        });
        let mut reported: Vec<Rejection> = Vec::new();
        let unplaced = self.fitting_slots(index).unplaced.into_iter();
        let unplaced = unplaced.map(|(position, _, rejection)| (position, rejection));
        for (position, mut rejection) in constraint_and_availability_rejections.chain(unplaced) {
            // An unschedulable node concerns the whole group, not one service.
            if position != request_index && !matches!(rejection, Rejection::Unschedulable(_)) {
                let service = self.context.requests[position].service.service.clone();
                rejection = Rejection::Colocated(service, Box::new(rejection));
            }
            if !reported.contains(&rejection) {
                reported.push(rejection);
            }
        }
        reported
    }
}
