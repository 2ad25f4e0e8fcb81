//! Health checks of containers.

use fizz_model::ContainerState as S;
use serde_json::{Value, json};

use super::harness::Harness;

fn web(retries: u32) -> Value {
    let check = json!({"test": ["CMD", "ok"], "interval": "1s", "retries": retries});
    json!({"web": {"image": "web", "healthcheck": check}})
}

#[test]
fn with_no_recreate_a_health_check_is_added_changed_and_removed_without_a_restart() {
    let up = |harness: &mut Harness, services| {
        harness.deploy(services, |request| request.no_recreate = true).unwrap();
    };
    let mut harness = Harness::new();
    up(&mut harness, json!({"web": {"image": "web"}}));
    harness.set_healthy("web", false);
    up(&mut harness, web(99));
    harness.advance(5_000);
    assert!(!harness.is_ready("web"));
    harness.set_healthy("web", true);
    harness.advance(2_000);
    assert!(harness.is_ready("web"));
    assert_eq!(harness.state("shop-web-1"), S::Healthy);
    harness.set_healthy("web", false);
    harness.advance(10_000);
    assert_eq!(harness.state("shop-web-1"), S::Healthy);
    up(&mut harness, web(3));
    harness.advance(3_000);
    assert_eq!(harness.state("shop-web-1"), S::Unhealthy);
    let view = harness.view();
    let reasons: Vec<&str> =
        view.state.containers().filter_map(|container| container.reason.as_deref()).collect();
    assert_eq!(reasons, ["health check failed: connecting to web; refused"]);
    up(&mut harness, json!({"web": {"image": "web"}}));
    harness.advance(120_000);
    assert!(harness.is_ready("web"));
    assert_eq!((harness.created_count(), harness.start_count("shop-web-1")), (1, 1));
}

#[test]
fn only_a_result_that_may_change_something_causes_a_reconcile_pass() {
    for (is_healthy, passed) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut harness = Harness::new();
        harness.set_healthy("web", is_healthy);
        harness.up(web(99));
        harness.advance(5_000);
        assert!(!harness.reconciles_before_check(1_000));
        assert_eq!(harness.reconciles_after_check(passed), !(is_healthy && passed));
    }
}

#[test]
fn the_start_period_outlives_the_daemon() {
    let mut harness = Harness::new();
    harness.set_healthy("web", false);
    let check =
        json!({"test": ["CMD", "ok"], "interval": "1s", "retries": 5, "start_period": "60s"});
    harness.up(json!({"web": {"image": "web", "healthcheck": check}}));
    harness.advance(5_000);
    harness.restart_daemon();
    harness.advance(50_000);
    assert_eq!((harness.state("shop-web-1"), harness.created_count()), (S::Running, 1));
    harness.advance(12_000);
    assert_eq!(harness.state("shop-web-1"), S::Unhealthy);
}

#[test]
fn a_paused_container_is_not_checked() {
    let mut harness = Harness::new();
    harness.up(web(2));
    harness.advance(2_000);
    harness.set_paused("shop-web-1", true);
    harness.set_healthy("web", false);
    harness.advance(60_000);
    assert_eq!((harness.state("shop-web-1"), harness.created_count()), (S::Healthy, 1));
    assert!(harness.record("shop-web-1").is_paused());
    harness.set_paused("shop-web-1", false);
    assert!(!harness.record("shop-web-1").is_paused());
    harness.advance(2_000);
    assert_eq!(harness.state("shop-web-1"), S::Unhealthy);
}

#[test]
fn a_restarted_container_says_why_its_last_run_ended() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "restart": "always"}}));
    for code in [3, 0] {
        harness.exit_container("shop-web-1", code);
        harness.advance(2_000);
        let reason = format!("exited with status {code}, and was restarted");
        let expected = (S::Running, Some(reason.into()));
        let record = harness.record("shop-web-1");
        assert_eq!((record.state, record.reason), expected);
        // A copy of its volume pauses it.
        harness.set_paused("shop-web-1", true);
        harness.set_paused("shop-web-1", false);
        let record = harness.record("shop-web-1");
        assert_eq!((record.state, record.reason), expected);
    }
}

