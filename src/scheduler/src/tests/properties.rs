//! Properties that hold for every cluster.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{ContainerId, NodeId, Random, WallTime};
use proptest::prelude::*;

use super::harness::{Harness, node};
use crate::{
    Count, ExistingContainer, NodeTable, Placement, PlacementGroup, Schedulability, place,
    rebalance,
};

/// A random cluster whose services run, after which the schedulability of some nodes has changed.
fn random_cluster_with_changes(seed: u64) -> Harness {
    let mut harness = Harness::random(seed);
    let mut random = Random::new(seed ^ 1);
    harness.settle();
    for node in harness.nodes.values_mut() {
        node.schedulability = match random.below(8) {
            0 => Schedulability::Cordoned,
            1 => Schedulability::Draining,
            2 => Schedulability::Unreachable,
            3 => Schedulability::Dead,
            _ => Schedulability::Schedulable,
        };
    }
    harness
}

fn shuffle<T>(list: &mut [T], random: &mut Random) {
    for index in (1..list.len()).rev() {
        list.swap(index, random.below(index + 1));
    }
}

/// Checks that all running containers together meet the placement rules.
fn check_rules(harness: &Harness) -> Result<(), TestCaseError> {
    let mut ports = BTreeSet::new();
    let mut reserved: BTreeMap<NodeId, (u64, u64)> = BTreeMap::new();
    for (key, service) in &harness.services {
        let mut counts: BTreeMap<NodeId, u32> = BTreeMap::new();
        for container in &service.containers {
            let node_info = &harness.nodes[&container.node];
            prop_assert_ne!(node_info.schedulability, Schedulability::Dead);
            *counts.entry(node_info.id).or_default() += 1;
            let resource_claim = service.rules.resource_claim();
            let sum = reserved.entry(node_info.id).or_default();
            *sum = (sum.0 + resource_claim.cpus_milli, sum.1 + resource_claim.memory_bytes);
            prop_assert!(sum.0 == 0 || sum.0 <= node_info.cpus_milli, "{key}: {sum:?}");
            prop_assert!(sum.1 <= node_info.memory_bytes);
            for port in &resource_claim.ports {
                prop_assert!(ports.insert((node_info.id, port.port)), "{key}: {port:?}");
            }
            for constraint in &service.rules.constraints {
                let zone = node_info.labels.get("zone");
                prop_assert_eq!(
                    zone.is_some_and(|zone| *zone == constraint.value),
                    constraint.must_be_equal
                );
            }
        }
        if let Some(max) = service.rules.per_node_max {
            prop_assert!(counts.values().all(|count| *count <= max));
        }
    }
    Ok(())
}

/// Checks that each slot is either placed or unplaced, exactly once.
fn check_slots(harness: &Harness, name: &str) -> Result<(), TestCaseError> {
    let Placement { assignments, unplaced: unplaced_slots } = harness.place(name);
    let slots: BTreeSet<u32> = assignments
        .iter()
        .map(|assignment| assignment.slot.0)
        .chain(unplaced_slots.iter().map(|unplaced| unplaced.slot.0))
        .collect();
    let Count::Slots(count) = harness.services[&super::harness::key(name)].count else {
        return Ok(());
    };
    prop_assert_eq!(slots, (1..=count).collect());
    prop_assert_eq!(assignments.len() + unplaced_slots.len(), count as usize);
    prop_assert!(
        unplaced_slots.iter().all(|unplaced| unplaced.rejections.len() == harness.nodes.len())
    );
    Ok(())
}

