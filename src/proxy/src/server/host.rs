//! The host that a request names (RFC 9110, section 7.2), and tables that are searched by it.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    net::Ipv6Addr,
};

use hyper::{
    Version,
    header::{HOST, HeaderValue},
    http::request::Parts,
};

use super::error::Error;

#[derive(Debug)]
pub(super) struct Host {
    /// The host and port as the client wrote them. Empty if a client of HTTP/1.0 names none.
    pub(super) authority: HeaderValue,
    /// The host in lower case, without the port and a final dot.
    pub(super) name: String,
    pub(super) port: Option<u16>,
}

impl Host {
    /// Reads the host from the request's target if that has one (RFC 9112, section 3.2.2), else from its header.
    pub(super) fn of_request(head: &Parts) -> Result<Self, Error> {
        let mut headers = head.headers.get_all(HOST).iter();
        let authority = match (head.uri.authority(), headers.next(), headers.next()) {
            (Some(authority), _, None) => HeaderValue::from_str(authority.as_str()).ok(),
            (None, Some(header), None) => Some(header.clone()),
            (None, None, _) if head.version == Version::HTTP_10 => {
                let authority = HeaderValue::from_static("");
                return Ok(Self { authority, name: String::new(), port: None });
            }
            (None, None, _) | (_, _, Some(_)) => None,
        };
        authority.and_then(Self::parse).ok_or(Error::InvalidHost)
    }

    fn parse(authority: HeaderValue) -> Option<Self> {
        let text = authority.to_str().ok()?;
        let (name, port) = match text.rsplit_once(':') {
            // The colon is part of an IPv6 address.
            Some(_) if text.ends_with(']') => (text, None),
            Some((name, "")) => (name, None),
            Some((_, port)) if port.starts_with('+') => return None,
            Some((name, port)) => (name, Some(port.parse().ok()?)),
            None => (text, None),
        };
        let name = name.strip_suffix('.').unwrap_or(name);
        let is_valid = match name.strip_prefix('[') {
            Some(address) => address.strip_suffix(']')?.parse::<Ipv6Addr>().is_ok(),
            None => {
                name.split('.').all(|label| !label.is_empty() && label.bytes().all(is_name_byte))
            }
        };
        let name = name.to_ascii_lowercase();
        is_valid.then_some(Self { authority, name, port })
    }
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

/// Values by host names and wildcards.
#[derive(Debug)]
pub(super) struct HostMap<T> {
    exact: BTreeMap<String, T>,
    /// By the domain after `*.`.
    wildcards: BTreeMap<String, T>,
}

impl<T> Default for HostMap<T> {
    fn default() -> Self {
        Self { exact: BTreeMap::new(), wildcards: BTreeMap::new() }
    }
}

impl<T> HostMap<T> {
    /// The entry of a name or a wildcard.
    pub(super) fn entry(&mut self, pattern: &str) -> Entry<'_, String, T> {
        match pattern.strip_prefix("*.") {
            Some(domain) => self.wildcards.entry(domain.to_owned()),
            None => self.exact.entry(pattern.to_owned()),
        }
    }

    pub(super) fn exact(&self, name: &str) -> Option<&T> {
        self.exact.get(name)
    }

    /// The value of a name, and then that of the wildcard for its first label.
    pub(super) fn matches(&self, name: &str) -> impl Iterator<Item = &T> {
        let wildcard = std::iter::once_with(move || self.wildcards.get(name.split_once('.')?.1));
        self.exact(name).into_iter().chain(wildcard.flatten())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &'static str) -> Option<(String, Option<u16>)> {
        Host::parse(HeaderValue::from_static(text)).map(|host| (host.name, host.port))
    }

    #[test]
    fn a_host_is_matched_without_case_port_and_final_dot() {
        assert_eq!(parse("Shop.Test.:8080"), Some(("shop.test".to_owned(), Some(8080))));
        assert_eq!(parse("[::1]:80"), Some(("[::1]".to_owned(), Some(80))));
        assert_eq!(parse("[::1]"), Some(("[::1]".to_owned(), None)));
    }

    #[test]
    fn what_is_no_host_is_refused() {
        for text in
            ["", "a b", "a/b", "user@a", "a..b", "a..", "a:b", "a:+1", "a:1:2", "[a]", "a\""]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
