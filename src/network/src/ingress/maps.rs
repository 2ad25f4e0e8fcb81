//! The eBPF maps of the load balancer for published ports: read once at the start, then updated by their differences.
//!
//! Backends are added before their frontend and removed after it, so that no packet is ever routed to a missing
//! backend.

use std::{
    borrow::BorrowMut,
    collections::{BTreeMap, BTreeSet},
};

use aya::{
    Ebpf, Pod,
    maps::{Array, HashMap, LpmTrie, Map, MapData, MapError, lpm_trie::Key},
};
use fizz_cluster::topology::MAGLEV_TABLE_SIZE;
use fizz_model::spec::Protocol;

use super::{
    desired_maps::DesiredMaps,
    error::{IngressError, ignore_missing, map_error},
    flows::Flows,
    layout::{
        Address, Backend, BackendCounters, BackendKey, BackendState, DRAINING, Frontend,
        FrontendKey, HEALTHY, Pool, Range, SOURCE_RANGES, Settings, Table, TableKey,
    },
};

/// The largest number of frontends, of pools and of backends (`ebpf/layout.h`).
pub(super) const POOLS_MAX: usize = 65_536;
pub(super) const BACKENDS_MAX: usize = 65_536;

/// Up to this number of backends, each is looked up by its key. For more, the whole map is read, for which the kernel
/// iterates over all its buckets.
const KEY_LOOKUPS_MAX: usize = 256;

/// The maps that the daemon reads and writes. If a field's name differs from its map's, its comment starts with the map's.
pub(super) struct Maps {
    settings: Array<MapData, Settings>,
    /// `published`: a bit for each TCP port, and then for each UDP port.
    port_bitmap: Array<MapData, u64>,
    frontends: HashMap<MapData, FrontendKey, Frontend>,
    ranges: LpmTrie<MapData, Range, u32>,
    tables: HashMap<MapData, TableKey, Table>,
    pools: Array<MapData, Pool>,
    backends: Array<MapData, Backend>,
    /// `owners`: the index of the backend at an address and port.
    backend_by_address: HashMap<MapData, BackendKey, u32>,
    states: Array<MapData, BackendState>,
    /// `outs`: the backends that the programs have ejected, and the reason.
    ejected: HashMap<MapData, u32, u32>,
    counts: Array<MapData, BackendCounters>,
    pub(super) flows: Flows,
    /// `locals`: the node's own addresses.
    local_addresses: HashMap<MapData, Address, u32>,
    /// `peers`: the gateways of all nodes, which are their own addresses in the mesh.
    gateways: HashMap<MapData, u32, u32>,
    /// `ends`: the address of the container behind each link.
    container_by_link: HashMap<MapData, u32, u32>,
    /// `networks`: the address of the container in a network namespace, by the namespace's cookie.
    container_by_netns: HashMap<MapData, u64, u32>,
    drops: Array<MapData, u64>,
}

impl Maps {
    /// Takes the maps from the loaded programs.
    pub(super) fn take(loaded: &mut Ebpf) -> Result<Self, IngressError> {
        Ok(Self {
            settings: take_map(loaded, "settings")?,
            port_bitmap: take_map(loaded, "published")?,
            frontends: take_map(loaded, "frontends")?,
            ranges: take_map(loaded, "ranges")?,
            tables: take_map(loaded, "tables")?,
            pools: take_map(loaded, "pools")?,
            backends: take_map(loaded, "backends")?,
            backend_by_address: take_map(loaded, "owners")?,
            states: take_map(loaded, "states")?,
            ejected: take_map(loaded, "outs")?,
            counts: take_map(loaded, "counts")?,
            flows: Flows(take_map(loaded, "flows")?),
            local_addresses: take_map(loaded, "locals")?,
            gateways: take_map(loaded, "peers")?,
            container_by_link: take_map(loaded, "ends")?,
            container_by_netns: take_map(loaded, "networks")?,
            drops: take_map(loaded, "drops")?,
        })
    }

