//! Tests of when a deployment counts as ready.

use super::*;
use crate::test_documents::{container, service};
use serde_json::{Value, json};

fn stuck_with(cause: &str) -> FailureReason {
    FailureReason::Stuck { cause: cause.into() }
}

fn snapshot(services: Vec<Service>, containers: Vec<Container>) -> Snapshot {
    Snapshot { deployed: true, services, containers, ..Snapshot::default() }
}

#[test]
fn a_service_is_started_when_all_its_replicas_were_and_the_old_ones_have_ended() {
    let two_replicas = || vec![service("web", json!({"replicas": 2}))];
    let running = container("web", 1, "running", json!({}));
    let all = ServiceFilter::new();
    assert_eq!(
        started(&snapshot(two_replicas(), vec![running.clone()]), &all),
        ConditionStatus::Waiting
    );
    let ended = container("web", 2, "stopped", json!({"exit_code": 0}));
    assert_eq!(
        started(&snapshot(two_replicas(), vec![running.clone(), ended.clone()]), &all),
        ConditionStatus::Done
    );
    let old = container("web", 3, "running", json!({"revision": "r0"}));
    assert_eq!(
        started(&snapshot(two_replicas(), vec![running, ended, old]), &all),
        ConditionStatus::Waiting
    );
}

#[test]
fn the_service_that_failed_is_named_and_not_one_that_waits_for_it() {
    let waits = json!({"stuck": "waits for web", "definition": {"depends_on": {"web": {}}}});
    let services = vec![service("db", waits), service("web", json!({"stuck": "ended"}))];
    let failed = ConditionStatus::Failed { service: "web".into(), reason: stuck_with("ended") };
    assert_eq!(ready(&snapshot(services, vec![]), &ServiceFilter::new()), failed);
}

#[test]
fn a_container_of_an_older_build_does_not_count_as_the_new_one() {
    let web = || vec![service("web", json!({}))];
    let outdated = json!({"outdated": true, "runtime_id": "x"});
    let old = container("web", 1, "running", outdated.clone());
    let pending = container("web", 1, "pending", json!({}));
    let all = ServiceFilter::new();
    let both = snapshot(web(), vec![old.clone(), pending]);
    assert_eq!(started(&both, &all), ConditionStatus::Waiting);
    assert_eq!(created(&both, &all), ConditionStatus::Waiting);
    let new = container("web", 1, "running", json!({"runtime_id": "y"}));
    assert_eq!(started(&snapshot(web(), vec![old, new.clone()]), &all), ConditionStatus::Waiting);
    assert_eq!(started(&snapshot(web(), vec![new]), &all), ConditionStatus::Done);
    let failed = container("web", 1, "failed", outdated);
    assert_eq!(ready(&snapshot(web(), vec![failed]), &all), ConditionStatus::Waiting);
}

#[test]
fn a_container_that_ended_before_the_command_was_not_started_by_it() {
    let ended = container("web", 1, "stopped", json!({"exit_code": 143}));
    let mut snapshot = snapshot(vec![service("web", json!({}))], vec![ended]);
    assert_eq!(started(&snapshot, &ServiceFilter::new()), ConditionStatus::Done);
    snapshot.ended_before.insert("web1".into());
    assert_eq!(started(&snapshot, &ServiceFilter::new()), ConditionStatus::Waiting);
}

#[test]
fn a_container_that_cannot_start_fails_the_condition() {
    let reason = "shop-web-1: nosuchprogram: executable file not found in $PATH";
    let stuck = || vec![service("web", json!({"stuck": reason}))];
    let failed = container("web", 1, "failed", json!({}));
    let status = ConditionStatus::Failed { service: "web".into(), reason: stuck_with(reason) };
    assert_eq!(started(&snapshot(stuck(), vec![failed.clone()]), &ServiceFilter::new()), status);
    let not_stuck = vec![service("web", json!({}))];
    assert_eq!(
        started(&snapshot(not_stuck, vec![failed]), &ServiceFilter::new()),
        ConditionStatus::Waiting
    );
    let crashed = container("web", 1, "failed", json!({"exit_code": 1}));
    assert_eq!(
        started(&snapshot(stuck(), vec![crashed]), &ServiceFilter::new()),
        ConditionStatus::Done
    );
}

