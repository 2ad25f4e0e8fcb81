//! A service that has ended runs again only if a user asks for that.

use fizz_cluster::state::EncodingVersion;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::{DeployRequest, Request, ServiceVerb, VolumeRequest};

fn service(keys: Value) -> Value {
    let mut service = json!({"image": "app", "network_mode": "none"});
    service.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    service.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    service
}

/// A migration and a service that waits for it. Both have these keys.
fn services(keys: &Value) -> Value {
    let mut web = service(keys.clone());
    web["depends_on"] =
        json!({"migrate": {"condition": "service_completed_successfully", "required": true}});
    json!({"migrate": service(keys.clone()), "web": web})
}

fn shared_volume() -> Value {
    json!({"volumes": [{"type": "volume", "source": "data", "target": "/data"}]})
}

fn shared_network() -> Value {
    json!({"network_mode": null, "networks": {"default": null}})
}

/// The migration has completed on the first node, where `web` runs. Only the second node can take them over.
fn migrated(services: Value) -> Cluster {
    ended_with(services, 0)
}

/// The same, for any exit status of the services other than `web`.
fn ended_with(services: Value, status: i64) -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in 0..3 {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.set_running_max(2);
    cluster.advance(15_000);
    cluster.drain(1);
    cluster.drain(2);
    let model = json!({
        "name": "shop",
        "services": services,
        "networks": {"default": {"name": "shop_default"}},
        "volumes": {"data": {"name": "shop_data", "x-fizz": {"standby": {"every": "5m"}}}},
    });
    let request = DeployRequest { model, ..DeployRequest::default() };
    cluster.request(0, Request::Deploy(Box::new(request)));
    cluster.advance(6_000);
    cluster.exit_where(0, status, |container| container.service.as_str() != "web");
    cluster.advance(6_000);
    cluster.uncordon(1);
    cluster.advance(6_000);
    assert_eq!(cluster.running(), [0], "{}", cluster.describe());
    cluster
}

#[track_caller]
fn assert_only_web_has_moved(cluster: &mut Cluster) {
    cluster.advance(60_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![1], 3), "{}", cluster.describe());
    assert!(cluster.is_ready(1), "{}", cluster.stuck_reasons(1));
}

#[test]
fn a_completed_migration_does_not_run_again_because_its_node_is_dead() {
    for keys in [json!({}), shared_network()] {
        let mut cluster = migrated(services(&keys));
        cluster.power_off(0);
        assert_only_web_has_moved(&mut cluster);
        cluster.boot(0);
        assert_only_web_has_moved(&mut cluster);
    }
}

#[test]
fn a_completed_migration_does_not_run_again_because_its_node_is_drained_and_removed() {
    for keys in [json!({}), shared_network()] {
        let mut cluster = migrated(services(&keys));
        cluster.drain(0);
        assert_only_web_has_moved(&mut cluster);
        cluster.power_off(0);
        assert_only_web_has_moved(&mut cluster);
        cluster.remove_node(1, 0);
        assert_only_web_has_moved(&mut cluster);
    }
}

#[test]
fn a_completed_migration_does_not_run_again_where_its_data_goes() {
    let mut cluster = migrated(services(&shared_volume()));
    cluster.add_volume(0, "shop_data");
    cluster.advance(60_000);
    cluster.power_off(0);
    cluster.advance(60_000);
    cluster.add_volume(1, "shop_data");
    cluster.request(
        1,
        Request::Volume(Box::new(VolumeRequest::Restored {
            volume: "shop_data".to_owned(),
            replicas: [].into(),
        })),
    );
    assert_only_web_has_moved(&mut cluster);
    cluster.boot(0);
    assert_only_web_has_moved(&mut cluster);
    assert_eq!(cluster.container_count(), 1, "{}", cluster.describe());
}

#[test]
fn completed_migrations_do_not_draw_a_service_back_to_their_node() {
    let mut services = services(&shared_network());
    services["seed"] = services["migrate"].clone();
    services["web"]["depends_on"]["seed"] = services["web"]["depends_on"]["migrate"].clone();
    let mut cluster = migrated(services);
    cluster.power_off(0);
    cluster.advance(60_000);
    cluster.boot(0);
    cluster.advance(60_000);
    assert_eq!((cluster.running(), cluster.start_count()), (vec![1], 4), "{}", cluster.describe());
}

#[test]
fn a_user_can_repeat_a_migration_whose_container_is_gone() {
    let on_migration =
        |verb| Request::Services("shop".parse().unwrap(), vec!["migrate".parse().unwrap()], verb);
    let restart = ServiceVerb::Restart { grace: None, no_deps: true };
    for request in [None, Some(on_migration(ServiceVerb::Start)), Some(on_migration(restart))] {
        let mut cluster = migrated(services(&json!({})));
        cluster.power_off(0);
        cluster.advance(60_000);
        cluster.remove_node(1, 0);
        assert_only_web_has_moved(&mut cluster);
        match request {
            Some(request) => cluster.request(1, request),
            None => cluster.up(1, services(&json!({}))),
        }
        cluster.advance(10_000);
        assert_eq!(cluster.start_count(), 4, "{}", cluster.describe());
    }
}

