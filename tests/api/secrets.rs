//! Secrets that users store in the cluster.

use serde_json::{Value, json};

use crate::{
    access::{create_token, send_with_token},
    harness::Harness,
};

fn model(project: &str) -> Value {
    json!({"name": project,
        "services": {"db": {"image": "db", "secrets": [{"source": "password"}]}, "web": {"image": "web"}},
        "secrets": {"password": {"name": "db_password", "external": true}},
        "networks": {"default": {"name": format!("{project}_default")}}})
}

async fn deploy(harness: &Harness, project: &str) {
    let deployed = harness.post("/v1/deployments", json!({"model": model(project)})).await;
    assert_eq!(deployed.status, 202, "{:?}", deployed.body);
}

#[tokio::test]
async fn a_secret_is_created_and_listed_with_its_users_and_its_value_is_never_returned() {
    let harness = Harness::new();
    let create = |body: Value| harness.post("/v1/secrets", body);
    let created = create(json!({"name": "db_password", "value": "hunter2"})).await;
    assert_eq!((created.status.as_u16(), &created.json()["scope"]), (201, &json!("*")));
    deploy(&harness, "shop").await;
    let listed = harness.get("/v1/secrets").await.json();
    assert_eq!(
        (&listed[0]["name"], &listed[0]["used_by"]),
        (&json!("db_password"), &json!(["shop/db"]))
    );
    assert_eq!(harness.get("/v1/secrets/db_password").await.json(), listed[0]);
    let deployment = harness.get("/v1/deployments/shop").await.json().to_string();
    assert!(!listed.to_string().contains("hunter2") && !deployment.contains("hunter2"));

    for (body, status, problem, reason) in [
        (
            json!({"name": "db_password", "value": "x"}),
            409,
            "conflict",
            "secret `db_password` already exists",
        ),
        (json!({"name": "db_password", "scope": "shop", "value": "x"}), 409, "conflict", "already"),
        (
            json!({"name": "a b", "value": "x"}),
            422,
            "invalid",
            "name: `a b` can't be a secret name",
        ),
        (json!({"name": "a", "scope": "a/b/c", "value": "x"}), 422, "invalid", "scope: "),
        (json!({"name": "a", "value": ""}), 422, "invalid", "value: must not be empty"),
    ] {
        let refused = create(body).await.expect_problem(status, problem);
        assert!(format!("{refused:?}").contains(reason), "{refused:?}");
    }
}

#[tokio::test]
async fn a_project_with_a_missing_secret_is_refused_before_anything_is_created() {
    let harness = Harness::new();
    let plan = json!({"model": model("shop"), "dry_run": true});
    let planned = harness.post("/v1/deployments", plan).await.json();
    assert_eq!(planned["errors"][0]["path"], json!(["secrets", "password"]), "{planned}");
    let refused = harness.post("/v1/deployments", json!({"model": model("shop")})).await;
    let problem = refused.expect_problem(409, "conflict");
    assert!(problem.detail.contains("secret `db_password` not found"), "{problem:?}");
    harness.get("/v1/deployments/shop").await.expect_problem(404, "not-found");
}

#[tokio::test]
async fn rotating_a_secret_replaces_only_services_that_mount_it() {
    let harness = Harness::new();
    harness.post("/v1/secrets", json!({"name": "db_password", "value": "one"})).await;
    deploy(&harness, "shop").await;
    deploy(&harness, "blog").await;
    let rotate = |body: Value| harness.post("/v1/secrets/db_password/rotate", body);
    let planned = rotate(json!({"value": "two", "dry_run": true})).await.json();
    let actions = |response: &Value| -> Vec<(Value, Value, Value)> {
        let plans = response["plans"].as_array().unwrap().iter();
        let services = plans.flat_map(|plan| {
            let services = plan["services"].as_array().unwrap().iter();
            services.map(|service| {
                (plan["project"].clone(), service["service"].clone(), service["action"].clone())
            })
        });
        services.collect()
    };
    let replaced = |project: &str| (json!(project), json!("db"), json!("replace"));
    assert_eq!(actions(&planned), [replaced("blog"), replaced("shop")]);
    assert_eq!(harness.get("/v1/deployments/shop").await.json()["version"], 1);
    let rotated = rotate(json!({"value": "two"})).await.json();
    assert_eq!(actions(&rotated), actions(&planned));
    assert_eq!(harness.get("/v1/deployments/shop").await.json()["version"], 2);
    let repeated = rotate(json!({"value": "two", "dry_run": true})).await.json();
    assert!(actions(&repeated).iter().all(|(_, _, action)| action == "keep"), "{repeated}");
}

