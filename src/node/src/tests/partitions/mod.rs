//! Tests of clusters with partitions, mostly of singletons. The simulated cluster is in `cluster`. After each event it
//! checks that no singleton runs twice.

mod runtime_outages;
mod backups;
mod certificates;
mod health_checks;
mod cluster;
mod ended;
mod data_affinity;
mod data_ties;
mod group_data;
mod groups;
mod image_copies;
mod jobs;
mod keys;
mod large_projects;
mod init;
mod node_labels;
mod machines;
mod merge;
mod recovery;
mod rolling_upgrade;
mod failover;
mod full_disks;
mod api_events;
mod deployments;
mod devices;
mod dns_records;
mod reboots;
mod runs_once;
mod sources;
mod volume_moves;
mod volume_owners;

use proptest::{prelude::*, test_runner::TestRunner};
use serde_json::json;

use super::config_for_scenarios;
use cluster::Cluster;

fn singleton() -> serde_json::Value {
    json!({"db": {"image": "db", "x-fizz": {"partition": "singleton"}}})
}

/// A cluster that runs a singleton, and the index of the node that runs it.
fn cluster_with_singleton(node_count: usize) -> (Cluster, usize) {
    let mut cluster = Cluster::new(node_count);
    cluster.advance(15_000);
    cluster.up(0, singleton());
    cluster.advance(6_000);
    let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    (cluster, node)
}

/// The indexes of all nodes but one.
fn others(node_count: usize, node: usize) -> Vec<usize> {
    (0..node_count).filter(|other| *other != node).collect()
}

#[test]
fn a_singleton_runs_once_and_continues_with_a_quorum() {
    let (mut cluster, node) = cluster_with_singleton(3);
    cluster.advance(120_000);
    assert_eq!(cluster.running(), [node]);
    assert_eq!(cluster.start_count(), 1);
}

#[test]
fn a_partitioned_node_stops_a_singleton_before_another_starts_it() {
    let (mut cluster, node) = cluster_with_singleton(3);
    cluster.partition(&[node]);
    cluster.advance(11_000);
    assert_eq!(cluster.running(), [node], "the lease has not expired yet");
    cluster.advance(4_000);
    assert_eq!(cluster.running(), <[usize; 0]>::default());
    cluster.advance(12_000);
    assert_eq!(
        cluster.running(),
        <[usize; 0]>::default(),
        "the old container may still be stopping"
    );
    cluster.advance(20_000);
    let [new_node] = cluster.running()[..] else { panic!("{:?}", cluster.running()) };
    assert_ne!(new_node, node);
    cluster.heal();
    cluster.advance(30_000);
    assert_eq!(cluster.running(), [new_node], "the singleton does not move back");
    assert_eq!(cluster.container_count(), 1);
}

#[test]
fn a_singleton_on_a_dead_node_is_replaced_and_stays_so_when_the_node_returns() {
    let (mut cluster, node) = cluster_with_singleton(3);
    cluster.power_off(node);
    cluster.advance(25_000);
    assert_eq!(cluster.running(), <[usize; 0]>::default());
    cluster.advance(20_000);
    let [new_node] = cluster.running()[..] else { panic!("{:?}", cluster.running()) };
    cluster.boot(node);
    cluster.advance(40_000);
    assert_eq!(cluster.running(), [new_node]);
}

#[test]
fn a_singleton_that_does_not_stop_is_killed() {
    let (mut cluster, node) = cluster_with_singleton(3);
    cluster.hang_stops();
    cluster.partition(&[node]);
    cluster.advance(22_000);
    assert_eq!(cluster.running(), <[usize; 0]>::default());
    assert_eq!(cluster.kill_count(), 1);
}

#[test]
fn with_two_nodes_neither_runs_a_singleton_alone() {
    let (mut cluster, node) = cluster_with_singleton(2);
    cluster.partition(&[node]);
    cluster.advance(120_000);
    assert_eq!(cluster.running(), <[usize; 0]>::default());
    let other = 1 - node;
    let reason = "waits for a majority of the nodes to respond, because it must not run twice";
    assert_eq!(cluster.stuck_reasons(node), reason);
    cluster.heal();
    cluster.advance(30_000);
    assert_eq!(cluster.running().len(), 1);
    cluster.power_off(other);
    cluster.advance(60_000);
    assert_eq!(cluster.running(), <[usize; 0]>::default());
}

#[test]
fn a_daemon_restart_does_not_stop_a_singleton() {
    let (mut cluster, node) = cluster_with_singleton(3);
    cluster.restart_daemon(node, 3_000);
    cluster.advance(60_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![node], 1));
}

#[test]
fn a_short_partition_stops_no_singleton() {
    let (mut cluster, node) = cluster_with_singleton(5);
    cluster.partition(&[node]);
    cluster.advance(8_000);
    cluster.heal();
    cluster.advance(60_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![node], 1));
}

#[test]
fn a_singletons_old_revision_stops_before_the_new_one_starts() {
    let (mut cluster, node) = cluster_with_singleton(3);
    let mut new_version = singleton();
    new_version["db"]["image"] = json!("db:2");
    new_version["db"]["deploy"] = json!({"update_config": {"order": "start-first"}});
    cluster.up(others(3, node)[0], new_version);
    cluster.advance(20_000);
    assert_eq!((cluster.running().len(), cluster.start_count()), (1, 2));
}

#[test]
fn a_singleton_stops_on_a_draining_node_before_it_moves() {
    let (mut cluster, node) = cluster_with_singleton(3);
    cluster.drain(node);
    cluster.advance(20_000);
    let [new_node] = cluster.running()[..] else { panic!("{:?}", cluster.running()) };
    assert_ne!(new_node, node);
}

/// Two containers never run at the same time during any sequence of partitions, and one runs after the last.
#[test]
fn a_singleton_never_runs_twice() {
    let partitions = proptest::collection::vec((0_u32..64, 1_000_u64..60_000), 1..6);
    TestRunner::new(config_for_scenarios(22))
        .run(&(2_usize..6, partitions), |(node_count, partitions)| {
            let (mut cluster, _) = cluster_with_singleton(node_count);
            for (node_mask, millis) in partitions {
                let partitioned: Vec<usize> =
                    (0..node_count).filter(|node| node_mask & (1 << node) != 0).collect();
                cluster.partition(&partitioned);
                cluster.advance(millis);
            }
            cluster.heal();
            cluster.advance(120_000);
            prop_assert_eq!(cluster.running().len(), 1);
            Ok(())
        })
        .unwrap();
}