    /// Reads the contents, which an earlier daemon has written.
    pub(super) fn read(&self) -> Result<DesiredMaps, IngressError> {
        let backend_by_address: BTreeMap<BackendKey, u32> =
            collect_entries("owners", self.backend_by_address.iter())?;
        let mut backends = BTreeMap::new();
        for index in backend_by_address.values() {
            backends.insert(*index, self.backends.get(index, 0).map_err(map_error("backends"))?);
        }
        let tables: BTreeMap<TableKey, Table> = collect_entries("tables", self.tables.iter())?;
        let ranges: BTreeMap<(u32, Range), u32> = collect_entries(
            "ranges",
            self.ranges
                .iter()
                .map(|range| range.map(|(key, value)| ((key.prefix_len(), key.data()), value))),
        )?;
        Ok(DesiredMaps {
            settings: self.settings.get(&0, 0).map_err(map_error("settings"))?,
            local_addresses: collect_entries("locals", self.local_addresses.iter())?
                .into_keys()
                .collect(),
            gateways: collect_entries("peers", self.gateways.iter())?.into_keys().collect(),
            container_by_link: collect_entries("ends", self.container_by_link.iter())?,
            container_by_netns: collect_entries("networks", self.container_by_netns.iter())?,
            frontends: collect_entries("frontends", self.frontends.iter())?,
            ranges: ranges.into_keys().collect(),
            tables: tables.into_iter().map(|(key, table)| (key, table.slots.to_vec())).collect(),
            backends,
            backend_by_address,
        })
    }

    /// Updates the maps from `old` to `new`.
    pub(super) fn write(
        &mut self,
        old: &DesiredMaps,
        new: &DesiredMaps,
    ) -> Result<(), IngressError> {
        let port_changes = new.port_bitmap_changes(old);
        if old.settings != new.settings {
            self.settings.set(0, new.settings, 0).map_err(map_error("settings"))?;
        }
        insert_entries(
            "locals",
            &mut self.local_addresses,
            new.local_addresses.difference(&old.local_addresses).map(|key| (*key, 1)),
        )?;
        insert_entries(
            "peers",
            &mut self.gateways,
            new.gateways.difference(&old.gateways).map(|key| (*key, 1)),
        )?;
        insert_entries(
            "ends",
            &mut self.container_by_link,
            changed_entries(&old.container_by_link, &new.container_by_link),
        )?;
        insert_entries(
            "networks",
            &mut self.container_by_netns,
            changed_entries(&old.container_by_netns, &new.container_by_netns),
        )?;
        self.add_backends(old, new)?;
        for (prefix_bits, range) in new.ranges.difference(&old.ranges) {
            let key = Key::new(*prefix_bits, *range);
            self.ranges.insert(&key, 1, 0).map_err(map_error("ranges"))?;
        }
        for (key, slots) in
            new.tables.iter().filter(|table| old.tables.get(table.0) != Some(table.1))
        {
            let Ok(slots) = <[u16; MAGLEV_TABLE_SIZE]>::try_from(slots.as_slice()) else {
                continue;
            };
            self.tables.insert(key, Table { slots }, 0).map_err(map_error("tables"))?;
        }
        for (word, (added, _)) in &port_changes {
            self.change_port_bitmap(*word, |bits| bits | added)?;
        }
        insert_entries(
            "frontends",
            &mut self.frontends,
            changed_entries(&old.frontends, &new.frontends),
        )?;
        remove_entries(
            "frontends",
            &mut self.frontends,
            removed_entries(&old.frontends, &new.frontends),
        )?;
        for (word, (_, removed)) in &port_changes {
            self.change_port_bitmap(*word, |bits| bits & !removed)?;
        }
        self.remove_old(old, new)
    }

    /// Adds new and changed backends. A new one counts as healthy.
    fn add_backends(&mut self, old: &DesiredMaps, new: &DesiredMaps) -> Result<(), IngressError> {
        for (index, backend) in changed_entries(&old.backends, &new.backends) {
            self.backends.set(index, backend, 0).map_err(map_error("backends"))?;
            let is_new = !old.backends.contains_key(&index);
            // A draining backend gets no new connections anyway, so it need not stay ejected.
            if is_new || backend.flags & DRAINING != 0 {
                self.states.set(index, BackendState::default(), 0).map_err(map_error("states"))?;
                ignore_missing("outs", self.ejected.remove(&index))?;
            }
            if is_new {
                self.counts
                    .set(index, BackendCounters::default(), 0)
                    .map_err(map_error("counts"))?;
            }
        }
        insert_entries(
            "owners",
            &mut self.backend_by_address,
            changed_entries(&old.backend_by_address, &new.backend_by_address),
        )?;
        self.count_pools(old, new)
    }

