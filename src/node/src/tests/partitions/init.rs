//! Init containers run on the nodes whose volumes they prepare.

use serde_json::{Value, json};

use super::cluster::Cluster;

/// A service with a volume and an init container. It has no network that would restrict its nodes.
fn service_with_volume(mode: &str) -> Value {
    json!({
        "image": "service", "network_mode": "none", "deploy": {"mode": mode}, "restart": "always",
        "volumes": [{"type": "volume", "source": "data", "target": "/data"}],
        "pre_start": [{"image": "step", "command": ["chown"]}],
    })
}

#[test]
fn a_service_starts_on_the_node_where_its_volume_was_prepared() {
    for name in ["api", "db", "mail", "shop", "web"] {
        let mut cluster = Cluster::new(3);
        cluster.advance(15_000);
        cluster.up(0, json!({name: service_with_volume("replicated")}));
        cluster.advance(6_000);
        let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
        assert_eq!(cluster.images().into_values().collect::<Vec<_>>(), ["sha256:step"]);
        cluster.complete_containers(node);
        cluster.advance(6_000);
        assert_eq!(cluster.running(), [node], "{}", cluster.describe());
        assert_eq!(cluster.images().into_values().collect::<Vec<_>>(), ["sha256:service"]);
    }
}

#[test]
fn init_containers_of_a_global_service_run_on_each_node() {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(3);
    cluster.advance(15_000);
    cluster.up(0, json!({"agent": service_with_volume("global")}));
    for image in ["sha256:step", "sha256:service"] {
        cluster.advance(6_000);
        assert_eq!(cluster.running(), [0, 1, 2], "{}", cluster.describe());
        assert_eq!(cluster.images().into_values().collect::<Vec<_>>(), [image]);
        for node in 0..3 {
            cluster.complete_containers(node);
        }
    }
}

#[test]
fn a_global_service_starts_on_a_new_node_after_its_init_containers() {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(3);
    cluster.advance(15_000);
    cluster.power_off(2);
    cluster.advance(60_000);
    cluster.up(0, json!({"agent": service_with_volume("global")}));
    cluster.advance(6_000);
    for node in 0..2 {
        cluster.complete_containers(node);
    }
    cluster.advance(20_000);
    assert_eq!(cluster.running(), [0, 1], "{}", cluster.describe());
    cluster.boot(2);
    cluster.advance(30_000);
    assert_eq!(cluster.running(), [0, 1, 2], "{}", cluster.describe());
    let images: Vec<String> = cluster.images().into_values().collect();
    assert_eq!(images, ["sha256:service", "sha256:step"], "{}", cluster.describe());
    cluster.complete_containers(2);
    cluster.advance(6_000);
    assert_eq!(cluster.running(), [0, 1, 2], "{}", cluster.describe());
    assert_eq!(cluster.images().into_values().collect::<Vec<_>>(), ["sha256:service"]);
}
