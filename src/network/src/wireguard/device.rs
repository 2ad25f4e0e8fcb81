//! The desired configuration of a WireGuard device, and the status of its peers.

use std::{collections::BTreeSet, net::SocketAddr};

use fizz_cluster::topology::Mesh;
use fizz_model::{PublicKey, WallTime};
use ipnet::IpNet;

use super::key::SecretKey;

/// The desired configuration of a device.
#[derive(Clone, Copy, Debug)]
pub struct DesiredDevice<'a> {
    /// The device's name.
    pub name: &'a str,
    /// The node's private key.
    pub secret: &'a SecretKey,
    /// The UDP port on which it listens.
    pub port: u16,
    /// The MTU: the network's, without the 80 bytes that WireGuard and IPv6 need.
    pub mtu: u32,
    /// This node's part of the mesh between all nodes: its peers, addresses and routes.
    pub mesh: &'a Mesh,
    /// The interval of WireGuard's persistent keepalives in seconds, which keep the path through NATs and firewalls open. 0
    /// disables them, and 25 is usual.
    pub keepalive_seconds: u16,
}

/// The current status of a peer of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The peer's public key.
    pub key: PublicKey,
    /// The source of its last packet, or the endpoint that was set.
    pub endpoint: Option<SocketAddr>,
    /// The time of the last completed handshake. A device may forget it after 180 s, as the session is then too old to be used
    /// (the WireGuard paper, section 6.1).
    pub handshake: Option<WallTime>,
    /// The number of bytes received from the peer.
    pub received_bytes: u64,
    /// The number of bytes sent to the peer.
    pub sent_bytes: u64,
    /// The peer's allowed IPs: the addresses that are routed to it.
    pub allowed_ips: BTreeSet<IpNet>,
    /// The interval of persistent keepalives in seconds; 0 if they are disabled.
    pub keepalive_seconds: u16,
}

impl Default for PeerStatus {
    fn default() -> Self {
        Self {
            key: PublicKey([0; 32]),
            endpoint: None,
            handshake: None,
            received_bytes: 0,
            sent_bytes: 0,
            allowed_ips: BTreeSet::new(),
            keepalive_seconds: 0,
        }
    }
}