#[test]
fn only_the_wanted_services_are_waited_for() {
    let services = vec![service("a", json!({"ready": true})), service("b", json!({"stuck": "x"}))];
    let filter = ServiceFilter::from(["a".to_owned()]);
    assert_eq!(ready(&snapshot(services.clone(), vec![]), &filter), ConditionStatus::Done);
    let failed = ConditionStatus::Failed { service: "b".into(), reason: stuck_with("x") };
    assert_eq!(ready(&snapshot(services, vec![]), &ServiceFilter::new()), failed);
}

#[test]
fn a_container_without_a_health_check_is_settled_after_a_moment() {
    let started_at_5000 = |state: &str| container("web", 1, state, json!({"since_ms": 5000}));
    let snapshot_at = |ms: u64, container: Container| Snapshot {
        taken_at: WallTime(ms),
        ..snapshot(vec![service("web", json!({"ready": true}))], vec![container])
    };
    let all = ServiceFilter::new();
    assert_eq!(
        ready_and_stable(&snapshot_at(6100, started_at_5000("running")), &all),
        ConditionStatus::Waiting
    );
    assert_eq!(
        ready_and_stable(&snapshot_at(6200, started_at_5000("running")), &all),
        ConditionStatus::Done
    );
    assert_eq!(
        ready_and_stable(&snapshot_at(5001, started_at_5000("healthy")), &all),
        ConditionStatus::Done
    );
    assert_eq!(
        ready_and_stable(&snapshot_at(5001, started_at_5000("stopped")), &all),
        ConditionStatus::Done
    );
    let adopted_at = |ms, state| adopted(&snapshot_at(ms, started_at_5000(state)), &all);
    assert_eq!(adopted_at(14_900, "running"), ConditionStatus::Waiting);
    assert_eq!(adopted_at(15_000, "running"), ConditionStatus::Done);
    assert_eq!(adopted_at(5001, "healthy"), ConditionStatus::Done);
}

#[test]
fn a_service_whose_container_has_ended_since_it_was_ready_is_not_stable() {
    let statuses = |service_fields: Value, containers: Vec<Container>| {
        let snapshot = snapshot(vec![service("web", service_fields)], containers);
        [ready_and_stable, adopted].map(|condition| condition(&snapshot, &ServiceFilter::new()))
    };
    let done = [ConditionStatus::Done, ConditionStatus::Done];
    for (state, fields) in [
        ("failed", json!({"exit_code": 1})),
        ("stopped", json!({"exit_code": 143})),
        ("stopped", json!({"exit_code": 0, "doing": "restarting in 800ms"})),
        ("pending", json!({})),
        ("unhealthy", json!({})),
    ] {
        let ended = container("web", 1, state, fields);
        let waiting = [ConditionStatus::Waiting, ConditionStatus::Waiting];
        assert_eq!(statuses(json!({"ready": true}), vec![ended.clone()]), waiting, "{state}");
        let replaced = vec![ended.clone(), container("web", 2, "healthy", json!({}))];
        assert_eq!(statuses(json!({"ready": true}), replaced), done, "{state}");
        let job = json!({"ready": true, "mode": "replicated-job"});
        let expected = if state == "failed" { &waiting } else { &done };
        assert_eq!(&statuses(job, vec![ended]), expected, "{state}");
    }
}

#[test]
fn a_ready_service_is_not_stable_while_the_daemon_doubts_it() {
    let fields = json!({"ready": true, "doubt": {"cause": "shop-db-1 is paused", "wait_ms": 1}});
    let mut snapshot = snapshot(vec![service("db", fields)], vec![]);
    let all = ServiceFilter::new();
    assert_eq!(ready_and_stable(&snapshot, &all), ConditionStatus::Waiting);

    snapshot.are_doubts_overdue = true;
    let reason = stuck_with("shop-db-1 is paused");
    let failed = ConditionStatus::Failed { service: "db".into(), reason };
    assert_eq!(ready_and_stable(&snapshot, &all), failed);
    assert_eq!(ready_and_stable(&snapshot, &["web".to_owned()].into()), ConditionStatus::Done);
}

