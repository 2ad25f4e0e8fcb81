//! Which crashes mark a version, and what follows from the mark.

use fizz_model::{Millis, ProjectName, ServiceKey};
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{
    Request,
    sources::{AutomaticRollout, SourceRequest, VersionResult},
};

fn shop() -> ProjectName {
    "shop".parse().unwrap()
}

fn services(web: &str, worker: &str) -> Value {
    let service = |image| json!({"image": image, "restart": "always"});
    json!({"web": service(web), "worker": service(worker)})
}

fn roll_out(harness: &mut Harness, services: Value) {
    harness.up(services);
    harness.advance(20_000);
}

/// A project whose second version has changed only `web`, and has just rolled out.
fn with_two_versions() -> Harness {
    let mut harness = Harness::new();
    roll_out(&mut harness, services("one", "one"));
    harness.advance(3_600_000);
    roll_out(&mut harness, services("two", "one"));
    harness
}

fn crash_three_times(harness: &mut Harness, name: &str, code: i64) {
    for _ in 0..3 {
        harness.advance(30_000);
        harness.exit_container(name, code);
    }
    harness.advance(1_000);
}

fn marked(harness: &Harness) -> Vec<u64> {
    let view = harness.view();
    let project = shop();
    let versions = view.state.revisions_of(&project).zip(view.version_results(&project));
    let crashing = versions.filter(|(_, result)| matches!(result, VersionResult::Crashing(_)));
    crashing.map(|((key, _), _)| key.version).collect()
}

#[test]
fn a_crash_loop_marks_its_version_for_good_and_rolls_nothing_back() {
    for (code, cause) in [(1, "exited with status 1"), (0, "exited with status 0")] {
        let mut harness = with_two_versions();
        let watched_until = harness.view().watched_until(&shop()).unwrap();
        let created = harness.view().state.deployments().get(&shop()).unwrap().updated;
        assert!(watched_until > created + Millis::from_secs(600));
        crash_three_times(&mut harness, "shop-web-1", code);
        let result = VersionResult::Crashing(format!("web: shop-web-1 crashed 3 times: {cause}"));
        assert_eq!(harness.view().version_results(&shop()), [VersionResult::Replaced, result]);
        assert_eq!(harness.view().watched_until(&shop()), None);

        harness.restart_daemon();
        harness.advance(3_600_000);
        assert_eq!(harness.images("web"), ["two"]);
        harness.roll_back(None, None).unwrap();
        harness.advance(60_000);
        assert_eq!(harness.images("web"), ["one"]);
        assert_eq!(marked(&harness), [2]);
        let web = ServiceKey { project: shop(), service: "web".parse().unwrap() };
        assert!(harness.view().crashing_version(&web).is_none());

        harness.down();
        harness.advance(60_000);
        assert_eq!(harness.view().state.watches().iter().count(), 0);
    }
}

#[test]
fn a_replica_that_is_replaced_again_and_again_for_its_health_marks_its_version() {
    let mut harness = Harness::new();
    let check = json!({"test": ["CMD", "true"], "interval": "1s", "retries": 1});
    let health = json!({"health": {"failed_after": 5}});
    let web = json!({"image": "one", "restart": "always", "healthcheck": check, "x-fizz": health});
    roll_out(&mut harness, json!({"web": web}));
    harness.set_healthy("web", false);
    harness.advance(120_000);
    assert_eq!(marked(&harness), [1]);
}

