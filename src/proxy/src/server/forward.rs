//! Forwards a request to a backend, and its response to the client.
//!
//! A request is tried a second time only if that cannot repeat an effect (RFC 9110, section 9.2.2): if nothing of it
//! was sent, or if it is idempotent, has no body and got no answer.

use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use fizz_model::spec::BackendProtocol;
use hyper::{
    Request, Response, StatusCode, Uri, Version,
    body::{Body, Incoming},
    header::{CONNECTION, HOST, HeaderValue, TE, TRANSFER_ENCODING, UPGRADE},
    http::{request::Parts, uri::PathAndQuery},
    upgrade::OnUpgrade,
};
use hyper_util::rt::TokioIo;
use tokio::{
    io::copy_bidirectional,
    time::{Instant, timeout, timeout_at},
};

use super::{
    connect::{Connection, Usage},
    downstream::Downstream,
    error::Error,
    headers::{self, Origin, X_FORWARDED_PREFIX},
    host::Host,
    response::Content,
    route::Route,
    state::Server,
    upload::{Phase, Progress, Upload},
    upstream::{Lease, Upstream},
};
use crate::{
    limits::{CONNECT_TIMEOUT, RETRY_CONNECT_TIMEOUT, SMALL_BODY_BYTES_MAX, UPLOAD_TIMEOUT},
    sync::spawn,
};

/// A request that has passed the checks of its route.
pub(super) struct Forward<'a> {
    pub(super) server: &'a Server,
    pub(super) downstream: &'a Arc<Downstream>,
    pub(super) route: &'a Route,
    pub(super) origin: Origin,
    pub(super) host: &'a Host,
    /// The normalized path.
    pub(super) path: &'a str,
    /// The backend that was tried last.
    pub(super) backend: &'a mut Option<SocketAddr>,
}

/// A failed attempt.
struct Failure {
    error: Error,
    /// The request, if it may be sent again.
    retry: Option<Box<Request<Upload>>>,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, retry: None }
    }
}

