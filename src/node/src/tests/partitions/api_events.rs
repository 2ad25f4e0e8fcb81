//! API events about deployments and nodes. All nodes report the same changes, each of them once.

use std::collections::BTreeMap;

use serde_json::json;

use super::cluster::Cluster;
use crate::{DownRequest, NodeInventory, Request, ServiceVerb};

/// The API events since the last call, which must be the same on all nodes.
fn take_common_events(cluster: &mut Cluster) -> Vec<String> {
    let events = cluster.take_api_events();
    assert!(events.iter().all(|api_events| *api_events == events[0]), "{events:?}");
    events[0].clone()
}

/// A singleton, as the simulated cluster allows only one running container.
fn web(image: &str) -> serde_json::Value {
    json!({"web": {"image": image, "x-fizz": {"partition": "singleton"}}})
}

#[test]
fn all_nodes_report_each_change_once_and_alike() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    assert_eq!(
        take_common_events(&mut cluster),
        <[&str; 0]>::default(),
        "the initial state causes no events"
    );
    cluster.up(0, web("web:1"));
    cluster.advance(10_000);
    assert_eq!(take_common_events(&mut cluster), ["deployment.changed 1"]);
    cluster.up(1, web("web:2"));
    cluster.advance(30_000);
    assert_eq!(take_common_events(&mut cluster), ["deployment.changed 2"]);
    let restart = ServiceVerb::Restart { grace: None, no_deps: false };
    cluster.request(2, Request::Services("shop".parse().unwrap(), vec![], restart));
    cluster.advance(10_000);
    assert_eq!(
        take_common_events(&mut cluster),
        <[&str; 0]>::default(),
        "a restart does not change the deployment"
    );
    let down = DownRequest {
        project: "shop".parse().unwrap(),
        services: vec![],
        volumes: false,
        images: None,
        grace: None,
    };
    cluster.request(1, Request::Down(down));
    cluster.advance(10_000);
    assert_eq!(take_common_events(&mut cluster), ["deployment.removing 3", "deployment.removed -"]);
    cluster.drain(2);
    cluster.advance(1_000);
    assert_eq!(take_common_events(&mut cluster), ["node.changed draining"]);
    let labels = BTreeMap::from([("disk".to_owned(), Some("ssd".to_owned()))]);
    cluster.request(0, Request::SetLabels(labels));
    cluster.advance(1_000);
    assert_eq!(take_common_events(&mut cluster), ["node.changed open"]);
}

#[test]
fn a_change_that_lost_to_a_concurrent_one_is_reported_again() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.up(0, web("web:1"));
    cluster.advance(10_000);
    take_common_events(&mut cluster);
    cluster.partition(&[0]);
    cluster.up(0, web("web:2"));
    cluster.advance(10);
    cluster.up(1, web("web:3"));
    cluster.advance(10_000);
    assert_eq!(
        take_common_events(&mut cluster),
        ["deployment.changed 2"],
        "each side of the partition reports its own version"
    );
    cluster.heal();
    cluster.advance(60_000);
    let lengths: Vec<usize> = cluster.take_api_events().iter().map(Vec::len).collect();
    assert!([vec![1, 0, 0], vec![0, 1, 1]].contains(&lengths), "{lengths:?}");
}

#[test]
fn a_node_reports_its_departure_once() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.request(2, Request::Leave);
    cluster.set_resources(2, NodeInventory::default());
    assert_eq!(cluster.take_api_events()[2].iter().filter(|event| *event == "left").count(), 1);
}
