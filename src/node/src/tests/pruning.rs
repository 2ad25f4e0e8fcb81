//! Containers that another tool removes, as `docker system prune` does.

use fizz_model::ContainerState;
use serde_json::{Value, json};

use super::harness::Harness;
use crate::ServiceVerb;

const RESTART: ServiceVerb = ServiceVerb::Restart { grace: None, no_deps: false };

/// An application that waits for a migration.
fn services() -> Value {
    let after =
        json!({"migrate": {"condition": "service_completed_successfully", "required": true}});
    json!({
        "migrate": {"image": "migrate"},
        "app": {"image": "app", "restart": "always", "depends_on": after},
    })
}

/// A harness whose migration has completed, and whose container was then pruned.
fn pruned(services: Value) -> Harness {
    let mut harness = Harness::new();
    for service in ["migrate", "seed", "job", "app-pre_start-0"] {
        harness.exit_immediately(service, 0);
    }
    harness.up(services);
    harness.advance(60_000);
    harness.clear_log();
    harness.prune();
    harness
}

/// The containers that have started since the last call, or do so within a minute.
fn starts(harness: &mut Harness) -> Vec<String> {
    harness.advance(60_000);
    let log = harness.log();
    harness.clear_log();
    log.iter().filter_map(|line| line.strip_prefix("start ")).map(str::to_owned).collect()
}

#[test]
fn nothing_that_has_completed_runs_again() {
    let mut services = services();
    services["seed"] = json!({"image": "seed", "restart": "on-failure"});
    services["job"] = json!({"image": "job", "x-fizz": {"job": {"retries": 0}}});
    services["app"]["pre_start"] = json!([{"image": "busybox", "command": ["true"]}]);
    let mut harness = pruned(services);
    assert_eq!(starts(&mut harness), [""; 0]);
    harness.restart_daemon();
    assert_eq!(starts(&mut harness), [""; 0]);
    assert_eq!(harness.runtime_ids().len(), 1);
    assert!(["app", "job", "migrate", "seed"].iter().all(|service| harness.is_ready(service)));
    harness.down();
    assert!(harness.view().state.containers().next().is_none());
}

#[test]
fn a_prune_while_the_daemon_is_down_runs_nothing() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    harness.up(services());
    harness.clear_log();
    assert_eq!(harness.prune_unseen().len(), 1);
    harness.restart_daemon();
    assert_eq!(starts(&mut harness), [""; 0]);
    assert!(harness.record("shop-migrate-1").is_pruned());
}

#[test]
fn a_migration_that_ends_and_is_pruned_unseen_waits_for_a_user() {
    let mut harness = Harness::new();
    harness.up(services());
    harness.clear_log();
    harness.end_all_unseen(0);
    harness.prune_unseen();
    harness.restart_daemon();
    assert_eq!(starts(&mut harness), [""; 0]);
    assert!(harness.stuck_reason("migrate").contains("before its result was known"));
    harness.exit_immediately("migrate", 0);
    harness.up_again();
    assert_eq!(starts(&mut harness), ["shop-migrate-1", "shop-app-1"]);
}

#[test]
fn the_dependents_of_a_pruned_migration_still_start() {
    let mut harness = pruned(services());
    harness.exit_container("shop-app-1", 1);
    assert_eq!(starts(&mut harness), ["shop-app-1"]);
    harness.apply_verb(&["app"], RESTART);
    assert_eq!(starts(&mut harness), ["shop-app-1"]);
    harness.remove_externally("shop-app-1");
    assert_eq!(starts(&mut harness), ["shop-app-1"]);
    harness.reboot();
    assert_eq!(starts(&mut harness), ["shop-app-1"]);
}

#[test]
fn up_start_and_restart_run_a_pruned_migration() {
    let mut harness = pruned(services());
    harness.up_again();
    assert_eq!(starts(&mut harness), ["shop-migrate-1"]);
    for verb in [ServiceVerb::Start, RESTART] {
        harness.prune();
        harness.apply_verb(&["migrate"], verb);
        assert_eq!(starts(&mut harness), ["shop-migrate-1"]);
        assert!(harness.is_ready("migrate"));
    }
}

