//! A service that a version drops serves until its successor is ready.

use fizz_model::ServiceKey;
use serde_json::{Value, json};

use super::{Harness, Kind, Shop};
use crate::{ServiceVerb, VersionStage};

/// The shop with a routed service of this name and with these keys in place of `web`.
fn services(shop: &Shop, version: u32, name: &str, keys: &Value) -> Value {
    let mut services = shop.services(version);
    let mut web = services.as_object_mut().unwrap().remove("web").unwrap();
    web["x-fizz"]["http"] = json!([{"port": 80}]);
    web["image"] = json!(format!("{name}:{version}"));
    web.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    services[name] = web;
    services
}

/// `web` serves version 2, and version 3 renames it. Its migration runs.
fn renamed(kind: Kind, name: &str, keys: &Value) -> Shop {
    let mut shop = Shop::deployed(kind);
    shop.deploy_services(services(&shop, 2, "web", keys));
    shop.end_migration(0);
    shop.deploy_services(services(&shop, 3, name, keys));
    assert_eq!(shop.running(), "db migrate:3 web:2 worker:2", "{kind:?} {keys}");
    shop
}

fn routed_service(shop: &Shop) -> String {
    let view = shop.harness.view();
    let routes = view.http_routes();
    let mut used = routes.iter().filter(|route| route.shadowed_by.is_none());
    let service = used.next().unwrap().service.service.to_string();
    assert!(used.next().is_none());
    service
}

fn is_deployed(shop: &Shop, name: &str) -> bool {
    shop.harness.view().state.services().iter().any(|(key, _)| key.service.as_str() == name)
}

fn exclusive_keys() -> [Value; 3] {
    [
        json!({"volumes": [{"type": "volume", "source": "data", "target": "/data"}]}),
        json!({"ports": [{"target": 80, "published": "8080", "protocol": "tcp"}]}),
        json!({"container_name": "shop"}),
    ]
}

#[test]
fn the_route_moves_only_once_the_successor_has_rolled_out() {
    for kind in [Kind::PreDeploy, Kind::Dependency] {
        // Of two services with the same route, the first in the alphabet would get it.
        for name in ["site", "www"] {
            let mut shop = renamed(kind, name, &json!({}));
            shop.harness.set_healthy(name, false);
            shop.end_migration(0);
            assert!(shop.running().contains("web:2") && shop.running().contains(name));
            assert_eq!(
                (routed_service(&shop), shop.stage()),
                ("web".into(), Some(VersionStage::Replacing))
            );

            shop.harness.hang_stops();
            shop.harness.set_healthy(name, true);
            shop.settle();
            assert_eq!(
                (routed_service(&shop), shop.stage()),
                (name.into(), Some(VersionStage::Retiring))
            );
            let web =
                ServiceKey { project: "shop".parse().unwrap(), service: "web".parse().unwrap() };
            assert!(shop.harness.view().has_handed_over_route(&web));
            shop.harness.finish_stops();
            shop.settle();
            assert!(!is_deployed(&shop, "web"));
            assert_eq!((shop.stage(), shop.serving()), (None, vec![3]));

            shop.deploy_services(services(&shop, 3, name, &json!({})));
            let view = shop.harness.view();
            assert_eq!(view.state.deployments().iter().next().unwrap().1.version, 3);
        }
    }
}

#[test]
fn a_failed_version_leaves_the_service_running_through_crashes_pushes_and_the_rollback() {
    for keys in exclusive_keys().iter().chain([&json!({})]) {
        let mut shop = renamed(Kind::PreDeploy, "site", keys);
        shop.end_migration(1);
        shop.harness.reboot();
        shop.settle();
        assert_eq!(shop.running(), "db web:2 worker:2", "{keys}");
        shop.harness.clear_log();
        shop.deploy_services(services(&shop, 4, "front", keys));
        shop.end_migration(1);
        assert_eq!(routed_service(&shop), "web", "{keys}");

        shop.harness.roll_back_with_migrations(None, Some(2)).unwrap();
        shop.settle();
        shop.end_migration(1);
        assert_eq!((shop.running().as_str(), shop.stage()), ("db web:2 worker:2", None), "{keys}");
        assert!(!shop.harness.log().iter().any(|line| line.starts_with("stop")), "{keys}");
        assert!(!is_deployed(&shop, "site") && !is_deployed(&shop, "front"), "{keys}");
    }
}

