//! Derives the inputs of a node's DNS zone from its topology.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use fizz_model::{
    ContainerId, ServiceKey,
    spec::{
        ContainerSpec, NetworkMode, Placeholder, ProjectSpec, Protocol, ServiceSpec,
        swarm_service_name,
    },
};
use ipnet::IpNet;

use super::{
    addresses::RESOLVER,
    members::member,
    view::{TopologyView, networks_of},
    zone::{AddressOrder, Addresses, Host, NetworkName, Replica, Service, ServicePort, ZoneInputs},
};

impl TopologyView<'_> {
    /// The inputs of this node's DNS zone.
    #[must_use]
    pub fn zone_inputs(&self, order: AddressOrder) -> ZoneInputs {
        self.zone_inputs_with(order, self.replicas(self.addresses().keys().copied()))
    }

    pub(super) fn zone_inputs_with(
        &self,
        order: AddressOrder,
        replicas: Vec<Replica>,
    ) -> ZoneInputs {
        let local_query_sources =
            self.mesh().gateways.iter().map(IpNet::addr).chain([RESOLVER.into()]).collect();
        let current_nodes =
            self.state().nodes().iter().filter(|(id, _)| !self.state().has_left(**id));
        let hosts = current_nodes.filter(|(_, node)| node.mesh.is_some()).map(|(id, node)| Host {
            id: *id,
            name: node.name.clone(),
            addresses: [IpAddr::V6(self.plan().node_address(*id))].into(),
        });
        ZoneInputs {
            me: self.me(),
            local_query_sources,
            ranges: vec![self.plan().overlay().into(), self.plan().cluster_ipv6_prefix().into()],
            order,
            internal_networks: self.internal_networks(),
            hosts: hosts.collect(),
            services: self.services(),
            replicas,
            imports: self.zone_imports(),
        }
    }

    fn services(&self) -> Vec<Service> {
        let mut services = vec![];
        for (project, spec) in self.projects() {
            if !self.state().uses_overlay(project) {
                continue;
            }
            for (name, service) in &spec.services {
                let NetworkMode::Networks(attachments) = &service.container.network else {
                    continue;
                };
                // The value of `{{.Service.Name}}` resolves, as in Swarm.
                let swarm_name = (service.x_fizz.placeholders)
                    .then(|| swarm_service_name(project.as_str(), name.as_str()));
                let host_name = shared_host_name(spec, service);
                let mut networks = BTreeMap::new();
                for (key, attachment) in attachments {
                    let Some(network) = spec.networks.get(key) else { continue };
                    let aliases = attachment.aliases.iter().chain(&swarm_name).chain(host_name);
                    let aliases = aliases.cloned().collect();
                    networks.insert(NetworkName(network.name.as_str().into()), aliases);
                }
                let resolvers = self.resolvers(&service.container, &networks);
                let links = service.container.links.iter();
                let external_links = service.container.external_links.iter();
                services.push(Service {
                    key: ServiceKey { project: project.clone(), service: name.clone() },
                    networks,
                    links: links.map(|(to, name)| (name.clone(), to.clone())).collect(),
                    external_links: external_links
                        .map(|(to, name)| (name.clone(), to.clone()))
                        .collect(),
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

    /// The DNS servers of a service. The static address of a container is replaced by its mesh address, which is routed on all
    /// nodes.
    fn resolvers(
        &self,
        spec: &ContainerSpec,
        networks: &BTreeMap<NetworkName, BTreeSet<String>>,
    ) -> Vec<IpAddr> {
        let mut resolvers = vec![];
        for address in spec.dns.iter().filter_map(|text| text.parse::<IpAddr>().ok()) {
            let mesh_address = networks.keys().find_map(|name| self.holder_of(name, address));
            resolvers.push(mesh_address.map_or(address, IpAddr::V4));
        }
        resolvers
    }

    /// The containers of these services that have an address, whether they are listed in this view or not.
    pub(super) fn replicas_of<'k>(
        &self,
        services: impl IntoIterator<Item = &'k ServiceKey>,
    ) -> Vec<Replica> {
        let containers = services.into_iter().flat_map(|key| self.state().containers_of(key));
        self.replicas(containers.map(|container| container.id))
    }

    fn replicas(&self, containers: impl Iterator<Item = ContainerId>) -> Vec<Replica> {
        let primaries = self.primaries();
        let mut replicas = vec![];
        for id in containers {
            let Some((record, v4)) = self.container(id).zip(self.address_of(id)) else { continue };
            let serves_over_ipv6 = self.serves_over_ipv6(id);
            let mut networks = BTreeMap::new();
            for network in networks_of(record) {
                let publish_aaaa =
                    serves_over_ipv6 && !self.ipv4_only_networks().contains(&network);
                let addresses =
                    Addresses { v4: Some(v4), v6: Some(self.plan().v6(v4)), publish_aaaa };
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
                member: member(
                    self.state(),
                    &primaries,
                    record,
                    self.service_spec(&record.service),
                    self.service_extension(&record.service),
                    networks_of(record).any(|network| self.ipv6_networks().contains(&network)),
                ),
            });
        }
        replicas
    }
}

/// The `hostname` of a service, if it stands for all its replicas, as an alias does. It never adds to the name of a service.
fn shared_host_name<'a>(project: &ProjectSpec, service: &'a ServiceSpec) -> Option<&'a String> {
    let name = service.container.hostname.as_ref()?;
    let is_of_one_replica = service.x_fizz.group.is_some()
        || (service.x_fizz.placeholders && !Placeholder::all_in(name).is_empty());
    let is_taken = project.services.keys().any(|other| other.as_str().eq_ignore_ascii_case(name));
    (!is_of_one_replica && !is_taken).then_some(name)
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
