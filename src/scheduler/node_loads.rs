//! The number of a service's containers on each node and for each label value, and the share of each node.
//!
//! A node's share is the load bound of consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam:
//! "Consistent hashing with bounded loads", 2018) with no slack: with the `k`th replica no node has more than
//! `k * weight / sum of weights`, rounded up. So three equal nodes get 2, 1 and 1 of four replicas. Over the values of
//! a spread label (`deploy.placement.preferences`), replicas are spread evenly, regardless of the weights of the nodes
//! with each value, as Docker does it. The nodes with one value then share its replicas by weight.

use std::{cmp::Ordering, collections::BTreeMap};

use super::{hash::Score, node_capacity::PlacementContext, request::PlacementRequest};

/// The number of a service's containers on each node and for each label value.
pub(super) struct NodeLoads {
    /// The eligible nodes, sorted by id.
    pub(super) nodes: Vec<NodeLoad>,
    /// The positions in `nodes` of those that can take one more container.
    pub(super) available: Vec<usize>,
    /// For each spread label (a *level*), the number of containers in each group of nodes. A group has the nodes with
    /// equal values of this label and of all labels before it.
    levels: Vec<Vec<u64>>,
    /// The groups of the last spread label, or one group of all nodes without spread labels.
    pools: Vec<Pool>,
    /// Whether another service would have to leave any of the nodes, because of its anti-affinity for this one.
    any_would_evict: bool,
}

/// Nodes that share their containers by weight.
#[derive(Clone, Default)]
struct Pool {
    /// The number of containers on all its nodes.
    count: u64,
    /// The total weight of its nodes.
    weight: u64,
}

/// The number of a service's containers on one node.
pub(super) struct NodeLoad {
    /// The node's position in the [`NodeTable`](super::NodeTable).
    pub(super) index: usize,
    seed: u64,
    weight: u64,
    count: u64,
    /// Whether another service would have to leave the node.
    would_evict: bool,
    /// The node's group on each level.
    groups: Vec<usize>,
    pool: usize,
}

