//! Answers DNS questions from the cluster's zone, `fizz.internal`. What a client may resolve depends on its networks.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use fizz_model::NodeId;
use ipnet::IpNet;

use super::{
    ADDRESSES_MAX, AddressOrder, Answer, Data, Question, RecordKind, Resolvers, SoaZone, Zone,
    index::{ContainerEntry, NameEntry, NameTarget, NetworkIndex, Owner, ReadyReplica},
    name::{ReverseName, parse_reverse_name, parse_short_id},
};

/// The priority in SRV records of replicas on other nodes, if those on the client's own node (the near ones) come
/// first.
const FAR_PRIORITY: u16 = 10;

/// The client that sent a query.
#[derive(Clone, Copy)]
pub(super) enum Client {
    /// A node of the cluster, which sees everything.
    Host,
    Container(usize),
}

pub(super) fn identify_client(zone: &Zone, address: IpAddr) -> Option<Client> {
    let address = address.to_canonical();
    if address.is_loopback() {
        return Some(Client::Host);
    }
    match zone.address_owners.get(&address)? {
        Owner::Node(_) | Owner::ThisNode => Some(Client::Host),
        Owner::Container(replica) => Some(Client::Container(*replica)),
        Owner::Disputed => None,
    }
}

pub(super) fn answer(zone: &Zone, client: IpAddr, question: &Question, rotation: usize) -> Answer {
    let Some(client) = identify_client(zone, client) else { return Answer::UnknownClient };
    let client_view =
        ClientView { zone, client, kind: question.kind, rotation, only_network: None };
    if let Some(prefix) = question.name.strip_cluster_domain() {
        return client_view.answer_in_domain(prefix);
    }
    if let Some(reverse_name) = parse_reverse_name(question.name.as_str())
        && client_view.is_cluster_range(reverse_name.net)
    {
        return client_view.answer_reverse(reverse_name);
    }
    match client {
        Client::Host => Answer::Forward(Resolvers::Host),
        Client::Container(replica) => {
            let name = question.name.as_str();
            let container = &zone.replicas[replica];
            let links = container.service.map(|service| &zone.services[service].external_links);
            let linked = links.and_then(|links| links.get(name));
            // In Docker Swarm `web` has one virtual address, and `tasks.web` those of the replicas, as `web` has here.
            let answer = linked
                .and_then(|target| client_view.answer_short_name(target, container))
                .or_else(|| client_view.answer_short_name(name, container))
                .or_else(|| client_view.answer_short_name(name.strip_prefix("tasks.")?, container))
                .or_else(|| client_view.answer_name_on_network(name, container));
            answer.unwrap_or_else(|| forward_or_refuse(zone, container))
        }
    }
}

/// The answer to a container's question about a name outside of the cluster.
fn forward_or_refuse(zone: &Zone, client: &ContainerEntry) -> Answer {
    let resolvers = client.service.and_then(|number| zone.services[number].resolvers.clone());
    let is_in_cluster = |address: &IpAddr| zone.ranges.iter().any(|range| range.contains(address));
    match resolvers {
        Some(resolvers) if !client.internal_only || resolvers.iter().all(is_in_cluster) => {
            Answer::Forward(Resolvers::Service(resolvers))
        }
        None if !client.internal_only => Answer::Forward(Resolvers::Host),
        // NXDOMAIN and not REFUSED, which some resolvers treat as a timeout.
        Some(_) | None => Answer::NxDomain(SoaZone::Root),
    }
}

/// The part of the zone that a client may resolve, for one question.
#[derive(Clone, Copy)]
struct ClientView<'a> {
    zone: &'a Zone,
    client: Client,
    kind: RecordKind,
    rotation: usize,
    /// The one of the client's networks that the question names.
    only_network: Option<NetworkIndex>,
}

/// The replicas whose addresses a name resolves to.
#[derive(Clone, Copy)]
enum ReplicaSet {
    Service(usize),
    /// A service by an alias that exists on this network only.
    Alias(usize, NetworkIndex),
    /// A container, if it is ready.
    Replica(usize),
    /// A container, ready or not.
    Member(usize),
}

