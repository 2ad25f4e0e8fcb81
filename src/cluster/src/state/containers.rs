//! Reads the containers and their addresses from the state.

use std::{net::Ipv4Addr, sync::Arc};

use fizz_model::{ContainerId, NodeId, ProjectName, ServiceKey};
use rpds::RedBlackTreeSetSync;

use super::{ClusterState, ContainerRecord, Dot, IpAllocation};

const FIRST_ID: ContainerId = ContainerId(0);

/// The entries of an index that have this key.
fn ids_with<K: Ord + Clone>(
    index: &RedBlackTreeSetSync<(K, ContainerId)>,
    key: K,
) -> impl Iterator<Item = ContainerId> {
    let range = (key.clone(), FIRST_ID)..=(key, ContainerId(u128::MAX));
    index.range(range).map(|(_, id)| *id)
}

impl ClusterState {
    /// The records of all containers.
    pub fn containers(&self) -> impl Iterator<Item = &Arc<ContainerRecord>> {
        self.container_set().iter().map(|(_, record)| record)
    }

    /// The record of a container.
    #[must_use]
    pub fn container(&self, id: ContainerId) -> Option<&Arc<ContainerRecord>> {
        self.container_set().get(&id)
    }

    /// The write of a container's record.
    #[must_use]
    pub fn container_write(&self, id: ContainerId) -> Option<Dot> {
        self.container_set().dot(&id)
    }

    /// Whether an address is allocated to a container.
    #[must_use]
    pub fn is_allocated(&self, allocation: &IpAllocation) -> bool {
        self.ip_allocation_set().get(allocation).is_some()
    }

    /// The allocated addresses from this one on, sorted.
    pub fn ip_allocations_from(&self, first: Ipv4Addr) -> impl Iterator<Item = IpAllocation> + '_ {
        let first = IpAllocation::new(first, FIRST_ID);
        self.ip_allocation_set().from(first).map(|(allocation, _)| *allocation)
    }

    /// All allocated addresses.
    pub fn ip_allocations(&self) -> impl Iterator<Item = IpAllocation> + '_ {
        self.ip_allocation_set().iter().map(|(allocation, _)| *allocation)
    }

    /// The containers of a node, sorted by id.
    pub fn containers_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<ContainerRecord>> {
        ids_with(&self.index.by_node, node).filter_map(|id| self.container(id))
    }

    /// The containers of a service, including those of `fizz run`, sorted by id.
    pub fn containers_of<'a>(
        &'a self,
        service: &ServiceKey,
    ) -> impl Iterator<Item = &'a Arc<ContainerRecord>> + use<'a> {
        ids_with(&self.index.by_service, service.clone()).filter_map(|id| self.container(id))
    }

    /// The containers of a project, sorted by service and id.
    pub fn containers_in<'a>(
        &'a self,
        project: &ProjectName,
    ) -> impl Iterator<Item = &'a Arc<ContainerRecord>> + use<'a> {
        let project = project.clone();
        let first = (ServiceKey::lower_bound(project.clone()), FIRST_ID);
        let entries = self.index.by_service.range(first..);
        let entries = entries.take_while(move |(service, _)| service.project == project);
        entries.filter_map(|(_, id)| self.container(*id))
    }

    /// The nodes that have containers, whether they are members or not.
    #[doc(hidden)]
    pub fn nodes_with_containers(&self) -> impl Iterator<Item = NodeId> {
        let index = &self.index.by_node;
        std::iter::successors(index.first().map(|(node, _)| *node), |node| {
            let next = NodeId(node.0.checked_add(1)?);
            index.range((next, FIRST_ID)..).next().map(|(node, _)| *node)
        })
    }

    /// The containers whose records list a network.
    pub(crate) fn ids_on_network<'a>(
        &'a self,
        network: &str,
    ) -> impl Iterator<Item = ContainerId> + use<'a> {
        ids_with(&self.index.by_network, network.to_owned())
    }

    /// The containers with published ports.
    pub(crate) fn ids_with_ports(&self) -> impl Iterator<Item = ContainerId> {
        self.index.publishers.iter().copied()
    }

    /// The containers that run and pass their primary check.
    pub(crate) fn passing_containers(&self) -> impl Iterator<Item = &Arc<ContainerRecord>> {
        self.index.primaries.iter().filter_map(|id| self.container(*id))
    }

    /// The IPv4 addresses that are allocated to a container, sorted. It has two while it moves to another block.
    pub fn addresses_of(&self, id: ContainerId) -> impl Iterator<Item = Ipv4Addr> {
        let range = (id, Ipv4Addr::UNSPECIFIED)..=(id, Ipv4Addr::BROADCAST);
        self.index.addresses.range(range).map(|(_, address)| *address)
    }
}
