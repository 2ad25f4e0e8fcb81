//! Services that can run only on one node, because only this node has their data or their locally built image.

use fizz_cluster::state::EncodingVersion;
use fizz_model::ImageId;
use fizz_scheduler::TakenPortOrName;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::{DeployRequest, DownRequest, NodeInventory, Request, VolumeRequest};

fn db(options: Value) -> Value {
    let mount = json!([{"type": "bind", "source": "/srv/shop/db", "target": "/data"}]);
    let mut db = json!({"image": "db", "restart": "always", "volumes": mount});
    db.as_object_mut().unwrap().extend(options.as_object().unwrap().clone());
    json!({"db": db})
}

fn down(cluster: &mut Cluster, node: usize) {
    cluster.request(
        node,
        Request::Down(DownRequest {
            project: "shop".parse().unwrap(),
            services: vec![],
            volumes: true,
            images: None,
            grace: None,
        }),
    );
}

#[test]
fn a_service_is_placed_on_a_node_where_its_container_name_is_free() {
    let web = || json!({"web": {"image": "web", "restart": "always", "container_name": "one"}});
    let resources = || NodeInventory {
        taken_ports_and_names: [TakenPortOrName::Name("one".parse().unwrap())].into(),
        ..NodeInventory::default()
    };
    for node in 0..3 {
        let mut cluster = Cluster::new(3);
        cluster.advance(15_000);
        cluster.set_resources(node, resources());
        cluster.up(0, web());
        cluster.advance(6_000);
        let running = cluster.running();
        assert!(running.len() == 1 && running[0] != node, "{running:?}: {}", cluster.describe());
        assert_eq!(
            cluster.start_count(),
            1,
            "no start was attempted on the node where the name is taken"
        );
        // The container does not move back when the name becomes free.
        cluster.set_resources(node, NodeInventory::default());
        cluster.advance(20_000);
        assert_eq!(cluster.running(), running);
    }
    let mut cluster = Cluster::new(2);
    cluster.advance(15_000);
    for node in 0..2 {
        cluster.set_resources(node, resources());
    }
    cluster.up(0, web());
    cluster.advance(6_000);
    assert_eq!((cluster.running().len(), cluster.start_count()), (0, 0));
    let stuck = cluster.stuck_reasons(1);
    assert_eq!(stuck.matches("the name `one` is taken").count(), 2, "{stuck}");
}

#[test]
fn a_new_volume_is_created_where_it_is_deployed_and_its_service_stays_with_it() {
    for node in 0..3 {
        let mut cluster = Cluster::new(3);
        cluster.advance(15_000);
        cluster.up(node, db(json!({})));
        cluster.advance(6_000);
        assert_eq!(cluster.running(), [node], "{}", cluster.describe());
        let other = (node + 1) % 3;
        cluster.drain(node);
        cluster.advance(20_000);
        assert_eq!(
            (cluster.running(), cluster.start_count()),
            (vec![node], 1),
            "the container was moved although its data is here"
        );
        cluster.power_off(node);
        cluster.advance(60_000);
        assert_eq!(cluster.running(), <[usize; 0]>::default());
        let stuck = cluster.stuck_reasons(other);
        assert!(
            stuck.contains(&format!("its data /srv/shop/db is on n{node}, which is dead")),
            "{stuck}"
        );
        cluster.boot(node);
        cluster.advance(20_000);
        assert_eq!(cluster.running(), [node]);
    }
}

#[test]
fn a_removed_node_keeps_its_name_only_while_a_service_waits_for_its_data() {
    for has_content in [true, false] {
        let mut cluster = Cluster::new(3);
        for node in 0..3 {
            cluster.upgrade(node, EncodingVersion::NEWEST);
        }
        cluster.advance(20_000);
        cluster.up(1, db(json!({})));
        cluster.advance(6_000);
        if has_content {
            cluster.fill_path(1, "/srv/shop/db");
            cluster.advance(2_000);
        }
        cluster.power_off(1);
        cluster.advance(30_000);
        cluster.remove_node(0, 1);
        cluster.advance(120_000);
        let is_named = cluster.node_names().contains(&"n1".to_owned());
        let is_missed = cluster.stuck_reasons(0).contains("/srv/shop/db is stored on n1, which");
        assert_eq!((is_named, is_missed), (has_content, has_content), "{}", cluster.describe());
    }
}

