//! Requests to stop, start, restart, kill, remove and run services.

use fizz_model::{ContainerState as S, Millis};
use serde_json::json;

use super::harness::Harness;
use crate::{Request, ServiceVerb};

#[test]
fn stop_keeps_the_containers_and_start_brings_the_same_ones_back() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "restart": "always"}}));
    let before = harness.runtime_ids();
    harness.apply_verb(&["web"], ServiceVerb::Stop(None));
    harness.advance(100_000);
    assert_eq!(harness.state("shop-web-1"), S::Stopped);
    harness.apply_verb(&["web"], ServiceVerb::Start);
    assert_eq!((harness.state("shop-web-1"), harness.runtime_ids()), (S::Running, before));
}

#[test]
fn a_requests_timeout_is_not_used_for_later_stops() {
    let mut harness = Harness::new();
    harness.up(json!({"db": {"image": "db", "scale": 2, "stop_grace_period": "60s"}}));
    harness.apply_verb(&["db"], ServiceVerb::Stop(Some(Millis(0))));
    harness.apply_verb(&["db"], ServiceVerb::Start);
    harness.apply_verb(&["db"], ServiceVerb::Scale([("db".parse().unwrap(), 1)].into()));
    harness.advance(10_000);
    harness.apply_verb(&["db"], ServiceVerb::Restart { grace: Some(Millis(5)), no_deps: false });
    harness.advance(10_000);
    let graces: Vec<String> =
        harness.log().into_iter().filter(|line| line.starts_with("grace")).collect();
    assert_eq!(graces, ["grace 0", "grace 0", "grace 60000", "grace 5"]);
}

#[test]
fn anonymous_volumes_are_renewed_by_one_rollout_only() {
    let mut harness = Harness::new();
    for image in ["db:1", "db:2", "db:2"] {
        harness
            .deploy(json!({"db": {"image": image}}), |request| request.renew_volumes = true)
            .unwrap();
        harness.advance(60_000);
        assert!(
            harness.view().state.services().iter().all(|(_, service)| !service.renew_volumes),
            "{image}"
        );
    }
}

#[test]
fn a_restart_happens_in_place_and_includes_linked_dependents() {
    let mut harness = Harness::new();
    let depends =
        json!({"db": {"condition": "service_started", "restart": true, "required": true}});
    harness.up(json!({"db": {"image": "db"}, "web": {"image": "web", "depends_on": depends}}));
    harness.apply_verb(&["db"], ServiceVerb::Restart { grace: None, no_deps: false });
    assert_eq!((harness.start_count("shop-db-1"), harness.start_count("shop-web-1")), (2, 2));
    harness.apply_verb(&["db"], ServiceVerb::Restart { grace: None, no_deps: true });
    assert_eq!((harness.start_count("shop-db-1"), harness.start_count("shop-web-1")), (3, 2));
    assert_eq!(harness.created_count(), 2);
}

#[test]
fn a_killed_container_is_not_started_again_by_itself() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "restart": "always"}}));
    harness.apply_verb(&["web"], ServiceVerb::Kill("SIGKILL".to_owned()));
    harness.advance(120_000);
    assert_eq!(harness.state("shop-web-1"), S::Stopped);
    harness.up_again();
    assert_eq!(harness.state("shop-web-1"), S::Running);
}

#[test]
fn down_stops_dependents_first_and_removes_everything() {
    let mut harness = Harness::new();
    let depends = json!({"db": {"condition": "service_started", "required": true}});
    harness.up(json!({"db": {"image": "db"}, "web": {"image": "web", "depends_on": depends}}));
    harness.clear_log();
    harness.down();
    assert_eq!(harness.log(), ["stop 2", "stop 1", "remove 2", "remove 1", "clear shop"]);
    assert!(harness.view().state.deployments().iter().next().is_none());
    assert!(harness.view().state.services().iter().next().is_none());
    assert!(harness.view().state.containers().next().is_none());
}

#[test]
fn down_completes_when_a_job_that_others_depend_on_is_removed_first() {
    let mut harness = Harness::new();
    harness.exit_immediately("job", 0);
    let depends = json!({"job": {"condition": "service_completed_successfully", "required": true}});
    harness.up(json!({"job": {"image": "job"}, "web": {"image": "web", "depends_on": depends}}));
    assert_eq!(harness.running(), ["shop-web-1"]);
    harness.down();
    assert!(harness.view().state.deployments().iter().next().is_none());
    assert!(harness.view().state.containers().next().is_none());
}

#[test]
fn a_one_off_run_starts_the_dependencies_of_its_service_first() {
    let mut harness = Harness::new();
    let depends = json!({"db": {"condition": "service_started", "required": true}});
    let web = json!({"image": "web", "scale": 0, "depends_on": depends});
    harness.up(json!({"db": {"image": "db"}, "web": web}));
    harness.apply_verb(&["db"], ServiceVerb::Stop(None));
    assert!(harness.running().is_empty());
    let id = harness.run_one_off("web", false);
    let name = harness.name_of(id);
    assert_eq!(harness.running(), ["shop-db-1".to_owned(), name]);
}

#[test]
fn a_one_off_run_waits_for_its_client_and_is_removed_when_it_exits() {
    let mut harness = Harness::new();
    harness.up(json!({"db": {"image": "db"}, "job": {"image": "job", "scale": 0}}));
    let id = harness.run_one_off("job", true);
    assert_eq!(harness.running(), ["shop-db-1"]);
    harness.request(Request::StartAttached(id)).unwrap();
    assert_eq!(harness.running().len(), 2);
    let name = harness.name_of(id);
    harness.exit_container(&name, 0);
    assert!(harness.view().state.container(id).is_none());
    assert_eq!(harness.running(), ["shop-db-1"]);
}

#[test]
fn a_removal_waits_for_the_operation_in_progress() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    let container = harness.record("shop-web-1").id;
    let runtime_ids = harness.runtime_ids();
    harness.hang_stops();
    harness.apply_verb(&[], ServiceVerb::Stop(None));
    harness.exit_container("shop-web-1", 0);
    harness.request(Request::Remove { container, force: false, volumes: false }).unwrap();
    assert_eq!(harness.runtime_ids(), runtime_ids);
    harness.finish_stops();
    assert!(harness.view().state.container(container).is_none());
    assert!(harness.runtime_ids().is_disjoint(&runtime_ids));
}

#[test]
fn a_failed_removal_is_retried() {
    let mut harness = Harness::new();
    harness.up(json!({"job": {"image": "job", "scale": 0}}));
    let container = harness.run_one_off("job", false);
    harness.lose_runtime_unnoticed();
    harness.request(Request::Remove { container, force: true, volumes: false }).unwrap();
    assert_eq!(harness.runtime_ids().len(), 1);
    harness.restore_runtime();
    harness.advance(1_000);
    assert!(harness.view().state.container(container).is_none());
    assert!(harness.runtime_ids().is_empty());
}
