//! Nodes that are alive while their container runtime does not answer.

use fizz_cluster::state::EncodingVersion;
use serde_json::json;

use super::{cluster::Cluster, others};
use crate::{DownRequest, Request, ServiceVerb};

fn down_request() -> Request {
    let project = "shop".parse().unwrap();
    Request::Down(DownRequest {
        project,
        services: vec![],
        volumes: false,
        images: None,
        grace: None,
    })
}

/// A cluster of three that runs a service, and the index of the node that runs it.
fn cluster_with_web() -> (Cluster, usize) {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.set_running_max(2);
    cluster.up(0, json!({"web": {"image": "web", "restart": "always"}}));
    cluster.advance(6_000);
    let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    (cluster, node)
}

#[test]
fn a_short_runtime_outage_changes_nothing() {
    let (mut cluster, node) = cluster_with_web();
    cluster.lose_runtime(node);
    cluster.advance(50_000);
    cluster.restore_runtime(node);
    cluster.advance(60_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![node], 1));
}

#[test]
fn containers_fail_over_after_a_long_runtime_outage_and_are_removed_when_it_ends() {
    let (mut cluster, node) = cluster_with_web();
    cluster.lose_runtime(node);
    cluster.advance(75_000);
    assert_eq!(cluster.running().len(), 2, "the old container may still run");
    cluster.restore_runtime(node);
    cluster.advance(30_000);
    let [new_node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    assert_ne!(new_node, node);
}

#[test]
fn no_migration_starts_beside_one_whose_runtime_is_down() {
    let with_migration = |name: &str, mode: &str| {
        let awaited =
            json!({name: {"condition": "service_completed_successfully", "required": true}});
        json!({
            name: {"image": name, "network_mode": "none", "deploy": {"mode": mode}},
            "web": {"image": "web", "network_mode": "none", "depends_on": awaited},
        })
    };
    for mode in ["replicated", "replicated-job"] {
        for next_migration in [None, Some("schema")] {
            let mut cluster = Cluster::new(3);
            for node in 0..3 {
                cluster.upgrade(node, EncodingVersion::NEWEST);
            }
            cluster.advance(15_000);
            cluster.up(0, with_migration("migrate", mode));
            cluster.advance(6_000);
            let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
            if let Some(name) = next_migration {
                cluster.up(0, with_migration(name, mode));
                cluster.advance(6_000);
            }
            cluster.lose_runtime(node);
            cluster.advance(600_000);
            assert_eq!(cluster.start_count(), 1, "{mode}: {}", cluster.describe());

            cluster.restore_runtime(node);
            cluster.advance(6_000);
            assert_eq!((cluster.running(), cluster.start_count()), (vec![node], 1), "{mode}");
            cluster.complete_containers(node);
            cluster.advance(30_000);
            let next = (cluster.running().len(), cluster.start_count());
            assert_eq!(next, (1, 2), "{mode}: {}", cluster.describe());
        }
    }
}

#[test]
fn a_project_is_removed_although_the_coordinators_runtime_is_down() {
    let (mut cluster, node) = cluster_with_web();
    for number in others(3, node) {
        cluster.lose_runtime(number);
    }
    cluster.advance(1_000);
    cluster.request(node, down_request());
    cluster.advance(20_000);
    assert_eq!(
        (cluster.running().len(), cluster.service_count()),
        (0, 0),
        "{}",
        cluster.describe()
    );
}

#[test]
fn a_concurrent_change_of_a_removed_project_is_removed_too() {
    let (mut cluster, node) = cluster_with_web();
    let partitioned = others(3, node)[0];
    cluster.partition(&[partitioned]);
    cluster.advance(20_000);
    cluster.request(node, down_request());
    cluster.advance(20_000);
    let scale = ServiceVerb::Scale([("web".parse().unwrap(), 2)].into());
    cluster.request(
        partitioned,
        Request::Services("shop".parse().unwrap(), vec!["web".parse().unwrap()], scale),
    );
    cluster.advance(10_000);
    assert_eq!(cluster.running(), [partitioned, partitioned]);
    cluster.heal();
    cluster.advance(60_000);
    assert_eq!(
        (cluster.running().len(), cluster.service_count()),
        (0, 0),
        "{}",
        cluster.describe()
    );
}
