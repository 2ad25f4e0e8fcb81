//! Computes the desired contents of the maps of the eBPF load balancer for published ports, without any I/O.
//!
//! A pool's *table* is its lookup table for Maglev consistent hashing.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use fizz_cluster::topology::{self, AddressLayout, Pool, PublishedPort};
use fizz_model::{NodeId, spec::Protocol};
use ipnet::IpNet;

use super::{
    IngressError,
    id_allocator::IdAllocator,
    layout::{
        self, AFFINITY, Address, Backend, BackendKey, DRAINING, Frontend, FrontendKey, HOST_OWNED,
        LOCAL_FIRST, Range, SOURCE_RANGES, Settings, TableKey, V6,
    },
};

/// The desired ingress configuration of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredIngress {
    /// The address ranges of the cluster.
    pub plan: AddressLayout,
    /// This node.
    pub me: NodeId,
    /// The cookie of the host's network namespace.
    pub host_netns_cookie: u64,
    /// The index and the MTU of the WireGuard device of the mesh between the nodes.
    pub mesh: (u32, u32),
    /// The gateways of all nodes: their addresses in the mesh, between which packets are encapsulated.
    pub gateways: BTreeMap<NodeId, BTreeSet<Ipv4Addr>>,
    /// The node's own addresses.
    pub local_addresses: BTreeSet<IpAddr>,
    /// The published ports.
    pub pools: BTreeMap<PublishedPort, Pool>,
    /// The published ports that a process of the host uses itself.
    pub host_owned_ports: BTreeSet<PublishedPort>,
    /// The node's end of each local container's veth pair, by the container's address.
    pub links: BTreeMap<Ipv4Addr, u32>,
    /// The cookie of each local container's network namespace, by the container's address. Those of earlier calls may be
    /// left out.
    pub netns_cookies: BTreeMap<Ipv4Addr, u64>,
    /// How long the replicas of each node may take to answer the first packet of a connection.
    pub answer_timeouts: BTreeMap<NodeId, Duration>,
}

impl DesiredIngress {
    /// Whether two configurations differ in their published ports at most.
    pub(super) fn equals_except_pools(&self, other: &Self) -> bool {
        let Self {
            plan,
            me,
            host_netns_cookie,
            mesh,
            gateways,
            local_addresses,
            links,
            netns_cookies,
            answer_timeouts,
            ..
        } = self;
        *plan == other.plan
            && self.host_owned_ports == other.host_owned_ports
            && (*me, *host_netns_cookie, *mesh) == (other.me, other.host_netns_cookie, other.mesh)
            && *gateways == other.gateways
            && *local_addresses == other.local_addresses
            && *links == other.links
            && *netns_cookies == other.netns_cookies
            && *answer_timeouts == other.answer_timeouts
    }
}

/// The allocated indexes of pools and backends, and the known cookies of the containers' network namespaces.
#[derive(Clone)]
pub(super) struct KnownIds {
    pub(super) pools: IdAllocator<FrontendKey>,
    pub(super) backends: IdAllocator<BackendKey>,
    pub(super) netns_cookies: BTreeMap<Ipv4Addr, u64>,
}

/// The contents of all maps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DesiredMaps {
    pub(super) settings: Settings,
    pub(super) local_addresses: BTreeSet<Address>,
    pub(super) gateways: BTreeSet<u32>,
    pub(super) container_by_link: BTreeMap<u32, u32>,
    pub(super) container_by_netns: BTreeMap<u64, u32>,
    pub(super) frontends: BTreeMap<FrontendKey, Frontend>,
    pub(super) ranges: BTreeSet<(u32, Range)>,
    pub(super) tables: BTreeMap<TableKey, Vec<u16>>,
    pub(super) backends: BTreeMap<u32, Backend>,
    pub(super) backend_by_address: BTreeMap<BackendKey, u32>,
}

