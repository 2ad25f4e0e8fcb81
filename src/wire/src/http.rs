//! The HTTP routes of services, the nodes' HTTP proxies that serve them, and their access log.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{CertificateState, text_enum::text_enum};

text_enum! {
    /// How a route's path is compared with that of a request.
    pub enum PathMatch {
        /// The path and those below it.
        Segments = "segments",
        /// All paths that begin with its text.
        Prefix = "prefix",
        /// The path alone.
        Exact = "exact",
    }
}

text_enum! {
    /// The schemes by which a route's requests arrive.
    pub enum RouteTls {
        /// HTTPS, with a redirect from HTTP.
        Redirect = "redirect",
        /// HTTPS and HTTP.
        Optional = "optional",
        /// HTTP alone.
        Off = "off",
    }
}

text_enum! {
    /// The scheme of a request or a listener.
    pub enum HttpScheme {
        /// Without TLS.
        Http = "http",
        /// With TLS.
        Https = "https",
    }
}

text_enum! {
    /// Whether a proxy listens at one of its addresses.
    pub enum HttpListenerState {
        /// It does.
        Listening = "listening",
        /// It leaves the port to a service that publishes it.
        Published = "published",
        /// It leaves the port to another program.
        Taken = "taken",
        /// The address could not be bound.
        Failed = "failed",
    }
}

/// An HTTP route of a deployed service.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct HttpRoute {
    /// Its host and path, as metrics name it.
    pub name: String,
    /// Its host; absent if it is for any host.
    pub host: Option<String>,
    /// Its path.
    pub path: String,
    /// How the path is compared.
    pub path_match: PathMatch,
    /// The schemes of its requests.
    pub tls: RouteTls,
    /// Its service, as `PROJECT/SERVICE`.
    pub service: String,
    /// The container's port.
    pub port: u16,
    /// The number of the service's replicas that are healthy.
    pub replicas: u32,
    /// The state of its host's certificate, if it needs one.
    pub certificate: Option<CertificateState>,
    /// The proxy whose labels it was derived from, such as `traefik`.
    pub from: Option<String>,
    /// The service that gets its requests instead, as it has a route for the same ones.
    pub shadowed_by: Option<String>,
}

/// The HTTP proxy of a node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct HttpProxy {
    /// The node's id.
    pub node: String,
    /// The node's name.
    pub node_name: String,
    /// Whether the node's configuration lets it serve routes.
    pub enabled: bool,
    /// The id of its process; absent if none runs.
    pub process: Option<u32>,
    /// Its addresses. There are none while no service has routes.
    pub listeners: Vec<HttpListener>,
    /// Why it could not be started or configured.
    pub error: Option<String>,
    /// The open connections of clients.
    pub connections: u64,
    /// The requests that matched no route, since its process started.
    pub unrouted: u64,
    /// The requests of each route, since its process started.
    pub routes: Vec<HttpTraffic>,
}

/// An address of a proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HttpListener {
    /// The scheme that it is for.
    pub scheme: HttpScheme,
    /// The address and port.
    pub address: String,
    /// Whether the proxy listens there.
    pub state: HttpListenerState,
    /// If it does not: the service, the program, or the error.
    pub reason: Option<String>,
}

impl HttpListener {
    /// The address, and what keeps the proxy from it, for people: `[::]:80 to nginx (process 7)`.
    #[must_use]
    pub fn summary(&self) -> String {
        let (address, reason) =
            (&self.address, self.reason.as_deref().unwrap_or("another project"));
        match self.state {
            HttpListenerState::Listening => address.clone(),
            HttpListenerState::Published => {
                format!("{address} to {reason}, which publishes that port")
            }
            HttpListenerState::Taken => format!("{address} to {reason}"),
            HttpListenerState::Failed | HttpListenerState::Other(_) => {
                format!("{address} unbound: {reason}")
            }
        }
    }
}

/// The requests of a route through one proxy.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct HttpTraffic {
    /// The route's name.
    pub route: String,
    /// Its service, as `PROJECT/SERVICE`.
    pub service: String,
    /// The numbers of responses by the first digit of their status, from 1 to 5.
    pub responses: Vec<u64>,
    /// The requests that were sent a second time.
    pub retries: u64,
    /// The requests by their duration. Each is in one bucket.
    pub durations: Vec<DurationBucket>,
    /// The sum of all durations, in microseconds.
    pub duration_sum_us: u64,
}

/// The requests that took longer than those of the previous bucket, and up to a bound.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct DurationBucket {
    /// The bound; absent in the last bucket.
    pub up_to_ms: Option<u64>,
    /// The number of requests.
    pub requests: u64,
}

/// A line of the access log: a request, or a warning.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct HttpLogEntry {
    /// The name of the node whose proxy it is about.
    pub node: String,
    /// The request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<HttpRequest>,
    /// Why requests of the node are missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A request that a proxy has answered.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct HttpRequest {
    /// When it arrived.
    pub at_ms: u64,
    /// The client's address.
    pub client: String,
    /// Its scheme.
    pub scheme: HttpScheme,
    /// Its version of HTTP.
    pub version: String,
    /// Its method.
    pub method: String,
    /// Its host.
    pub host: String,
    /// Its path. The query is left out, as it often has credentials.
    pub path: String,
    /// The status of the response.
    pub status: u16,
    /// How long it took, in microseconds.
    pub duration_us: u64,
    /// The service of its route, as `PROJECT/SERVICE`; absent if no route matched.
    pub service: Option<String>,
    /// The address of the replica that it was sent to.
    pub backend: Option<String>,
    /// Why the proxy answered with an error of its own.
    pub error: Option<String>,
}
