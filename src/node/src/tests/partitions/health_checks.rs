//! Changes of health checks while their containers run on several nodes.

use fizz_model::ContainerState as S;
use serde_json::{Value, json};

use super::cluster::{Cluster, Traffic};
use crate::{DeployRequest, Request};

/// A global service with this health check.
fn web(test: Option<&str>) -> Value {
    let mut web = json!({
        "image": "web", "deploy": {"mode": "global"}, "x-fizz": {"health": {"failed_after": 1000}},
    });
    if let Some(test) = test {
        web["healthcheck"] = json!({"test": test, "interval": "1s", "retries": 2});
    }
    json!({"web": web})
}

fn up_without_recreating(cluster: &mut Cluster, index: usize, services: Value) {
    let networks = json!({"default": {"name": "shop_default"}});
    let model = json!({"name": "shop", "services": services, "networks": networks});
    let request = DeployRequest { model, no_recreate: true, ..DeployRequest::default() };
    cluster.request(index, Request::Deploy(Box::new(request)));
}

/// A cluster of three nodes, each with a container of the service.
fn cluster_with_web(test: Option<&str>) -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(3);
    cluster.advance(15_000);
    cluster.up(0, web(test));
    cluster.advance(6_000);
    assert!((0..3).all(|node| cluster.is_ready(node)), "{}", cluster.describe());
    cluster
}

#[test]
fn with_no_recreate_a_changed_health_check_applies_on_every_node() {
    let mut cluster = cluster_with_web(None);
    assert_eq!(cluster.container_states(0), [(S::Running, Traffic::Served); 3]);

    up_without_recreating(&mut cluster, 0, web(Some("true")));
    assert!(!cluster.is_ready(0), "no node has applied the new check yet");
    cluster.advance(20);
    assert_eq!(
        cluster.container_states(1),
        [(S::Running, Traffic::Served); 3],
        "the containers serve until the new check has a result"
    );
    assert!(!cluster.is_ready(0));
    cluster.advance(1_000);
    assert!((0..3).all(|node| cluster.is_ready(node)), "{}", cluster.describe());
    assert_eq!(cluster.container_states(0), [(S::Healthy, Traffic::Served); 3]);

    up_without_recreating(&mut cluster, 1, web(Some("false")));
    cluster.advance(500);
    assert!(
        (0..3).all(|node| !cluster.is_ready(node)),
        "the results of the old check do not count for the new one"
    );
    cluster.advance(2_000);
    assert_eq!(cluster.container_states(2), [(S::Unhealthy, Traffic::Withheld); 3]);

    up_without_recreating(&mut cluster, 2, web(None));
    cluster.advance(500);
    assert!((0..3).all(|node| cluster.is_ready(node)), "{}", cluster.describe());
    assert_eq!(cluster.container_states(0), [(S::Running, Traffic::Served); 3]);
    cluster.advance(60_000);
    assert_eq!(cluster.start_count(), 3, "no container was replaced or restarted");
}

#[test]
fn a_wrong_health_check_takes_only_one_replica_away() {
    let mut cluster = cluster_with_web(Some("true"));
    cluster.set_running_max(4);
    cluster.advance(10_000);
    cluster.up(0, web(Some("false")));
    cluster.advance(120_000);
    let states = cluster.container_states(0);
    let served = states.iter().filter(|state| **state == (S::Healthy, Traffic::Served));
    assert_eq!(served.count(), 2, "{}", cluster.describe());
}

#[test]
fn an_unchanged_definition_is_ready_once_all_nodes_have_received_it() {
    let mut cluster = cluster_with_web(Some("true"));
    cluster.up(2, web(Some("true")));
    cluster.advance(500);
    assert!((0..3).all(|node| cluster.is_ready(node)), "{}", cluster.describe());
}

#[test]
fn replicas_of_a_dead_node_get_no_connections() {
    let mut cluster = cluster_with_web(None);
    cluster.power_off(2);
    cluster.advance(45_000);
    let states = cluster.container_states(0);
    assert!(states.iter().all(|(state, _)| *state == S::Running), "{states:?}");
    let served = states.iter().filter(|(_, traffic)| *traffic == Traffic::Served);
    assert_eq!(served.count(), 2, "{}", cluster.describe());
}
