//! Places a group of services, and explains placements.
//!
//! A *group* is the services of one project that are placed in one call. Some of them may be *colocated*: they must
//! share a node.

use std::sync::Arc;

use fizz_model::{NodeId, ServiceName, Slot};

use super::{
    colocation::Colocation,
    node_capacity::PlacementContext,
    node_info::{Disk, NodeTable, Schedulability},
    rejection::Rejection,
    replicated::ReplicatedPlacement,
    request::{
        Assignment, Count, ExistingContainer, Placement, PlacementGroup, PlacementReason,
        PlacementRequest, UnplacedSlot,
    },
    usage::Usage,
};

/// Places a group of services. The result does not depend on the order of nodes, services and containers.
///
/// `usage` has the resources in use. The caller adds each result before it places the next group, so that two groups do
/// not get the same memory. What the group's own services use does not count.
#[must_use]
pub fn place(group: &PlacementGroup<'_>, node_table: &NodeTable, usage: &Usage) -> Placement {
    let mut placement = Placement::default();
    for context in contexts(group, node_table, usage) {
        PlacedGroup::new(&context).add_to(&mut placement);
    }
    placement.sorted()
}

/// A service's slots on a node, or the reasons against the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeExplanation {
    /// The node's id.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// The service's slots on the node.
    pub slots: Vec<(Slot, PlacementReason)>,
    /// The reasons against one more container on the node. If this is empty and the node has no slots, the node is
    /// suitable, but others have higher rendezvous-hash scores.
    pub rejections: Vec<Rejection>,
}

/// Explains the placement of one service of a group, node by node.
#[must_use]
pub fn explain(
    group: &PlacementGroup<'_>,
    service: &ServiceName,
    node_table: &NodeTable,
    usage: &Usage,
) -> Vec<NodeExplanation> {
    for context in contexts(group, node_table, usage) {
        let request_index =
            context.requests.iter().position(|request| request.service.service == *service);
        if let Some(request_index) = request_index {
            return PlacedGroup::new(&context).explain(request_index);
        }
    }
    Vec::new()
}

/// The placement contexts of a group: one for all services if they are colocated, otherwise one for each service.
pub(super) fn contexts<'a>(
    group: &'a PlacementGroup<'a>,
    node_table: &'a NodeTable,
    usage: &'a Usage,
) -> Vec<PlacementContext<'a>> {
    let mut requests: Vec<&PlacementRequest<'_>> = group.requests.iter().collect();
    requests.sort_unstable_by_key(|request| request.service);
    if group.colocated {
        return vec![PlacementContext::new(requests, true, node_table, usage)];
    }
    requests
        .into_iter()
        .map(|request| {
            PlacementContext::new(vec![request], request.rules.shares_volume(), node_table, usage)
        })
        .collect()
}

/// A group of services after its placement.
struct PlacedGroup<'s, 'a> {
    context: &'s PlacementContext<'a>,
    kind: GroupKind<'s, 'a>,
}

enum GroupKind<'s, 'a> {
    Replicated(&'a PlacementRequest<'a>, ReplicatedPlacement<'s, 'a>),
    /// A global service with the status of each node.
    Global(&'a PlacementRequest<'a>, Vec<GlobalStatus>),
    Colocated(Colocation<'s, 'a>, Option<(usize, PlacementReason)>),
}

/// The status of one node for a global service.
#[derive(Clone, Debug, PartialEq)]
enum GlobalStatus {
    Placed(PlacementReason),
    /// The node should run the service and cannot now.
    Unplaced(Rejection),
    /// The service does not run on the node.
    Excluded,
}

impl<'s, 'a> PlacedGroup<'s, 'a> {
    fn new(context: &'s PlacementContext<'a>) -> Self {
        let kind = match (context.colocated, context.requests.first()) {
            (false, Some(request)) => match request.count {
                Count::Slots(_) => {
                    GroupKind::Replicated(request, ReplicatedPlacement::place(context, request))
                }
                Count::OnePerNode => GroupKind::Global(request, place_global(context, request)),
            },
            (true, _) | (false, None) => {
                let colocation = Colocation::new(context);
                let node = colocation.node();
                GroupKind::Colocated(colocation, node)
            }
        };
        Self { context, kind }
    }

