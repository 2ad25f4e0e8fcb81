//! The nftables rules for imports on a gateway to other clusters.
//!
//! No link has an import's address. Connections to its open ports are redirected to the relay, which reads their original
//! destination. All others are refused before they are established, so that clients try their next address.

use std::{
    collections::BTreeSet,
    fmt::{Display, Write},
    net::{Ipv4Addr, SocketAddrV4},
};

use fizz_cluster::topology::RESOLVER;

/// The address at which the relay accepts the connections of all imports.
pub const RELAY_ADDRESS: SocketAddrV4 = SocketAddrV4::new(RESOLVER, 7784);

/// An import on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportRule {
    /// Its address.
    pub address: Ipv4Addr,
    /// The containers that may connect to it. Nodes always may.
    pub clients: BTreeSet<Ipv4Addr>,
    /// Its open ports. `None`: all are open.
    pub ports: Option<BTreeSet<u16>>,
}

/// The NAT rules for connections that arrive at this node, and for its own.
pub(super) fn redirections(imports: &[ImportRule]) -> (String, String) {
    let mut arriving = String::new();
    let mut own = String::new();
    for ImportRule { address, clients, ports } in imports {
        let ports = match ports {
            None => "meta l4proto tcp".to_owned(),
            Some(ports) if ports.is_empty() => continue,
            Some(ports) => format!("tcp dport {}", set(ports)),
        };
        let rule = format!("ip daddr {address} {ports} dnat ip to {RELAY_ADDRESS}");
        let _ = writeln!(own, "    {rule}");
        let _ = writeln!(arriving, "    ip saddr @nodes4 {rule}");
        if !clients.is_empty() {
            let _ = writeln!(arriving, "    ip saddr {} {rule}", set(clients));
        }
    }
    (arriving, own)
}

/// The filter rule that accepts redirected connections.
pub(super) fn acceptance() -> String {
    let address = RELAY_ADDRESS.ip();
    let port = RELAY_ADDRESS.port();
    format!("    ip daddr {address} tcp dport {port} ct status dnat accept\n")
}

/// The filter rule that refuses the connections that were not redirected.
pub(super) fn refusal(imports: &[ImportRule]) -> String {
    if imports.is_empty() {
        return String::new();
    }
    let addresses = set(imports.iter().map(|import| import.address));
    format!("    ip daddr {addresses} meta l4proto tcp reject with tcp reset\n")
}

fn set(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    format!("{{ {} }}", items.join(", "))
}
