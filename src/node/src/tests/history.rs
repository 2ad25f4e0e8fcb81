//! What counts as a version of a project, and which versions are kept.

use fizz_model::ProjectName;
use serde_json::{Value, json};

use super::{harness::Harness, sources::follow};
use crate::{
    Request, ServiceVerb,
    sources::{AutomaticRollout, Provenance, SourceRequest, VersionResult},
};

fn shop() -> ProjectName {
    "shop".parse().unwrap()
}

fn service(image: &str, failure_action: &str) -> Value {
    let update = json!({"failure_action": failure_action, "monitor": "1s"});
    json!({"image": image, "restart": "always", "deploy": {"update_config": update}})
}

fn web(number: u64) -> Value {
    json!({"web": service(&format!("web:{number}"), "pause")})
}

fn versions(harness: &Harness) -> Vec<u64> {
    harness.view().state.revisions_of(&shop()).map(|(key, _)| key.version).collect()
}

fn running_source(harness: &Harness) -> Provenance {
    Provenance::of(&harness.view().state.deployments().get(&shop()).unwrap().model).unwrap()
}

/// Deploys services as an attempt of the source does. The number is the commit's id, and orders its time.
fn commit(harness: &mut Harness, number: u64, services: Value) {
    let view = harness.view();
    let source = Provenance {
        commit: Some((number.to_string(), String::new())),
        time_ms: view.state.sources().get(&shop()).unwrap().forced.0 + number,
        fingerprint: number.to_string(),
        ..Provenance::default()
    };
    let plan = harness.deploy(services, |request| {
        source.add_to(&mut request.model);
        AutomaticRollout::mark(&view, &shop(), format!("commit {number}"), &mut request.model);
    });
    plan.unwrap();
    harness.advance(10_000);
}

/// A project whose source has deployed two versions.
fn with_two_commits() -> Harness {
    let mut harness = Harness::new();
    follow(&mut harness, None).unwrap();
    commit(&mut harness, 1, web(1));
    commit(&mut harness, 2, web(2));
    harness
}

fn fail_rollout(harness: &mut Harness) {
    harness.advance(60_000);
    let (version, reason) = harness.view().failing_rollout(&shop()).unwrap();
    let failure = SourceRequest::FailRollout(version, reason);
    harness.request(Request::Source(shop(), Box::new(failure))).unwrap();
    harness.advance(60_000);
}

#[test]
fn a_command_that_changes_nothing_is_no_version_but_starts_the_services() {
    let commands: [fn(&mut Harness); 2] =
        [Harness::up_again, |harness| drop(harness.roll_back(None, Some(2)).unwrap())];
    for command in commands {
        let mut harness = Harness::new();
        for number in 1..=2 {
            harness.up(web(number));
            harness.advance(10_000);
        }
        let before = harness.view().state.revisions_of(&shop()).last().unwrap().1.clone();
        for _ in 0..12 {
            harness.apply_verb(&["web"], ServiceVerb::Stop(None));
            harness.advance(10_000);
            command(&mut harness);
            assert_eq!(harness.running(), ["shop-web-1"]);
        }
        assert_eq!(versions(&harness), [1, 2]);
        assert_eq!(*harness.view().state.revisions_of(&shop()).last().unwrap().1, before);
        harness.roll_back(None, None).unwrap();
        harness.advance(10_000);
        assert_eq!(harness.images("web"), ["web:1"]);
        assert_eq!(versions(&harness), [1, 2, 3]);
    }
}

#[test]
fn a_commit_that_changes_nothing_is_no_version_but_counts_as_deployed() {
    let mut harness = with_two_commits();
    harness.apply_verb(&["web"], ServiceVerb::Stop(None));
    for number in 3..=14 {
        commit(&mut harness, number, web(2));
    }
    assert_eq!(versions(&harness), [1, 2]);
    assert!(harness.running().is_empty());
    let last = running_source(&harness);
    assert_eq!(last.fingerprint, "14");

    harness.roll_back(None, None).unwrap();
    let view = harness.view();
    let project = shop();
    let source = view.source(&project).unwrap();
    assert_eq!(source.unchanged_fingerprint(), Some(last.stamp().1));
    let rollback = source.rollback().unwrap();
    assert_eq!((rollback.skipped.unwrap(), rollback.running.unwrap()), ("14".into(), "1".into()));
}

