//! Requests that change data need the caller's yes.

use fizz_client::deploy::submit;
use fizz_wire::{Deploy, ProblemKind, header::YES};
use hyper::Method;
use serde_json::{Value, json};

use crate::{client::request, harness::Harness};

const SHOP: &str = "/v1/deployments/shop";

fn model(is_disposable: bool) -> Value {
    let mounts = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    json!({"name": "shop", "services": {"db": {"image": "db", "volumes": mounts}},
        "networks": {"default": {"name": "shop_default"}},
        "volumes": {"data": {"name": "shop_data", "x-fizz": {"disposable": is_disposable}}}})
}

async fn deploy(harness: &Harness, model: Value) {
    let response = harness.post("/v1/deployments", json!({"model": model})).await;
    assert_eq!(response.status, 202, "{:?}", response.body);
}

/// Expects that a request is refused without a yes and changes nothing then, and that it is accepted with one.
async fn expect_question(harness: &Harness, path: &str, body: Value, subject: &str) {
    let send = async |answer: Option<&str>| {
        let mut request = request(Method::POST, path, Some(body.clone()));
        if let Some(answer) = answer {
            request.headers_mut().insert(YES, answer.parse().unwrap());
        }
        harness.send(request).await
    };
    let version = harness.get(SHOP).await.json()["version"].clone();

    for answer in [None, Some("false")] {
        let problem = send(answer).await.expect_problem(409, "unconfirmed");
        assert!(problem.problems[0].starts_with(subject), "{path}: {problem:?}");
        assert_eq!(harness.get(SHOP).await.json()["version"], version, "{path}");
    }
    let accepted = send(Some("true")).await;
    assert_eq!(accepted.status, 202, "{path}: {:?}", accepted.body);
}

#[tokio::test]
async fn a_deployment_and_a_rollback_that_put_data_at_risk_need_a_yes() {
    let harness = Harness::new();
    deploy(&harness, model(false)).await;
    let plan = json!({"model": model(true), "dry_run": true});
    assert_eq!(harness.post("/v1/deployments", plan).await.status, 200, "a plan needs none");
    let body = json!({"model": model(true)});
    expect_question(&harness, "/v1/deployments", body, "volume shop_data").await;

    deploy(&harness, model(false)).await;
    let path = format!("{SHOP}/rollback");
    expect_question(&harness, &path, json!({"version": 2}), "volume shop_data").await;
}

#[tokio::test]
async fn a_second_writer_needs_a_yes() {
    let harness = Harness::new();
    deploy(&harness, model(false)).await;
    let body = json!({"action": "scale", "scale": {"db": 2}});
    expect_question(&harness, &format!("{SHOP}/actions"), body, "volume shop_data").await;
}

#[tokio::test]
async fn the_library_says_yes_only_if_it_is_told_to() {
    let harness = Harness::new();
    deploy(&harness, model(false)).await;
    let client = harness.library_client();
    let request = Deploy { model: model(true), ..Deploy::default() };

    let refusal = submit(&client, &request).await.unwrap_err();
    assert!(refusal.is_kind(&ProblemKind::Unconfirmed), "{refusal}");
    assert_eq!(submit(&client.with_consent(), &request).await.unwrap().version, 2);
}
