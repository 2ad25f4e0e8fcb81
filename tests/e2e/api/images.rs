//! Images: pulled, built, inspected and removed.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use bytes::Bytes;
use fizz_wire as wire;
use http_body_util::Full;
use hyper::Request;
use serde_json::{Value, json};

use super::{TestApi, client::HttpResponse};
use crate::harness::{REGISTRY, REGISTRY_OPEN};

/// The lines of a response that reports progress.
fn progress_lines(response: &HttpResponse) -> Vec<Value> {
    assert_eq!(response.status, 200, "{:?}", response.body);
    let text = String::from_utf8(response.body.to_vec()).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test]
async fn a_pull_ends_with_the_image_or_an_error() {
    let api = TestApi::new();
    let image = format!("{REGISTRY_OPEN}/open:2");
    let pulled = progress_lines(&api.client.post("/v1/images/pull", json!({"image": image})).await);
    assert!(pulled.len() > 1 && pulled.last().unwrap()["image"].is_string(), "{pulled:?}");
    let inspected = api.client.get(&format!("/v1/images/inspect?reference={image}")).await.json();
    assert_eq!(inspected["id"], pulled.last().unwrap()["image"]);

    let unknown_image = json!({"image": format!("{REGISTRY_OPEN}/none:1")});
    let failed = progress_lines(&api.client.post("/v1/images/pull", unknown_image).await);
    assert_eq!(failed.last().unwrap()["error"]["type"], "urn:fizz:not-found", "{failed:?}");
}

#[tokio::test]
async fn a_pull_uses_the_credentials_of_its_registry() {
    let api = TestApi::new();
    let image = format!("{REGISTRY}/closed:4");
    let without_login =
        progress_lines(&api.client.post("/v1/images/pull", json!({"image": image})).await);
    let error = &without_login.last().unwrap()["error"];
    assert_eq!(error["type"], "urn:fizz:registry-unauthorized", "{error}");
    let credentials = json!([
        {"registry": "ghcr.io", "username": "x", "password": "y"},
        {"registry": REGISTRY, "username": "plain", "password": "plain"},
    ]);
    let pull = json!({"image": image, "credentials": credentials});
    let pulled = progress_lines(&api.client.post("/v1/images/pull", pull).await);
    assert!(pulled.last().unwrap()["image"].is_string(), "{pulled:?}");
}

#[tokio::test]
async fn a_build_streams_its_context_and_reports_its_steps() {
    let api = TestApi::new();
    let mut tar = tar::Builder::new(Vec::new());
    let files = [
        ("Dockerfile", &b"FROM busybox\nARG WORD\nRUN echo built $WORD\nCOPY big /big\n"[..]),
        ("big", &[7; 3 << 20][..]),
    ];
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, name, content).unwrap();
    }
    let tag = format!("{}-built:1", api.fixture.project);
    let build = json!({"tags": [tag], "args": {"WORD": "here"}}).to_string();
    let query: String = build.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let credentials =
        BASE64.encode(r#"[{"registry": "ghcr.io", "username": "x", "password": "y"}]"#);
    let request = Request::post(format!("/v1/images/build?request={query}"))
        .header("host", "fizz")
        .header("content-type", "application/x-tar")
        .header(wire::header::CREDENTIALS, credentials)
        .body(Full::new(Bytes::from(tar.into_inner().unwrap())))
        .unwrap();
    let lines = progress_lines(&api.client.send(request).await);
    assert!(
        lines.iter().any(|value| value["status"].as_str().unwrap().contains("built here")),
        "{lines:?}"
    );
    assert!(lines.last().unwrap()["image"].is_string(), "{lines:?}");
    let removed = api.client.delete(&format!("/v1/images?reference={tag}")).await;
    assert_eq!(removed.status, 204);
    let missing = api.client.get(&format!("/v1/images/inspect?reference={tag}")).await;
    missing.expect_problem(404, "not-found");
}