#[test]
fn a_service_with_the_same_data_port_or_name_stops_only_when_nothing_else_is_missing() {
    for keys in exclusive_keys() {
        let mut shop = renamed(Kind::PreDeploy, "site", &keys);
        assert!(shop.harness.view().stuck.is_empty(), "{keys}");
        shop.harness.hang_stops();
        shop.end_migration(0);
        assert!(!shop.running().contains("site"), "{keys}");
        assert!(shop.harness.view().stuck.is_empty(), "{keys}: {:?}", shop.harness.view().stuck);
        shop.harness.finish_stops();
        shop.settle();
        assert_eq!((shop.running().as_str(), shop.stage()), ("db site:3 worker:3", None), "{keys}");
    }
}

#[test]
fn a_successor_without_a_node_always_says_why() {
    for keys in exclusive_keys().iter().chain([&json!({})]) {
        let mut shop = renamed(Kind::PreDeploy, "site", keys);
        let has_container =
            shop.harness.view().state.containers().any(|it| it.name.as_str() == "shop-site-1");
        assert!(has_container || !shop.harness.missing_reason("site").is_empty(), "{keys}");

        let mut nowhere = keys.clone();
        nowhere["deploy"] = json!({"placement": {"constraints": ["node.labels.disk == ssd"]}});
        shop.end_migration(1);
        shop.deploy_services(services(&shop, 4, "site", &nowhere));
        let reason = shop.harness.stuck_reason("site");
        assert!(reason.starts_with("site-1 can't be placed: "), "{keys}: {reason}");
        assert!(shop.running().contains("web:2"), "{keys}");
    }
}

#[test]
fn a_service_with_the_same_data_stays_while_the_image_of_its_successor_is_missing() {
    let [data, ..] = exclusive_keys();
    let mut shop = Shop::deployed(Kind::PreDeploy);
    shop.harness.exit_immediately("migrate", 0);
    shop.deploy_services(services(&shop, 2, "web", &data));
    shop.harness.hang_pull("site:3");
    shop.deploy_services(services(&shop, 3, "site", &data));
    assert_eq!(shop.running(), "db web:2 worker:3");
    shop.harness.finish_pull("site:3");
    shop.settle();
    assert_eq!(shop.running(), "db site:3 worker:3");
}

#[test]
fn a_container_of_fizz_run_outlives_its_service() {
    let mut shop = Shop::deployed(Kind::PreDeploy);
    shop.harness.try_run_one_off("worker", false);
    let mut services = shop.services(1);
    services.as_object_mut().unwrap().remove("worker");
    shop.deploy_services(services);
    let one_off = shop.harness.running().pop().unwrap();
    assert!(one_off.contains("-run-") && shop.running() == "db web:1 worker", "{one_off}");
    shop.harness.exit_container(&one_off, 0);
    shop.settle();
    assert!(!is_deployed(&shop, "worker"));
}

#[test]
fn a_user_can_remove_a_retiring_service_at_once() {
    let mut shop = renamed(Kind::PreDeploy, "site", &json!({}));
    shop.harness.down_services(&["web"]);
    shop.settle();
    assert!(!is_deployed(&shop, "web"));
}

#[test]
fn a_rollback_without_a_number_leaves_a_version_that_drops_a_service() {
    let mut shop = renamed(Kind::PreDeploy, "site", &json!({}));
    shop.end_migration(1);
    shop.harness.roll_back_with_migrations(None, None).unwrap();
    shop.settle();
    shop.end_migration(0);
    assert_eq!((shop.running().as_str(), shop.stage()), ("db web:2 worker:2", None));
}

#[test]
fn a_service_stays_if_a_user_stops_or_removes_its_broken_successor() {
    let commands: [fn(&mut Harness); 2] =
        [|it| it.apply_verb(&["site"], ServiceVerb::Stop(None)), |it| it.down_services(&["site"])];
    for command in commands {
        let mut shop = renamed(Kind::PreDeploy, "site", &json!({}));
        shop.harness.set_healthy("site", false);
        shop.end_migration(0);
        command(&mut shop.harness);
        shop.settle();
        assert_eq!(
            (shop.running().as_str(), routed_service(&shop)),
            ("db web:2 worker:3", "web".into())
        );
        assert_eq!(shop.stage(), Some(VersionStage::Replacing));

        shop.harness.set_healthy("site", true);
        shop.deploy_services(services(&shop, 4, "site", &json!({})));
        shop.end_migration(0);
        assert_eq!((shop.running().as_str(), shop.stage()), ("db site:4 worker:4", None));
    }
}