#[test]
fn a_killed_child_process_matters_only_if_the_container_fails() {
    for (code, state, reason) in
        [(0, S::Stopped, "completed"), (1, S::Failed, "killed: out of memory")]
    {
        let mut harness = Harness::new();
        harness.up(json!({"job": {"image": "job"}}));
        harness.exit_after_oom_kill("shop-job-1", code);
        let record = harness.record("shop-job-1");
        assert_eq!((record.state, record.reason.as_deref()), (state, Some(reason)));
    }
}

/// The number of containers that a service has had, after its check has passed and then failed for an hour.
fn containers_after_failing_checks(settings: &Value) -> u32 {
    let mut harness = Harness::new();
    let mut services = web(1);
    services["web"]["healthcheck"]["interval"] = json!("60s");
    for (key, value) in settings.as_object().unwrap() {
        services["web"][key] = value.clone();
    }
    harness.up(services);
    harness.advance(70_000);
    let created = harness.created_count();
    harness.set_healthy("web", false);
    harness.advance(3_600_000);
    harness.created_count() - created + 1
}

#[test]
fn only_a_stateless_server_is_replaced_for_failing_its_check() {
    let anonymous = json!([{"type": "volume", "target": "/data"}]);
    let path = json!([{"type": "bind", "source": "/srv/data", "target": "/data"}]);
    let read_only =
        json!([{"type": "bind", "source": "/srv/data", "target": "/data", "read_only": true}]);
    let limit = json!({"health": {"failed_after": 3}});
    let kept = [
        json!({}),
        json!({"expose": ["80"], "volumes": anonymous}),
        json!({"expose": ["80"], "volumes": path, "restart": "always"}),
        json!({"expose": ["80"], "x-fizz": {"job": {}}}),
    ];
    let replaced = [
        json!({"expose": ["80"]}),
        json!({"scale": 2}),
        json!({"expose": ["80"], "volumes": read_only}),
        json!({"expose": ["80"], "volumes": anonymous, "x-fizz": {"disposable": true}}),
        json!({"volumes": path, "x-fizz": limit}),
    ];

    for settings in kept {
        assert_eq!(containers_after_failing_checks(&settings), 1, "{settings}");
    }
    for settings in replaced {
        assert!(containers_after_failing_checks(&settings) > 1, "{settings}");
    }
}

#[test]
fn a_one_off_container_is_never_replaced() {
    let mut harness = Harness::new();
    harness.set_healthy("web", false);
    let mut web = web(2);
    web["web"]["scale"] = json!(0);
    harness.up(web);
    let id = harness.run_one_off("web", false);
    harness.advance(60_000);
    assert_eq!(harness.view().state.container(id).unwrap().state, S::Unhealthy);
    assert_eq!(harness.running().len(), 1);
}

#[test]
fn a_stopping_container_is_not_checked() {
    let mut harness = Harness::new();
    harness.up(web(1));
    harness.advance(2_000);
    harness.hang_stops();
    harness.set_healthy("web", false);
    harness.down();
    harness.advance(30_000);
    assert_eq!(harness.state("shop-web-1"), S::Healthy);
}

#[test]
fn a_rollout_that_ignores_failures_succeeds_once_all_replicas_are_healthy() {
    let mut harness = Harness::new();
    let web = |image: &str| {
        let update = json!({"failure_action": "continue", "monitor": "2s"});
        json!({"web": {"image": image, "restart": "always", "deploy": {"update_config": update}}})
    };
    harness.up(web("web:1"));
    harness.advance(5_000);
    harness.up(web("web:2"));
    harness.exit_container("shop-web-1", 1);
    harness.advance(20_000);
    let view = harness.view();
    let (_, record) = view.state.services().iter().next().unwrap();
    assert_eq!(harness.images("web"), ["web:2"]);
    assert_eq!(record.rollout.stage, fizz_cluster::state::Stage::Done);
}
