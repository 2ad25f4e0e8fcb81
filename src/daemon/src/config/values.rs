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
    /// On a single node `bridge`; in a cluster the kernel's WireGuard, else `userspace`.
    #[default]
    Auto,
    /// The runtime's own bridges, which connect containers of one node only.
    Bridge,
    /// A mesh of all nodes, by the kernel's WireGuard.
    Wireguard,
    /// A mesh of all nodes, by a WireGuard process: slower, for kernels without WireGuard.
    Userspace,
}

/// What forwards connections to published ports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IngressDriver {
    /// eBPF programs if the kernel accepts them, else the firewall.
    #[default]
    Auto,
    /// The firewall: slower, and replicas on other nodes do not see the client's address.
    Firewall,
}

/// The order of a service's addresses in DNS answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DnsOrder {
    /// Each address comes first in turn.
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
    /// The first of Docker and Podman that answers; containerd if neither is on the node.
    #[default]
    Auto,
    /// Docker.
    Docker,
    /// Podman.
    Podman,
    /// containerd.
    Containerd,
    /// None: the node runs no containers.
    None,
}

/// The lowest severity that is logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Errors only.
    Error,
    /// Also warnings.
    Warn,
    /// Also events that users notice.
    #[default]
    Info,
    /// Also details for the diagnosis of problems.
    Debug,
    /// Everything, including messages of libraries.
    Trace,
}

/// The format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text for people.
    #[default]
    Text,
    /// One JSON document on each line.
    Json,
}

/// Parses an address with its port.
pub(crate) fn parse_socket_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        format!(
            "`{text}` is not an address with a port: write one like 10.0.0.5:7780 or [fd00::5]:7780"
        )
    })
}

/// Parses a range of addresses.
pub(crate) fn parse_address_range(text: &str) -> Result<Ipv4Net, String> {
    text.parse().map_err(|_| {
        format!("`{text}` is not a range of IPv4 addresses: write one like 10.100.0.0/16")
    })
}

/// Parses the octal mode of a socket's file.
pub(crate) fn parse_file_mode(text: &str) -> Result<u32, String> {
    u32::from_str_radix(text, 8)
        .ok()
        .filter(|mode| mode & !0o777 == 0)
        .ok_or_else(|| format!("`{text}` is not a file mode: write three octal digits, like 0660"))
}

/// Parses a label, as `KEY=VALUE`.
pub(crate) fn parse_label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text
        .split_once('=')
        .ok_or_else(|| format!("`{text}` is not a label: write `key=value`, like `zone=cellar`"))?;
    check_label(key, None)?;
    Ok((key.to_owned(), value.to_owned()))
}
