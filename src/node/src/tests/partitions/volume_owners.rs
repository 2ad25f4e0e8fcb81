//! Data that has an owner only for its standby copies is like any other once it gets no more.

use fizz_cluster::state::EncodingVersion;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::{DeployRequest, NodeInventory, Request, VolumeAction, VolumeRequest};

fn service(volume: &str, network_mode: &str, replicas: u32) -> Value {
    json!({
        "image": "app", "restart": "always", "network_mode": network_mode,
        "volumes": [{"type": "volume", "source": volume, "target": "/data"}],
        "deploy": {"replicas": replicas, "placement": {"max_replicas_per_node": 1}},
    })
}

/// Deploys a database on the first node, and a cache with a volume of its own.
fn up(cluster: &mut Cluster, cache: Value, cache_settings: &Value) {
    let model = json!({"name": "shop",
        "services": {"db": service("data", "none", 1), "cache": cache},
        "volumes": {
            "data": {"name": "shop_data", "x-fizz": {"standby": {"every": "5m"}}},
            "cache": {"name": "shop_cache", "x-fizz": cache_settings}}});
    let request = DeployRequest { model, ..DeployRequest::default() };
    cluster.request(0, Request::Deploy(Box::new(request)));
}

/// The two ways in which the cache's volume gets standby copies: along with that of the database, and by its own
/// setting. Each cluster comes with the index of the node that keeps them.
fn clusters_with_copies() -> [(Cluster, usize); 2] {
    [("service:db", json!({})), ("none", json!({"standby": {"every": "5m"}}))].map(
        |(network_mode, settings)| {
            let mut cluster = Cluster::new(3);
            for node in 0..3 {
                cluster.upgrade(node, EncodingVersion::NEWEST);
            }
            cluster.set_running_max(5);
            cluster.advance(15_000);
            let project_volumes = ["shop_data", "shop_cache"].map(str::to_owned).into();
            cluster.set_resources(0, NodeInventory { project_volumes, ..Default::default() });
            up(&mut cluster, service("cache", network_mode, 1), &settings);
            cluster.advance(60_000);
            let record = cluster.view(0).state.volume("shop_cache").unwrap().clone();
            let holder = (1..3).find(|node| record.standby.contains_key(&cluster.view(*node).me));
            (cluster, holder.unwrap())
        },
    )
}

#[test]
fn replicas_spread_once_their_volume_gets_no_more_standby_copies() {
    for (mut cluster, holder) in clusters_with_copies() {
        up(&mut cluster, service("cache", "none", 3), &json!({}));
        let state = cluster.view(0).state;
        assert_eq!(state.volume("shop_data").unwrap().group, ["shop_data"]);
        let (_, cache) = state.services().iter().next().unwrap();
        assert!([2, 3].iter().all(|slot| cache.target_nodes.keys().any(|it| it.0 == *slot)));
        cluster.advance(60_000);
        assert_eq!(cluster.running(), [0, 0, 1, 2], "{}", cluster.stuck_reasons(0));
        let view = cluster.view(holder);
        assert_eq!(view.state.volume("shop_cache"), None);
        assert!(!view.state.volume("shop_data").unwrap().standby.is_empty());
        assert!(view.volume_tasks.iter().any(|task| {
            task.group == ["shop_cache"]
                && matches!(task.action, VolumeAction::DiscardCopies { .. })
        }));
    }
}

#[test]
fn data_that_another_copy_may_replace_keeps_its_owner() {
    let doubts: [fn(&mut Cluster, usize); 5] = [
        // The holder may have taken over just before it died. A new term overrules that, but only with a majority.
        |cluster, holder| {
            cluster.power_off(holder);
            cluster.advance(60_000);
            cluster.boot(holder);
        },
        |cluster, _| cluster.partition(&[0]),
        |cluster, _| cluster.lose_runtime(0),
        |cluster, holder| cluster.add_volume(holder, "shop_cache"),
        |cluster, holder| {
            let volume = "shop_cache".to_owned();
            let to = cluster.view(holder).me;
            cluster.request(0, Request::Volume(Box::new(VolumeRequest::Move { volume, to })));
        },
    ];
    for (index, doubt) in doubts.into_iter().enumerate() {
        for (mut cluster, holder) in clusters_with_copies() {
            doubt(&mut cluster, holder);
            cluster.advance(60_000);
            up(&mut cluster, service("cache", "none", 3), &json!({}));
            cluster.advance(60_000);
            assert!(cluster.view(0).state.volume("shop_cache").is_some(), "doubt {index}");
            let is_on_owner = cluster.running().iter().all(|node| *node == 0);
            assert!(is_on_owner, "doubt {index}: {}", cluster.describe());
        }
    }
}
