//! Nodes whose disks are full.

use fizz_model::{LocalResource, NodeId, Slot};
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{Schedulability, place, rebalance};

fn web(replicas: u32) -> Value {
    json!({"web": {"deploy": {"replicas": replicas}}})
}

fn fill_disk(harness: &mut Harness, node: u128) {
    harness.node(node).local_resources.insert(LocalResource::FullDisk.to_string());
}

/// Gives all containers of a service another state.
fn set_containers(harness: &mut Harness, service: &str, keep_priority: u8, is_current: bool) {
    for container in &mut harness.service(service).containers {
        container.keep_priority = keep_priority;
        container.is_current = is_current;
    }
}

/// The node of all services, if they are colocated.
fn shared_node(harness: &Harness) -> u128 {
    let placement = place(&harness.groups(true)[0], &harness.node_table(), &harness.usage);
    placement.assignments[0].node.0
}

#[test]
fn a_full_node_gets_no_new_replicas_and_the_explanation_says_why() {
    let mut harness = Harness::with_nodes(3).with_services(&web(6));
    fill_disk(&mut harness, 3);
    let mut nodes = harness.nodes_of("web");
    nodes.sort_unstable();
    assert_eq!(nodes, [1, 1, 1, 2, 2, 2]);
    assert_eq!(harness.rejections("web", 3), "its disk is full or read-only");
    assert_eq!(harness.rejections("web", 1), "");
}

#[test]
fn only_a_replica_that_needs_a_new_container_leaves_a_full_node() {
    for (state, keep_priority, is_current, stays) in [
        ("running", 11, true, true),
        ("stopped or completed", 5, true, true),
        ("not created", 0, false, false),
        ("unable to start", 1, true, false),
        ("outdated", 10, false, false),
    ] {
        let mut harness = Harness::with_nodes(3).with_services(&web(3));
        harness.settle();
        set_containers(&mut harness, "web", keep_priority, is_current);
        fill_disk(&mut harness, 3);
        let nodes = harness.nodes_of("web");
        assert_eq!((nodes.len(), nodes.contains(&3)), (3, stays), "{state}");
    }
}

#[test]
fn full_nodes_get_the_replicas_that_no_other_node_can_take() {
    let mut harness = Harness::with_nodes(3).with_services(&json!({
        "agent": {"deploy": {"mode": "global"}},
        "pinned": {"x-fizz": {"placement": {"nodes": ["n3"]}}},
        "spread": {"deploy": {"replicas": 3, "placement": {"max_replicas_per_node": 1}}},
        "web": {"deploy": {"replicas": 3}},
    }));
    fill_disk(&mut harness, 3);
    assert_eq!(harness.nodes_of("agent"), [1, 2, 3]);
    assert_eq!(harness.nodes_of("pinned"), [3]);
    assert_eq!(harness.nodes_of("spread")[2], 3);

    fill_disk(&mut harness, 1);
    fill_disk(&mut harness, 2);
    assert_eq!(harness.settle(), 0);
    let before = harness.nodes_of("web");
    set_containers(&mut harness, "web", 0, false);
    assert_eq!(harness.nodes_of("web"), before, "no replica goes from one full node to another");
}

#[test]
fn a_replica_stays_with_its_data_although_another_node_has_the_same_path() {
    let bind = json!({"type": "bind", "source": "/srv/db", "target": "/data"});
    let mut harness = Harness::with_nodes(2).with_services(&json!({"db": {"volumes": [bind]}}));
    harness.settle();
    let [node] = harness.nodes_of("db")[..] else { panic!("it has one replica") };
    harness.node(node).local_resources.insert("/srv/db".to_owned());
    fill_disk(&mut harness, node);
    set_containers(&mut harness, "db", 0, false);
    assert_eq!(harness.nodes_of("db"), [node]);

    harness.node(3 - node).local_resources.insert("/srv/db".to_owned());
    set_containers(&mut harness, "db", 10, false);
    assert_eq!(harness.nodes_of("db"), [node]);
}

#[test]
fn a_target_node_is_followed_although_its_disk_is_full() {
    let mut harness = Harness::with_nodes(2).with_services(&web(1));
    fill_disk(&mut harness, 2);
    harness.service("web").target_nodes.insert(Slot(1), NodeId(2));
    assert_eq!(harness.nodes_of("web"), [2]);
}

#[test]
fn neither_a_drain_nor_a_rebalance_moves_a_replica_to_a_full_node() {
    let mut harness = Harness::with_nodes(2).with_services(&web(4));
    fill_disk(&mut harness, 2);
    harness.settle();
    assert_eq!(rebalance(&harness.groups(false), &harness.node_table(), &harness.usage), []);
    harness.node(1).schedulability = Schedulability::Draining;
    assert_eq!(harness.nodes_of("web"), [1, 1, 1, 1]);
}

#[test]
fn colocated_services_leave_a_full_node_only_together() {
    let mut harness = Harness::with_nodes(2).with_services(&json!({"app": {}, "sidecar": {}}));
    harness.settle_as(true);
    let node = shared_node(&harness);
    fill_disk(&mut harness, node);
    set_containers(&mut harness, "sidecar", 0, false);
    assert_eq!(shared_node(&harness), node);
    set_containers(&mut harness, "app", 0, false);
    assert_eq!(shared_node(&harness), 3 - node);
    fill_disk(&mut harness, 3 - node);
    assert_eq!(shared_node(&harness), node);
}
