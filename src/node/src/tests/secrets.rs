//! The values that containers get for their secrets, after changes, rollbacks and rotations.

use fizz_cluster::state::{MountedSecret, SecretPath};
use fizz_model::SecretScope;
use serde_json::{Value, json};

use super::harness::{Harness, sealed};
use crate::{
    DeployRequest, Refusal, Request, Response, RolloutVerb, RotateSecretRequest, ServiceVerb,
    deployments_for_rotation, pin_secret_versions,
};

fn web(image: &str) -> Value {
    let secrets = json!([{"source": "password", "target": "/run/secrets/password"}]);
    json!({"web": {"image": image, "secrets": secrets}})
}

/// Deploys services with the secret `password`, in the same way as the API.
fn deploy(
    harness: &mut Harness,
    services: Value,
    secret: Value,
    change: impl FnOnce(&mut DeployRequest),
) -> Result<(), Refusal> {
    let state = harness.view().base.state;
    let result = harness.deploy(services, |request| {
        request.model["secrets"] = json!({"password": secret});
        change(request);
        let project = "shop".parse().unwrap();
        pin_secret_versions(&state, &project, &mut request.model, &request.secrets);
    });
    result.map(drop)
}

/// Deploys services with a secret of the project that has this value.
fn up(harness: &mut Harness, services: Value, value: &str) {
    let secret = json!({"name": "shop_password", "file": "/password"});
    deploy(harness, services, secret, |request| {
        request.secrets.insert("password".to_owned(), sealed(value));
    })
    .unwrap();
}

/// Deploys `web` with the external secret `db`.
fn up_with_external_secret(harness: &mut Harness) -> Result<(), Refusal> {
    deploy(harness, web("web"), json!({"name": "db", "external": true}), |_| ())
}

fn secret_path(scope: &str) -> SecretPath {
    SecretPath::External(scope.parse().unwrap(), "db".parse().unwrap())
}

fn create_secret(harness: &mut Harness, scope: &str, value: &str) {
    harness.request(Request::PutSecret(secret_path(scope), Some(sealed(value)))).unwrap();
}

fn rotate_secret(harness: &mut Harness, value: &str, dry_run: bool) -> Result<Response, Refusal> {
    let sealed = sealed(value);
    let state = harness.view().base.state;
    let name = "db".parse().unwrap();
    let deployments =
        deployments_for_rotation(&state, &SecretScope::Cluster, &name, sealed.version())?;
    let secret = secret_path("*");
    let request = RotateSecretRequest { secret, sealed, deployments, dry_run };
    harness.request(Request::RotateSecret(Box::new(request)))
}

fn past_version_count(harness: &Harness) -> usize {
    let state = harness.view().base.state;
    let past_versions =
        state.secrets().iter().filter(|(path, _)| matches!(path, SecretPath::PastVersion(..)));
    past_versions.count()
}

#[test]
fn a_rollback_restores_the_earlier_value_of_a_secret() {
    let mut harness = Harness::new();
    up(&mut harness, web("web"), "one");
    up(&mut harness, web("web"), "two");
    assert_eq!(harness.secrets("shop-web-1"), ["two"]);
    harness.roll_back(None, None).unwrap();
    assert_eq!(harness.secrets("shop-web-1"), ["one"]);
    harness.roll_back(None, Some(2)).unwrap();
    assert_eq!(harness.secrets("shop-web-1"), ["two"]);
}

#[test]
fn a_container_that_restarts_before_its_update_keeps_the_old_value() {
    let mut harness = Harness::new();
    let mut services = web("web");
    services["web"]["scale"] = 2.into();
    services["web"]["restart"] = "always".into();
    services["web"]["x-fizz"] = json!({"update": {"canary": 1}});
    up(&mut harness, services.clone(), "one");
    up(&mut harness, services, "two");
    assert_eq!(harness.secrets("shop-web-1"), ["two"], "it is the canary");
    let starts = harness.start_count("shop-web-2");
    harness.exit_container("shop-web-2", 1);
    harness.advance(60_000);
    assert_eq!(harness.start_count("shop-web-2"), starts + 1);
    assert_eq!(harness.secrets("shop-web-2"), ["one"]);
}

