//! The headers that a proxy removes (RFC 9110, section 7.6.1), those that tell a backend about the client (RFC 7239 and
//! its predecessors), and those that a route changes.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use fizz_model::spec::HeaderEdits;
use hyper::{
    HeaderMap,
    header::{
        CONNECTION, CONTENT_LENGTH, COOKIE, FORWARDED, HeaderName, HeaderValue, TRANSFER_ENCODING,
    },
    http::uri::Authority,
};

use super::{auth::Ranges, downstream::Downstream, host::Host};
use crate::config::Scheme;

static X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
static X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
pub(super) static X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// The elements of a header that is a list, over all its lines.
pub(super) fn elements<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'a [u8]> + use<'a> {
    let lines = headers.get_all(name).into_iter();
    lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

pub(super) fn has_element(headers: &HeaderMap, name: &HeaderName, element: &str) -> bool {
    elements(headers, name).any(|other| other.eq_ignore_ascii_case(element.as_bytes()))
}

/// Removes the headers that are about one connection, and those that `is_unwanted` selects.
pub(super) fn remove_hop_by_hop(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    let mut names: Vec<HeaderName> = headers
        .keys()
        .filter(|name| is_hop_by_hop(name.as_str()) || is_unwanted(name.as_str()))
        .cloned()
        .collect();
    if names.contains(&TRANSFER_ENCODING) {
        names.push(CONTENT_LENGTH);
    }
    if names.contains(&CONNECTION) {
        let options = elements(headers, &CONNECTION);
        let options = options.filter(|option| !option.eq_ignore_ascii_case(b"keep-alive"));
        names.extend(options.flat_map(HeaderName::from_bytes));
    }
    for name in names {
        headers.remove(name);
    }
}

fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "connection"
            | "http2-settings"
            | "keep-alive"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "proxy-connection"
            | "te"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// Whether backends trust a header to come from a proxy. CGI and similar interfaces read `_` as `-`.
pub(super) fn is_forwarding(name: &str) -> bool {
    let begins_with = |prefix: &str| {
        let dashed = name.bytes().map(|byte| if byte == b'_' { b'-' } else { byte });
        dashed.take(prefix.len()).eq(prefix.bytes())
    };
    name == "forwarded" || begins_with("x-forwarded-") || begins_with("x-real-ip")
}

/// Joins the cookies that HTTP/2 sends as several headers (RFC 9113, section 8.2.3).
pub(super) fn join_cookies(headers: &mut HeaderMap) {
    if headers.get_all(COOKIE).iter().nth(1).is_some() {
        let cookies: Vec<&[u8]> =
            headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
        let joined = cookies.join(&b"; "[..]);
        set(headers, &COOKIE, joined);
    }
}

/// Sets a header to bytes that were taken from valid headers.
fn set(headers: &mut HeaderMap, name: &HeaderName, value: Vec<u8>) {
    if let Ok(value) = HeaderValue::from_maybe_shared(Bytes::from(value)) {
        headers.insert(name, value);
    }
}

/// Adds an element to a list, which becomes one line: many backends read only the first.
fn append(headers: &mut HeaderMap, name: &HeaderName, element: &[u8]) {
    let lines = headers.get_all(name).iter().map(HeaderValue::as_bytes);
    let joined = lines.chain([element]).collect::<Vec<_>>().join(&b", "[..]);
    set(headers, name, joined);
}

/// The origin of a request: the peer, or the client that a trusted proxy reports.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    pub(super) client: IpAddr,
    /// The scheme that the client has used.
    pub(super) scheme: Scheme,
    /// Whether the peer is a trusted proxy.
    pub(super) is_from_trusted_proxy: bool,
}

impl Origin {
    pub(super) fn of_peer(downstream: &Downstream) -> Self {
        Self {
            client: downstream.peer.ip(),
            scheme: downstream.scheme,
            is_from_trusted_proxy: false,
        }
    }

