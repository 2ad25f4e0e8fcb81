//! Projects that are too large for one batch. A change of a container reconciles only some of their services at once.

use serde_json::{Value, json};

use super::cluster::Cluster;

/// The replicas of the services that only make a project large.
const OTHERS: usize = 150;

/// Less than the delay of a full pass over such a project.
const SOON_MS: u64 = 500;

/// These services, and many others.
fn large(mut services: Value) -> Value {
    for number in 0..OTHERS / 50 {
        services[format!("other{number}")] = json!({"image": "other", "scale": 50});
    }
    services
}

fn cluster_with(services: Value) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(usize::MAX);
    cluster.advance(15_000);
    cluster.up(0, large(services));
    cluster.advance(20_000);
    cluster
}

#[test]
fn whatever_waits_for_a_container_does_not_wait_for_a_full_pass() {
    let completed =
        json!({"job": {"condition": "service_completed_successfully", "required": true}});
    for app in [
        json!({"image": "app", "depends_on": completed}),
        json!({"image": "app", "x-fizz": {"pre_deploy": {"service": "job"}}}),
    ] {
        let mut cluster =
            cluster_with(json!({"job": {"image": "job", "x-fizz": {"job": {}}}, "app": app}));
        assert!(!cluster.images().contains_key("app"));
        for node in 0..3 {
            cluster.complete_where(node, |it| it.service.as_str() == "job");
        }
        cluster.advance(SOON_MS);
        assert!(cluster.images().contains_key("app"), "{app}");
    }
}

#[test]
fn an_update_goes_on_when_each_monitor_period_ends() {
    let web = |image: &str| {
        let update = json!({"parallelism": 1, "order": "start-first", "monitor": "1s"});
        json!({"web": {"image": image, "deploy": {"replicas": 4, "update_config": update}}})
    };
    let mut cluster = cluster_with(web("web:1"));
    cluster.up(1, large(web("web:2")));
    cluster.advance(4 * (1_000 + SOON_MS));
    assert_eq!((cluster.running().len(), cluster.start_count()), (OTHERS + 4, OTHERS as u32 + 8));
    assert!((0..3).all(|node| cluster.is_ready(node)));
}

#[test]
fn each_replica_of_a_dead_node_is_replaced_once() {
    let mut cluster = cluster_with(json!({}));
    let lost = cluster.running().into_iter().filter(|node| *node == 2).count();
    cluster.power_off(2);
    cluster.advance(20_000);
    assert_eq!((cluster.running().len(), cluster.start_count() as usize), (OTHERS, OTHERS + lost));
    assert!(cluster.is_ready(0) && cluster.is_ready(1));
    cluster.boot(2);
    cluster.advance(30_000);
    assert_eq!((cluster.running().len(), cluster.container_count()), (OTHERS, OTHERS));
}