impl ClientView<'_> {
    /// Resolves a name in the domain, given without the domain.
    fn answer_in_domain(&self, prefix: &str) -> Answer {
        if prefix.is_empty() {
            return self.answer_single_record(RecordKind::Soa, Data::Soa, SoaZone::Domain);
        }
        let entry = self.zone.names.get(prefix).filter(|entry| self.may_resolve(entry));
        let node = self.zone.nodes.get(prefix).map(|number| &self.zone.hosts[*number]);
        match (node, entry) {
            (Some(node), _) => {
                let addresses = node
                    .addresses
                    .iter()
                    .filter_map(|address| self.address_record(*address))
                    .collect();
                self.answer_existing(addresses, vec![], SoaZone::Domain)
            }
            (None, Some(entry)) => self.answer_entry(entry, SoaZone::Domain),
            (None, None) => Answer::NxDomain(SoaZone::Domain),
        }
    }

    fn answer_entry(&self, entry: &NameEntry, apex: SoaZone) -> Answer {
        match &entry.target {
            NameTarget::EmptyNonTerminal => self.answer_existing(vec![], vec![], apex),
            NameTarget::Service(service) => {
                self.answer_addresses(&[ReplicaSet::Service(*service)], apex)
            }
            target @ (NameTarget::Replicas(_) | NameTarget::Role(_)) => {
                let mut replica_sets = vec![];
                self.add_target(target, &mut replica_sets);
                self.answer_addresses(&replica_sets, apex)
            }
            NameTarget::Port { service, number } => self.answer_srv(*service, *number, apex),
        }
    }

    /// Resolves a name without the domain: a link of the client's service, a name in its project, an alias on its networks or
    /// a container, those of its own project first; otherwise another project's service on its networks, or a name that includes its project.
    /// A name that the client may not resolve gets a negative answer,
    /// so that it is not forwarded to an upstream resolver. `None`: the name is not in the zone.
    fn answer_short_name(&self, name: &str, client: &ContainerEntry) -> Option<Answer> {
        let mut replica_sets = vec![];
        let link = client.service.and_then(|number| self.zone.services[number].links.get(name));
        replica_sets.extend(link.map(|number| ReplicaSet::Service(*number)));
        let project_entry = self.zone.names.get(format!("{name}.{}", client.project).as_str());
        let mut exists = false;
        match project_entry.map(|entry| (entry, &entry.target)) {
            None | Some((_, NameTarget::EmptyNonTerminal)) => {}
            // An alias must not add addresses to those of a role.
            Some((entry, NameTarget::Port { .. } | NameTarget::Role(_)))
                if self.may_resolve(entry) =>
            {
                return Some(self.answer_entry(entry, SoaZone::Root));
            }
            Some((_, NameTarget::Port { .. })) => exists = true,
            Some((entry, target)) => {
                exists = true;
                if self.may_resolve(entry) {
                    self.add_target(target, &mut replica_sets);
                }
            }
        }
        for network in self.networks() {
            let services = self.zone.aliases[network].get(name).into_iter().flatten();
            replica_sets.extend(services.map(|service| ReplicaSet::Alias(*service, network)));
        }
        exists |= self.add_containers_named(name, &mut replica_sets);
        if replica_sets.iter().any(|set| self.project_of(*set) == &*client.project) {
            replica_sets.retain(|set| self.project_of(*set) == &*client.project);
        }
        if replica_sets.is_empty() {
            replica_sets.extend(self.reachable_services_named(name));
        }
        if !replica_sets.is_empty() {
            return Some(self.answer_addresses(&replica_sets, SoaZone::Root));
        }
        match self.zone.names.get(name).map(|entry| (entry, &entry.target)) {
            None | Some((_, NameTarget::EmptyNonTerminal)) => {
                exists.then_some(Answer::NxDomain(SoaZone::Root))
            }
            Some((entry, _)) if self.may_resolve(entry) => {
                Some(self.answer_entry(entry, SoaZone::Root))
            }
            Some(_) => Some(Answer::NxDomain(SoaZone::Root)),
        }
    }

    /// Resolves `NAME.NETWORK`, as Docker does. Any other name under that of a network is not the cluster's.
    fn answer_name_on_network(&self, name: &str, client: &ContainerEntry) -> Option<Answer> {
        self.networks().find_map(|network| {
            let prefix =
                name.strip_suffix(&*self.zone.network_names[network])?.strip_suffix('.')?;
            let view = Self { only_network: Some(network), ..*self };
            view.answer_short_name(prefix, client).filter(|it| !matches!(it, Answer::NxDomain(_)))
        })
    }

    /// Adds the containers on the client's networks that have this name or short id. Returns whether any container has it.
    fn add_containers_named(&self, name: &str, replica_sets: &mut Vec<ReplicaSet>) -> bool {
        let is_visible = |index: &usize| {
            self.zone.replicas[*index].addresses.iter().any(|entry| self.shares_network(entry.0))
        };
        let by_id = parse_short_id(name).and_then(|id| self.zone.short_ids.get(&id)).copied();
        replica_sets.extend(by_id.filter(is_visible).map(ReplicaSet::Member));

        let namesakes = self.zone.containers.get(name).map_or(&[][..], Vec::as_slice);
        let is_any_ready = namesakes.iter().any(|index| self.zone.replicas[*index].ready);
        for index in namesakes.iter().copied().filter(is_visible) {
            // Its peers may have to reach it before it can become healthy.
            if self.zone.replicas[index].is_starting && !is_any_ready {
                replica_sets.push(ReplicaSet::Member(index));
            } else {
                replica_sets.push(ReplicaSet::Replica(index));
            }
        }
        by_id.is_some() || !namesakes.is_empty()
    }

    fn project_of(&self, replica_set: ReplicaSet) -> &str {
        match replica_set {
            ReplicaSet::Service(index) | ReplicaSet::Alias(index, _) => {
                &self.zone.services[index].project
            }
            ReplicaSet::Replica(index) | ReplicaSet::Member(index) => {
                &self.zone.replicas[index].project
            }
        }
    }

    /// Adds the replicas that a name stands for.
    fn add_target(&self, target: &NameTarget, replica_sets: &mut Vec<ReplicaSet>) {
        match target {
            NameTarget::Service(service) => replica_sets.push(ReplicaSet::Service(*service)),
            NameTarget::Replicas(containers) => {
                let rank = |index: usize| self.zone.replicas[index].rank;
                let best = containers.iter().map(|index| rank(*index)).max();
                // A container that is not the best one still finds itself, as one that is not ready does.
                replica_sets.extend(containers.iter().map(|&index| {
                    if Some(rank(index)) == best {
                        ReplicaSet::Member(index)
                    } else {
                        ReplicaSet::Replica(index)
                    }
                }));
            }
            NameTarget::Role(containers) => {
                replica_sets.extend(containers.iter().copied().map(ReplicaSet::Member));
            }
            NameTarget::EmptyNonTerminal | NameTarget::Port { .. } => {}
        }
    }

    /// The services of any project that have this name and share a network with the client.
    fn reachable_services_named(&self, name: &str) -> impl Iterator<Item = ReplicaSet> {
        let services = self.zone.plain_names.get(name).into_iter().flatten().copied();
        let reachable = services.filter(|service| {
            let networks = &self.zone.services[*service].networks;
            networks.iter().any(|network| self.shares_network(*network))
        });
        reachable.map(ReplicaSet::Service)
    }

    fn is_cluster_range(&self, range: IpNet) -> bool {
        self.zone.ranges.iter().any(|cluster_range| cluster_range.contains(&range))
    }

    /// Resolves a reverse name.
    fn answer_reverse(&self, reverse_name: ReverseName) -> Answer {
        let ReverseName { net, has_invalid_labels } = reverse_name;
        let apex = if net.addr().is_ipv4() { SoaZone::Reverse4 } else { SoaZone::Reverse6 };
        if has_invalid_labels {
            return Answer::NxDomain(apex);
        }
        if net.prefix_len() != net.max_prefix_len() {
            // There may be names below the name of a whole range.
            return self.answer_existing(vec![], vec![], apex);
        }
        let name = match self.zone.address_owners.get(&net.addr()) {
            Some(Owner::Container(replica)) => {
                let container = &self.zone.replicas[*replica];
                let is_visible = container.addresses.iter().any(|(network, addresses)| {
                    addresses.iter().any(|address| address == net.addr())
                        && self.shares_network(*network)
                });
                is_visible.then(|| Arc::clone(&container.reverse))
            }
            Some(Owner::Node(number)) => self.zone.hosts[*number].fqdn.clone(),
            Some(Owner::ThisNode | Owner::Disputed) | None => None,
        };
        match name {
            Some(name) => self.answer_single_record(RecordKind::Ptr, Data::Ptr(name), apex),
            None => Answer::NxDomain(apex),
        }
    }

    /// The addresses of the ready replicas, each once.
    fn answer_addresses(&self, replica_sets: &[ReplicaSet], apex: SoaZone) -> Answer {
        if !matches!(self.kind, RecordKind::A | RecordKind::Aaaa) {
            return self.answer_existing(vec![], vec![], apex);
        }
        let mut candidates = vec![];
        for replica_set in replica_sets {
            self.for_each_ready(*replica_set, |ready| {
                let v4 = ready.addresses.v4.map(IpAddr::V4);
                let v6 = ready.addresses.v6.map(IpAddr::V6);
                let address = if self.kind == RecordKind::A { v4 } else { v6 };
                candidates.extend(address.map(|address| (ready.node, address)));
            });
        }
        self.sort_and_rotate(&mut candidates, |pair| pair.0);
        let mut unique: Vec<IpAddr> = vec![];
        for (_, address) in candidates {
            if unique.len() == ADDRESSES_MAX {
                break;
            }
            // There are so few that a set would not be faster.
            if !unique.contains(&address) {
                unique.push(address);
            }
        }
        self.answer_existing(
            unique.into_iter().filter_map(|address| self.address_record(address)).collect(),
            vec![],
            apex,
        )
    }

    /// The SRV records of a port, and the addresses of the replicas.
    fn answer_srv(&self, service: usize, port: u16, apex: SoaZone) -> Answer {
        if self.kind != RecordKind::Srv {
            return self.answer_existing(vec![], vec![], apex);
        }
        let mut replicas = BTreeSet::new();
        self.for_each_ready(ReplicaSet::Service(service), |ready| replicas.extend(ready.replica));
        let mut replicas: Vec<&ContainerEntry> =
            replicas.into_iter().map(|index| &self.zone.replicas[index]).collect();
        self.sort_and_rotate(&mut replicas, |entry| entry.node);
        let mut records = vec![];
        let mut additional = vec![];
        for container in replicas.into_iter().take(ADDRESSES_MAX) {
            let Some(target) = &container.fqdn else { continue };
            let priority = if self.is_near(container.node) { 0 } else { FAR_PRIORITY };
            records.push(Data::Srv { priority, port, target: Arc::clone(target) });
            for (_, addresses) in
                container.addresses.iter().filter(|entry| self.shares_network(entry.0))
            {
                let published = addresses.published();
                let addresses =
                    [published.v4.map(Data::A), published.v6.map(Data::Aaaa)].into_iter().flatten();
                additional.extend(addresses.map(|address| (Arc::clone(target), address)));
            }
        }
        additional.dedup();
        self.answer_existing(records, additional, apex)
    }

    /// Calls a function for each ready replica of a set, on each network that the client shares with it. The client
    /// itself counts as ready, as its health check may connect to it by name.
    fn for_each_ready(&self, replica_set: ReplicaSet, mut visit: impl FnMut(&ReadyReplica)) {
        self.unready_client_in(replica_set).iter().for_each(&mut visit);
        match replica_set {
            ReplicaSet::Service(service) => {
                let ready = &self.zone.services[service].ready;
                let shared = ready.iter().filter(|pair| self.shares_network(*pair.0));
                shared.flat_map(|pair| pair.1).for_each(visit);
            }
            ReplicaSet::Alias(service, network) => {
                let ready = &self.zone.services[service].ready;
                ready.get(&network).into_iter().flatten().for_each(visit);
            }
            ReplicaSet::Replica(replica) | ReplicaSet::Member(replica) => {
                let container = &self.zone.replicas[replica];
                let is_found = container.ready || matches!(replica_set, ReplicaSet::Member(_));
                let shared = container
                    .addresses
                    .iter()
                    .filter(|entry| is_found && self.shares_network(entry.0));
                shared.for_each(|(_, addresses)| {
                    visit(&ReadyReplica {
                        replica: Some(replica),
                        node: container.node,
                        addresses: addresses.published(),
                    })
                });
            }
        }
    }

    /// The client with its first address, if it is a container that belongs to a set and is not ready.
    fn unready_client_in(&self, replica_set: ReplicaSet) -> Option<ReadyReplica> {
        let Client::Container(replica) = self.client else { return None };
        let client = Some(&self.zone.replicas[replica]).filter(|client| !client.ready)?;
        let is_in_set = match replica_set {
            // A one-off container has no full name, and is no replica of its service.
            ReplicaSet::Service(service) | ReplicaSet::Alias(service, _) => {
                client.service == Some(service)
                    && client.fqdn.is_some()
                    && !client.is_name_of_primary
            }
            ReplicaSet::Replica(other) => other == replica,
            ReplicaSet::Member(_) => false,
        };
        if !is_in_set {
            return None;
        }
        let (_, addresses) = client.addresses.first()?;
        Some(ReadyReplica {
            replica: Some(replica),
            node: client.node,
            addresses: addresses.published(),
        })
    }

    /// Rotates the items, so that each is first equally often. Near ones come before the others if that is configured.
    fn sort_and_rotate<T>(&self, items: &mut [T], node: impl Fn(&T) -> NodeId) {
        items.sort_by_key(|item| !self.is_near(node(item)));
        let near_count = items.partition_point(|item| self.is_near(node(item)));
        let (near, far) = items.split_at_mut(near_count);
        for group in [near, far] {
            let offset = self.rotation.checked_rem(group.len()).unwrap_or(0);
            group.rotate_left(offset);
        }
    }

    /// Whether a node is near the client. If near nodes are not preferred, all are.
    fn is_near(&self, node: NodeId) -> bool {
        match (self.zone.order, self.client) {
            (AddressOrder::Rotated, _) => true,
            (AddressOrder::NearestFirst, Client::Host) => node == self.zone.me,
            (AddressOrder::NearestFirst, Client::Container(index)) => {
                node == self.zone.replicas[index].node
            }
        }
    }

    fn may_resolve(&self, entry: &NameEntry) -> bool {
        match self.client {
            Client::Host => true,
            Client::Container(_) => self.networks().any(|net| entry.networks.contains(&net)),
        }
    }

    fn shares_network(&self, network: NetworkIndex) -> bool {
        match self.client {
            Client::Host => true,
            Client::Container(_) => self.networks().any(|net| net == network),
        }
    }

    /// The networks of the client, if it is a container.
    fn networks(&self) -> impl Iterator<Item = NetworkIndex> {
        let addresses = match self.client {
            Client::Host => &[][..],
            Client::Container(index) => &self.zone.replicas[index].addresses[..],
        };
        let networks = addresses.iter().map(|entry| entry.0);
        networks.filter(|network| self.only_network.is_none_or(|only| only == *network))
    }

    /// The record of an address; `None` if the question is for another type.
    fn address_record(&self, address: IpAddr) -> Option<Data> {
        match (self.kind, address) {
            (RecordKind::A, IpAddr::V4(v4)) => Some(Data::A(v4)),
            (RecordKind::Aaaa, IpAddr::V6(v6)) => Some(Data::Aaaa(v6)),
            (
                RecordKind::A
                | RecordKind::Aaaa
                | RecordKind::Srv
                | RecordKind::Ptr
                | RecordKind::Soa
                | RecordKind::Any
                | RecordKind::Other,
                _,
            ) => None,
        }
    }

    /// The answer about a name that has only one record.
    fn answer_single_record(&self, kind: RecordKind, data: Data, apex: SoaZone) -> Answer {
        let records = if self.kind == kind { vec![data] } else { vec![] };
        self.answer_existing(records, vec![], apex)
    }

    /// The answer about a name that exists.
    fn answer_existing(
        &self,
        records: Vec<Data>,
        additional: Vec<(Arc<str>, Data)>,
        apex: SoaZone,
    ) -> Answer {
        if self.kind == RecordKind::Any {
            return Answer::Found { records: vec![Data::Minimal], additional: vec![] };
        }
        if records.is_empty() {
            Answer::NoData(apex)
        } else {
            Answer::Found { records, additional }
        }
    }
}