    fn id(&self, index: usize) -> NodeId {
        self.context.node_table.entries()[index].node_info.id
    }

    /// The first rejection of each node.
    fn first_rejections(
        &self,
        rejections: impl Fn(usize) -> Vec<Rejection>,
    ) -> Arc<Vec<(NodeId, Rejection)>> {
        let nodes = 0..self.context.node_table.entries().len();
        let first_rejection = |index| Some((self.id(index), rejections(index).into_iter().next()?));
        Arc::new(nodes.filter_map(first_rejection).collect())
    }

    /// Adds the result to a placement.
    fn add_to(&self, placement: &mut Placement) {
        match &self.kind {
            GroupKind::Replicated(request, replicated) => {
                let mut shared_rejections = None;
                placement.assignments.reserve(replicated.slots.len());
                for (&slot, assignment) in replicated.slots.iter().zip(&replicated.assignments) {
                    let service = request.service.service.clone();
                    match assignment {
                        Some((index, reason)) => {
                            let node = self.id(*index);
                            placement.assignments.push(Assignment {
                                service,
                                slot,
                                node,
                                reason: *reason,
                            });
                        }
                        None => {
                            let rejections = match replicated.bound.get(&slot) {
                                Some(data) => self.first_rejections(|index| {
                                    replicated.bound_rejections(data, index)
                                }),
                                None => Arc::clone(shared_rejections.get_or_insert_with(|| {
                                    self.first_rejections(|index| replicated.rejections(index))
                                })),
                            };
                            placement.unplaced.push(UnplacedSlot {
                                service,
                                slot,
                                node: None,
                                rejections,
                            });
                        }
                    }
                }
            }
            GroupKind::Global(request, nodes) => {
                for (index, status) in nodes.iter().enumerate() {
                    let service = request.service.service.clone();
                    let slot = Slot(1);
                    let node = self.id(index);
                    match status {
                        GlobalStatus::Placed(reason) => {
                            placement.assignments.push(Assignment {
                                service,
                                slot,
                                node,
                                reason: *reason,
                            });
                        }
                        GlobalStatus::Unplaced(rejection) => {
                            let rejections = Arc::new(vec![(node, rejection.clone())]);
                            let node = Some(node);
                            placement.unplaced.push(UnplacedSlot {
                                service,
                                slot,
                                node,
                                rejections,
                            });
                        }
                        GlobalStatus::Excluded => {}
                    }
                }
            }
            GroupKind::Colocated(colocation, node) => {
                self.add_colocated(colocation, *node, placement)
            }
        }
    }

    fn add_colocated(
        &self,
        colocation: &Colocation<'s, 'a>,
        node: Option<(usize, PlacementReason)>,
        placement: &mut Placement,
    ) {
        let name =
            |request_index: usize| self.context.requests[request_index].service.service.clone();
        let Some((index, reason)) = node else {
            for (request_index, request) in self.context.requests.iter().enumerate() {
                let rejections =
                    self.first_rejections(|index| colocation.rejections(index, request_index));
                for slot in request.slots() {
                    let service = name(request_index);
                    let rejections = Arc::clone(&rejections);
                    placement.unplaced.push(UnplacedSlot { service, slot, node: None, rejections });
                }
            }
            return;
        };
        let fitting = colocation.fitting_slots(index);
        let node = self.id(index);
        for (request_index, slot) in fitting.assignments {
            // When the group stays on its node, a slot without a container there counts as newly chosen.
            let is_existing_container =
                |container: &ExistingContainer| container.slot == slot && container.node == node;
            let is_new = reason == PlacementReason::Kept
                && !self.context.requests[request_index]
                    .containers
                    .iter()
                    .any(is_existing_container);
            let reason = if is_new { PlacementReason::Chosen } else { reason };
            placement.assignments.push(Assignment {
                service: name(request_index),
                slot,
                node,
                reason,
            });
        }
        for (request_index, slot, rejection) in fitting.unplaced {
            let rejections = Arc::new(vec![(node, rejection)]);
            placement.unplaced.push(UnplacedSlot {
                service: name(request_index),
                slot,
                node: None,
                rejections,
            });
        }
    }

