//! Container names and host ports of a node that programs other than Fizz use.
//!
//! A node advertises them among its [local resources](LocalResource). Nodes with an earlier Fizz release ignore them.

use std::fmt;

use fizz_model::{ContainerName, LocalResource, spec::Protocol};

use super::usage::{HostPort, ResourceClaim};

/// The text for all addresses of the host.
const ANY_ADDRESS: &str = "*";

/// A container name or host port that a program other than Fizz uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TakenPortOrName {
    /// The name of a container that Fizz did not create.
    Name(ContainerName),
    /// A host port.
    Port {
        /// The host port.
        port: HostPort,
        /// The container or program that uses the port: `container proxy`, `nginx (process 7)`.
        owner: String,
    },
}

impl TakenPortOrName {
    /// The string that a node advertises for it.
    #[must_use]
    pub fn to_text(&self) -> String {
        match self {
            Self::Name(name) => LocalResource::TakenName(name.as_str()).to_string(),
            Self::Port { port: HostPort { address, port, protocol }, owner } => {
                let address = address.map_or_else(|| ANY_ADDRESS.to_owned(), |ip| ip.to_string());
                let text = format!("{}/{port}/{address}/{owner}", protocol.name());
                LocalResource::TakenPort(&text).to_string()
            }
        }
    }

    /// Parses an advertised string. `None` if it describes something else, such as a volume.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let resource = LocalResource::parse(text);
        if let LocalResource::TakenName(name) = resource {
            return name.parse().ok().map(Self::Name);
        }
        let LocalResource::TakenPort(text) = resource else { return None };
        let mut parts = text.splitn(4, '/');
        let name = parts.next()?;
        let protocol = Protocol::ALL.into_iter().find(|protocol| protocol.name() == name)?;
        let port = parts.next()?.parse().ok()?;
        let address = match parts.next()? {
            ANY_ADDRESS => None,
            address => Some(address.parse().ok()?),
        };
        let owner = parts.next()?.to_owned();
        Some(Self::Port { port: HostPort { address, port, protocol }, owner })
    }

    /// Whether a container with these resources needs the same name or port.
    #[must_use]
    pub fn conflicts_with(&self, resource_claim: &ResourceClaim) -> bool {
        match self {
            Self::Name(name) => resource_claim.name.as_ref() == Some(name),
            Self::Port { port, .. } => {
                resource_claim.ports.iter().any(|claimed| claimed.conflicts_with(port))
            }
        }
    }
}

impl fmt::Display for TakenPortOrName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => write!(
                f,
                "the name `{name}` is taken by a container that Fizz does not manage (remove it, or choose another \
                 `container_name`)"
            ),
            Self::Port { port: HostPort { port, protocol, .. }, owner } => write!(
                f,
                "host port {port}/{} is taken by {owner} (stop it, or publish another port)",
                protocol.name()
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken_port(address: Option<&str>, owner: &str) -> TakenPortOrName {
        TakenPortOrName::Port {
            port: HostPort {
                address: address.map(|text| text.parse().unwrap()),
                port: 53,
                protocol: Protocol::Udp,
            },
            owner: owner.to_owned(),
        }
    }

    #[test]
    fn published_strings_round_trip() {
        for (taken, text) in [
            (TakenPortOrName::Name("web".parse().unwrap()), "taken/name/web"),
            (taken_port(None, "container a"), "taken/port/udp/53/*/container a"),
            (taken_port(Some("::1"), "a/b (process 7)"), "taken/port/udp/53/::1/a/b (process 7)"),
        ] {
            assert_eq!(taken.to_text(), text);
            assert_eq!(TakenPortOrName::parse(text), Some(taken));
        }
        for other in ["data", "/srv", "image:0", "taken/", "taken/gpu/0", "taken/port/udp/x/*/a"] {
            assert_eq!(TakenPortOrName::parse(other), None, "{other}");
        }
    }
}
