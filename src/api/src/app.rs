//! The state that all handlers share: the backend (their access to the rest of the daemon), the limits, and the streams
//! that are open.
//!
//! Handlers send [`Request`]s to the node's state machine, which decides about every change.

use std::{
    fmt::Display,
    io,
    sync::{Arc, LazyLock},
    time::Duration,
};

use axum::{
    body::Body,
    http::{HeaderValue, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use fizz_io::random;
use fizz_model::ProjectSelector;
use fizz_node::{Request, Response as NodeResponse};
use futures_util::{
    Stream, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use serde::Serialize;
use tokio::{
    sync::{Mutex, OwnedSemaphorePermit, Semaphore, oneshot},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::debug;

use super::{
    access::rights::Rights,
    backend::{DaemonHandle, PendingRequest, delivery::Delivery},
    machine::disk_use::DiskUse,
    members::responder::Responders,
    metrics::OpenStream,
    plans::rehearsal::{Rehearsal, plan_path},
    problem::{ApiError, ApiResult},
};

/// The server's limits.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The maximum number of connections. Further ones get an error and are closed. It is at least twice `streams_max`,
    /// so that streams always leave connections for short requests.
    pub connections_max: usize,
    /// The maximum number of open streams: logs, events, stats, exec and attach sessions, uploads and downloads.
    pub streams_max: usize,
    /// The maximum size of a request's line and headers together; at least 8192.
    pub head_bytes_max: usize,
    /// The maximum number of a request's headers.
    pub headers_max: usize,
    /// How long a client may take to send a request's line and headers. An idle connection is closed after the same
    /// time.
    pub head_timeout: Duration,
    /// The maximum size of a JSON body.
    pub json_bytes_max: usize,
    /// The maximum size of a backup.
    pub backup_bytes_max: usize,
    /// How long a client may take to send a JSON body.
    pub body_timeout: Duration,
    /// How long a client that uploads a stream may send nothing.
    pub transfer_idle_timeout: Duration,
    /// How long a client may go on sending after the last response of its connection.
    pub linger_timeout: Duration,
    /// How long the node may take to answer a request.
    pub node_timeout: Duration,
    /// How long requests in flight may take when the server stops.
    pub shutdown_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 2048,
            streams_max: 1024,
            head_bytes_max: 64 << 10,
            headers_max: 64,
            head_timeout: Duration::from_secs(30),
            json_bytes_max: 16 << 20,
            backup_bytes_max: 1 << 30,
            body_timeout: Duration::from_secs(60),
            transfer_idle_timeout: Duration::from_secs(60),
            linger_timeout: Duration::from_secs(5),
            node_timeout: Duration::from_secs(30),
            shutdown_timeout: Duration::from_secs(5),
        }
    }
}

/// The permit to keep a stream open. The number of open streams is limited.
pub(super) struct StreamPermit {
    _permit: OwnedSemaphorePermit,
    _open_stream: OpenStream,
}

/// The state that handlers share. Each request has its own copy with the projects that its client may see.
#[derive(Clone)]
pub(super) struct App {
    /// In an `Arc`, as each layer of the router copies the state of all layers within it, for each request.
    pub(super) backend: Arc<DaemonHandle>,
    pub(super) limits: Arc<Limits>,
    /// Cancelled when the server stops.
    pub(super) shutdown: CancellationToken,
    /// The tasks that hang up terminals. The server waits for them when it stops.
    pub(super) hang_ups: TaskTracker,
    /// The OpenAPI document.
    pub(super) document: &'static LazyLock<String>,
    /// The role and the projects that each route requires of an access token.
    pub(super) rights: Arc<Rights>,
    /// The node that answers each route.
    pub(super) responders: Arc<Responders>,
    /// The projects that the request's client may see.
    pub(super) projects: ProjectSelector,
    /// The daemon's work with repositories and registries.
    pub(super) delivery: Option<Arc<dyn Delivery>>,
    /// Whether the request is that of a duty, and not of a user.
    pub(super) is_automatic: bool,
    /// Whether the caller agrees to what the request does to data. A duty has its own rules for that.
    has_consent: bool,
    /// The last measurements of this node's data.
    pub(super) disk_use: Arc<Mutex<DiskUse>>,
    /// Present if the client asks only for a plan.
    rehearsal: Option<Rehearsal>,
    /// The memory limit of builds. Only those of a source have one.
    pub(super) build_memory: Option<fizz_runtime::BuildMemory>,
    streams: Arc<Semaphore>,
}

impl App {
    pub(super) fn new(
        backend: DaemonHandle,
        limits: Limits,
        document: &'static LazyLock<String>,
        rights: Rights,
        responders: Responders,
    ) -> Self {
        let streams = Arc::new(Semaphore::new(limits.streams_max));
        let shutdown = CancellationToken::new();
        let projects = ProjectSelector::all();
        Self {
            backend: Arc::new(backend),
            limits: Arc::new(limits),
            shutdown,
            hang_ups: TaskTracker::new(),
            document,
            rights: Arc::new(rights),
            responders: Arc::new(responders),
            projects,
            delivery: None,
            is_automatic: false,
            has_consent: false,
            disk_use: Arc::default(),
            rehearsal: None,
            build_memory: None,
            streams,
        }
    }

    /// The state for work that no request has asked for.
    pub(super) fn without_routes(backend: DaemonHandle) -> Self {
        static NO_DOCUMENT: LazyLock<String> = LazyLock::new(String::new);
        let app = Self::new(
            backend,
            Limits::default(),
            &NO_DOCUMENT,
            Rights::default(),
            Responders::default(),
        );
        Self { is_automatic: true, has_consent: true, ..app }
    }

    /// The same state with other routes.
    pub(super) fn with_routes(self, rights: Rights, responders: Responders) -> Self {
        Self { rights: Arc::new(rights), responders: Arc::new(responders), ..self }
    }

    /// The same state with the daemon's work for sources and image updates.
    pub(super) fn with_delivery(self, delivery: Option<Arc<dyn Delivery>>) -> Self {
        Self { delivery, ..self }
    }

    pub(super) fn delivery(&self) -> ApiResult<&dyn Delivery> {
        self.delivery.as_deref().ok_or_else(|| {
            ApiError::Conflict(
                "this server has no access to repositories and registries".to_owned(),
            )
        })
    }

    /// The state for a client that may see only these projects.
    pub(super) fn limited_to(self, projects: ProjectSelector) -> Self {
        Self { projects, ..self }
    }

    /// The state for a request whose caller has, or has not, agreed to what it does to data.
    pub(super) fn with_consent(self, has_consent: bool) -> Self {
        Self { has_consent, ..self }
    }

    /// Whether the request must be refused if it changes data. A plan changes nothing.
    pub(super) fn lacks_consent(&self) -> bool {
        !self.has_consent && !self.is_plan()
    }

    /// The state for a request that is only planned.
    pub(super) fn rehearsing(self, rehearsal: Rehearsal) -> Self {
        Self { rehearsal: Some(rehearsal), ..self }
    }

    /// Whether the client asks only for a plan.
    pub(super) fn is_plan(&self) -> bool {
        self.rehearsal.is_some()
    }

    /// Adds to the plan what the request does besides its writes. A handler calls it after its last check.
    pub(super) fn announce(&self, describe: impl FnOnce(&mut fizz_wire::ActionPlan)) {
        if let Some(rehearsal) = &self.rehearsal {
            rehearsal.announce(describe);
        }
    }

    /// The path at which another member handles this request of a route.
    pub(super) fn path_at_member(&self, path: &str) -> String {
        if self.is_plan() { plan_path(path) } else { path.to_owned() }
    }

    /// Whether the request's client may see a project.
    pub(super) fn is_visible(&self, project: &str) -> bool {
        self.projects.is_all()
            || project.parse().is_ok_and(|project| self.projects.includes(&project))
    }

    /// Fails unless the request's client may see all projects.
    pub(super) fn require_all_projects(&self, what: &'static str) -> ApiResult<()> {
        if self.projects.is_all() { Ok(()) } else { Err(ApiError::NeedsAllProjects(what)) }
    }

    /// Whether the request's client may see a service, given as `PROJECT/SERVICE`.
    pub(super) fn is_service_visible(&self, service: &str) -> bool {
        self.is_visible(service.split_once('/').map_or("", |(project, _)| project))
    }

    /// Sends a request to the node, and waits for its response. For a plan, the node only rehearses it.
    pub(super) async fn send_request(&self, request: Request) -> ApiResult<NodeResponse> {
        self.check_consent(&request).await?;

        let Some(rehearsal) = &self.rehearsal else { return self.exchange(request).await };
        let response = self.exchange(Request::Rehearse(Box::new(request))).await;
        rehearsal.record(&response);
        response
    }

    /// Sends a request as it is. Handlers use [`Self::send_request`].
    pub(super) async fn exchange(&self, request: Request) -> ApiResult<NodeResponse> {
        let (reply, response) = oneshot::channel();
        let exchange = async {
            let sent = self.backend.requests.send(PendingRequest { request, reply }).await;
            sent.map_err(|_| ApiError::NodeStopping)?;
            response.await.map_err(|_| ApiError::NodeStopping)?.map_err(ApiError::Refused)
        };
        let node_timeout = self.limits.node_timeout;
        timeout(node_timeout, exchange)
            .await
            .map_err(|_| ApiError::NodeSlow(node_timeout.as_secs()))?
    }

    /// Asks the node for a change, waits until it is durable, and ignores what a successful response contains. Returns
    /// the id of the last event before the request.
    pub(super) async fn send_change(&self, request: Request) -> ApiResult<u64> {
        let event = self.backend.events.last();
        self.send_request(request).await?;
        Ok(event)
    }

    /// A permit for a stream, to be held while the stream is open. Fails if too many streams are open.
    pub(super) fn stream_permit(&self) -> ApiResult<StreamPermit> {
        let permit = Arc::clone(&self.streams).try_acquire_owned();
        let permit = permit.map_err(|_| ApiError::TooManyStreams(self.limits.streams_max))?;
        Ok(StreamPermit { _permit: permit, _open_stream: self.backend.metrics.count_open_stream() })
    }

    /// Keeps the permit until the stream is dropped, and ends the stream when the server stops. If the client must be
    /// able to tell that from the stream's regular end, use [`Self::stream_bytes`] or [`Self::stream_lines`].
    pub(super) fn hold_permit<S: Stream>(
        &self,
        permit: StreamPermit,
        stream: S,
    ) -> impl Stream<Item = S::Item> + use<S> {
        let shutdown = self.shutdown.clone().cancelled_owned();
        stream
            .map(move |item| {
                let _permit = &permit;
                item
            })
            .take_until(shutdown)
    }

    /// Responds with a stream of bytes. After an error, or when the server stops, the response is aborted, which the
    /// client can tell from its regular end.
    pub(super) fn stream_bytes<E: Into<axum::BoxError> + 'static>(
        &self,
        permit: StreamPermit,
        content_type: &'static str,
        chunks: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    ) -> Response {
        self.stream_body(permit, content_type, chunks.map_err(axum::Error::new).boxed())
    }

    /// The part of [`Self::stream_bytes`] that is compiled once, and not for each type of stream.
    fn stream_body(
        &self,
        permit: StreamPermit,
        content_type: &'static str,
        chunks: BoxStream<'static, Result<Bytes, axum::Error>>,
    ) -> Response {
        let chunks = self.hold_permit(permit, chunks);
        let body = Body::from_stream(abort_on_shutdown(chunks, self.shutdown.clone()));
        ([(header::CONTENT_TYPE, HeaderValue::from_static(content_type))], body).into_response()
    }

    /// Responds with a stream of JSON documents, one a line. The response ends as that of [`Self::stream_bytes`].
    pub(super) fn stream_lines<T: Serialize, E: Display>(
        &self,
        permit: StreamPermit,
        items: impl Stream<Item = Result<T, E>> + Send + 'static,
    ) -> Response {
        let lines = items.map(|item| match item {
            Ok(item) => {
                let mut line = serde_json::to_vec(&item).map_err(axum::Error::new)?;
                line.push(b'\n');
                Ok(Bytes::from(line))
            }
            Err(why) => Err(interruption(&why)),
        });
        self.stream_bytes(permit, "application/x-ndjson", lines)
    }
}

