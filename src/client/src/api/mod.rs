//! The client of the daemon's HTTP API: HTTP/1.1 over a Unix socket or TLS, with JSON, newline-delimited JSON,
//! server-sent events, tar streams, and sessions: upgraded connections to a process in a container. An error response
//! is a *problem* document (RFC 9457).

mod connection;
mod daemon;
mod json;
mod read_only;
mod route;
mod session;
mod stream;

use std::{pin::pin, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use futures_util::future::BoxFuture;
use hyper::{Method, Request, StatusCode, body::Body, header, upgrade::Upgraded};
use hyper_util::rt::TokioIo;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};

pub use connection::{HttpResponse, RequestBody, full_body};
pub(crate) use json::{JsonResponse, json_bytes};
pub use route::Route;
pub use session::{Frame, Session, SessionWriter};
pub use stream::Lines;

use fizz_wire::{self as wire, ProblemKind};

use crate::{
    context::{choice::DaemonChoice, cluster::ContextCluster},
    error::Error,
    notice::{Notice, Notifier},
};
use daemon::Daemon;
use json::{RESPONSE_BYTES_MAX, json_body};
use stream::{SseParser, malformed_response, next_event};

/// How often the client reconnects a broken event stream before it fails.
const RECONNECTS_MAX: u32 = 8;

/// The delay before the first reconnect. It doubles with each failure.
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// After this time without a response, the client probes whether the daemon answers at all.
const PROBE_DELAY: Duration = Duration::from_secs(10);

/// The timeout of that probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// A client of one daemon.
#[derive(Clone, Debug)]
pub struct Client {
    daemon: Daemon,
    notifier: Option<Notifier>,
    is_read_only: bool,
    has_consent: bool,
}

impl Client {
    /// The client of the selected daemon, which may be that of a context. It connects at its first request.
    ///
    /// A `notifier` means that a user is present: it gets the warnings, and `ssh` may ask for a password on the
    /// terminal. Without one, a node is reached by SSH only if another client has logged in already.
    pub fn new(choice: &DaemonChoice, notifier: Option<Notifier>) -> Result<Self, Error> {
        let daemon = Daemon::from_choice(choice, notifier.clone())?;
        Ok(Self { daemon, notifier, is_read_only: false, has_consent: false })
    }

    /// The client of the daemon at `unix:///PATH` or `https://NODE`. It discards warnings.
    pub fn for_host(host: &str) -> Result<Self, Error> {
        Self::new(&DaemonChoice::Host(host.to_owned()), None)
    }

    /// A client whose requests all fail with this reason. It postpones an error of [`Client::new`] until a daemon is
    /// needed.
    pub fn unavailable(reason: &Error, notifier: Option<Notifier>) -> Self {
        Self {
            daemon: Daemon::Unknown(reason.to_string()),
            notifier,
            is_read_only: false,
            has_consent: false,
        }
    }

    /// The client for a dry run. It refuses to send any request that may change something.
    #[doc(hidden)]
    #[must_use]
    pub fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    /// Tells the notifier, if there is one, that an operation has not reached a container.
    pub fn report_unreached(&self, text: &str) {
        if let Some(notifier) = &self.notifier {
            notifier.notify(Notice::Unreached(text));
        }
    }

    /// A client whose requests say yes to what they do to data, as `--yes` does. Without that, the daemon refuses a request that
    /// would delete data, leave it behind or put it at risk, with [`ProblemKind::Unconfirmed`].
    #[must_use]
    pub fn with_consent(&self) -> Self {
        Self { has_consent: true, ..self.clone() }
    }

    /// Passes a warning to the notifier, if there is one.
    pub(crate) fn warn(&self, text: &str) {
        if let Some(notifier) = &self.notifier {
            notifier.notify(Notice::Warning(text));
        }
    }

    /// Whether the selected daemon runs on this machine.
    pub fn is_local(&self) -> bool {
        matches!(self.daemon, Daemon::Local(_))
    }

    /// The command line that runs `command` on the daemon's host.
    pub fn command_on_daemon_host(&self, command: &str) -> String {
        self.daemon.command_on_daemon_host(command)
    }