#[test]
fn an_adoption_gives_up_on_a_container_that_keeps_exiting() {
    let status = |state: &str, fields: Value| {
        let containers = vec![container("web", 1, state, fields)];
        adopted(&snapshot(vec![service("web", json!({}))], containers), &ServiceFilter::new())
    };
    assert_eq!(status("failed", json!({"restarts": 7})), ConditionStatus::Waiting);
    assert_eq!(status("running", json!({"restarts": 8})), ConditionStatus::Waiting);
    let old = json!({"restarts": 8, "revision": "r0"});
    assert_eq!(status("failed", old), ConditionStatus::Waiting);
    let reason = FailureReason::KeepsExiting { container: "shop-web-1".into(), restarts: 8 };
    assert_eq!(reason.to_string(), "shop-web-1 keeps exiting, and was restarted 8 times");
    let failed = ConditionStatus::Failed { service: "web".into(), reason };
    assert_eq!(status("failed", json!({"restarts": 8})), failed);
    assert_eq!(status("stopped", json!({"restarts": 8})), failed);
}

#[test]
fn a_failed_container_fails_the_condition_only_if_its_service_is_stuck() {
    let all = ServiceFilter::new();
    // Only the container's node knows whether it will restart the container.
    let failed = container("web", 1, "failed", json!({"exit_code": 2, "reason": "no luck"}));
    let snapshot = |fields| snapshot(vec![service("web", fields)], vec![failed.clone()]);
    assert_eq!(ready(&snapshot(json!({})), &all), ConditionStatus::Waiting);
    let reason = "shop-web-1: no luck";
    let status = ConditionStatus::Failed { service: "web".into(), reason: stuck_with(reason) };
    assert_eq!(ready(&snapshot(json!({"stuck": reason})), &all), status);
}

#[test]
fn create_ends_for_a_service_that_is_stuck_or_needs_no_container() {
    let all = ServiceFilter::new();
    let stopped = |fields: Value| {
        let mut web = service("web", fields);
        web.intent = "stop".into();
        snapshot(vec![web], vec![])
    };
    assert_eq!(created(&stopped(json!({})), &all), ConditionStatus::Waiting);
    assert_eq!(created(&stopped(json!({"ready": true})), &all), ConditionStatus::Done);
    let failed = ConditionStatus::Failed { service: "web".into(), reason: stuck_with("no place") };
    assert_eq!(created(&stopped(json!({"stuck": "no place"})), &all), failed);
}

#[test]
fn the_log_of_a_failed_init_container_explains_its_service() {
    let failed = json!({"labels": {"fizz.init-of": "web"}, "exit_code": 3});
    let failed = container("web-pre_start-0", 1, "failed", failed);
    let other = container("db", 1, "failed", json!({}));
    let snapshot = snapshot(vec![service("web", json!({}))], vec![failed, other]);
    let failing_services: Vec<&str> =
        snapshot.failing_containers("web").map(|container| container.service.as_str()).collect();
    assert_eq!(failing_services, ["web-pre_start-0"]);
    assert!(snapshot.init_hint("web").contains("`fizz logs web-pre_start-0 -p shop`"));
    assert_eq!(snapshot.init_hint("db"), "");
}

#[test]
fn stopped_services_are_not_removed_services() {
    let all = ServiceFilter::new();
    let stopped_project =
        snapshot(vec![service("a", json!({}))], vec![container("a", 1, "stopped", json!({}))]);
    assert_eq!(stopped(&stopped_project, &all), ConditionStatus::Done);
    assert_eq!(removed(&stopped_project, &all), ConditionStatus::Waiting);
    assert_eq!(removed(&Snapshot::default(), &all), ConditionStatus::Done);
    assert_eq!(removed(&snapshot(vec![], vec![]), &all), ConditionStatus::Waiting);
    assert_eq!(
        removed(&snapshot(vec![], vec![]), &ServiceFilter::from(["a".to_owned()])),
        ConditionStatus::Done
    );
    let stopping = container("a", 1, "running", json!({"doing": "stopping"}));
    assert_eq!(stopped(&snapshot(vec![], vec![stopping]), &all), ConditionStatus::Waiting);
    let starting = container("a", 1, "pending", json!({"doing": "starting"}));
    assert_eq!(stopped(&snapshot(vec![], vec![starting]), &all), ConditionStatus::Waiting);
    let init_labels = json!({"labels": {"fizz.init-of": "a"}});
    let with_init_container =
        snapshot(vec![], vec![container("a-pre_start-0", 1, "running", init_labels)]);
    for (service, status) in [("a", ConditionStatus::Waiting), ("b", ConditionStatus::Done)] {
        assert_eq!(
            stopped(&with_init_container, &ServiceFilter::from([service.to_owned()])),
            status
        );
    }
}
