//! The number of a service's containers on each node and for each label value, and the share of each node.
//!
//! A node's share is the load bound of consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam:
//! "Consistent hashing with bounded loads", 2018) with no slack: with the `k`th replica no node has more than
//! `k * weight / sum of weights`, rounded up. So three equal nodes get 2, 1 and 1 of four replicas. Over the values of
//! a spread label (`deploy.placement.preferences`), replicas are spread evenly, regardless of the weights of the nodes
//! with each value, as Docker does it. The nodes with one value then share its replicas by weight.

use std::{
    cmp::{Ordering, Reverse},
    collections::BTreeMap,
};

use super::{
    hash::Score, node_capacity::PlacementContext, node_info::NodeEntry, request::PlacementRequest,
};

/// The number of a service's containers on each node and for each label value.
#[derive(Clone)]
pub(super) struct NodeLoads {
    /// The eligible nodes, sorted by id.
    pub(super) nodes: Vec<NodeLoad>,
    /// The positions in `nodes` of those that can take one more container.
    available: Vec<usize>,
    /// One level for each spread label.
    levels: Vec<Level>,
    /// The groups of the last spread label, or one group of all nodes without spread labels.
    pools: Vec<Pool>,
    /// Whether another service would have to leave any of the nodes, because of its anti-affinity for this one.
    any_would_evict: bool,
}

/// The groups of nodes for one spread label. A group has the nodes with equal values of this label and of all labels
/// before it.
#[derive(Clone)]
struct Level {
    /// The group of each eligible node, by its position in [`NodeLoads::nodes`].
    groups: Vec<usize>,
    /// The number of containers in each group.
    counts: Vec<u64>,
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
#[derive(Clone, Copy)]
pub(super) struct NodeLoad {
    /// The node's position in the [`NodeTable`](super::NodeTable).
    pub(super) index: usize,
    seed: u64,
    weight: u64,
    count: u64,
    /// Whether another service would have to leave the node.
    would_evict: bool,
    pool: usize,
}

impl Level {
    /// The levels of a service's spread labels. `counts` has the service's containers on each node of the table.
    fn all(
        labels: &[String],
        nodes: &[NodeEntry],
        eligible: &[usize],
        counts: &[u64],
    ) -> Vec<Self> {
        let mut levels = Vec::new();
        let mut node_groups = vec![Some(0); if labels.is_empty() { 0 } else { nodes.len() }];
        for label in labels {
            let value = |index: usize| nodes[index].node_info.labels.get(label).map(String::as_str);
            let mut groups_by_value = BTreeMap::new();
            let mut groups = Vec::with_capacity(eligible.len());
            for index in eligible {
                let next = groups_by_value.len();
                let key = (node_groups[*index], value(*index));
                groups.push(*groups_by_value.entry(key).or_insert(next));
            }
            // Containers on nodes that accept no new ones count for their label values too.
            let mut level = Self { groups, counts: vec![0; groups_by_value.len()] };
            for (index, group) in node_groups.iter_mut().enumerate() {
                *group = groups_by_value.get(&(*group, value(index))).copied();
                if let Some(group) = group {
                    level.counts[*group] += counts[index];
                }
            }
            levels.push(level);
        }
        levels
    }

    /// The number of containers in a node's group.
    fn count(&self, position: usize) -> u64 {
        self.counts[self.groups[position]]
    }
}

impl NodeLoads {
    /// The loads of the eligible nodes. `counts` has the service's containers on each node of the table.
    pub(super) fn new<'a>(
        context: &PlacementContext<'a>,
        request: &PlacementRequest<'a>,
        eligible: &[usize],
        counts: &[u64],
    ) -> Self {
        let entries = context.node_table.entries();
        let levels = Level::all(&request.rules.spread, entries, eligible, counts);
        let mut pools = vec![Pool::default(); levels.last().map_or(1, |level| level.counts.len())];
        let mut nodes = Vec::with_capacity(eligible.len());
        for &index in eligible {
            let NodeEntry { seed, weight, .. } = entries[index];
            let count = counts[index];
            let would_evict = context.would_evict(request, index);
            let pool = levels.last().map_or(0, |level| level.groups[nodes.len()]);
            pools[pool].count += count;
            pools[pool].weight += weight;
            nodes.push(NodeLoad { index, seed, weight, count, would_evict, pool });
        }
        let any_would_evict = nodes.iter().any(|node| node.would_evict);
        Self { nodes, available: Vec::new(), levels, pools, any_would_evict }
    }

    /// The loads without the containers on the eligible nodes. Those on other nodes still count for their label values.
    pub(super) fn emptied(&self) -> Self {
        let mut loads = self.clone();
        for (position, node) in self.nodes.iter().enumerate().filter(|(_, node)| node.count != 0) {
            loads.update_counts(position, |count| *count -= node.count);
        }
        loads
    }

