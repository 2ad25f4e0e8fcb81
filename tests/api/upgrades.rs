//! Upgrades of the cluster, as far as a single node can test them. `tests/e2e/cluster` has the rest.

use fizz_api::Limits;
use hyper::{Method, header::USER_AGENT};
use serde_json::json;

use crate::{client::request, harness::Harness};

const UPGRADE: &str = "/v1/cluster/upgrade";

#[tokio::test]
async fn an_upgrade_is_refused_while_a_member_is_older_than_0_7() {
    let harness = Harness::with_version("0.6.0+form.15", Limits::default());
    let planned = harness.post(UPGRADE, json!({"dry_run": true})).await;
    let detail = planned.expect_problem(409, "conflict").detail;
    assert!(detail.starts_with("node `here` runs Fizz 0.6.0, and"), "{detail}");
    assert!(detail.contains("first upgrade the cluster to 0.7"), "{detail}");
    assert_eq!(harness.get(UPGRADE).await.json()["state"], "none");
}

#[tokio::test]
async fn missing_and_unknown_arguments_are_named() {
    let harness = Harness::new();
    let no_program = harness.post(UPGRADE, json!({})).await;
    assert_eq!(no_program.json()["problems"], json!(["program: specify the new binary"]));
    let invalid = harness.post(UPGRADE, json!({"program": "abc"})).await.json();
    assert!(invalid["problems"][0].as_str().unwrap().contains("`abc` is not a SHA-256 digest"));
    let unknown_node = harness.post(UPGRADE, json!({"canary": "attic", "dry_run": true})).await;
    unknown_node.expect_problem(404, "not-found");
    let action = |name: &str| harness.post("/v1/cluster/upgrade/actions", json!({"action": name}));
    let unknown = action("undo").await.json();
    assert_eq!(unknown["problems"][0], "action: unknown value `undo`; use pause, resume or abort");
    action("pause").await.expect_problem(409, "conflict");
}

#[tokio::test]
async fn a_client_before_0_7_gets_only_the_version() {
    let harness = Harness::new();
    let get = |path: &str, agent: &str| {
        let mut request = request(Method::GET, path, None);
        request.headers_mut().insert(USER_AGENT, agent.parse().unwrap());
        harness.send(request)
    };
    let refused = get("/v1/nodes", "fizz/0.6.0").await.json();
    assert!(
        refused["detail"].as_str().unwrap().starts_with("this client runs Fizz 0.6.0"),
        "{refused}"
    );
    assert!(refused["hint"].as_str().unwrap().starts_with("install"), "{refused}");
    assert!(get("/v1/version", "fizz/0.6.0").await.json()["version"].is_string());
    for agent in ["fizz/0.7.0", "curl/0.6.0"] {
        assert!(get("/v1/nodes", agent).await.json().is_array(), "{agent}");
    }
}