/// Logs why a stream failed, and returns the error that aborts its response.
fn interruption(why: &dyn Display) -> axum::Error {
    debug!(%why, "a stream was interrupted");
    axum::Error::new(io::Error::other(why.to_string()))
}

/// Appends an error to a stream if it ended because the server stops.
fn abort_on_shutdown<T>(
    items: impl Stream<Item = Result<T, axum::Error>>,
    shutdown: CancellationToken,
) -> impl Stream<Item = Result<T, axum::Error>> {
    let last = stream::once(async move {
        // An error discards the data that the connection has buffered. Yielding lets the connection send it first.
        tokio::task::yield_now().await;
        if shutdown.is_cancelled() {
            Some(Err(axum::Error::new(io::Error::other("the daemon is stopping"))))
        } else {
            None
        }
    });
    items.chain(last.filter_map(std::future::ready))
}

/// Random bytes from the operating system.
pub(super) fn random_bytes<const LENGTH: usize>() -> ApiResult<[u8; LENGTH]> {
    let mut bytes = [0; LENGTH];
    fill_random(&mut bytes)?;
    Ok(bytes)
}

/// Fills a key or an id with random bytes from the operating system.
pub(super) fn fill_random(bytes: &mut [u8]) -> ApiResult<()> {
    let filled = random::try_fill(bytes);
    filled.map_err(|why| ApiError::Internal(format!("could not get random bytes: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stream_ends_with_an_error_only_if_the_server_stops() {
        let shutdown = CancellationToken::new();
        let output = || abort_on_shutdown(stream::iter([Ok(1), Ok(2)]), shutdown.clone());
        let complete: Vec<_> = output().collect().await;
        assert!(complete.len() == 2 && complete.iter().all(Result::is_ok), "{complete:?}");
        shutdown.cancel();
        let aborted: Vec<_> = output().collect().await;
        assert!(aborted.len() == 3 && aborted[2].is_err(), "{aborted:?}");
    }
}
