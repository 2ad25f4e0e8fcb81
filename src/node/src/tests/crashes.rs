//! Outages of the runtime, and crashes of the daemon.

use fizz_model::ContainerState as S;
use serde_json::json;

use super::harness::Harness;

#[test]
fn a_runtime_outage_changes_no_container_state() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "restart": "always"}}));
    harness.lose_runtime();
    harness.advance(60_000);
    assert_eq!(harness.state("shop-web-1"), S::Running);
    harness.restore_runtime();
    assert_eq!((harness.created_count(), harness.start_count("shop-web-1")), (1, 1));
}

fn deploy_and_update(harness: &mut Harness) {
    harness.up(json!({
        "db": {"image": "db"},
        "web": {"image": "web", "scale": 2, "depends_on": {
            "db": {"condition": "service_started", "required": true}}},
    }));
    harness.up(json!({"db": {"image": "db"}, "web": {"image": "web:2", "scale": 2}}));
}

#[test]
fn a_daemon_killed_at_any_point_starts_nothing_twice_and_loses_nothing() {
    let mut undisturbed = Harness::new();
    deploy_and_update(&mut undisturbed);
    let effects = undisturbed.effect_count() - Harness::new().effect_count();
    assert!(effects > 12, "the scenario has too few effects: {effects}");
    for kill_at in 0..effects {
        for is_carried_out in [false, true] {
            let mut harness = Harness::new();
            harness.kill_daemon_at(kill_at, is_carried_out);
            deploy_and_update(&mut harness);
            harness.advance(15_000);
            assert!(harness.was_killed(), "killed at {kill_at}");
            assert_eq!(
                harness.running(),
                undisturbed.running(),
                "killed at {kill_at}, carried out: {is_carried_out}"
            );
            assert_eq!(
                harness.images("web"),
                ["web:2", "web:2"],
                "killed at {kill_at}, carried out: {is_carried_out}"
            );
            assert!(
                harness.at_most_one_ran_per_name(),
                "killed at {kill_at}, carried out: {is_carried_out}"
            );
        }
    }
}

#[test]
fn the_replicated_state_survives_a_restart_of_the_daemon() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "scale": 2, "labels": {"a": "b"}}}));
    harness.exit_container("shop-web-2", 9);
    let before = harness.view();
    let state = harness.replicated_state();
    harness.restart_daemon();
    assert_eq!(harness.replicated_state(), state);
    assert_eq!(harness.view().projects, before.projects);
}
