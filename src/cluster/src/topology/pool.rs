//! Pools: the replicas that get the connections of a published port or the requests of an HTTP route, and their shares.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

use fizz_model::{ContainerId, NodeId, ServiceKey, mix, spec::ServiceSpec};
use ipnet::IpNet;

use super::{
    Primaries,
    maglev::{self, WeightedBackend},
};
use crate::state::{ContainerRecord, ServiceRecord, Stage};

/// A replica's port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Backend {
    /// The container's id.
    pub container: ContainerId,
    /// Its address.
    pub address: Ipv4Addr,
    /// The container's port.
    pub port: u16,
    /// The node that it runs on.
    pub node: NodeId,
    /// Whether it serves IPv6 too.
    pub ipv6: bool,
}

/// The backends of a published port or an HTTP route, and how they are chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pool {
    /// The services of these replicas.
    pub services: BTreeSet<ServiceKey>,
    /// Replicas that get new connections: the healthy ones, or all running ones that are not terminating if none is
    /// healthy. Of a service with a primary check, only the primary.
    pub active: BTreeSet<Backend>,
    /// Replicas that keep their connections, but get no new ones.
    pub draining: BTreeSet<Backend>,
    /// The services whose connections are split between canaries and the other replicas.
    pub canary_groups: Vec<CanaryGroup>,
    /// Whether a node prefers its own replicas for the connections that it accepts.
    pub local_first: bool,
    /// Whether the replica is selected by the client's address alone (session affinity).
    pub affinity: bool,
    /// The client ranges that are allowed; empty allows all.
    pub source_ranges: BTreeSet<IpNet>,
}

/// A service with canaries that get a configured percentage of its connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CanaryGroup {
    /// The percentage of the service's connections that all canaries together get.
    pub percent: u32,
    /// The canaries.
    pub canaries: BTreeSet<Backend>,
    /// The other replicas.
    pub others: BTreeSet<Backend>,
}

impl CanaryGroup {
    fn new(percent: u32) -> Self {
        Self { percent, canaries: BTreeSet::new(), others: BTreeSet::new() }
    }

    fn add(&mut self, backend: Backend, is_canary: bool) {
        if is_canary { &mut self.canaries } else { &mut self.others }.insert(backend);
    }
}

/// The weight of a replica without a canary split. It is large, to keep rounding errors small when it is divided.
const DEFAULT_WEIGHT: u32 = 10_000;

impl Pool {
    /// The replicas that get a node's new connections, for round-robin: only local ones if `local_first` is set and there
    /// are any. Replicas with a higher weight are listed more often.
    #[must_use]
    pub fn active_backends(&self, node: NodeId) -> Vec<Backend> {
        let weights = self.weights_on(node);
        let have_equal_weights = weights.values().collect::<BTreeSet<_>>().len() < 2;
        if have_equal_weights {
            weights.into_keys().collect()
        } else {
            maglev_slots(&weights, |backend| *backend)
        }
    }

    /// A node's lookup table for Maglev consistent hashing: a connection's hash selects an entry. `key_of`: what the
    /// table has for a backend.
    #[must_use]
    pub fn table<T: Copy>(&self, node: NodeId, key_of: impl Fn(&Backend) -> T) -> Vec<T> {
        maglev_slots(&self.weights_on(node), key_of)
    }

    /// The Maglev table of all active backends, without a preference for local ones.
    #[must_use]
    pub fn fallback_table<T: Copy>(&self, key_of: impl Fn(&Backend) -> T) -> Vec<T> {
        maglev_slots(&self.weights(|_| false), key_of)
    }

    /// The weights of the replicas that get new connections through a node.
    #[must_use]
    pub fn weights_on(&self, node: NodeId) -> BTreeMap<Backend, u32> {
        self.weights(|backend| self.local_first && backend.node == node)
    }

    /// The weights of the replicas that get new connections. Of the canaries, and of the other replicas, only the preferred
    /// ones get connections if there are any. The canaries' percentage stays the same.
    fn weights(&self, is_preferred: impl Fn(&Backend) -> bool) -> BTreeMap<Backend, u32> {
        let active =
            |backends: &BTreeSet<Backend>| -> BTreeSet<Backend> { &self.active & backends };
        let mut ungrouped = self.active.clone();
        let mut weighted_sets = vec![];
        for group in &self.canary_groups {
            let canaries = active(&group.canaries);
            let others = active(&group.others);
            if canaries.is_empty() || others.is_empty() {
                continue;
            }
            ungrouped = &(&ungrouped - &canaries) - &others;
            let group_weight = total_weight(canaries.len() + others.len());
            let canary_weight = group_weight / 100 * u64::from(group.percent);
            weighted_sets
                .extend([(canary_weight, canaries), (group_weight - canary_weight, others)]);
        }
        weighted_sets.push((total_weight(ungrouped.len()), ungrouped));
        let mut weights = BTreeMap::new();
        for (weight, backends) in weighted_sets {
            let preferred: BTreeSet<Backend> =
                backends.iter().filter(|backend| is_preferred(backend)).copied().collect();
            let chosen = if preferred.is_empty() { backends } else { preferred };
            let backend_weight = weight / u64::try_from(chosen.len().max(1)).unwrap_or(u64::MAX);
            let backend_weight = u32::try_from(backend_weight).unwrap_or(u32::MAX / 2);
            weights.extend(chosen.into_iter().map(|backend| (backend, backend_weight)));
        }
        weights
    }
}

