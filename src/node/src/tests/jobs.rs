//! Tests of jobs.

use fizz_model::ContainerState as S;
use serde_json::{Value, json};

use super::harness::Harness;
use crate::ServiceVerb;

fn job(image: &str) -> Value {
    json!({"image": image, "deploy": {"mode": "replicated-job"}, "restart": "on-failure:2"})
}

#[test]
fn a_completed_job_runs_again_only_after_a_change_of_its_definition_or_a_restart_request() {
    let mut harness = Harness::new();
    harness.exit_immediately("job", 0);
    harness.up(json!({"job": job("job:1")}));
    let before = harness.runtime_ids();
    harness.up(json!({"job": job("job:1"), "web": {"image": "web"}}));
    harness.apply_verb(&["job"], ServiceVerb::Start);
    assert!(harness.is_ready("job"));
    assert_eq!((harness.start_count("shop-job-1"), harness.created_count()), (1, 2));
    assert!(harness.runtime_ids().is_superset(&before));
    harness.apply_verb(&["job"], ServiceVerb::Restart { grace: None, no_deps: false });
    assert_eq!(harness.start_count("shop-job-1"), 2);
    harness.up(json!({"job": job("job:2"), "web": {"image": "web"}}));
    assert_eq!(
        (harness.images("job"), harness.start_count("shop-job-1")),
        (vec!["job:2".to_owned()], 1)
    );
    assert!(harness.is_ready("job"));
}

#[test]
fn a_rollback_does_not_run_the_earlier_job_again() {
    let mut harness = Harness::new();
    harness.exit_immediately("seed", 0);
    for image in ["seed:1", "seed:2"] {
        harness.up(json!({"seed": job(image)}));
        harness.advance(10_000);
    }
    harness.clear_log();

    harness.roll_back(None, None).unwrap();
    harness.advance(10_000);
    assert!(!harness.log().iter().any(|line| line.starts_with("start")), "{:?}", harness.log());
    assert!(harness.is_ready("seed"));
}

#[test]
fn neither_does_it_run_a_service_that_has_completed_although_nothing_waits_for_it() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    for image in ["migrate:1", "migrate:2"] {
        harness.up(json!({"migrate": {"image": image, "restart": "no"}}));
        harness.advance(10_000);
    }
    harness.clear_log();

    harness.roll_back(None, Some(1)).unwrap();
    harness.advance(10_000);
    assert!(!harness.log().iter().any(|line| line.starts_with("start")), "{:?}", harness.log());

    harness.apply_verb(&["migrate"], ServiceVerb::Start);
    harness.advance(10_000);
    assert_eq!(harness.images("migrate"), ["migrate:1"]);
}

#[test]
fn a_rollback_turns_a_service_into_a_job_again() {
    let mut harness = Harness::new();
    harness.exit_immediately("task", 0);
    harness.up(json!({"task": job("task:1")}));
    harness.keep_running("task");
    harness.up(json!({"task": {"image": "task:2"}}));
    assert_eq!(harness.images("task"), ["task:2"]);
    harness.exit_immediately("task", 0);
    harness.roll_back_with_migrations(None, None).unwrap();
    assert_eq!((harness.images("task"), harness.running().len()), (vec!["task:1".to_owned()], 0));
    assert!(harness.is_ready("task"));
    let view = harness.view();
    let (_, record) = view.state.services().iter().next().unwrap();
    assert_eq!(record.previous, None, "a completed job has no version to roll back to");
    assert_eq!(view.state.deployments().iter().next().unwrap().1.version, 3);
}

#[test]
fn a_running_job_stops_before_its_successor_starts() {
    let mut harness = Harness::new();
    harness.up(json!({"job": job("job:1")}));
    harness.clear_log();
    harness.up(json!({"job": job("job:2")}));
    assert_eq!(harness.log(), ["stop 1", "remove 1", "start shop-job-1"]);
    assert!(harness.at_most_one_ran_per_name());
}

#[test]
fn a_completed_job_stays_completed_after_its_container_is_removed() {
    let mut harness = Harness::new();
    harness.exit_immediately("job", 0);
    harness.up(json!({"job": job("job"), "app": {"image": "app", "depends_on": {
        "job": {"condition": "service_completed_successfully", "required": true}}}}));
    harness.remove_externally("shop-job-1");
    harness.remove_externally("shop-app-1");
    harness.advance(60_000);
    assert_eq!((harness.running(), harness.created_count()), (vec!["shop-app-1".to_owned()], 3));
    assert!(harness.is_ready("job"));
    harness.restart_daemon();
    assert_eq!((harness.state("shop-job-1"), harness.created_count()), (S::Stopped, 3));
    harness.down();
    assert!(harness.view().state.containers().next().is_none());
}

