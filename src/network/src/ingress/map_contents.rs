//! Tracks the contents of the load balancer's eBPF maps, and computes the updates for a new configuration, without any
//! I/O.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use fizz_cluster::topology::{Pool, PublishedPort};

use super::{
    DesiredIngress, IngressError,
    desired_maps::{DesiredMaps, KnownIds, backend_key},
    id_allocator::IdAllocator,
    layout::{self, BackendKey},
    maps::{BACKENDS_MAX, POOLS_MAX, removed_entries},
};

/// The contents of the maps, as last read or written.
pub(super) struct MapContents {
    current: DesiredMaps,
    known_ids: KnownIds,
    /// The configuration that was applied last; `None` while the contents are those of an earlier daemon.
    applied: Option<DesiredIngress>,
    /// The published ports that route to each replica's port.
    ports_by_backend: PortsByBackend,
}

type PortsByBackend = BTreeMap<BackendKey, BTreeSet<PublishedPort>>;

/// The next update of the maps.
pub(super) struct MapUpdate {
    /// For a partial update: the present contents that it replaces, and the published ports to which they belong.
    partial: Option<(DesiredMaps, BTreeSet<PublishedPort>)>,
    pub(super) new: DesiredMaps,
}

impl MapContents {
    /// The contents that an earlier daemon has left.
    pub(super) fn from_previous_process(maps: DesiredMaps) -> Self {
        let pools = maps.frontends.iter().map(|(key, frontend)| (*key, frontend.pool)).collect();
        let netns_cookies = maps
            .container_by_netns
            .iter()
            .map(|(cookie, address)| (layout::v4_from_be(*address), *cookie));
        let known_ids = KnownIds {
            pools: IdAllocator::new("published ports", POOLS_MAX, pools),
            backends: IdAllocator::new(
                "replicas behind published ports",
                BACKENDS_MAX,
                maps.backend_by_address.clone(),
            ),
            netns_cookies: netns_cookies.collect(),
        };
        Self { current: maps, known_ids, applied: None, ports_by_backend: PortsByBackend::new() }
    }

    pub(super) fn current(&self) -> &DesiredMaps {
        &self.current
    }

    /// Computes the update for a configuration. If only published ports have changed, the update is partial, as of ten
    /// thousand services most stay the same.
    pub(super) fn next(&mut self, desired: &DesiredIngress) -> Result<MapUpdate, IngressError> {
        let known_ids = &mut self.known_ids;
        let Some(applied) =
            self.applied.as_ref().filter(|ingress| ingress.equals_except_pools(desired))
        else {
            return Ok(MapUpdate {
                partial: None,
                new: DesiredMaps::from_desired(desired, known_ids)?,
            });
        };
        let ports = changed_ports(&applied.pools, &self.ports_by_backend, &desired.pools);
        let mut maps_of = |ingress: &DesiredIngress| {
            DesiredMaps::of_ports(
                ingress,
                known_ids,
                ports.iter().filter_map(|port| ingress.pools.get_key_value(port)),
            )
        };
        let old = maps_of(applied)?;
        let new = maps_of(desired)?;
        Ok(MapUpdate { partial: Some((old, ports)), new })
    }

    /// The present contents of the maps that an update replaces.
    pub(super) fn old<'a>(&'a self, update: &'a MapUpdate) -> &'a DesiredMaps {
        update.partial.as_ref().map_or(&self.current, |partial| &partial.0)
    }

    /// Records that an update was written.
    pub(super) fn commit(&mut self, update: MapUpdate, desired: &DesiredIngress) {
        let old = update.partial.as_ref().map_or(&self.current, |partial| &partial.0);
        self.known_ids.pools.release(removed_entries(&old.frontends, &update.new.frontends));
        self.known_ids
            .backends
            .release(removed_entries(&old.backend_by_address, &update.new.backend_by_address));
        match (update.partial, &mut self.applied) {
            (Some((old, ports)), Some(applied)) => {
                self.current.replace(&old, update.new);
                for port in ports {
                    let old_pool = applied.pools.remove(&port);
                    for backend in old_pool.iter().flat_map(|pool| backend_keys((&port, pool))) {
                        let Some(ports) = self.ports_by_backend.get_mut(&backend) else { continue };
                        ports.remove(&port);
                        if ports.is_empty() {
                            self.ports_by_backend.remove(&backend);
                        }
                    }
                    if let Some(pool) = desired.pools.get(&port) {
                        record_ports(&mut self.ports_by_backend, (&port, pool));
                        applied.pools.insert(port, pool.clone());
                    }
                }
            }
            _ => {
                self.current = update.new;
                self.applied = Some(desired.clone());
                self.ports_by_backend.clear();
                desired
                    .pools
                    .iter()
                    .for_each(|pool| record_ports(&mut self.ports_by_backend, pool));
            }
        }
    }
}

/// The published ports that have changed, and all that share a port number or a replica with one of them, as their map
/// entries depend on each other. `ports_by_backend`: from before the change.
fn changed_ports(
    old: &BTreeMap<PublishedPort, Pool>,
    ports_by_backend: &PortsByBackend,
    new: &BTreeMap<PublishedPort, Pool>,
) -> BTreeSet<PublishedPort> {
    let mut pending: Vec<PublishedPort> = differing_keys(old, new).into_iter().cloned().collect();
    let mut ports = BTreeSet::new();
    while let Some(port) = pending.pop() {
        if !ports.insert(port.clone()) {
            continue;
        }
        let first_of_number = PublishedPort { host_ip: None, ..port.clone() };
        for pools in [old, new] {
            let same_number = pools
                .range(&first_of_number..)
                .map(|pair| pair.0)
                .take_while(|other| (other.protocol, other.port) == (port.protocol, port.port));
            pending.extend(same_number.cloned());
            let backends = pools.get_key_value(&port).into_iter().flat_map(backend_keys);
            pending.extend(
                backends.filter_map(|backend| ports_by_backend.get(&backend)).flatten().cloned(),
            );
        }
    }
    ports
}

