//! The rights `build` and `data` of tokens and logins, and the actions that the API lists for them.

use fizz_model::LoginCode;
use serde_json::{Value, json};

use crate::{
    access::{create_grant, create_token, send_with_token},
    harness::Harness,
};

fn grant(allow: &[&str]) -> Value {
    json!({"name": allow.join("-"), "role": "deploy", "allow": allow, "ttl_ms": 60_000})
}

fn services_with(path: &str) -> Value {
    json!({"web": {"image": "web", "volumes": [{"type": "bind", "source": path, "target": "/data"}]}})
}

#[tokio::test]
async fn a_request_for_rights_that_have_no_effect_is_refused() {
    let harness = Harness::new();
    for (key, value) in [
        ("allow", json!(["root"])),
        ("role", json!("read")),
        ("trusted", json!(true)),
        ("alow", json!([])),
    ] {
        let mut body = grant(&["data"]);
        body[key] = value;
        assert!(harness.post("/v1/grants", body).await.status.is_client_error(), "{key}");
    }
}

#[tokio::test]
async fn a_login_has_only_the_rights_that_its_approver_has_and_names() {
    let harness = Harness::new();
    let console = json!({"host": "console.shop.test", "max_role": "deploy"});
    let admin = create_token(&harness, "admin", &[]).await;
    assert_eq!(send_with_token(&harness, &admin, "put", "/v1/console", console).await.status, 200);
    let token = create_grant(&harness, grant(&["data"])).await;
    for (allow, status, granted) in [
        (json!(["build"]), 403, Value::Null),
        (json!([]), 201, Value::Null),
        (json!(["data"]), 201, json!(["data"])),
    ] {
        let secret = format!("fizz-login-{allow}");
        let code = LoginCode::of_secret(&secret).unwrap().to_string();
        let login = json!({"code": code, "role": "deploy", "allow": allow, "ttl_ms": 60_000});
        let approval = send_with_token(&harness, &token, "post", "/v1/console/logins", login).await;
        assert_eq!(approval.status, status, "{:?}", approval.body);
        let access = send_with_token(&harness, &secret, "get", "/v1/access", Value::Null).await;
        assert_eq!(access.json()["allow"], granted);
    }
}

#[tokio::test]
async fn the_listed_actions_follow_the_role_and_the_rights() {
    let harness = Harness::new();
    harness.deploy("shop", services_with("/srv/fizz/shop/data")).await;
    let all = ["operate", "sync", "edit_source", "roll_back", "exec"];
    for (token, allowed) in [
        (create_token(&harness, "read", &[]).await, 0),
        (create_token(&harness, "deploy", &[]).await, 3),
        (create_grant(&harness, grant(&["build"])).await, 3),
        (create_grant(&harness, grant(&["data"])).await, 5),
    ] {
        let access = send_with_token(&harness, &token, "get", "/v1/access/shop", Value::Null).await;
        assert_eq!(access.json()["allowed"], json!(all[..allowed]));
        assert_eq!(access.json()["denied"].as_object().unwrap().len(), all.len() - allowed);
    }
}

#[tokio::test]
async fn the_right_data_covers_neither_a_chosen_folder_nor_another_projects_path() {
    let harness = Harness::new();
    harness.deploy("blog", services_with("/srv/fizz/shop/shared")).await;
    let token = create_grant(&harness, grant(&["data"])).await;
    for (path, is_allowed) in
        [("/opt/data", false), ("/srv/fizz/shop/shared/a", false), ("/srv/fizz/shop/data", true)]
    {
        let model = json!({"name": "shop", "services": services_with(path)});
        let body = json!({"model": model, "working_dir": "/opt"});
        let response = send_with_token(&harness, &token, "post", "/v1/deployments", body).await;
        assert_eq!(response.status.is_success(), is_allowed, "{path}: {:?}", response.body);
        assert_eq!(response.status != 403, is_allowed, "{path}: {:?}", response.body);
    }
}

#[tokio::test]
async fn a_rollback_brings_back_no_path_that_only_a_trusted_client_has_mounted() {
    let harness = Harness::new();
    harness.deploy("shop", services_with("/srv/fizz/shop/data")).await;
    for image in ["web:2", "web:3"] {
        harness.deploy("shop", json!({"web": {"image": image}})).await;
    }
    let token = create_grant(&harness, grant(&["data"])).await;
    let path = "/v1/deployments/shop/rollback";
    let response = send_with_token(&harness, &token, "post", path, json!({"version": 1})).await;
    assert!(
        response.json().to_string().contains("only a trusted deployment"),
        "{:?}",
        response.body
    );
}
