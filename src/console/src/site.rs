//! Where the console is served, and which requests belong there.

use std::{net::IpAddr, sync::Arc};

use hyper::{
    HeaderMap,
    header::{HOST, ORIGIN},
    http::uri::Authority,
};

use crate::links::Links;

/// Where the console is served.
pub enum Site {
    /// By HTTP on loopback. A browser with the secret gets the rights of the [`Api`](crate::Api)'s own credentials.
    Loopback(Arc<Links>),
    /// By HTTPS at this host, behind the HTTP proxy. The API checks each browser's credential.
    Published(String),
}

impl Site {
    /// Whether a request is for this site, and not from the page of another. The check of the host prevents DNS
    /// rebinding. Any port is accepted, as ports may be forwarded.
    pub(crate) fn accepts(&self, headers: &HeaderMap) -> bool {
        let authority = headers.get(HOST).map(|host| Authority::try_from(host.as_bytes()));
        let Some(Ok(authority)) = authority else { return false };
        let is_host = |name: &str| authority.host().eq_ignore_ascii_case(name);
        let (scheme, is_own_host) = match self {
            Self::Loopback(_) => {
                ("http", ["127.0.0.1", "localhost", "[::1]"].into_iter().any(is_host))
            }
            Self::Published(host) => ("https", is_host(host)),
        };
        let own_origin = format!("{scheme}://{authority}");
        is_own_host && headers.get_all(ORIGIN).iter().all(|origin| *origin == own_origin)
    }

    /// The browser's address, for the audit trail.
    pub(crate) fn browser(&self, headers: &HeaderMap, peer: IpAddr) -> IpAddr {
        let reported = || headers.get("x-real-ip")?.to_str().ok()?.parse().ok();
        match self {
            Self::Loopback(_) => peer,
            Self::Published(_) => reported().unwrap_or(peer),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(site: &Site, host: &str, origin: Option<&str>) -> bool {
        let headers = [Some((HOST, host)), origin.map(|origin| (ORIGIN, origin))];
        site.accepts(
            &headers
                .into_iter()
                .flatten()
                .map(|(name, text)| (name, text.parse().unwrap()))
                .collect(),
        )
    }

    #[test]
    fn only_requests_of_the_own_host_and_origin_are_accepted() {
        let loopback = Site::Loopback(Links::new().unwrap().into());
        assert!(accepts(&loopback, "127.0.0.1:80", None));
        assert!(accepts(&loopback, "localhost:9", Some("http://localhost:9")));
        for origin in ["http://localhost:8", "https://localhost:9", "http://a.test", "null", ""] {
            assert!(!accepts(&loopback, "localhost:9", Some(origin)), "{origin}");
        }
        assert!(!accepts(&loopback, "a.test:9", Some("http://a.test:9")));
        assert!(!loopback.accepts(&HeaderMap::new()));

        let published = Site::Published("c.a.test".to_owned());
        assert!(accepts(&published, "c.a.test", Some("https://c.a.test")));
        for origin in ["http://c.a.test", "https://b.a.test", "https://c.a.test.b.test"] {
            assert!(!accepts(&published, "c.a.test", Some(origin)), "{origin}");
        }
        assert!(!accepts(&published, "127.0.0.1:782", None));
    }
}