#[test]
fn values_without_a_kept_version_are_dropped_and_all_are_removed_with_the_project() {
    let mut harness = Harness::new();
    for number in 0..15 {
        up(&mut harness, web("web"), &format!("v{number}"));
    }
    assert_eq!(
        past_version_count(&harness),
        9,
        "ten versions are kept, and one has the current value"
    );
    harness.down();
    harness.advance(2_000);
    assert_eq!(harness.view().state.secrets().iter().count(), 0);
}

#[test]
fn an_external_secret_must_exist_and_be_available_to_the_service() {
    let mut harness = Harness::new();
    let refusal = |harness: &mut Harness| up_with_external_secret(harness).unwrap_err().to_string();
    assert_eq!(
        refusal(&mut harness),
        "secrets.password: secret `db` not found; create it with `fizz secret create db < FILE`"
    );
    create_secret(&mut harness, "shop/api", "one");
    let error = refusal(&mut harness);
    assert!(
        error.starts_with("services.web.secrets: the secret `db` is restricted to shop/api"),
        "{error}"
    );
    harness.request(Request::PutSecret(secret_path("shop/api"), None)).unwrap();
    create_secret(&mut harness, "blog", "one");
    assert!(refusal(&mut harness).starts_with("secrets.password: secret `db` not found"));
    create_secret(&mut harness, "shop", "two");
    up_with_external_secret(&mut harness).unwrap();
    assert_eq!(harness.secrets("shop-web-1"), ["two"]);
}

#[test]
fn a_value_in_the_request_does_not_replace_an_external_secret() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    let external = json!({"name": "db", "external": true});
    deploy(&mut harness, web("web"), external, |request| {
        request.secrets.insert("password".to_owned(), sealed("two"));
    })
    .unwrap();
    assert_eq!(harness.secrets("shop-web-1"), ["one"]);
}

#[test]
fn a_rotation_replaces_the_containers_with_the_secret_and_can_be_rolled_back() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    up_with_external_secret(&mut harness).unwrap();
    let before = harness.runtime_ids();
    let Response::SecretRotated(plans) = rotate_secret(&mut harness, "two", true).unwrap() else {
        panic!("no plans")
    };
    assert_eq!((plans.len(), plans[0].0.as_str(), plans[0].1.services.len()), (1, "shop", 1));
    assert_eq!(harness.runtime_ids(), before, "a plan changes nothing");

    rotate_secret(&mut harness, "two", false).unwrap();
    assert_eq!(harness.secrets("shop-web-1"), ["two"]);
    let rotated = harness.runtime_ids();
    assert_ne!(rotated, before);
    up_with_external_secret(&mut harness).unwrap();
    assert_eq!(harness.runtime_ids(), rotated, "the file has not changed");

    harness.roll_back(None, Some(1)).unwrap();
    assert_eq!(harness.secrets("shop-web-1"), ["one"]);
}

#[test]
fn an_aborted_rotation_restores_the_old_value() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    up_with_external_secret(&mut harness).unwrap();
    harness.set_healthy("web", false);
    rotate_secret(&mut harness, "two", false).unwrap();
    harness.control_rollout(RolloutVerb::Abort);
    harness.set_healthy("web", true);
    harness.advance(60_000);
    assert_eq!(harness.secrets("shop-web-1"), ["one"]);
    rotate_secret(&mut harness, "three", false).unwrap();
    assert_eq!(harness.secrets("shop-web-1"), ["three"]);
}

