//! Placed slots stay on their nodes as long as these meet the rules.

use std::collections::BTreeMap;

use fizz_model::{ContainerId, NodeId, Slot, WallTime};
use serde_json::json;

use super::harness::{Harness, key, node};
use crate::{
    ExistingContainer, PlacedContainer, PlacementGroup, PlacementReason, PlacementRequest,
    Schedulability, place, placement_order,
};

/// A cluster with ten nodes, which run 200 replicas of fifty services.
fn busy_cluster() -> Harness {
    let service = json!({"deploy": {"replicas": 4}});
    let services = (0..50).map(|number| (format!("s{number}"), service.clone())).collect();
    let mut harness = Harness::with_nodes(10).with_services(&serde_json::Value::Object(services));
    assert_eq!(harness.settle(), 0);
    harness
}

#[test]
fn only_the_slots_of_a_dead_node_move() {
    let mut harness = busy_cluster();
    let before = harness.assignments();
    let lost_count = harness.container_count(3);
    harness.node(3).schedulability = Schedulability::Dead;
    assert_eq!(harness.settle(), 0);
    let moved = before.iter().filter(|(slot, node)| harness.assignments()[*slot] != **node);
    assert!(moved.clone().all(|(_, node)| node.0 == 3));
    assert_eq!(moved.count(), lost_count);
    // The node returns without containers, and nothing moves back by itself.
    harness.node(3).schedulability = Schedulability::Schedulable;
    harness.settle();
    assert_eq!(harness.container_count(3), 0);
}

#[test]
fn a_node_that_joins_moves_nothing() {
    let mut harness = busy_cluster();
    let before = harness.assignments();
    harness.nodes.insert(NodeId(11), node(11));
    harness.settle();
    assert_eq!(harness.assignments(), before);
}

#[test]
fn scaling_up_moves_no_replica() {
    let mut harness = busy_cluster();
    let before = harness.assignments();
    for schedulability in [Schedulability::Cordoned, Schedulability::Unreachable] {
        harness.node(4).schedulability = schedulability;
        harness.deploy(&json!({"s7": {"deploy": {"replicas": 12}}}), &json!({}));
        harness.settle();
        let after = harness.assignments();
        assert!(before.iter().all(|(slot, node)| after[slot] == *node), "{schedulability}");
        assert_eq!(after.len(), before.len() + 8);
    }
    harness.deploy(&json!({"s7": {"deploy": {"replicas": 4}}}), &json!({}));
    harness.settle();
    assert_eq!(harness.assignments(), before);
}

#[test]
fn a_draining_node_is_emptied_if_another_is_eligible() {
    let mut harness = busy_cluster();
    harness.node(3).schedulability = Schedulability::Draining;
    assert_eq!(harness.settle(), 0);
    assert_eq!(harness.container_count(3), 0);
    for node in harness.nodes.values_mut() {
        node.schedulability = Schedulability::Draining;
    }
    let before = harness.assignments();
    assert!(
        harness
            .place("s1")
            .assignments
            .iter()
            .all(|assignment| assignment.reason == PlacementReason::Stranded)
    );
    assert_eq!(harness.settle(), 0);
    assert_eq!(harness.assignments(), before);
    for node in harness.nodes.values_mut() {
        node.schedulability = Schedulability::Dead;
    }
    assert_eq!(harness.settle(), 200);
}

#[test]
fn replicas_that_violate_changed_rules_move() {
    let mut harness =
        Harness::with_nodes(3).with_services(&json!({"web": {"deploy": {"replicas": 3}}}));
    harness.settle();
    let placement = json!({"constraints": ["node.hostname != n2"]});
    harness
        .deploy(&json!({"web": {"deploy": {"replicas": 3, "placement": placement}}}), &json!({}));
    let before = harness.assignments();
    harness.settle();
    let moved: Vec<_> = before.values().filter(|node| node.0 == 2).collect();
    assert_eq!(moved.len(), 1);
    assert_eq!(harness.container_count(2), 0);
    let placement = json!({"max_replicas_per_node": 1});
    harness
        .deploy(&json!({"web": {"deploy": {"replicas": 3, "placement": placement}}}), &json!({}));
    assert_eq!(harness.settle(), 0);
    assert_eq!([1, 2, 3].map(|node| harness.container_count(node)), [1, 1, 1]);
}

fn existing(slot: u32, node: u128, keep_priority: u8, created: u64, id: u128) -> ExistingContainer {
    ExistingContainer {
        slot: Slot(slot),
        node: NodeId(node),
        keep_priority,
        is_current: true,
        created: WallTime(created),
        id: ContainerId(id),
    }
}

