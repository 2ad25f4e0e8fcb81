//! One node's view of the topology, derived from the replicated state: its part of the mesh, network isolation,
//! published ports and DNS zone.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

use fizz_model::{
    ContainerId, NodeId, ProjectName, ServiceKey,
    spec::{
        ContainerSpec, NetworkMode, NetworkSpec, ProjectSpec, Protocol, ServiceSpec,
        swarm_service_name,
    },
};
use ipnet::IpNet;

use super::{
    AddressLayout, Primaries,
    addresses::{RESOLVER, gateway},
    members::member,
    mesh::{Mesh, assign_blocks},
    mesh_node::MeshNode,
    zone::{AddressOrder, Addresses, Host, NetworkName, Replica, Service, ServicePort, ZoneInputs},
};
use crate::state::{ClusterState, ContainerRecord, IpAllocation, NodeRecord, ServiceRecord};

/// The topology from the point of view of one node.
#[derive(Clone, Debug)]
pub struct TopologyView<'a> {
    plan: AddressLayout,
    me: NodeId,
    state: &'a ClusterState,
    projects: &'a BTreeMap<ProjectName, Arc<ProjectSpec>>,
    unreachable: &'a BTreeSet<NodeId>,
    mesh: Mesh,
    addresses: BTreeMap<ContainerId, Ipv4Addr>,
    static_addresses: BTreeMap<NetworkName, BTreeMap<IpAddr, Ipv4Addr>>,
    gateways: BTreeMap<NodeId, BTreeSet<Ipv4Addr>>,
    /// The networks without IPv6.
    ipv4_only_networks: BTreeSet<NetworkName>,
}

/// The network isolation of this node's containers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Isolation {
    /// All containers, on any node, of each network that a container of this node is on.
    pub networks: BTreeMap<NetworkName, BTreeSet<Ipv4Addr>>,
    /// This node's containers, each with the networks that may connect to it: its own, and those on which it is imported.
    pub local_containers: BTreeMap<Ipv4Addr, BTreeSet<NetworkName>>,
    /// The local containers that may connect to nothing outside of their networks, as all these are internal.
    pub internal_only: BTreeSet<Ipv4Addr>,
    /// The local containers without an IPv6 address, as none of their networks has IPv6.
    pub ipv4_only: BTreeSet<Ipv4Addr>,
    /// The static addresses from Compose files, by network, each with the overlay address of its container.
    pub static_addresses: BTreeMap<NetworkName, BTreeMap<IpAddr, Ipv4Addr>>,
    /// The gateways of all nodes, which are the nodes' own addresses towards containers.
    pub gateways: BTreeSet<Ipv4Addr>,
    /// The addresses of the nodes in the mesh.
    pub node_addresses: BTreeSet<Ipv6Addr>,
    /// The sources and destinations of connections from this node's containers on the runtime's networks into the mesh.
    pub bridged_connections: BTreeSet<(Ipv4Addr, Ipv4Addr)>,
}

/// The precedence of a container among several with the same static address. The greatest gets it.
type AddressPrecedence = (bool, bool, bool, Reverse<ContainerId>);

/// The nodes with their data for the mesh.
#[must_use]
pub fn mesh_nodes(state: &ClusterState) -> Vec<MeshNode> {
    let current_nodes = state.nodes().iter().filter(|(id, _)| !state.has_left(**id));
    current_nodes.map(|(id, node)| mesh_node(*id, node)).collect()
}

fn mesh_node(id: NodeId, node: &NodeRecord) -> MeshNode {
    let Some(mesh) = &node.mesh else { return MeshNode::new(id) };
    MeshNode {
        id,
        key: Some(mesh.key),
        endpoints: mesh.endpoints.clone(),
        observed_endpoints: mesh.observed_endpoints.clone(),
        peers_without_direct_path: mesh.peers_without_direct_path.clone(),
        claims: mesh.claims.clone(),
    }
}

/// Whether a node is behind a NAT: others see it at another endpoint than it announces.
#[must_use]
pub fn is_behind_nat(state: &ClusterState, node: NodeId) -> bool {
    let mut observed_endpoints =
        state.nodes().iter().filter_map(|(_, node)| Some(&node.mesh.as_ref()?.observed_endpoints));
    observed_endpoints.any(|observed_endpoints| observed_endpoints.contains_key(&node))
}