#[tokio::test]
async fn a_secret_in_use_cant_be_removed_and_a_scope_distinguishes_equal_names() {
    let harness = Harness::new();
    for scope in ["shop", "blog"] {
        let body = json!({"name": "db_password", "scope": scope, "value": "one"});
        assert_eq!(harness.post("/v1/secrets", body).await.status, 201);
    }
    deploy(&harness, "shop").await;
    let remove =
        async |query: &str| harness.delete(&format!("/v1/secrets/db_password{query}")).await;
    remove("").await.expect_problem(409, "ambiguous");
    let refused = remove("?scope=shop").await.expect_problem(409, "conflict");
    assert!(refused.detail.contains("is used by db of `shop`"), "{refused:?}");
    assert_eq!(remove("?scope=blog").await.status, 204);
    remove("?scope=blog").await.expect_problem(404, "not-found");
}

#[tokio::test]
async fn a_deploy_token_manages_only_the_secrets_of_its_confined_projects() {
    let harness = Harness::new();
    let secret = |name: &str, scope: &str| json!({"name": name, "scope": scope, "value": "one"});
    for (name, scope) in [("for_all", "*"), ("of_blog", "blog")] {
        assert_eq!(harness.post("/v1/secrets", secret(name, scope)).await.status, 201);
    }
    let token = create_token(&harness, "deploy", &["shop"]).await;
    let send = async |method: &str, path: &str, body: Value| {
        send_with_token(&harness, &token, method, &format!("/v1/secrets{path}"), body).await
    };
    let rotate =
        async |name: &str| send("post", &format!("/{name}/rotate"), json!({"value": "two"})).await;
    assert_eq!(send("post", "", secret("db_password", "shop")).await.status, 201);
    deploy(&harness, "shop").await;
    assert_eq!(rotate("db_password").await.status, 200);
    let listed = send("get", "", Value::Null).await.json();
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["name"]), (1, &json!("db_password")));

    for scope in ["*", "blog", "blog/web"] {
        send("post", "", secret("other", scope)).await.expect_problem(403, "denied");
    }
    for name in ["for_all", "of_blog", "of_blob"] {
        let problem = rotate(name).await.expect_problem(404, "not-found");
        assert!(name != "of_blob" || !format!("{problem:?}").contains("of_blog"), "{problem:?}");
        send("delete", &format!("/{name}"), Value::Null).await.expect_problem(404, "not-found");
    }
    send("post", "/db_password/reveal", Value::Null).await.expect_problem(403, "denied");

    let mut privileged = model("shop");
    privileged["services"]["db"]["privileged"] = true.into();
    assert_eq!(harness.post("/v1/deployments", json!({"model": privileged})).await.status, 202);
    rotate("db_password").await.expect_problem(403, "denied");
}

#[tokio::test]
async fn an_untrusted_token_changes_no_credential_of_a_backup() {
    let harness = Harness::new();
    harness
        .post("/v1/secrets", json!({"name": "db_password", "scope": "shop", "value": "one"}))
        .await;
    let mut model = model("shop");
    let backup = json!({"to": "/srv/backups", "secrets": {"password": "password"}});
    model["volumes"] = json!({"data": {"name": "shop_data", "x-fizz": {"backup": backup}}});
    model["services"]["db"]["volumes"] =
        json!([{"type": "volume", "source": "data", "target": "/data"}]);
    assert_eq!(harness.post("/v1/deployments", json!({"model": model})).await.status, 202);
    let token = create_token(&harness, "deploy", &[]).await;
    let rotation = json!({"value": "two"});
    let path = "/v1/secrets/db_password/rotate";
    send_with_token(&harness, &token, "post", path, rotation).await.expect_problem(403, "denied");
}