impl DesiredMaps {
    pub(super) fn from_desired(
        desired: &DesiredIngress,
        known_ids: &mut KnownIds,
    ) -> Result<Self, IngressError> {
        known_ids.netns_cookies.extend(&desired.netns_cookies);
        known_ids.netns_cookies.retain(|address, _| desired.links.contains_key(address));
        let mut maps = Self {
            settings: settings(desired),
            local_addresses: desired
                .local_addresses
                .iter()
                .map(|local| Address::from(*local))
                .collect(),
            gateways: desired
                .gateways
                .values()
                .flatten()
                .map(|gateway| layout::v4_to_be(*gateway))
                .collect(),
            container_by_link: desired
                .links
                .iter()
                .map(|(address, ifindex)| (*ifindex, layout::v4_to_be(*address)))
                .collect(),
            container_by_netns: known_ids
                .netns_cookies
                .iter()
                .map(|(address, cookie)| (*cookie, layout::v4_to_be(*address)))
                .collect(),
            ..Self::default()
        };
        let local_gateways = desired.gateways.get(&desired.me).into_iter().flatten();
        for gateway in local_gateways {
            let gateway_addresses = [IpAddr::V4(*gateway), desired.plan.v6(*gateway).into()];
            maps.local_addresses.extend(gateway_addresses.map(Address::from));
        }
        maps.add_ports(desired, known_ids, &desired.pools)?;
        Ok(maps)
    }

