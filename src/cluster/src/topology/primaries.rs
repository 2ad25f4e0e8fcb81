//! Which replica of a service is its primary. Names, published ports, routes and the status all ask here.

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{NodeId, ProjectName, ServiceKey, spec::ProjectSpec};

use crate::state::{ClusterState, ContainerRecord};

type Projects = BTreeMap<ProjectName, Arc<ProjectSpec>>;

/// The replicas that pass the primary checks of their services. The services of a group have one primary together.
///
/// One on an unreachable node counts only until it has a successor, as nobody updates its record. Until then it may
/// well be working, for example while its node's daemon restarts.
#[derive(Clone, Debug)]
pub struct Primaries<'a> {
    projects: &'a Projects,
    passing: BTreeMap<(&'a ProjectName, &'a str), Vec<&'a ContainerRecord>>,
    unreachable: Vec<&'a ContainerRecord>,
}

impl<'a> Primaries<'a> {
    /// The primaries for a node that reaches these nodes.
    #[must_use]
    pub fn new(
        state: &'a ClusterState,
        projects: &'a Projects,
        reaches: impl Fn(NodeId) -> bool,
    ) -> Self {
        let mut primaries = Self { projects, passing: BTreeMap::new(), unreachable: vec![] };
        for container in state.passing_containers() {
            if reaches(container.node) && !state.has_left(container.node) {
                let scope = primaries.scope_of(&container.service);
                primaries.passing.entry(scope).or_default().push(container);
            } else {
                primaries.unreachable.push(container);
            }
        }
        primaries
    }

    /// The project of a service, and the name of its group or else its own.
    #[must_use]
    pub fn scope_of(&self, key: &'a ServiceKey) -> (&'a ProjectName, &'a str) {
        let spec = self.projects.get(&key.project).and_then(|it| it.services.get(&key.service));
        let group = spec.and_then(|spec| spec.x_fizz.group.as_ref());
        (&key.project, group.map_or(key.service.as_str(), |group| group.as_str()))
    }

    /// The reachable replicas that pass the check of a service or its group.
    #[must_use]
    pub fn passing(&self, key: &'a ServiceKey) -> &[&'a ContainerRecord] {
        self.passing.get(&self.scope_of(key)).map_or(&[], Vec::as_slice)
    }

    /// The primary for a service. There is none if several replicas pass the check, as a write to the wrong one is lost.
    fn of(&self, key: &'a ServiceKey) -> Option<&'a ContainerRecord> {
        match self.passing(key) {
            [primary] => Some(primary),
            [] => {
                let is_peer =
                    |it: &&ContainerRecord| self.scope_of(&it.service) == self.scope_of(key);
                let mut peers = self.unreachable.iter().copied().filter(is_peer);
                let first = peers.next();
                if peers.next().is_some() { None } else { first }
            }
            [_, _, ..] => None,
        }
    }

    /// Whether a container is the primary.
    #[must_use]
    pub fn contains(&self, container: &'a ContainerRecord) -> bool {
        self.of(&container.service).is_some_and(|primary| primary.id == container.id)
    }

    /// The former primaries on unreachable nodes that have a successor.
    pub fn superseded(&self) -> impl Iterator<Item = &'a ContainerRecord> {
        self.unreachable.iter().copied().filter(|former| self.passing(&former.service).len() == 1)
    }

    /// Whether two containers are replicas of the same service or group.
    #[must_use]
    pub fn are_peers(&self, one: &'a ContainerRecord, other: &'a ContainerRecord) -> bool {
        self.scope_of(&one.service) == self.scope_of(&other.service)
            && one.one_off.is_none()
            && other.one_off.is_none()
    }
}
