//! The end of a partition during which one side has created containers.

use serde_json::json;

use super::cluster::Cluster;

const REPLICAS: usize = 12;

#[test]
fn merged_partitions_create_no_duplicate_containers() {
    check_merge_creates_no_containers(0);
}

#[test]
fn merged_partitions_with_slow_disks_create_no_duplicates() {
    check_merge_creates_no_containers(1_800);
}

fn check_merge_creates_no_containers(commit_delay: u64) {
    for partition in [&[0, 1][..], &[1], &[1, 3, 4]] {
        let mut cluster = Cluster::new(5);
        cluster.set_running_max(REPLICAS);
        cluster.advance(15_000);
        cluster.partition(partition);
        cluster.advance(20_000);
        let web = json!({"web": {"image": "web", "deploy": {"replicas": REPLICAS}}});
        cluster.up(2, web);
        cluster.advance(10_000);
        let running = cluster.running();
        assert_eq!(running.len(), REPLICAS);
        assert!(
            running.iter().all(|number| !partition.contains(number)),
            "a partitioned node runs a container"
        );
        cluster.set_commit_delay(commit_delay);
        cluster.heal();
        cluster.advance(30_000);
        assert_eq!(
            (cluster.running(), cluster.start_count()),
            (running, REPLICAS as u32),
            "{partition:?}"
        );
    }
}
