//! Builds the cluster's DNS zone, `fizz.internal` ("the domain"), from the nodes, services and containers.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    net::IpAddr,
    sync::Arc,
};

use fizz_model::ServiceKey;

use super::{
    Addresses, DOMAIN, DnsName, Import, NetworkName, Replica, Role, Service, Zone, ZoneInputs,
    index::{
        ContainerEntry, HostEntry, NameEntry, NameTarget, NetworkIndex, Owner, ReadyReplica,
        ServiceEntry,
    },
    name::{fits_into_dns, parse_short_id},
};

pub(super) fn build(inputs: &ZoneInputs) -> Zone {
    let mut zone = Zone {
        me: inputs.me,
        order: inputs.order,
        ranges: inputs.ranges.clone(),
        replicas: Vec::with_capacity(inputs.replicas.len()),
        unused_replicas: vec![],
        services: vec![],
        service_indexes: BTreeMap::new(),
        network_indexes: BTreeMap::new(),
        network_names: vec![],
        internal_networks: inputs.internal_networks.clone(),
        hosts: vec![],
        names: BTreeMap::new(),
        nodes: BTreeMap::new(),
        aliases: vec![],
        plain_names: BTreeMap::new(),
        containers: BTreeMap::new(),
        short_ids: BTreeMap::new(),
        address_owners: inputs
            .local_query_sources
            .iter()
            .map(|address| (address.to_canonical(), Owner::ThisNode))
            .collect(),
        overlong_names: BTreeSet::new(),
    };
    zone.add_hosts(inputs);
    let networks = zone.number_networks(inputs);
    // An import comes first, as a service of the same name is one that the project has dropped.
    inputs.imports.iter().for_each(|import| zone.add_import(import));
    zone.add_services(inputs, networks);
    zone.add_replicas(&inputs.replicas);
    zone.add_host_names(inputs);
    zone.add_roles(inputs);
    zone.mark_plain_services(inputs);
    zone
}

impl Zone {
    fn add_hosts(&mut self, inputs: &ZoneInputs) {
        for host in &inputs.hosts {
            let index = self.hosts.len();
            let name = host.name.as_str().to_ascii_lowercase();
            let fqdn = self.fqdn(&name);
            if fqdn.is_some() {
                self.nodes.insert(name.into(), index);
            }
            let addresses: BTreeSet<IpAddr> =
                host.addresses.iter().map(IpAddr::to_canonical).collect();
            self.address_owners
                .extend(addresses.iter().map(|address| (*address, Owner::Node(index))));
            self.hosts.push(HostEntry { fqdn, addresses });
        }
    }

    /// Assigns indexes to the networks and the services. Returns the networks of each service.
    fn number_networks(&mut self, inputs: &ZoneInputs) -> Vec<BTreeSet<NetworkIndex>> {
        let mut networks: Vec<BTreeSet<NetworkIndex>> = vec![];
        let declared =
            inputs.services.iter().map(|service| (&service.key, service.networks.keys().collect()));
        let actual =
            inputs.replicas.iter().map(|replica| (&replica.key, replica.networks.keys().collect()));
        for (key, names) in declared.chain(actual) {
            let names: Vec<&NetworkName> = names;
            let next_index = self.service_indexes.len();
            let index = *self.service_indexes.entry(key.clone()).or_insert(next_index);
            if index == next_index {
                let project = key.project.as_str().into();
                self.services.push(ServiceEntry { project, ..ServiceEntry::default() });
                networks.push(BTreeSet::new());
            }
            for name in names {
                let next_index = self.network_indexes.len();
                networks[index]
                    .insert(*self.network_indexes.entry(name.clone()).or_insert(next_index));
            }
        }
        self.aliases.resize_with(self.network_indexes.len(), BTreeMap::new);
        self.network_names.resize(self.network_indexes.len(), Box::default());
        for (name, index) in &self.network_indexes {
            self.network_names[*index] = name.0.to_ascii_lowercase().into();
        }
        networks
    }

