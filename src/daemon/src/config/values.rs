//! The types and parsers of values that the file, flags and environment variables have in common.

use std::net::SocketAddr;

use fizz_cluster::topology::zone::AddressOrder;
use fizz_model::check_label;
use ipnet::Ipv4Net;
use serde::Deserialize;

/// The driver of the containers' networks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NetworkDriver {
    /// `bridge` on a single node; in a cluster, kernel WireGuard if available, otherwise `userspace`.
    #[default]
    Auto,
    /// The runtime's own bridges, which only connect containers on the same node.
    Bridge,
    /// A mesh across all nodes, using kernel WireGuard.
    Wireguard,
    /// A mesh across all nodes, using userspace WireGuard. Slower; for kernels without WireGuard.
    Userspace,
}

/// What forwards connections to published ports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IngressDriver {
    /// eBPF if the kernel supports it, otherwise the firewall.
    #[default]
    Auto,
    /// Always the firewall. Slower, and replicas on other nodes do not see the client's address.
    Firewall,
}

/// The order of a service's addresses in DNS answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DnsOrder {
    /// Round-robin order.
    #[default]
    Rotated,
    /// Addresses on the client's node come first.
    NearestFirst,
}

impl From<DnsOrder> for AddressOrder {
    fn from(order: DnsOrder) -> Self {
        match order {
            DnsOrder::Rotated => Self::Rotated,
            DnsOrder::NearestFirst => Self::NearestFirst,
        }
    }
}

/// The container runtime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RuntimeKind {
    /// The one that the node has used before. At first Docker or else Podman; containerd if neither is installed.
    #[default]
    Auto,
    /// Docker.
    Docker,
    /// Podman.
    Podman,
    /// containerd.
    Containerd,
    /// No runtime: the node runs no containers.
    None,
}

/// The lowest severity that is logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Errors only.
    Error,
    /// Errors and warnings.
    Warn,
    /// Errors, warnings and notable events.
    #[default]
    Info,
    /// Like `info`, plus details for troubleshooting.
    Debug,
    /// Everything, including messages from libraries.
    Trace,
}

/// The format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Parses an address with its port.
pub(crate) fn parse_socket_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        format!(
            "`{text}` is not an address with a port; use a value like 10.0.0.5:7780 or [fd00::5]:7780"
        )
    })
}

/// Parses a range of addresses.
pub(crate) fn parse_address_range(text: &str) -> Result<Ipv4Net, String> {
    text.parse().map_err(|_| {
        format!("`{text}` is not a range of IPv4 addresses; use a value like 10.100.0.0/16")
    })
}

/// Parses the octal mode of a socket's file.
pub(crate) fn parse_file_mode(text: &str) -> Result<u32, String> {
    u32::from_str_radix(text, 8)
        .ok()
        .filter(|mode| mode & !0o777 == 0)
        .ok_or_else(|| format!("`{text}` is not a file mode; use three octal digits, like 0660"))
}

/// Parses a label, as `KEY=VALUE`.
pub(crate) fn parse_label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text
        .split_once('=')
        .ok_or_else(|| format!("`{text}` is not a label; use `key=value`, like `zone=cellar`"))?;
    check_label(key, None)?;
    Ok((key.to_owned(), value.to_owned()))
}
