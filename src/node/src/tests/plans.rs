//! The reasons that plans give for replacing containers.

use fizz_model::ImageId;
use serde_json::{Value, json};

use super::harness::{Harness, sealed};
use crate::{
    DeployRequest, DeploymentPlan, PlannedAction, PlannedService, ReplaceReason, Response,
    pin_secret_versions,
};

fn image(digit: char) -> ImageId {
    ImageId(format!("sha256:{}", digit.to_string().repeat(64)).into())
}

fn planned(plan: &DeploymentPlan, service: &str) -> PlannedService {
    plan.services.iter().find(|planned| planned.service.as_str() == service).unwrap().clone()
}

/// Deploys services with a build of `web`, and returns the plan of `web`.
fn up(harness: &mut Harness, services: &Value, digit: char) -> PlannedService {
    let images = [("web".parse().unwrap(), image(digit))].into();
    planned(&harness.deploy(services.clone(), |request| request.images = images).unwrap(), "web")
}

/// Deploys `web` with an image, a config, a secret and a job. `change` can change the request.
fn up_with_files(harness: &mut Harness, change: impl FnOnce(&mut DeployRequest)) -> DeploymentPlan {
    let services = json!({
        "web": {
            "image": "web", "x-fizz": {"pre_deploy": {"service": "migrate"}},
            "configs": [{"source": "conf", "target": "/app.conf"}],
            "secrets": [{"source": "token", "target": "/run/secrets/token"}],
        },
        "migrate": {"image": "migrate", "x-fizz": {"job": {}}},
    });
    let state = harness.view().base.state;
    harness.exit_immediately("migrate", 0);
    let plan = harness.deploy(services, |request| {
        request.model["configs"] = json!({"conf": {"name": "shop_conf", "content": "old"}});
        request.model["secrets"] = json!({"token": {"name": "shop_token", "file": "/token"}});
        request.secrets.insert("token".into(), sealed("old"));
        request.images.insert("web".parse().unwrap(), image('a'));
        change(request);
        pin_secret_versions(&state, &"shop".parse().unwrap(), &mut request.model, &request.secrets);
    });
    harness.advance(20_000);
    plan.unwrap()
}

/// The reasons of a service in short form.
fn reasons(plan: &DeploymentPlan, service: &str) -> Vec<String> {
    planned(plan, service).reasons().into_iter().map(describe_reason).collect()
}

fn describe_reason(reason: ReplaceReason) -> String {
    match reason {
        ReplaceReason::Image { .. } => "image".to_owned(),
        ReplaceReason::Config(mount) | ReplaceReason::Secret(mount) => mount.target,
        ReplaceReason::Dependent(service) => service.to_string(),
        other @ (ReplaceReason::Definition
        | ReplaceReason::Network
        | ReplaceReason::Forced
        | ReplaceReason::Outdated) => format!("{other:?}"),
    }
}

type Edit = fn(&mut DeployRequest);

const EDITS: [(&str, Edit); 4] = [
    ("Definition", |request| request.model["services"]["web"]["user"] = json!("1")),
    ("image", |request| {
        for pinned in request.images.values_mut() {
            *pinned = image('b');
        }
    }),
    ("/app.conf", |request| request.model["configs"]["conf"]["content"] = json!("new")),
    ("/run/secrets/token", |request| request.secrets = [("token".into(), sealed("new"))].into()),
];

#[test]
fn deployments_and_rollbacks_give_exactly_the_reasons_of_any_set_of_changes() {
    for set in 0..1_u32 << EDITS.len() {
        let edits = EDITS.iter().enumerate().filter(|(index, _)| set >> index & 1 == 1);
        let (expected, edits): (Vec<&str>, Vec<Edit>) = edits.map(|(_, edit)| *edit).unzip();
        let mut harness = Harness::new();
        up_with_files(&mut harness, |_| ());
        let plan = up_with_files(&mut harness, |request| {
            for edit in &edits {
                edit(request);
            }
        });
        assert_eq!(reasons(&plan, "web"), expected);
        let job_runs = !expected.is_empty();
        assert_eq!(reasons(&plan, "migrate"), Vec::from_iter(job_runs.then_some("web")));
        if set != 0 {
            let Ok(Response::Planned(plan)) = harness.roll_back(None, None) else {
                panic!("{set}")
            };
            assert_eq!(reasons(&plan, "web"), expected);
        }
    }
}

#[test]
fn containers_that_are_forced_or_were_kept_have_a_reason() {
    let mut harness = Harness::new();
    up_with_files(&mut harness, |_| ());
    let forced = up_with_files(&mut harness, |request| request.force_recreate = Some(1));
    assert_eq!(reasons(&forced, "web"), ["Forced"]);
    let change_user = EDITS[0].1;
    up_with_files(&mut harness, |request| {
        change_user(request);
        request.no_recreate = true;
    });
    assert_eq!(reasons(&up_with_files(&mut harness, change_user), "web"), ["Outdated"]);
}

#[test]
fn a_plan_says_that_its_image_was_rolled_back() {
    for failure_action in ["pause", "rollback"] {
        let services = json!({"web": {"image": "web", "deploy": {"update_config": {"failure_action": failure_action}}}});
        let mut harness = Harness::new();
        up(&mut harness, &services, 'a');
        harness.advance(20_000);
        assert_eq!(up(&mut harness, &services, 'b').rolled_back, None);
        harness.exit_container("shop-web-1", 1);
        if failure_action == "pause" {
            harness.roll_back(None, None).unwrap();
        }
        harness.advance(20_000);
        let again = up(&mut harness, &services, 'b');
        assert_eq!(
            again.reasons(),
            [ReplaceReason::Image { before: image('a'), after: image('b') }]
        );
        let rolled_back = again.rolled_back.unwrap();
        assert_eq!(rolled_back.version, 2);
        assert_eq!(rolled_back.failure.is_some(), failure_action == "rollback");
        assert_eq!(up(&mut harness, &services, 'c').rolled_back, None);
    }
}

#[test]
fn the_image_of_an_earlier_scheduled_run_is_no_change() {
    let services = json!({"web": {"image": "web", "x-fizz": {"cron": {"schedule": "* * * * *"}}}});
    let mut harness = Harness::new();
    harness.exit_immediately("web", 0);
    up(&mut harness, &services, 'a');
    assert_eq!(up(&mut harness, &services, 'b').action, PlannedAction::Replace);
    harness.advance(90_000);
    assert_ne!(harness.created_count(), 0);
    assert_eq!(up(&mut harness, &services, 'c').action, PlannedAction::Replace);
    assert_eq!(up(&mut harness, &services, 'c').action, PlannedAction::Keep);
}

#[test]
fn the_image_of_a_one_off_container_is_no_change() {
    let services = json!({"web": {"image": "web"}});
    let mut harness = Harness::new();
    up(&mut harness, &services, 'a');
    harness.run_one_off("web", false);
    up(&mut harness, &services, 'b');
    harness.advance(20_000);
    assert_eq!(up(&mut harness, &services, 'b').action, PlannedAction::Keep);
}
