//! The containers of the whole cluster, indexed by service and by name, with their time in the current state. Each node
//! measures that time itself, as wall clocks differ.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::ContainerRecord;
use fizz_model::{
    ContainerId, ContainerName, Millis, MonotonicTime, NodeId, ProjectName, ServiceKey,
    ServiceName, Slot,
};
use fizz_scheduler::{PlacedContainer, ResourceClaim, Usage};

use crate::Placements;

/// A container's node, and its resource claim: the CPU, memory, host ports, name and devices that it reserves there.
/// `None` without a container.
type NodeClaim = Option<(NodeId, Arc<ResourceClaim>)>;

type Records = BTreeMap<ContainerId, Arc<ContainerRecord>>;

/// The containers of the whole cluster.
#[derive(Debug, Default)]
pub(crate) struct ClusterContainers {
    tracked: BTreeMap<ContainerId, TrackedContainer>,
    by_project: BTreeMap<ProjectName, BTreeMap<ServiceName, Records>>,
    by_name: BTreeSet<(ContainerName, ContainerId)>,
    usage: Usage,
    /// The resource claims that containers have made or released since they were last taken.
    changed_claims: Vec<Arc<ResourceClaim>>,
}

#[derive(Debug)]
struct TrackedContainer {
    record: Arc<ContainerRecord>,
    /// When this node first saw it in its current state.
    state_since: MonotonicTime,
    resource_claim: Arc<ResourceClaim>,
}

impl TrackedContainer {
    fn as_placed(&self) -> PlacedContainer<'_> {
        let container = &*self.record;
        PlacedContainer {
            service: &container.service,
            slot: container.slot,
            created: container.created,
            resource_claim: &self.resource_claim,
        }
    }
}

impl ClusterContainers {
    /// Updates a container's record and the resources that it uses on its node. Returns the previous record.
    pub(crate) fn update(
        &mut self,
        id: ContainerId,
        record: Option<(&Arc<ContainerRecord>, Arc<ResourceClaim>)>,
        now: MonotonicTime,
    ) -> Option<Arc<ContainerRecord>> {
        let before = self.tracked.remove(&id);
        let claim_before =
            before.as_ref().map(|tracked| (tracked.record.node, tracked.resource_claim.clone()));
        self.note_claim_change(
            claim_before,
            record.as_ref().map(|(record, resource_claim)| (record.node, resource_claim.clone())),
        );
        if let Some(before) = &before {
            self.usage.remove(before.record.node, before.as_placed());
            if record
                .as_ref()
                .is_none_or(|(container, _)| container.service != before.record.service)
            {
                self.remove_from_service(&before.record);
            }
            if record.as_ref().is_none_or(|(container, _)| container.name != before.record.name) {
                self.by_name.remove(&(before.record.name.clone(), id));
            }
        }
        if let Some((record, resource_claim)) = record {
            let unchanged = before.as_ref().filter(|tracked| tracked.record.state == record.state);
            let state_since = unchanged.map_or(now, |tracked| tracked.state_since);
            let tracked = TrackedContainer { record: record.clone(), state_since, resource_claim };
            self.usage.add(record.node, tracked.as_placed());
            self.tracked.insert(id, tracked);
            self.add_to_service(id, record);
            self.by_name.insert((record.name.clone(), id));
        }
        before.map(|tracked| tracked.record)
    }

    /// Updates the resources that a container uses on its node.
    pub(super) fn set_resource_claim(
        &mut self,
        id: ContainerId,
        resource_claim: Arc<ResourceClaim>,
    ) {
        let Some(tracked) =
            self.tracked.get_mut(&id).filter(|tracked| tracked.resource_claim != resource_claim)
        else {
            return;
        };
        let node = tracked.record.node;
        self.usage.remove(node, tracked.as_placed());
        let before = std::mem::replace(&mut tracked.resource_claim, resource_claim.clone());
        self.usage.add(node, tracked.as_placed());
        self.note_claim_change(Some((node, before)), Some((node, resource_claim)));
    }

    /// Notes that a container's resource claim has changed.
    fn note_claim_change(&mut self, before: NodeClaim, after: NodeClaim) {
        if before != after {
            let claims = [before, after].into_iter().flatten().map(|(_, claim)| claim);
            self.changed_claims.extend(claims.filter(|claim| **claim != ResourceClaim::default()));
        }
    }

