//! The unit by which the limits on clients count.

use std::net::{IpAddr, Ipv6Addr};

/// An IPv6 client can choose any address in its /64 network, so the network counts as one client.
#[must_use]
pub fn subscriber(client: IpAddr) -> IpAddr {
    match client {
        IpAddr::V4(_) => client,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}