fn record_ports(ports_by_backend: &mut PortsByBackend, (port, pool): (&PublishedPort, &Pool)) {
    for backend in backend_keys((port, pool)) {
        ports_by_backend.entry(backend).or_default().insert(port.clone());
    }
}

fn backend_keys<'a>(
    (port, pool): (&'a PublishedPort, &'a Pool),
) -> impl Iterator<Item = BackendKey> + 'a {
    pool.active
        .iter()
        .chain(&pool.draining)
        .map(|backend| backend_key(backend, port.protocol, false))
}

/// The keys whose values differ between two maps, found in one pass.
fn differing_keys<'a, K: Ord, V: PartialEq>(
    left: &'a BTreeMap<K, V>,
    right: &'a BTreeMap<K, V>,
) -> Vec<&'a K> {
    let mut left = left.iter().peekable();
    let mut right = right.iter().peekable();
    let mut keys = vec![];
    loop {
        let order = match (left.peek(), right.peek()) {
            (Some(left), Some(right)) => left.0.cmp(right.0),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return keys,
        };
        let left = left.next_if(|_| order.is_le());
        let right = right.next_if(|_| order.is_ge());
        if left.map(|entry| entry.1) != right.map(|entry| entry.1) {
            keys.extend(left.or(right).map(|entry| entry.0));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use fizz_cluster::topology::{AddressLayout, Backend};
    use fizz_model::{ClusterId, ContainerId, NodeId, spec::Protocol};
    use proptest::prelude::*;

    use super::*;

    const LOCAL_NODE: NodeId = NodeId(1);

    fn backend(number: u8) -> Backend {
        Backend {
            container: ContainerId(number.into()),
            address: Ipv4Addr::new(10, 100, 1, number),
            port: 80,
            node: LOCAL_NODE,
            ipv6: number.is_multiple_of(2),
        }
    }

    /// Generates up to five published ports from few port numbers, with replicas from a small set, so that several ports
    /// share a number or a replica.
    fn pools() -> impl Strategy<Value = BTreeMap<PublishedPort, Pool>> {
        let hosts =
            proptest::sample::select(vec![None, Some("127.0.0.1"), Some("0.0.0.0"), Some("::")]);
        let port = (0_u16..4, any::<bool>(), hosts).prop_map(|(port, udp, host)| {
            let protocol = if udp { Protocol::Udp } else { Protocol::Tcp };
            let host_ip = host.map(|host| host.parse().unwrap());
            PublishedPort { protocol, port: 8080 + port, host_ip }
        });
        let replicas = || proptest::collection::btree_set((2_u8..8).prop_map(backend), 0..3);
        let pool =
            (replicas(), replicas(), any::<bool>()).prop_map(|(active, draining, local_first)| {
                let draining = &draining - &active;
                Pool { active, draining, local_first, ..Pool::default() }
            });
        proptest::collection::btree_map(port, pool, 0..6)
    }

    fn desired(plan: AddressLayout, pools: BTreeMap<PublishedPort, Pool>) -> DesiredIngress {
        DesiredIngress {
            plan,
            me: LOCAL_NODE,
            host_netns_cookie: 1,
            mesh: (2, 1420),
            gateways: [(LOCAL_NODE, [Ipv4Addr::new(10, 100, 1, 1)].into())].into(),
            local_addresses: BTreeSet::new(),
            pools,
            host_owned_ports: BTreeSet::new(),
            // One of the replicas has no link yet.
            links: (2_u8..7).map(|number| (backend(number).address, number.into())).collect(),
            netns_cookies: BTreeMap::new(),
            answer_timeouts: BTreeMap::new(),
        }
    }

    proptest! {
        #[test]
        fn incremental_writes_give_the_complete_map(
            configurations in proptest::collection::vec(pools(), 1..8),
        ) {
            let plan = AddressLayout::new(ClusterId(7), "10.100.0.0/16".parse().unwrap(), 24).unwrap();
            let mut contents = MapContents::from_previous_process(DesiredMaps::default());
            let mut port_bitmap = BTreeMap::new();
            for pools in configurations {
                let desired = desired(plan, pools);
                let update = contents.next(&desired).unwrap();
                let old = contents.old(&update);
                let complete = DesiredMaps::from_desired(&desired, &mut contents.known_ids.clone()).unwrap();
                let pool_sizes = complete.pool_sizes();
                for (pool, size) in update.new.pool_sizes() {
                    prop_assert_eq!(pool_sizes.get(&pool), Some(&size));
                }
                for (word, (added, removed)) in update.new.port_bitmap_changes(old) {
                    let bits = port_bitmap.entry(word).or_default();
                    *bits = (*bits | added) & !removed;
                }
                port_bitmap.retain(|_, word| *word != 0);
                prop_assert_eq!(&port_bitmap, &complete.port_bitmap());
                contents.commit(update, &desired);
                prop_assert_eq!(&contents.current, &complete);
            }
        }
    }
}