fn total_weight(replicas: usize) -> u64 {
    u64::from(DEFAULT_WEIGHT) * u64::try_from(replicas).unwrap_or(u64::from(u32::MAX))
}

fn maglev_slots<T: Copy>(
    weights: &BTreeMap<Backend, u32>,
    key_of: impl Fn(&Backend) -> T,
) -> Vec<T> {
    let weighted_backends: Vec<WeightedBackend> = weights
        .iter()
        .map(|(backend, &weight)| WeightedBackend { hash: backend.hash(), weight })
        .collect();
    let keys: Vec<T> = weights.keys().map(key_of).collect();
    maglev::table(&weighted_backends).into_iter().map(|index| keys[index]).collect()
}

impl Backend {
    /// The hash of the container and the port. It is the same on all nodes.
    fn hash(&self) -> u64 {
        let id = self.container.0;
        let [high, low] = [(id >> 64) as u64, (id & u128::from(u64::MAX)) as u64];
        mix(mix(high ^ u64::from(self.port)) ^ low)
    }
}

/// How a service's connections are split between two versions of it.
#[derive(Clone, Copy)]
struct CanarySplit<'a> {
    record: &'a ServiceRecord,
    /// The percentage for the canaries, or for the version that a rollback replaces.
    percent: u32,
    /// The split applies as long as there are no more canaries than this.
    canaries_max: usize,
}

impl<'a> CanarySplit<'a> {
    /// The split of a service. `None`: all its replicas are equal.
    fn new(record: &'a ServiceRecord, spec: &ServiceSpec) -> Option<Self> {
        let fizz_settings = &spec.x_fizz;
        let canaries = fizz_settings.canary.map_or(1, |count| count as usize);
        let (percent, canaries_max) = match record.rollout.stage {
            Stage::Done | Stage::Progressing => return None,
            Stage::Canary => (fizz_settings.canary_weight?, usize::MAX),
            // If the rollout was paused after a user promoted the canaries, there are more new replicas than canaries,
            // and no split.
            Stage::Paused => (fizz_settings.canary_weight?, canaries),
            // During a rollback the failed version gets no new connections if it has no more replicas than there are
            // canaries, as the others can then carry the load.
            Stage::RollingBack => (0, canaries),
        };
        Some(Self { record, percent, canaries_max })
    }

    fn is_canary(&self, container: &ContainerRecord) -> bool {
        let runs_current_version = container.matches_template(&self.record.template);
        runs_current_version != (self.record.rollout.stage == Stage::RollingBack)
    }
}

/// A running container of a service.
#[derive(Clone, Copy)]
pub(super) struct Replica<'a> {
    pub(super) container: &'a ContainerRecord,
    pub(super) service: Option<&'a ServiceRecord>,
    pub(super) spec: Option<&'a ServiceSpec>,
    /// Whether this node reaches the container's node.
    pub(super) is_reachable: bool,
    /// The primaries. `None` for a port in host mode, which is that of one replica.
    pub(super) primaries: Option<&'a Primaries<'a>>,
}

/// Collects the backends of a pool.
#[derive(Default)]
pub(super) struct PoolBuilder<'a> {
    pool: Pool,
    unhealthy: BTreeSet<Backend>,
    /// The canary splits by service.
    canary_groups: BTreeMap<&'a ServiceKey, (CanarySplit<'a>, CanaryGroup)>,
}

impl<'a> PoolBuilder<'a> {
    /// Adds a port of a replica.
    pub(super) fn add(&mut self, replica: Replica<'a>, backend: Backend) {
        let Replica { container, service, spec, is_reachable, primaries } = replica;
        let Self { pool, unhealthy, canary_groups } = self;
        let has_primary = spec.is_some_and(|it| it.x_fizz.primary.is_some());
        let primaries = if has_primary { primaries } else { None };
        match primaries {
            Some(primaries) if primaries.contains(container) => pool.active.insert(backend),
            // Without its backend, a connection is reset by the replica that gets its next packet.
            Some(primaries) if primaries.superseded().any(|it| it.id == container.id) => false,
            Some(_) => pool.draining.insert(backend),
            None if container.is_terminating() => pool.draining.insert(backend),
            None if container.is_serving() && is_reachable => pool.active.insert(backend),
            None => unhealthy.insert(backend),
        };
        let split = service.zip(spec).and_then(|(service, spec)| CanarySplit::new(service, spec));
        if container.may_receive_traffic()
            && let Some(split) = split
        {
            let (_, group) = canary_groups
                .entry(&container.service)
                .or_insert_with(|| (split, CanaryGroup::new(split.percent)));
            group.add(backend, split.is_canary(container));
        }
        pool.services.insert(container.service.clone());
        if let Some(ingress) = spec.and_then(|spec| spec.x_fizz.ingress.as_ref()) {
            pool.local_first |= ingress.local_first;
            pool.affinity |= ingress.affinity;
            pool.source_ranges.extend(&ingress.allow);
        }
    }

    pub(super) fn build(self) -> Pool {
        let Self { mut pool, unhealthy, canary_groups } = self;
        // If no replica is healthy, new connections are routed to the unhealthy ones. Otherwise those only keep the
        // connections that they have.
        if pool.active.is_empty() { &mut pool.active } else { &mut pool.draining }
            .extend(unhealthy);
        let is_within_limit = |(split, group): &(CanarySplit<'_>, CanaryGroup)| {
            group.canaries.len() <= split.canaries_max
        };
        pool.canary_groups =
            canary_groups.into_values().filter(is_within_limit).map(|(_, group)| group).collect();
        pool
    }
}