impl Forward<'_> {
    pub(super) async fn run(
        mut self,
        mut head: Parts,
        body: Incoming,
    ) -> Result<Response<Content>, Error> {
        let upgrade = self.take_upgrade(&mut head);
        let body = Upload::new(body, self.downstream);
        let length = body.size_hint().exact();
        self.rewrite_head(&mut head, upgrade.as_ref().map(|(protocol, _)| protocol), length)?;
        let usage = if self.route.protocol == BackendProtocol::H2c {
            Usage::Multiplexed
        } else if upgrade.is_none() && length.is_some_and(|bytes| bytes <= SMALL_BODY_BYTES_MAX) {
            Usage::SmallRequests
        } else {
            Usage::Bulk
        };
        let mut response = self.exchange(Request::from_parts(head, body), usage).await?;

        let is_switching = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let protocol = is_switching.then(|| response.headers().get(UPGRADE).cloned());
        *response.version_mut() = Version::HTTP_11;
        headers::remove_hop_by_hop(response.headers_mut(), |_| false);
        if let Some(protocol) = protocol {
            let (protocol, (_, client)) = protocol.zip(upgrade).ok_or(Error::UnexpectedUpgrade)?;
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("upgrade"));
            response.headers_mut().insert(UPGRADE, protocol);
            spawn(tunnel(client, hyper::upgrade::on(&mut response), Arc::clone(self.downstream)));
        }
        Ok(response)
    }

    /// The protocol that the client wants to switch to, and its connection after the switch.
    fn take_upgrade(&self, head: &mut Parts) -> Option<(HeaderValue, OnUpgrade)> {
        let client = head.extensions.remove::<OnUpgrade>()?;
        let protocol = head.headers.get(UPGRADE)?.clone();
        // Through a tunnel of HTTP/2 the client could send requests that no route has checked.
        let is_possible = headers::has_element(&head.headers, &CONNECTION, "upgrade")
            && !headers::has_element(&head.headers, &UPGRADE, "h2c")
            && self.route.protocol != BackendProtocol::H2c;
        is_possible.then_some((protocol, client))
    }

    fn rewrite_head(
        &self,
        head: &mut Parts,
        upgrade: Option<&HeaderValue>,
        body_length: Option<u64>,
    ) -> Result<(), Error> {
        let headers = &mut head.headers;
        let accepts_trailers = headers::has_element(headers, &TE, "trailers");
        // hyper answers `Expect` itself. CGI would turn `Proxy` into the variable `HTTP_PROXY` (httpoxy).
        headers::remove_hop_by_hop(headers, |name| {
            matches!(name, "expect" | "proxy")
                || !self.origin.is_relayed && headers::is_forwarding(name)
        });
        headers.reserve(8);
        headers.insert(HOST, self.host_header()?);
        self.origin.add_headers(headers, self.downstream, self.host);
        let stripped = self.route.strip(self.path)?;
        if let Some((prefix, _)) = stripped {
            headers.insert(&X_FORWARDED_PREFIX, prefix.try_into().map_err(|_| Error::InvalidPath)?);
        }
        self.route.request_headers.apply(headers);
        if accepts_trailers {
            headers.insert(TE, HeaderValue::from_static("trailers"));
        }

        let target = with_path(&head.uri, stripped.as_ref().map_or(self.path, |(_, path)| path))?;
        if self.route.protocol == BackendProtocol::H2c {
            let host = headers.remove(HOST).ok_or(Error::InvalidHost)?;
            let uri =
                Uri::builder().scheme("http").authority(host.as_bytes()).path_and_query(target);
            (head.uri, head.version) =
                (uri.build().map_err(|_| Error::InvalidHost)?, Version::HTTP_2);
            return Ok(());
        }
        if head.version == Version::HTTP_2 {
            headers::join_cookies(headers);
        }
        if let Some(protocol) = upgrade {
            headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
            headers.insert(UPGRADE, protocol.clone());
        }
        if body_length.is_none() {
            // Without this, hyper drops the body of a GET.
            headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        (head.uri, head.version) = (target.into(), Version::HTTP_11);
        Ok(())
    }

    /// A client of HTTP/1.0 may name no host, but the backend needs one.
    fn host_header(&self) -> Result<HeaderValue, Error> {
        if self.host.authority.is_empty() {
            return self.downstream.local.to_string().try_into().map_err(|_| Error::InvalidHost);
        }
        Ok(self.host.authority.clone())
    }

    async fn exchange(
        &mut self,
        mut request: Request<Upload>,
        usage: Usage,
    ) -> Result<Response<Content>, Error> {
        loop {
            let is_retry = self.backend.is_some();
            let now = Instant::now();
            let upstream = self.select_backend(now)?;
            *self.backend = Some(upstream.endpoint.address);
            match self.attempt(upstream, request, usage, is_retry, now).await {
                Ok(response) => return Ok(response),
                Err(Failure { retry: Some(again), .. }) if !is_retry => request = *again,
                Err(Failure { error, .. }) => return Err(error),
            }
            self.route.counters.count_retry();
        }
    }

    fn select_backend(&self, now: Instant) -> Result<Arc<Upstream>, Error> {
        // The backends may have changed during an attempt or a password's hash.
        let has_waited = self.backend.is_some() || !self.route.basic_auth.is_empty();
        let router = has_waited.then(|| self.server.router.load());
        let route = match &router {
            Some(router) => router.successor(self.route).ok_or(Error::NoBackend)?,
            None => self.route,
        };
        let affinity = route.affinity.then_some(self.origin.client);
        route.balancer.select(affinity, *self.backend, now).cloned().ok_or(Error::NoBackend)
    }

    async fn attempt(
        &self,
        upstream: Arc<Upstream>,
        request: Request<Upload>,
        usage: Usage,
        is_retry: bool,
        now: Instant,
    ) -> Result<Response<Content>, Failure> {
        let worker = self.downstream.worker();
        // The last attempt does not risk a connection that the backend is just closing.
        let pooled = if is_retry { None } else { upstream.check_out(worker, usage, now) };
        let mut connection = match pooled {
            Some(connection) => connection,
            // Boxed, as this rare path would multiply the size of every request's future.
            None => match Box::pin(self.connect(&upstream, usage, is_retry)).await {
                Ok(connection) => connection,
                Err(error) => return Err(Failure { error, retry: Some(Box::new(request)) }),
            },
        };
        let progress = request.body().progress();
        let is_repeatable = !is_retry && progress.is_none() && request.method().is_idempotent();
        let copy = is_repeatable.then(|| copy_head(&request));
        let response = connection.send(request);
        let mut failed =
            match within_deadline(response, self.route.timeout, progress.as_deref()).await? {
                Ok(response) => {
                    let _lease = Lease::new(upstream, worker, connection);
                    return Ok(response.map(|body| Content::Backend { body, _lease }));
                }
                Err(failed) => failed,
            };
        if progress.is_some_and(|progress| progress.phase().0 == Phase::Failed) {
            return Err(Error::InvalidBody.into());
        }
        let retry = failed.take_message().or(copy.filter(|_| !failed.error().is_parse()));
        let error = Error::Backend(failed.into_error());
        if error.is_silence() {
            upstream.eject(Instant::now());
        }
        Err(Failure { error, retry: retry.map(Box::new) })
    }

    async fn connect(
        &self,
        upstream: &Upstream,
        usage: Usage,
        is_retry: bool,
    ) -> Result<Connection, Error> {
        let source = SocketAddr::new(self.origin.client, self.downstream.peer.port());
        let client = (source, self.downstream.local);
        let open = Connection::open(upstream.endpoint, usage, client, &self.server.connector);
        let limit = if is_retry { RETRY_CONNECT_TIMEOUT } else { CONNECT_TIMEOUT };
        timeout(limit, open)
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .inspect(|connection| upstream.register(self.downstream.worker(), connection))
            .inspect_err(|_| upstream.eject(Instant::now()))
            .map_err(Error::Connect)
    }
}

