//! Serves the API of a daemon that runs no node: every request gets the same problem, except that for a diagnosis.

use std::{sync::Arc, time::Duration};

use axum::{
    Json, Router,
    http::{StatusCode, header},
    routing::get,
};
use fizz_wire as wire;
use hyper::server::conn::http1;
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use tokio::{
    net::{UnixListener, UnixStream},
    time::timeout,
};
use tracing::debug;

use super::accept_loop::accept_loop;
use crate::backend::Doctor;

/// How long a connection may last. A diagnosis takes some seconds.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Refuses all requests of local clients with a problem, until it is dropped.
pub async fn serve_refusal(
    listener: &UnixListener,
    problem: wire::Problem,
    doctor: Arc<dyn Doctor>,
) {
    let router = Router::new()
        .route("/v1/doctor", get(move || async move { Json(doctor.examine().await) }))
        .fallback(move || async move {
            let content_type = [(header::CONTENT_TYPE, "application/problem+json")];
            (StatusCode::SERVICE_UNAVAILABLE, content_type, Json(problem))
        });
    accept_loop("the API", || listener.accept(), |it| serve_connection(it, router.clone())).await;
}

async fn serve_connection(stream: UnixStream, router: Router) {
    let connection = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    match timeout(CONNECTION_TIMEOUT, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(why)) => debug!(%why, "a connection ended early"),
        Err(_) => debug!("a request timed out"),
    }
}
