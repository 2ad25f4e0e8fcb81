//! Data that has an owner only for its standby copies is like any other once it gets no more.

use fizz_cluster::state::{EncodingVersion, NoticeKind};
use fizz_model::NodeId;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::{
    DeployRequest, DownRequest, NodeInventory, Request, Response, VolumeAction, VolumeRequest,
};

fn service(volume: &str, network_mode: &str, replicas: u32) -> Value {
    json!({
        "image": "app", "restart": "always", "network_mode": network_mode,
        "volumes": [{"type": "volume", "source": volume, "target": "/data"}],
        "deploy": {"replicas": replicas, "placement": {"max_replicas_per_node": 1}},
    })
}

/// Deploys a database on the first node, and a cache with a volume of its own.
fn up(cluster: &mut Cluster, cache: Value, cache_settings: &Value) {
    cluster.request(0, Request::Deploy(Box::new(deployment(cache, cache_settings))));
}

fn deployment(cache: Value, cache_settings: &Value) -> DeployRequest {
    let model = json!({"name": "shop",
        "services": {"db": service("data", "none", 1), "cache": cache},
        "volumes": {
            "data": {"name": "shop_data", "x-fizz": {"standby": {"every": "5m"}}},
            "cache": {"name": "shop_cache", "x-fizz": cache_settings}}});
    DeployRequest { model, ..DeployRequest::default() }
}

/// What the plan says about the data if the cache gets three replicas, and no standby copies.
fn plan_of_three_replicas(cluster: &mut Cluster) -> String {
    let request =
        DeployRequest { dry_run: true, ..deployment(service("cache", "none", 3), &json!({})) };
    let Response::Planned(plan) = cluster.response(0, Request::Deploy(Box::new(request))) else {
        panic!("there is no plan")
    };
    plan.data.iter().map(|change| change.message.as_str()).collect::<Vec<_>>().join("\n")
}