#[test]
fn a_rotation_starts_no_stopped_service_and_keeps_the_number_of_replicas() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    up_with_external_secret(&mut harness).unwrap();
    let scale = ServiceVerb::Scale([("web".parse().unwrap(), 3)].into());
    harness.apply_verb(&["web"], scale);
    rotate_secret(&mut harness, "two", false).unwrap();
    harness.advance(60_000);
    assert_eq!(harness.running().len(), 3);
    harness.apply_verb(&["web"], ServiceVerb::Stop(None));
    rotate_secret(&mut harness, "three", false).unwrap();
    harness.advance(60_000);
    assert!(harness.running().is_empty());
    harness.apply_verb(&["web"], ServiceVerb::Start);
    harness.advance(60_000);
    assert_eq!(harness.secrets("shop-web-3"), ["three"]);
}

#[test]
fn a_secret_in_use_cannot_be_removed_and_an_unused_one_is_removed_with_its_history() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    up_with_external_secret(&mut harness).unwrap();
    rotate_secret(&mut harness, "two", false).unwrap();
    let refused =
        harness.request(Request::PutSecret(secret_path("*"), None)).unwrap_err().to_string();
    assert!(refused.contains("is used by web of `shop`"), "{refused}");
    harness.up(json!({"web": {"image": "web"}}));
    harness.advance(60_000);
    assert_eq!(past_version_count(&harness), 1);
    harness.request(Request::PutSecret(secret_path("*"), None)).unwrap();
    assert_eq!(harness.view().state.secrets().iter().count(), 0);
}

#[test]
fn a_secret_cannot_be_removed_while_replicas_of_the_previous_template_mount_it() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    up_with_external_secret(&mut harness).unwrap();
    harness.set_healthy("web", false);
    harness.up(json!({"web": {"image": "web"}}));
    let refused =
        harness.request(Request::PutSecret(secret_path("*"), None)).unwrap_err().to_string();
    assert!(refused.contains("is used by web of `shop`"), "{refused}");
}

fn up_with_config(harness: &mut Harness, content: &str) {
    let mut services = web("web");
    services["web"]["configs"] = json!([{"source": "site", "target": "/site"}]);
    let configs = json!({"site": {"name": "shop_site", "content": content}});
    let external = json!({"name": "db", "external": true});
    deploy(harness, services, external, |request| request.model["configs"] = configs).unwrap();
}

#[test]
fn a_rotation_does_not_deploy_what_was_rolled_back() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    up_with_config(&mut harness, "good");
    harness.set_healthy("web", false);
    up_with_config(&mut harness, "bad");
    harness.control_rollout(RolloutVerb::Abort);
    harness.set_healthy("web", true);
    harness.advance(60_000);
    let refused = rotate_secret(&mut harness, "two", false).unwrap_err().to_string();
    assert!(refused.contains("shop/web runs with a different `configs.site`"), "{refused}");

    up_with_config(&mut harness, "good");
    rotate_secret(&mut harness, "two", false).unwrap();
    assert_eq!(harness.secrets("shop-web-1"), ["two"]);
}

#[test]
fn a_rollback_to_a_version_whose_secret_was_removed_is_refused() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    up_with_external_secret(&mut harness).unwrap();
    harness.up(json!({"web": {"image": "web"}}));
    harness.advance(60_000);
    harness.request(Request::PutSecret(secret_path("*"), None)).unwrap();
    let refusal = |harness: &mut Harness| harness.roll_back(None, None).unwrap_err().to_string();
    assert!(refusal(&mut harness).contains("secret `db` no longer exists"));
    create_secret(&mut harness, "*", "two");
    assert!(refusal(&mut harness).contains("had in this version of shop/web is no longer stored"));
}

#[test]
fn earlier_values_of_an_external_secret_are_removed_with_the_last_project_that_had_them() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    up_with_external_secret(&mut harness).unwrap();
    rotate_secret(&mut harness, "two", false).unwrap();
    harness.down();
    harness.advance(2_000);
    assert_eq!(past_version_count(&harness), 0);
}

