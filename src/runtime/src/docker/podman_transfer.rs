//! Pulls from and pushes to the daemon's own registry with Podman.
//!
//! Docker accepts plain HTTP on loopback. Podman does so only if it is told to, which its own API, libpod, allows.

use fizz_model::url::percent_encode;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use tokio::{sync::mpsc, time::timeout};

use super::{
    connect::{Engine, LIBPOD, PULL_IDLE_TIMEOUT},
    errors::CallError,
    http_client,
};
use crate::{Progress, progress::Reporter};

/// A line of Podman's response.
#[derive(Deserialize)]
struct Report {
    #[serde(default)]
    stream: String,
    error: Option<String>,
}

/// Pulls an image. `auth` is the value of `X-Registry-Auth`.
pub(super) async fn pull(
    engine: &Engine,
    image: &str,
    platform: Option<&str>,
    auth: &str,
    progress: mpsc::Sender<Progress>,
) -> Result<(), CallError> {
    let mut path = format!("/images/pull?reference={}", percent_encode(image));
    let parts = platform.into_iter().flat_map(|platform| platform.split('/'));
    for (key, value) in ["OS", "Arch", "Variant"].into_iter().zip(parts) {
        path.push_str(&format!("&{key}={}", percent_encode(value)));
    }
    post_with_progress(engine, &path, auth, progress).await
}

/// Pushes an image. `auth` is the value of `X-Registry-Auth`.
pub(super) async fn push(
    engine: &Engine,
    image: &str,
    auth: &str,
    progress: mpsc::Sender<Progress>,
) -> Result<(), CallError> {
    let path = format!("/images/{image}/push?destination={}", percent_encode(image));
    post_with_progress(engine, &path, auth, progress).await
}

async fn post_with_progress(
    engine: &Engine,
    path: &str,
    auth: &str,
    progress: mpsc::Sender<Progress>,
) -> Result<(), CallError> {
    let path = format!("{LIBPOD}{path}&tlsVerify=false&quiet=false");
    let headers = [("X-Registry-Auth", auth)];
    let mut reports =
        http_client::post::<Report>(&engine.socket, &path, &headers, stream::empty().boxed())
            .await?;
    let mut reporter = Reporter::new(progress);
    let no_progress =
        |_| CallError::failed(format!("no progress for {} s", PULL_IDLE_TIMEOUT.as_secs()));
    while let Some(report) =
        timeout(PULL_IDLE_TIMEOUT, reports.next()).await.map_err(no_progress)?
    {
        let Report { stream, error } = report?;
        if let Some(error) = error.filter(|error| !error.is_empty()) {
            return Err(CallError::failed(error));
        }
        let status = stream.trim().to_owned();
        reporter.report(Progress { layer: None, status, current_bytes: None, total_bytes: None });
    }
    reporter.finish().await;
    Ok(())
}
