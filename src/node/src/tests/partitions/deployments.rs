//! Deployments whose writes arrive late and in any order. Nodes do not act on incomplete deployments.

use serde_json::{Value, json};

use super::cluster::Cluster;

/// Two services that share a local volume. `bytes` is the size of an environment variable, to vary the number of
/// datagrams.
fn services_with_shared_volume(version: u32, bytes: usize) -> Value {
    let [app, db] = ["app", "db"].map(|name| service_with_shared_volume(version, bytes, name));
    json!({"app": app, "db": db})
}

fn service_with_shared_volume(version: u32, bytes: usize, name: &str) -> Value {
    json!({
        "image": format!("{name}:{version}"), "restart": "always",
        "environment": {"LONG": "x".repeat(bytes)},
        "volumes": [{"type": "volume", "source": "data", "target": "/d"}],
    })
}

/// Advances the time, and checks that all containers run on the same node.
fn advance_on_one_node(cluster: &mut Cluster, millis: u64, seed: u64) {
    for _ in 0..millis / 5 {
        cluster.advance(5);
        let mut nodes = cluster.running();
        nodes.dedup();
        assert!(nodes.len() <= 1, "seed {seed}: the volume is on {nodes:?}");
    }
}

#[test]
fn services_that_share_a_volume_start_on_one_node_however_their_deployment_arrives() {
    for seed in 0..24 {
        let mut cluster = Cluster::new(3);
        cluster.set_running_max(4);
        cluster.advance(15_000);
        cluster.disturb_network(60, seed);
        // The writes fit into one datagram, need one each, or need several. The project's name determines the node.
        let services = services_with_shared_volume(1, [200, 700, 3_000][seed as usize / 3 % 3]);
        cluster.up_project(&format!("shop{seed}"), seed as usize % 3, services);
        advance_on_one_node(&mut cluster, 10_000, seed);
        assert_eq!(cluster.running().len(), 2, "seed {seed}: {}", cluster.describe());
    }
}

#[test]
fn of_two_concurrent_deployments_one_wins_as_a_whole() {
    for seed in 0..12 {
        let mut cluster = Cluster::new(3);
        cluster.set_running_max(8);
        cluster.advance(15_000);
        cluster.up(2, services_with_shared_volume(1, 200));
        cluster.advance(10_000);
        cluster.disturb_network(60, seed);
        // The additional services change the order in which the two deployments write their common services.
        let mut first = services_with_shared_volume(2, 700);
        let mut second = services_with_shared_volume(3, 200);
        first["aaa"] = first["app"].clone();
        second["bbb"] = second["app"].clone();
        let (first_node, second_node) = if seed % 2 == 0 { (0, 1) } else { (1, 0) };
        cluster.up(first_node, first);
        cluster.up(second_node, second);
        cluster.advance(40_000);
        let images = cluster.images();
        let is_complete = |version: u32| {
            ["app", "db"].iter().all(|text| images[*text] == format!("sha256:{text}:{version}"))
        };
        assert!(is_complete(2) || is_complete(3), "seed {seed}: {images:?}");
    }
}
