//! Fizz never guesses where data is: anonymous volumes, volumes of several replicas, volumes of plugins, and paths that are only
//! read.

use fizz_cluster::state::EncodingVersion;
use fizz_model::{PathContent, ServiceKey, Slot};
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::{
    DeployRequest, DownRequest, NodeInventory, Replica, Request, ServiceVerb, VolumeRequest,
};

const NOWHERE: [usize; 0] = [];

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(usize::MAX);
    for node in 0..3 {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.advance(20_000);
    cluster
}

/// The request for the service `db` with these further keys, and the volume `data` with these.
fn deployment(keys: &Value, volume: &Value) -> DeployRequest {
    let with = |mut base: Value, more: &Value| {
        base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        base
    };
    let db = with(json!({"image": "db", "restart": "always", "network_mode": "none"}), keys);
    let volumes = json!({"data": with(json!({"name": "shop_data"}), volume)});
    let model = json!({"name": "shop", "services": {"db": db}, "volumes": volumes});
    DeployRequest { model, ..DeployRequest::default() }
}

fn deploy(cluster: &mut Cluster, node: usize, request: DeployRequest) {
    cluster.response(node, Request::Deploy(Box::new(request)));
    cluster.advance(15_000);
}

fn up(cluster: &mut Cluster, keys: &Value) {
    deploy(cluster, 0, deployment(keys, &json!({})));
}

fn refusal_of_up(cluster: &mut Cluster, keys: &Value) -> String {
    cluster.refusal(0, Request::Deploy(Box::new(deployment(keys, &json!({})))))
}

fn scale(replicas: u32) -> Request {
    let verb = ServiceVerb::Scale([("db".parse().unwrap(), replicas)].into());
    Request::Services("shop".parse().unwrap(), vec![], verb)
}

fn with_volume(deploy: &Value) -> Value {
    json!({"volumes": [{"type": "volume", "source": "data", "target": "/data"}], "deploy": deploy})
}

/// A cluster whose only replica has written to an anonymous volume, and whose node is dead. Also returns that node.
fn cluster_with_dead_anonymous_volume(keys: &Value) -> (Cluster, usize) {
    let mut cluster = cluster();
    up(&mut cluster, keys);
    let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    cluster.fill_anonymous_volume(node);
    cluster.advance(2_000);
    cluster.power_off(node);
    cluster.advance(90_000);
    (cluster, node)
}

#[test]
fn a_replica_waits_for_the_node_with_its_anonymous_volume() {
    let (mut cluster, node) = cluster_with_dead_anonymous_volume(&json!({}));
    assert_eq!(cluster.running(), NOWHERE);
    let reason = cluster.stuck_reasons((node + 1) % 3);
    assert!(
        reason.contains(&format!("anonymous volume at /d of db has data on n{node}")),
        "{reason}"
    );
    cluster.boot(node);
    cluster.advance(30_000);
    assert_eq!(cluster.running(), [node]);
}

#[test]
fn only_a_person_gives_an_anonymous_volume_up() {
    let renewed = DeployRequest {
        renew_volumes: true,
        force_recreate: Some(1),
        ..deployment(&json!({}), &json!({}))
    };
    let disposable = deployment(&json!({"x-fizz": {"disposable": true}}), &json!({}));
    for request in [renewed, disposable] {
        let (mut cluster, node) = cluster_with_dead_anonymous_volume(&json!({}));
        deploy(&mut cluster, (node + 1) % 3, request);
        cluster.advance(30_000);
        assert_eq!(cluster.running().len(), 1, "{}", cluster.describe());
    }
    let (cluster, _) =
        cluster_with_dead_anonymous_volume(&json!({"x-fizz": {"partition": "available"}}));
    assert_eq!(cluster.running().len(), 1, "{}", cluster.describe());
}

#[test]
fn the_anonymous_volume_of_a_removed_node_is_lost_until_it_is_reset() {
    let (mut cluster, node) = cluster_with_dead_anonymous_volume(&json!({}));
    let other = (node + 1) % 3;
    cluster.remove_node(other, node);
    cluster.advance(120_000);
    assert_eq!(cluster.running(), NOWHERE);
    let volume = "a".repeat(64);
    let reason = cluster.stuck_reasons(other);
    assert!(reason.contains(&format!("fizz volume reset {volume}")), "{reason}");
    cluster.response(other, Request::Volume(Box::new(VolumeRequest::Reset { volume, node: None })));
    cluster.advance(30_000);
    assert_eq!(cluster.running().len(), 1, "{}", cluster.describe());
}

