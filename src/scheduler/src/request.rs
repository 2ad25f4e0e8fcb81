//! The scheduler's requests and results.

use std::{cmp::Reverse, collections::BTreeMap, fmt, sync::Arc};

use fizz_model::{ContainerId, NodeId, ServiceKey, ServiceName, Slot, WallTime};

use super::{rejection::Rejection, rules::PlacementRules};

/// The highest [`ExistingContainer::keep_priority`] of a container that does not run.
pub const STOPPED_KEEP_PRIORITY_MAX: u8 = 5;

/// An existing container of a slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExistingContainer {
    /// Its slot.
    pub slot: Slot,
    /// The node that runs it.
    pub node: NodeId,
    /// The container's state as a number, from not created to healthy. Of several containers in one slot, the one with
    /// the highest priority stays. 0: it has not been started yet, so that moving it costs nothing. 1: it exists,
    /// but cannot be started on its node.
    pub keep_priority: u8,
    /// Whether it was created from the current version of its service.
    pub is_current: bool,
    /// When it was created. Of several containers with the same priority, the newest stays: while a node was
    /// unreachable, the other nodes replaced its containers, and its reports may be outdated when it returns. With a
    /// local volume the oldest stays, as the newer ones started without the data.
    pub created: WallTime,
    /// The container's id. Of several containers with the same priority and age, the one with the lowest id stays.
    pub id: ContainerId,
}

/// How many containers a service has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    /// This number of containers, in slots 1 to `n`.
    Slots(u32),
    /// One container on each eligible node, always in slot 1.
    OnePerNode,
}

/// A service whose slots are to be placed.
#[derive(Clone, Copy, Debug)]
pub struct PlacementRequest<'a> {
    /// The service's name.
    pub service: &'a ServiceKey,
    /// The rules that say where it may run.
    pub rules: &'a PlacementRules,
    /// The number of containers.
    pub count: Count,
    /// The slots, in order, if they are not simply numbered from 1: the pending slots of a job, or the runs of a
    /// service with a cron schedule. Ignored for [`Count::OnePerNode`].
    pub slots_to_place: Option<&'a [Slot]>,
    /// The containers that hold the service's slots now, in any order.
    pub containers: &'a [ExistingContainer],
    /// The nodes on which slots are to be placed if possible: after a rebalance, or for new local data.
    pub target_nodes: &'a BTreeMap<Slot, NodeId>,
}

impl ExistingContainer {
    /// Whether the runtime has created the container, so that it may have written data.
    pub(super) fn is_created(&self) -> bool {
        self.keep_priority != 0
    }

    /// Whether the container exists and is up to date, so that it need not be recreated.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.is_current && self.keep_priority > 1
    }

    /// Whether the container runs, even if it was created from an older template.
    pub(super) fn is_up(&self) -> bool {
        self.keep_priority > STOPPED_KEEP_PRIORITY_MAX
    }

    /// The sort key among containers of equal priority: the one with the highest precedence stays.
    pub(super) fn precedence(&self, has_local_data: bool) -> u64 {
        if has_local_data { !self.created.0 } else { self.created.0 }
    }
}

impl PlacementRequest<'_> {
    /// The containers of the slots to place, by slot, in each slot the one that should stay first.
    pub(super) fn containers(&self) -> Vec<&ExistingContainer> {
        let mut containers: Vec<&ExistingContainer> = self.containers.iter().collect();
        containers.retain(|container| self.includes(container.slot));
        let has_local_data = self.rules.has_local_data();
        containers.sort_unstable_by_key(|container| {
            (
                container.slot,
                Reverse((container.keep_priority, container.precedence(has_local_data))),
                container.id,
            )
        });
        containers
    }

    /// The slots to place, in order.
    pub(super) fn slots(&self) -> Vec<Slot> {
        match (self.count, self.slots_to_place) {
            (Count::Slots(_), Some(slots_to_place)) => slots_to_place.to_vec(),
            (Count::Slots(count), None) => (1..=count).map(Slot).collect(),
            (Count::OnePerNode, _) => vec![Slot(1)],
        }
    }

    /// Whether a slot is to be placed.
    pub(super) fn includes(&self, slot: Slot) -> bool {
        match (self.count, self.slots_to_place) {
            (Count::Slots(_), Some(slots_to_place)) => slots_to_place.binary_search(&slot).is_ok(),
            (Count::Slots(count), None) => (1..=count).contains(&slot.0),
            (Count::OnePerNode, _) => slot == Slot(1),
        }
    }

    /// Whether any slot is to be placed.
    pub(super) fn has_slots(&self) -> bool {
        match (self.count, self.slots_to_place) {
            (Count::Slots(_), Some(slots_to_place)) => !slots_to_place.is_empty(),
            (Count::Slots(count), None) => count != 0,
            (Count::OnePerNode, _) => true,
        }
    }
}

/// Services that are placed together.
#[derive(Clone, Debug)]
pub struct PlacementGroup<'a> {
    /// The services, each at most once.
    pub requests: Vec<PlacementRequest<'a>>,
    /// Whether all their containers must be on one node.
    pub colocated: bool,
}

/// The placement of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// The slots that have a node, sorted by service, slot and node.
    pub assignments: Vec<Assignment>,
    /// The slots that no node can take, in the same order.
    pub unplaced: Vec<UnplacedSlot>,
}

/// A slot and its node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Assignment {
    /// The service's name.
    pub service: ServiceName,
    /// The slot.
    pub slot: Slot,
    /// The assigned node.
    pub node: NodeId,
    /// The reason for this node.
    pub reason: PlacementReason,
}

/// Why a slot is assigned to its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PlacementReason {
    /// The slot was on this node already.
    Kept,
    /// A user requested this node.
    Requested,
    /// The node has the highest rendezvous-hash score of all eligible ones.
    Chosen,
    /// The node is draining or its disk is full, but no other node can take the slot.
    Stranded,
}

impl fmt::Display for PlacementReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kept => "it is already there",
            Self::Requested => "it was moved there",
            Self::Chosen => "the node ranks highest among the eligible nodes",
            Self::Stranded => "it should move, but no other node is eligible",
        })
    }
}

/// A slot that no node can take.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnplacedSlot {
    /// The service's name.
    pub service: ServiceName,
    /// The slot.
    pub slot: Slot,
    /// For a service with one container on each node: the node that should run it and cannot.
    pub node: Option<NodeId>,
    /// The first rejection of each node, shared by the slots of one service.
    pub rejections: Arc<Vec<(NodeId, Rejection)>>,
}

impl Placement {
    pub(super) fn sorted(mut self) -> Self {
        self.assignments.sort_unstable();
        self.unplaced
            .sort_by(|a, b| (&a.service, a.slot, a.node).cmp(&(&b.service, b.slot, b.node)));
        self
    }
}