impl<'a> TopologyView<'a> {
    /// The topology as node `me` sees it. `projects`: the specs of the deployments. `unreachable`: the nodes that `me`
    /// does not reach.
    #[must_use]
    pub fn new(
        plan: AddressLayout,
        me: NodeId,
        state: &'a ClusterState,
        projects: &'a BTreeMap<ProjectName, Arc<ProjectSpec>>,
        unreachable: &'a BTreeSet<NodeId>,
    ) -> Self {
        let nodes = mesh_nodes(state);
        let blocks = assign_blocks(&plan, &nodes);
        let addresses = state.ip_allocations().filter_map(|ip_allocation| {
            let address = ip_allocation.v4()?;
            let record = state.container(ip_allocation.container)?;
            // An address outside its node's blocks is about to be released.
            let mut node_blocks = blocks.of_node(record.node);
            node_blocks
                .any(|block| block.contains(&address))
                .then_some((ip_allocation.container, address))
        });
        let gateways = |node: &MeshNode| {
            // If several nodes have claimed a block, only the one that keeps it has a gateway in it.
            let node_gateways = blocks.of_node(node.id).map(gateway);
            (node.id, node_gateways.collect::<BTreeSet<_>>())
        };
        let gateways = nodes.iter().map(gateways).collect();
        let mut view = Self {
            plan,
            me,
            state,
            projects,
            unreachable,
            mesh: Mesh::for_node(&plan, me, &nodes, unreachable),
            addresses: addresses.collect(),
            static_addresses: BTreeMap::new(),
            gateways,
            ipv4_only_networks: networks_where(projects, |network| {
                network.enable_ipv6 == Some(false)
            }),
        };
        view.static_addresses = view.resolve_static_addresses();
        view
    }

    /// The static addresses on all networks. Several containers may have the same one in their definition, for example while
    /// one replaces the other. Then the one with the highest precedence gets it.
    fn resolve_static_addresses(&self) -> BTreeMap<NetworkName, BTreeMap<IpAddr, Ipv4Addr>> {
        let mut holders: BTreeMap<(NetworkName, IpAddr), (AddressPrecedence, Ipv4Addr)> =
            BTreeMap::new();
        for (id, address) in &self.addresses {
            let Some(record) = self.state.container(*id) else { continue };
            let Some(project) = self.projects.get(&record.service.project) else { continue };
            let Some(service) = project.services.get(&record.service.service) else { continue };
            let NetworkMode::Networks(attachments) = &service.container.network else { continue };
            for (key, attachment) in attachments {
                let Some(network) = project.networks.get(key) else { continue };
                let name = NetworkName(network.name.as_str().into());
                let precedence = self.address_precedence(*id, record);
                for static_address in [attachment.ipv4, attachment.ipv6].into_iter().flatten() {
                    let holder = holders
                        .entry((name.clone(), static_address))
                        .or_insert((precedence, *address));
                    *holder = (*holder).max((precedence, *address));
                }
            }
        }
        let mut static_addresses: BTreeMap<NetworkName, BTreeMap<IpAddr, Ipv4Addr>> =
            BTreeMap::new();
        for ((network, static_address), (_, address)) in holders {
            static_addresses.entry(network).or_default().insert(static_address, address);
        }
        static_addresses
    }

    fn address_precedence(&self, id: ContainerId, record: &ContainerRecord) -> AddressPrecedence {
        (self.reaches(record.node), record.is_serving(), record.state.is_up(), Reverse(id))
    }

    /// The address plan of the cluster.
    #[must_use]
    pub const fn plan(&self) -> &AddressLayout {
        &self.plan
    }

    /// The mesh configuration of this node.
    #[must_use]
    pub const fn mesh(&self) -> &Mesh {
        &self.mesh
    }

    /// The containers' addresses.
    #[must_use]
    pub const fn addresses(&self) -> &BTreeMap<ContainerId, Ipv4Addr> {
        &self.addresses
    }

    /// The network isolation of this node's containers.
    #[must_use]
    pub fn isolation(&self) -> Isolation {
        let gateways = self.gateways.values().flatten().copied().collect();
        let node_addresses =
            self.gateways.keys().map(|node| self.plan.node_address(*node)).collect();
        let mut isolation = Isolation { gateways, node_addresses, ..Isolation::default() };
        let internal = self.internal_networks();
        let mut addresses_by_network = self.addresses_by_network();
        let mut imported = self.imported_replicas();
        for (id, address) in &self.addresses {
            let Some(record) = self.state.container(*id).filter(|it| it.node == self.me) else {
                continue;
            };
            let mut networks: BTreeSet<NetworkName> = networks_of(record).collect();
            if networks.is_subset(&internal) {
                isolation.internal_only.insert(*address);
            }
            if !self.has_ipv6(record) {
                isolation.ipv4_only.insert(*address);
            }
            networks.extend(imported.remove(address).unwrap_or_default());
            isolation.local_containers.insert(*address, networks);
        }
        let local_networks: BTreeSet<&NetworkName> =
            isolation.local_containers.values().flatten().collect();
        addresses_by_network.retain(|network, _| local_networks.contains(network));
        isolation.static_addresses = self.static_addresses.clone();
        isolation.static_addresses.retain(|network, _| local_networks.contains(network));
        isolation.networks = addresses_by_network;
        isolation.bridged_connections = self.bridged_connections();
        isolation
    }

