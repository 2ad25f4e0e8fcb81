//! Devices in a cluster whose members run different releases.

use fizz_cluster::state::EncodingVersion;
use fizz_model::{Device, NVIDIA_GPU};
use fizz_scheduler::NodeDevices;
use serde_json::json;

use super::cluster::Cluster;
use crate::NodeInventory;

fn set_gpus(cluster: &mut Cluster, index: usize, count: usize) {
    let gpus = (0..count).map(|index| Device {
        kind: NVIDIA_GPU.into(),
        name: index.to_string(),
        aliases: vec![],
    });
    let devices = NodeDevices { devices: gpus.collect(), ..NodeDevices::default() };
    cluster.set_resources(index, NodeInventory { devices, ..NodeInventory::default() });
    cluster.advance(5_000);
}

/// A cluster of three, of which this many run this release.
fn upgraded_cluster(upgraded: usize) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(usize::MAX);
    cluster.advance(15_000);
    for index in 0..upgraded {
        cluster.upgrade(index, EncodingVersion::NEWEST);
        cluster.advance(10_000);
    }
    cluster
}

#[test]
fn devices_are_published_only_once_all_members_count_them() {
    let published = |cluster: &Cluster| {
        let view = cluster.view(1);
        view.state.nodes().iter().map(|(_, node)| node.local_resources.len()).sum::<usize>()
    };
    let mut cluster = upgraded_cluster(2);
    set_gpus(&mut cluster, 0, 2);
    assert_eq!(published(&cluster), 0);
    cluster.upgrade(2, EncodingVersion::NEWEST);
    cluster.advance(10_000);
    set_gpus(&mut cluster, 0, 2);
    assert_eq!(published(&cluster), 2);
}

#[test]
fn a_waiting_replica_starts_when_a_node_finds_a_device() {
    let mut cluster = upgraded_cluster(3);
    set_gpus(&mut cluster, 0, 2);
    cluster
        .up(1, json!({"web": {"image": "web", "gpus": [{"count": 1}], "deploy": {"replicas": 3}}}));
    cluster.advance(10_000);
    assert_eq!(cluster.running(), [0, 0]);
    let reasons = cluster.stuck_reasons(1);
    assert!(reasons.contains("1 gpu requested, 0 free of 2"), "{reasons}");
    set_gpus(&mut cluster, 2, 1);
    assert_eq!(cluster.running(), [0, 0, 2]);
}
