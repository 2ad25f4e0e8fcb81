//! The HTTP routes of services, the nodes' HTTP proxies that serve them, and their access log.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{CertificateState, text_enum::text_enum};

text_enum! {
    /// How a route's path is matched against a request's path.
    pub enum PathMatch {
        /// The path and those below it.
        Segments = "segments",
        /// All paths that begin with its text.
        Prefix = "prefix",
        /// Only the exact path.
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
        /// HTTP only.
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
        /// It is listening.
        Listening = "listening",
        /// It is not listening, because a service publishes the port.
        Published = "published",
        /// It is not listening, because another program uses the port.
        Taken = "taken",
        /// The address could not be bound.
        Failed = "failed",
    }
}

/// An HTTP route of a deployed service.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct HttpRoute {
    /// Its host and path, as they appear in metrics.
    pub name: String,
    /// Its host; absent if it matches any host.
    pub host: Option<String>,
    /// Its path.
    pub path: String,
    /// How the path is matched.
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
    /// The service that receives its requests instead, because it has a route for the same requests.
    pub shadowed_by: Option<String>,
    /// Why it denies all its requests, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denied: Option<String>,
    /// Whether clients need a password, or a session with a service for forward authentication.
    #[serde(default)]
    pub login: bool,
    /// The address ranges that clients must be in. If empty, all addresses are allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allow: Vec<String>,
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
    /// Its process id; absent if it is not running.
    pub process: Option<u32>,
    /// Its addresses. There are none while no service has routes.
    pub listeners: Vec<HttpListener>,
    /// Why it could not be started or configured.
    pub error: Option<String>,
    /// The number of open client connections.
    pub connections: u64,
    /// The requests that matched no route, since its process started.
    pub unrouted: u64,
    /// The requests of each route, since its process started.
    pub routes: Vec<HttpTraffic>,
    /// The services with routes that run only on other nodes, in networks that this node can't reach.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable_services: Vec<String>,
}

/// An address of a proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HttpListener {
    /// The scheme that it serves.
    pub scheme: HttpScheme,
    /// The address and port.
    pub address: String,
    /// Whether the proxy is listening on it.
    pub state: HttpListenerState,
    /// If it is not listening: the service or program that uses the port, or the error.
    pub reason: Option<String>,
}

impl HttpListener {
    /// The address, and what keeps the proxy from it, for people: `[::]:80: the port is in use by nginx (process 7)`.
    #[must_use]
    pub fn summary(&self) -> String {
        let address = &self.address;
        let reason = self.reason.as_deref().unwrap_or("another project");
        match self.state {
            HttpListenerState::Listening => address.clone(),
            HttpListenerState::Published => {
                format!("{address}: the port is published by {reason}")
            }
            HttpListenerState::Taken => format!("{address}: the port is in use by {reason}"),
            HttpListenerState::Failed | HttpListenerState::Other(_) => {
                format!("{address}: {reason}")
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
    /// The number of responses by status class, from 1xx to 5xx.
    pub responses: Vec<u64>,
    /// The number of requests that were retried.
    pub retries: u64,
    /// The requests by their duration. Each is in one bucket.
    pub durations: Vec<DurationBucket>,
    /// The sum of all durations, in microseconds.
    pub duration_sum_us: u64,
}

/// The requests that took longer than those of the previous bucket, up to an upper bound.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct DurationBucket {
    /// The upper bound; absent in the last bucket.
    pub up_to_ms: Option<u64>,
    /// The number of requests.
    pub requests: u64,
}

/// A line of the access log: a request, or a warning.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct HttpLogEntry {
    /// The name of the node that runs the proxy.
    pub node: String,
    /// The request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<HttpRequest>,
    /// Why requests from this node are missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A request that a proxy has handled.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct HttpRequest {
    /// When it arrived.
    pub at_ms: u64,
    /// The client's address.
    pub client: String,
    /// Its scheme.
    pub scheme: HttpScheme,
    /// Its HTTP version.
    pub version: String,
    /// Its method.
    pub method: String,
    /// Its host.
    pub host: String,
    /// Its path. The query is omitted, because it often contains credentials.
    pub path: String,
    /// The status of the response.
    pub status: u16,
    /// How long it took, in microseconds.
    pub duration_us: u64,
    /// The service of its route, as `PROJECT/SERVICE`; absent if no route matched.
    pub service: Option<String>,
    /// The address of the replica that it was sent to.
    pub backend: Option<String>,
    /// Why the proxy itself responded with an error.
    pub error: Option<String>,
}
