//! Determines the address at which the cluster's other nodes reach this node.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use fizz_cluster::state::ClusterState;
use fizz_model::NodeId;
use fizz_network::host;

use crate::config::ClusterSettings;

/// The address at which other nodes reach this node, if it can be determined.
pub(crate) fn advertised(
    settings: &ClusterSettings,
    state: &ClusterState,
    me: NodeId,
) -> Option<SocketAddr> {
    let listen = settings.listen;
    if let Some(address) = settings.advertise {
        return Some(address);
    }
    if !listen.ip().is_unspecified() {
        return Some(listen);
    }
    let recorded = state.nodes().get(&me).and_then(|node| node.address).map(|address| address.ip());
    let ip = recorded.filter(|ip| is_local(*ip)).or_else(outbound_address)?;
    Some(SocketAddr::new(ip, listen.port()))
}

/// The address at which this node listens for other nodes. `0.0.0.0` stands for both IP versions if this node or another
/// member is reached over IPv6.
pub(crate) fn listening(
    settings: &ClusterSettings,
    state: &ClusterState,
    me: NodeId,
) -> SocketAddr {
    let listen = settings.listen;
    let members = state.members().filter_map(|(_, node)| node.address);
    let mut addresses = members.chain(advertised(settings, state, me));
    let needs_ipv6 = listen.ip() == Ipv4Addr::UNSPECIFIED
        && addresses.any(|address| address.ip().to_canonical().is_ipv6())
        && is_local(Ipv6Addr::UNSPECIFIED.into());
    if needs_ipv6 { SocketAddr::from((Ipv6Addr::UNSPECIFIED, listen.port())) } else { listen }
}

/// Whether this machine has an address: only then can a socket be bound to it.
fn is_local(ip: IpAddr) -> bool {
    std::net::UdpSocket::bind(SocketAddr::new(ip, 0)).is_ok()
}

/// The source address of this machine's packets to the internet. Without a route there, the first address that other
/// machines may reach. Sends nothing.
fn outbound_address() -> Option<IpAddr> {
    // Addresses reserved for documentation (RFC 5737, RFC 3849), which no host has.
    let ipv4 = source_address(Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::new(192, 0, 2, 1).into());
    let to = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);
    ipv4.or_else(|| source_address(Ipv6Addr::UNSPECIFIED.into(), to.into()))
        .or_else(|| host::external_addresses().next())
}

/// The address of this host from which the kernel would send packets to `to`.
fn source_address(unspecified: IpAddr, to: IpAddr) -> Option<IpAddr> {
    let socket = std::net::UdpSocket::bind(SocketAddr::new(unspecified, 0)).ok()?;
    socket.connect(SocketAddr::new(to, 9)).ok()?;
    // The kernel selects a floating address only while the link has no other.
    let source = socket.local_addr().ok()?.ip();
    host::all_addresses().find(|own| *own == source)
}