impl NodeLoads {
    /// The loads of the eligible nodes. `count` returns the number of the service's containers on a node.
    pub(super) fn new<'a>(
        context: &PlacementContext<'a>,
        request: &PlacementRequest<'a>,
        eligible: &[usize],
        count: impl Fn(usize) -> u64,
    ) -> Self {
        let nodes = context.node_table.entries();
        let mut levels = Vec::new();
        let mut pools = vec![Some(0); nodes.len()];
        let mut node_groups = vec![Vec::new(); nodes.len()];
        for label in &request.rules.spread {
            let value = |index: usize| nodes[index].node_info.labels.get(label).map(String::as_str);
            let mut groups_by_value: BTreeMap<(Option<usize>, Option<&str>), usize> =
                eligible.iter().map(|index| ((pools[*index], value(*index)), 0)).collect();
            for (index, group) in groups_by_value.values_mut().enumerate() {
                *group = index;
            }
            // Containers on nodes that accept no new ones count for their label values too.
            let mut counts = vec![0; groups_by_value.len()];
            for index in 0..nodes.len() {
                pools[index] = groups_by_value.get(&(pools[index], value(index))).copied();
                if let Some(group) = pools[index] {
                    counts[group] += count(index);
                    node_groups[index].push(group);
                }
            }
            levels.push(counts);
        }
        let mut loads = Self {
            nodes: Vec::new(),
            available: Vec::new(),
            levels,
            pools: Vec::new(),
            any_would_evict: false,
        };
        for index in eligible {
            let (entry, pool) = (&nodes[*index], pools[*index].unwrap_or_default());
            let node = NodeLoad {
                index: *index,
                seed: entry.seed,
                weight: entry.weight,
                count: count(*index),
                would_evict: context.would_evict(request, *index),
                groups: std::mem::take(&mut node_groups[*index]),
                pool,
            };
            let pool_count = loads.pools.len().max(pool + 1);
            loads.pools.resize(pool_count, Pool::default());
            loads.pools[pool].count += node.count;
            loads.pools[pool].weight += node.weight;
            loads.any_would_evict |= node.would_evict;
            loads.available.push(loads.nodes.len());
            loads.nodes.push(node);
        }
        loads
    }

    /// The position of the node with the highest rendezvous-hash score for a slot (replica number), among the nodes
    /// with the lowest load. Spread labels are compared first, and nodes that no other service has to leave are
    /// preferred.
    pub(super) fn best_node(&self, slot_seed: u64) -> Option<usize> {
        let mut nodes = self.available.clone();
        if self.any_would_evict && nodes.iter().any(|node| !self.nodes[*node].would_evict) {
            nodes.retain(|node| !self.nodes[*node].would_evict);
        }
        for (level, counts) in self.levels.iter().enumerate() {
            let count = |position: &usize| counts[self.nodes[*position].groups[level]];
            let lowest_count = nodes.iter().map(count).min()?;
            nodes.retain(|node| count(node) == lowest_count);
        }
        let mut best: Option<(u64, Score, usize)> = None;
        for position in nodes {
            let node = &self.nodes[position];
            let excess = self.excess(node);
            if best.is_some_and(|(lowest_excess, ..)| lowest_excess < excess) {
                continue;
            }
            let score = Score::new(slot_seed, node.seed, node.weight);
            if best.is_none_or(|(lowest_excess, highest_score, _)| {
                excess < lowest_excess || highest_score < score
            }) {
                best = Some((excess, score, position));
            }
        }
        best.map(|(.., position)| position)
    }

    /// The position of the node with the highest score for a slot, among the nodes below their quota: the number of
    /// replicas that each would get if all were placed from scratch. Nodes that no other service has to leave are
    /// preferred.
    pub(super) fn best_node_below_quota(&self, slot_seed: u64, quotas: &[u64]) -> Option<usize> {
        let is_below_quota = |position: &usize| self.nodes[*position].count < quotas[*position];
        let mut nodes: Vec<usize> = self.available.iter().copied().filter(is_below_quota).collect();
        if nodes.iter().any(|node| !self.nodes[*node].would_evict) {
            nodes.retain(|node| !self.nodes[*node].would_evict);
        }
        let score = |position: &usize| {
            Score::new(slot_seed, self.nodes[*position].seed, self.nodes[*position].weight)
        };
        nodes.into_iter().max_by(|a, b| score(a).cmp(&score(b)).then(b.cmp(a)))
    }

    /// The number of containers on each node.
    pub(super) fn counts(&self) -> Vec<u64> {
        self.nodes.iter().map(|node| node.count).collect()
    }

    /// By how many containers a node would exceed its share with one more.
    fn excess(&self, node: &NodeLoad) -> u64 {
        let pool = &self.pools[node.pool];
        let share = (pool.count + 1) * node.weight;
        // This avoids the division in the common case.
        match node.count * pool.weight < share {
            true => 0,
            false => node.count + 1 - share.div_ceil(pool.weight),
        }
    }

    /// Counts one more container on a node.
    pub(super) fn add_container(&mut self, node: usize) {
        self.update_counts(node, |count| *count += 1);
    }

    /// Counts one container less on a node.
    pub(super) fn remove_container(&mut self, node: usize) {
        self.update_counts(node, |count| *count -= 1);
    }

    fn update_counts(&mut self, node: usize, update: impl Fn(&mut u64)) {
        let node = &mut self.nodes[node];
        update(&mut node.count);
        update(&mut self.pools[node.pool].count);
        for (counts, group) in self.levels.iter_mut().zip(&node.groups) {
            update(&mut counts[*group]);
        }
    }

    /// The position in `nodes` of a node, from its position in the node table. `None` if the node is not eligible.
    pub(super) fn position(&self, index: usize) -> Option<usize> {
        self.nodes.binary_search_by_key(&index, |node| node.index).ok()
    }

    /// The numbers of containers of two nodes' groups, on the first level where the groups differ.
    fn diverging_counts(&self, from: usize, to: usize) -> Option<(u64, u64)> {
        let [from, to] = [from, to].map(|index| &self.nodes[index].groups);
        let mut levels = self.levels.iter().zip(from.iter().zip(to));
        levels.find(|(_, (a, b))| a != b).map(|(counts, (a, b))| (counts[*a], counts[*b]))
    }

    /// Compares the loads of two nodes, by the spread labels first.
    pub(super) fn compare_load(&self, a: usize, b: usize) -> Ordering {
        if let Some((a, b)) = self.diverging_counts(a, b).filter(|(a, b)| a != b) {
            return a.cmp(&b);
        }
        let [a, b] = [a, b].map(|index| &self.nodes[index]);
        (a.count * b.weight).cmp(&(b.count * a.weight))
    }

    /// Whether moving one container between two nodes improves the balance.
    pub(super) fn improves_balance(&self, from: usize, to: usize) -> bool {
        if let Some((from_count, to_count)) = self.diverging_counts(from, to) {
            return to_count + 1 < from_count;
        }
        let [from, to] = [from, to].map(|index| &self.nodes[index]);
        (to.count + 1) * from.weight < from.count * to.weight
    }

    /// Whether moving one container between two nodes does not worsen the balance.
    pub(super) fn keeps_balance(&self, from: usize, to: usize) -> bool {
        let node = &self.nodes[to];
        let pool = &self.pools[node.pool];
        let (is_fair, added) = match self.diverging_counts(from, to) {
            Some((from_count, to_count)) => (to_count < from_count, 1),
            None => (true, 0),
        };
        is_fair && node.count * pool.weight < (pool.count + added) * node.weight
    }
}