const PATHS: [&str; 2] = ["/srv/shop/db", "/srv/shop/logs"];

fn mounts() -> Value {
    PATHS.iter().map(|path| json!({"type": "bind", "source": path, "target": path})).collect()
}

/// A cluster without bindings, whose second node was removed with both paths of the database.
fn cluster_with_lost_paths() -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in 0..2 {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.upgrade(2, EncodingVersion(10));
    cluster.advance(20_000);
    cluster.up(1, db(json!({"volumes": mounts()})));
    cluster.advance(6_000);
    for path in PATHS {
        cluster.fill_path(1, path);
    }
    cluster.advance(2_000);
    cluster.power_off(1);
    cluster.advance(30_000);
    cluster.remove_node(0, 1);
    cluster.upgrade(2, EncodingVersion::NEWEST);
    cluster.advance(30_000);
    cluster
}

#[test]
fn a_deployment_does_not_take_lost_data_for_new() {
    let mut cluster = cluster_with_lost_paths();
    cluster.up(0, db(json!({"volumes": mounts()})));
    cluster.advance(6_000);
    let view = cluster.view(0);
    assert!(view.state.services().iter().all(|(_, service)| service.target_nodes.is_empty()));
    assert!(view.state.nodes().get(&view.me).unwrap().local_resources.is_empty());
}

#[test]
fn lost_data_with_standby_copies_is_not_new_even_for_an_available_service() {
    let mut cluster = Cluster::new(3);
    for node in 0..3 {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.advance(20_000);
    let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    let model = json!({"name": "shop",
        "services": db(json!({"volumes": mount, "x-fizz": {"partition": "available"}})),
        "networks": {"default": {"name": "shop_default"}},
        "volumes": {"data": {"name": "shop_data", "x-fizz": {"standby": {"every": "5m"}}}}});
    let up = || Request::Deploy(Box::new(DeployRequest { model: model.clone(), ..<_>::default() }));
    cluster.request(1, up());
    cluster.advance(60_000);
    let [owner] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    let other = (owner + 1) % 3;
    cluster.fill_path(owner, "shop_data");
    cluster.advance(2_000);
    cluster.power_off(owner);
    cluster.advance(30_000);
    cluster.remove_node(other, owner);
    cluster.advance(30_000);
    cluster.request(other, up());
    cluster.advance(60_000);
    let view = cluster.view(other);
    assert!(view.state.services().iter().all(|(_, service)| service.target_nodes.is_empty()));
    assert_eq!(cluster.start_count(), 1, "{}", cluster.describe());
}

#[test]
fn a_target_node_does_not_start_a_replica_empty_beside_unclaimed_data() {
    let mut cluster = cluster_with_lost_paths();
    // The built image makes the first node the target.
    let services = db(json!({"volumes": mounts(), "build": {"context": "/srv"}}));
    let model = json!({"name": "shop", "services": services,
                       "networks": {"default": {"name": "shop_default"}}});
    let images = [("db".parse().unwrap(), ImageId(format!("sha256:{}", "a".repeat(64)).into()))];
    let request = DeployRequest { model, images: images.into(), ..DeployRequest::default() };
    cluster.request(0, Request::Deploy(Box::new(request)));
    cluster.advance(6_000);
    assert!(cluster.view(0).state.services().iter().all(|(_, it)| it.target_nodes.len() == 1));
    cluster.request(
        2,
        Request::Volume(Box::new(VolumeRequest::Restored {
            volume: PATHS[0].to_owned(),
            replicas: [].into(),
        })),
    );
    cluster.advance(60_000);
    assert_eq!(cluster.start_count(), 1, "{}", cluster.describe());
    assert!(cluster.stuck_reasons(0).contains(PATHS[1]), "{}", cluster.stuck_reasons(0));
}

#[test]
fn nodes_that_disagree_about_who_is_alive_create_a_new_volume_once() {
    let mount = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    // Long enough for a suspicion, but too short for the node to be declared dead.
    for (node, silence) in (0..3).flat_map(|node| (1..=6).map(move |step| (node, step * 500))) {
        let mut cluster = Cluster::new(3);
        cluster.advance(15_000);
        cluster.partition(&[node]);
        cluster.advance(silence);
        cluster.heal();
        cluster.up(node, db(json!({"volumes": mount})));
        cluster.advance(20_000);
        let counts = (cluster.running().len(), cluster.start_count());
        assert_eq!(counts, (1, 1), "{node} after {silence} ms: {}", cluster.describe());
    }
}

#[test]
fn a_volume_keeps_its_node_when_its_project_is_redeployed_from_another() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.up(1, db(json!({})));
    cluster.advance(6_000);
    down(&mut cluster, 1);
    cluster.advance(10_000);
    assert_eq!((cluster.running().len(), cluster.service_count()), (0, 0));
    cluster.up(2, db(json!({})));
    cluster.advance(6_000);
    assert_eq!(cluster.running(), [1], "{}", cluster.describe());
}