    /// Explains the placement of one of the services, node by node. `request_index` is its position in the group.
    fn explain(&self, request_index: usize) -> Vec<NodeExplanation> {
        let mut placement = Placement::default();
        self.add_to(&mut placement);
        let nodes = 0..self.context.node_table.entries().len();
        nodes.map(|index| self.explain_node(index, request_index, &placement)).collect()
    }

    fn explain_node(
        &self,
        index: usize,
        request_index: usize,
        placement: &Placement,
    ) -> NodeExplanation {
        let service = &self.context.requests[request_index].service.service;
        let node_info = &self.context.node_table.entries()[index].node_info;
        let assignments = placement
            .assignments
            .iter()
            .filter(|assignment| assignment.node == node_info.id && assignment.service == *service);
        let slots: Vec<(Slot, PlacementReason)> =
            assignments.map(|assignment| (assignment.slot, assignment.reason)).collect();
        let mut rejections = match &self.kind {
            GroupKind::Replicated(_, replicated) => replicated.rejections(index),
            GroupKind::Global(..) if !slots.is_empty() => Vec::new(),
            GroupKind::Global(request, _) => {
                let mut rejections =
                    self.context.constraint_and_availability_rejections(request, index);
                rejections.extend(self.context.rejections(request, &self.context.capacity(index)));
                rejections
            }
            GroupKind::Colocated(..) if !slots.is_empty() => Vec::new(),
            GroupKind::Colocated(colocation, _) => colocation.rejections(index, request_index),
        };
        let has_choice = !matches!(self.kind, GroupKind::Global(..));
        if has_choice && self.context.disk(index) == Disk::Full {
            rejections.push(Rejection::FullDisk);
        }
        NodeExplanation { node: node_info.id, name: node_info.name.clone(), slots, rejections }
    }
}

/// Places a global service: on every schedulable node where it fits, and on other nodes where it runs already. Where
/// its new image is missing, a running container stays as it is.
fn place_global<'a>(
    context: &PlacementContext<'a>,
    request: &'a PlacementRequest<'a>,
) -> Vec<GlobalStatus> {
    let nodes = 0..context.node_table.entries().len();
    nodes.map(|index| global_status(context, request, index)).collect()
}

fn global_status<'a>(
    context: &PlacementContext<'a>,
    request: &'a PlacementRequest<'a>,
    index: usize,
) -> GlobalStatus {
    let node_info = &context.node_table.entries()[index].node_info;
    let keeps_containers = node_info.schedulability.keeps_containers();
    let is_schedulable = node_info.schedulability == Schedulability::Schedulable;
    if !keeps_containers || !context.meets_constraints(request, index) {
        return GlobalStatus::Excluded;
    }
    let capacity = context.capacity(index);
    let missing_image = context.missing_image_or_files(request, index);
    let containers_on_node =
        || request.containers.iter().filter(|container| container.node == node_info.id);
    let mut may_stay = containers_on_node()
        .filter(|container| missing_image.is_none() || container.is_up_to_date());
    if may_stay.any(|container| context.fits(request, &capacity, Some(container))) {
        return GlobalStatus::Placed(PlacementReason::Kept);
    }
    if let Some(missing_image) = missing_image {
        let was_started = containers_on_node().any(|container| container.is_created());
        // A person can provide the files, so the replica is reported as missing.
        let lacks_files = matches!(missing_image, Rejection::MissingFiles { .. });
        return if was_started || (lacks_files && is_schedulable) {
            GlobalStatus::Unplaced(missing_image)
        } else {
            GlobalStatus::Excluded
        };
    }
    match context.rejection(request, &capacity, None) {
        _ if !is_schedulable => GlobalStatus::Excluded,
        None => GlobalStatus::Placed(PlacementReason::Chosen),
        Some(Rejection::Devices(shortage)) if shortage.node_has_too_few() => GlobalStatus::Excluded,
        Some(rejection) => GlobalStatus::Unplaced(rejection),
    }
}
