//! Restarts of containers that exit, are unhealthy or cannot start.

use fizz_model::ContainerState as S;
use serde_json::json;

use super::harness::Harness;
use crate::{Node, ServiceVerb};

#[test]
fn a_crashed_container_restarts_after_delays_that_double() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "restart": "always"}}));
    for delay in [100, 200, 400] {
        harness.exit_container("shop-web-1", 1);
        assert_eq!(harness.state("shop-web-1"), S::Failed);
        harness.advance(delay - 1);
        assert_eq!(harness.state("shop-web-1"), S::Failed);
        harness.advance(1);
        assert_eq!(harness.state("shop-web-1"), S::Running);
    }
    harness.advance(10_000);
    harness.exit_container("shop-web-1", 1);
    harness.advance(100);
    assert_eq!(harness.state("shop-web-1"), S::Running);
    assert_eq!(harness.record("shop-web-1").restart_count, 4);
}

#[test]
fn a_container_that_cannot_start_is_retried_and_reported_as_stuck() {
    let mut harness = Harness::new();
    harness.refuse_image("missing");
    harness.up(json!({"web": {"image": "missing", "restart": "always"}}));
    assert_eq!(harness.stuck_reason("web"), "", "the next attempt may succeed");
    harness.advance(1_000);
    assert!(harness.stuck_reason("web").contains("no such image"));
    harness.advance(60_000);
    assert!(harness.stuck_reason("web").contains("no such image"));
    harness.allow_image("missing");
    harness.advance(60_000);
    assert_eq!(
        (harness.running(), harness.stuck_reason("web")),
        (vec!["shop-web-1".into()], String::new())
    );
}

#[test]
fn a_start_that_a_full_disk_has_prevented_is_repeated_unless_restarts_are_forbidden() {
    let mut harness = Harness::new();
    harness.lack_space_for("large");
    harness.refuse_image("missing");
    harness.up(json!({
        "db": {"image": "large"},
        "once": {"image": "large", "restart": "no"},
        "web": {"image": "missing"},
    }));
    harness.advance(60_000);
    assert!(harness.stuck_reason("db").contains("disk was full"));
    harness.allow_image("large");
    harness.allow_image("missing");
    harness.advance(60_000);
    assert_eq!(harness.running(), ["shop-db-1"]);
    harness.exit_container("shop-db-1", 1);
    harness.advance(60_000);
    assert_eq!(harness.state("shop-db-1"), S::Failed);
}

#[test]
fn the_policy_on_failure_has_a_limit_and_does_not_restart_a_completed_container() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "restart": "on-failure:2"}}));
    for _ in 0..3 {
        harness.exit_container("shop-web-1", 7);
        harness.advance(5_000);
    }
    assert_eq!(harness.state("shop-web-1"), S::Failed);
    assert!(harness.stuck_reason("web").contains("exited with status 7"));
    harness.up_again();
    assert_eq!(harness.state("shop-web-1"), S::Running);
    harness.exit_container("shop-web-1", 0);
    harness.advance(60_000);
    assert_eq!(harness.state("shop-web-1"), S::Stopped);
}

#[test]
fn a_crashed_container_without_a_restart_policy_stays_failed_until_the_next_up() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    harness.exit_container("shop-web-1", 2);
    harness.advance(120_000);
    assert_eq!(harness.state("shop-web-1"), S::Failed);
    let before = harness.runtime_ids();
    harness.up_again();
    assert_eq!((harness.state("shop-web-1"), harness.runtime_ids()), (S::Running, before));
}

#[test]
fn a_container_that_stays_unhealthy_is_replaced() {
    let mut harness = Harness::new();
    let check = json!({"test": ["CMD", "ok"], "interval": "1s", "retries": 2});
    harness.set_healthy("web", true);
    harness.up(json!({"web": {"image": "web", "healthcheck": check, "expose": ["80"]}}));
    harness.advance(1_000);
    assert_eq!(harness.state("shop-web-1"), S::Healthy);
    let before = harness.runtime_ids();
    harness.set_healthy("web", false);
    harness.advance(2_000);
    assert_eq!(harness.state("shop-web-1"), S::Unhealthy);
    harness.set_healthy("web", true);
    harness.advance(1_000);
    assert_eq!(harness.state("shop-web-1"), S::Healthy);
    harness.set_healthy("web", false);
    harness.advance(4_000);
    harness.set_healthy("web", true);
    harness.advance(4_000);
    assert_eq!(harness.state("shop-web-1"), S::Healthy);
    assert!(harness.runtime_ids().is_disjoint(&before));
}

#[test]
fn a_service_whose_replacements_are_unhealthy_too_is_stuck_until_one_is_healthy() {
    let mut harness = Harness::new();
    let check = json!({"test": ["CMD", "ok"], "interval": "10s", "retries": 3});
    harness.set_healthy("web", false);
    let limit = json!({"health": {"failed_after": 6}});
    harness.up(json!({"web": {"image": "web", "healthcheck": check, "x-fizz": limit}}));
    while harness.view().stuck.is_empty() {
        assert!(harness.created_count() <= 3, "it is replaced for ever, and never stuck");
        harness.advance(1_000);
    }
    assert_eq!((harness.state("shop-web-1"), harness.created_count()), (S::Unhealthy, 3));
    harness.set_healthy("web", true);
    harness.advance(10_000);
    assert!(harness.view().stuck.is_empty());
}