    /// Refuses a command that concerns a single node if any of several nodes may answer. `command` is its name.
    pub fn require_single_node(&self, command: &str) -> Result<(), Error> {
        let (nodes, options) = self.daemon.nodes_and_context_options();
        if nodes.len() < 2 {
            return Ok(());
        }
        Err(Error::Usage(format!(
            "`fizz {command}` applies to a single node, but any of {} may respond; create a context for that node with \
             `fizz context create NODE {options}`",
            nodes.join(", "),
        )))
    }

    /// Stays with the context's node whatever its cluster, for a request that changes that.
    pub fn follow_node(&self) {
        if let Some(check) = self.daemon.cluster_check() {
            check.follow_node();
        }
    }

    /// Makes the context remember its node's cluster, after a request has changed that.
    pub fn remember_cluster(&self, cluster: &wire::Cluster) {
        if let Some(check) = self.daemon.cluster_check() {
            check.remember(ContextCluster::of_node(cluster.id.as_deref()));
        }
    }

    /// The error with which the daemon refuses the access token, if that is why a connection ended.
    pub async fn token_refusal(&self) -> Option<Error> {
        self.token_refusal_boxed().await
    }

    #[inline(never)]
    fn token_refusal_boxed(&self) -> BoxFuture<'_, Option<Error>> {
        Box::pin(async move {
            let Daemon::Tls(endpoint) = &self.daemon else { return None };
            let request =
                self.request(Method::GET, &Route::new(&["version"])).body(full_body("")).ok()?;
            let fetch = async {
                let stream = Box::new(endpoint.reconnect().await?);
                let mut response =
                    connection::exchange(&self.daemon, stream, request).await.ok()?;
                let is_refused = response.status == StatusCode::UNAUTHORIZED;
                let body = if is_refused {
                    response.read_body(RESPONSE_BYTES_MAX).await.ok()?
                } else {
                    vec![]
                };
                serde_json::from_slice(&body).ok()
            };
            let problem = timeout(PROBE_TIMEOUT, fetch).await.ok()??;
            Some(Error::Refused(Box::new(self.daemon.adapt_hint(problem))))
        })
    }

    /// Sends a GET request.
    pub async fn get<T: DeserializeOwned>(&self, route: &Route) -> Result<T, Error> {
        self.fetch(Method::GET, route).await?.decode()
    }

    /// Sends a GET request whose response is collected from several nodes. Also returns a warning for each missing
    /// node.
    pub async fn get_with_warnings<T: DeserializeOwned>(
        &self,
        route: &Route,
    ) -> Result<(T, Vec<String>), Error> {
        let response = self.fetch(Method::GET, route).await?;
        Ok((response.decode()?, response.warnings))
    }

    /// Sends a POST request.
    pub async fn post<T: DeserializeOwned>(
        &self,
        route: &Route,
        body: &impl Serialize,
    ) -> Result<T, Error> {
        let response = self.post_json(route, json_bytes(body)?).await?;
        JsonResponse::read(response).await?.decode()
    }

    /// Sends a PUT request.
    pub async fn put<T: DeserializeOwned>(
        &self,
        route: &Route,
        body: &impl Serialize,
    ) -> Result<T, Error> {
        let response = self.send(Method::PUT, route, "application/json", json_body(body)?).await?;
        JsonResponse::read(response).await?.decode()
    }

    /// Sends a POST request without a body, which several nodes carry out. Also returns a warning for each node that
    /// did not.
    pub async fn post_with_warnings<T: DeserializeOwned>(
        &self,
        route: &Route,
    ) -> Result<(T, Vec<String>), Error> {
        let response = self.fetch(Method::POST, route).await?;
        Ok((response.decode()?, response.warnings))
    }

    /// Sends a POST request whose response is a stream of bytes.
    pub async fn post_for_bytes(
        &self,
        route: &Route,
        body: &impl Serialize,
    ) -> Result<HttpResponse, Error> {
        self.post_json(route, json_bytes(body)?).await
    }

    /// Sends a POST request whose body is encoded already.
    #[inline(never)]
    pub(crate) fn post_json<'a>(
        &'a self,
        route: &'a Route,
        body: Vec<u8>,
    ) -> BoxFuture<'a, Result<HttpResponse, Error>> {
        Box::pin(async move {
            let is_read_only = self.is_read_only && !read_only::is_dry_run(&body);
            let client = Self { is_read_only, ..self.clone() };
            client.send(Method::POST, route, "application/json", full_body(body)).await
        })
    }

    /// Sends a DELETE request. A response without a body is read as null.
    pub async fn delete<T: DeserializeOwned>(&self, route: &Route) -> Result<T, Error> {
        self.fetch(Method::DELETE, route).await?.decode()
    }

    /// Sends a GET request whose response has one JSON document per line.
    pub async fn get_lines<T: DeserializeOwned>(&self, route: &Route) -> Result<Lines<T>, Error> {
        Ok(Lines::new(self.download(route).await?))
    }

    /// Sends a POST request whose response has one JSON document per line.
    pub async fn post_lines<T: DeserializeOwned>(
        &self,
        route: &Route,
        body: &impl Serialize,
    ) -> Result<Lines<T>, Error> {
        Ok(Lines::new(self.post_json(route, json_bytes(body)?).await?))
    }

    /// Sends a tar stream.
    pub async fn upload(
        &self,
        method: Method,
        route: &Route,
        tar: RequestBody,
    ) -> Result<HttpResponse, Error> {
        self.send(method, route, "application/x-tar", tar).await
    }

    /// Uploads a Fizz binary for an upgrade.
    pub async fn upload_program(
        &self,
        route: &Route,
        program: RequestBody,
    ) -> Result<wire::Program, Error> {
        let response = self.send(Method::PUT, route, "application/octet-stream", program).await?;
        self.read_json(response).await
    }

    /// Sends the context of a build, and the credentials that its base images may need.
    pub(crate) async fn build(
        &self,
        route: &Route,
        context: RequestBody,
        credentials: &[wire::RegistryCredentials],
    ) -> Result<HttpResponse, Error> {
        let request = self.request_with_credentials(Method::POST, route, credentials)?;
        let request = request.header(header::CONTENT_TYPE, "application/x-tar");
        self.send_with_failover(request, context).await
    }

    /// Sends a GET request with the credentials for registries.
    pub(crate) async fn get_with_credentials<T: DeserializeOwned>(
        &self,
        route: &Route,
        credentials: &[wire::RegistryCredentials],
    ) -> Result<T, Error> {
        let request = self.request_with_credentials(Method::GET, route, credentials)?;
        self.read_json(self.send_with_failover(request, full_body("")).await?).await
    }

    fn request_with_credentials(
        &self,
        method: Method,
        route: &Route,
        credentials: &[wire::RegistryCredentials],
    ) -> Result<hyper::http::request::Builder, Error> {
        let json = BASE64.encode(json_bytes(&credentials)?);
        Ok(self.request(method, route).header(wire::header::CREDENTIALS, json))
    }

    /// Sends a GET request whose response is a stream of bytes.
    pub async fn download(&self, route: &Route) -> Result<HttpResponse, Error> {
        self.send(Method::GET, route, "", full_body("")).await
    }

    /// Sends a request of another program with this client's credentials, and returns the response whatever its status.
    pub async fn relay(
        &self,
        request: Request<RequestBody>,
    ) -> Result<hyper::Response<fizz_io::http_client::ResponseBody>, Error> {
        self.check_allowed(&request)?;
        let stream = self.daemon.connect().await?;
        Ok(connection::exchange(&self.daemon, stream, request).await?.response)
    }

    /// Streams the events after the one with the id `last_id`, or from now on.
    #[must_use]
    pub fn events(&self, project: Option<&str>, last_id: Option<u64>) -> Events {
        let route = Route::new(&["events"]).with_optional("project", project);
        Events { client: self.clone(), route, last_id, stream: None, failures: 0 }
    }

    /// Opens a session with a process in a container, by an HTTP upgrade of the connection.
    pub async fn open_session(
        &self,
        route: &Route,
        body: &impl Serialize,
    ) -> Result<Session, Error> {
        Ok(Session::new(self.upgrade(self.request(Method::POST, route), json_body(body)?).await?))
    }

    /// The same for a client that calls [`SessionWriter::detach`] if the process is to continue.
    pub(crate) async fn open_session_with_hang_up(
        &self,
        route: &Route,
        body: &impl Serialize,
    ) -> Result<Session, Error> {
        let request = self.request(Method::POST, route);
        let request = request.header(wire::header::DETACH, wire::header::DETACH_BY_FRAME);
        Ok(Session::new(self.upgrade(request, json_body(body)?).await?))
    }

    /// Opens a TCP connection to a port of a container, through the container's node.
    pub async fn connect_to_port(
        &self,
        container: &str,
        port: u16,
    ) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>, Error> {
        let route = Route::new(&["containers", container, "forward"]).with_param("port", port);
        self.upgrade(self.request(Method::POST, &route), full_body("")).await
    }

    async fn upgrade(
        &self,
        request: hyper::http::request::Builder,
        body: RequestBody,
    ) -> Result<TokioIo<Upgraded>, Error> {
        let request = request
            .header(header::CONNECTION, "Upgrade")
            .header(header::UPGRADE, wire::frame::PROTOCOL)
            .header(header::CONTENT_TYPE, "application/json");
        let reply = self.send_with_failover(request, body).await?;
        if reply.status != StatusCode::SWITCHING_PROTOCOLS {
            return Err(malformed_response("the connection was not upgraded to a session"));
        }
        reply.upgraded().await
    }

    /// Decodes the JSON body of a response. An empty body counts as null.
    pub async fn read_json<T: DeserializeOwned>(&self, response: HttpResponse) -> Result<T, Error> {
        JsonResponse::read(response).await?.decode()
    }

    /// Sends a request without a body, and reads the whole response.
    #[inline(never)]
    pub(crate) fn fetch<'a>(
        &'a self,
        method: Method,
        route: &'a Route,
    ) -> BoxFuture<'a, Result<JsonResponse, Error>> {
        Box::pin(async move {
            let response = self.send(method, route, "", full_body("")).await?;
            JsonResponse::read(response).await
        })
    }

    fn request(&self, method: Method, route: &Route) -> hyper::http::request::Builder {
        let request = Request::builder()
            .method(method)
            .uri(route.as_str())
            .header(header::HOST, "fizz")
            .header(header::USER_AGENT, concat!("fizz/", env!("CARGO_PKG_VERSION")));
        if self.has_consent { request.header(wire::header::YES, "true") } else { request }
    }

    async fn send(
        &self,
        method: Method,
        route: &Route,
        content_type: &str,
        body: RequestBody,
    ) -> Result<HttpResponse, Error> {
        let mut request = self.request(method, route);
        if !content_type.is_empty() {
            request = request.header(header::CONTENT_TYPE, content_type);
        }
        self.send_with_failover(request, body).await
    }

    #[inline(never)]
    fn send_with_failover(
        &self,
        request: hyper::http::request::Builder,
        body: RequestBody,
    ) -> BoxFuture<'_, Result<HttpResponse, Error>> {
        Box::pin(async move {
            let request = request
                .body(body)
                .map_err(|error| Error::Usage(format!("can't build the request: {error}")))?;
            let (parts, body) = request.into_parts();
            // A request with a body can't be repeated. Commands begin with a request that has none.
            let mut remaining_nodes =
                if body.is_end_stream() { self.daemon.other_node_count() } else { 0 };
            let mut request = Request::from_parts(parts.clone(), body);
            loop {
                match self.send_once(request).await {
                    // A node that has just started refuses all requests for a moment.
                    Err(Error::Refused(problem))
                        if remaining_nodes > 0 && problem.kind == ProblemKind::NotReady =>
                    {
                        remaining_nodes -= 1;
                        self.daemon.switch_node(&problem.detail);
                        request = Request::from_parts(parts.clone(), full_body(""));
                    }
                    result => return result,
                }
            }
        })
    }

    async fn send_once(&self, request: Request<RequestBody>) -> Result<HttpResponse, Error> {
        self.check_allowed(&request)?;
        let stream = self.daemon.connect().await?;
        let exchange = connection::exchange(&self.daemon, stream, request);
        let mut response = self.wait_for_response(exchange).await?;
        if response.status.is_success() || response.status == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(response);
        }
        let body = response.read_body(RESPONSE_BYTES_MAX).await?;
        match serde_json::from_slice(&body) {
            Ok(problem) => Err(Error::Refused(Box::new(self.daemon.adapt_hint(problem)))),
            Err(_) => Err(self.unexpected_response(response.status).await),
        }
    }

    fn check_allowed(&self, request: &Request<RequestBody>) -> Result<(), Error> {
        if self.is_read_only {
            read_only::check(request.method(), request.uri().path())?;
        }
        Ok(())
    }

    /// Waits for a response. After [`PROBE_DELAY`] it probes the daemon, and warns if that does not answer.
    async fn wait_for_response<T>(&self, response: impl Future<Output = T>) -> T {
        let mut response = pin!(response);
        if let Ok(response) = timeout(PROBE_DELAY, &mut response).await {
            return response;
        }
        let warning = async {
            if self.notifier.is_some() && !self.is_responsive().await {
                self.warn(&format!(
                    "the daemon at {} is not responding; still waiting\n  hint: check its status with `{}` and its log \
                     with `{}`",
                    self.daemon,
                    self.daemon.command_on_daemon_host("systemctl status fizz"),
                    self.daemon.command_on_daemon_host("journalctl -u fizz"),
                ));
            }
            std::future::pending().await
        };
        tokio::select! {
            response = response => response,
            never = warning => never,
        }
    }

    /// Whether the daemon answers a request for its version in time.
    async fn is_responsive(&self) -> bool {
        timeout(PROBE_TIMEOUT, self.request_version()).await.is_ok()
    }

    async fn request_version(&self) -> Result<HttpResponse, Error> {
        let request = self.request(Method::GET, &Route::new(&["version"])).body(full_body(""));
        let request = request.map_err(|error| Error::Usage(error.to_string()))?;
        let stream = self.daemon.connect().await?;
        connection::exchange(&self.daemon, stream, request).await
    }

    /// The error for a response that is not a problem document: it comes from another version of Fizz, or from another
    /// program.
    async fn unexpected_response(&self, status: StatusCode) -> Error {
        let version = match self.request_version().await {
            Ok(response) if response.status.is_success() => {
                self.read_json::<wire::Version>(response).await.ok()
            }
            Ok(_) | Err(_) => None,
        };
        match version {
            Some(version) => Error::Daemon {
                message: format!(
                    "the daemon (Fizz {}, API {}) does not support this request from the client (Fizz {}): {status}",
                    version.version,
                    version.api,
                    env!("CARGO_PKG_VERSION"),
                ),
                hint: "use the same version of Fizz for both; restart the daemon after an upgrade"
                    .into(),
            },
            None => connection::not_a_daemon(&self.daemon, &status),
        }
    }
}

