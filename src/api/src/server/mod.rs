//! Serves the API to local clients on a Unix socket, to other members over their authenticated streams, and to remote
//! clients. The protocol is HTTP/1.1 with upgrades. Each connection has its own task, and [`Limits`] bounds all
//! resources.
//!
//! A connection that is upgraded to an exec or attach session keeps its task and counts as a connection until the
//! session ends: the handler stores the session in [`AfterResponse`], and the task runs it. Work that must wait until a
//! response has been sent is stored there, too.

mod accept_loop;
pub(crate) mod connection;
pub(crate) mod exposition;
pub(crate) mod head_refusal;
pub(crate) mod refusing_server;

use std::{
    net::Ipv4Addr,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::{
    Extension, Router,
    body::Body,
    extract::{MatchedPath, Request, State},
    http::header,
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
};
use fizz_io::early_response::linger;
use fizz_model::{GrantName, NodeId, OldProgram, ReleaseTooOld};
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{
    net::{UnixListener, UnixStream},
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tower::ServiceExt;
use tracing::{debug, info, warn};

use crate::{
    access::{
        disclosure,
        guard::{Authenticated, guard},
    },
    app::{App, Limits},
    audit::{Auditor, audit},
    backend::{DaemonHandle, MemberStream, Stream, delivery::Delivery},
    members::proxy::proxy,
    problem::ApiError,
    routes, table,
};
use connection::{ACCEPT_PAUSE, AfterResponse, Peer, RemoteClient, TokenInUse};
use head_refusal::ExplainingStream;

/// The response to a connection beyond the limit, which gets no task and no buffer.
const TOO_MANY_CONNECTIONS: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\n\
Content-Type: application/problem+json\r\nConnection: close\r\nContent-Length: 190\r\n\r\n\
{\"type\":\"urn:fizz:too-many-connections\",\"title\":\"busy\",\"status\":503,\
\"detail\":\"the daemon has reached its connection limit\",\
\"hint\":\"close connections, or try again in a moment\",\"problems\":[]}";

/// How long a server that stops waits until the terminals of its sessions are hung up.
const HANG_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// The OpenAPI document. Most daemons are never asked for it, and building it takes more memory than all else in them.
static DOCUMENT: LazyLock<String> =
    LazyLock::new(|| table::document(routes::table()).to_json().unwrap_or_default());

/// Where connections come from.
pub struct Listeners {
    /// Local clients.
    pub socket: Arc<UnixListener>,
    /// Other members.
    pub members: mpsc::Receiver<(MemberStream, NodeId)>,
    /// Remote clients.
    pub clients: mpsc::Receiver<RemoteClient>,
}

/// Serves until `shutdown` resolves, and then lets requests in flight finish within [`Limits::shutdown_timeout`].
/// Streams of events end at once, and other streams end with an error.
/// Without `delivery`, the routes that reach repositories and registries refuse.
pub async fn serve(
    Listeners { socket: listener, mut members, mut clients }: Listeners,
    backend: DaemonHandle,
    delivery: Option<Arc<dyn Delivery>>,
    limits: Limits,
    shutdown: impl Future<Output = ()>,
) {
    // For each route, the permissions that it needs and the node that answers it.
    let table::RouteTable { router, rights, responders, audit_rules } =
        table::build(routes::table());
    let app = App::new(backend, limits, &DOCUMENT, rights, responders).with_delivery(delivery);
    let router = add_middleware(router, &app, Auditor::new(&app, audit_rules));
    let mut connections = JoinSet::new();
    tokio::pin!(shutdown);
    loop {
        tokio::select! {
            biased;
            () = &mut shutdown => break,
            Some(_) = connections.join_next() => {}
            Some((stream, node)) = members.recv() => {
                if connections.len() < app.limits.connections_max {
                    let peer = Peer::Member(node);
                    connections.spawn(serve_connection(stream, peer, router.clone(), app.clone()));
                }
            }
            Some(RemoteClient { stream, address, permit }) = clients.recv() => {
                if connections.len() < app.limits.connections_max {
                    let router = router.clone();
                    let app = app.clone();
                    connections.spawn(async move {
                        serve_connection(stream, Peer::Client(address), router, app).await;
                        drop(permit);
                    });
                }
            }
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) if connections.len() < app.limits.connections_max => {
                    let peer = Peer::Local(stream.peer_cred().ok());
                    let stream = Box::new(stream);
                    connections.spawn(serve_connection(stream, peer, router.clone(), app.clone()));
                }
                Ok((stream, _)) => reject_connection(&stream),
                Err(why) => {
                    warn!(%why, "could not accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    app.shutdown.cancel();
    let all_closed = async { while connections.join_next().await.is_some() {} };
    if timeout(app.limits.shutdown_timeout, all_closed).await.is_err() {
        info!(connections = connections.len(), "gave up waiting for requests in flight");
    }
    connections.shutdown().await;
    app.hang_ups.close();
    if timeout(HANG_UP_TIMEOUT, app.hang_ups.wait()).await.is_err() {
        warn!(
            terminals = app.hang_ups.len(),
            "gave up hanging up terminals; their commands may still run"
        );
    }
}

/// Serves the connections of a source's loader, which has the rights of `caller` without a token.
pub(super) async fn serve_loader(
    app: App,
    caller: Authenticated,
    mut streams: mpsc::Receiver<UnixStream>,
) {
    let table::RouteTable { router, rights, responders, audit_rules } =
        table::build(routes::table());
    let app = app.with_routes(rights, responders);
    let router =
        add_middleware(router, &app, Auditor::new(&app, audit_rules)).layer(Extension(caller));
    let peer = Peer::Client((Ipv4Addr::LOCALHOST, 0).into());
    let mut connections = JoinSet::new();
    while let Some(stream) = streams.recv().await {
        while connections.try_join_next().is_some() {}
        if connections.len() < app.limits.streams_max {
            connections.spawn(serve_connection(
                Box::new(stream),
                peer,
                router.clone(),
                app.clone(),
            ));
        }
    }
}

/// Responds that there are too many connections. The response fits into the socket's buffer, as that is still empty. If
/// writing fails nevertheless, the client only sees that the connection is closed.
fn reject_connection(stream: &UnixStream) {
    if let Err(why) = stream.try_write(TOO_MANY_CONNECTIONS) {
        debug!(%why, "closed a connection without a response: the connection limit is reached");
    }
}

/// Adds the middleware and the fallbacks of all routes.
fn add_middleware(router: Router<App>, app: &App, auditor: Auditor) -> Router {
    router
        .fallback(no_route)
        .method_not_allowed_fallback(wrong_method)
        // Forwards requests that another node must answer.
        .layer(from_fn_with_state(app.clone(), proxy))
        // Hides what the client must not learn.
        .layer(from_fn_with_state(app.clone(), disclosure::filter))
        // Checks the client's permissions.
        .layer(from_fn_with_state(app.clone(), guard))
        .layer(from_fn_with_state(app.clone(), observe_request))
        .layer(from_fn_with_state(Arc::new(auditor), audit))
        .with_state(app.clone())
}

async fn no_route(request: Request) -> ApiError {
    ApiError::NoRoute(request.uri().path().to_owned())
}

async fn wrong_method(request: Request) -> ApiError {
    let method = request.method().to_string();
    let path = request.uri().path().to_owned();
    ApiError::WrongMethod { method, path }
}

/// The middleware that refuses requests of web pages and old clients, counts all requests, and logs changes.
async fn observe_request(State(app): State<App>, request: Request, next: Next) -> Response {
    let started = Instant::now();
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    let route = request.extensions().get::<MatchedPath>().cloned();
    let (process, node, client) = match request.extensions().get::<Peer>() {
        Some(Peer::Local(process)) => (*process, None, None),
        Some(Peer::Member(node)) => (None, Some(node.to_string()), None),
        Some(Peer::Client(address)) => (None, None, Some(address.to_string())),
        None => (None, None, None),
    };
    let response = match request.headers().get(header::ORIGIN) {
        Some(origin) => ApiError::Origin(String::from_utf8_lossy(origin.as_bytes()).into_owned())
            .into_response(),
        None => match check_client_release(&request) {
            Ok(()) => next.run(request).await,
            Err(error) => ApiError::Hinted { detail: error.cause(), hint: error.way_to_upgrade() }
                .into_response(),
        },
    };
    let status = response.status().as_u16();
    // Clients can send arbitrary methods, but a metric's label must have a limited number of values.
    let (route, method_label) = match &route {
        Some(route) => (route.as_str(), method.as_str()),
        None => ("none", "any"),
    };
    app.backend.metrics.record_request(route, method_label, status, started.elapsed());
    let token = response.extensions().get::<GrantName>().map(ToString::to_string);
    if client.is_some() && token.is_none() {
        // Logged at debug level only, as unauthenticated clients can send any number of these.
        debug!(%method, path, status, client, "refused");
    } else if !method.is_safe() && route != routes::history::COPIES_PATH {
        let uid = process.map(|process| process.uid());
        let gid = process.map(|process| process.gid());
        let pid = process.and_then(|process| process.pid());
        info!(%method, path, status, uid, gid, pid, node, client, token, "asked");
    }
    response
}

/// Fails for the command line of a release that is too old. It may still ask for the daemon's version.
fn check_client_release(request: &Request) -> Result<(), ReleaseTooOld> {
    let agent = request.headers().get(header::USER_AGENT).and_then(|it| it.to_str().ok());
    match agent.and_then(|agent| agent.strip_prefix("fizz/")) {
        Some(release) if request.uri().path() != "/v1/version" => {
            ReleaseTooOld::check(OldProgram::Client, release)
        }
        Some(_) | None => Ok(()),
    }
}

/// Serves a connection until it is closed, or until the access token of its last request becomes invalid.
///
/// The stream is boxed, so that hyper's server is compiled once for all kinds of connections.
async fn serve_connection(stream: Box<dyn Stream>, peer: Peer, router: Router, app: App) {
    let token = TokenInUse::new();
    tokio::select! {
        () = serve_requests(stream, peer, token.clone(), router, &app) => {}
        () = token.wait_until_invalid(&app.backend) => debug!("closed a connection: its access token is no longer valid"),
    }
}

/// Serves the requests of a connection, and then runs the task in [`AfterResponse`], if any.
async fn serve_requests(
    stream: Box<dyn Stream>,
    peer: Peer,
    token: TokenInUse,
    router: Router,
    app: &App,
) {
    let after_response = AfterResponse::default();
    let request_after_response = after_response.clone();
    let service = router.map_request(move |mut request: hyper::Request<hyper::body::Incoming>| {
        request.extensions_mut().insert(peer);
        request.extensions_mut().insert(request_after_response.clone());
        request.extensions_mut().insert(token.clone());
        request.map(Body::new)
    });
    let service = TowerToHyperService::new(service.map_err(|never: !| match never {}));
    let is_upgraded = Arc::new(AtomicBool::new(false));
    let stream = ExplainingStream::new(stream, Arc::clone(&app.limits), Arc::clone(&is_upgraded));
    let mut http_connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(app.limits.head_timeout)
        .max_buf_size(app.limits.head_bytes_max)
        .max_headers(app.limits.headers_max)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    let result = tokio::select! {
        result = &mut http_connection => result,
        () = app.shutdown.cancelled() => {
            std::pin::Pin::new(&mut http_connection).graceful_shutdown();
            (&mut http_connection).await
        }
    };
    if let Err(why) = &result {
        debug!(%why, "a connection ended early");
    }
    let has_responded = result.err().is_none_or(|why| why.is_parse_too_large());
    if let Some(task) = after_response.take() {
        is_upgraded.store(true, Ordering::Relaxed);
        drop(http_connection);
        task.await;
    } else if has_responded && let Some(parts) = http_connection.into_parts() {
        let closed = timeout(app.limits.linger_timeout, linger(parts.io.into_inner()));
        app.shutdown.run_until_cancelled(closed).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_response_to_too_many_connections_is_complete() {
        let text = std::str::from_utf8(TOO_MANY_CONNECTIONS).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(&format!("Content-Length: {}", body.len())), "{}", body.len());
        let problem: fizz_wire::Problem = serde_json::from_str(body).unwrap();
        assert_eq!(problem.status, 503);
    }
}
