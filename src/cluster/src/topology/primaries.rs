//! Which replica of a service is its primary. Names, published ports, routes and the status all ask here.

use std::collections::BTreeMap;

use fizz_model::{NodeId, ServiceKey};

use crate::state::{ClusterState, ContainerRecord};

/// The replicas that pass the primary checks of their services.
///
/// Those on unreachable nodes do not count. Nobody updates their records, and they must not keep the name from their
/// successors.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Primaries<'a> {
    passing: BTreeMap<&'a ServiceKey, Vec<&'a ContainerRecord>>,
    unreachable: Vec<&'a ContainerRecord>,
}

impl<'a> Primaries<'a> {
    /// The primaries for a node that reaches these nodes.
    #[must_use]
    pub fn new(state: &'a ClusterState, reaches: impl Fn(NodeId) -> bool) -> Self {
        let mut primaries = Self { passing: BTreeMap::new(), unreachable: vec![] };
        for container in state.containers().filter(|container| container.is_primary()) {
            if reaches(container.node) && !state.has_left(container.node) {
                primaries.passing.entry(&container.service).or_default().push(container);
            } else {
                primaries.unreachable.push(container);
            }
        }
        primaries
    }

    /// The reachable replicas that pass a service's check.
    #[must_use]
    pub fn passing(&self, key: &ServiceKey) -> &[&'a ContainerRecord] {
        self.passing.get(key).map_or(&[], Vec::as_slice)
    }

    /// The primary of a service. There is none if several replicas pass the check, as a write to the wrong one is lost.
    #[must_use]
    pub fn of(&self, key: &ServiceKey) -> Option<&'a ContainerRecord> {
        match self.passing(key) {
            [primary] => Some(primary),
            [] | [_, _, ..] => None,
        }
    }

    /// Whether a container is the primary of its service.
    #[must_use]
    pub fn contains(&self, container: &ContainerRecord) -> bool {
        self.of(&container.service).is_some_and(|primary| primary.id == container.id)
    }

    /// The former primaries on unreachable nodes that have a successor.
    pub fn superseded(&self) -> impl Iterator<Item = &'a ContainerRecord> {
        self.unreachable.iter().copied().filter(|former| self.of(&former.service).is_some())
    }
}
