//! The filters of an HTTP route: what the proxy does with a request other than forwarding it unchanged.

use serde::{Deserialize, Serialize};

/// The filters of a route, in the order in which the proxy applies them. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteFilters {
    /// `deny`: all requests are refused, for this reason.
    pub deny: Option<String>,
    /// `allow`: the address ranges of the clients that may send requests, such as `192.0.2.0/24`. If empty, all may.
    pub allow: Vec<String>,
    /// `rate_limit`: how many requests one client may send.
    pub rate_limit: Option<RateLimit>,
    /// `redirect`: the first of these that matches a request's URL answers it.
    pub redirects: Vec<Redirect>,
    /// `cors`: the other origins whose pages may read responses.
    pub cors: Option<Cors>,
    /// `max_body_size`: the maximum size of a request's body.
    pub body_bytes_max: Option<u64>,
    /// `forward_auth`: the service that decides whether a request is forwarded.
    pub forward_auth: Option<ForwardAuth>,
    /// `raw_path`: replicas get the path as the client wrote it, instead of its normal form.
    pub raw_path: bool,
    /// `add_prefix`: a prefix that is added to the path, after `strip`. It has no final slash.
    pub add_prefix: Option<String>,
    /// `sticky`: the cookie that keeps a client on one replica.
    pub sticky: Option<StickyCookie>,
    /// `compress`: text responses are compressed for clients that accept it.
    pub compress: bool,
}

/// A limit on the requests of each client address, on each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    /// The average number of requests in a period.
    pub requests: u32,
    /// The length of that period.
    pub period_ms: u64,
    /// The number of requests that may arrive at once.
    pub burst: u32,
}

/// A redirect by a pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redirect {
    /// A regular expression that is searched in the request's URL, which includes the scheme and the query.
    pub pattern: String,
    /// What replaces the match. `${1}` stands for the first group.
    pub replacement: String,
    /// Whether clients may remember the redirect.
    pub is_permanent: bool,
}

impl Redirect {
    /// The maximum size of a compiled pattern. The time for a match grows with it, in a proxy that all projects share.
    const COMPILED_BYTES_MAX: usize = 32 * 1024;

    /// Compiles a pattern.
    pub fn compile(pattern: &str) -> Result<regex_lite::Regex, regex_lite::Error> {
        regex_lite::RegexBuilder::new(pattern).size_limit(Self::COMPILED_BYTES_MAX).build()
    }
}

/// A policy for cross-origin resource sharing (CORS).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cors {
    /// The allowed origins, such as `https://shop.example.com`, or `*` for all.
    pub origins: Vec<String>,
    /// The methods that are allowed in addition to `GET`, `HEAD` and `POST`.
    pub methods: Vec<String>,
    /// The request headers that are allowed in addition to those that browsers always allow.
    pub headers: Vec<String>,
    /// The response headers that pages may read in addition to those that browsers always expose.
    pub expose_headers: Vec<String>,
    /// Whether requests may have cookies and passwords.
    pub credentials: bool,
    /// How long browsers may cache the answer to a preflight request.
    pub max_age_seconds: Option<u64>,
}

/// A service that is asked about each request. A 2xx status allows the request. The client gets any other response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardAuth {
    /// Its project. `None`: that of the route.
    pub project: Option<String>,
    /// Its name.
    pub service: String,
    /// The container's port.
    pub port: u16,
    /// The path and the query of the requests to it.
    pub path: String,
    /// The headers of its response that replace those of the request, in lower case.
    pub copy_headers: Vec<String>,
    /// The cookies of its response that the client gets with the replica's response.
    #[serde(default)]
    pub copy_cookies: Vec<String>,
}

/// The cookie that names a client's replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StickyCookie {
    /// Its name.
    pub name: String,
    /// Its `SameSite` attribute: `Lax`, `Strict` or `None`.
    pub same_site: String,
    /// How long browsers keep it. `None`: until they are closed.
    pub max_age_seconds: Option<u64>,
}

impl Default for StickyCookie {
    fn default() -> Self {
        Self { name: "fizz_replica".to_owned(), same_site: "Lax".to_owned(), max_age_seconds: None }
    }
}