#[test]
fn a_new_volume_is_created_on_a_node_where_its_service_may_run() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.up(0, db(json!({"x-fizz": {"placement": {"nodes": ["n2"]}}})));
    cluster.advance(6_000);
    assert_eq!(cluster.running(), [2]);
    // Without the constraint, the service stays with its data.
    cluster.up(0, db(json!({})));
    cluster.advance(6_000);
    assert_eq!(cluster.running(), [2]);
    cluster.power_off(2);
    cluster.advance(60_000);
    assert_eq!(cluster.running(), <[usize; 0]>::default());
}

fn deploy_built_image(cluster: &mut Cluster, node: usize, digit: &str) {
    let services = json!({
        "app": {"image": "shop/app:1", "build": {"context": "/srv"}, "deploy": {"replicas": 2}},
        "worker": {"image": "shop/app:1"},
    });
    let id = ImageId(format!("sha256:{}", digit.repeat(64)).into());
    let images = ["app", "worker"].map(|text| (text.parse().unwrap(), id.clone()));
    let model = json!({"name": "shop", "services": services,
                           "networks": {"default": {"name": "shop_default"}}});
    let request = DeployRequest { model, images: images.into(), ..DeployRequest::default() };
    cluster.request(node, Request::Deploy(Box::new(request)));
    cluster.advance(60_000);
}

#[test]
fn a_built_image_runs_only_on_nodes_that_have_it() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.set_running_max(6);
    deploy_built_image(&mut cluster, 1, "a");
    assert_eq!(cluster.running(), [1, 1, 1], "{}", cluster.describe());
    // Now another node also has the image, but running containers do not move there.
    for node in [1, 2] {
        let images = [format!("image:{}", "a".repeat(16))].into();
        cluster.set_resources(node, NodeInventory { images, ..NodeInventory::default() });
    }
    cluster.advance(1_000);
    deploy_built_image(&mut cluster, 2, "a");
    assert_eq!(cluster.running(), [1, 1, 1], "{}", cluster.describe());
    // The new version is built on another node, and the services have no data.
    deploy_built_image(&mut cluster, 2, "b");
    assert_eq!(cluster.running(), [2, 2, 2], "{}", cluster.describe());
}

fn running_after_up_on(node: usize) -> Vec<usize> {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.up(node, json!({"app": {"image": "shop/app:1", "build": {"context": "/srv"}}}));
    cluster.advance(6_000);
    cluster.running()
}

#[test]
fn deploying_without_a_local_image_ties_no_service_to_the_node() {
    let expected = running_after_up_on(0);
    assert_eq!(
        (expected.len(), running_after_up_on(1), running_after_up_on(2)),
        (1, expected.clone(), expected)
    );
}

/// Two services that mount the same path. They have no network, which would colocate them.
fn services_with_shared_path(db: &Value, backup: &Value) -> Value {
    json!({"db": service_with_shared_path(false, db), "backup": service_with_shared_path(true, backup)})
}

fn service_with_shared_path(read_only: bool, options: &Value) -> Value {
    let mount = json!([{"type": "bind", "source": "/srv/shop/db", "target": "/data",
                            "read_only": read_only}]);
    let mut definition = json!({"image": "db", "network_mode": "none", "volumes": mount});
    definition.as_object_mut().unwrap().extend(options.as_object().unwrap().clone());
    definition
}

fn placed_on(node: &str) -> Value {
    json!({"x-fizz": {"placement": {"nodes": [node]}}})
}

fn network_mount(path: &str) -> NodeInventory {
    NodeInventory { network_mounts: [path.to_owned()].into(), ..NodeInventory::default() }
}

