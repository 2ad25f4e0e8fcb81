//! Ingress: the published ports of all nodes, and the replicas to which their connections are routed.
//!
//! Every node computes the same result from the replicated state, so that a client is routed to the same replica
//! whichever node it connects to.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

use fizz_model::{
    ObservedPort,
    spec::{Protocol, ServiceSpec},
};

use super::{
    TopologyView,
    pool::{Backend, Pool, PoolBuilder, Replica},
};

/// A published port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublishedPort {
    /// TCP, UDP or SCTP.
    pub protocol: Protocol,
    /// The node's port.
    pub port: u16,
    /// The node's address. `None`: all addresses. `0.0.0.0` and `::`: all addresses of that family.
    pub host_ip: Option<IpAddr>,
}

impl PublishedPort {
    /// The published port of a container's record.
    #[must_use]
    pub fn from_observed(port: &ObservedPort) -> Self {
        let protocol = Protocol::from_name(&port.protocol).unwrap_or_default();
        let host_ip =
            port.host_ip.parse().ok().filter(|address: &IpAddr| !address.is_unspecified());
        Self { protocol, port: port.published, host_ip }
    }

    /// The published port of a container's record, for the cluster's ingress. The record has `0.0.0.0` for "all addresses"
    /// and for "all IPv4 addresses" alike. The service's definition tells which was meant.
    fn for_ingress(port: &ObservedPort, spec: Option<&ServiceSpec>) -> Self {
        let published = Self::from_observed(port);
        let any_v4 = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
        let mut declared_ports = spec.into_iter().flat_map(|service| &service.container.ports);
        let is_v4_only = declared_ports.any(|declared| {
            declared.host_ip == Some(any_v4)
                && (declared.target, declared.protocol) == (port.target, published.protocol)
                && declared
                    .range()
                    .is_none_or(|(first, last)| (first..=last).contains(&port.published))
        });
        let host_ip = port.host_ip.parse().ok().filter(|address| *address != any_v4 || is_v4_only);
        Self { host_ip, ..published }
    }

    /// Whether the port accepts connections over IPv6 (`ipv6`), or over IPv4.
    #[must_use]
    pub fn has_family(&self, ipv6: bool) -> bool {
        self.host_ip.is_none_or(|address| address.is_ipv6() == ipv6)
    }
}

impl TopologyView<'_> {
    /// The published ports with their backends: those of all nodes, and those in host mode of this node.
    #[must_use]
    pub fn ingress(&self) -> BTreeMap<PublishedPort, Pool> {
        let primaries = self.primaries();
        let mut ports: BTreeMap<PublishedPort, PoolBuilder> = BTreeMap::new();
        for (id, address) in self.addresses() {
            let Some(container) = self.container(*id).filter(|container| container.state.is_up())
            else {
                continue;
            };
            let replica = Replica {
                container,
                service: self.service_record(&container.service),
                spec: self.service_spec(&container.service),
                is_reachable: self.reaches(container.node),
                primaries: None,
            };
            let is_local = container.node == self.me();
            for port in container.ports.iter().filter(|port| is_local || !port.host_mode) {
                let backend = Backend {
                    container: *id,
                    address: *address,
                    port: port.target,
                    node: container.node,
                    ipv6: self.serves_over_ipv6(*id),
                };
                let published = PublishedPort::for_ingress(port, replica.spec);
                let is_shared = !port.host_mode && container.one_off.is_none();
                let replica = Replica { primaries: is_shared.then_some(&primaries), ..replica };
                ports.entry(published).or_default().add(replica, backend);
            }
        }
        ports.into_iter().map(|(port, builder)| (port, builder.build())).collect()
    }
}
