//! The nftables rules that let containers on the runtime's bridges connect to their peers in the mesh.

use std::{collections::BTreeSet, net::Ipv4Addr};

/// The filter rule that accepts these connections, each a source and a destination, and the NAT rule that gives them the
/// node's address. No other node has a route to a bridge.
pub(super) fn rules(
    connections: &BTreeSet<(Ipv4Addr, Ipv4Addr)>,
    gateway: Option<Ipv4Addr>,
) -> (String, String) {
    let Some(gateway) = gateway else { return Default::default() };
    if connections.is_empty() {
        return Default::default();
    }
    let pairs: Vec<_> = connections.iter().map(|(from, to)| format!("{from} . {to}")).collect();
    let matches = format!("iifname @bridges ip saddr . ip daddr {{ {} }}", pairs.join(", "));
    (format!("    {matches} accept\n"), format!("    {matches} snat ip to {gateway}\n"))
}