    /// If the peer is trusted, reads `X-Forwarded-For` from the right. The first untrusted address is the client.
    pub(super) fn resolve(mut self, headers: &HeaderMap, trusted: &Ranges) -> Self {
        self.is_from_trusted_proxy = trusted.contains(self.client);
        if !self.is_from_trusted_proxy {
            return self;
        }
        for address in elements(headers, &X_FORWARDED_FOR).rev().map_while(parse_address) {
            self.client = address;
            if !trusted.contains(address) {
                break;
            }
        }
        let scheme = elements(headers, &X_FORWARDED_PROTO).next();
        if scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https")) {
            self.scheme = Scheme::Https;
        }
        self
    }

    /// Tells the backend about the client. The forwarding headers of a peer that is not trusted must have been removed.
    pub(super) fn add_headers(self, headers: &mut HeaderMap, downstream: &Downstream, host: &Host) {
        let peer = &downstream.peer_header;
        let client = if self.is_from_trusted_proxy {
            append(headers, &X_FORWARDED_FOR, peer.as_bytes());
            HeaderValue::try_from(self.client.to_string()).unwrap_or_else(|_| peer.clone())
        } else {
            headers.insert(&X_FORWARDED_FOR, peer.clone());
            peer.clone()
        };
        // Frameworks prefer `Forwarded`, and differ in which element they read. Most load balancers pass on whatever
        // the client has written there. So it gets one element, which agrees with the other headers.
        let (open, close): (&[u8], &[u8]) =
            if self.client.is_ipv6() { (b"\"[", b"]\"") } else { (b"", b"") };
        let authority = self
            .is_from_trusted_proxy
            .then(|| elements(headers, &X_FORWARDED_HOST).next())
            .flatten();
        let authority = authority.filter(|text| Authority::try_from(*text).is_ok());
        let authority = authority.unwrap_or(host.authority.as_bytes());
        let scheme = self.scheme.as_str().as_bytes();
        let forwarded =
            [b"for=", open, client.as_bytes(), close, b";host=\"", authority, b"\";proto=", scheme]
                .concat();
        set(headers, &FORWARDED, forwarded);
        headers.insert(&X_REAL_IP, client);
        // The port that the client has used, which a port forwarding may have changed since.
        headers.entry(&X_FORWARDED_PORT).or_insert_with(|| match (host.port, self.scheme) {
            (Some(port), _) => port.into(),
            (None, Scheme::Http) => HeaderValue::from_static("80"),
            (None, Scheme::Https) => HeaderValue::from_static("443"),
        });
        headers.entry(&X_FORWARDED_HOST).or_insert_with(|| host.authority.clone());
        headers.entry(&X_FORWARDED_PROTO).or_insert(HeaderValue::from_static(self.scheme.as_str()));
    }
}

/// Parses an entry of `X-Forwarded-For`. Some proxies write a port, too.
fn parse_address(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?;
    let address = text.parse().or_else(|_| text.parse().map(|address: SocketAddr| address.ip()));
    address.ok().map(|address| address.to_canonical())
}

/// The parsed form of [`HeaderEdits`].
#[derive(Debug)]
pub(super) struct Edits(Vec<(HeaderName, Option<HeaderValue>)>);

impl Edits {
    /// Leaves out invalid headers, and those that would change where a message ends.
    pub(super) fn parse(edits: &HeaderEdits) -> Self {
        let mut parsed = Vec::new();
        for (name, value) in edits {
            if let Ok(name) = HeaderName::try_from(name)
                && let Ok(value) = value.as_ref().map(HeaderValue::try_from).transpose()
                && name != CONTENT_LENGTH
                && !is_hop_by_hop(name.as_str())
            {
                parsed.push((name, value));
            }
        }
        Self(parsed)
    }

    pub(super) fn apply(&self, headers: &mut HeaderMap) {
        for (name, value) in &self.0 {
            match value {
                Some(value) => headers.insert(name, value.clone()),
                None => headers.remove(name),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_last_address_that_a_trusted_proxy_vouches_for() {
        let trusted = Ranges::parse(&["10.0.0.0/8".to_owned()]);
        for (peer, list, client) in [
            ("192.0.2.1", "10.0.0.9", "192.0.2.1"),
            ("10.0.0.1", "192.0.2.7, 192.0.2.8, 10.0.0.2", "192.0.2.8"),
            ("10.0.0.1", "[2001:db8::1]:4711", "2001:db8::1"),
            ("10.0.0.1", "192.0.2.7, unknown", "10.0.0.1"),
        ] {
            let headers = HeaderMap::from_iter([(X_FORWARDED_FOR.clone(), list.parse().unwrap())]);
            let origin = Origin {
                client: peer.parse().unwrap(),
                scheme: Scheme::Http,
                is_from_trusted_proxy: false,
            };
            assert_eq!(origin.resolve(&headers, &trusted).client.to_string(), client, "{list}");
        }
    }
}
