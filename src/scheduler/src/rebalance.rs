//! Rebalancing: moves running replicas so that every node gets its *share*, a number of replicas in proportion to its
//! CPUs.
//!
//! A new node does not cause moves by itself. Moves are computed only on a user's request, and as few as possible. They
//! are computed in two stages:
//!
//! 1. If a node, or the nodes that share a label value, run more than their share of a service, the surplus moves.
//! 2. A node with less than half of its total share takes replicas from nodes that exceed their shares, first those for
//!    which it has the highest rendezvous-hash scores. Smaller differences come from hashing and remain.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use fizz_model::{NodeId, ServiceKey, Slot, WallTime};

use super::{
    colocation::Colocation,
    hash::{Gain, Score, service_seed, slot_seed},
    node_info::{Disk, NodeTable, Schedulability},
    node_loads::NodeLoads,
    place::{contexts, place},
    replicated::ReplicatedPlacement,
    request::{Count, PlacementGroup, PlacementReason, PlacementRequest},
    usage::{PlacedContainer, Usage},
};

/// The move of a replica from one node to another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    /// The replica's service.
    pub service: ServiceKey,
    /// The replica's slot.
    pub slot: Slot,
    /// The current node.
    pub from: NodeId,
    /// The new node.
    pub to: NodeId,
}

/// The moves that give every node its share, sorted by service and slot. Empty if no move improves the balance.
#[must_use]
pub fn rebalance(
    groups: &[PlacementGroup<'_>],
    node_table: &NodeTable,
    usage: &Usage,
) -> Vec<Move> {
    let mut rebalancer = Rebalancer::new(groups, node_table, usage);
    rebalancer.balance_services();
    rebalancer.fill_underloaded_nodes();
    let mut moves = rebalancer.moves;
    moves.sort_unstable();
    moves
}

/// The fixed-point unit of shares: one replica.
const SHARE_UNIT: u64 = 1 << 20;

/// The state of a rebalance while its moves are computed.
struct Rebalancer<'a> {
    node_table: &'a NodeTable,
    /// The usage, including the moves so far.
    usage: Usage,
    groups: Vec<BalancedGroup<'a>>,
    /// The number of replicas on each node.
    loads: Vec<u64>,
    /// The share of each node, in units of [`SHARE_UNIT`].
    shares: Vec<u64>,
    moves: Vec<Move>,
}

/// Services that are placed together, with their movable replicas.
struct BalancedGroup<'a> {
    requests: Vec<PlacementRequest<'a>>,
    colocated: bool,
    /// For each service, the nodes that users chose for its slots, including the moves so far.
    target_nodes: Vec<BTreeMap<Slot, NodeId>>,
    /// The slots that may move: each slot by itself, or all slots together if the services are colocated.
    movable: Vec<MovableGroup>,
    /// The loads of a replicated service.
    loads: Option<NodeLoads>,
}

/// Slots that can only move together.
#[derive(Clone, Debug)]
struct MovableGroup {
    /// The seed for the group's scores.
    seed: u64,
    /// The slots, each with the position of its service's request.
    slots: Vec<(usize, Slot)>,
    /// The position of the current node.
    node: usize,
}

