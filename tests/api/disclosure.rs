//! What tokens may learn and take. `tests/e2e/meshed/deep/markers.rs` walks all routes of a real cluster.

use serde_json::{Value, json};

use crate::{
    access::{create_token, send_with_token},
    harness::Harness,
};

#[tokio::test]
async fn a_read_token_gets_the_names_of_variables_and_no_client_gets_passwords_in_a_plan() {
    let harness = Harness::new();
    for version in ["1", "2"] {
        let environment = json!({"DB_PASSWORD": version, "MODE": version});
        harness.deploy("shop", json!({"web": {"image": "web", "environment": environment}})).await;
    }
    for (role, value) in [("read", "(hidden)"), ("deploy", "2")] {
        let token = create_token(&harness, role, &["shop"]).await;
        let response = send_with_token(&harness, &token, "get", "/v1/services", Value::Null).await;
        let expected = json!({"DB_PASSWORD": value, "MODE": value});
        assert_eq!(response.json()[0]["definition"]["environment"], expected);
        let head = send_with_token(&harness, &token, "head", "/v1/services", Value::Null).await;
        assert_eq!(head.status, 200);
    }
    let plan = harness.post("/v1/deployments/shop/rollback", json!({"dry_run": true})).await.json();
    let expected = json!([
        {"path": "environment.DB_PASSWORD", "before": "(hidden)", "after": "(hidden)"},
        {"path": "environment.MODE", "before": "2", "after": "1"},
    ]);
    assert_eq!(plan["services"][0]["changes"], expected);
}

#[tokio::test]
async fn messages_name_only_the_projects_of_a_token() {
    let mut harness = Harness::new();
    for (project, service) in [("vault", "db"), ("shop", "web"), ("shop-web", "a"), ("a-b", "c-d")]
    {
        harness.deploy(project, json!({service: {"image": "web"}})).await;
    }
    let token = create_token(&harness, "read", &["shop"]).await;
    let reason = "vault/db, a-b-c-d-12 and project `gone` keep shop/web, shop-web-1 and project `shop` from \
                  library/web and /vault/db: shop-web-a-1.";
    let expected = "another project, another project and another project keep shop/web, shop-web-1 and project \
                    `shop` from library/web and /vault/db: another project.";
    let event = |kind: &str, project: Option<&str>| fizz_wire::Event {
        kind: kind.into(),
        project: project.map(str::to_owned),
        reason: Some(reason.to_owned()),
        ..Default::default()
    };
    let before = harness.log.append(event("image.progress", Some("vault")));
    harness.log.append(event("image.progress", None));
    let id = harness.log.append(event("service.changed", Some("shop")));
    let path = format!("/v1/events?since={}", before - 1);
    let request = crate::access::request_with_token(&token, "get", &path, Value::Null);
    let connection = harness.connect_remote().await;
    let (first, _, event) = harness.open_stream_on(connection, request).await.event().await;
    assert_eq!((first, &event["reason"]), (id, &json!(expected)));
}

#[tokio::test]
async fn an_untrusted_token_can_take_no_port_of_fizz_and_choose_no_options_of_ps() {
    let harness = Harness::new();
    let ports = |published: &str| json!([{"target": 80, "published": published}]);
    harness.deploy("shop", json!({"web": {"image": "web", "ports": ports("7782")}})).await;
    harness.deploy("shop", json!({"web": {"image": "web"}})).await;
    let token = create_token(&harness, "deploy", &["shop"]).await;
    let model = |published| json!({"model": {"name": "shop", "services": {"web": {"image": "web", "ports": ports(published)}}}});
    let run = "/v1/deployments/shop/services/web/run";
    for (method, path, body, reason) in [
        ("post", "/v1/deployments", model("7783"), "port 7783 belongs to Fizz"),
        ("post", "/v1/deployments", model("7000-8000"), "port 7780 belongs to Fizz"),
        ("post", "/v1/deployments/shop/rollback", json!({"version": 1}), "port 7782 belongs"),
        ("post", run, json!({"publish": ports("7782")}), "port 7782 belongs to Fizz"),
        ("post", run, json!({"publish": ports("8480")}), "belongs to the HTTP proxy"),
        ("get", "/v1/containers/shop-web-1/top?ps=-ef&p%73=eww", Value::Null, "options of `ps`"),
    ] {
        let response = send_with_token(&harness, &token, method, path, body).await;
        let problem = format!("{:?}", response.expect_problem(403, "denied"));
        assert!(problem.contains(reason), "{path}: {problem}");
    }
    let free = json!({"publish": ports("7790"), "detach": true});
    assert_eq!(send_with_token(&harness, &token, "post", run, free).await.status, 201);
}
