//! Metrics over HTTP: as a route of the API, and on a separate TCP port, where Prometheus can scrape them.
//!
//! Clients of that port are not authenticated. So it serves only `GET /metrics`, one request for each connection, and
//! collects the metrics at most once a second, however many clients there are.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use hyper::server::conn::http1;
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Mutex,
    time::{Instant, timeout},
};
use tracing::debug;

use super::accept_loop::accept_loop;
use crate::{
    app::App,
    backend::DaemonHandle,
    metrics::{Format, filter_by_project},
    problem::{ApiError, ApiResult},
};

/// How long a connection may last. Prometheus has the same default timeout.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum size of a request's line and headers together.
const HEAD_BYTES_MAX: usize = 64 << 10;

/// How long the encoded metrics are cached.
const CACHE_TTL: Duration = Duration::from_secs(1);

/// Responds with the current metrics, in the format that the client accepts. Samples of projects that the client may
/// not see are left out.
pub(crate) async fn metrics_response(app: &App, headers: &HeaderMap) -> ApiResult<Response> {
    let text = collect(&app.backend).await?;
    let text = if app.projects.is_all() {
        text
    } else {
        filter_by_project(&text, |name| app.is_visible(name))
    };
    Ok(text_response(text, headers))
}

/// Serves the metrics, and nothing else, until it is dropped.
pub async fn serve_metrics(listener: TcpListener, backend: DaemonHandle) {
    let cache = Arc::new(MetricsCache { backend, last: Mutex::default() });
    let router = Router::new().route("/metrics", get(scrape)).fallback(not_found).with_state(cache);
    accept_loop("the metrics", || listener.accept(), |it| serve_connection(it, router.clone()))
        .await;
}

/// Caches the metrics for all connections.
struct MetricsCache {
    backend: DaemonHandle,
    /// The last encoded metrics, and when it was created.
    last: Mutex<Option<(Instant, String)>>,
}

async fn scrape(State(cache): State<Arc<MetricsCache>>, headers: HeaderMap) -> ApiResult<Response> {
    let mut last = cache.last.lock().await;
    let text = match last.as_ref().filter(|(created, _)| created.elapsed() < CACHE_TTL) {
        Some((_, text)) => text.clone(),
        None => {
            let text = collect(&cache.backend).await?;
            *last = Some((Instant::now(), text.clone()));
            text
        }
    };
    drop(last);
    Ok(text_response(text, &headers))
}

async fn not_found() -> (StatusCode, &'static str) {
    (StatusCode::NOT_FOUND, "only /metrics is served here\n")
}

/// The current metrics in the OpenMetrics format.
async fn collect(backend: &DaemonHandle) -> ApiResult<String> {
    let (ingress, http, host) =
        tokio::join!(backend.ingress.status(), backend.http.status(), backend.host.measure());
    let view = backend.view();
    let now = (backend.clock)();
    backend.metrics.record_image_transfers(&backend.images.registry().transferred());
    let gateway = Vec::from_iter(backend.federation.gateway());
    backend.metrics.record_federation(&crate::render::federation(&view, gateway, now.wall));
    backend.metrics.record_subjects(&backend.alerts.report().subjects());
    let text = backend.metrics.encode(&view, &ingress, &http, &host, now, backend.events.last());
    text.map_err(ApiError::Internal)
}

fn text_response(text: String, headers: &HeaderMap) -> Response {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    let format = Format::from_accept(accept);
    ([(header::CONTENT_TYPE, format.content_type())], format.convert(text)).into_response()
}

async fn serve_connection(stream: TcpStream, router: Router) {
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    match timeout(CONNECTION_TIMEOUT, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(why)) => debug!(%why, "a scrape ended early"),
        Err(_) => debug!("a scrape timed out"),
    }
}
