//! Requests that give data to another node. The simulator has the moves themselves.

use fizz_cluster::state::EncodingVersion;
use fizz_model::NodeId;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::{DeployRequest, Request, VolumeAction, VolumeRequest};

fn service(read_only: bool, mode: &str) -> Value {
    let mount =
        json!({"type": "bind", "source": "/srv/shop", "target": "/data", "read_only": read_only});
    json!({"image": "app", "network_mode": "none", "volumes": [mount], "deploy": {"mode": mode}})
}

/// Three nodes, with a database that writes to `/srv/shop` on the first.
fn cluster_with_database() -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in 0..3 {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.set_running_max(4);
    cluster.advance(15_000);
    cluster.up(0, json!({"db": service(false, "replicated")}));
    cluster.advance(6_000);
    cluster
}

fn move_to_second_node(cluster: &Cluster) -> Request {
    let volume = "/srv/shop".to_owned();
    let to = cluster.view(1).me;
    Request::Volume(Box::new(VolumeRequest::Move { volume, to }))
}

#[test]
fn a_path_does_not_move_away_from_a_service_that_stays() {
    let mut reader = service(true, "replicated");
    reader["x-fizz"] = json!({"placement": {"nodes": ["n0"]}});
    for other in [service(false, "global"), reader] {
        let mut cluster = cluster_with_database();
        cluster.up_project("blog", 0, json!({"web": other}));
        cluster.advance(6_000);
        let refusal = cluster.refusal(0, move_to_second_node(&cluster));
        assert!(refusal.contains("blog/web mounts `/srv/shop` and does not move"), "{refusal}");
    }
}

#[test]
fn a_global_reader_does_not_hold_back_a_move() {
    let mut cluster = cluster_with_database();
    cluster.up_project("logs", 0, json!({"agent": service(true, "global")}));
    cluster.advance(6_000);
    cluster.request(0, move_to_second_node(&cluster));
    assert!(cluster.view(0).state.volume("/srv/shop").unwrap().outgoing_move().is_some());
}

#[test]
fn a_service_of_a_dead_node_starts_where_its_bound_volume_is_restored() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    let mount = json!({"type": "volume", "source": "data", "target": "/data"});
    let options = json!({"type": "none", "o": "bind", "device": "/srv/shop/"});
    let model = json!({"name": "shop",
        "services": {"db": {"image": "db", "network_mode": "none", "volumes": [mount]}},
        "volumes": {"data": {"name": "shop_data", "driver_opts": options}}});
    let request = DeployRequest { model, ..DeployRequest::default() };
    cluster.request(0, Request::Deploy(Box::new(request)));
    cluster.advance(6_000);
    assert_eq!(cluster.running(), [0], "{}", cluster.describe());
    cluster.power_off(0);
    cluster.advance(60_000);
    assert_eq!(cluster.running(), <[usize; 0]>::default());
    cluster.request(
        1,
        Request::Volume(Box::new(VolumeRequest::Restored {
            volume: "shop_data".to_owned(),
            replicas: [].into(),
        })),
    );
    cluster.advance(60_000);
    assert_eq!(cluster.running(), [1], "{}", cluster.stuck_reasons(1));
}

/// Reports the result of the task for a holder: a copy, or that it could not start the service.
fn report_copy(cluster: &mut Cluster, holder: NodeId, is_suitable: bool) {
    let mut tasks = cluster.view(0).base.volume_tasks.into_iter();
    let task =
        tasks.find(|it| matches!(it.action, VolumeAction::Refresh { to, .. } if to == holder));
    let request = if is_suitable {
        VolumeRequest::Finished(task.unwrap(), Ok(cluster.wall()))
    } else {
        VolumeRequest::UnsuitableHolder(task.unwrap(), "no image".to_owned())
    };
    cluster.request(0, Request::Volume(Box::new(request)));
    cluster.advance(5_000);
}