#[test]
fn of_two_containers_in_a_slot_the_healthier_then_newer_then_lower_id_stays() {
    for (containers, kept_node) in [
        ([existing(1, 1, 1, 5, 5), existing(1, 2, 2, 9, 9)], 2),
        ([existing(1, 1, 2, 4, 5), existing(1, 2, 2, 5, 9)], 2),
        ([existing(1, 1, 2, 5, 5), existing(1, 2, 2, 5, 4)], 2),
        // The better one is on a dead node.
        ([existing(1, 3, 2, 1, 1), existing(1, 2, 0, 9, 9)], 2),
    ] {
        let mut harness = Harness::with_nodes(3).with_services(&json!({"web": {}}));
        harness.node(3).schedulability = Schedulability::Dead;
        harness.service("web").containers = containers.to_vec();
        assert_eq!(harness.nodes_of("web"), [kept_node]);
        harness.service("web").containers.reverse();
        assert_eq!(harness.nodes_of("web"), [kept_node]);
    }
}

#[test]
fn of_two_containers_with_local_volumes_the_older_stays() {
    let mut harness = Harness::with_nodes(2);
    let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    let db = json!({"db": {"volumes": mount, "x-fizz": {"partition": "available"}}});
    harness.deploy(&db, &json!({"data": {"name": "shop_data"}}));
    for node in [1, 2] {
        harness.node(node).local_resources = ["shop_data".to_owned()].into();
    }
    harness.service("db").containers = vec![existing(1, 1, 2, 4, 5), existing(1, 2, 2, 5, 9)];
    assert_eq!(harness.nodes_of("db"), [1]);
}

#[test]
fn of_two_containers_with_one_host_port_the_older_stays() {
    let ports = json!([{"target": 80, "published": "80", "protocol": "tcp"}]);
    let mut harness = Harness::with_nodes(2)
        .with_services(&json!({"a": {"ports": ports}, "b": {"ports": ports}}));
    for (name, created) in [("a", 9), ("b", 7)] {
        let service = key(name);
        let resource_claim = harness.services[&service].rules.resource_claim().clone();
        harness.service(name).containers = vec![existing(1, 1, 2, created, created.into())];
        let created = WallTime(created);
        let container = PlacedContainer {
            service: &service,
            slot: Slot(1),
            created,
            resource_claim: &resource_claim,
        };
        harness.usage.add(NodeId(1), container);
    }
    assert_eq!((harness.nodes_of("a"), harness.nodes_of("b")), (vec![2], vec![1]));
}

#[test]
fn on_a_node_that_lost_capacity_only_unstarted_containers_move() {
    let resources = json!({"reservations": {"memory": "1g"}});
    let services = json!({"web": {"deploy": {"replicas": 4, "resources": resources}}});
    let mut harness = Harness::with_nodes(2).with_services(&services);
    harness.settle();
    harness.node(1).memory_bytes = 1 << 29;
    let before = harness.assignments();
    harness.settle();
    assert_eq!(harness.assignments(), before);
    for existing in &mut harness.service("web").containers {
        existing.keep_priority = 0;
    }
    assert_eq!(harness.nodes_of("web"), [2, 2, 2, 2]);
    // The containers run, and a new definition reserves more memory.
    let resources = json!({"reservations": {"memory": "3g"}});
    harness.service("web").containers.iter_mut().for_each(|existing| existing.keep_priority = 2);
    harness
        .deploy(&json!({"web": {"deploy": {"replicas": 4, "resources": resources}}}), &json!({}));
    assert_eq!(harness.nodes_of("web"), [2, 2]);
}

#[test]
fn a_preferred_node_is_used_if_it_is_eligible() {
    let mut harness =
        Harness::with_nodes(3).with_services(&json!({"web": {"deploy": {"replicas": 3}}}));
    harness.settle();
    let before = harness.nodes_of("web");
    let other = if before[0] == 1 { 2 } else { 1 };
    harness.service("web").target_nodes = [(Slot(1), NodeId(other))].into();
    let placement = harness.place("web");
    assert_eq!(
        (placement.assignments[0].node.0, placement.assignments[0].reason),
        (other, PlacementReason::Requested)
    );
    assert_eq!(harness.nodes_of("web")[1..], before[1..]);
    harness.node(other).schedulability = Schedulability::Cordoned;
    assert_eq!(harness.nodes_of("web"), before);
    harness.service("web").target_nodes = [(Slot(1), NodeId(99)), (Slot(9), NodeId(1))].into();
    assert_eq!(harness.nodes_of("web"), before);
}

#[test]
fn an_unstarted_container_moves_to_its_volume_and_a_running_one_stays() {
    let mut harness = Harness::with_nodes(2);
    let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    let volumes = json!({"data": {"name": "shop_data"}});
    harness.deploy(&json!({"db": {"volumes": mount}}), &volumes);
    harness.node(1).local_resources = ["shop_data".to_owned()].into();
    harness.service("db").containers = vec![existing(1, 2, 0, 1, 1)];
    assert_eq!(harness.nodes_of("db"), [1]);
    harness.service("db").containers[0].keep_priority = 1;
    assert_eq!(harness.nodes_of("db"), [2]);
}

