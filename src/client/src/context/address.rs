//! The addresses at which nodes serve the API by TLS: `node1`, `10.0.0.5:7782`, `[fd00::5]`.

use std::{borrow::Cow, fmt, net::Ipv6Addr, str::FromStr};

use tokio_rustls::rustls::pki_types::{IpAddr, ServerName};

/// The port of the API, for an address without a port.
const DEFAULT_PORT: u16 = 7782;

/// The address of a node's API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    /// The host name or IP address, for which the node's certificate must be valid.
    pub(super) name: ServerName<'static>,
    /// The TCP port.
    pub(super) port: u16,
}

impl NodeAddress {
    /// The host name or IP address, without brackets.
    pub(super) fn host(&self) -> Cow<'_, str> {
        self.name.to_str()
    }
}

impl FromStr for NodeAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = |reason: &str| format!("`{text}` is not a valid node address; {reason}");
        let invalid_form = || invalid("use HOST, HOST:PORT or [IPV6]:PORT");
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => rest
                .split_once(']')
                .filter(|(host, _)| host.parse::<Ipv6Addr>().is_ok())
                .ok_or_else(invalid_form)?,
            None if text.parse::<Ipv6Addr>().is_ok() => {
                return Err(invalid(&format!("put an IPv6 address in brackets: `[{text}]`")));
            }
            None => text.split_at(text.find(':').unwrap_or(text.len())),
        };
        let port = match port.strip_prefix(':') {
            Some(digits) => digits.parse().ok().filter(|port| *port != 0),
            None => port.is_empty().then_some(DEFAULT_PORT),
        };
        let name = ServerName::try_from(host.to_owned()).map_err(|_| invalid_form())?;
        Ok(Self { name, port: port.ok_or_else(invalid_form)? })
    }
}

impl fmt::Display for NodeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = self.host();
        let port = self.port;
        if matches!(self.name, ServerName::IpAddress(IpAddr::V6(_))) {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_the_default_port_unless_it_names_another() {
        for (text, expected) in [
            ("node1", "node1:7782"),
            ("node1.example.com:443", "node1.example.com:443"),
            ("10.0.0.5", "10.0.0.5:7782"),
            ("[fd00::5]", "[fd00::5]:7782"),
            ("[fd00::5]:1", "[fd00::5]:1"),
        ] {
            let address: NodeAddress = text.parse().unwrap();
            assert_eq!(address.to_string(), expected);
            assert_eq!(expected.parse(), Ok(address));
        }
    }

    #[test]
    fn the_error_for_an_invalid_address_says_how_to_write_one() {
        let parse_error = |text: &str| text.parse::<NodeAddress>().unwrap_err();
        for text in [
            "",
            ":1",
            "a:",
            "a:0",
            "a:70000",
            "a b",
            "ops@a",
            "https://a",
            "a/b",
            "[a]:1",
            "[::1",
            "[::1]1",
            "10.0.0.5:x",
        ] {
            assert!(parse_error(text).contains("use HOST, HOST:PORT or [IPV6]:PORT"), "{text}");
        }
        assert!(parse_error("fd00::5").ends_with("put an IPv6 address in brackets: `[fd00::5]`"));
    }
}