#[test]
fn a_rollout_still_fails_after_a_commit_that_changes_nothing() {
    let mut harness = with_two_commits();
    harness.refuse_image("web:3");
    commit(&mut harness, 3, web(3));
    commit(&mut harness, 4, web(3));
    fail_rollout(&mut harness);
    assert_eq!(versions(&harness), [1, 2, 3, 4]);
    assert_eq!(harness.images("web"), ["web:2"]);

    // A commit that reverts the failed one changes no service, but ends the failure.
    commit(&mut harness, 5, web(2));
    assert!(harness.view().failed_rollout(&shop()).is_none());
    commit(&mut harness, 6, web(2));
    assert_eq!(versions(&harness), [1, 2, 3, 4, 5]);
}

#[test]
fn a_copy_of_the_running_model_does_not_bring_back_its_earlier_source() {
    let mut harness = with_two_commits();
    let copied = running_source(&harness);
    commit(&mut harness, 3, web(2));
    harness.deploy(web(4), |request| copied.add_to(&mut request.model)).unwrap();
    assert_eq!(running_source(&harness).fingerprint, "3");
}

#[test]
fn failing_deployments_never_push_out_the_last_version_that_worked() {
    for failure_action in ["pause", "rollback"] {
        for updates_worker in [false, true] {
            let mut harness = Harness::new();
            for number in 1..=15 {
                if number > 2 {
                    harness.refuse_image(&format!("web:{number}"));
                }
                let worker = format!("worker:{}", if updates_worker { number } else { 1 });
                harness.up(json!({
                    "web": service(&format!("web:{number}"), failure_action),
                    "worker": service(&worker, failure_action),
                }));
                harness.advance(60_000);
            }
            assert_eq!(versions(&harness), [2, 7, 8, 9, 10, 11, 12, 13, 14, 15]);
            harness.roll_back(None, Some(2)).unwrap();
            harness.advance(60_000);
            assert_eq!(harness.images("web"), ["web:2"]);
            assert!(harness.is_ready("web"));
        }
    }
}

#[test]
fn an_automatic_rollout_can_return_however_many_unproven_ones_it_follows() {
    let mut harness = with_two_commits();
    for number in 3..=15 {
        harness.refuse_image(&format!("web:{number}"));
        commit(&mut harness, number, web(number));
    }
    assert_eq!(versions(&harness)[0], 2);
    assert_eq!(harness.view().version_results(&shop())[0], VersionResult::Replaced);
    fail_rollout(&mut harness);
    assert_eq!(harness.view().failed_rollout(&shop()).unwrap().returned_to, Some(2));
    assert_eq!(harness.images("web"), ["web:2"]);
}

#[test]
fn versions_that_a_rollback_would_skip_never_push_out_its_target() {
    let mut harness = with_two_commits();
    for number in 3..=15 {
        let mut services = web(2);
        services["web"]["deploy"]["replicas"] = json!(1 + number % 2);
        commit(&mut harness, number, services);
    }
    assert_eq!(versions(&harness).len(), 10);
    harness.roll_back(None, None).unwrap();
    harness.advance(60_000);
    assert_eq!(harness.images("web"), ["web:1"; 2]);
}

#[test]
fn versions_that_work_push_out_the_oldest_ones() {
    let mut harness = Harness::new();
    for number in 1..=15 {
        harness.up(web(number));
        harness.advance(10_000);
    }
    assert_eq!(versions(&harness), Vec::from_iter(6..=15));
}

#[test]
fn what_a_version_keeps_for_the_earlier_one_makes_no_further_version() {
    let mount =
        |kind: &str, source: &str| json!({"type": kind, "source": source, "target": "/data"});
    for earlier in [mount("bind", "/srv"), mount("volume", "data")] {
        let mut harness = Harness::new();
        let services = json!({"web": {"image": "web:1", "volumes": [earlier]}});
        let declare = |request: &mut crate::DeployRequest| {
            request.model["volumes"] = json!({"data": {"name": "shop_data"}});
        };
        harness.deploy(services, declare).unwrap();
        harness.advance(10_000);
        for _ in 0..2 {
            assert_eq!(harness.up(json!({"web": {"image": "web:2"}})).version, 2);
            harness.advance(10_000);
        }
    }
}