#[test]
fn a_jobs_retries_are_counted_however_long_each_run_took() {
    let mut harness = Harness::new();
    harness.up(json!({"job": job("job")}));
    for run in 1..=3 {
        harness.advance(60_000);
        assert_eq!((harness.running().len(), harness.start_count("shop-job-1")), (1, run));
        harness.exit_container("shop-job-1", 1);
    }
    harness.advance(60_000);
    assert!(harness.running().is_empty());
    assert!(harness.stuck_reason("job").contains("exited with status 1"));
    // Another `up` starts the failed job again.
    harness.exit_immediately("job", 0);
    harness.up_again();
    assert!(harness.is_ready("job"));
}

#[test]
fn a_run_that_exceeds_its_timeout_is_stopped_and_has_failed() {
    let mut harness = Harness::new();
    let extension = json!({"job": {"retries": 1, "timeout": "5m"}});
    harness.up(json!({"job": {"image": "job", "x-fizz": extension}}));
    harness.advance(299_000);
    assert_eq!((harness.running().len(), harness.start_count("shop-job-1")), (1, 1));
    harness.advance(2_000);
    assert_eq!((harness.running().len(), harness.start_count("shop-job-1")), (1, 2));
    // The time of the second run includes the restart of the daemon.
    harness.advance(200_000);
    harness.restart_daemon();
    harness.advance(101_000);
    assert_eq!((harness.running().len(), harness.state("shop-job-1")), (0, S::Failed));
    assert!(
        harness.stuck_reason("job").contains("timed out after 5m"),
        "{}",
        harness.stuck_reason("job")
    );
}

#[test]
fn a_run_that_exceeds_its_timeout_during_a_runtime_outage_is_stopped_after_it() {
    let mut harness = Harness::new();
    harness.up(json!({"job": {"image": "job", "x-fizz": {"job": {"timeout": "1m"}}}}));
    harness.lose_runtime();
    harness.advance(120_000);
    assert_eq!(harness.running().len(), 1);
    harness.restore_runtime();
    assert!(harness.running().is_empty());
    assert!(harness.stuck_reason("job").contains("timed out after 1m"));
}

#[test]
fn a_stopped_job_has_not_completed_even_with_status_zero() {
    let mut harness = Harness::new();
    harness.up(json!({"job": job("job")}));
    harness.set_stop_exit_code("job", 0);
    harness.apply_verb(&["job"], ServiceVerb::Stop(None));
    assert!(harness.running().is_empty());
    harness.apply_verb(&["job"], ServiceVerb::Start);
    assert_eq!((harness.running().len(), harness.start_count("shop-job-1")), (1, 2));
}

#[test]
fn the_update_settings_limit_the_parallel_runs_of_a_job() {
    let mut harness = Harness::new();
    let job = |update: Value| {
        json!({"image": "job", "deploy": {
            "mode": "replicated-job", "replicas": 3, "update_config": update}})
    };
    harness.up(json!({"job": job(json!({"parallelism": 2}))}));
    assert_eq!(harness.running(), ["shop-job-1", "shop-job-2"]);
    let reason = "job-3 waits for its turn, as `update_config.parallelism` is 2";
    assert_eq!(harness.missing_reason("job"), reason);
    harness.exit_container("shop-job-1", 0);
    assert_eq!(harness.running(), ["shop-job-2", "shop-job-3"]);
    assert_eq!(harness.missing_reason("job"), "");
    harness.exit_container("shop-job-2", 1);
    harness.exit_container("shop-job-3", 0);
    assert!(harness.stuck_reason("job").contains("shop-job-2"));
    let mut harness = Harness::new();
    harness.up(json!({"job": job(json!({}))}));
    assert_eq!(harness.running().len(), 3);
}

#[test]
fn a_global_job_runs_once_on_this_node() {
    let mut harness = Harness::new();
    harness.exit_immediately("job", 0);
    let services = json!({"job": {"image": "job", "deploy": {"mode": "global-job"}}});
    harness.up(services.clone());
    harness.up(services);
    assert_eq!((harness.is_ready("job"), harness.start_count("shop-job-1")), (true, 1));
}