    /// The resource claims that containers have made or released since the last call.
    pub(super) fn take_changed_claims(&mut self) -> Vec<Arc<ResourceClaim>> {
        let mut claims = std::mem::take(&mut self.changed_claims);
        // The replicas of a service share one claim.
        claims.sort_unstable_by_key(Arc::as_ptr);
        claims.dedup_by(|one, other| Arc::ptr_eq(one, other));
        claims
    }

    fn add_to_service(&mut self, id: ContainerId, record: &Arc<ContainerRecord>) {
        let key = &record.service;
        let services = self.by_project.entry(key.project.clone()).or_default();
        services.entry(key.service.clone()).or_default().insert(id, Arc::clone(record));
    }

    fn remove_from_service(&mut self, record: &ContainerRecord) {
        let ServiceKey { project, service } = &record.service;
        let Some(services) = self.by_project.get_mut(project) else { return };
        if let Some(records) = services.get_mut(service) {
            records.remove(&record.id);
            if records.is_empty() {
                services.remove(service);
            }
        }
        if services.is_empty() {
            self.by_project.remove(project);
        }
    }

    /// The containers of a project.
    pub(crate) fn of_project<'a>(
        &'a self,
        project: &ProjectName,
    ) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
        let services = self.by_project.get(project).into_iter().flatten();
        services.flat_map(|(_, records)| records.values())
    }

    /// The containers of some services of a project.
    pub(crate) fn of_services<'a>(
        &'a self,
        project: &ProjectName,
        services: &'a BTreeSet<ServiceName>,
    ) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
        let by_service = self.by_project.get(project);
        services
            .iter()
            .filter_map(move |service| by_service?.get(service))
            .flat_map(Records::values)
    }

    /// The number of a project's containers.
    pub(crate) fn count_in(&self, project: &ProjectName) -> usize {
        self.by_project.get(project).map_or(0, |services| services.values().map(Records::len).sum())
    }

    /// The number of a service's containers.
    pub(crate) fn count(&self, project: &ProjectName, service: &ServiceName) -> usize {
        self.by_project
            .get(project)
            .and_then(|services| services.get(service))
            .map_or(0, Records::len)
    }

    /// The containers of a service, including those of `fizz run`.
    pub(crate) fn of_service<'a>(
        &'a self,
        key: &ServiceKey,
    ) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
        let services = self.by_project.get(&key.project);
        services.and_then(|service| service.get(&key.service)).into_iter().flat_map(Records::values)
    }

    /// The containers with a name, on all nodes.
    pub(crate) fn of_name<'a>(
        &'a self,
        name: &ContainerName,
    ) -> impl Iterator<Item = &'a Arc<ContainerRecord>> {
        let [first, last] = [0, u128::MAX].map(|id| (name.clone(), ContainerId(id)));
        self.by_name.range(first..=last).filter_map(|(_, id)| Some(&self.tracked.get(id)?.record))
    }

    /// Whether all created replicas of these services are on the same node, or there are none.
    pub(crate) fn are_on_one_node(&self, project: &ProjectName, services: &[ServiceName]) -> bool {
        let keys: Vec<ServiceKey> = services
            .iter()
            .map(|service| ServiceKey { project: project.clone(), service: service.clone() })
            .collect();
        let created = keys.iter().flat_map(|service| self.of_service(service));
        let created = created
            .filter(|container| container.runtime_id.is_some() && container.one_off.is_none());
        let mut nodes = created.map(|container| container.node);
        let first = nodes.next();
        nodes.all(|node| Some(node) == first)
    }

    /// Whether an assigned replica of a project was not created on its node yet.
    pub(super) fn lacks_replicas(&self, project: &ProjectName, placements: &Placements) -> bool {
        let created = self.of_project(project).filter(|container| container.runtime_id.is_some());
        let created: BTreeSet<(_, Slot, NodeId)> = created
            .map(|container| (&container.service.service, container.slot, container.node))
            .collect();
        placements.all().any(|(service, assignment)| {
            !created.contains(&(service, assignment.slot, assignment.node))
        })
    }

    /// The resources that the containers use, by node.
    pub(crate) fn usage(&self) -> &Usage {
        &self.usage
    }

    /// The projects that have containers.
    pub(crate) fn projects(&self) -> impl Iterator<Item = &ProjectName> {
        self.by_project.keys()
    }

    /// The time since this node first saw a container in its current state.
    pub(crate) fn time_in_state(&self, id: ContainerId, now: MonotonicTime) -> Millis {
        self.tracked.get(&id).map_or(Millis(0), |tracked| now - tracked.state_since)
    }
}