    /// The part of the maps that belongs to these ports.
    pub(super) fn of_ports<'a>(
        desired: &DesiredIngress,
        known_ids: &mut KnownIds,
        ports: impl IntoIterator<Item = (&'a PublishedPort, &'a Pool)>,
    ) -> Result<Self, IngressError> {
        let mut maps = Self::default();
        maps.add_ports(desired, known_ids, ports)?;
        Ok(maps)
    }

    fn add_ports<'a>(
        &mut self,
        desired: &DesiredIngress,
        known_ids: &mut KnownIds,
        ports: impl IntoIterator<Item = (&'a PublishedPort, &'a Pool)>,
    ) -> Result<(), IngressError> {
        let mut supported = ports.into_iter().filter(|port| is_supported(port.0));
        supported.try_for_each(|(port, pool)| self.add_port(desired, known_ids, port, pool))
    }

    fn add_port(
        &mut self,
        desired: &DesiredIngress,
        known_ids: &mut KnownIds,
        port: &PublishedPort,
        pool: &Pool,
    ) -> Result<(), IngressError> {
        let map_entry =
            |backend: &topology::Backend| backend_entry(desired, backend, port.protocol);
        let mut pool = pool.clone();
        // Backends without a map entry are not reachable yet.
        pool.active.retain(|replica| map_entry(replica).is_some());
        pool.draining.retain(|replica| map_entry(replica).is_some());
        let flag = |is_set: bool, flag| if is_set { flag } else { 0 };
        let flags = flag(!pool.source_ranges.is_empty(), SOURCE_RANGES)
            | flag(pool.affinity, AFFINITY)
            | flag(pool.local_first, LOCAL_FIRST)
            | flag(desired.host_owned_ports.contains(port), HOST_OWNED);
        // Each address family of clients has its own pool.
        let mut pool_indexes = [None; 2];
        for v6 in [false, true].into_iter().filter(|v6| port.has_family(*v6)) {
            let key = frontend_key(port, v6);
            let pool_index = known_ids.pools.allocate(key)?;
            self.frontends.insert(key, Frontend { pool: pool_index, flags });
            self.ranges
                .extend(pool.source_ranges.iter().map(|range| range_key(pool_index, *range)));
            pool_indexes[usize::from(v6)] = Some(pool_index);
        }
        let draining = pool.draining.iter().map(|backend| (backend, false));
        for (replica, is_active) in
            draining.chain(pool.active.iter().map(|backend| (backend, true)))
        {
            let Some(backend) = map_entry(replica) else { continue };
            for (v6, flag) in [(false, 0), (true, V6)] {
                let pool = [false, true]
                    .into_iter()
                    .filter(|&client| is_active && uses_ipv6(replica, client) == v6)
                    .find_map(|client| pool_indexes[usize::from(client)]);
                let key = backend_key(replica, port.protocol, v6);
                let index = known_ids.backends.allocate(key)?;
                self.backend_by_address.entry(key).or_insert(index);
                let draining_flag = if pool.is_some() { 0 } else { DRAINING };
                let pool =
                    pool.or_else(|| pool_indexes.into_iter().flatten().next()).unwrap_or_default();
                self.put_backend(index, Backend { flags: flag | draining_flag, pool, ..backend });
            }
        }
        let backend_indexes = |backend: &topology::Backend| {
            [false, true].map(|client| {
                let key = backend_key(backend, port.protocol, uses_ipv6(backend, client));
                known_ids.backends.get(&key).and_then(|index| u16::try_from(index).ok())
            })
        };
        let table = pool.table(desired.me, backend_indexes);
        let fallback_table =
            if pool.local_first { pool.fallback_table(backend_indexes) } else { vec![] };
        for (family, pool_index) in pool_indexes.into_iter().enumerate() {
            let Some(pool) = pool_index else { continue };
            for (fallback, slots) in
                [(0, &table), (1, &fallback_table)].into_iter().filter(|table| !table.1.is_empty())
            {
                let slots = slots.iter().filter_map(|slot| slot[family]).collect();
                self.tables.insert(TableKey { pool, fallback }, slots);
            }
        }
        Ok(())
    }

    /// A backend of several ports belongs to the pool of the first port by which it gets connections.
    fn put_backend(&mut self, index: u32, backend: Backend) {
        let existing = self.backends.entry(index).or_insert(backend);
        if existing.flags & DRAINING != 0 && backend.flags & DRAINING == 0 {
            *existing = backend;
        }
    }

    /// Replaces the part of the maps that belongs to some ports.
    pub(super) fn replace(&mut self, old: &Self, new: Self) {
        fn replace_entries<K: Ord, V>(
            entries: &mut BTreeMap<K, V>,
            old: &BTreeMap<K, V>,
            new: BTreeMap<K, V>,
        ) {
            for key in old.keys() {
                entries.remove(key);
            }
            entries.extend(new);
        }
        for range in &old.ranges {
            self.ranges.remove(range);
        }
        self.ranges.extend(new.ranges);
        replace_entries(&mut self.frontends, &old.frontends, new.frontends);
        replace_entries(&mut self.tables, &old.tables, new.tables);
        replace_entries(&mut self.backends, &old.backends, new.backends);
        replace_entries(
            &mut self.backend_by_address,
            &old.backend_by_address,
            new.backend_by_address,
        );
    }

    /// A bit for each TCP port, then one for each UDP port: whether it has a frontend. By the index of the 64-bit word.
    pub(super) fn port_bitmap(&self) -> BTreeMap<u32, u64> {
        let mut words: BTreeMap<u32, u64> = BTreeMap::new();
        for key in self.frontends.keys() {
            let udp = u32::from(key.protocol == Protocol::Udp.number()) << 16;
            let bit = u32::from(u16::from_be(key.port)) | udp;
            *words.entry(bit / 64).or_default() |= 1 << (bit % 64);
        }
        words
    }

    /// The bits to set and the bits to clear, by the index of the word.
    pub(super) fn port_bitmap_changes(&self, old: &Self) -> BTreeMap<u32, (u64, u64)> {
        let old = old.port_bitmap();
        let new = self.port_bitmap();
        let words: BTreeSet<u32> = old.keys().chain(new.keys()).copied().collect();
        let word_of = |bitmap: &BTreeMap<u32, u64>, word| bitmap.get(&word).copied().unwrap_or(0);
        words
            .into_iter()
            .map(|word| {
                let old = word_of(&old, word);
                let new = word_of(&new, word);
                (word, (new & !old, old & !new))
            })
            .filter(|(_, bits)| *bits != (0, 0))
            .collect()
    }

    /// The number of backends in each pool that get new connections.
    pub(super) fn pool_sizes(&self) -> BTreeMap<u32, u32> {
        let mut pool_sizes: BTreeMap<u32, u32> =
            self.frontends.values().map(|frontend| (frontend.pool, 0)).collect();
        for backend in self.backends.values().filter(|backend| backend.flags & DRAINING == 0) {
            *pool_sizes.entry(backend.pool).or_default() += 1;
        }
        pool_sizes
    }
}