#[test]
fn a_service_whose_container_keeps_running_unhealthy_is_stuck_until_it_is_healthy() {
    let mut harness = Harness::new();
    let check = json!({"test": ["CMD", "ok"], "interval": "10s", "retries": 1});
    harness.set_healthy("web", false);
    harness.up(json!({"web": {"image": "web", "healthcheck": check}}));
    harness.advance(125_000);
    assert!(harness.view().stuck.is_empty());
    harness.advance(10_000);
    assert_eq!(harness.view().stuck.len(), 1);

    harness.set_healthy("web", true);
    harness.advance(10_000);
    assert!(harness.is_ready("web"));
    assert_eq!((harness.created_count(), harness.start_count("shop-web-1")), (1, 1));
}

#[test]
fn with_restart_no_an_unhealthy_container_is_not_replaced() {
    let mut harness = Harness::new();
    let check = json!({"test": ["CMD", "ok"], "interval": "1s", "retries": 1});
    harness.set_healthy("web", false);
    let limit = json!({"health": {"failed_after": 2}});
    harness.up(
        json!({"web": {"image": "web", "restart": "no", "healthcheck": check, "x-fizz": limit}}),
    );
    harness.advance(30_000);
    assert_eq!(harness.state("shop-web-1"), S::Failed);
    assert_eq!(harness.created_count(), 1);
    assert!(harness.running().is_empty());
}

#[test]
fn an_externally_removed_container_is_recreated() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    harness.remove_externally("shop-web-1");
    assert_eq!((harness.running(), harness.created_count()), (vec!["shop-web-1".to_owned()], 2));
}

/// A service for each policy, a migration that has completed, and a service that a user has stopped.
fn with_all_policies() -> Harness {
    let mut harness = Harness::new();
    let after =
        json!({"migrate": {"condition": "service_completed_successfully", "required": true}});
    harness.exit_immediately("migrate", 0);
    harness.up(json!({
        "always": {"image": "web", "restart": "always"},
        "failure": {"image": "web", "restart": "on-failure"},
        "migrate": {"image": "web"},
        "never": {"image": "web", "restart": "no"},
        "stopped": {"image": "web"},
        "unset": {"image": "web", "depends_on": after},
    }));
    harness.apply_verb(&["stopped"], ServiceVerb::Stop(None));
    harness
}

#[test]
fn what_ran_before_an_outage_runs_after_it_unless_the_file_says_no() {
    let outages: [fn(&mut Harness, i64); 3] = [
        |harness, status| {
            harness.end_all_unseen(status);
            harness.start_daemon(Node::after_reboot);
        },
        |harness, status| {
            harness.lose_runtime();
            harness.end_all_unseen(status);
            harness.restore_runtime();
        },
        |harness, status| {
            harness.lose_runtime();
            harness.end_all_unseen(status);
            harness.advance(600_000);
            harness.restore_runtime();
        },
    ];
    for (outage, status) in outages.iter().flat_map(|outage| [0, 137, 255].map(|it| (outage, it))) {
        let mut harness = with_all_policies();
        outage(&mut harness, status);
        harness.advance(5_000);
        assert_eq!(
            harness.running(),
            ["shop-always-1", "shop-failure-1", "shop-unset-1"],
            "{status}"
        );
        assert_eq!(harness.start_count("shop-migrate-1"), 1);
        assert!(
            harness.stuck_reason("never").contains(" down"),
            "{}",
            harness.stuck_reason("never")
        );
    }
}

#[test]
fn a_container_that_exits_while_only_the_daemon_is_down_follows_its_policy() {
    let mut harness = with_all_policies();
    harness.end_all_unseen(0);
    harness.restart_daemon();
    harness.advance(5_000);
    assert_eq!(harness.running(), ["shop-always-1"]);
}

#[test]
fn a_rebooted_node_reports_its_containers_as_down_before_its_runtime_answers() {
    let mut harness = with_all_policies();
    harness.lose_runtime_unnoticed();
    harness.reboot();
    harness.lose_runtime();
    assert_eq!(harness.state("shop-always-1"), S::Failed);
    harness.restore_runtime();
    harness.advance(5_000);
    assert_eq!(harness.running(), ["shop-always-1", "shop-failure-1", "shop-unset-1"]);
}

#[test]
fn the_old_version_runs_again_after_a_reboot_while_its_update_waits() {
    let mut harness = with_all_policies();
    harness.exit_immediately("migrate", 1);
    let after =
        json!({"migrate": {"condition": "service_completed_successfully", "required": true}});
    harness.up(
        json!({"migrate": {"image": "web:2"}, "unset": {"image": "web:2", "depends_on": after}}),
    );
    harness.reboot();
    harness.advance(5_000);
    assert!(harness.running().contains(&"shop-unset-1".to_owned()), "{:?}", harness.running());
    assert!(harness.stuck_reason("unset").contains("waits for migrate"));
}