/// Reports that a node has done its task for the cache's volume.
fn finish_task(cluster: &mut Cluster, node: usize, is_task: fn(&VolumeAction) -> bool) {
    let mut tasks = cluster.view(node).base.volume_tasks.into_iter();
    let task = tasks.find(|task| task.group == ["shop_cache"] && is_task(&task.action)).unwrap();
    let finished = VolumeRequest::Finished(task, Ok(cluster.wall()));
    cluster.request(node, Request::Volume(Box::new(finished)));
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
        let state = cluster.view(0).base.state;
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

fn owner_of_cache(cluster: &Cluster, node: usize) -> Option<NodeId> {
    cluster.view(node).state.volume("shop_cache").map(|record| record.owner)
}

/// Completes the copies of the cache's volume, and lets a holder take over without any other node learning of it. The
/// owner and that holder are then off.
fn take_over_unseen(cluster: &mut Cluster, holder: usize) {
    for task in cluster.view(0).base.volume_tasks {
        if task.group == ["shop_cache"] && matches!(task.action, VolumeAction::Refresh { .. }) {
            let finished = VolumeRequest::Finished(task, Ok(cluster.wall()));
            cluster.request(0, Request::Volume(Box::new(finished)));
        }
    }
    cluster.advance(5_000);
    cluster.power_off(0);
    // The failover delay passes.
    cluster.advance(60_000);
    cluster.partition(&[holder]);
    finish_task(cluster, holder, |action| matches!(action, VolumeAction::CheckFailover { .. }));
    cluster.advance(2_000);
    assert_eq!(owner_of_cache(cluster, holder), Some(cluster.view(holder).me));
    cluster.power_off(holder);
    cluster.heal();
}

/// Boots the holder that has taken over, and checks that the first node keeps the data that it has been writing to.
fn assert_takeover_is_overruled(cluster: &mut Cluster, holder: usize) {
    cluster.boot(holder);
    cluster.advance(120_000);
    for node in 0..3 {
        assert_eq!(owner_of_cache(cluster, node), Some(cluster.view(0).me), "on n{node}");
    }
    assert_eq!(cluster.running(), [0, 0], "{}", cluster.describe());
}

/// A node that returns counts as alive before its last writes arrive, and any write wins against a removal.
#[test]
fn an_unseen_takeover_stays_overruled_after_the_copies_end() {
    let [_, (mut cluster, holder)] = clusters_with_copies();
    take_over_unseen(&mut cluster, holder);
    cluster.boot(0);
    // The owner continues with its data, and begins a new term.
    cluster.advance(120_000);
    up(&mut cluster, service("cache", "none", 3), &json!({}));
    cluster.advance(10_000);
    assert_takeover_is_overruled(&mut cluster, holder);
}

#[test]
fn an_unseen_takeover_is_overruled_if_the_copies_end_within_the_failover_delay() {
    let [_, (mut cluster, holder)] = clusters_with_copies();
    take_over_unseen(&mut cluster, holder);
    cluster.boot(0);
    // The owner finds the holder dead, but may not begin a new term yet.
    cluster.advance(20_000);
    assert_eq!(cluster.view(0).state.volume("shop_cache").unwrap().term.number, 0);
    up(&mut cluster, service("cache", "none", 1), &json!({}));
    // The failover delay passes.
    cluster.advance(120_000);
    assert!(cluster.view(0).state.volume("shop_cache").unwrap().standby.is_empty());
    assert_takeover_is_overruled(&mut cluster, holder);
}

#[test]
fn an_unseen_takeover_that_returns_before_it_is_overruled_has_a_notice() {
    let [_, (mut cluster, holder)] = clusters_with_copies();
    take_over_unseen(&mut cluster, holder);
    cluster.boot(0);
    cluster.advance(20_000);
    up(&mut cluster, service("cache", "none", 1), &json!({}));
    cluster.boot(holder);
    cluster.advance(120_000);
    finish_task(&mut cluster, holder, |action| matches!(action, VolumeAction::Install { .. }));
    cluster.advance(5_000);
    assert_eq!(owner_of_cache(&cluster, 0), Some(cluster.view(holder).me));
    let view = cluster.view(0);
    let mut notices = view.state.notices().iter().map(|(_, notice)| notice);
    assert!(notices.any(|it| {
        it.data == "shop_cache"
            && it.node == view.me
            && matches!(it.kind, NoticeKind::WritesLost { .. })
    }));
}

#[test]
fn a_dead_holder_is_dropped_in_one_term_for_the_whole_group() {
    let [(mut cluster, holder), _] = clusters_with_copies();
    cluster.power_off(holder);
    cluster.advance(20_000);
    // The group can no longer be copied once one of its volumes mounts a device.
    let mut request = deployment(service("cache", "service:db", 1), &json!({}));
    request.model["volumes"]["cache"]["driver_opts"] =
        json!({"type": "ext4", "device": "/dev/sdb"});
    cluster.request(0, Request::Deploy(Box::new(request)));
    cluster.advance(120_000);
    let state = cluster.view(0).base.state;
    let data = state.volume("shop_data").unwrap();
    assert!(data.standby.is_empty() && data.term.number > 0, "{data:?}");
    assert_eq!(state.volume("shop_cache").unwrap().term, data.term);
}

/// The owner may learn of the deployment before it learns that the holder is dead.
#[test]
fn an_unseen_takeover_is_overruled_if_copies_are_reduced_while_the_owner_is_off() {
    for settings in [json!({}), json!({"standby": {"every": "5m", "copies": 1}})] {
        let [_, (mut cluster, _)] = clusters_with_copies();
        let two_copies = json!({"standby": {"every": "5m", "copies": 2}});
        up(&mut cluster, service("cache", "none", 1), &two_copies);
        // The owner chooses the second holder.
        cluster.advance(60_000);
        // Of two holders with equal copies, the one with the greater id takes over, and is the first to be dropped.
        take_over_unseen(&mut cluster, 2);
        let request = deployment(service("cache", "none", 1), &settings);
        cluster.request(1, Request::Deploy(Box::new(request)));
        cluster.boot(0);
        // The owner finds the holder dead, and the failover delay passes.
        cluster.advance(120_000);
        assert_takeover_is_overruled(&mut cluster, 2);
    }
}

#[test]
fn the_plan_says_why_new_replicas_cannot_use_other_nodes() {
    const KEPT: &str = "it keeps all replicas on n0, because";
    let plan_after = |fault: fn(&mut Cluster, usize)| {
        let [_, (mut cluster, holder)] = clusters_with_copies();
        fault(&mut cluster, holder);
        cluster.advance(60_000);
        (plan_of_three_replicas(&mut cluster), 3 - holder)
    };
    let (plan, _) = plan_after(|_, _| {});
    assert!(plan.contains("starts empty") && !plan.contains(KEPT), "{plan}");
    let (plan, other) = plan_after(|cluster, holder| cluster.power_off(3 - holder));
    assert!(plan.contains(&format!("{KEPT} n{other} is dead")), "{plan}");
    let (plan, other) = plan_after(|cluster, holder| cluster.add_volume(3 - holder, "shop_cache"));
    assert!(plan.contains(&format!("{KEPT} n{other} has not set its copy aside")), "{plan}");
    let (plan, _) = plan_after(|cluster, holder| cluster.power_off(holder));
    assert!(plan.contains(&format!("{KEPT} a standby node has died")), "{plan}");
}

/// A cluster in which the cache's volume has a complete standby copy, and the index of the node with that.
fn cluster_with_complete_copy() -> (Cluster, usize) {
    let [_, (mut cluster, holder)] = clusters_with_copies();
    finish_task(&mut cluster, 0, |action| matches!(action, VolumeAction::Refresh { .. }));
    cluster.advance(5_000);
    assert_eq!(copies_of_cache(&cluster, holder), [false]);
    (cluster, holder)
}

/// For each complete copy of the cache's volume, whether it is outdated.
fn copies_of_cache(cluster: &Cluster, node: usize) -> Vec<bool> {
    let state = cluster.view(node).base.state;
    let copies = state.volume("shop_cache").into_iter().flat_map(|it| state.standby_copies(it));
    copies.map(|copy| copy.is_outdated).collect()
}

#[test]
fn standby_copies_stay_after_down_until_their_volume_is_deleted() {
    let (mut cluster, holder) = cluster_with_complete_copy();
    let down = |volumes| {
        let project = "shop".parse().unwrap();
        Request::Down(DownRequest { project, services: vec![], volumes, images: None, grace: None })
    };
    cluster.request(0, down(false));
    cluster.advance(120_000);
    assert_eq!((cluster.service_count(), copies_of_cache(&cluster, holder)), (0, vec![true]));

    up(&mut cluster, service("cache", "none", 1), &json!({"standby": {"every": "5m"}}));
    cluster.advance(60_000);
    assert_eq!(copies_of_cache(&cluster, holder), [true]);
    cluster.request(0, down(true));
    cluster.advance(120_000);
    assert_eq!(copies_of_cache(&cluster, holder), [false; 0]);
}

#[test]
fn no_copy_takes_over_from_a_node_that_was_shut_down() {
    let (mut cluster, holder) = cluster_with_complete_copy();
    cluster.response(0, Request::Volume(Box::new(VolumeRequest::ShuttingDown)));
    cluster.advance(2_000);
    let tasks = cluster.view(0).base.volume_tasks;
    assert!(!tasks.iter().any(|it| matches!(it.action, VolumeAction::Refresh { .. })), "{tasks:?}");
    cluster.power_off(0);
    cluster.advance(60_000);
    finish_task(&mut cluster, holder, |action| {
        matches!(action, VolumeAction::CheckFailover { .. })
    });
    cluster.advance(10_000);
    assert_eq!((cluster.running(), copies_of_cache(&cluster, holder)), (vec![], vec![true]));

    cluster.boot(0);
    cluster.advance(60_000);
    assert_eq!(cluster.running(), [0, 0]);
    finish_task(&mut cluster, 0, |action| matches!(action, VolumeAction::Refresh { .. }));
    assert_eq!(copies_of_cache(&cluster, 0), [false]);
}
