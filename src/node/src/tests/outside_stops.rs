//! Containers that another tool stops, as `docker stop` does.

use serde_json::json;

use super::harness::Harness;
use crate::ServiceVerb;

const DB: &str = "shop-db-1";

fn stopped(restart: &str) -> Harness {
    let mut harness = Harness::new();
    harness.up(json!({"db": {"image": "db", "restart": restart}}));
    harness.advance(60_000);
    harness.stop_externally(DB);
    harness.advance(600_000);
    assert!(harness.record(DB).was_stopped_outside());
    assert!(harness.running().is_empty());
    harness
}

#[test]
fn the_container_stays_stopped_when_the_daemon_or_the_runtime_restarts() {
    let mut harness = stopped("always");
    harness.restart_daemon();
    harness.advance(60_000);
    harness.lose_runtime();
    harness.restore_runtime();
    harness.advance(60_000);
    assert!(harness.running().is_empty());
    assert_eq!(harness.created_count(), 1);
}

#[test]
fn each_request_to_start_it_ends_the_stop_and_its_restart_policy_applies_again() {
    let starts: [fn(&mut Harness); 5] = [
        |harness| harness.start_externally(DB),
        |harness| harness.fail_external_start(DB),
        |harness| harness.apply_verb(&["db"], ServiceVerb::Start),
        Harness::up_again,
        Harness::reboot,
    ];
    for (index, start) in starts.into_iter().enumerate() {
        let mut harness = stopped("always");
        start(&mut harness);
        harness.advance(60_000);
        assert_eq!(harness.running(), [DB], "start {index}");
        harness.exit_container(DB, 1);
        harness.advance(60_000);
        assert_eq!(harness.running(), [DB], "after start {index}");
        assert_eq!(harness.created_count(), 1);
    }
}

#[test]
fn a_reboot_does_not_start_a_container_that_is_never_restarted() {
    let mut harness = stopped("no");
    harness.reboot();
    harness.advance(60_000);
    assert!(harness.running().is_empty());
}

#[test]
fn a_container_that_another_tool_restarts_at_once_begins_a_new_run() {
    let mut harness = Harness::new();
    let check = json!({"test": ["CMD", "true"], "interval": "5s", "start_period": "60s"});
    harness.up(json!({"db": {"image": "db", "restart": "always", "healthcheck": check}}));
    harness.advance(60_000);
    let before = harness.record(DB);
    let late_report = harness.observation_event(DB);
    harness.set_healthy("db", false);
    harness.start_externally(DB);
    let after = harness.record(DB);
    assert!(before.is_serving() && !after.is_serving());
    assert!(after.state_since > before.state_since);

    harness.set_healthy("db", true);
    harness.advance(60_000);
    harness.replay(&late_report);
    harness.deliver(harness.observation_event(DB));
    assert!(harness.record(DB).is_serving());
    assert_eq!(harness.record(DB).restart_count, 1);
}

#[test]
fn with_unless_stopped_only_a_running_container_starts_after_a_reboot() {
    let mut harness = stopped("unless-stopped");
    harness.reboot();
    harness.advance(60_000);
    assert!(harness.running().is_empty());

    harness.apply_verb(&["db"], ServiceVerb::Start);
    harness.reboot();
    harness.advance(60_000);
    assert_eq!(harness.running(), [DB]);
}