/// The path and the query of a URI, with another path.
pub(super) fn with_path(uri: &Uri, path: &str) -> Result<PathAndQuery, Error> {
    let target = match (uri.path_and_query(), uri.query()) {
        (Some(same), _) if path == uri.path() && same.as_str().starts_with('/') => {
            return Ok(same.clone());
        }
        (_, Some(query)) => format!("{path}?{query}"),
        (_, None) => path.to_owned(),
    };
    target.try_into().map_err(|_| Error::InvalidPath)
}

fn copy_head(request: &Request<Upload>) -> Request<Upload> {
    let mut copy = Request::default();
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.version_mut() = request.version();
    *copy.headers_mut() = request.headers().clone();
    copy
}

/// Waits for a response. The time counts from the last progress of the upload, and against the side that has to act.
async fn within_deadline<T>(
    response: impl Future<Output = T>,
    limit: Duration,
    upload: Option<&Progress>,
) -> Result<T, Error> {
    let mut response = pin!(response);
    let sent = Instant::now();
    let mut deadline = sent + limit;
    loop {
        if let Ok(response) = timeout_at(deadline, &mut response).await {
            return Ok(response);
        }
        let (phase, since) = upload.map_or((Phase::AwaitingBackend, sent), Progress::phase);
        let (allowed, error) = match phase {
            Phase::AwaitingBackend => (limit, Error::ResponseTimeout),
            Phase::AwaitingClient => (limit.max(UPLOAD_TIMEOUT), Error::UploadTimeout),
            Phase::Failed => return Err(Error::InvalidBody),
        };
        let now = Instant::now();
        if since + allowed <= now {
            return Err(error);
        }
        // The phase may change to one with an earlier deadline.
        deadline = (since + allowed).min(now + limit);
    }
}

/// Copies bytes in both directions after a switch of protocols. The client's connection counts until that ends.
async fn tunnel(client: OnUpgrade, backend: OnUpgrade, _downstream: Arc<Downstream>) {
    if let (Ok(client), Ok(backend)) = (client.await, backend.await) {
        let _ = copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(backend)).await;
    }
}
