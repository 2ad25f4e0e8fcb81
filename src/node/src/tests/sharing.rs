//! What deployments of volumes with and without `x-fizz.sharing` plan and refuse. The simulator tests the placement.

use fizz_model::ServiceKey;
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{DataEffect, DeploymentPlan, DownRequest, Refusal, Request, Response};

fn db(deploy: &Value) -> Value {
    let mounts = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    json!({"image": "db", "volumes": mounts, "deploy": deploy})
}

fn volume(sharing: &str) -> Value {
    let settings = if sharing.is_empty() { json!({}) } else { json!({"sharing": sharing}) };
    json!({"data": {"name": "shop_data", "x-fizz": settings}})
}

fn deploy(
    harness: &mut Harness,
    services: Value,
    volumes: Value,
) -> Result<DeploymentPlan, String> {
    let plan = harness.deploy(services, |request| request.model["volumes"] = volumes);
    plan.map_err(|refusal| {
        if let Refusal::Invalid(problems) = &refusal {
            problems.concat()
        } else {
            refusal.to_string()
        }
    })
}

fn up(harness: &mut Harness, replicas: u32, sharing: &str) -> Result<DeploymentPlan, String> {
    deploy(harness, json!({"db": db(&json!({"replicas": replicas}))}), volume(sharing))
}

/// Removes the project, and keeps its volumes.
fn down(harness: &mut Harness) {
    let project = "shop".parse().unwrap();
    let down = DownRequest { project, services: vec![], volumes: false, images: None, grace: None };
    harness.request(Request::Down(down)).unwrap();
    harness.advance(1_000);
}

fn lines(plan: &DeploymentPlan) -> Vec<(DataEffect, String)> {
    let lines = plan.data.iter().map(|it| (it.effect, format!("{}: {}", it.subject, it.message)));
    lines.collect()
}

fn plan_scale(harness: &mut Harness, replicas: u32) -> Vec<(DataEffect, String)> {
    let key = ServiceKey { project: "shop".parse().unwrap(), service: "db".parse().unwrap() };
    let Ok(Response::Planned(plan)) = harness.request(Request::PlanScale(key, replicas)) else {
        panic!("there is no plan");
    };
    lines(&plan)
}

#[test]
fn a_first_placement_names_the_choices_and_a_scale_names_the_second_writer() {
    let mut harness = Harness::new();
    let [(DataEffect::Sharing, line)] = &lines(&up(&mut harness, 2, "").unwrap())[..] else {
        panic!("the plan lacks its line");
    };
    for part in
        ["db-1 and db-2 will write to one directory", "`per_replica`", "`per_node`", "`shared`"]
    {
        assert!(line.contains(part), "{line}");
    }
    harness.fill_data();
    assert_eq!(lines(&up(&mut harness, 2, "").unwrap()), []);
    assert_eq!(plan_scale(&mut harness, 1), []);
    let scaled = plan_scale(&mut harness, 3);
    let [(DataEffect::SecondWriter, line)] = &scaled[..] else { panic!("{scaled:?}") };
    assert!(line.contains("db-3 will write to the same directory as db-1 and db-2"), "{line}");
    assert_eq!(lines(&up(&mut harness, 3, "").unwrap()), scaled);
}

#[test]
fn each_replica_gets_its_own_volume_and_keeps_it_while_it_is_scaled_away() {
    let mut harness = Harness::new();
    assert_eq!(lines(&up(&mut harness, 2, "per_replica").unwrap()), []);
    harness.fill_data();
    let state = harness.view().base.state;
    let names: Vec<&str> = state.all_data().map(|(key, _)| key.name.as_str()).collect();
    assert_eq!(names, ["shop_data-1", "shop_data-2"]);
    assert_eq!(lines(&up(&mut harness, 1, "per_replica").unwrap()), []);
    let new = (DataEffect::Sharing, "volume shop_data-3: new and empty, for db-3".to_owned());
    assert_eq!(plan_scale(&mut harness, 3), [new]);
    down(&mut harness);
    assert_eq!(lines(&up(&mut harness, 2, "per_replica").unwrap()), []);
}

#[test]
fn no_change_of_the_setting_starts_a_replica_empty_in_silence() {
    const SETTINGS: [&str; 4] = ["", "per_replica", "per_node", "shared"];
    let changes = SETTINGS.into_iter().flat_map(|before| SETTINGS.map(|after| (before, after)));
    for (before, after) in changes.filter(|(before, after)| before != after) {
        for is_down in [false, true] {
            let mut harness = Harness::new();
            up(&mut harness, 2, before).unwrap();
            harness.fill_data();
            if is_down {
                down(&mut harness);
            }
            let result = up(&mut harness, 2, after);
            let context = format!("from `{before}` to `{after}`, down: {is_down}: {result:?}");
            let has = |effect| result.iter().flat_map(lines).any(|(other, _)| other == effect);
            let is_announced = match (before, after) {
                ("per_replica", _) if is_down => {
                    has(DataEffect::LeftBehind) && has(DataEffect::StartsEmpty)
                }
                ("per_replica", _) | (_, "per_replica") => {
                    result.as_ref().is_err_and(|error| error.contains("would start empty"))
                }
                ("shared", "per_node") if is_down => result.is_ok(),
                (_, "per_node") => has(DataEffect::ProtectionReduced),
                (_, _) => result.is_ok(),
            };
            assert!(is_announced, "{context}");
        }
    }
}

#[test]
fn combinations_that_cannot_work_are_refused() {
    let replicated = db(&json!({"replicas": 2}));
    let global = db(&json!({"mode": "global"}));
    let mut initialized = replicated.clone();
    initialized["pre_start"] = json!([{"command": ["true"]}]);
    let with = |sharing: &str, pointer: [&str; 2], value: Value| {
        let mut volumes = volume(sharing);
        volumes[pointer[0]][pointer[1]] = value;
        volumes
    };
    let standby = json!({"sharing": "per_node", "standby": {"copies": 1}});
    let cases = [
        (json!({"db": replicated, "web": replicated}), volume("per_replica"), "both mount it"),
        (json!({"db": global}), volume("per_replica"), "no lasting numbers"),
        (json!({"db": initialized}), volume("per_replica"), "`pre_start`"),
        (json!({"db": global}), volume("shared"), "runs on every node"),
        (json!({"db": replicated}), volume("each"), "per_replica"),
        (
            json!({"db": replicated}),
            with("per_replica", ["data", "external"], json!(true)),
            "can't be external",
        ),
        (
            json!({"db": replicated}),
            with("per_replica", ["old", "name"], json!("shop_data-2")),
            "rename one",
        ),
        (
            json!({"db": replicated}),
            with("shared", ["data", "driver"], json!("ceph")),
            "only for local volumes",
        ),
        (
            json!({"db": replicated}),
            with("per_node", ["data", "x-fizz"], standby),
            "must be `shared`",
        ),
    ];
    for (services, volumes, expected) in cases {
        let error = deploy(&mut Harness::new(), services, volumes).unwrap_err();
        assert!(
            error.contains("volumes.data.x-fizz.sharing") && error.contains(expected),
            "{error}"
        );
    }
}
