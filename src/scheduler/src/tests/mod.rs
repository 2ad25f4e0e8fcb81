//! Scenarios of placement.

mod stability;
mod compatibility;
mod rebalance;
mod properties;
mod rules;
mod local_resources;
mod devices;
mod full_disks;
mod harness;

use serde_json::json;

use super::PlacementReason;
use harness::Harness;

fn sorted_counts(nodes: &[u128]) -> Vec<usize> {
    let mut counts: Vec<usize> =
        (1..=9).map(|node| nodes.iter().filter(|id| **id == node).count()).collect();
    counts.retain(|count| *count != 0);
    counts.sort_unstable();
    counts
}

#[test]
fn equal_nodes_get_equal_shares() {
    for (slots, counts) in
        [(3, vec![1, 1, 1]), (4, vec![1, 1, 2]), (6, vec![2, 2, 2]), (2, vec![1, 1])]
    {
        for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
            let harness = Harness::with_nodes(3)
                .with_services(&json!({name: {"deploy": {"replicas": slots}}}));
            assert_eq!(sorted_counts(&harness.nodes_of(name)), counts, "{name}");
        }
    }
}

#[test]
fn a_bigger_node_gets_more() {
    let mut harness = Harness::with_nodes(3);
    harness.node(2).cpus_milli = 8000;
    harness.deploy(&json!({"web": {"deploy": {"replicas": 400}}}), &json!({}));
    let count = |nodes: &[u128], node| nodes.iter().filter(|id| **id == node).count();
    let nodes = harness.nodes_of("web");
    assert_eq!([1, 2, 3].map(|node| count(&nodes, node)), [100, 200, 100]);
    let names: Vec<String> = (0..2000).map(|number| format!("s{number}")).collect();
    let services = names.iter().map(|name| (name.clone(), json!({}))).collect();
    harness.services.clear();
    harness.deploy(&serde_json::Value::Object(services), &json!({}));
    harness.settle();
    assert!((950..=1050).contains(&harness.container_count(2)), "{}", harness.container_count(2));
    assert!((450..=550).contains(&harness.container_count(1)), "{}", harness.container_count(1));
}

#[test]
fn the_placement_of_a_fixed_cluster_is_unchanged() {
    let mut harness = Harness::with_nodes(5);
    harness.node(2).cpus_milli = 16_000;
    for (node, zone) in [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c")] {
        harness.node(node).labels = [("zone".to_owned(), zone.to_owned())].into();
    }
    harness.deploy(
        &json!({
            "web": {"deploy": {"replicas": 7}},
            "api": {"deploy": {"replicas": 4, "placement": {
                "preferences": [{"spread": "node.labels.zone"}]}}},
            "db": {"deploy": {"placement": {"constraints": ["node.labels.zone == b"]}}},
            "log": {"deploy": {"mode": "global"}},
        }),
        &json!({}),
    );
    let nodes = ["web", "api", "db", "log"].map(|service| harness.nodes_of(service));
    assert_eq!(nodes, [vec![2, 5, 2, 1, 2, 2, 4], vec![2, 2, 4, 5], vec![3], vec![1, 2, 3, 4, 5]]);
    harness.settle_as(true);
    assert_eq!([1, 2, 3, 4, 5].map(|node| harness.container_count(node)), [0, 0, 0, 13, 0]);
    assert!(
        harness
            .place("web")
            .assignments
            .iter()
            .all(|assignment| assignment.reason == PlacementReason::Kept)
    );
}

#[test]
fn the_coordinator_of_a_project_is_unchanged() {
    use fizz_model::NodeId;
    assert_eq!(super::score("shop", NodeId(1)), 0xf8ea_152a_fefa_409a);
    let coordinator = super::coordinator(&"shop".parse().unwrap(), (1..=5).map(NodeId));
    assert_eq!(super::coordinator(&"shop".parse().unwrap(), []), None);
    assert!(coordinator.is_some());
}
