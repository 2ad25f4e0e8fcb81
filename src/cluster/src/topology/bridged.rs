//! What *bridged* containers reach in the mesh. They are on the networks of their node's runtime, as they were created
//! before their project moved to the mesh. Until they are replaced, they keep reaching the containers that have moved.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

use fizz_model::{ContainerId, ServiceKey, spec::NetworkMode};

use super::{AddressLayout, TopologyView};
use crate::state::ContainerRecord;

/// Names with their addresses, as in `/etc/hosts`.
pub type HostEntries = BTreeMap<String, BTreeSet<Ipv4Addr>>;

/// The addresses of a running container on the runtime's networks.
pub fn bridged_addresses<'a>(
    container: &'a ContainerRecord,
    plan: &'a AddressLayout,
) -> impl Iterator<Item = Ipv4Addr> + 'a {
    let addresses = container.state.is_up().then(|| container.addresses.values());
    let addresses = addresses.into_iter().flatten().filter_map(|address| address.parse().ok());
    addresses.filter(|address: &Ipv4Addr| !plan.overlay().contains(address))
}

impl TopologyView<'_> {
    /// The connections from this node's bridged containers into the mesh, each as a source and a destination.
    pub(super) fn bridged_connections(&self) -> BTreeSet<(Ipv4Addr, Ipv4Addr)> {
        let mut connections = BTreeSet::new();
        for client in self.bridged_containers() {
            for (_, destination) in self.peers_in_mesh(client) {
                let sources = bridged_addresses(client, self.plan());
                connections.extend(sources.map(|source| (source, destination)));
            }
        }
        connections
    }

    /// For each of this node's bridged containers, the names in the mesh that its runtime can't resolve.
    #[must_use]
    pub fn bridged_hosts(&self) -> BTreeMap<ContainerId, HostEntries> {
        self.bridged_containers().map(|client| (client.id, self.hosts_of(client))).collect()
    }

    fn bridged_containers(&self) -> impl Iterator<Item = &ContainerRecord> {
        let own = self.state().containers_on(self.me());
        own.filter(|it| bridged_addresses(it, self.plan()).next().is_some()).map(AsRef::as_ref)
    }

    /// The containers in the mesh that share a network with this one, with their addresses.
    fn peers_in_mesh<'a>(
        &'a self,
        client: &'a ContainerRecord,
    ) -> impl Iterator<Item = (&'a ContainerRecord, Ipv4Addr)> {
        let all = self.addresses().iter().filter_map(|(id, it)| Some((self.container(*id)?, *it)));
        all.filter(|(peer, _)| shares_network(peer, client))
    }

    fn hosts_of(&self, client: &ContainerRecord) -> HostEntries {
        let project = &client.service.project;
        let reserved = self.reserved_names(client);
        let mut hosts = HostEntries::new();
        for (peer, address) in self.peers_in_mesh(client).filter(|(it, _)| it.state.is_up()) {
            let mut names = vec![peer.name.to_string()];
            if peer.one_off.is_none() && peer.is_serving() && self.reaches(peer.node) {
                names.extend(self.service_names(&peer.service, client));
            }
            // Entries override the runtime's DNS server, so another project must not take a name that means something else.
            names.retain(|name| peer.service.project == *project || !reserved.contains(name));
            for name in names {
                hosts.entry(name).or_default().insert(address);
            }
        }
        hosts
    }

    /// The names of the client's own project, and of its peers that are bridged, too.
    fn reserved_names(&self, client: &ContainerRecord) -> BTreeSet<String> {
        let project = &client.service.project;
        let own = self.state().containers_in(project);
        let bridged = self.bridged_containers().filter(|peer| shares_network(peer, client));
        let containers: Vec<&ContainerRecord> = own.map(AsRef::as_ref).chain(bridged).collect();
        let services = self.state().services_of(project).map(|(key, _)| key);
        let services = services.chain(containers.iter().map(|it| &it.service));
        let names = services.flat_map(|key| self.service_names(key, client));
        names.chain(containers.iter().map(|it| it.name.to_string())).collect()
    }

    /// The names of a service for a client: its own, its aliases on the client's networks, and the client's links to it.
    fn service_names(&self, key: &ServiceKey, client: &ContainerRecord) -> Vec<String> {
        let mut names = vec![key.service.to_string()];
        if let Some(project) = self.projects().get(&key.project)
            && let Some(spec) = project.services.get(&key.service)
            && let NetworkMode::Networks(attachments) = &spec.container.network
        {
            for (network, attachment) in attachments {
                let network = project.networks.get(network);
                if network.is_some_and(|it| client.addresses.contains_key(&it.name)) {
                    names.extend(attachment.aliases.iter().cloned());
                }
            }
        }
        if client.service.project == key.project
            && let Some(spec) = self.service_spec(&client.service)
        {
            let links = spec.container.links.iter().filter(|(to, _)| *to == key.service);
            names.extend(links.map(|(_, alias)| alias.clone()));
        }
        names
    }
}

fn shares_network(one: &ContainerRecord, other: &ContainerRecord) -> bool {
    one.addresses.keys().any(|network| other.addresses.contains_key(network))
}