#[test]
fn a_service_gives_way_only_to_a_successor_that_then_has_a_node() {
    let reserving = |bytes: &str| json!({"resources": {"reservations": {"memory": bytes}}});
    let elsewhere = json!({"placement": {"constraints": ["node.labels.zone == typo"]}});
    let cases = [(reserving("1"), "site:3"), (reserving("2"), "web:2"), (elsewhere, "web:2")];
    for mut keys in exclusive_keys().into_iter().chain([json!({})]) {
        for (deploy, server) in &cases {
            let mut shop = Shop::deployed(Kind::PreDeploy);
            shop.harness.exit_immediately("migrate", 0);
            // The node has one byte of memory.
            keys["deploy"] = reserving("1");
            shop.deploy_services(services(&shop, 2, "web", &keys));
            keys["deploy"] = deploy.clone();
            shop.deploy_services(services(&shop, 3, "site", &keys));
            assert_eq!(shop.running(), format!("db {server} worker:3"), "{keys}");
        }
    }
}

#[test]
fn a_service_retires_once_the_user_has_given_up_a_failed_update() {
    let mut shop = Shop::deployed(Kind::PreDeploy);
    shop.harness.exit_immediately("migrate", 0);
    let update = json!({"update_config": {"failure_action": "rollback"}});
    let mut services = shop.services(1);
    services["web"]["deploy"] = update;
    shop.deploy_services(services.clone());
    services.as_object_mut().unwrap().remove("worker");
    let mut broken = services.clone();
    broken["web"]["image"] = json!("missing");
    shop.harness.refuse_image("missing");
    shop.deploy_services(broken);
    assert_eq!(shop.running(), "db web:1 worker:1");
    shop.deploy_services(services);
    assert_eq!((shop.running().as_str(), shop.stage()), ("db web:1", None));
}

#[test]
fn a_retiring_service_gets_no_image_update_and_its_crashes_mark_no_version() {
    let mut shop = Shop::deployed(Kind::PreDeploy);
    let mut services = shop.services(2);
    services["worker"]["image"] = json!("worker:2.0.0");
    services["worker"]["x-fizz"] = json!({"auto_update": {"track": "patch"}});
    shop.deploy_services(services);
    shop.end_migration(0);
    assert_eq!(shop.harness.view().followed_images().len(), 1);

    let mut services = shop.services(3);
    services.as_object_mut().unwrap().remove("worker");
    shop.deploy_services(services);
    for _ in 0..3 {
        shop.harness.exit_container("shop-worker-1", 1);
        shop.settle();
    }
    let view = shop.harness.view();
    assert!(view.followed_images().is_empty());
    assert!(view.state.watches().iter().all(|(_, watch)| watch.crash_loops.is_empty()));
}

#[test]
fn a_successor_answers_for_missing_files_only_if_its_route_has_the_same_settings() {
    for (route, is_same) in
        [(json!({"port": 8080}), true), (json!({"port": 80, "timeout": "1s"}), false)]
    {
        let mut shop = Shop::deployed(Kind::PreDeploy);
        shop.deploy_services(services(&shop, 2, "web", &json!({})));
        shop.end_migration(0);
        let mut next = services(&shop, 3, "site", &json!({}));
        next["site"]["x-fizz"]["http"] = json!([route]);
        shop.deploy_services(next);
        let view = shop.harness.view();
        let routes = view.http_routes();
        assert_eq!(view.is_renamed_route(&routes[0], &routes[1]), is_same, "{route}");
    }
}

#[test]
fn a_version_is_not_deployed_while_an_earlier_migration_runs() {
    for kind in super::KINDS {
        let mut shop = super::migrations::migrating(kind);
        super::rollbacks::roll_back_without_migrations(&mut shop);
        shop.settle();
        assert!(shop.running().contains("migrate:2"), "{kind:?}");
        let stage = shop.harness.view().version_stage(&"shop".parse().unwrap());
        assert!(
            stage.as_ref().is_some_and(|it| it.waits_for.contains(" kill ")),
            "{kind:?}: {stage:?}"
        );
    }
}

#[test]
fn a_rollback_that_drops_a_running_migration_says_how_to_end_it() {
    let mut shop = renamed(Kind::PreStart, "site", &json!({}));
    shop.harness.roll_back_with_migrations(None, Some(2)).unwrap();
    shop.settle();
    assert!(shop.running().contains("migrate:3"));
    let stage = shop.harness.view().version_stage(&"shop".parse().unwrap()).unwrap();
    assert!(stage.waits_for.ends_with("`fizz -p shop kill site-pre_start-0`"), "{stage:?}");
    shop.harness.exit_container("shop-site-pre_start-0-1", 0);
    shop.settle();
    assert_eq!((shop.running().as_str(), shop.stage()), ("db web:2 worker:2", None));
}
