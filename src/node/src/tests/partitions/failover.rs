//! Nodes that return after their containers have failed over to other nodes.

use serde_json::{Value, json};

use super::cluster::Cluster;

/// A service with a local volume that may run on both sides of a partition.
fn available_service(restart: &str) -> Value {
    json!({"db": {
        "image": "db", "restart": restart, "x-fizz": {"partition": "available"},
        "volumes": [{"type": "volume", "source": "data", "target": "/d"}],
    }})
}

/// A cluster that runs this service, and the index of the node that runs it.
fn cluster_with(services: Value) -> (Cluster, usize) {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(2);
    cluster.advance(15_000);
    cluster.up(0, services);
    cluster.advance(6_000);
    let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    (cluster, node)
}

#[test]
fn a_working_replacement_stays_when_the_node_of_the_old_container_returns() {
    let without_volume = json!({"db": {"image": "db", "restart": "no"}});
    for services in [available_service("no"), available_service("always"), without_volume] {
        for runtime_delay in [0, 4_000] {
            let (mut cluster, node) = cluster_with(services.clone());
            cluster.power_off(node);
            cluster.advance(30_000);
            let [new_node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
            assert_ne!(new_node, node);
            cluster.boot_before_runtime(node, runtime_delay);
            for _ in 0..400 {
                cluster.advance(100);
                assert_eq!(cluster.running(), [new_node], "{}", cluster.describe());
            }
            assert_eq!(
                (cluster.start_count(), cluster.container_count()),
                (2, 1),
                "{}",
                cluster.describe()
            );
        }
    }
}

#[test]
fn after_a_partition_the_duplicate_with_the_data_stays() {
    let (mut cluster, node) = cluster_with(available_service("always"));
    cluster.partition(&[node]);
    cluster.advance(30_000);
    assert_eq!(cluster.running().len(), 2, "{}", cluster.describe());
    cluster.heal();
    cluster.advance(40_000);
    assert_eq!(cluster.running(), [node], "{}", cluster.describe());
}

#[test]
fn a_service_restarts_when_the_node_with_its_data_returns() {
    let mut services = available_service("always");
    services["db"]["x-fizz"] = json!({});
    let (mut cluster, node) = cluster_with(services);
    cluster.add_volume(node, "shop_data");
    cluster.power_off(node);
    cluster.advance(40_000);
    assert_eq!(cluster.running(), <[usize; 0]>::default());
    cluster.boot(node);
    cluster.advance(40_000);
    assert_eq!(cluster.running(), [node], "{}", cluster.describe());
}

#[test]
fn the_node_that_will_take_over_pulls_the_image_before_the_other_is_dead() {
    let (mut cluster, node) = cluster_with(json!({"web": {"image": "web"}}));
    cluster.power_off(node);
    cluster.advance(3_500);
    assert_eq!((cluster.prefetches().len(), cluster.start_count()), (1, 1));
    cluster.advance(10_000);
    assert_eq!(cluster.running(), cluster.prefetches());
}

#[test]
fn no_image_is_pulled_for_a_service_that_stays_with_its_data() {
    let mut services = available_service("always");
    services["db"]["x-fizz"] = json!({});
    let (mut cluster, node) = cluster_with(services);
    cluster.add_volume(node, "shop_data");
    cluster.advance(3_000);
    cluster.power_off(node);
    cluster.advance(10_000);
    assert_eq!(cluster.prefetches(), [0; 0]);
}

#[test]
fn only_the_replacement_of_a_lost_replica_is_checked_before_its_interval() {
    let healthcheck = json!({"test": ["CMD-SHELL", "true"], "interval": "30s"});
    let (mut cluster, node) =
        cluster_with(json!({"web": {"image": "web", "healthcheck": healthcheck}}));
    let survivor = (node + 1) % 3;
    assert!(!cluster.is_ready(survivor));
    cluster.advance(30_000);
    assert!(cluster.is_ready(survivor));
    cluster.power_off(node);
    cluster.advance(8_000);
    assert_eq!(cluster.start_count(), 2);
    assert!(cluster.is_ready(survivor), "{}", cluster.describe());
}

#[test]
fn a_node_that_is_cut_off_pulls_no_images_ahead() {
    let (mut cluster, node) = cluster_with(json!({"web": {"image": "web"}}));
    let other = (node + 1) % 3;
    cluster.power_off((node + 2) % 3);
    cluster.advance(10_000);
    cluster.partition(&[other]);
    cluster.advance(30_000);
    assert_eq!(cluster.prefetches(), [0; 0]);
}