#[test]
fn a_container_that_another_one_needs_moves_with_it_and_does_not_run() {
    let mut services = services(&json!({}));
    services["web"]["volumes_from"] = json!(["migrate:ro"]);
    for leave in [Cluster::power_off, Cluster::drain] {
        let mut cluster = migrated(services.clone());
        leave(&mut cluster, 0);
        assert_only_web_has_moved(&mut cluster);
    }
}

/// A service with these keys that nothing waits for, and a web server.
fn seed_and_web(keys: Value) -> Value {
    let web = json!({"expose": ["80"]});
    json!({"seed": service(keys), "web": service(web)})
}

#[test]
fn nothing_that_has_ended_runs_again_when_its_node_dies_or_is_drained_and_is_removed() {
    let cases = [
        (json!({}), 0),
        (json!({}), 1),
        (json!({"restart": "no"}), 0),
        (json!({"restart": "no"}), 137),
        (json!({"restart": "on-failure"}), 0),
        (json!({"x-fizz": {"job": {"retries": 0}}}), 1),
        (json!({"expose": ["80"]}), 1),
    ];
    for (keys, status) in cases {
        for leave in [Cluster::power_off, Cluster::drain] {
            let mut cluster = ended_with(seed_and_web(keys.clone()), status);
            let expect_no_run = |cluster: &mut Cluster| {
                cluster.advance(60_000);
                let runs = (cluster.running(), cluster.start_count());
                assert_eq!(runs, (vec![1], 3), "{keys} {status}: {}", cluster.describe());
            };
            leave(&mut cluster, 0);
            expect_no_run(&mut cluster);
            let reason = if status == 0 {
                String::new()
            } else {
                format!("shop-seed-1: exited with status {status}")
            };
            assert_eq!(cluster.stuck_reasons(1), reason, "{keys}");

            cluster.power_off(0);
            expect_no_run(&mut cluster);
            cluster.remove_node(1, 0);
            expect_no_run(&mut cluster);

            cluster
                .request(1, Request::Services("shop".parse().unwrap(), vec![], ServiceVerb::Start));
            cluster.advance(60_000);
            assert_eq!(cluster.running(), [1, 1], "{keys} {status}: {}", cluster.describe());
        }
    }
}

#[test]
fn a_server_that_may_have_ended_with_its_machine_is_replaced() {
    for status in [0, 143] {
        let mut cluster = ended_with(seed_and_web(json!({"expose": ["80"]})), status);
        cluster.power_off(0);
        cluster.advance(60_000);
        assert_eq!(cluster.running(), [1, 1], "{}", cluster.describe());
    }
}

#[test]
fn a_run_that_was_repeated_for_a_dead_node_stays_completed() {
    let mut cluster = Cluster::new(3);
    cluster.advance(15_000);
    cluster.up(0, json!({"seed": service(json!({}))}));
    cluster.advance(6_000);
    let [first] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    cluster.power_off(first);
    cluster.advance(60_000);
    let [second] = cluster.running()[..] else { panic!("{}", cluster.describe()) };
    cluster.complete_containers(second);
    cluster.advance(1_000);

    cluster.drain(second);
    cluster.advance(60_000);
    assert_eq!(cluster.start_count(), 2, "{}", cluster.describe());
    cluster.boot(first);
    cluster.advance(60_000);
    assert_eq!(cluster.start_count(), 2, "{}", cluster.describe());
}

#[test]
fn the_earlier_version_of_a_seed_does_not_run_again_while_its_update_waits() {
    let mut services = services(&json!({}));
    services["seed"] = service(json!({}));
    let mut cluster = migrated(services.clone());
    cluster.drain(0);
    cluster.advance(30_000);
    services["seed"]["image"] = json!("app:2");
    services["migrate"]["image"] = json!("app:2");
    cluster.up(1, services);
    cluster.advance(10_000);
    cluster.exit_where(1, 1, |container| container.service.as_str() == "migrate");
    let starts = cluster.start_count();

    cluster.power_off(0);
    cluster.advance(60_000);
    assert_eq!(
        (cluster.running(), cluster.start_count()),
        (vec![1], starts),
        "{}",
        cluster.describe()
    );
}

#[test]
fn a_completed_service_does_not_run_again_for_a_rebalance_or_a_drain() {
    let mut cluster = Cluster::new(3);
    cluster.set_running_max(usize::MAX);
    cluster.advance(15_000);
    cluster.drain(1);
    cluster.drain(2);
    let services = json!({"seed": service(json!({"scale": 6}))});
    cluster.up(0, services.clone());
    cluster.advance(6_000);
    cluster.complete_containers(0);
    cluster.uncordon(1);
    cluster.uncordon(2);
    cluster.advance(6_000);
    cluster.request(0, Request::Rebalance { dry_run: false });
    cluster.advance(10_000);
    assert_eq!(cluster.start_count(), 6, "{}", cluster.describe());
    cluster.drain(0);
    cluster.advance(30_000);
    assert_eq!(cluster.start_count(), 6, "{}", cluster.describe());

    cluster.up(1, services);
    cluster.advance(30_000);
    assert_eq!(cluster.running().len(), 6, "{}", cluster.describe());
    assert!(!cluster.running().contains(&0));
}
