//! Published ports.

use std::net::IpAddr;

/// A published port of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortSpec {
    /// The port in the container.
    pub target: u16,
    /// The ports on the host.
    pub published: PublishedPorts,
    /// The host address that it is published on. `None`: all addresses.
    pub host_ip: Option<IpAddr>,
    /// The transport protocol.
    pub protocol: Protocol,
    /// `mode: host`: whether only the container's node publishes it.
    pub host_mode: bool,
    /// Its name, for output.
    pub name: Option<String>,
    /// Its application protocol, such as `http`, for output.
    pub app_protocol: Option<String>,
}

impl PortSpec {
    /// The first and the last host port that it may be published on. `None`: the runtime chooses.
    #[must_use]
    pub fn range(&self) -> Option<(u16, u16)> {
        match self.published {
            PublishedPorts::Any => None,
            PublishedPorts::One(port) => Some((port, port)),
            PublishedPorts::Range(first, last) => Some((first, last)),
        }
    }
}

/// The host ports that a container port may be published on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PublishedPorts {
    /// A port that the runtime chooses.
    Any,
    /// This port.
    One(u16),
    /// One port of a range, from the first to the last.
    Range(u16, u16),
}

/// A transport protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Self; 3] = [Self::Tcp, Self::Udp, Self::Sctp];

    /// The protocol's name in Compose files and runtimes.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }

    /// The protocol's number in IP headers (IANA, Protocol Numbers).
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::Tcp => 6,
            Self::Udp => 17,
            Self::Sctp => 132,
        }
    }

    /// The protocol with this number.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.number() == number)
    }

    /// The protocol with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name() == name)
    }
}
