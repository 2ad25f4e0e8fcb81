//! The resources in use on the nodes: reservations, host ports, container names, and the number of containers of each
//! service.

use std::{collections::BTreeMap, net::IpAddr};

use fizz_model::{ContainerName, NodeId, ServiceKey, Slot, WallTime, spec::Protocol};

use super::devices::DeviceClaim;

/// A fixed host port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    /// The host's address, or `None` for all addresses.
    pub address: Option<IpAddr>,
    /// The port number.
    pub port: u16,
    /// The protocol.
    pub protocol: Protocol,
}

/// The resources that one container reserves on its node or uses exclusively.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceClaim {
    /// Reserved thousandths of a core.
    pub cpus_milli: u64,
    /// Reserved bytes of memory.
    pub memory_bytes: u64,
    /// Fixed host ports.
    pub ports: Vec<HostPort>,
    /// The container name that the service sets (`container_name`).
    pub name: Option<ContainerName>,
    /// Devices such as GPUs, and Compose's `generic_resources`.
    pub devices: DeviceClaim,
}

/// A resource that only one container of a node can have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ExclusiveResource {
    Port(u16, Protocol),
    Name(ContainerName),
}

impl ResourceClaim {
    /// Whether it reserves CPU or memory.
    pub(super) fn has_reservations(&self) -> bool {
        self.cpus_milli != 0 || self.memory_bytes != 0
    }

    /// Whether one container may prevent the other from running on the same node.
    #[must_use]
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let cpus = self.cpus_milli != 0 && other.cpus_milli != 0;
        let memory = self.memory_bytes != 0 && other.memory_bytes != 0;
        let generic = !self.devices.generic.is_empty() && !other.devices.generic.is_empty();
        cpus || memory || generic || self.shares_port_or_name(other)
    }

    /// The exclusive resources, each port with its address.
    fn exclusives(&self) -> impl Iterator<Item = (ExclusiveResource, Option<IpAddr>)> {
        let ports = self
            .ports
            .iter()
            .map(|port| (ExclusiveResource::Port(port.port, port.protocol), port.address));
        ports.chain(self.name.iter().map(|name| (ExclusiveResource::Name(name.clone()), None)))
    }

    /// Whether both need the same host port or container name.
    #[must_use]
    pub fn shares_port_or_name(&self, other: &Self) -> bool {
        let has_same_name = self.name.is_some() && self.name == other.name;
        has_same_name
            || self
                .ports
                .iter()
                .any(|port| other.ports.iter().any(|other_port| port.conflicts_with(other_port)))
    }
}

/// One container on a node.
#[derive(Clone, Copy, Debug)]
pub struct PlacedContainer<'a> {
    /// The container's service.
    pub service: &'a ServiceKey,
    /// The container's slot.
    pub slot: Slot,
    /// When the container was created. Of two containers with the same host port, the older keeps the port.
    pub created: WallTime,
    /// The resources that its service asks for.
    pub resource_claim: &'a ResourceClaim,
}

/// The resources in use on all nodes. The caller adds each container when it is assigned, and removes it with the same
/// arguments when it is gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    nodes: BTreeMap<NodeId, NodeUsage>,
    services: BTreeMap<ServiceKey, BTreeMap<NodeId, ServiceUsage>>,
}

/// The resources in use on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct NodeUsage {
    containers: u32,
    cpus_milli: u64,
    memory_bytes: u64,
    /// The containers that use each exclusive resource, oldest first.
    owners: BTreeMap<ExclusiveResource, Vec<Owner>>,
    /// The claim of each container that has devices or generic resources.
    device_claims: Vec<(ServiceKey, DeviceClaim)>,
}

/// The container that uses a port or a name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    pub(super) created: WallTime,
    pub(super) service: ServiceKey,
    pub(super) slot: Slot,
    address: Option<IpAddr>,
}

/// The resources that a service uses on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceUsage {
    pub(super) containers: u32,
    pub(super) cpus_milli: u64,
    pub(super) memory_bytes: u64,
}

impl Usage {
    /// Adds a container to a node.
    pub fn add(&mut self, node: NodeId, container: PlacedContainer<'_>) {
        let PlacedContainer { service, slot, created, resource_claim } = container;
        let node_usage = self.nodes.entry(node).or_default();
        node_usage.containers += 1;
        node_usage.cpus_milli = node_usage.cpus_milli.saturating_add(resource_claim.cpus_milli);
        node_usage.memory_bytes =
            node_usage.memory_bytes.saturating_add(resource_claim.memory_bytes);
        for (resource, address) in resource_claim.exclusives() {
            let owner = Owner { created, service: service.clone(), slot, address };
            let owners = node_usage.owners.entry(resource).or_default();
            owners.insert(owners.partition_point(|other| *other < owner), owner);
        }
        if !resource_claim.devices.is_empty() {
            node_usage.device_claims.push((service.clone(), resource_claim.devices.clone()));
        }
        let nodes = match self.services.get_mut(service) {
            Some(nodes) => nodes,
            None => self.services.entry(service.clone()).or_default(),
        };
        let service_usage = nodes.entry(node).or_default();
        service_usage.containers += 1;
        service_usage.cpus_milli =
            service_usage.cpus_milli.saturating_add(resource_claim.cpus_milli);
        service_usage.memory_bytes =
            service_usage.memory_bytes.saturating_add(resource_claim.memory_bytes);
    }