#[test]
fn colocated_services_are_placed_and_moved_together() {
    let services = json!({
        "web": {"deploy": {"replicas": 3}}, "db": {}, "log": {"deploy": {"mode": "global"}},
    });
    let mut harness = Harness::with_nodes(5).with_services(&services);
    assert_eq!(harness.settle_as(true), 0);
    let shared_node = *harness.assignments().values().next().unwrap();
    assert_eq!(harness.container_count(shared_node.0), 5);
    harness.nodes.insert(NodeId(6), node(6));
    harness.node(shared_node.0).schedulability = Schedulability::Unreachable;
    harness.settle_as(true);
    assert_eq!(harness.container_count(shared_node.0), 5);
    harness.node(shared_node.0).schedulability = Schedulability::Draining;
    assert_eq!(harness.settle_as(true), 0);
    assert_eq!(harness.container_count(shared_node.0), 0);
    let shared_node = *harness.assignments().values().next().unwrap();
    assert_eq!(harness.container_count(shared_node.0), 5);
    // A target node for one service applies to all.
    let other = harness.nodes.keys().find(|node| **node != shared_node && node.0 == 6).copied();
    let other = other.unwrap_or(NodeId(2));
    harness.service("db").target_nodes = [(Slot(1), other)].into();
    harness.settle_as(true);
    assert_eq!(harness.container_count(other.0), 5);
    // A constraint of one service applies to all.
    let placement = json!({"constraints": ["node.hostname == n4"]});
    harness.deploy(&json!({"db": {"deploy": {"placement": placement}}}), &json!({}));
    harness.node(4).schedulability = Schedulability::Schedulable;
    harness.service("db").target_nodes = BTreeMap::new();
    assert_eq!(harness.settle_as(true), 0);
    assert_eq!(harness.container_count(4), 5);
}

#[test]
fn colocated_services_run_as_far_as_capacity_allows() {
    let resources = json!({"reservations": {"memory": "1g"}});
    let services = json!({"web": {"deploy": {"replicas": 5, "resources": resources}}, "db": {}});
    let mut harness = Harness::with_nodes(3).with_services(&services);
    for (id, memory) in [(1, 2), (2, 3), (3, 1)] {
        harness.node(id).memory_bytes = memory << 30;
    }
    let groups = harness.groups(true);
    let placement = place(&groups[0], &harness.node_table(), &harness.usage);
    assert_eq!((placement.assignments.len(), placement.unplaced.len()), (4, 2));
    assert!(placement.assignments.iter().all(|assignment| assignment.node.0 == 2));
    let rejection = placement.unplaced[0].rejections[0].1.to_string();
    assert_eq!(rejection, "1 GiB of memory requested, 0 bytes free of 3 GiB");
    harness.settle_as(true);
    // Running containers do not move to a node with more capacity.
    harness.nodes.insert(NodeId(4), node(4));
    assert_eq!(harness.settle_as(true), 2);
}

#[test]
fn services_that_others_have_affinity_to_are_placed_first() {
    let placement =
        |key: &str, services: &[&str]| json!({"x-fizz": {"placement": {key: services}}});
    let services = json!({
        "a": placement("affinity", &["c"]), "b": placement("anti_affinity", &["a", "d"]), "c": {},
        "d": placement("anti_affinity", &["b"]),
    });
    let harness = Harness::with_nodes(1).with_services(&services);
    let names =
        placement_order(harness.services.iter().map(|(key, service)| (key, &service.rules)));
    assert_eq!(names.iter().map(|service| service.service.as_str()).collect::<String>(), "cadb");
    let group = PlacementGroup { requests: vec![], colocated: true };
    assert!(place(&group, &harness.node_table(), &harness.usage).assignments.is_empty());
}

#[test]
fn slots_that_are_not_requested_are_not_placed_and_use_no_capacity() {
    let service = json!({"deploy": {"replicas": 3, "mode": "replicated-job",
        "resources": {"reservations": {"cpus": "3"}}}});
    let harness = Harness::with_nodes(1).with_services(&json!({"job": service}));
    let name = key("job");
    let place_only = |slots_to_place: &[u32]| {
        let slots_to_place: Vec<Slot> = slots_to_place.iter().copied().map(Slot).collect();
        let request =
            PlacementRequest { slots_to_place: Some(&slots_to_place), ..harness.request(&name) };
        let group = PlacementGroup { requests: vec![request], colocated: false };
        let placement = place(&group, &harness.node_table(), &harness.usage);
        let slots: Vec<u32> =
            placement.assignments.iter().map(|assignment| assignment.slot.0).collect();
        (slots, placement.unplaced.len())
    };
    assert_eq!(place_only(&[1, 2, 3]), (vec![1], 2));
    assert_eq!(place_only(&[3]), (vec![3], 0));
    // The slot of a scheduled run is the number of its tick.
    assert_eq!(place_only(&[29_500_000]), (vec![29_500_000], 0));
    assert_eq!(place_only(&[]), (vec![], 0));
}
