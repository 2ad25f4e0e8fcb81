//! The moves of `fizz rebalance`.

use fizz_model::NodeId;
use serde_json::json;

use super::harness::{Harness, node};
use crate::{Move, PlacementGroup, PlacementReason, Schedulability, place, rebalance};

fn compute_moves(harness: &Harness, colocated: bool) -> Vec<Move> {
    rebalance(&harness.groups(colocated), &harness.node_table(), &harness.usage)
}

/// Requests the new nodes, and checks that the slots move there.
fn apply_moves(harness: &mut Harness, moves: &[Move]) {
    for Move { service, slot, to, .. } in moves {
        harness.services.get_mut(service).unwrap().target_nodes.insert(*slot, *to);
    }
    assert_eq!(harness.settle(), 0);
    for Move { service, slot, to, .. } in moves {
        assert_eq!(harness.assignments()[&(service.service.clone(), *slot)], *to);
        harness.services.get_mut(service).unwrap().target_nodes.clear();
    }
}

#[test]
fn a_joining_node_gets_its_share_and_no_more() {
    let service = json!({"deploy": {"replicas": 4}});
    let services = (0..50).map(|number| (format!("s{number}"), service.clone())).collect();
    let mut harness = Harness::with_nodes(9).with_services(&serde_json::Value::Object(services));
    harness.settle();
    assert_eq!(compute_moves(&harness, false), []);
    harness.nodes.insert(NodeId(10), node(10));
    let moves = compute_moves(&harness, false);
    assert_eq!(moves.len(), 20);
    assert!(moves.iter().all(|m| m.to.0 == 10));
    apply_moves(&mut harness, &moves);
    assert_eq!(compute_moves(&harness, false), []);
}

#[test]
fn a_small_number_of_replicas_is_balanced_too() {
    let mut harness =
        Harness::with_nodes(2).with_services(&json!({"web": {"deploy": {"replicas": 6}}}));
    harness.node(2).schedulability = Schedulability::Dead;
    harness.settle();
    harness.node(2).schedulability = Schedulability::Schedulable;
    let moves = compute_moves(&harness, false);
    assert_eq!(moves.len(), 3);
    apply_moves(&mut harness, &moves);
    assert_eq!((harness.container_count(1), harness.container_count(2)), (3, 3));
    harness.nodes.insert(NodeId(3), node(3));
    assert_eq!(compute_moves(&harness, false).len(), 2);
    harness.node(3).schedulability = Schedulability::Cordoned;
    assert_eq!(compute_moves(&harness, false), []);
}

#[test]
fn a_new_zone_gets_its_share() {
    let mut harness = Harness::with_nodes(4);
    for (id, zone) in [(1, "a"), (2, "a"), (3, "b"), (4, "b")] {
        harness.node(id).labels = [("zone".to_owned(), zone.to_owned())].into();
    }
    harness.node(3).schedulability = Schedulability::Dead;
    harness.node(4).schedulability = Schedulability::Dead;
    let spread = json!({"preferences": [{"spread": "node.labels.zone"}]});
    let deploy = json!({"replicas": 8, "placement": spread});
    harness.deploy(&json!({"web": {"deploy": deploy}}), &json!({}));
    harness.settle();
    harness.node(3).schedulability = Schedulability::Schedulable;
    harness.node(4).schedulability = Schedulability::Schedulable;
    let moves = compute_moves(&harness, false);
    assert_eq!(moves.len(), 4);
    apply_moves(&mut harness, &moves);
    assert_eq!([1, 2, 3, 4].map(|node| harness.container_count(node)), [2; 4]);
}

#[test]
fn pinned_replicas_and_those_without_capacity_elsewhere_do_not_move() {
    let resources = json!({"reservations": {"memory": "1g"}});
    let web = json!({"deploy": {"replicas": 6, "resources": resources}});
    let mut harness = Harness::with_nodes(1).with_services(&json!({"web": web}));
    harness.settle();
    harness.nodes.insert(NodeId(2), node(2));
    harness.node(2).memory_bytes = 1 << 30;
    assert_eq!(compute_moves(&harness, false).len(), 1);
    // A service that another has an affinity for does not move.
    let near = json!({"placement": {"affinity": ["web"]}});
    harness.deploy(&json!({"web": web, "near": {"x-fizz": near}}), &json!({}));
    harness.settle();
    assert!(compute_moves(&harness, false).iter().all(|m| m.service.service.as_str() != "web"));
}

#[test]
fn colocated_services_move_together_or_not_at_all() {
    let mut harness = Harness::with_nodes(1)
        .with_services(&json!({"web": {"deploy": {"replicas": 2}}, "db": {}}));
    harness.settle_as(true);
    harness.nodes.insert(NodeId(2), node(2));
    // A node's share of 1.5 containers is too small for a group of three.
    assert_eq!(compute_moves(&harness, true), []);
    let mut other = Harness::with_nodes(1)
        .with_services(&json!({"api": {}, "job": {"deploy": {"replicas": 2}}}));
    other.settle_as(true);
    let combined = {
        let mut combined = harness.clone();
        combined.services.extend(other.services.clone());
        combined
    };
    let groups: Vec<PlacementGroup<'_>> =
        harness.groups(true).into_iter().chain(other.groups(true)).collect();
    let moves = rebalance(&groups, &harness.node_table(), &combined.usage);
    assert_eq!(moves.len(), 3);
    assert!(moves.iter().all(|m| m.service.project == moves[0].service.project && m.to.0 == 2));
    let names: Vec<&str> = moves.iter().map(|m| m.service.service.as_str()).collect();
    assert!(names == ["api", "job", "job"] || names == ["db", "web", "web"], "{names:?}");
    assert!(
        place(&groups[0], &harness.node_table(), &combined.usage)
            .assignments
            .iter()
            .all(|assignment| assignment.reason == PlacementReason::Kept)
    );
}