    /// Removes a container that was added.
    pub fn remove(&mut self, node: NodeId, container: PlacedContainer<'_>) {
        let PlacedContainer { service, slot, created, resource_claim } = container;
        let Some(nodes) = self.services.get_mut(service) else { return };
        let Some(service_usage) = nodes.get_mut(&node) else { return };
        service_usage.containers -= 1;
        service_usage.cpus_milli =
            service_usage.cpus_milli.saturating_sub(resource_claim.cpus_milli);
        service_usage.memory_bytes =
            service_usage.memory_bytes.saturating_sub(resource_claim.memory_bytes);
        if service_usage.containers == 0 {
            nodes.remove(&node);
        }
        if nodes.is_empty() {
            self.services.remove(service);
        }
        let Some(node_usage) = self.nodes.get_mut(&node) else { return };
        node_usage.containers -= 1;
        node_usage.cpus_milli = node_usage.cpus_milli.saturating_sub(resource_claim.cpus_milli);
        node_usage.memory_bytes =
            node_usage.memory_bytes.saturating_sub(resource_claim.memory_bytes);
        for (resource, address) in resource_claim.exclusives() {
            let owner = Owner { created, service: service.clone(), slot, address };
            let Some(owners) = node_usage.owners.get_mut(&resource) else { continue };
            if let Ok(index) = owners.binary_search(&owner) {
                owners.remove(index);
            }
            if owners.is_empty() {
                node_usage.owners.remove(&resource);
            }
        }
        let is_own = |(key, claim): &(ServiceKey, DeviceClaim)| {
            key == service && *claim == resource_claim.devices
        };
        if let Some(index) = node_usage.device_claims.iter().position(is_own) {
            node_usage.device_claims.remove(index);
        }
        if node_usage.containers == 0 {
            self.nodes.remove(&node);
        }
    }

    /// The thousandths of a core and the bytes of memory that are reserved on a node.
    #[must_use]
    pub fn reserved(&self, node: NodeId) -> (u64, u64) {
        self.nodes.get(&node).map_or((0, 0), |usage| (usage.cpus_milli, usage.memory_bytes))
    }

    /// The claims of a node's containers to devices and generic resources, each with its service.
    pub(super) fn device_claims(&self, node: NodeId) -> &[(ServiceKey, DeviceClaim)] {
        self.nodes.get(&node).map_or(&[], |usage| &usage.device_claims)
    }

    /// What a service uses on each node. `None` if it has no containers.
    pub(super) fn usage_of_service(
        &self,
        service: &ServiceKey,
    ) -> Option<&BTreeMap<NodeId, ServiceUsage>> {
        self.services.get(service)
    }

    /// The oldest container that `is_considered` selects and that uses a port of a node, at an address that overlaps.
    pub(super) fn owner(
        &self,
        node: NodeId,
        port: &HostPort,
        is_considered: impl Fn(&Owner) -> bool,
    ) -> Option<&Owner> {
        let resource = ExclusiveResource::Port(port.port, port.protocol);
        let owners = self.nodes.get(&node)?.owners.get(&resource)?;
        owners
            .iter()
            .find(|owner| addresses_overlap(owner.address, port.address) && is_considered(owner))
    }

    /// The oldest container that `is_considered` selects and that has a name on a node.
    pub(super) fn owner_of_name(
        &self,
        node: NodeId,
        name: &ContainerName,
        is_considered: impl Fn(&Owner) -> bool,
    ) -> Option<&Owner> {
        let owners = self.nodes.get(&node)?.owners.get(&ExclusiveResource::Name(name.clone()))?;
        owners.iter().find(|owner| is_considered(owner))
    }
}

impl HostPort {
    /// Whether two containers on one host cannot both have these ports.
    pub(super) fn conflicts_with(&self, other: &Self) -> bool {
        self.port == other.port
            && self.protocol == other.protocol
            && addresses_overlap(self.address, other.address)
    }
}

/// Whether two addresses of a host overlap. `None` stands for all addresses, an unspecified address for all of its
/// family.
pub fn addresses_overlap(a: Option<IpAddr>, b: Option<IpAddr>) -> bool {
    let (Some(a), Some(b)) = (a, b) else { return true };
    a.is_ipv4() == b.is_ipv4() && (a == b || a.is_unspecified() || b.is_unspecified())
}