    /// The containers of each network.
    pub(super) fn addresses_by_network(&self) -> BTreeMap<NetworkName, BTreeSet<Ipv4Addr>> {
        let mut addresses: BTreeMap<NetworkName, BTreeSet<Ipv4Addr>> = BTreeMap::new();
        for (id, address) in &self.addresses {
            for network in self.container(*id).into_iter().flat_map(networks_of) {
                addresses.entry(network).or_default().insert(*address);
            }
        }
        addresses
    }

    /// The internal networks.
    fn internal_networks(&self) -> BTreeSet<NetworkName> {
        networks_where(self.projects, |network| network.internal)
    }

    /// Whether a container has an IPv6 address: one of its networks has IPv6, or none is known yet.
    fn has_ipv6(&self, record: &ContainerRecord) -> bool {
        let mut networks = networks_of(record).peekable();
        networks.peek().is_none()
            || networks.any(|network| !self.ipv4_only_networks.contains(&network))
    }

    /// Whether the programs of a container listen at its IPv6 address, as its node has found out.
    pub(super) fn serves_over_ipv6(&self, id: ContainerId) -> bool {
        let address = self.addresses.get(&id).map(|address| IpAddr::V6(self.plan.v6(*address)));
        // The node allocates the IPv6 address only after the programs listen there.
        let is_allocated = address.is_some_and(|address| {
            self.state.is_allocated(&IpAllocation { address, container: id })
        });
        is_allocated && self.container(id).is_some_and(|container| self.has_ipv6(container))
    }

    /// The gateways of all nodes, between which encapsulated packets are sent through the mesh.
    #[must_use]
    pub const fn gateways(&self) -> &BTreeMap<NodeId, BTreeSet<Ipv4Addr>> {
        &self.gateways
    }

    pub(super) const fn me(&self) -> NodeId {
        self.me
    }

