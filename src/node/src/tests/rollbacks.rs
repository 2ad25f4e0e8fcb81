//! Rollbacks to earlier versions of deployments.

use std::assert_matches;

use serde_json::{Value, json};

use super::harness::Harness;
use crate::{Refusal, Request, RolloutVerb};

/// A service with an image and a config.
fn web(image: &str, config: &str) -> Value {
    let update = json!({"failure_action": "rollback", "monitor": "1s"});
    json!({"image": image, "restart": "always", "configs": [{"source": config}],
        "deploy": {"update_config": update, "rollback_config": {"monitor": "1s"}}})
}

/// Deploys these services with one config, and waits until the rollout has ended.
fn up(harness: &mut Harness, services: Value, config: &str, content: &str) {
    let configs = json!({config: {"name": format!("shop_{config}"), "content": content}});
    harness.deploy(services, |request| request.model["configs"] = configs).unwrap();
    harness.advance(10_000);
}

#[test]
fn a_rollback_restores_the_earlier_configs() {
    for (name, content) in [("two", "other"), ("one", "other")] {
        let mut harness = Harness::new();
        up(&mut harness, json!({"web": web("web:1", "one")}), "one", "first");
        harness.refuse_image("web:2");
        up(&mut harness, json!({"web": web("web:2", name)}), name, content);
        harness.advance(60_000);
        assert_eq!(harness.images("web"), ["web:1"], "{:?}", harness.log());
        assert_eq!((harness.is_ready("web"), harness.stuck_reason("web")), (true, String::new()));
        harness.exit_container("shop-web-1", 1);
        harness.advance(10_000);
        assert_eq!(harness.running(), ["shop-web-1"]);
        assert_eq!(harness.configs("shop-web-1"), "first");
    }
}

#[test]
fn a_rollback_of_one_service_keeps_the_configs_of_the_others() {
    let mut harness = Harness::new();
    let services = |version: u32| json!({"web": web(&format!("web:{version}"), "one"), "api": web("api", "one")});
    up(&mut harness, services(1), "one", "first");
    up(&mut harness, services(2), "one", "second");
    harness.roll_back(Some("web"), None).unwrap();
    harness.advance(10_000);
    for name in ["shop-web-1", "shop-api-1"] {
        harness.exit_container(name, 1);
    }
    harness.advance(10_000);
    assert_eq!(harness.images("web"), ["web:1"]);
    assert_eq!((harness.configs("shop-web-1"), harness.configs("shop-api-1")), ("first", "second"));
}

#[test]
fn no_rollback_restores_a_version_that_has_just_failed() {
    let mut harness = Harness::new();
    for version in 1..=3 {
        if version == 3 {
            harness.refuse_image("web:3");
        }
        up(&mut harness, json!({"web": web(&format!("web:{version}"), "one")}), "one", "");
    }
    harness.advance(60_000);
    assert_eq!(harness.images("web"), ["web:2"], "{:?}", harness.log());
    harness.roll_back(Some("web"), None).unwrap();
    harness.advance(10_000);
    assert_eq!(harness.images("web"), ["web:1"]);
}

#[test]
fn a_rollback_after_a_failed_build_restores_the_last_image_that_worked() {
    let services = json!({"web": {"image": "web", "restart": "always", "healthcheck": {"test": ["CMD", "true"]}}});
    let mut harness = Harness::new();
    let working = harness.up_with_build(services.clone(), 'a');
    harness.advance(60_000);
    harness.set_healthy("web", false);
    harness.up_with_build(services, 'b');
    harness.advance(300_000);
    let record =
        |harness: &Harness| harness.view().state.services().iter().next().unwrap().1.clone();
    assert!(record(&harness).rollout.last_failure.is_some());
    harness.roll_back(Some("web"), None).unwrap();
    assert_eq!(record(&harness).template.image, Some(working));
}

#[test]
fn a_rollout_without_an_earlier_version_is_not_aborted() {
    let mut harness = Harness::new();
    harness.up(json!({"migrate": {"image": "migrate", "x-fizz": {"job": {}}}}));
    let abort = Request::Rollout("shop".parse().unwrap(), vec![], RolloutVerb::Abort);
    let refusal = harness.request(abort).unwrap_err().to_string();
    assert!(refusal.contains("is being updated from an earlier version"), "{refusal}");
}

#[test]
fn a_rollback_of_a_deployment_reverts_added_and_removed_services() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}, "old": {"image": "old"}}));
    harness
        .deploy(json!({"web": {"image": "web"}, "new": {"image": "new"}}), |request| {
            request.remove_orphans = true;
        })
        .unwrap();
    harness.advance(10_000);
    assert_eq!(harness.running(), ["shop-new-1", "shop-web-1"]);
    let refused = harness.roll_back(Some("new"), Some(1));
    assert_matches!(&refused, Err(Refusal::Conflict(reason)) if reason.contains("has no service `new`"));
    harness.roll_back(None, None).unwrap();
    harness.advance(10_000);
    assert_eq!(harness.running(), ["shop-old-1", "shop-web-1"]);
}