#[test]
fn neither_a_rule_nor_a_move_takes_a_replica_from_its_anonymous_volume() {
    let mut cluster = cluster();
    let mut keys = with_volume(&json!({}));
    up(&mut cluster, &keys);
    let [node] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    let other = (node + 1) % 3;
    cluster.fill_anonymous_volume(node);
    cluster.add_volume(node, "shop_data");
    cluster.advance(2_000);
    let request =
        VolumeRequest::Move { volume: "shop_data".to_owned(), to: cluster.view(other).me };
    let refusal = cluster.refusal(node, Request::Volume(Box::new(request)));
    assert!(refusal.contains("anonymous volume at /d of db has data"), "{refusal}");

    keys = json!({"x-fizz": {"placement": {"nodes": [format!("n{other}")]}}});
    up(&mut cluster, &keys);
    assert!(!cluster.running().contains(&other), "{}", cluster.describe());
}

#[test]
fn replicas_with_a_new_volume_are_refused_unless_the_file_says_how_they_share_it() {
    let two = with_volume(&json!({"replicas": 2}));
    let refusal = refusal_of_up(&mut cluster(), &two);
    assert!(
        refusal.contains("{sharing: shared}") && refusal.contains("{sharing: per_node}"),
        "{refusal}"
    );

    let placed = |placement: Value| with_volume(&json!({"replicas": 2, "placement": placement}));
    for (keys, volume, node_count) in [
        (two.clone(), json!({"x-fizz": {"sharing": "shared"}}), 1),
        (two.clone(), json!({"x-fizz": {"sharing": "per_node"}}), 2),
        (two.clone(), json!({"x-fizz": {"sharing": "per_replica"}}), 2),
        (two, json!({"x-fizz": {"disposable": true}}), 2),
        (placed(json!({"max_replicas_per_node": 1})), json!({}), 2),
        (placed(json!({"constraints": ["node.hostname == n1"]})), json!({}), 1),
    ] {
        let mut cluster = cluster();
        deploy(&mut cluster, 0, deployment(&keys, &volume));
        let mut running = cluster.running();
        assert_eq!(running.len(), 2, "{keys} {volume}: {}", cluster.describe());
        running.dedup();
        assert_eq!(running.len(), node_count, "{keys} {volume}");
    }
}

#[test]
fn a_service_that_is_scaled_up_keeps_its_one_directory() {
    for replicas in [0, 1] {
        let mut cluster = cluster();
        up(&mut cluster, &with_volume(&json!({"replicas": replicas})));
        cluster.response(1, scale(3));
        cluster.advance(30_000);
        let running = cluster.running();
        assert_eq!(running, [running[0]; 3], "{}", cluster.describe());
    }

    // No node has memory for both.
    let mut cluster = cluster();
    let memory = cluster.view(0).state.members().next().unwrap().1.memory_bytes / 3 * 2;
    up(
        &mut cluster,
        &with_volume(&json!({"resources": {"reservations": {"memory": memory.to_string()}}})),
    );
    let running = cluster.running();
    cluster.fill_path(running[0], "shop_data");
    cluster.advance(2_000);
    cluster.response(1, scale(2));
    cluster.advance(30_000);
    assert_eq!((running.len(), cluster.running()), (1, running));
}

/// A cluster with two replicas that have used a directory each, although the file does not say so.
fn cluster_with_two_directories() -> Cluster {
    let mut cluster = cluster();
    up(
        &mut cluster,
        &with_volume(&json!({"replicas": 2, "placement": {"max_replicas_per_node": 1}})),
    );
    for node in cluster.running() {
        cluster.fill_path(node, "shop_data");
    }
    up(&mut cluster, &with_volume(&json!({"replicas": 2})));
    cluster
}