/// A stream of the daemon's events, which reconnects after a restart of the daemon.
#[derive(Debug)]
pub struct Events {
    client: Client,
    route: Route,
    /// The id of the last event that was received.
    last_id: Option<u64>,
    stream: Option<(HttpResponse, SseParser)>,
    /// How many connections failed since the last event.
    failures: u32,
}

impl Events {
    /// The next event. This is cancel safe.
    pub async fn next(&mut self) -> Result<wire::Event, Error> {
        loop {
            match self.try_next().await {
                Ok(Some(event)) => {
                    self.last_id = Some(event.id);
                    self.failures = 0;
                    return Ok(event);
                }
                Err(error @ Error::Refused(_)) => return Err(error),
                Err(error) if self.failures >= RECONNECTS_MAX => return Err(error),
                Ok(None) | Err(_) => {
                    self.stream = None;
                    let delay = RECONNECT_DELAY * 2_u32.saturating_pow(self.failures.min(6));
                    self.failures = (self.failures + 1).min(RECONNECTS_MAX);
                    tokio::time::sleep(delay).await;
                }
            }
        }
    }

    /// Connects, so that the stream has every event from now on.
    pub async fn connect(&mut self) -> Result<(), Error> {
        if self.stream.is_none() {
            let mut request = self
                .client
                .request(Method::GET, &self.route)
                .header(header::ACCEPT, "text/event-stream");
            if let Some(last_id) = self.last_id {
                request = request.header("Last-Event-ID", last_id);
            }
            let response = self.client.send_with_failover(request, full_body("")).await?;
            self.stream = Some((response, SseParser::default()));
        }
        Ok(())
    }

    async fn try_next(&mut self) -> Result<Option<wire::Event>, Error> {
        self.connect().await?;
        match &mut self.stream {
            Some((response, parser)) => next_event(response, parser).await,
            None => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests;