    fn add_services(&mut self, inputs: &ZoneInputs, networks: Vec<BTreeSet<NetworkIndex>>) {
        let services = std::mem::take(&mut self.service_indexes);
        for (key, index) in &services {
            let name = name_in_domain(key);
            if self.fqdn(&name).is_some() {
                self.insert_name(&name, &networks[*index], NameTarget::Service(*index));
                let plain_name = key.service.as_str().to_ascii_lowercase();
                self.plain_names.entry(plain_name.into()).or_default().push(*index);
            }
        }
        self.service_indexes = services;
        for (service, networks) in self.services.iter_mut().zip(&networks) {
            service.networks.clone_from(networks);
        }
        for service in &inputs.services {
            let Some(index) = self.service_indexes.get(&service.key).copied() else { continue };
            self.add_aliases(service, index);
            self.set_client_settings(service, index);
            for port in &service.ports {
                let port_number = Some(port.number.to_string());
                for label in [port_number, port.name.clone()].into_iter().flatten() {
                    let name =
                        format!("_{label}._{}.{}", port.protocol, name_in_domain(&service.key));
                    let name = name.to_ascii_lowercase();
                    let target = NameTarget::Port { service: index, number: port.number };
                    if self.fqdn(&name).is_some() {
                        self.insert_name(&name, &networks[index], target);
                    }
                }
            }
        }
    }

    fn add_import(&mut self, import: &Import) {
        let name = name_in_domain(&import.key);
        if self.fqdn(&name).is_none() {
            return;
        }
        let ready = |&(node, address)| {
            let addresses = Addresses { v4: Some(address), ..Addresses::default() };
            ReadyReplica { replica: None, node, addresses }
        };
        let ready: Vec<ReadyReplica> = import.addresses.iter().map(ready).collect();
        let known = import.networks.iter().filter_map(|name| self.network_indexes.get(name));
        let networks: BTreeSet<NetworkIndex> = known.copied().collect();
        self.insert_name(&name, &networks, NameTarget::Service(self.services.len()));
        let ready = networks.into_iter().map(|network| (network, ready.clone())).collect();
        let project = import.key.project.as_str().into();
        self.services.push(ServiceEntry { project, ready, ..ServiceEntry::default() });
    }

    fn add_aliases(&mut self, service: &Service, index: usize) {
        for (network, names) in &service.networks {
            let Some(network) = self.network_indexes.get(network).copied() else { continue };
            for name in names {
                let name = name.to_ascii_lowercase().into_boxed_str();
                if self.fqdn(&name).is_some() {
                    self.aliases[network].entry(name).or_default().push(index);
                }
            }
        }
    }

    /// Sets the links, upstream resolvers and search domains of a service, which are for its own containers only.
    fn set_client_settings(&mut self, service: &Service, index: usize) {
        let links = service.links.iter().filter_map(|(name, to)| {
            let key = ServiceKey { project: service.key.project.clone(), service: to.clone() };
            let target = self.service_indexes.get(&key).copied()?;
            Some((name.to_ascii_lowercase().into_boxed_str(), target))
        });
        let links = links.collect();
        let resolvers = service.resolvers.as_slice();
        let entry = &mut self.services[index];
        entry.links = links;
        for (name, to) in &service.external_links {
            let [name, to] = [name, to].map(|it| it.to_ascii_lowercase().into_boxed_str());
            entry.external_links.insert(name, to);
        }
        entry.resolvers = (!resolvers.is_empty()).then(|| resolvers.into());
        entry.search_domains =
            service.search_domains.iter().map(|text| DnsName::from_text(text)).collect();
    }

