//! The node itself: its versions, the OpenAPI document, metrics, liveness and readiness.

use std::time::Duration;

use axum::{
    Json,
    extract::State,
    http::{HeaderMap, header},
    response::{IntoResponse, Response},
};
use fizz_model::ContainerId;
use fizz_node::{Request, RuntimeStatus};
use fizz_wire as wire;
use tokio::time::timeout;

use crate::{
    app::App,
    extract::JSON,
    problem::{ApiError, ApiResult},
    server::exposition,
};

/// How long the node's event loop may take to answer the readiness check.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn version(State(app): State<App>) -> Json<wire::Version> {
    let view = app.backend.view();
    let record = view.state.nodes().get(&view.me);
    let is_up = view.runtime == RuntimeStatus::Up;
    Json(wire::Version {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        api: "v1".to_owned(),
        runtime: if is_up { record.and_then(|node| node.runtime.clone()) } else { None },
        kernel: record.map(|node| node.kernel.clone()).unwrap_or_default(),
        architecture: std::env::consts::ARCH.to_owned(),
    })
}

pub(super) async fn document(State(app): State<App>) -> Response {
    ([(header::CONTENT_TYPE, JSON)], app.document.as_str()).into_response()
}

pub(super) async fn metrics(State(app): State<App>, headers: HeaderMap) -> ApiResult<Response> {
    exposition::metrics_response(&app, &headers).await
}

pub(super) async fn healthz() -> &'static str {
    "ok\n"
}

pub(super) async fn ready(State(app): State<App>) -> ApiResult<&'static str> {
    let problems = readiness_problems(&app).await;
    if problems.is_empty() { Ok("ready\n") } else { Err(ApiError::NotReady(problems)) }
}

/// The reasons why the node can't serve requests, if any.
pub(super) async fn readiness_problems(app: &App) -> Vec<String> {
    let mut reasons = Vec::new();
    let view = app.backend.view();
    if view.cluster.as_ref().is_some_and(|cluster| !cluster.ready) {
        // Until then the node defers all requests, so a request to its loop would time out.
        reasons.push("the node has not synchronized with the other members yet".to_owned());
    } else if !node_answers(app).await {
        reasons
            .push(format!("the event loop did not respond within {} s", READY_TIMEOUT.as_secs()));
    }
    let view = app.backend.view();
    if view.state.nodes().get(&view.me).is_none() {
        reasons.push("the node has not loaded its state from disk yet".to_owned());
    }
    match &view.runtime {
        RuntimeStatus::Up => {}
        RuntimeStatus::Unknown => {
            reasons.push("the container runtime has not been checked yet".to_owned());
        }
        RuntimeStatus::Down(why) => reasons.push(format!("the container runtime: {why}")),
    }
    reasons
}

/// Checks whether the node's event loop answers, by a request without effect: no container has the id zero, so the node
/// refuses it.
async fn node_answers(app: &App) -> bool {
    let response =
        timeout(READY_TIMEOUT, app.send_request(Request::StartAttached(ContainerId(0)))).await;
    matches!(response, Ok(Ok(_) | Err(ApiError::Refused(_))))
}