#[test]
fn a_paused_canary_resumes_as_a_canary() {
    let mut harness = Harness::new();
    let web = |version: u32| {
        json!({"web": {"image": format!("web:{version}"), "scale": 3,
            "x-fizz": {"update": {"canary": 1}}}})
    };
    harness.up(web(1));
    harness.advance(10_000);
    harness.up(web(2));
    harness.advance(10_000);
    let images_with_canary = ["web:1", "web:1", "web:2"];
    assert_eq!(harness.images("web"), images_with_canary);
    harness.control_rollout(RolloutVerb::Pause);
    harness.control_rollout(RolloutVerb::Resume);
    harness.advance(60_000);
    assert_eq!(harness.images("web"), images_with_canary);
    harness.control_rollout(RolloutVerb::Promote);
    harness.advance(60_000);
    assert_eq!(harness.images("web"), ["web:2"; 3]);
}

#[test]
fn a_resumed_rollout_tries_its_failed_container_again() {
    let mut harness = Harness::new();
    let web = |version: u32| json!({"web": {"image": format!("web:{version}"), "scale": 2}});
    harness.up(web(1));
    harness.advance(10_000);
    harness.exit_immediately("web", 1);
    harness.up(web(2));
    harness.advance(10_000);
    harness.control_rollout(RolloutVerb::Resume);
    harness.advance(60_000);
    assert_eq!(harness.images("web"), ["web:1", "web:2"], "it has failed again");
    harness.keep_running("web");
    harness.control_rollout(RolloutVerb::Resume);
    harness.advance(60_000);
    assert_eq!(harness.images("web"), ["web:2"; 2]);
}

#[test]
fn a_plan_warns_if_members_are_replaced_by_a_version_without_their_group() {
    let db = |image: &str, x_fizz: Value| json!({"db": {"image": image, "x-fizz": x_fizz}});
    let is_warned = |plan: &crate::DeploymentPlan| {
        plan.warnings.iter().any(|it| it.message.contains("may be replaced at the same time"))
    };
    let mut harness = Harness::new();
    for services in [db("db:1", json!({})), db("db:2", json!({"group": "db"}))] {
        assert!(!is_warned(&harness.up(services)));
        harness.advance(20_000);
    }
    for (x_fizz, is_expected) in [(json!({"group": "db"}), false), (json!({}), true)] {
        let plan = harness.deploy(db("db:3", x_fizz), |request| request.dry_run = true).unwrap();
        assert_eq!(is_warned(&plan), is_expected);
    }
    let Ok(crate::Response::Planned(plan)) = harness.roll_back(None, None) else { panic!() };
    assert!(is_warned(&plan));
}

#[test]
fn each_setting_that_replaces_no_container_is_a_version_that_can_be_rolled_back() {
    let definition = |harness: &Harness| {
        harness.view().state.services().iter().next().unwrap().1.template.definition.clone()
    };
    for (key, value, is_version) in [
        ("healthcheck", json!({"test": ["CMD", "true"]}), true),
        ("restart", json!("always"), true),
        ("pre_stop", json!([{"command": ["true"]}]), true),
        ("deploy", json!({"update_config": {"parallelism": 2}}), true),
        ("x-fizz", json!({"disposable": true}), true),
        ("deploy", json!({"replicas": 2}), false),
        ("pull_policy", json!("never"), false),
    ] {
        let mut harness = Harness::new();
        harness.up(json!({"web": {"image": "web:1"}}));
        harness.advance(10_000);
        let first = definition(&harness);
        harness.up(json!({"web": {"image": "web:1", key: value}}));
        harness.advance(10_000);
        assert_eq!(harness.roll_back(None, None).is_ok(), is_version, "{key}");
        assert_eq!(definition(&harness) == first, is_version, "{key}");
    }
}

#[test]
fn a_rollback_does_not_repeat_a_seed_that_it_does_not_change() {
    let mut harness = Harness::new();
    harness.exit_immediately("seed", 0);
    for image in ["web:1", "web:2"] {
        harness.up(json!({"web": {"image": image}, "seed": {"image": "seed"}}));
        harness.advance(10_000);
    }
    let runs = harness.start_count("shop-seed-1");
    harness.roll_back(None, None).unwrap();
    harness.advance(10_000);
    assert_eq!(harness.images("web"), ["web:1"]);
    assert_eq!(harness.start_count("shop-seed-1"), runs);
}
