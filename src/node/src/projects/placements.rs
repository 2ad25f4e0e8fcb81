//! The placements of a project's replicas, as this node computes them: the node of each replica, or why it has none.

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{NodeId, ServiceName};
use fizz_reconcile::{Assignment, Unplaced};
use fizz_scheduler::Rejection;

/// The first reason of each node against a replica.
type Rejections = Arc<Vec<(NodeId, Rejection)>>;

/// The placements of a project's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placements {
    assignments: BTreeMap<ServiceName, Vec<Assignment>>,
    unplaced: BTreeMap<ServiceName, Vec<Unplaced>>,
    rejections: BTreeMap<ServiceName, Rejections>,
}

impl Placements {
    /// A service's assignments, in order.
    #[must_use]
    pub fn assignments(&self, service: &ServiceName) -> &[Assignment] {
        self.assignments.get(service).map_or(&[], Vec::as_slice)
    }

    /// A service's replicas that no node can run, and the reasons.
    #[must_use]
    pub fn unplaced(&self, service: &ServiceName) -> &[Unplaced] {
        self.unplaced.get(service).map_or(&[], Vec::as_slice)
    }

    /// Why the scheduler has found no node for a replica of a service.
    pub(crate) fn rejections(&self, service: &ServiceName) -> &[(NodeId, Rejection)] {
        self.rejections.get(service).map_or(&[], |rejections| rejections.as_slice())
    }

    /// The assignments of all services.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&ServiceName, &Assignment)> {
        self.assignments.iter().flat_map(|(service, assignments)| {
            assignments.iter().map(move |assignment| (service, assignment))
        })
    }

    /// Whether a service's placement was computed.
    pub(crate) fn is_computed(&self, service: &ServiceName) -> bool {
        self.assignments.contains_key(service) || self.unplaced.contains_key(service)
    }

    /// Whether any replica has no node.
    pub(crate) fn has_unplaced(&self) -> bool {
        !self.unplaced.is_empty()
    }

    /// Adds a replica's assignment.
    pub(crate) fn assign(&mut self, service: ServiceName, replica: Assignment) {
        let assignments = self.assignments.entry(service).or_default();
        let index = assignments.partition_point(|assignment| *assignment <= replica);
        assignments.insert(index, replica);
    }

    /// Adds a replica that no node can run.
    pub(crate) fn add_unplaced(&mut self, service: ServiceName, replica: Unplaced) {
        self.unplaced.entry(service).or_default().push(replica);
    }

    /// Sets why the scheduler has found no node for a replica of a service.
    pub(crate) fn set_rejections(&mut self, service: ServiceName, rejections: Rejections) {
        self.rejections.insert(service, rejections);
    }

    /// Removes and returns the placements of these services.
    pub(crate) fn remove(&mut self, services: &[ServiceName]) -> Self {
        let mut removed = Self::default();
        for service in services {
            removed.assignments.extend(self.assignments.remove_entry(service));
            removed.unplaced.extend(self.unplaced.remove_entry(service));
            removed.rejections.extend(self.rejections.remove_entry(service));
        }
        removed
    }

    /// Whether these services have the same placements as in `other`.
    pub(crate) fn is_same_for(&self, other: &Self, services: &[ServiceName]) -> bool {
        services.iter().all(|service| {
            self.assignments.get(service) == other.assignments.get(service)
                && self.unplaced.get(service) == other.unplaced.get(service)
        })
    }
}