#[test]
fn the_password_of_backups_is_not_rotated() {
    let mut harness = Harness::new();
    create_secret(&mut harness, "*", "one");
    let mount = json!({"type": "volume", "source": "data", "target": "/data"});
    let backup = json!({"to": "/backups", "secrets": {"password": "password"}});
    let volumes = json!({"data": {"name": "shop_data", "x-fizz": {"backup": backup}}});
    let services = json!({"web": {"image": "web", "volumes": [mount]}});
    let external = json!({"name": "db", "external": true});
    deploy(&mut harness, services, external, |request| request.model["volumes"] = volumes).unwrap();
    let refused = rotate_secret(&mut harness, "two", true).unwrap_err().to_string();
    assert!(refused.contains("is the password for the backups of `shop_data`"), "{refused}");
}

#[test]
fn a_past_version_belongs_to_its_secret() {
    let project = MountedSecret::Project("shop".parse().unwrap(), "db".to_owned());
    let named = MountedSecret::External(SecretScope::Cluster, "db".parse().unwrap());
    let past_version =
        |secret: &MountedSecret| SecretPath::PastVersion(secret.clone(), sealed("one").version());
    assert_eq!(past_version(&project).mounted_secret(), Some(project.clone()));
    assert_eq!(past_version(&project).project(), project.current_path().project());
    assert_eq!(
        (past_version(&named).project(), past_version(&named).mounted_secret()),
        (None, Some(named))
    );
}

#[test]
fn a_rotation_does_not_run_the_old_migration_again() {
    let mut harness = Harness::new();
    harness.exit_immediately("migrate", 0);
    create_secret(&mut harness, "*", "one");
    let secrets = &web("web")["web"]["secrets"];
    let check = json!({"test": ["CMD", "ok"], "interval": "1s"});
    let services = json!({
        "db": {"image": "db", "secrets": secrets, "healthcheck": check},
        "migrate": {"image": "migrate", "secrets": secrets,
            "depends_on": {"db": {"condition": "service_healthy", "required": true}}},
    });
    deploy(&mut harness, services, json!({"name": "db", "external": true}), |_| ()).unwrap();
    harness.advance(10_000);
    harness.clear_log();
    rotate_secret(&mut harness, "two", false).unwrap();
    harness.advance(10_000);
    let mut starts = harness.log();
    starts.retain(|line| line.starts_with("start"));
    assert_eq!(starts, ["start shop-db-1"]);

    harness.apply_verb(&["migrate"], ServiceVerb::Start);
    harness.advance(10_000);
    assert_eq!(harness.secrets("shop-migrate-1"), ["two"]);
}

#[test]
fn what_has_ended_gets_a_rotated_secret_with_its_next_run() {
    let restarts_with_web =
        json!({"web": {"condition": "service_started", "required": true, "restart": true}});
    for (key, value, status) in [
        ("restart", json!("no"), 0),
        ("restart", json!("no"), 1),
        ("x-fizz", json!({"job": {}}), 0),
        ("x-fizz", json!({"job": {}}), 1),
        ("depends_on", restarts_with_web, 0),
    ] {
        let mut harness = Harness::new();
        create_secret(&mut harness, "*", "one");
        let mut services = web("web");
        services["seed"] = services["web"].clone();
        services["seed"][key] = value;
        harness.exit_immediately("seed", status);
        deploy(&mut harness, services, json!({"name": "db", "external": true}), |_| ()).unwrap();
        harness.advance(60_000);
        harness.keep_running("seed");

        for value in ["one", "two", "three"] {
            rotate_secret(&mut harness, value, false).unwrap();
            harness.advance(60_000);
            assert_eq!(harness.running(), ["shop-web-1"], "{key} {status} {value}");
            assert_eq!(harness.secrets("shop-web-1"), [value]);
        }

        harness.apply_verb(&["seed"], ServiceVerb::Restart { grace: None, no_deps: true });
        harness.advance(1_000);
        assert_eq!(harness.running(), ["shop-seed-1", "shop-web-1"], "{key} {status}");
        assert_eq!(harness.secrets("shop-seed-1"), ["three"]);
    }
}
