//! Rolling updates: the replacement of containers by a new version.

use serde_json::{Value, json};

use super::harness::Harness;
use crate::ServiceVerb;

#[test]
fn the_new_container_is_created_before_the_old_one_stops() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    harness.clear_log();
    harness.up(json!({"web": {"image": "web:2"}}));
    assert_eq!(harness.log(), ["make shop-web-1", "stop 1", "remove 1", "start shop-web-1"]);
    assert_eq!(harness.running(), ["shop-web-1"]);
}

#[test]
fn a_revision_that_cannot_be_created_leaves_the_old_one_running() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web"}}));
    let before = harness.runtime_ids();
    harness.refuse_image("missing");
    harness.up(json!({"web": {"image": "missing"}}));
    assert_eq!(harness.runtime_ids(), before);
    assert!(harness.stuck_reason("web").contains("no such image"));
    harness.up(json!({"web": {"image": "web"}}));
    assert_eq!(harness.runtime_ids(), before);
    assert!(harness.is_ready("web"));
}

fn web_with_migration(version: &str) -> Value {
    json!({
        "migrate": {"image": format!("migrate:{version}")},
        "web": {"image": format!("web:{version}"), "depends_on": {
            "migrate": {"condition": "service_completed_successfully", "required": true}}},
    })
}

#[test]
fn the_old_revision_runs_until_the_dependencies_of_the_new_one_are_ready() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    harness.up(web_with_migration("1"));
    harness.exit_immediately("migrate", 5);
    harness.up(web_with_migration("2"));
    assert_eq!(
        (harness.running(), harness.images("web")),
        (vec!["shop-web-1".into()], vec!["web:1".into()])
    );
    harness.exit_immediately("migrate", 0);
    harness.up_again();
    assert_eq!(
        (harness.running(), harness.images("web")),
        (vec!["shop-web-1".into()], vec!["web:2".into()])
    );
}

#[test]
fn by_default_replicas_are_replaced_one_at_a_time() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "scale": 3}}));
    harness.set_healthy("web", false);
    let check = json!({"test": ["CMD", "ok"], "interval": "1s", "retries": 99});
    harness.up(json!({"web": {"image": "web:2", "scale": 3, "healthcheck": check}}));
    harness.advance(5_000);
    assert_eq!(harness.images("web"), ["web", "web", "web:2"]);
    harness.set_healthy("web", true);
    harness.advance(20_000);
    assert_eq!(harness.images("web"), ["web:2", "web:2", "web:2"]);
}

#[test]
fn a_service_without_replicas_starts_with_the_new_version() {
    let web = |image: &str, replicas: u32| json!({"web": {"image": image, "scale": replicas}});
    let scale = |replicas| ServiceVerb::Scale([("web".parse().unwrap(), replicas)].into());
    let remove_replicas: [fn(&mut Harness, ServiceVerb); 3] = [
        |harness, verb| harness.apply_verb(&["web"], verb),
        |harness, _| drop(harness.up(json!({"web": {"image": "web:1", "scale": 0}}))),
        // During a rollout from another version.
        |harness, verb| {
            harness.up(json!({"web": {"image": "web:2", "scale": 2}}));
            harness.apply_verb(&["web"], verb);
        },
    ];
    for (remove_replicas, verb) in remove_replicas.into_iter().zip([
        scale(0),
        scale(0),
        ServiceVerb::Remove { force: true, volumes: false },
    ]) {
        let mut harness = Harness::new();
        harness.up(web("web:1", 2));
        harness.advance(20_000);
        remove_replicas(&mut harness, verb);
        harness.advance(20_000);
        assert!(harness.running().is_empty());
        harness.clear_log();
        harness.up(web("web:2", 2));
        harness.advance(20_000);
        let starts = harness.log().into_iter().filter(|text| text.starts_with("start "));
        assert_eq!(starts.collect::<Vec<_>>(), ["start shop-web-1", "start shop-web-2"]);
        assert_eq!(harness.images("web"), ["web:2"; 2]);
    }
}

#[test]
fn added_replicas_that_cannot_get_the_old_version_do_not_block_the_update() {
    for break_image in [Harness::fail_pulls, Harness::refuse_image] {
        let mut harness = Harness::new();
        harness.up(json!({"web": {"image": "web", "restart": "always"}}));
        break_image(&mut harness, "web");
        harness.up(json!({"web": {"image": "web:2", "restart": "always", "scale": 3}}));
        for _ in 0..300 {
            assert!(!harness.running().is_empty(), "{:?}", harness.log());
            harness.advance(100);
        }
        assert_eq!(harness.images("web"), ["web:2", "web:2", "web:2"]);
        assert!(harness.is_ready("web"));
    }
}

#[test]
fn a_replica_that_cannot_get_the_old_version_does_not_become_another_canary() {
    let mut harness = Harness::new();
    harness.up(json!({"web": {"image": "web", "scale": 2}}));
    harness.fail_pulls("web");
    let canary = json!({"update": {"canary": 1}});
    harness.up(json!({"web": {"image": "web:2", "scale": 3, "x-fizz": canary}}));
    harness.advance(30_000);
    // The only canary waits, because stopping its old container would leave one of three replicas.
    assert_eq!(harness.images("web"), ["web", "web", "web:2"]);
    assert_eq!(harness.running(), ["shop-web-1", "shop-web-2"]);
}

#[test]
fn a_replacement_says_that_it_waits_for_its_predecessor_only_while_it_does() {
    for (order, expected) in [
        ("stop-first", vec!["stopping", "waiting for the old container, which has not ended yet"]),
        ("start-first", vec!["stopping"]),
    ] {
        let worker = |image: &str| {
            let deploy = json!({"update_config": {"order": order}});
            json!({"worker": {"image": image, "stop_grace_period": "10m", "deploy": deploy}})
        };
        let activities = |harness: &Harness| {
            let mut texts: Vec<String> =
                harness.view().activities.values().map(crate::Activity::describe).collect();
            texts.sort();
            texts
        };
        let mut harness = Harness::new();
        harness.up(worker("worker:1"));
        harness.advance(10_000);
        harness.hang_stops();
        harness.up(worker("worker:2"));
        harness.advance(20_000);
        assert_eq!(activities(&harness), expected);
        harness.finish_stops();
        harness.advance(20_000);
        assert!(activities(&harness).is_empty());
        assert_eq!(harness.images("worker"), ["worker:2"]);
    }
}
