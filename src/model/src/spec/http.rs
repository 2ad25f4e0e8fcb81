//! The Compose field `x-fizz.http`: the requests that Fizz's HTTP proxy routes to a service.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::RouteFilters;
use crate::{HostName, Millis, ServiceName};

/// An HTTP route of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpRoute {
    /// The host that requests name. `None`: any host.
    pub host: Option<HostName>,
    /// The paths of the requests.
    pub path: PathMatch,
    /// Whether requests arrive by HTTP, by HTTPS, or by both.
    pub tls: RouteTls,
    /// The container's port.
    pub port: u16,
    /// The protocol that the container speaks there.
    pub protocol: BackendProtocol,
    /// A prefix that is removed from a request's path, if the path has it.
    pub strip: Option<String>,
    /// How long a replica may take to begin its response. `None`: the proxy's default.
    pub timeout: Option<Millis>,
    /// Whether connections to replicas begin with the client's address, in the PROXY protocol.
    pub proxy_protocol: bool,
    /// The users who may send requests, with the hashes of their passwords (htpasswd). If empty, everyone may.
    pub basic_auth: BTreeMap<String, String>,
    /// Changes to the headers of requests.
    pub request_headers: HeaderEdits,
    /// Changes to the headers of responses.
    pub response_headers: HeaderEdits,
    /// Access restrictions, redirects and other changes to requests and responses.
    pub filters: RouteFilters,
    /// `certificate.dns`: the job that publishes the DNS records of the ACME challenge for the host's certificate.
    pub dns_hook: Option<ServiceName>,
    /// `from`: the third-party proxy, such as Traefik, whose labels the route was derived from. `None`: the user has
    /// written the route.
    pub source: Option<ThirdPartyProxy>,
}

impl HttpRoute {
    /// The route that `- HOST` stands for: all paths, by HTTPS, with a redirect from HTTP.
    #[must_use]
    pub fn new(host: Option<HostName>, port: u16) -> Self {
        Self {
            host,
            path: PathMatch::default(),
            tls: RouteTls::default(),
            port,
            protocol: BackendProtocol::default(),
            strip: None,
            timeout: None,
            proxy_protocol: false,
            basic_auth: BTreeMap::new(),
            request_headers: HeaderEdits::new(),
            response_headers: HeaderEdits::new(),
            filters: RouteFilters::default(),
            dns_hook: None,
            source: None,
        }
    }

    /// Its host and path, for people: `shop.example.com/api`. `*` stands for any host.
    #[must_use]
    pub fn name(&self) -> String {
        let path = if self.path == PathMatch::default() { "" } else { self.path.as_str() };
        format!("{}{path}", self.host.as_ref().map_or("*", HostName::as_str))
    }

    /// Whether it can forward requests. Otherwise it only keeps wider routes from getting them.
    #[must_use]
    pub fn forwards(&self) -> bool {
        self.filters.deny.is_none()
    }

    /// The host that needs a certificate because of this route. A route that denies all requests needs none: its name
    /// may be private, and public CAs publish the names in their certificates.
    #[must_use]
    pub fn certificate_host(&self) -> Option<&HostName> {
        if self.tls.serves_https() && self.forwards() { self.host.as_ref() } else { None }
    }

    /// Whether clients need a password or a session.
    #[must_use]
    pub fn needs_login(&self) -> bool {
        !self.basic_auth.is_empty() || self.filters.forward_auth.is_some()
    }

    /// Whether both routes are for the same requests, so that only one of them can get these.
    #[must_use]
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let shares_scheme = (self.tls.forwards_http() && other.tls.forwards_http())
            || (self.tls.serves_https() && other.tls.serves_https());
        (&self.host, &self.path) == (&other.host, &other.path) && shares_scheme
    }
}

/// Headers by their names in lower case. A value replaces all values of the header; `None` removes it.
pub type HeaderEdits = BTreeMap<String, Option<String>>;

/// The paths of a route. Each begins with `/`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PathMatch {
    /// This path and those below it: `/api` matches `/api` and `/api/users`, but not `/apiary`.
    Segments(String),
    /// All paths that begin with this text, as with Traefik's `PathPrefix` and nginx's `location`.
    Prefix(String),
    /// This path alone.
    Exact(String),
}

impl Default for PathMatch {
    fn default() -> Self {
        Self::Segments("/".to_owned())
    }
}

impl PathMatch {
    /// The path.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            Self::Segments(path) | Self::Prefix(path) | Self::Exact(path) => path,
        }
    }

    /// Whether it matches a request's path.
    #[must_use]
    pub fn matches(&self, path: &str) -> bool {
        match self {
            Self::Segments(prefix) => path
                .strip_prefix(prefix.trim_end_matches('/'))
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
            Self::Prefix(prefix) => path.starts_with(prefix.as_str()),
            Self::Exact(exact) => path == exact,
        }
    }

    /// Of several routes of a host that match a request, the one with the greatest precedence gets it: an exact path,
    /// else the longest one.
    #[must_use]
    pub fn precedence(&self) -> (bool, usize, bool) {
        (matches!(self, Self::Exact(_)), self.as_str().len(), matches!(self, Self::Segments(_)))
    }
}

/// The schemes by which a route's requests arrive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RouteTls {
    /// HTTPS. Requests by HTTP are redirected there, unless another route forwards them.
    #[default]
    Redirect,
    /// HTTPS and HTTP.
    Optional,
    /// HTTP alone.
    Off,
}

impl RouteTls {
    /// Whether requests by HTTP are forwarded to the service.
    #[must_use]
    pub fn forwards_http(self) -> bool {
        self != Self::Redirect
    }

    /// Whether requests by HTTPS are forwarded to the service.
    #[must_use]
    pub fn serves_https(self) -> bool {
        self != Self::Off
    }
}

/// The protocol between the proxy and a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BackendProtocol {
    /// HTTP/1.1, with WebSocket.
    #[default]
    Http,
    /// HTTP/2 without TLS, as gRPC servers speak it.
    H2c,
    /// HTTP/1.1 over TLS. The replica's certificate is not verified.
    Https,
}

/// A proxy whose labels or variables Fizz reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThirdPartyProxy {
    /// Traefik's Docker and Swarm providers.
    Traefik,
    /// nginx-proxy and its ACME companion.
    NginxProxy,
    /// caddy-docker-proxy.
    Caddy,
}

impl ThirdPartyProxy {
    /// The value of `from` in a route.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Traefik => "traefik",
            Self::NginxProxy => "nginx-proxy",
            Self::Caddy => "caddy",
        }
    }
}
