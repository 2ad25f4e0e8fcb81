//! The keys and values of the eBPF maps, as `ebpf/layout.h` declares them. The loader compares their sizes with those in
//! the compiled programs.
//!
//! The maps belong to the load balancer for published ports. Here a node's *gateway* is its IPv4 address in the mesh.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use aya::Pod;
use fizz_cluster::topology::MAGLEV_TABLE_SIZE;

/// An address of either family; IPv4's as `::ffff:a.b.c.d`. All addresses and ports are in network byte order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, align(4))]
pub(super) struct Address([u8; 16]);

impl From<IpAddr> for Address {
    fn from(address: IpAddr) -> Self {
        Self(match address {
            IpAddr::V4(v4) => v4.to_ipv6_mapped().octets(),
            IpAddr::V6(v6) => v6.octets(),
        })
    }
}

impl From<Address> for IpAddr {
    fn from(address: Address) -> Self {
        Ipv6Addr::from(address.0).to_canonical()
    }
}

/// An IPv4 address as a number in network byte order.
pub(super) fn v4_to_be(address: Ipv4Addr) -> u32 {
    u32::from_ne_bytes(address.octets())
}

pub(super) fn v4_from_be(address: u32) -> Ipv4Addr {
    address.to_ne_bytes().into()
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C)]
pub(super) struct FrontendKey {
    pub(super) address: Address,
    pub(super) port: u16,
    pub(super) protocol: u8,
    pub(super) v6: u8,
}

/// Bits of [`Frontend::flags`].
pub(super) const SOURCE_RANGES: u32 = 1;
pub(super) const AFFINITY: u32 = 2;
pub(super) const LOCAL_FIRST: u32 = 4;
/// A process of the host itself uses the port.
pub(super) const HOST_OWNED: u32 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Frontend {
    pub(super) pool: u32,
    pub(super) flags: u32,
}

/// The data of a key in the longest-prefix-match trie `ranges`, which follows the prefix length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C)]
pub(super) struct Range {
    pub(super) pool: u32,
    pub(super) address: Address,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Table {
    pub(super) slots: [u16; MAGLEV_TABLE_SIZE],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C)]
pub(super) struct TableKey {
    pub(super) pool: u32,
    pub(super) fallback: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Pool {
    pub(super) backends: u32,
    /// How many of its backends the programs have ejected.
    pub(super) ejected: u32,
}

/// A bit of [`Backend::flags`]: the backend keeps its connections and gets no new ones.
pub(super) const DRAINING: u8 = 1;

/// A bit of [`Backend::flags`]: the backend is reached by its IPv6 address.
pub(super) const V6: u8 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Backend {
    pub(super) address: u32,
    pub(super) port: u16,
    pub(super) protocol: u8,
    pub(super) flags: u8,
    /// The gateway of its node in the mesh; zero if it is on this node.
    pub(super) next_hop: u32,
    pub(super) ifindex: u32,
    pub(super) pool: u32,
    pub(super) padding: u32,
    /// How long it may take to answer the first packet of a connection.
    pub(super) answer_timeout_ns: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C)]
pub(super) struct BackendKey {
    pub(super) address: u32,
    pub(super) port: u16,
    pub(super) protocol: u8,
    pub(super) v6: u8,
}

/// A value of [`BackendState::health`]. All values except this and `REFUSED` mean `SILENT`: the backend did not answer
/// a connection in time.
pub(super) const HEALTHY: u32 = 0;

/// The backend refused a connection, or has stopped listening.
pub(super) const REFUSED: u32 = 1;

/// Why packets were dropped, in the order of `enum drop`. `stray`: a reply of no known connection. `stranger`: a packet
/// from the mesh that no node has sent, or that is for no backend.
pub(super) const DROPS: [&str; 8] = [
    "malformed",
    "not_allowed",
    "forged",
    "no_backend",
    "fragmented",
    "stray",
    "stranger",
    "failed",
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(super) struct BackendState {
    /// Whether the backend is ejected, and why.
    pub(super) health: u32,
    pub(super) padding: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(super) struct BackendCounters {
    pub(super) connections: u64,
    pub(super) refused: u64,
    pub(super) silent: u64,
    pub(super) resets: u64,
    pub(super) answer_ns: u64,
}

/// The [`FlowKey::direction`] of packets from the client.
pub(super) const ORIGINAL: u8 = 0;

/// The [`FlowKey::direction`] of packets to the client.
pub(super) const REPLY: u8 = 1;

/// The values of [`Flow::state`] for connections that are open or being opened: `OPENING` and `OPEN`.
pub(super) const OPEN_STATES: [u8; 2] = [1, 2];

/// The values of [`Flow::state`] for connections that are closed or being closed: `CLOSING` and `ENDED`.
pub(super) const CLOSED_STATES: [u8; 2] = [3, 4];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C)]
pub(super) struct FlowKey {
    pub(super) from: Address,
    pub(super) to: Address,
    pub(super) from_port: u16,
    pub(super) to_port: u16,
    pub(super) protocol: u8,
    pub(super) direction: u8,
    pub(super) padding: u16,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Flow {
    pub(super) from: Address,
    pub(super) to: Address,
    pub(super) from_port: u16,
    pub(super) to_port: u16,
    pub(super) state: u8,
    pub(super) flags: u8,
    pub(super) padding: u16,
    pub(super) backend: u32,
    /// The gateway of the node to which its packets are sent through the mesh; zero if they are sent by `ifindex`.
    pub(super) next_hop: u32,
    pub(super) ifindex: u32,
    pub(super) padding2: u32,
    pub(super) last_seen_ns: u64,
    pub(super) created_ns: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Settings {
    pub(super) netns_cookie: u64,
    pub(super) mesh_ifindex: u32,
    pub(super) mesh_mtu: u32,
    pub(super) gateway: u32,
    pub(super) mesh_network: u32,
    pub(super) mesh_mask: u32,
    pub(super) container_prefix: [u32; 2],
    pub(super) cluster_prefix: [u32; 2],
    pub(super) dns_server: u32,
}

/// Implements [`Pod`] for structs that consist only of integers, and checks their sizes.
macro_rules! impl_pod {
    ($($name:ident: $bytes:literal),* $(,)?) => {
        $(
            const _: () = assert!(size_of::<$name>() == $bytes);
            // SAFETY: all fields are integers, for which every bit pattern is valid. There is no implicit padding, as
            // the size, which is checked above, is the sum of the fields' sizes.
            unsafe impl Pod for $name {}
        )*
    };
}

impl_pod! {
    Address: 16,
    FrontendKey: 20,
    Frontend: 8,
    Range: 20,
    TableKey: 8,
    Pool: 8,
    Backend: 32,
    BackendKey: 8,
    BackendState: 8,
    BackendCounters: 40,
    FlowKey: 40,
    Flow: 72,
    Settings: 48,
    Table: 1966,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_both_families_round_trip() {
        for text in ["192.0.2.7", "2001:db8::1", "::1"] {
            let address: IpAddr = text.parse().unwrap();
            assert_eq!(IpAddr::from(Address::from(address)), address);
        }
        assert_eq!(
            v4_from_be(v4_to_be(Ipv4Addr::new(10, 100, 0, 2))),
            Ipv4Addr::new(10, 100, 0, 2)
        );
        assert_eq!(v4_to_be(Ipv4Addr::new(10, 100, 0, 2)).to_ne_bytes(), [10, 100, 0, 2]);
    }
}