#[test]
fn separate_directories_stay_and_get_no_empty_one_unless_the_file_says_so() {
    let mut cluster = cluster_with_two_directories();
    let running = cluster.running();
    let three = with_volume(&json!({"replicas": 3}));
    for refusal in [cluster.refusal(0, scale(3)), refusal_of_up(&mut cluster, &three)] {
        assert!(refusal.contains("db-3 would start with an empty volume shop_data"), "{refusal}");
    }

    let project = "shop".parse().unwrap();
    let down = DownRequest { project, services: vec![], volumes: false, images: None, grace: None };
    cluster.request(0, Request::Down(down));
    cluster.advance(30_000);
    assert!(refusal_of_up(&mut cluster, &three).contains("max_replicas_per_node: 1"));
    up(&mut cluster, &with_volume(&json!({"replicas": 2})));
    assert_eq!(cluster.running(), running);

    up(
        &mut cluster,
        &with_volume(&json!({"replicas": 3, "placement": {"max_replicas_per_node": 1}})),
    );
    assert_eq!(cluster.running(), [0, 1, 2]);
}

#[test]
fn a_restored_directory_goes_to_the_replica_that_it_was_made_of() {
    for slot in [Slot(1), Slot(2)] {
        let mut cluster = cluster_with_two_directories();
        let running = cluster.running();
        let spare = (0..3).find(|node| !running.contains(node)).unwrap();
        for node in running {
            cluster.power_off(node);
        }
        cluster.advance(90_000);

        let service =
            ServiceKey { project: "shop".parse().unwrap(), service: "db".parse().unwrap() };
        let replicas = [Replica { service, slot }].into();
        let restored = VolumeRequest::Restored { volume: "shop_data".to_owned(), replicas };
        cluster.response(spare, Request::Volume(Box::new(restored)));
        cluster.advance(60_000);
        let view = cluster.view(spare);
        let started: Vec<Slot> = view.state.containers_on(view.me).map(|it| it.slot).collect();
        assert_eq!(started, [slot], "{}", cluster.describe());
    }
}

#[test]
fn a_volume_ties_its_service_if_its_plugin_keeps_it_on_the_node() {
    for is_local in [true, false] {
        let mut cluster = cluster();
        deploy(
            &mut cluster,
            1,
            deployment(&with_volume(&json!({"replicas": 2})), &json!({"driver": "zfs"})),
        );
        assert_eq!(cluster.running(), [1, 1]);
        if is_local {
            let plugin_volumes = ["shop_data".to_owned()].into();
            cluster.set_resources(1, NodeInventory { plugin_volumes, ..NodeInventory::default() });
            cluster.advance(2_000);
        }
        cluster.power_off(1);
        cluster.advance(90_000);
        assert_eq!(cluster.running().len(), if is_local { 0 } else { 2 }, "{}", cluster.describe());
    }
}

fn reader(image: &str) -> Value {
    let mounts =
        json!([{"type": "bind", "source": "/srv/site", "target": "/www", "read_only": true}]);
    json!({"image": image, "volumes": mounts, "deploy": {"replicas": 3}})
}

fn report_site(cluster: &mut Cluster, contents: [PathContent; 3]) {
    for (node, content) in contents.into_iter().enumerate() {
        let read_paths = [("/srv/site".to_owned(), content)].into();
        cluster.set_resources(node, NodeInventory { read_paths, ..NodeInventory::default() });
    }
    cluster.advance(15_000);
}

#[test]
fn replicas_run_where_the_files_that_they_read_are() {
    use PathContent::{Empty, Filled, Missing};
    let mut cluster = cluster();
    report_site(&mut cluster, [Missing, Missing, Empty]);
    up(&mut cluster, &reader("web:1"));
    assert_eq!(cluster.running(), [0, 1, 2], "no node has files");

    report_site(&mut cluster, [Empty, Filled, Missing]);
    assert_eq!(
        (cluster.running(), cluster.start_count()),
        (vec![0, 1, 2], 3),
        "running containers stay"
    );
    up(&mut cluster, &reader("web:2"));
    cluster.advance(120_000);
    assert_eq!(cluster.running(), [1, 1, 1], "{}", cluster.describe());

    cluster.power_off(1);
    cluster.advance(90_000);
    assert_eq!(cluster.running(), NOWHERE);
    assert!(
        cluster.stuck_reasons(0).contains("it has no files at /srv/site"),
        "{}",
        cluster.stuck_reasons(0)
    );
    cluster.set_resources(0, NodeInventory::default());
    cluster.advance(30_000);
    assert_eq!(cluster.running(), [0, 0, 0], "{}", cluster.describe());
}
