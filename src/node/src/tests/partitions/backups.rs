//! A cluster that was restored from a backup, and whose other nodes join later or never.

use std::sync::Arc;

use fizz_cluster::state::{
    Admission, Availability, Change, ClusterState, NodeRecord, NodeSettings, WriterId,
};
use fizz_model::{MonotonicTime, NodeId, NodeState, WallTime};
use serde_json::json;

use super::cluster::Cluster;
use crate::{AdmitNodeRequest, DownRequest, Event, Node, Now, Request, RequestId};

#[test]
fn an_expected_node_is_forgotten_after_a_month_and_does_not_block_the_others_before() {
    let mut cluster = Cluster::new(2);
    cluster.advance(15_000);
    cluster.add_expected_node(0, "attic");
    cluster.up(1, json!({"web": {"image": "web"}}));
    cluster.advance(10_000);
    let down = DownRequest {
        project: "shop".parse().unwrap(),
        services: vec![],
        volumes: false,
        images: None,
        grace: None,
    };
    cluster.request(0, Request::Down(down));
    cluster.advance(120_000);
    assert_eq!(cluster.node_names(), ["n0", "n1", "attic"]);
    assert!(
        cluster.has_converged() && !cluster.has_collectable_tombstones(),
        "{}",
        cluster.describe()
    );
    cluster.advance_days(29);
    cluster.advance(120_000);
    assert_eq!(cluster.node_names(), ["n0", "n1", "attic"]);
    cluster.advance_days(1);
    cluster.advance(120_000);
    assert_eq!(cluster.node_names(), ["n0", "n1"]);
    assert!(cluster.has_converged(), "{}", cluster.describe());
}

#[test]
fn a_node_that_joins_with_the_name_of_a_saved_one_gets_its_settings() {
    let now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
    let without_machine_facts = |name: &str, state| {
        NodeRecord::without_machine_facts(name.parse().unwrap(), state, now.wall)
    };
    let settings = NodeSettings {
        labels: [("disk".to_owned(), "ssd".to_owned())].into(),
        availability: Availability::Cordoned,
    };
    let mut state = ClusterState::new(WriterId(1));
    let saved = NodeRecord {
        settings: settings.clone(),
        ..without_machine_facts("attic", NodeState::Left)
    };
    drop(state.write_change(Change::Node(NodeId(90), Some(Arc::new(saved))), now.wall));
    let mut node =
        Node::new(NodeId(1), without_machine_facts("cellar", NodeState::Alive), state, 1);
    for (id, name, expected) in [(2, "attic", settings), (3, "barn", NodeSettings::default())] {
        let request = AdmitNodeRequest {
            node: NodeId(id),
            name: name.parse().unwrap(),
            version: "0.1.0".into(),
            writer: WriterId(2),
            age_recipient: String::new(),
            address: "10.0.0.2:7780".parse().unwrap(),
            admission: Admission { admitted_by: NodeId(1), admitted_at: now.wall, token: None },
        };
        node.handle(Event::Requested(RequestId(1), Request::Admit(Box::new(request))), now);
        assert_eq!(node.state().nodes().get(&NodeId(id)).unwrap().settings, expected, "{name}");
    }
}
