//! Services that wait for their dependencies.

use serde_json::{Value, json};

use super::harness::Harness;
use crate::ServiceVerb;

fn depends_on(name: &str, condition: &str) -> Value {
    json!({name: {"condition": condition, "required": true}})
}

fn log_index(log: &[String], line: &str) -> usize {
    log.iter().position(|text| text == line).unwrap_or_else(|| panic!("no {line} in {log:?}"))
}

#[test]
fn a_dependent_keeps_running_until_its_replaced_dependency_is_ready() {
    let mut harness = Harness::new();
    let check = json!({"test": ["CMD", "ok"], "interval": "1s", "retries": 99});
    let services = |version: u32| {
        json!({
            "db": {"image": format!("db:{version}"), "healthcheck": check},
            "app": {"image": format!("app:{version}"), "depends_on": depends_on("db", "service_healthy")},
        })
    };
    harness.up(services(1));
    harness.advance(2_000);
    harness.set_healthy("db", false);
    harness.up(services(2));
    harness.advance(5_000);
    assert_eq!(harness.images("app"), ["app:1", "app:2"]);
    assert_eq!(harness.running(), ["shop-app-1", "shop-db-1"]);
    harness.set_healthy("db", true);
    harness.advance(2_000);
    assert_eq!((harness.images("app"), harness.running().len()), (vec!["app:2".to_owned()], 2));
}

fn app_with_migration(version: u32) -> serde_json::Value {
    json!({
        "migrate": {"image": "migrate"},
        "app": {
            "image": format!("app:{version}"),
            "depends_on": depends_on("migrate", "service_completed_successfully"),
        },
    })
}

#[test]
fn a_dependent_waits_again_for_a_job_that_runs_again() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    harness.up(app_with_migration(1));
    harness.clear_log();
    harness.up(app_with_migration(2));
    let log = harness.log();
    assert!(
        log_index(&log, "start shop-migrate-1") < log_index(&log, "start shop-app-1"),
        "{log:?}"
    );
    harness.clear_log();
    harness.exit_immediately("migrate", 1);
    harness.up(app_with_migration(3));
    assert_eq!(harness.running(), ["shop-app-1"], "the old version keeps running");
    assert_eq!(
        harness.stuck_reason("app"),
        "waits for migrate to complete, but it exited with status 1"
    );
}

#[test]
fn after_a_reboot_services_start_in_dependency_order() {
    let mut harness = Harness::new();
    let check = json!({"test": ["CMD", "ok"], "interval": "1s", "retries": 99});
    harness.up(json!({
        "db": {"image": "db", "restart": "always", "healthcheck": check},
        "app": {
            "image": "app", "restart": "always", "depends_on": depends_on("db", "service_healthy"),
        },
    }));
    harness.advance(2_000);
    assert_eq!(harness.running(), ["shop-app-1", "shop-db-1"]);
    harness.set_healthy("db", false);
    harness.reboot();
    harness.advance(5_000);
    assert_eq!(harness.running(), ["shop-db-1"]);
    assert_eq!(harness.activity("shop-app-1"), "waiting for db to be healthy");
    harness.set_healthy("db", true);
    harness.advance(2_000);
    assert_eq!(harness.running(), ["shop-app-1", "shop-db-1"]);
    // A dependency that needs a user's help does not prevent its dependents from restarting.
    harness.up(json!({
        "db": {"image": "db"},
        "app": {"image": "app", "restart": "always", "depends_on": depends_on("db", "service_started")},
    }));
    harness.exit_container("shop-db-1", 1);
    harness.exit_container("shop-app-1", 1);
    harness.advance(5_000);
    assert_eq!(harness.running(), ["shop-app-1"]);
}

#[test]
fn a_linked_dependent_restarts_once_the_replaced_service_runs() {
    let mut harness = Harness::new();
    let dependency =
        json!({"db": {"condition": "service_started", "restart": true, "required": true}});
    let services = |version: u32| json!({"db": {"image": format!("db:{version}")}, "app": {"image": "app", "depends_on": dependency}});
    harness.up(services(1));
    harness.clear_log();
    harness.up(services(2));
    let log = harness.log();
    assert!(log_index(&log, "start shop-db-1") < log_index(&log, "start shop-app-1"), "{log:?}");
    assert_eq!(harness.start_count("shop-app-1"), 2);
}

#[test]
fn a_linked_dependent_stops_before_its_dependency_is_replaced_even_if_both_change() {
    let dependency =
        json!({"db": {"condition": "service_started", "restart": true, "required": true}});
    let services = |db: u32, app: u32| {
        json!({
            "db": {"image": format!("db:{db}")},
            "app": {"image": format!("app:{app}"), "scale": 2, "depends_on": dependency},
        })
    };
    for app in [1, 2] {
        let mut harness = Harness::new();
        harness.up(services(1, 1));
        let stop = |name: &str| format!("stop {}", harness.record(name).runtime_id.unwrap());
        let db = stop("shop-db-1");
        let apps = ["shop-app-1", "shop-app-2"].map(stop);
        harness.clear_log();
        harness.up(services(2, app));
        harness.advance(20_000);
        let log = harness.log();
        for app in apps {
            assert!(log_index(&log, &app) < log_index(&log, &db), "{app} {log:?}");
        }
        assert!(
            log_index(&log, "start shop-db-1") < log_index(&log, "start shop-app-1"),
            "{log:?}"
        );
        assert_eq!(harness.images("app"), vec![format!("app:{app}"); 2]);
        assert!(harness.is_ready("app") && harness.is_ready("db"));
    }
}