    /// Counts the backends of each changed pool, and how many of them are ejected.
    fn count_pools(&mut self, old: &DesiredMaps, new: &DesiredMaps) -> Result<(), IngressError> {
        let pool_sizes = (old.pool_sizes(), new.pool_sizes());
        let resized =
            pool_sizes.1.iter().filter(|(pool, size)| pool_sizes.0.get(pool) != Some(size));
        let changed_pools =
            changed_entries(&old.backends, &new.backends).map(|(_, backend)| backend.pool);
        let removed_backends =
            old.backends.iter().filter(|backend| !new.backends.contains_key(backend.0));
        let mut ejected: BTreeMap<u32, u32> = resized
            .map(|pair| *pair.0)
            .chain(changed_pools)
            .chain(removed_backends.map(|pair| pair.1.pool))
            .map(|pool| (pool, 0))
            .collect();
        for (index, backend) in &new.backends {
            if let Some(ejected) = ejected.get_mut(&backend.pool) {
                *ejected += u32::from(self.state(*index)?.health != HEALTHY);
            }
        }
        for (pool, ejected) in ejected {
            let backends = pool_sizes.1.get(&pool).copied().unwrap_or(0);
            self.pools.set(pool, Pool { backends, ejected }, 0).map_err(map_error("pools"))?;
        }
        Ok(())
    }

    fn change_port_bitmap(
        &mut self,
        word: u32,
        update: impl Fn(u64) -> u64,
    ) -> Result<(), IngressError> {
        let old = self.port_bitmap.get(&word, 0).map_err(map_error("published"))?;
        let new = update(old);
        if new == old {
            return Ok(());
        }
        self.port_bitmap.set(word, new, 0).map_err(map_error("published"))
    }

    fn remove_old(&mut self, old: &DesiredMaps, new: &DesiredMaps) -> Result<(), IngressError> {
        remove_entries("tables", &mut self.tables, removed_entries(&old.tables, &new.tables))?;
        for (prefix_bits, range) in old.ranges.difference(&new.ranges) {
            let key = Key::new(*prefix_bits, *range);
            ignore_missing("ranges", self.ranges.remove(&key))?;
        }
        remove_entries(
            "owners",
            &mut self.backend_by_address,
            removed_entries(&old.backend_by_address, &new.backend_by_address),
        )?;
        let backends: BTreeSet<u32> = removed_entries(&old.backends, &new.backends).collect();
        // The backend's index may be reused.
        self.flows.remove_of_backends(&backends, |_| true)?;
        // Source ranges are checked at the start of a flow, and UDP flows do not end.
        self.flows.remove_of_backends(&newly_restricted(old, new), |key| {
            key.protocol == Protocol::Udp.number()
        })?;
        remove_entries("outs", &mut self.ejected, backends.into_iter())?;
        remove_entries(
            "locals",
            &mut self.local_addresses,
            old.local_addresses.difference(&new.local_addresses).copied(),
        )?;
        remove_entries(
            "peers",
            &mut self.gateways,
            old.gateways.difference(&new.gateways).copied(),
        )?;
        remove_entries(
            "ends",
            &mut self.container_by_link,
            removed_entries(&old.container_by_link, &new.container_by_link),
        )?;
        remove_entries(
            "networks",
            &mut self.container_by_netns,
            removed_entries(&old.container_by_netns, &new.container_by_netns),
        )
    }

    /// Those of `backends` that the programs have ejected, and the reason.
    pub(super) fn ejected(
        &self,
        backends: &BTreeMap<u32, Backend>,
    ) -> Result<BTreeMap<u32, u32>, IngressError> {
        if backends.len() > KEY_LOOKUPS_MAX {
            return collect_entries("outs", self.ejected.iter());
        }
        let mut ejected = BTreeMap::new();
        for index in backends.keys() {
            match self.ejected.get(index, 0) {
                Ok(health) => drop(ejected.insert(*index, health)),
                Err(MapError::KeyNotFound) => {}
                Err(error) => return Err(map_error("outs")(error)),
            }
        }
        Ok(ejected)
    }

