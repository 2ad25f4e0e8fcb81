//! The data of the cluster's DNS zone, `fizz.internal` ("the domain"), indexed by names and addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use fizz_model::{NodeId, ServiceKey};
use ipnet::IpNet;

use super::{
    inputs::{AddressOrder, Addresses, Ipv6Lookups, NetworkName},
    name::DnsName,
};

/// The DNS zone of a cluster, as one node serves it.
#[derive(Clone, Debug)]
pub struct Zone {
    pub(super) me: NodeId,
    pub(super) order: AddressOrder,
    pub(super) ranges: Vec<IpNet>,
    pub(super) replicas: Vec<ContainerEntry>,
    /// The entries of `replicas` that nothing refers to any more.
    pub(super) unused_replicas: Vec<usize>,
    pub(super) services: Vec<ServiceEntry>,
    pub(super) service_indexes: BTreeMap<ServiceKey, usize>,
    pub(super) network_indexes: BTreeMap<NetworkName, NetworkIndex>,
    /// The names of the networks in lower case, by their indexes.
    pub(super) network_names: Vec<Box<str>>,
    pub(super) internal_networks: BTreeSet<NetworkName>,
    pub(super) hosts: Vec<HostEntry>,
    /// The names in the domain, without the domain. Nodes are in a map of their own, as a node and a project may have the same
    /// name.
    pub(super) names: BTreeMap<Box<str>, NameEntry>,
    pub(super) nodes: BTreeMap<Box<str>, usize>,
    /// The services by alias, for each network.
    pub(super) aliases: Vec<BTreeMap<Box<str>, Vec<usize>>>,
    /// The services of all projects by their names alone.
    pub(super) plain_names: BTreeMap<Box<str>, Vec<usize>>,
    pub(super) containers: BTreeMap<Box<str>, Vec<usize>>,
    /// The containers by the beginnings of their ids.
    pub(super) short_ids: BTreeMap<u64, usize>,
    pub(super) address_owners: BTreeMap<IpAddr, Owner>,
    pub(super) overlong_names: BTreeSet<String>,
}

/// The index of a network in a zone.
pub(super) type NetworkIndex = usize;

/// A container.
#[derive(Clone, Debug)]
pub(super) struct ContainerEntry {
    pub(super) node: NodeId,
    /// Its name in the runtime, in lower case.
    pub(super) name: Box<str>,
    pub(super) short_id: Option<u64>,
    pub(super) project: Box<str>,
    pub(super) service: Option<usize>,
    /// The addresses on each network.
    pub(super) addresses: Vec<(NetworkIndex, Addresses)>,
    /// Whether all its networks are `internal: true`, without external connectivity.
    pub(super) internal_only: bool,
    /// Whether others find it: it is reachable, and healthy or a starting replica of a service without healthy ones.
    pub(super) ready: bool,
    /// Whether it is reachable, and its health check has no result yet.
    pub(super) is_starting: bool,
    /// Whether the names of its service lead only to the primary.
    pub(super) is_name_of_primary: bool,
    pub(super) ipv6_lookups: Ipv6Lookups,
    /// Of several containers of one replica, those with the highest rank have its names: reachable, ready, running.
    pub(super) rank: (bool, bool, bool),
    /// Its full name in the domain.
    pub(super) fqdn: Option<Arc<str>>,
    /// The name in the PTR records of its addresses.
    pub(super) reverse: Arc<str>,
}

/// A service.
#[derive(Clone, Debug, Default)]
pub(super) struct ServiceEntry {
    pub(super) project: Box<str>,
    pub(super) networks: BTreeSet<NetworkIndex>,
    /// All its containers.
    pub(super) replicas: Vec<usize>,
    /// Whether it is deployed, and its containers have only their usual names and only networks of the service. Then the
    /// rest of the zone does not depend on them.
    pub(super) has_only_plain_replicas: bool,
    /// The ready replicas on each network.
    pub(super) ready: BTreeMap<NetworkIndex, Vec<ReadyReplica>>,
    /// The services by the names of Compose's `links`, which its own containers can resolve.
    pub(super) links: BTreeMap<Box<str>, usize>,
    /// The names behind those of its `external_links`.
    pub(super) external_links: BTreeMap<Box<str>, Box<str>>,
    pub(super) resolvers: Option<Arc<[IpAddr]>>,
    pub(super) search_domains: Vec<DnsName>,
}

/// A ready replica with all that an answer needs. It is stored with the service, as looking up each replica would take longer.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadyReplica {
    /// `None` for an address of an import.
    pub(super) replica: Option<usize>,
    pub(super) node: NodeId,
    pub(super) addresses: Addresses,
}

#[derive(Clone, Debug)]
pub(super) struct HostEntry {
    pub(super) fqdn: Option<Arc<str>>,
    pub(super) addresses: BTreeSet<IpAddr>,
}

/// A name in the domain.
#[derive(Clone, Debug)]
pub(super) struct NameEntry {
    /// A container may resolve the name if it is on one of these networks.
    pub(super) networks: BTreeSet<NetworkIndex>,
    pub(super) target: NameTarget,
    pub(super) has_names_below: bool,
}

#[derive(Clone, Debug)]
pub(super) enum NameTarget {
    /// The name has no records, but names below it exist (RFC 8020).
    EmptyNonTerminal,
    Service(usize),
    /// There are several while one replaces another.
    Replicas(Vec<usize>),
    /// The containers that have a role.
    Role(Vec<usize>),
    Port {
        service: usize,
        number: u16,
    },
}

/// The owner of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Container(usize),
    Node(usize),
    /// This node, by an address without a name.
    ThisNode,
    /// Several containers have this address in the replicated state. None of them gets answers until that is resolved.
    Disputed,
}
