//! What the daemon tells the HTTP proxy: routes and certificates. The proxy has no other state.

use std::{collections::BTreeMap, fmt, net::SocketAddr};

use fizz_model::spec::{BackendProtocol, HeaderEdits, PathMatch, RouteTls};
use serde::{Deserialize, Serialize};

/// The scheme of a listening socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scheme {
    /// HTTP/1.1, and HTTP/2 with prior knowledge.
    Http,
    /// HTTP/1.1 and HTTP/2 over TLS.
    Https,
}

impl Scheme {
    /// The scheme as in a URL.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
        }
    }
}

/// An address at which the proxy accepts connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listen {
    /// The protocol that clients use there.
    pub scheme: Scheme,
    /// The address. `[::]` stands for all addresses of both families, also on a host without IPv6.
    pub address: SocketAddr,
}

/// All routes of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routes {
    /// The routes. No two are for the same requests.
    pub routes: Vec<Route>,
    /// The port in the URL of redirects from HTTP to HTTPS.
    pub https_port: u16,
    /// The address ranges of proxies in front of this one, as `10.0.0.0/8`. Their `X-Forwarded-*` headers are believed.
    pub trusted_proxies: Vec<String>,
}

/// A route with its backends. [`HttpRoute`](fizz_model::spec::HttpRoute) explains the fields that both types have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The route's name in metrics and logs: its host and path.
    pub name: String,
    /// The service, as `PROJECT/SERVICE`.
    pub service: String,
    /// The host in lower case, which may be a wildcard. `None`: any host.
    pub host: Option<String>,
    /// The request paths that it matches.
    pub path: PathMatch,
    /// Whether it serves HTTP, HTTPS or both.
    pub tls: RouteTls,
    /// The protocol of the backends.
    pub protocol: BackendProtocol,
    /// The prefix to remove from paths.
    pub strip: Option<String>,
    /// How long a backend may take to begin its response.
    pub timeout_ms: Option<u64>,
    /// Whether connections to backends begin with a header of the PROXY protocol.
    pub proxy_protocol: bool,
    /// The hashes of the users' passwords.
    pub basic_auth: BTreeMap<String, String>,
    /// Changes to the headers of requests.
    pub request_headers: HeaderEdits,
    /// Changes to the headers of responses.
    pub response_headers: HeaderEdits,
    /// The address ranges of the clients that are allowed. If empty, all are.
    pub allow: Vec<String>,
    /// Whether the backend is selected by the client's address.
    pub affinity: bool,
    /// The replicas that get new requests.
    pub backends: Vec<Backend>,
}

/// A replica's port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    /// Its address.
    pub address: SocketAddr,
    /// Its share of the route's requests. With 0 it gets only those that no other backend accepts.
    pub weight: u32,
}

/// All certificates of a node, and its answers to ACME challenges (RFC 8555, section 8).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificates {
    /// The certificates. Of several for one name, the first is used; an exact name comes before a wildcard.
    pub certificates: Vec<Certificate>,
    /// The certificate for clients that name no host, or one without a certificate. Its names are ignored.
    pub fallback: Option<Certificate>,
    /// The thumbprint of the ACME account's key, with which HTTP-01 challenges are answered.
    pub account_thumbprint: Option<String>,
    /// The certificates that answer TLS-ALPN-01 challenges (RFC 8737).
    pub challenges: Vec<Certificate>,
}

/// A certificate with its private key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// The host names that it is used for, which may be wildcards.
    pub names: Vec<String>,
    /// The chain, with the server's certificate first, and the private key, in PEM.
    pub pem: String,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Certificate").field(&self.names).finish()
    }
}

impl From<Scheme> for fizz_wire::HttpScheme {
    fn from(scheme: Scheme) -> Self {
        match scheme {
            Scheme::Http => Self::Http,
            Scheme::Https => Self::Https,
        }
    }
}