#[test]
fn services_that_share_a_new_bind_mount_start_on_one_node() {
    for (node, options, expected) in [(1, json!({}), 1), (0, placed_on("n2"), 2)] {
        let mut cluster = Cluster::new(3);
        cluster.set_running_max(2);
        cluster.advance(15_000);
        cluster.up(node, services_with_shared_path(&options, &json!({})));
        cluster.advance(6_000);
        assert_eq!(cluster.running(), [expected, expected], "{}", cluster.describe());
    }
}

#[test]
fn a_network_file_system_ties_no_service_to_a_node() {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(4);
    for node in 0..3 {
        cluster.set_resources(node, network_mount("/srv/shop"));
    }
    cluster.advance(15_000);
    cluster.up(0, services_with_shared_path(&json!({"deploy": {"replicas": 3}}), &json!({})));
    cluster.advance(6_000);
    let mut running = cluster.running();
    running.dedup();
    assert_eq!(running, [0, 1, 2], "{}", cluster.describe());
}

#[test]
fn services_on_different_nodes_stay_with_their_data_once_nodes_publish_it() {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(2);
    for node in 0..3 {
        cluster.set_resources(node, network_mount("/srv"));
    }
    cluster.advance(15_000);
    cluster.up(0, services_with_shared_path(&placed_on("n0"), &placed_on("n1")));
    cluster.advance(6_000);
    cluster.up(0, services_with_shared_path(&json!({}), &json!({})));
    cluster.advance(20_000);
    assert_eq!(cluster.running(), [0, 1], "{}", cluster.describe());
    let starts = cluster.start_count();
    for node in [1, 0] {
        cluster.set_resources(node, NodeInventory::default());
        cluster.advance(20_000);
        assert_eq!(cluster.running(), [0, 1], "{}", cluster.describe());
    }
    assert_eq!(cluster.start_count(), starts);
}

#[test]
fn replicas_that_wait_for_a_canary_stay_on_the_node_with_the_built_image() {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(4);
    cluster.advance(15_000);
    for (node, digit) in [(1, "a"), (2, "b")] {
        let app = json!({"image": "shop/app:1", "build": {"context": "/srv"},
                         "deploy": {"replicas": 3}, "x-fizz": {"update": {"canary": 1}}});
        let model = json!({"name": "shop", "services": {"app": app}});
        let id = ImageId(format!("sha256:{}", digit.repeat(64)).into());
        let images = [("app".parse().unwrap(), id)].into();
        let request = DeployRequest { model, images, ..DeployRequest::default() };
        cluster.request(node, Request::Deploy(Box::new(request)));
        cluster.advance(60_000);
    }
    assert_eq!(cluster.running(), [1, 1, 2], "{}", cluster.describe());
}

#[test]
fn a_service_with_an_image_that_is_never_pulled_runs_on_the_node_that_has_it() {
    for node in 0..3 {
        let mut cluster = Cluster::new(3);
        cluster.advance(15_000);
        let web = json!({"image": "web", "pull_policy": "never", "restart": "always"});
        let model = json!({"name": "shop", "services": {"web": web},
                           "networks": {"default": {"name": "shop_default"}}});
        let id = ImageId(format!("sha256:{}", "a".repeat(64)).into());
        let images = [("web".parse().unwrap(), id)].into();
        let request = DeployRequest { model, images, ..DeployRequest::default() };
        cluster.request(node, Request::Deploy(Box::new(request)));
        cluster.advance(6_000);
        assert_eq!(cluster.running(), [node], "{}", cluster.describe());
    }
}

#[test]
fn a_service_starts_where_its_new_external_volume_is() {
    for node in 0..3 {
        let mut cluster = Cluster::new(3);
        cluster.advance(15_000);
        // The nodes listed their volumes before this one was created.
        for other in 0..3 {
            cluster.set_resources(other, NodeInventory::default());
        }
        let mount = json!([{"type": "volume", "source": "old", "target": "/data"}]);
        let model = json!({"name": "shop", "services": db(json!({"volumes": mount})),
                           "networks": {"default": {"name": "shop_default"}},
                           "volumes": {"old": {"name": "old", "external": true}}});
        let external_volumes = ["old".to_owned()].into();
        let request = DeployRequest { model, external_volumes, ..DeployRequest::default() };
        cluster.request(node, Request::Deploy(Box::new(request)));
        cluster.advance(6_000);
        assert_eq!(
            (cluster.running(), cluster.start_count()),
            (vec![node], 1),
            "{}",
            cluster.describe()
        );
    }
}