#[test]
fn other_crashes_mark_no_version() {
    type Case = (&'static str, fn(&mut Harness));
    let cases: [Case; 5] = [
        ("an unchanged service", |harness| crash_three_times(harness, "shop-worker-1", 1)),
        ("after the watch", |harness| {
            harness.advance(600_000);
            crash_three_times(harness, "shop-web-1", 1);
        }),
        ("a short burst", |harness| {
            harness.exit_immediately("web", 1);
            harness.exit_container("shop-web-1", 1);
            harness.advance(5_000);
            harness.keep_running("web");
            harness.advance(60_000);
            assert!(harness.record("shop-web-1").restart_count > 3);
        }),
        ("reboots", |harness| {
            for _ in 0..3 {
                harness.advance(30_000);
                harness.reboot();
            }
        }),
        ("a dependency that is down", |harness| {
            let mut services = services("three", "one");
            services["web"]["depends_on"] =
                json!({"worker": {"condition": "service_started", "required": true}});
            roll_out(harness, services);
            harness.stop_externally("shop-worker-1");
            harness.exit_immediately("web", 1);
            harness.exit_container("shop-web-1", 1);
            harness.advance(120_000);
        }),
    ];
    for (name, case) in cases {
        let mut harness = with_two_versions();
        case(&mut harness);
        assert_eq!(marked(&harness), [0; 0], "{name}");
    }
}

#[test]
fn the_mark_goes_to_the_version_that_changed_the_service() {
    let mut harness = with_two_versions();
    roll_out(&mut harness, services("two", "two"));
    crash_three_times(&mut harness, "shop-web-1", 1);
    assert_eq!(marked(&harness), [2]);

    roll_out(&mut harness, services("three", "two"));
    harness.roll_back(Some("web"), None).unwrap();
    harness.advance(60_000);
    assert_eq!([harness.images("web"), harness.images("worker")], [["one"], ["two"]]);
}

#[test]
fn the_offered_rollback_skips_a_version_that_has_failed() {
    let mut harness = Harness::new();
    roll_out(&mut harness, services("one", "one"));
    harness.refuse_image("broken");
    harness.up(services("broken", "one"));
    harness.advance(120_000);
    roll_out(&mut harness, services("three", "one"));
    crash_three_times(&mut harness, "shop-web-1", 1);
    let web = ServiceKey { project: shop(), service: "web".parse().unwrap() };
    let view = harness.view();
    let crashing = view.crashing_version(&web).unwrap();
    assert_eq!((crashing.key.version, crashing.working.unwrap().version), (3, 1));
}

#[test]
fn a_rollback_skips_a_marked_version_unless_it_is_named() {
    let mut harness = with_two_versions();
    crash_three_times(&mut harness, "shop-web-1", 1);
    roll_out(&mut harness, services("three", "one"));
    for (version, image) in [(None, "one"), (Some(2), "two")] {
        harness.roll_back(None, version).unwrap();
        harness.advance(60_000);
        assert_eq!(harness.images("web"), [image]);
    }
}

#[test]
fn a_rollback_does_not_replace_a_marked_version_with_one_that_was_rolled_back() {
    let mut harness = with_two_versions();
    harness.roll_back(None, None).unwrap();
    harness.advance(20_000);
    crash_three_times(&mut harness, "shop-web-1", 1);
    assert_eq!(marked(&harness), [3]);
    roll_out(&mut harness, services("one", "two"));
    harness.roll_back(None, None).unwrap();
    harness.advance(60_000);
    assert_eq!(harness.running_images(), ["one", "one"]);
}

#[test]
fn failed_automatic_rollouts_return_to_the_version_before_a_marked_one() {
    let mut harness = with_two_versions();
    crash_three_times(&mut harness, "shop-web-1", 1);
    // They would push the first version out of the history.
    for number in 3..15 {
        let image = format!("broken:{number}");
        harness.refuse_image(&image);
        let view = harness.view();
        let deployed = harness.deploy(services(&image, "one"), |request| {
            AutomaticRollout::mark(&view, &shop(), image.clone(), &mut request.model);
        });
        deployed.unwrap();
    }
    harness.advance(120_000);
    let (version, reason) = harness.view().failing_rollout(&shop()).unwrap();
    let failure = SourceRequest::FailRollout(version, reason);
    harness.request(Request::Source(shop(), Box::new(failure))).unwrap();
    harness.advance(60_000);
    assert_eq!(harness.view().failed_rollout(&shop()).unwrap().returned_to, Some(1));
    assert_eq!(harness.images("web"), ["one"]);
}

#[test]
fn a_migration_runs_for_the_newest_version_and_a_replica_for_the_first() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    for worker in ["one", "two"] {
        let mut services = services("one", worker);
        services["migrate"] = json!({"image": "one"});
        services["web"]["depends_on"] =
            json!({"migrate": {"condition": "service_completed_successfully", "required": true}});
        roll_out(&mut harness, services);
    }
    let view = harness.view();
    let [migrate, web] = ["shop-migrate-1", "shop-web-1"].map(|name| harness.record(name));
    assert!(view.is_migration(&migrate) && !view.is_migration(&web));
    assert_eq!(view.version_of_migration(&migrate).unwrap().0.version, 2);
    assert_eq!(view.version_of_replica(&web).unwrap().0.version, 1);
}