#[test]
fn a_restart_requested_while_waiting_is_the_first_start() {
    let mut harness = Harness::new();
    let check = json!({"test": ["CMD", "ok"], "interval": "1s", "retries": 99});
    harness.set_healthy("db", false);
    harness.up(json!({
        "db": {"image": "db", "healthcheck": check},
        "app": {"image": "app", "depends_on": depends_on("db", "service_healthy")},
    }));
    harness.apply_verb(&["app"], ServiceVerb::Restart { grace: None, no_deps: true });
    harness.set_healthy("db", true);
    harness.advance(5_000);
    assert_eq!(harness.start_count("shop-app-1"), 1);
}

#[test]
fn a_container_that_shares_a_namespace_is_created_after_the_owner() {
    let mut harness = Harness::new();
    harness.up(json!({
        "app": {"image": "app", "network_mode": "service:vpn", "depends_on": depends_on("vpn", "service_started")},
        "vpn": {"image": "vpn"},
    }));
    // Without the shared namespace, it would be created while it waits.
    assert_eq!(harness.log(), ["start shop-vpn-1", "start shop-app-1"]);
}

#[test]
fn a_container_that_shares_a_namespace_is_recreated_when_the_owner_is_replaced_or_restarted() {
    let mut harness = Harness::new();
    let services = |version: u32| {
        json!({
            "app": {"image": "app", "network_mode": "service:vpn"},
            "vpn": {"image": format!("vpn:{version}"), "restart": "always"},
        })
    };
    harness.up(services(1));
    harness.clear_log();
    harness.up(services(2));
    let log = harness.log();
    assert!(log_index(&log, "start shop-vpn-1") < log_index(&log, "start shop-app-1"), "{log:?}");
    assert_eq!(harness.running(), ["shop-app-1", "shop-vpn-1"]);
    let before = harness.runtime_ids();
    harness.advance(60_000);
    assert_eq!(harness.runtime_ids(), before, "it is recreated only once");
    harness.exit_container("shop-vpn-1", 1);
    harness.advance(5_000);
    assert_eq!(harness.running(), ["shop-app-1", "shop-vpn-1"]);
    assert_eq!((harness.start_count("shop-vpn-1"), harness.start_count("shop-app-1")), (2, 2));
    assert_eq!(harness.runtime_ids(), before, "a restart does not need a new container");
}

#[test]
fn a_new_container_never_joins_the_namespace_of_one_that_is_being_removed() {
    let services = |version: u32| {
        json!({
            "app": {"image": "app", "network_mode": "service:vpn"},
            "vpn": {"image": format!("vpn:{version}")},
        })
    };
    let mut harness = Harness::new();
    harness.remove_dependents();
    harness.up(services(1));
    harness.advance(1_000);
    harness.up(services(2));
    assert_eq!(harness.running(), ["shop-app-1", "shop-vpn-1"]);
    assert_eq!(harness.created_count(), 4);
}

#[test]
fn services_with_a_dependency_cycle_can_be_removed() {
    let mut harness = Harness::new();
    harness.up(
        json!({"a": {"image": "a", "depends_on": depends_on("b", "service_started")}, "b": {"image": "b"}}),
    );
    let reversed = json!({"a": {"image": "a"}, "b": {"image": "b", "depends_on": depends_on("a", "service_started")}});
    harness
        .deploy(reversed, |request| {
            request.services = vec!["b".parse().unwrap()];
            request.no_deps = true;
        })
        .unwrap();
    assert_eq!(harness.running().len(), 2);
    harness.down();
    assert!(harness.runtime_ids().is_empty());
}

#[test]
fn a_service_scaled_to_zero_does_not_block_its_dependents() {
    let mut harness = Harness::new();
    harness.up(json!({
        "db": {"image": "db", "scale": 0},
        "app": {"image": "app", "depends_on": depends_on("db", "service_healthy")},
    }));
    assert!(harness.is_ready("db") && harness.is_ready("app"));
    assert_eq!(harness.running(), ["shop-app-1"]);
}

#[test]
fn a_job_retries_by_its_policy_and_is_ready_when_it_completed() {
    let mut harness = Harness::new();
    harness.exit_immediately("job", 1);
    let job =
        json!({"image": "job", "deploy": {"mode": "replicated-job"}, "restart": "on-failure:3"});
    harness.up(json!({"job": job, "app": {
        "image": "app", "depends_on": depends_on("job", "service_completed_successfully")}}));
    assert!(harness.running().is_empty() && harness.stuck_reason("app").is_empty());
    harness.exit_immediately("job", 0);
    harness.advance(10_000);
    assert!(harness.is_ready("job"));
    assert_eq!(
        (harness.running(), harness.start_count("shop-job-1")),
        (vec!["shop-app-1".to_owned()], 2)
    );
}

#[test]
fn a_container_is_created_after_the_ones_it_links_to() {
    let mut harness = Harness::new();
    let app = json!({"image": "app", "links": ["db:database"], "depends_on": depends_on("db", "service_started")});
    // The simulated runtime refuses links to missing containers.
    harness.up(json!({"app": app, "db": {"image": "db"}}));
    assert_eq!(harness.running(), ["shop-app-1", "shop-db-1"]);
}