/// Whether the programs support a port's protocol. SCTP's checksum covers the ports, so the firewall translates SCTP.
pub(super) fn is_supported(port: &PublishedPort) -> bool {
    match port.protocol {
        Protocol::Tcp | Protocol::Udp => true,
        Protocol::Sctp => false,
    }
}

/// Whether a client is routed to a replica's IPv6 address. `client_is_ipv6`: whether the client uses IPv6.
const fn uses_ipv6(backend: &topology::Backend, client_is_ipv6: bool) -> bool {
    client_is_ipv6 && backend.ipv6
}

fn frontend_key(port: &PublishedPort, v6: bool) -> FrontendKey {
    let address = port.host_ip.filter(|address| !address.is_unspecified());
    FrontendKey {
        address: address.map(Address::from).unwrap_or_default(),
        port: port.port.to_be(),
        protocol: port.protocol.number(),
        v6: v6.into(),
    }
}

pub(super) fn backend_key(backend: &topology::Backend, protocol: Protocol, v6: bool) -> BackendKey {
    BackendKey {
        address: layout::v4_to_be(backend.address),
        port: backend.port.to_be(),
        protocol: protocol.number(),
        v6: v6.into(),
    }
}

/// The address and port of a backend.
pub(super) fn backend_address(settings: &Settings, backend: &Backend) -> SocketAddr {
    let port = u16::from_be(backend.port);
    if backend.flags & V6 == 0 {
        return (layout::v4_from_be(backend.address), port).into();
    }
    let [high, low] = settings.container_prefix;
    let words = [high, low, 0, backend.address].map(u32::to_ne_bytes);
    (Ipv6Addr::from_octets(words.concat().try_into().unwrap_or_default()), port).into()
}

/// The map entry of a backend; `None` if it is not reachable yet.
fn backend_entry(
    desired: &DesiredIngress,
    backend: &topology::Backend,
    protocol: Protocol,
) -> Option<Backend> {
    let is_local = backend.node == desired.me;
    let gateway = desired.gateways.get(&backend.node).and_then(|gateways| gateways.first());
    let answer_timeout = desired.answer_timeouts.get(&backend.node).map_or(0, Duration::as_nanos);
    Some(Backend {
        address: layout::v4_to_be(backend.address),
        port: backend.port.to_be(),
        protocol: protocol.number(),
        next_hop: if is_local { 0 } else { layout::v4_to_be(*gateway?) },
        ifindex: if is_local { *desired.links.get(&backend.address)? } else { 0 },
        answer_timeout_ns: u64::try_from(answer_timeout).unwrap_or(u64::MAX),
        ..Backend::default()
    })
}

/// The key of a longest-prefix-match trie: the prefix's length in bits, and the data.
fn range_key(pool: u32, range: IpNet) -> (u32, Range) {
    let (mapped_prefix_bits, prefix_bits) = match range {
        IpNet::V4(network) => (96, network.prefix_len()),
        IpNet::V6(network) => (0, network.prefix_len()),
    };
    (
        32 + mapped_prefix_bits + u32::from(prefix_bits),
        Range { pool, address: range.network().into() },
    )
}

fn settings(desired: &DesiredIngress) -> Settings {
    let first_words = |address: Ipv6Addr| {
        let octets = address.octets();
        let word =
            |index: usize| u32::from_ne_bytes([0, 1, 2, 3].map(|byte| octets[index * 4 + byte]));
        [word(0), word(1)]
    };
    let gateway = desired.gateways.get(&desired.me).and_then(|gateways| gateways.first());
    let (mesh_ifindex, mesh_mtu) = desired.mesh;
    Settings {
        netns_cookie: desired.host_netns_cookie,
        mesh_ifindex,
        mesh_mtu,
        gateway: gateway.map_or(0, |address| layout::v4_to_be(*address)),
        mesh_network: layout::v4_to_be(desired.plan.overlay().network()),
        mesh_mask: layout::v4_to_be(desired.plan.overlay().netmask()),
        container_prefix: first_words(desired.plan.v6(Ipv4Addr::UNSPECIFIED)),
        cluster_prefix: first_words(desired.plan.cluster_ipv6_prefix().network()),
        dns_server: layout::v4_to_be(topology::RESOLVER),
    }
}