impl<'a> Rebalancer<'a> {
    fn new(groups: &'a [PlacementGroup<'a>], node_table: &'a NodeTable, usage: &'a Usage) -> Self {
        // A service that others have an affinity for does not move, as they would have to follow it.
        let requests = groups.iter().flat_map(|group| &group.requests);
        let affinity_targets: BTreeSet<&ServiceKey> =
            requests.flat_map(|request| &request.rules.affinities).collect();
        let nodes = node_table.entries().len();
        let mut rebalancer = Self {
            node_table,
            usage: usage.clone(),
            groups: Vec::new(),
            loads: vec![0; nodes],
            shares: vec![0; nodes],
            moves: Vec::new(),
        };
        for placement_group in groups {
            for context in contexts(placement_group, node_table, usage) {
                let requests = context.requests.iter().map(|request| **request).collect();
                let target_nodes =
                    context.requests.iter().map(|request| request.target_nodes.clone()).collect();
                let colocated = context.colocated;
                let mut group = BalancedGroup {
                    requests,
                    colocated,
                    target_nodes,
                    movable: Vec::new(),
                    loads: None,
                };
                if colocated {
                    rebalancer.add_colocated(&Colocation::new(&context), &mut group);
                } else if let [request] = context.requests[..]
                    && let Count::Slots(_) = request.count
                {
                    rebalancer.add_replicated(
                        &ReplicatedPlacement::place(&context, request),
                        request,
                        &mut group,
                    );
                }
                if group.requests.iter().any(|request| affinity_targets.contains(request.service)) {
                    group.movable.clear();
                }
                rebalancer.groups.push(group);
            }
        }
        rebalancer.groups.sort_by(|a, b| {
            let first_service =
                |group: &BalancedGroup<'a>| group.requests.first().map(|request| request.service);
            first_service(a).cmp(&first_service(b))
        });
        rebalancer
    }

    /// Adds the loads, shares and movable slots of a replicated service.
    fn add_replicated(
        &mut self,
        placement: &ReplicatedPlacement<'_, 'a>,
        request: &PlacementRequest<'a>,
        group: &mut BalancedGroup<'a>,
    ) {
        let service_seed = service_seed(request.service);
        let assignments = placement.slots.iter().zip(&placement.assignments);
        let assignments = assignments.filter_map(|(&slot, assignment)| {
            assignment.map(|(node, reason)| (slot, node, reason))
        });
        let mut placed = 0;
        for (slot, node, reason) in assignments {
            placed += 1;
            self.loads[node] += 1;
            if self.is_movable(node, reason) && !placement.bound.contains_key(&slot) {
                let seed = slot_seed(service_seed, slot);
                group.movable.push(MovableGroup { seed, slots: vec![(0, slot)], node });
            }
        }
        let loads = placement.node_loads(Disk::HasSpace);
        let eligible: Vec<usize> = loads.nodes.iter().map(|node| node.index).collect();
        self.add_shares(&eligible, placed);
        group.loads = Some(loads);
    }

    /// Adds the loads, shares and movable slots of colocated services.
    fn add_colocated(&mut self, colocation: &Colocation<'_, 'a>, group: &mut BalancedGroup<'a>) {
        let Some((node, reason)) = colocation.node() else { return };
        let slots = colocation.fitting_slots(node).assignments;
        let Some(first) = group.requests.first() else { return };
        let seed = slot_seed(service_seed(first.service), Slot(0));
        let placed = slots.len() as u64;
        self.loads[node] += placed;
        if self.is_movable(node, reason) && !slots.is_empty() {
            group.movable.push(MovableGroup { seed, slots, node });
        }
        let nodes = 0..self.loads.len();
        let eligible: Vec<usize> =
            nodes.filter(|node| colocation.is_candidate(*node, Disk::HasSpace)).collect();
        self.add_shares(&eligible, placed);
    }

    /// Whether the slots on a node may move. Replicas that the scheduler is about to move anyway do not.
    fn is_movable(&self, node: usize, reason: PlacementReason) -> bool {
        reason == PlacementReason::Kept
            && self.node_table.entries()[node].node_info.schedulability
                == Schedulability::Schedulable
            && self.node_table.entries()[node].disk == Disk::HasSpace
    }

    /// Distributes a number of replicas over the shares of these nodes, by weight.
    fn add_shares(&mut self, nodes: &[usize], replicas: u64) {
        let weight = |node: usize| u128::from(self.node_table.entries()[node].weight);
        let total: u128 = nodes.iter().map(|node| weight(*node)).sum();
        for node in nodes {
            // Rounded up, as otherwise ten tenths would be less than one.
            let share = (u128::from(replicas * SHARE_UNIT) * weight(*node)).div_ceil(total);
            self.shares[*node] += share as u64;
        }
    }

    /// Moves replicas of each service as long as that improves its balance.
    fn balance_services(&mut self) {
        for group_index in 0..self.groups.len() {
            let Some(mut loads) = self.groups[group_index].loads.take() else { continue };
            let mut rejected = BTreeSet::new();
            while let Some((movable, to)) = self.best_move(group_index, &loads, &rejected) {
                let positions = loads.position(movable.node).zip(loads.position(to));
                if self.try_move(group_index, &movable, to)
                    && let Some((from, to)) = positions
                {
                    loads.remove_container(from);
                    loads.add_container(to);
                } else {
                    rejected.insert((movable.seed, to));
                }
            }
            self.groups[group_index].loads = Some(loads);
        }
    }

    /// The best move of a service's slots: from the node with the highest load to the one with the lowest, and of
    /// several such moves the one with the greatest gain in score.
    fn best_move(
        &self,
        group_index: usize,
        loads: &NodeLoads,
        rejected: &BTreeSet<(u64, usize)>,
    ) -> Option<(MovableGroup, usize)> {
        let mut best: Option<(&MovableGroup, usize, usize)> = None;
        for movable in &self.groups[group_index].movable {
            let Some(from) = loads.position(movable.node) else { continue };
            for (to, node) in loads.nodes.iter().enumerate() {
                if !loads.improves_balance(from, to)
                    || rejected.contains(&(movable.seed, node.index))
                {
                    continue;
                }
                let is_better = best.is_none_or(|(best_movable, best_from, best_to)| {
                    let source_order = loads.compare_load(from, best_from);
                    let target_order = loads.compare_load(best_to, to);
                    let gain = |group: &MovableGroup, to: usize| {
                        self.score(group, to).gain_over(self.score(group, group.node))
                    };
                    let own_gain = || gain(movable, node.index);
                    let best_gain = || gain(best_movable, loads.nodes[best_to].index);
                    source_order
                        .then(target_order)
                        .then_with(|| own_gain().cmp(&best_gain()))
                        .is_gt()
                });
                if is_better {
                    best = Some((movable, from, to));
                }
            }
        }
        best.map(|(movable, _, to)| (movable.clone(), loads.nodes[to].index))
    }

    /// Moves replicas to nodes that have less than half of their share.
    fn fill_underloaded_nodes(&mut self) {
        for to in 0..self.loads.len() {
            let share = self.shares[to] / SHARE_UNIT;
            if share <= self.loads[to] * 2 {
                continue;
            }
            let mut candidates: Vec<(Reverse<Gain>, usize, MovableGroup)> = Vec::new();
            for (group_index, balanced_group) in self.groups.iter().enumerate() {
                let movable = balanced_group.movable.iter().filter(|group| group.node != to);
                candidates.extend(movable.map(|group| {
                    let gain = self.score(group, to).gain_over(self.score(group, group.node));
                    (Reverse(gain), group_index, group.clone())
                }));
            }
            // The sort is stable: candidates with equal gains stay ordered by service and slot.
            candidates.sort_by_key(|(gain, ..)| *gain);
            for (_, group_index, group) in candidates {
                let size = group.slots.len() as u64;
                let has_surplus =
                    self.shares[group.node] / SHARE_UNIT + size <= self.loads[group.node];
                if has_surplus
                    && self.loads[to] + size <= share
                    && self.keeps_balance(group_index, group.node, to)
                    && self.try_move(group_index, &group, to)
                {
                    self.update_loads(group_index, group.node, to);
                }
            }
        }
    }

    /// Whether a move does not worsen the balance of its service.
    fn keeps_balance(&self, group_index: usize, from: usize, to: usize) -> bool {
        self.groups[group_index].loads.as_ref().is_none_or(|loads| {
            let positions = loads.position(from).zip(loads.position(to));
            positions.is_some_and(|(from, to)| loads.keeps_balance(from, to))
        })
    }

    /// Records the move of a replica in its service's loads.
    fn update_loads(&mut self, group_index: usize, from: usize, to: usize) {
        let Some(loads) = &mut self.groups[group_index].loads else { return };
        if let (Some(from), Some(to)) = (loads.position(from), loads.position(to)) {
            loads.remove_container(from);
            loads.add_container(to);
        }
    }

    fn score(&self, movable: &MovableGroup, node: usize) -> Score {
        let entry = &self.node_table.entries()[node];
        Score::new(movable.seed, entry.seed, entry.weight)
    }

    /// Moves slots to a node if they fit there and no other replica has to move for them.
    fn try_move(&mut self, group_index: usize, movable: &MovableGroup, to: usize) -> bool {
        let node = self.node_table.entries()[to].node_info.id;
        let balanced_group = &mut self.groups[group_index];
        let mut target_nodes = balanced_group.target_nodes.clone();
        for (request_index, slot) in &movable.slots {
            target_nodes[*request_index].insert(*slot, node);
        }
        let before =
            balanced_group.placement(&balanced_group.target_nodes, self.node_table, &self.usage);
        let after = balanced_group.placement(&target_nodes, self.node_table, &self.usage);
        let has_moved = |pair: &(usize, Slot)| after.get(pair) == Some(&node);
        let others = before.iter().filter(|(pair, _)| !movable.slots.contains(pair));
        let others_stay = others.into_iter().all(|(pair, at)| after.get(pair) == Some(at));
        if !movable.slots.iter().all(has_moved) || !others_stay {
            return false;
        }
        balanced_group.target_nodes = target_nodes;
        balanced_group.movable.retain(|group| group.slots != movable.slots);
        for (request_index, slot) in &movable.slots {
            let PlacementRequest { service, rules, .. } = balanced_group.requests[*request_index];
            let created = WallTime(u64::MAX);
            let container = PlacedContainer {
                service,
                slot: *slot,
                created,
                resource_claim: rules.resource_claim(),
            };
            self.usage.add(node, container);
            let from = self.node_table.entries()[movable.node].node_info.id;
            self.moves.push(Move { service: service.clone(), slot: *slot, from, to: node });
        }
        let size = movable.slots.len() as u64;
        self.loads[movable.node] -= size;
        self.loads[to] += size;
        true
    }
}

impl BalancedGroup<'_> {
    /// The node of each slot if these nodes were requested.
    fn placement(
        &self,
        target_nodes: &[BTreeMap<Slot, NodeId>],
        node_table: &NodeTable,
        usage: &Usage,
    ) -> BTreeMap<(usize, Slot), NodeId> {
        let requests = self.requests.iter().zip(target_nodes);
        let requests = requests
            .map(|(request, target_nodes)| PlacementRequest { target_nodes, ..*request })
            .collect();
        let placement =
            place(&PlacementGroup { requests, colocated: self.colocated }, node_table, usage);
        let request_index =
            |service| self.requests.iter().position(|request| request.service.service == service);
        let assignments = placement.assignments.into_iter();
        assignments
            .filter_map(|assignment| {
                Some(((request_index(assignment.service)?, assignment.slot), assignment.node))
            })
            .collect()
    }
}
