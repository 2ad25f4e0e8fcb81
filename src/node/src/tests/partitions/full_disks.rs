//! Members whose disks are full.

use fizz_cluster::state::EncodingVersion;
use serde_json::{Value, json};

use super::cluster::Cluster;

/// A cluster of three. The last node reads this encoding version, and the others the newest.
fn cluster_with(version: EncodingVersion) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(usize::MAX);
    cluster.upgrade(0, EncodingVersion::NEWEST);
    cluster.upgrade(1, EncodingVersion::NEWEST);
    cluster.upgrade(2, version);
    cluster.advance(20_000);
    cluster
}

fn web(image: &str) -> Value {
    json!({"web": {"image": image, "restart": "always", "deploy": {"replicas": 3}}})
}

fn assert_all_run_without_first_node(cluster: &Cluster) {
    let running = cluster.running();
    assert!(running.len() == 3 && !running.contains(&0), "{}", cluster.describe());
    assert_eq!(cluster.container_count(), 3, "{}", cluster.describe());
    assert!(cluster.is_ready(1), "{}", cluster.describe());
}

#[test]
fn a_replica_that_cannot_start_moves_once_the_disk_is_known_to_be_full_and_does_not_return() {
    let mut cluster = cluster_with(EncodingVersion::NEWEST);
    cluster.fail_starts(0);
    cluster.up(1, web("web:1"));
    cluster.advance(10_000);
    assert_eq!(cluster.running(), [1, 2]);

    cluster.report_full_disk(0, true);
    cluster.advance(30_000);
    assert_all_run_without_first_node(&cluster);

    cluster.report_full_disk(0, false);
    cluster.advance(60_000);
    assert_all_run_without_first_node(&cluster);
}

#[test]
fn a_running_replica_stays_until_it_is_updated() {
    let mut cluster = cluster_with(EncodingVersion::NEWEST);
    cluster.up(1, web("web:1"));
    cluster.advance(10_000);
    cluster.fail_starts(0);
    cluster.report_full_disk(0, true);
    cluster.advance(60_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![0, 1, 2], 3));

    // The record says that the disk is full until the next daemon has measured it.
    cluster.restart_daemon(0, 100);
    cluster.advance(10_000);
    cluster.up(1, web("web:2"));
    cluster.advance(120_000);
    assert_all_run_without_first_node(&cluster);
    assert_eq!(cluster.images()["web"], "sha256:web:2");
}

#[test]
fn an_update_does_not_take_a_replica_away_from_its_anonymous_volume() {
    let mut cluster = cluster_with(EncodingVersion::NEWEST);
    cluster.up(1, web("web:1"));
    cluster.advance(10_000);
    cluster.fill_anonymous_volume(0);
    cluster.report_full_disk(0, true);
    cluster.advance(10_000);
    cluster.up(1, web("web:2"));
    cluster.advance(120_000);
    assert_eq!(cluster.running(), [0, 1, 2]);
    assert_eq!(cluster.images()["web"], "sha256:web:2");
}

#[test]
fn replicas_that_wait_for_a_canary_stay() {
    let with_canary = |image| {
        let mut services = web(image);
        services["web"]["x-fizz"] = json!({"update": {"canary": 1}});
        services
    };
    let mut cluster = cluster_with(EncodingVersion::NEWEST);
    cluster.up(1, with_canary("web:1"));
    cluster.advance(10_000);
    let state = cluster.view(0).base.state;
    let last = state.containers().find(|container| container.slot.0 == 3).unwrap();
    let index = (0..3).find(|index| cluster.view(*index).me == last.node).unwrap();
    cluster.report_full_disk(index, true);
    cluster.advance(10_000);
    cluster.up(1, with_canary("web:2"));
    cluster.advance(120_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![0, 1, 2], 4));
}

#[test]
fn a_scheduled_run_is_not_interrupted_by_an_update() {
    let report =
        |image| json!({"report": {"image": image, "x-fizz": {"cron": {"schedule": "* * * * *"}}}});
    let mut cluster = cluster_with(EncodingVersion::NEWEST);
    cluster.up(1, report("report:1"));
    cluster.advance(65_000);
    let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    cluster.report_full_disk(node, true);
    cluster.up(1, report("report:2"));
    cluster.advance(20_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![node], 1));
}

#[test]
fn a_completed_replica_does_not_run_again_elsewhere() {
    let mut cluster = cluster_with(EncodingVersion::NEWEST);
    cluster.up(1, json!({"seed": {"image": "seed", "restart": "no", "deploy": {"replicas": 3}}}));
    cluster.advance(10_000);
    cluster.complete_containers(0);
    cluster.report_full_disk(0, true);
    cluster.advance(60_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![1, 2], 3));
}

#[test]
fn a_full_disk_counts_only_once_all_members_consider_it() {
    let mut cluster = cluster_with(EncodingVersion(14));
    cluster.fail_starts(0);
    cluster.report_full_disk(0, true);
    cluster.up(1, web("web:1"));
    cluster.advance(30_000);
    assert_eq!(cluster.running(), [1, 2]);

    cluster.upgrade(2, EncodingVersion::NEWEST);
    cluster.advance(60_000);
    assert_all_run_without_first_node(&cluster);
}