#[test]
fn a_pruned_job_stays_completed_when_its_project_stops_and_starts() {
    let mut harness = pruned(json!({"job": {"image": "job", "x-fizz": {"job": {"retries": 0}}}}));
    harness.up_again();
    harness.apply_verb(&[], ServiceVerb::Stop(None));
    assert!(harness.is_ready("job"));
    harness.apply_verb(&[], ServiceVerb::Start);
    assert_eq!(starts(&mut harness), [""; 0]);
    assert!(harness.is_ready("job"));
}

#[test]
fn a_stopped_project_stays_stopped_and_its_migration_completed() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    harness.up(services());
    harness.apply_verb(&[], ServiceVerb::Stop(None));
    harness.clear_log();
    harness.prune();
    assert_eq!(starts(&mut harness), [""; 0]);
    assert!(harness.is_ready("migrate") && harness.view().stuck.is_empty());
    harness.apply_verb(&["app"], ServiceVerb::Start);
    assert_eq!(starts(&mut harness), ["shop-app-1"]);
    harness.apply_verb(&["migrate"], ServiceVerb::Remove { force: false, volumes: false });
    assert_eq!(harness.container_states("migrate"), []);
}

#[test]
fn what_has_failed_for_good_or_was_killed_stays_as_it_is() {
    let mut harness = Harness::new();
    harness.exit_immediately("seed", 1);
    harness.exit_immediately("job", 1);
    harness.up(json!({
        "seed": {"image": "seed"},
        "job": {"image": "job", "x-fizz": {"job": {"retries": 1}}},
        "web": {"image": "web", "restart": "always"},
    }));
    harness.advance(60_000);
    harness.apply_verb(&["web"], ServiceVerb::Kill("SIGKILL".into()));
    harness.clear_log();
    harness.prune();
    assert_eq!(harness.runtime_ids().len(), 0);
    assert_eq!(starts(&mut harness), [""; 0]);
    assert_eq!(harness.state("shop-seed-1"), ContainerState::Failed);
    assert!(harness.stuck_reason("seed").contains("exited with status 1"));
    harness.apply_verb(&["web"], ServiceVerb::Start);
    assert_eq!(starts(&mut harness), ["shop-web-1"]);
}

#[test]
fn a_forced_removal_is_repaired_even_if_the_exit_is_reported_first() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    harness.clear_log();
    harness.exit_container("shop-web-1", 137);
    harness.prune();
    assert_eq!(starts(&mut harness), ["shop-web-1"]);
    harness.exit_container("shop-web-1", 137);
    harness.advance(60_000);
    harness.prune();
    assert_eq!(starts(&mut harness), [""; 0]);
}

#[test]
fn a_pruned_container_that_another_one_links_to_is_created_but_not_started() {
    let mut services = services();
    services["app"]["links"] = json!(["migrate"]);
    let mut harness = pruned(services);
    assert_eq!(starts(&mut harness), [""; 0]);
    assert_eq!(harness.runtime_ids().len(), 1);
    harness.remove_externally("shop-app-1");
    assert_eq!(starts(&mut harness), ["shop-app-1"]);
    assert!(harness.record("shop-migrate-1").has_completed());
    assert!(harness.record("shop-migrate-1").runtime_id.is_some());
}

#[test]
fn a_completed_migration_does_not_run_again_when_the_owner_of_its_network_is_replaced() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    harness.up(json!({
        "db": {"image": "db"},
        "migrate": {"image": "migrate", "network_mode": "service:db"},
    }));
    harness.clear_log();
    harness.remove_externally("shop-db-1");
    assert_eq!(starts(&mut harness), ["shop-db-1"]);
    harness.up_again();
    assert_eq!(starts(&mut harness), ["shop-migrate-1"]);
}