#[test]
fn a_standby_copy_goes_to_a_node_that_could_start_the_services() {
    let mut cluster = Cluster::new(3);
    for node in 0..3 {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.advance(15_000);
    cluster.add_volume(0, "shop_data");
    let mount = json!({"type": "volume", "source": "data", "target": "/data"});
    let model = json!({"name": "shop",
        "services": {"db": {"image": "db", "network_mode": "none", "volumes": [mount]}},
        "volumes": {"data": {"name": "shop_data", "x-fizz": {"standby": {"every": "5m"}}}}});
    let request = DeployRequest { model, ..DeployRequest::default() };
    cluster.request(0, Request::Deploy(Box::new(request)));
    cluster.advance(60_000);
    let record = |cluster: &Cluster| cluster.view(0).state.volume("shop_data").unwrap().clone();
    let holders = |cluster: &Cluster| record(cluster).standby.keys().copied().collect::<Vec<_>>();
    let [first] = holders(&cluster)[..] else { panic!("{}", cluster.describe()) };

    report_copy(&mut cluster, first, false);
    let [second] = holders(&cluster)[..] else { panic!("{:?}", record(&cluster)) };
    assert_ne!(second, first);
    // The last candidate stays, so that it is checked again.
    report_copy(&mut cluster, second, false);
    assert_eq!(holders(&cluster), [second]);
    assert_eq!(record(&cluster).standby_copy_failure.as_deref(), Some("no image"));
    report_copy(&mut cluster, second, true);
    cluster.advance(600_000);
    assert_eq!(holders(&cluster), [second]);
    assert_eq!(record(&cluster).standby_copy_failure, None);

    // A complete copy stays until another node has one.
    report_copy(&mut cluster, second, false);
    assert!(record(&cluster).standby[&second].is_some());
    report_copy(&mut cluster, first, true);
    assert_eq!(holders(&cluster), [first]);
    assert_eq!(record(&cluster).standby_copy_failure, None);
}

#[test]
fn a_holder_that_could_not_start_the_services_lets_another_one_take_over() {
    let mut cluster = Cluster::new(3);
    for node in 0..3 {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.advance(15_000);
    cluster.add_volume(0, "shop_data");
    let mount = json!({"type": "volume", "source": "data", "target": "/data"});
    let model = json!({"name": "shop",
        "services": {"db": {"image": "db", "network_mode": "none", "volumes": [mount]}},
        "volumes": {"data": {"name": "shop_data", "x-fizz": {"standby": {"every": "5m", "copies": 2}}}}});
    let request = DeployRequest { model, ..DeployRequest::default() };
    cluster.request(0, Request::Deploy(Box::new(request)));
    cluster.advance(60_000);
    let finish = |cluster: &mut Cluster, node, is_task: &dyn Fn(&VolumeAction) -> bool, result| {
        let task = cluster.view(node).base.volume_tasks.into_iter().find(|it| is_task(&it.action));
        let finished = VolumeRequest::Finished(task.unwrap(), result);
        cluster.request(node, Request::Volume(Box::new(finished)));
        cluster.advance(5_000);
    };
    let [older, newer] = [1, 2].map(|node| cluster.view(node).me);
    for holder in [older, newer] {
        let now = cluster.wall();
        finish(
            &mut cluster,
            0,
            &|it| matches!(it, VolumeAction::Refresh { to, .. } if *to == holder),
            Ok(now),
        );
    }
    cluster.power_off(0);
    cluster.advance(15_000);
    let is_check = |it: &VolumeAction| matches!(it, VolumeAction::CheckFailover { .. });
    let now = cluster.wall();
    finish(&mut cluster, 1, &is_check, Ok(now));
    finish(&mut cluster, 2, &is_check, Err("no image".to_owned()));
    cluster.advance(60_000);
    assert_eq!(cluster.view(2).state.volume("shop_data").unwrap().owner, older);
}

#[test]
fn a_cluster_with_an_older_release_refuses_the_key_for_snapshots_with_any_value() {
    let mut cluster = Cluster::new(2);
    cluster.upgrade(1, EncodingVersion(10));
    cluster.advance(15_000);
    let db =
        json!({"image": "db", "network_mode": "none", "x-fizz": {"update": {"snapshot": false}}});
    let model = json!({"name": "shop", "services": {"db": db}});
    let request = DeployRequest { model, ..DeployRequest::default() };
    let refusal = cluster.refusal(0, Request::Deploy(Box::new(request)));
    assert!(refusal.contains("snapshots and reverts"), "{refusal}");
}