#[test]
fn a_container_whose_post_start_hook_fails_is_stopped_and_has_failed() {
    let mut harness = Harness::new();
    harness.fail_hooks("web", true);
    let web = json!({"image": "web", "post_start": [{"command": ["warm", "up"]}]});
    harness.up(json!({"web": web}));
    assert_eq!((harness.running().len(), harness.state("shop-web-1")), (0, S::Failed));
    assert!(harness.stuck_reason("web").contains("post_start hook `warm up` failed"));
    let mut restarted = web;
    restarted["restart"] = json!("on-failure");
    harness.up(json!({"web": restarted}));
    harness.fail_hooks("web", false);
    harness.advance(60_000);
    assert_eq!((harness.running(), harness.is_ready("web")), (vec!["shop-web-1".to_owned()], true));
}

#[test]
fn pre_stop_hooks_run_before_a_replacement_and_a_requested_stop() {
    let mut harness = Harness::new();
    let web = |image: &str| json!({"web": {"image": image, "pre_stop": [{"command": ["drain"]}]}});
    harness.up(web("web:1"));
    harness.clear_log();
    harness.up(web("web:2"));
    harness.apply_verb(&["web"], ServiceVerb::Stop(None));
    let hooks = harness.log().into_iter().filter(|text| text == "hook drain").count();
    assert_eq!(hooks, 2);
}

fn app_with_pre_deploy_job(version: u32) -> serde_json::Value {
    json!({
        "migrate": {"image": "migrate", "x-fizz": {"job": {}}},
        "app": {"image": format!("app:{version}"),
            "x-fizz": {"pre_deploy": {"service": "migrate"}}},
    })
}

#[test]
fn a_job_that_a_service_depends_on_runs_before_each_new_version() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    harness.up(app_with_pre_deploy_job(1));
    harness.up(app_with_pre_deploy_job(1));
    assert_eq!((harness.running(), harness.created_count()), (vec!["shop-app-1".to_owned()], 2));
    harness.clear_log();
    harness.exit_immediately("migrate", 1);
    harness.up(app_with_pre_deploy_job(2));
    assert_eq!(harness.images("app"), ["app:1"]);
    assert_eq!(harness.running(), ["shop-app-1"]);
    assert!(harness.stuck_reason("app").contains("waits for migrate to complete"));
    harness.exit_immediately("migrate", 0);
    harness.up_again();
    assert_eq!(
        (harness.running(), harness.images("app")),
        (vec!["shop-app-1".into()], vec!["app:2".into()])
    );
}

#[test]
fn a_job_that_a_service_depends_on_runs_before_each_new_build() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    let services = json!({
        "migrate": {"image": "migrate", "x-fizz": {"job": {}}},
        "web": {"image": "web", "build": {"context": "/src"}, "x-fizz": {"pre_deploy": {"service": "migrate"}}},
    });
    for (digit, created) in [('a', 2), ('a', 2), ('b', 4)] {
        harness.up_with_build(services.clone(), digit);
        assert_eq!(harness.created_count(), created, "{digit}");
    }
}

#[test]
fn a_pre_deploy_job_runs_before_each_image_that_is_pulled_under_the_same_tag() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    for (digit, created) in [("a", 2), ("a", 2), ("b", 4), ("b", 4), ("a", 6)] {
        let image = fizz_model::ImageId(format!("sha256:{}", digit.repeat(64)).into());
        let images = [("app".parse().unwrap(), image)].into();
        let plan = harness.deploy(app_with_pre_deploy_job(1), |request| request.images = images);
        harness.advance(10_000);
        assert_eq!(harness.created_count(), created, "{digit}");
        let reasons = plan.unwrap().services.into_iter().flat_map(|it| it.other_reasons);
        assert!(!reasons.collect::<Vec<_>>().contains(&crate::ReplaceReason::Forced));
    }
}

fn scaled_app_with_pre_deploy_job(version: u32, scale: u32) -> serde_json::Value {
    json!({
        "migrate": {"image": "migrate", "x-fizz": {"job": {}}},
        "app": {"image": format!("app:{version}"), "restart": "always", "scale": scale,
            "x-fizz": {"pre_deploy": {"service": "migrate"}}},
    })
}

#[test]
fn unchanged_replicas_do_not_wait_for_the_job_of_the_new_version() {
    for (scale, crashed) in [(1, "shop-app-1"), (2, "shop-app-2")] {
        let mut harness = Harness::new();
        harness.exit_immediately("migrate", 0);
        harness.up(scaled_app_with_pre_deploy_job(1, scale));
        harness.exit_immediately("migrate", 1);
        harness.up(scaled_app_with_pre_deploy_job(2, scale));
        harness.exit_container(crashed, 1);
        harness.advance(5_000);
        assert!(harness.running().contains(&crashed.to_owned()), "{:?}", harness.log());
    }
}
