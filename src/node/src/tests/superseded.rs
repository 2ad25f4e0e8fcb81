//! Containers that have ended do not start again once their service has a newer version.

use serde_json::{Value, json};

use super::harness::Harness;
use crate::ServiceVerb;

/// A database, a migration and a web server. The migration is an ordinary service, with these further keys.
fn project(version: u32, migrate_keys: &Value) -> Value {
    let check = json!({"test": ["CMD", "ok"], "interval": "1s", "retries": 99});
    let mut migrate = json!({"image": format!("migrate:{version}"),
        "depends_on": {"db": {"condition": "service_healthy", "required": true}}});
    migrate.as_object_mut().unwrap().extend(migrate_keys.as_object().unwrap().clone());
    json!({
        "db": {"image": format!("db:{version}"), "healthcheck": check},
        "migrate": migrate,
        "web": {"image": format!("web:{version}"), "restart": "always",
            "depends_on": {"migrate": {"condition": "service_completed_successfully", "required": true}}},
    })
}

fn starts(harness: &Harness, service: &str) -> usize {
    harness
        .log()
        .iter()
        .filter(|line| {
            let slot = line.strip_prefix(&format!("start shop-{service}-"));
            slot.is_some_and(|slot| slot.parse::<u32>().is_ok())
        })
        .count()
}

/// A harness in which version 1 has run, and whose next database does not become healthy.
fn deployed(migrate_keys: &Value, exit_code: i64) -> Harness {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", exit_code);
    harness.exit_immediately("migrate-pre_start-0", 0);
    harness.up(project(1, migrate_keys));
    harness.advance(20_000);
    assert_ne!(starts(&harness, "migrate"), 0, "{migrate_keys}");
    harness.clear_log();
    harness.set_healthy("db", false);
    harness
}

#[test]
fn no_request_starts_the_migration_of_the_previous_version() {
    let restarts_with_db =
        json!({"db": {"condition": "service_healthy", "required": true, "restart": true}});
    let variants = [
        (json!({}), 1),
        (json!({"scale": 2}), 2),
        (json!({"pre_start": [{"command": ["prepare"]}]}), 1),
        (json!({"depends_on": restarts_with_db}), 1),
        (json!({"x-fizz": {"job": {}}}), 1),
    ];
    for ((keys, replicas), exit_code) in variants.iter().flat_map(|keys| [(keys, 0), (keys, 1)]) {
        let mut harness = deployed(keys, exit_code);
        harness.exit_immediately("migrate", 0);
        harness.up(project(2, keys));
        harness.up_again();
        harness.apply_verb(&["migrate"], ServiceVerb::Start);
        harness.apply_verb(&["migrate"], ServiceVerb::Restart { grace: None, no_deps: true });
        harness.advance(10_000);
        assert_eq!(starts(&harness, "migrate"), 0, "{keys} {exit_code}: {:?}", harness.log());
        harness.set_healthy("db", true);
        harness.advance(30_000);
        assert_eq!(starts(&harness, "migrate"), *replicas, "{keys} {exit_code}");
        assert_eq!(harness.images("migrate"), vec!["migrate:2"; *replicas]);
        assert_eq!(harness.images("web"), ["web:2"]);
    }
}

#[test]
fn a_stopped_service_does_not_start_in_its_old_version_while_the_new_one_waits() {
    let mut harness = deployed(&json!({}), 0);
    harness.apply_verb(&[], ServiceVerb::Stop(None));
    harness.up(project(2, &json!({})));
    harness.advance(10_000);
    assert_eq!(harness.running(), ["shop-db-1"]);
}

#[test]
fn an_old_container_that_crashes_is_restarted_while_the_new_one_waits() {
    let mut harness = deployed(&json!({}), 0);
    harness.up(project(2, &json!({})));
    harness.exit_container("shop-web-1", 1);
    harness.advance(10_000);
    assert_eq!(harness.running(), ["shop-db-1", "shop-web-1"]);
    assert_eq!(harness.images("web"), ["web:1"]);
}

#[test]
fn stopped_replicas_have_not_completed_and_start_beside_a_canary() {
    let web = |version: u32| json!({"web": {"image": format!("web:{version}"), "scale": 3, "x-fizz": {"update": {"canary": 1}}}});
    let mut harness = Harness::new();
    harness.set_stop_exit_code("web", 0);
    harness.up(web(1));
    harness.advance(10_000);
    harness.apply_verb(&[], ServiceVerb::Stop(None));
    harness.up(web(2));
    harness.advance(10_000);
    assert_eq!(harness.running().len(), 3);
    assert_eq!(harness.images("web"), ["web:1", "web:1", "web:2"]);
}