    pub(super) const fn state(&self) -> &'a ClusterState {
        self.state
    }

    pub(super) const fn projects(&self) -> &'a BTreeMap<ProjectName, Arc<ProjectSpec>> {
        self.projects
    }

    /// Whether an address is in one of a node's blocks.
    #[must_use]
    pub fn is_in_blocks_of(&self, node: NodeId, address: Ipv4Addr) -> bool {
        let gateway = gateway(self.plan.block_of(address));
        self.gateways.get(&node).is_some_and(|gateways| gateways.contains(&gateway))
    }

    pub(super) fn container(&self, id: ContainerId) -> Option<&ContainerRecord> {
        self.state.container(id).map(|container| &**container)
    }

    pub(super) fn service_spec(&self, key: &ServiceKey) -> Option<&ServiceSpec> {
        self.projects.get(&key.project)?.services.get(&key.service).map(AsRef::as_ref)
    }

    pub(super) fn service_record(&self, key: &ServiceKey) -> Option<&ServiceRecord> {
        self.state.services().get(key).map(|service| &**service)
    }

    /// Whether a node is alive and reachable through the mesh.
    pub(super) fn reaches(&self, node: NodeId) -> bool {
        !self.unreachable.contains(&node) && !self.mesh.unreachable.contains(&node)
    }

    /// The primaries among the replicas that this node reaches.
    pub(super) fn primaries(&self) -> Primaries<'a> {
        Primaries::new(self.state, self.projects, |node| self.reaches(node))
    }

    /// The inputs of this node's DNS zone.
    #[must_use]
    pub fn zone_inputs(&self, order: AddressOrder) -> ZoneInputs {
        let local_query_sources =
            self.mesh.gateways.iter().map(IpNet::addr).chain([RESOLVER.into()]).collect();
        let current_nodes = self.state.nodes().iter().filter(|(id, _)| !self.state.has_left(**id));
        let hosts = current_nodes.filter(|(_, node)| node.mesh.is_some()).map(|(id, node)| Host {
            id: *id,
            name: node.name.clone(),
            addresses: [IpAddr::V6(self.plan.node_address(*id))].into(),
        });
        ZoneInputs {
            me: self.me,
            local_query_sources,
            ranges: vec![self.plan.overlay().into(), self.plan.cluster_ipv6_prefix().into()],
            order,
            internal_networks: self.internal_networks(),
            hosts: hosts.collect(),
            services: self.services(),
            replicas: self.replicas(),
            imports: self.zone_imports(),
        }
    }

    fn services(&self) -> Vec<Service> {
        let mut services = vec![];
        for (project, spec) in self.projects {
            if !self.state.uses_overlay(project) {
                continue;
            }
            for (name, service) in &spec.services {
                let NetworkMode::Networks(attachments) = &service.container.network else {
                    continue;
                };
                // The value of `{{.Service.Name}}` resolves, as in Swarm.
                let swarm_name = (service.x_fizz.placeholders)
                    .then(|| swarm_service_name(project.as_str(), name.as_str()));
                let mut networks = BTreeMap::new();
                for (key, attachment) in attachments {
                    let Some(network) = spec.networks.get(key) else { continue };
                    let aliases = attachment.aliases.iter().chain(&swarm_name).cloned().collect();
                    networks.insert(NetworkName(network.name.as_str().into()), aliases);
                }
                let resolvers = self.resolvers(&service.container, &networks);
                let links = service.container.links.iter();
                services.push(Service {
                    key: ServiceKey { project: project.clone(), service: name.clone() },
                    networks,
                    links: links.map(|(to, name)| (name.clone(), to.clone())).collect(),
                    resolvers,
                    search_domains: search_domains_of(&service.container),
                    ports: ports_of(service),
                    primary_scope: service.x_fizz.primary.as_ref().map(|_| {
                        let group = service.x_fizz.group.as_ref();
                        group.map_or_else(|| name.to_string(), ToString::to_string)
                    }),
                });
            }
        }
        services
    }

    /// The DNS servers of a service. The static address of a container is replaced by its overlay address, which is routed on all
    /// nodes.
    fn resolvers(
        &self,
        spec: &ContainerSpec,
        networks: &BTreeMap<NetworkName, BTreeSet<String>>,
    ) -> Vec<IpAddr> {
        let mut resolvers = vec![];
        for address in spec.dns.iter().filter_map(|text| text.parse::<IpAddr>().ok()) {
            let overlay =
                networks.keys().find_map(|name| self.static_addresses.get(name)?.get(&address));
            resolvers.push(overlay.map_or(address, |overlay| IpAddr::V4(*overlay)));
        }
        resolvers
    }

    fn replicas(&self) -> Vec<Replica> {
        let primaries = self.primaries();
        let mut replicas = vec![];
        for (id, v4) in &self.addresses {
            let Some(record) = self.state.container(*id) else { continue };
            let serves_over_ipv6 = self.serves_over_ipv6(*id);
            let mut networks = BTreeMap::new();
            for network in networks_of(record) {
                let publish_aaaa = serves_over_ipv6 && !self.ipv4_only_networks.contains(&network);
                let addresses =
                    Addresses { v4: Some(*v4), v6: Some(self.plan.v6(*v4)), publish_aaaa };
                networks.insert(network, addresses);
            }
            replicas.push(Replica {
                key: record.service.clone(),
                slot: record.one_off.is_none().then_some(record.slot),
                name: record.name.clone(),
                node: record.node,
                networks,
                healthy: record.is_serving(),
                starting: record.is_starting(),
                reachable: self.reaches(record.node),
                member: member(self.state, &primaries, record, self.service_spec(&record.service)),
            });
        }
        replicas
    }
}

/// The names of the networks that match a condition in any project.
fn networks_where(
    projects: &BTreeMap<ProjectName, Arc<ProjectSpec>>,
    matches: impl Fn(&NetworkSpec) -> bool,
) -> BTreeSet<NetworkName> {
    let networks = projects.values().flat_map(|project| project.networks.values());
    networks
        .filter(|network| matches(network))
        .map(|network| NetworkName(network.name.as_str().into()))
        .collect()
}

/// The networks of a container, as its node has recorded them.
fn networks_of(record: &ContainerRecord) -> impl Iterator<Item = NetworkName> + '_ {
    record.addresses.keys().map(|address| NetworkName(address.as_str().into()))
}

/// The search domains that a service configures: those of `dns_search`, and the domain of its hostname (resolv.conf(5)).
fn search_domains_of(spec: &ContainerSpec) -> Vec<String> {
    let hostname_domain =
        spec.hostname.iter().filter_map(|text| Some(text.split_once('.')?.1.to_owned()));
    spec.dns_search.iter().cloned().chain(spec.domain_name.clone()).chain(hostname_domain).collect()
}

/// The ports with SRV records: the published and the exposed ones.
fn ports_of(service: &ServiceSpec) -> Vec<ServicePort> {
    let mut ports: BTreeSet<ServicePort> = BTreeSet::new();
    for port in &service.container.ports {
        let protocol = port.protocol.name();
        ports.insert(ServicePort { name: port.name.clone(), number: port.target, protocol });
    }
    for text in &service.container.expose {
        let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let protocol = Protocol::from_name(protocol).unwrap_or_default().name();
        // A range of ports has no SRV records.
        let Ok(number) = number.parse() else { continue };
        if ports.iter().all(|port| (port.number, port.protocol) != (number, protocol)) {
            ports.insert(ServicePort { name: None, number, protocol });
        }
    }
    ports.into_iter().collect()
}
