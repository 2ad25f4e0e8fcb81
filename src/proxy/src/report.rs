//! What the proxy tells the daemon: counters and the access log.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::config::Scheme;

/// The inclusive upper bounds of the buckets in [`RouteStats::duration_buckets`].
pub const DURATION_BOUNDS_MS: &[u64] = &[1, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 10_000];

/// The counters of a proxy process. They begin at zero when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stats {
    /// The connections of clients that are open now.
    pub connections: u64,
    /// The requests that were refused before a route was found for them.
    pub unrouted: u64,
    /// The counters of the current routes, ordered by name and service.
    pub routes: Vec<RouteStats>,
}

/// The counters of all routes with one name and service. They last as long as such a route exists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteStats {
    /// The route's name.
    pub name: String,
    /// The service, as `PROJECT/SERVICE`.
    pub service: String,
    /// The responses by the class of their status, from 1xx to 5xx.
    pub responses: [u64; 5],
    /// The responses by [duration](LogEntry::duration_us), not cumulative: a bucket for each of [`DURATION_BOUNDS_MS`],
    /// and one for the rest.
    pub duration_buckets: Vec<u64>,
    /// The sum of the durations.
    pub duration_sum_us: u64,
    /// The requests that were tried a second time.
    pub retries: u64,
}

/// An entry of the access log. It is written when the response begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEntry {
    /// When the response began, since the Unix epoch.
    pub time_ms: u64,
    /// The client's address. Behind a trusted proxy, the address that this one has reported.
    pub client: IpAddr,
    /// The scheme of the socket at which the request arrived.
    pub scheme: Scheme,
    /// The version of HTTP, as `HTTP/1.1`.
    pub version: String,
    /// The request's method.
    pub method: String,
    /// The host in lower case, without the port. Empty if the request names no valid one.
    pub host: String,
    /// The path as the client sent it, without the query, which may contain secrets.
    pub path: String,
    /// The response's status; 499, as with nginx, if the client left before it.
    pub status: u16,
    /// The time from the head of the request to the head of the response.
    pub duration_us: u64,
    /// The service of the request's route.
    pub service: Option<String>,
    /// The backend that has answered, or was tried last.
    pub backend: Option<SocketAddr>,
    /// Why the proxy answered in place of a backend, in words for people.
    pub error: Option<String>,
}