    /// Adds replicas, which must be all of their services.
    pub(super) fn add_replicas(&mut self, replicas: &[Replica]) {
        let available = replicas.iter().filter(|replica| replica.healthy && replica.reachable);
        let available_services: BTreeSet<&ServiceKey> =
            available.filter_map(|replica| replica.slot.and(Some(&replica.key))).collect();
        for replica in replicas {
            let index = self.unused_replicas.pop().unwrap_or(self.replicas.len());
            let mut addresses: Vec<(NetworkIndex, Addresses)> = vec![];
            for (name, in_network) in &replica.networks {
                if let Some(network) = self.network_indexes.get(name) {
                    addresses.push((*network, *in_network));
                }
            }
            for address in addresses.iter().flat_map(|entry| entry.1.iter()) {
                self.set_owner(address, index);
            }
            // Programs such as nginx exit if a name has no address when they start.
            let is_fallback = replica.starting && !available_services.contains(&replica.key);
            let ready = (replica.healthy || is_fallback) && replica.reachable;
            let is_name_of_primary = replica.member.is_name_of_primary;
            let is_primary = replica.member.role == Some(Role::Primary);
            let has_service_name = if is_name_of_primary { is_primary } else { ready };
            let networks: BTreeSet<NetworkIndex> = addresses.iter().map(|entry| entry.0).collect();
            let internal_only =
                replica.networks.keys().all(|network| self.internal_networks.contains(network));
            let service = self.service_indexes.get(&replica.key).copied();
            let mut fqdn = None;
            if let Some(name) = slot_name(replica) {
                fqdn = self.fqdn(&name);
                if fqdn.is_some() {
                    self.insert_name(&name, &networks, NameTarget::Replicas(vec![index]));
                }
                if has_service_name && let Some(service) = service {
                    let ready_replicas = &mut self.services[service].ready;
                    for (network, addresses) in &addresses {
                        let ready_replica = ReadyReplica {
                            replica: Some(index),
                            node: replica.node,
                            addresses: addresses.published(),
                        };
                        ready_replicas.entry(*network).or_default().push(ready_replica);
                    }
                }
            }
            let name = container_name(replica);
            let reverse = fqdn.clone().unwrap_or_else(|| name.as_str().into());
            if self.fqdn(&name).is_some() {
                self.containers.entry(name.as_str().into()).or_default().push(index);
            }
            let short_id = replica.member.short_id.as_deref().and_then(parse_short_id);
            self.short_ids.extend(short_id.map(|id| (id, index)));
            let project = replica.key.project.as_str().into();
            let node = replica.node;
            let container_entry = ContainerEntry {
                node,
                name: name.into(),
                short_id,
                project,
                service,
                addresses,
                internal_only,
                ready,
                is_starting: replica.starting && replica.reachable,
                is_name_of_primary,
                ipv6_lookups: replica.member.ipv6_lookups,
                rank: (replica.reachable, ready, replica.member.is_up),
                fqdn,
                reverse,
            };
            match self.replicas.get_mut(index) {
                Some(unused) => *unused = container_entry,
                None => self.replicas.push(container_entry),
            }
            if let Some(service) = service {
                self.services[service].replicas.push(index);
            }
        }
    }

    fn mark_plain_services(&mut self, inputs: &ZoneInputs) {
        for service in &inputs.services {
            let Some(index) = self.service_indexes.get(&service.key) else { continue };
            let entry = &mut self.services[*index];
            // The indexes of a new zone are those of its inputs.
            entry.has_only_plain_replicas = service.primary_scope.is_none()
                && entry.networks.len() == service.networks.len()
                && entry.replicas.iter().all(|replica| is_plain(&inputs.replicas[*replica]));
        }
    }

    /// Adds the host names of replicas. One may take the name of its own service, but not that of another.
    fn add_host_names(&mut self, inputs: &ZoneInputs) {
        for (index, replica) in inputs.replicas.iter().enumerate() {
            if replica.slot.is_none() {
                continue;
            }
            for host in &replica.member.host_names {
                let name = format!("{host}.{}", replica.key.project).to_ascii_lowercase();
                if let Some(entry) = self.names.get_mut(name.as_str())
                    && matches!(entry.target, NameTarget::Service(_))
                    && host == replica.key.service.as_str()
                    && !replica.member.is_name_of_primary
                {
                    entry.target = NameTarget::Replicas(vec![]);
                }
                let networks = self.replicas[index].addresses.iter().map(|it| it.0).collect();
                if self.fqdn(&name).is_some() {
                    self.insert_name(&name, &networks, NameTarget::Replicas(vec![index]));
                }
            }
        }
    }