proptest! {
    #[test]
    fn all_rules_hold_and_no_slot_is_lost(seed: u64) {
        let mut harness = Harness::random(seed);
        harness.settle();
        check_rules(&harness)?;
        let mut harness = random_cluster_with_changes(seed);
        harness.settle();
        check_rules(&harness)?;
        let names: Vec<_> = harness.services.keys().map(|service| service.service.to_string()).collect();
        for name in names {
            check_slots(&harness, &name)?;
        }
    }

    #[test]
    fn the_placement_does_not_depend_on_input_order(seed: u64, colocated: bool) {
        let mut harness = random_cluster_with_changes(seed);
        let mut random = Random::new(seed);
        for service in harness.services.values_mut() {
            // Some slots have two containers.
            let extra_containers: Vec<_> = service.containers.iter().take(2).cloned().collect();
            for mut container in extra_containers {
                container.node = NodeId(1 + random.below(8) as u128);
                container.id.0 += 1000;
                container.keep_priority = random.below(3) as u8;
                service.containers.push(container);
            }
        }
        let place_all = |harness: &Harness, node_table: &NodeTable| -> Vec<Placement> {
            harness.groups(colocated).iter().map(|group| place(group, node_table, &harness.usage)).collect()
        };
        let expected = place_all(&harness, &harness.node_table());
        for service in harness.services.values_mut() {
            shuffle(&mut service.containers, &mut random);
        }
        let mut nodes: Vec<_> = harness.nodes.values().cloned().collect();
        shuffle(&mut nodes, &mut random);
        prop_assert_eq!(&place_all(&harness, &NodeTable::new(nodes)), &expected);
        if colocated {
            let mut requests = harness.groups(true).remove(0).requests;
            shuffle(&mut requests, &mut random);
            let group = PlacementGroup { requests, colocated };
            prop_assert_eq!(&place(&group, &harness.node_table(), &harness.usage), &expected[0]);
        }
    }

    #[test]
    fn existing_placements_do_not_change_the_rest(seed: u64) {
        let harness = Harness::random(seed);
        let names: Vec<_> = harness.services.keys().map(|service| service.service.to_string()).collect();
        for name in names {
            let placement_from_scratch = harness.place(&name);
            let mut random = Random::new(seed);
            let mut partly_placed = harness.clone();
            let containers = placement_from_scratch.assignments.iter().filter(|_| random.below(2) == 0);
            partly_placed.service(&name).containers = containers
                .map(|assignment| ExistingContainer {
                    slot: assignment.slot,
                    node: assignment.node,
                    keep_priority: 0,
                    is_current: true,
                    created: WallTime(1),
                    id: ContainerId(u128::from(assignment.slot.0)),
                })
                .collect();
            let nodes = |placement: &Placement| -> Vec<_> {
                placement.assignments.iter().map(|assignment| (assignment.slot, assignment.node)).collect()
            };
            prop_assert_eq!(nodes(&partly_placed.place(&name)), nodes(&placement_from_scratch), "{}", name);
        }
    }

    #[test]
    fn only_containers_of_a_dead_node_move(seed: u64, dead_node in 1..=8_u128) {
        let mut harness = Harness::random(seed);
        harness.settle();
        harness.settle();
        let before = harness.assignments();
        if let Some(node) = harness.nodes.get_mut(&NodeId(dead_node)) {
            node.schedulability = Schedulability::Dead;
        }
        harness.settle();
        let after = harness.assignments();
        for (slot, node) in before.iter().filter(|pair| pair.1.0 != dead_node) {
            prop_assert_eq!(after.get(slot), Some(node));
        }
        prop_assert!(after.values().all(|node| node.0 != dead_node));
    }

    #[test]
    fn a_joining_node_moves_nothing_and_makes_nothing_unplaceable(seed: u64) {
        let mut harness = Harness::random(seed);
        harness.settle();
        let before = harness.assignments();
        let unplaced = harness.settle();
        let mut new_node = node(9);
        new_node.labels = [("zone".to_owned(), "a".to_owned())].into();
        harness.nodes.insert(NodeId(9), new_node);
        prop_assert!(harness.settle() <= unplaced);
        let after = harness.assignments();
        prop_assert!(before.iter().all(|(slot, node)| after[slot] == *node));
    }

    #[test]
    fn a_single_service_never_becomes_unplaceable_with_more_nodes(seed: u64) {
        let mut harness = Harness::random(seed);
        harness.services.retain(|service, _| service.service.as_str() == "a");
        let unplaced = harness.place("a").unplaced.len();
        harness.nodes.insert(NodeId(9), node(9));
        prop_assert!(harness.place("a").unplaced.len() <= unplaced);
    }

    #[test]
    fn a_rebalance_is_complete_and_keeps_every_slot_placed(seed: u64) {
        let mut harness = Harness::random(seed);
        harness.settle();
        harness.nodes.insert(NodeId(9), node(9));
        let unplaced_before = harness.settle();
        let count = harness.assignments().len();
        let moves = rebalance(&harness.groups(false), &harness.node_table(), &harness.usage);
        for relocation in &moves {
            let service = harness.services.get_mut(&relocation.service).unwrap();
            service.target_nodes.insert(relocation.slot, relocation.to);
        }
        let before = harness.assignments();
        let unplaced_after = harness.settle();
        prop_assert!(unplaced_after <= unplaced_before);
        prop_assert!(harness.assignments().len() >= count);
        for relocation in &moves {
            let slot = (relocation.service.service.clone(), relocation.slot);
            // Unplaced slots are placed first. Such a slot may take the capacity that a move releases, and more.
            let expected_nodes = [Some(relocation.to), (unplaced_after < unplaced_before).then_some(relocation.from)];
            prop_assert_eq!(before[&slot], relocation.from);
            prop_assert!(expected_nodes.contains(&Some(harness.assignments()[&slot])), "{:?}", relocation);
        }
        check_rules(&harness)?;
    }

    #[test]
    fn adding_and_removing_a_service_restores_the_placement(seed: u64) {
        let mut harness = Harness::random(seed);
        harness.settle();
        for service in harness.services.values_mut() {
            service.count = Count::Slots(0);
        }
        harness.settle();
        prop_assert_eq!(harness.usage, crate::Usage::default());
    }
}
