//! The warning about a group that is scaled down so far that no majority of its members remains.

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