    /// Adds the names of roles. They exist even if no replica has the role, so that no other server is asked.
    fn add_roles(&mut self, inputs: &ZoneInputs) {
        let mut scopes: BTreeMap<_, Vec<&ServiceKey>> = BTreeMap::new();
        for Service { key, primary_scope, .. } in &inputs.services {
            if let Some(scope) = primary_scope {
                scopes.entry((&key.project, scope.as_str())).or_default().push(key);
            }
        }
        for ((project, scope), keys) in scopes {
            let services = keys.iter().filter_map(|key| self.service_indexes.get(*key));
            let networks = services.flat_map(|index| &self.services[*index].networks);
            let networks: BTreeSet<NetworkIndex> = networks.copied().collect();
            for (label, role) in [("primary", Role::Primary), ("replicas", Role::Replica)] {
                let mut replicas = vec![];
                for (index, replica) in inputs.replicas.iter().enumerate() {
                    let Replica { key, slot, reachable, member, .. } = replica;
                    let is_usable = *reachable || role == Role::Primary;
                    if member.role == Some(role)
                        && is_usable
                        && slot.is_some()
                        && keys.contains(&key)
                    {
                        replicas.push(index);
                    }
                }
                for parent in keys.iter().map(|key| key.service.as_str()).chain([scope]) {
                    let name = format!("{label}.{parent}.{project}").to_ascii_lowercase();
                    if self.fqdn(&name).is_some() {
                        self.insert_name(&name, &networks, NameTarget::Role(replicas.clone()));
                    }
                }
            }
        }
    }

    /// Makes a container the owner of an address. If the address has another owner already, it is disputed.
    fn set_owner(&mut self, address: IpAddr, container: usize) {
        match self.address_owners.entry(address) {
            btree_map::Entry::Vacant(entry) => {
                entry.insert(Owner::Container(container));
            }
            btree_map::Entry::Occupied(mut entry) => {
                if *entry.get() != Owner::Container(container) {
                    entry.insert(Owner::Disputed);
                }
            }
        }
    }

    /// Inserts a name, and the names between it and the domain. Containers on these networks may resolve them.
    fn insert_name(&mut self, name: &str, networks: &BTreeSet<NetworkIndex>, target: NameTarget) {
        match self.names.get_mut(name) {
            None => {
                let entry =
                    NameEntry { networks: networks.clone(), target, has_names_below: false };
                self.names.insert(name.into(), entry);
            }
            Some(entry) => {
                entry.networks.extend(networks);
                match (&mut entry.target, target) {
                    (NameTarget::Replicas(replicas), NameTarget::Replicas(new_replicas)) => {
                        replicas.extend(new_replicas)
                    }
                    (existing @ NameTarget::EmptyNonTerminal, target) => *existing = target,
                    // If names differ only by case, the first one wins.
                    (
                        NameTarget::Service(_)
                        | NameTarget::Replicas(_)
                        | NameTarget::Role(_)
                        | NameTarget::Port { .. },
                        _,
                    ) => {}
                }
            }
        }
        let mut suffix = name;
        while let Some((_, parent)) = suffix.split_once('.') {
            if let Some(entry) = self.names.get_mut(parent) {
                entry.has_names_below = true;
                // The names above it have these networks already, too.
                if networks.is_subset(&entry.networks) {
                    return;
                }
                entry.networks.extend(networks);
            } else {
                let entry = NameEntry {
                    networks: networks.clone(),
                    target: NameTarget::EmptyNonTerminal,
                    has_names_below: true,
                };
                self.names.insert(parent.into(), entry);
            }
            suffix = parent;
        }
    }

    /// The full name in the domain. `None` if it is too long for DNS; the zone records such names.
    fn fqdn(&mut self, prefix: &str) -> Option<Arc<str>> {
        if fits_into_dns(prefix) {
            return Some(format!("{prefix}.{DOMAIN}").into());
        }
        self.overlong_names.insert(prefix.to_owned());
        None
    }
}

/// The name of a service in the domain, without the domain.
fn name_in_domain(key: &ServiceKey) -> String {
    format!("{}.{}", key.service, key.project).to_ascii_lowercase()
}

/// The name of a replica by its number, without the domain. Containers of `fizz run` have none.
pub(super) fn slot_name(replica: &Replica) -> Option<String> {
    Some(format!("{}.{}", replica.slot?, name_in_domain(&replica.key)))
}

fn container_name(replica: &Replica) -> String {
    replica.name.as_str().to_ascii_lowercase()
}

/// Whether a replica has only the usual names, and all of them fit into DNS.
pub(super) fn is_plain(replica: &Replica) -> bool {
    replica.member.host_names.is_empty()
        && fits_into_dns(&container_name(replica))
        && slot_name(replica).is_none_or(|name| fits_into_dns(&name))
}