    /// The health of a backend, as the programs see it.
    pub(super) fn state(&self, index: u32) -> Result<BackendState, IngressError> {
        self.states.get(&index, 0).map_err(map_error("states"))
    }

    /// The counters of a backend.
    pub(super) fn counts(&self, index: u32) -> Result<BackendCounters, IngressError> {
        self.counts.get(&index, 0).map_err(map_error("counts"))
    }

    /// The number of dropped packets, by reason.
    pub(super) fn drops(&self) -> Result<Vec<u64>, IngressError> {
        self.drops.iter().collect::<Result<_, _>>().map_err(map_error("drops"))
    }

    /// Returns an ejected backend to its pool.
    pub(super) fn restore(&mut self, backend: u32, pool_index: u32) -> Result<(), IngressError> {
        let mut pool = self.pools.get(&pool_index, 0).map_err(map_error("pools"))?;
        pool.ejected = pool.ejected.saturating_sub(1);
        self.states.set(backend, BackendState::default(), 0).map_err(map_error("states"))?;
        ignore_missing("outs", self.ejected.remove(&backend))?;
        self.pools.set(pool_index, pool, 0).map_err(map_error("pools"))
    }
}

/// The backends whose source ranges have become narrower.
fn newly_restricted(old: &DesiredMaps, new: &DesiredMaps) -> BTreeSet<u32> {
    let ranges = old.ranges.difference(&new.ranges).map(|range| range.1.pool);
    let was_unrestricted =
        |key| old.frontends.get(key).is_some_and(|frontend| frontend.flags & SOURCE_RANGES == 0);
    let limited = new
        .frontends
        .iter()
        .filter(|(key, frontend)| frontend.flags & SOURCE_RANGES != 0 && was_unrestricted(key));
    let pools: BTreeSet<u32> = ranges.chain(limited.map(|pair| pair.1.pool)).collect();
    new.backends
        .iter()
        .filter(|backend| pools.contains(&backend.1.pool))
        .map(|backend| *backend.0)
        .collect()
}

fn take_map<T: TryFrom<Map, Error = MapError>>(
    loaded: &mut Ebpf,
    map: &'static str,
) -> Result<T, IngressError> {
    let loaded_map =
        loaded.take_map(map).ok_or_else(|| MapError::InvalidName { name: map.to_owned() });
    loaded_map.and_then(T::try_from).map_err(map_error(map))
}

fn collect_entries<K: Ord, V>(
    map: &'static str,
    entries: impl Iterator<Item = Result<(K, V), MapError>>,
) -> Result<BTreeMap<K, V>, IngressError> {
    entries.collect::<Result<_, _>>().map_err(map_error(map))
}

fn changed_entries<'a, K: Ord + Copy, V: PartialEq + Copy>(
    old: &'a BTreeMap<K, V>,
    new: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (K, V)> + 'a {
    new.iter()
        .filter(|(key, value)| old.get(*key) != Some(*value))
        .map(|(key, value)| (*key, *value))
}

pub(super) fn removed_entries<'a, K: Ord + Copy, V>(
    old: &'a BTreeMap<K, V>,
    new: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = K> + 'a {
    old.keys().filter(|key| !new.contains_key(*key)).copied()
}

fn insert_entries<K: Pod, V: Pod>(
    name: &'static str,
    map: &mut HashMap<impl BorrowMut<MapData>, K, V>,
    entries: impl Iterator<Item = (K, V)>,
) -> Result<(), IngressError> {
    for (key, value) in entries {
        map.insert(key, value, 0).map_err(map_error(name))?;
    }
    Ok(())
}

fn remove_entries<K: Pod, V: Pod>(
    name: &'static str,
    map: &mut HashMap<impl BorrowMut<MapData>, K, V>,
    keys: impl Iterator<Item = K>,
) -> Result<(), IngressError> {
    for key in keys {
        ignore_missing(name, map.remove(&key))?;
    }
    Ok(())
}
