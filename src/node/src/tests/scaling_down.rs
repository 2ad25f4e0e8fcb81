//! Scaling a group down: the hooks of its members, and the warning if no majority of them remains.

use fizz_model::ServiceKey;
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{DeploymentPlan, Request, Response};

fn member(replicas: u32) -> Value {
    json!({"image": "db", "deploy": {"replicas": replicas}, "x-fizz": {"group": "db"}})
}

fn deployed(services: Value) -> Harness {
    let mut harness = Harness::new();
    harness.up(services);
    harness.advance(20_000);
    harness
}

fn warning(plan: &DeploymentPlan) -> Option<String> {
    let found = plan.warnings.iter().find(|it| it.message.contains("may stop accepting writes"));
    found.map(|it| it.message.clone())
}

fn warning_of_scale(harness: &mut Harness, service: &str, replicas: u32) -> Option<String> {
    let key = ServiceKey { project: "shop".parse().unwrap(), service: service.parse().unwrap() };
    let Ok(Response::Planned(plan)) = harness.request(Request::PlanScale(key, replicas)) else {
        panic!("there is no plan");
    };
    warning(&plan)
}

fn warning_of_up(harness: &mut Harness, services: Value, remove_orphans: bool) -> Option<String> {
    let plan = harness.deploy(services, |request| {
        request.dry_run = true;
        request.remove_orphans = remove_orphans;
    });
    warning(&plan.unwrap())
}

#[test]
fn scale_and_up_warn_if_some_members_remain_but_no_majority() {
    let cases = [(1, vec![]), (2, vec![1]), (3, vec![1]), (4, vec![1, 2]), (5, vec![1, 2])];
    for (members, warned) in cases {
        let mut harness = deployed(json!({"db": member(members)}));
        for replicas in 0..=members + 1 {
            let of_scale = warning_of_scale(&mut harness, "db", replicas);
            let of_up = warning_of_up(&mut harness, json!({"db": member(replicas)}), false);
            assert_eq!(of_scale.is_some(), warned.contains(&replicas), "{members} to {replicas}");
            assert_eq!(of_up, of_scale);
        }
    }
}

#[test]
fn the_services_of_a_group_count_together() {
    let mut harness = deployed(json!({"one": member(1), "two": member(2)}));
    assert_eq!(warning_of_scale(&mut harness, "two", 1), None);
    let message = warning_of_scale(&mut harness, "two", 0).unwrap();
    assert!(message.starts_with("the group db keeps only 1 of its 3 members"), "{message}");
    assert!(message.contains("keep at least 2"), "{message}");

    let without_two = json!({"one": member(1)});
    assert_eq!(warning_of_up(&mut harness, without_two.clone(), false), None);
    assert_eq!(warning_of_up(&mut harness, without_two, true), Some(message));
}

#[test]
fn a_service_without_a_group_is_scaled_down_without_a_warning() {
    let mut harness = deployed(json!({"web": {"image": "web", "deploy": {"replicas": 3}}}));
    assert_eq!(warning_of_scale(&mut harness, "web", 1), None);
}

/// A group whose environment and hook have its size.
fn sized_group(replicas: u32) -> Value {
    let mut db = member(replicas);
    db["environment"] = json!({"MEMBERS": replicas.to_string()});
    db["pre_stop"] = json!([{"command": ["leave", replicas.to_string()]}]);
    json!({"db": db})
}

fn hooks_of_update(old: Value, new: Value) -> Vec<String> {
    let mut harness = deployed(old);
    harness.up(new);
    harness.advance(60_000);
    assert!(harness.is_ready("db"));
    harness.log().into_iter().filter(|line| line.starts_with("hook")).collect()
}

#[test]
fn removed_and_replaced_members_run_the_new_pre_stop_hook() {
    assert_eq!(hooks_of_update(sized_group(3), sized_group(1)), ["hook leave 1"; 3]);
    assert_eq!(hooks_of_update(sized_group(1), sized_group(3)), ["hook leave 3"; 3]);
}

#[test]
fn a_member_keeps_its_hook_if_the_new_one_comes_with_another_image() {
    let mut new = sized_group(1);
    new["db"]["image"] = json!("db:2");
    assert_eq!(hooks_of_update(sized_group(3), new), ["hook leave 3"; 3]);
}

#[test]
fn a_growing_group_adds_members_of_the_previous_version_and_then_updates_all() {
    let mut harness = deployed(sized_group(1));
    harness.clear_log();
    harness.up(sized_group(3));
    assert!(harness.identity("shop-db-3").contains("MEMBERS=1"));
    harness.advance(60_000);
    let log = harness.log();
    let started: Vec<&str> =
        log.iter().filter_map(|line| line.strip_prefix("start shop-")).collect();
    assert_eq!(started, ["db-2", "db-3", "db-1", "db-2", "db-3"]);
    assert!(harness.identity("shop-db-3").contains("MEMBERS=3"));
}