    /// Sets the nodes that can take one more container. `fits` gets a position in the node table.
    pub(super) fn set_available(&mut self, fits: impl Fn(usize) -> bool) {
        self.available = (0..self.nodes.len()).collect();
        self.available.retain(|position| fits(self.nodes[*position].index));
    }

    /// Records that a node can take no more containers.
    pub(super) fn set_full(&mut self, node: usize) {
        self.available.retain(|position| *position != node);
    }

    /// The rendezvous-hash score of each node for a seed.
    pub(super) fn scores(&self, seed: u64) -> Vec<Score> {
        self.nodes.iter().map(|node| Score::new(seed, node.seed, node.weight)).collect()
    }

    /// The position of the node with the highest of these [`scores`](Self::scores), among the nodes with the lowest
    /// load. Spread labels are compared first, and nodes that no other service has to leave are preferred.
    pub(super) fn best_node(&self, scores: &[Score]) -> Option<usize> {
        self.best_of(self.available.clone(), scores)
    }

    /// The same among the nodes with the lowest `rank`, which gets a position in the node table.
    pub(super) fn best_node_by<R: Ord>(
        &self,
        scores: &[Score],
        rank: impl Fn(usize) -> R,
    ) -> Option<usize> {
        let rank = |position: &usize| rank(self.nodes[*position].index);
        let lowest = self.available.iter().map(rank).min()?;
        let nodes = self.available.iter().copied().filter(|position| rank(position) == lowest);
        self.best_of(nodes.collect(), scores)
    }

    fn best_of(&self, mut nodes: Vec<usize>, scores: &[Score]) -> Option<usize> {
        self.avoid_evictions(&mut nodes);
        for level in &self.levels {
            let lowest_count = nodes.iter().map(|node| level.count(*node)).min()?;
            nodes.retain(|node| level.count(*node) == lowest_count);
        }
        let mut best = *nodes.first()?;
        let mut lowest_excess = self.excess(&self.nodes[best]);
        for position in nodes {
            let is_higher = scores[best] < scores[position];
            if is_higher || lowest_excess != 0 {
                let excess = self.excess(&self.nodes[position]);
                if excess < lowest_excess || (excess == lowest_excess && is_higher) {
                    best = position;
                    lowest_excess = excess;
                }
            }
        }
        Some(best)
    }

    /// The position of the node with the highest score for a slot, among the nodes below their quota: the number of
    /// replicas that each would get if all were placed from scratch. Nodes that no other service has to leave are
    /// preferred.
    pub(super) fn best_node_below_quota(&self, slot_seed: u64, quotas: &[u64]) -> Option<usize> {
        let is_below_quota = |position: &usize| self.nodes[*position].count < quotas[*position];
        let mut nodes: Vec<usize> = self.available.iter().copied().filter(is_below_quota).collect();
        self.avoid_evictions(&mut nodes);
        nodes.into_iter().max_by_key(|position| {
            let node = &self.nodes[*position];
            (Score::new(slot_seed, node.seed, node.weight), Reverse(*position))
        })
    }

    /// Leaves out the nodes that another service would have to leave, unless all are such nodes.
    fn avoid_evictions(&self, nodes: &mut Vec<usize>) {
        if self.any_would_evict && nodes.iter().any(|node| !self.nodes[*node].would_evict) {
            nodes.retain(|node| !self.nodes[*node].would_evict);
        }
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
        if node.count * pool.weight < share {
            0
        } else {
            node.count + 1 - share.div_ceil(pool.weight)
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

    fn update_counts(&mut self, position: usize, update: impl Fn(&mut u64)) {
        let node = &mut self.nodes[position];
        update(&mut node.count);
        update(&mut self.pools[node.pool].count);
        for level in &mut self.levels {
            update(&mut level.counts[level.groups[position]]);
        }
    }

    /// The position in `nodes` of a node, from its position in the node table. `None` if the node is not eligible.
    pub(super) fn position(&self, index: usize) -> Option<usize> {
        self.nodes.binary_search_by_key(&index, |node| node.index).ok()
    }

    /// The numbers of containers of two nodes' groups, on the first level where the groups differ.
    fn diverging_counts(&self, from: usize, to: usize) -> Option<(u64, u64)> {
        let level = self.levels.iter().find(|level| level.groups[from] != level.groups[to])?;
        Some((level.count(from), level.count(to)))
    }

    /// Compares the loads of two nodes, by the spread labels first.
    pub(super) fn compare_load(&self, a: usize, b: usize) -> Ordering {
        if let Some((a, b)) = self.diverging_counts(a, b).filter(|(a, b)| a != b) {
            return a.cmp(&b);
        }
        let a = &self.nodes[a];
        let b = &self.nodes[b];
        (a.count * b.weight).cmp(&(b.count * a.weight))
    }

    /// Whether moving one container between two nodes improves the balance.
    pub(super) fn improves_balance(&self, from: usize, to: usize) -> bool {
        if let Some((from_count, to_count)) = self.diverging_counts(from, to) {
            return to_count + 1 < from_count;
        }
        let from = &self.nodes[from];
        let to = &self.nodes[to];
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
