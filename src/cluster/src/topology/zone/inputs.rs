//! The inputs of the cluster's DNS zone: services, containers and nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

use fizz_model::{ContainerName, NodeId, NodeName, ServiceKey, ServiceName, Slot};
use ipnet::IpNet;

/// The full name of a network, such as `shop_default`. It is the same in all projects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NetworkName(pub Arc<str>);

/// The inputs of a node's zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneInputs {
    /// The node whose zone it is.
    pub me: NodeId,
    /// Further source addresses of this node's own queries, beside its addresses in `hosts` and loopback addresses: its
    /// containers' gateways.
    pub local_query_sources: BTreeSet<IpAddr>,
    /// The address ranges of the cluster. Reverse queries for them are never forwarded.
    pub ranges: Vec<IpNet>,
    /// The order of a service's addresses in answers.
    pub order: AddressOrder,
    /// The internal networks. A client that is only on these gets no answers from outside the cluster, as DNS could carry
    /// data out.
    pub internal_networks: BTreeSet<NetworkName>,
    /// The nodes of the cluster.
    pub hosts: Vec<Host>,
    /// The deployed services, even those without a running container.
    pub services: Vec<Service>,
    /// The containers that have an address.
    pub replicas: Vec<Replica>,
    /// The services that projects import.
    pub imports: Vec<Import>,
}

/// A service that a project imports from other clusters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    /// The project, and the import's name there.
    pub key: ServiceKey,
    /// The networks on which the name resolves.
    pub networks: BTreeSet<NetworkName>,
    /// Its addresses, with their nodes.
    pub addresses: Vec<(NodeId, Ipv4Addr)>,
}

/// The order of a service's addresses in answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AddressOrder {
    /// The addresses are rotated, so that each is first equally often.
    #[default]
    Rotated,
    /// Addresses on the client's node come before the others. Both groups are rotated.
    NearestFirst,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// The node's id.
    pub id: NodeId,
    /// The node's name.
    pub name: NodeName,
    /// The node's addresses in the WireGuard mesh between the nodes.
    pub addresses: BTreeSet<IpAddr>,
}

/// A deployed service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// The service's key.
    pub key: ServiceKey,
    /// The service's networks, with its aliases on each.
    pub networks: BTreeMap<NetworkName, BTreeSet<String>>,
    /// The service's links: aliases that only its own containers can resolve, and the services of its project behind them.
    pub links: Vec<(String, ServiceName)>,
    /// Its `external_links`: aliases that only its own containers can resolve, and the names behind them.
    pub external_links: Vec<(String, String)>,
    /// The upstream resolvers for the service's containers; the host's resolvers if empty.
    pub resolvers: Vec<IpAddr>,
    /// The search domains of the service's containers, in addition to the host's.
    pub search_domains: Vec<String>,
    /// The published and exposed ports.
    pub ports: Vec<ServicePort>,
    /// If it has a primary check: the name of its group, or else its own. The names of roles are below both.
    pub primary_scope: Option<String>,
}

/// A port with SRV records.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServicePort {
    /// The port's name, by which it also has an SRV record.
    pub name: Option<String>,
    /// The port's number in the container.
    pub number: u16,
    /// `tcp`, `udp` or `sctp`, as in the names of SRV records.
    pub protocol: &'static str,
}

/// A container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The service that it belongs to.
    pub key: ServiceKey,
    /// The replica's number, as in `web-1`. `None` for a container of `fizz run`, which the service's names do not
    /// include.
    pub slot: Option<Slot>,
    /// The container's name in the runtime.
    pub name: ContainerName,
    /// The node that it runs on.
    pub node: NodeId,
    /// The container's networks, with its addresses on each.
    pub networks: BTreeMap<NetworkName, Addresses>,
    /// Whether it is healthy, or has no health check.
    pub healthy: bool,
    /// Whether it runs, and its health check has no result yet.
    pub starting: bool,
    /// Whether its node can be reached.
    pub reachable: bool,
    /// What decides about its names as one replica among others.
    pub member: Member,
}

/// What decides about the names of a single replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Names that resolve in its project as its number does.
    pub host_names: Vec<String>,
    /// The beginning of its id, which is its host name unless its service sets one.
    pub short_id: Option<String>,
    /// Whether it runs.
    pub is_up: bool,
    /// Its role, if its service has a primary check.
    pub role: Option<Role>,
    /// Whether the names of its service lead only to the primary.
    #[doc(hidden)]
    pub is_name_of_primary: bool,
    /// Which IPv6 addresses it gets for the names of others.
    pub(crate) ipv6_lookups: Ipv6Lookups,
}

/// How a container's networks affect the IPv6 addresses that it gets for a name with several replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Ipv6Lookups {
    /// If it also asks for the IPv4 addresses, it gets none.
    #[default]
    Optional,
    /// One of its networks has `enable_ipv6: true`, so replicas may listen on IPv6 only. If it also asks for the IPv4
    /// addresses, it gets one.
    Required,
    /// Docker's DNS server passes its queries on separately, so what else it asks for is unknown. It always gets one.
    ThroughEngine,
}

/// The role of a replica in a service with a primary check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// It is the only one that passes the check.
    Primary,
    /// It is healthy, and does not pass the check.
    Replica,
}

/// A container's addresses on a network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    /// The IPv4 address in the mesh.
    pub v4: Option<Ipv4Addr>,
    /// The address in the cluster's IPv6 prefix.
    pub v6: Option<Ipv6Addr>,
    /// Whether the IPv6 address has AAAA records: the container answers there, and the network has IPv6.
    pub publish_aaaa: bool,
}

impl Addresses {
    /// The IPv4 and the IPv6 address.
    pub(super) fn iter(self) -> impl Iterator<Item = IpAddr> {
        [self.v4.map(IpAddr::V4), self.v6.map(IpAddr::V6)].into_iter().flatten()
    }

    /// The addresses that have A and AAAA records.
    pub(super) fn published(self) -> Self {
        if self.publish_aaaa { self } else { Self { v6: None, ..self } }
    }
}
