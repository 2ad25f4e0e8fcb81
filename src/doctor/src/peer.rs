//! The facts about another member: this node's observations of it, and its own report.

use std::net::SocketAddr;

use fizz_model::{Millis, NodeState};
use ipnet::Ipv4Net;

use super::FactResult;

/// Another member.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its name.
    pub name: String,
    /// The address at which it was contacted.
    pub address: Option<SocketAddr>,
    /// Its state in the member list of this node.
    pub state: NodeState,
    /// Whether it has just answered a request by UDP.
    pub answers_udp: bool,
    /// Whether a datagram from it has just arrived here.
    pub udp_arrives_here: bool,
    /// Its answer to a request by TCP.
    pub report: FactResult<PeerReport>,
    /// The path to it through the mesh. `None` unless both nodes are in the mesh.
    pub path: Option<MeshPath>,
    /// The addresses of other machines that have the keys of the same node.
    pub duplicates: Vec<SocketAddr>,
}

/// Another member that accepts a TCP connection, but gives no report on it. That says nothing about a firewall.
#[derive(Clone, Debug)]
pub struct UnexaminedPeer {
    /// Its name.
    pub name: String,
    /// What happened on the connection.
    pub why: String,
}

/// A member's answer to a request by TCP.
#[derive(Clone, Debug)]
pub struct PeerReport {
    /// Whether a datagram from this node has just arrived there.
    pub udp_arrives_there: bool,
    /// A hash of its machine id (machine-id(5)), if it has one.
    pub machine_id_hash: Option<String>,
    /// Its setting `network.overlay`: the address range of all containers.
    pub overlay: Ipv4Net,
    /// Its setting `network.node_prefix`: the prefix length of the blocks of that range that nodes get.
    pub node_prefix: u8,
    /// How far its clock is ahead of this node's clock, in milliseconds.
    pub ahead_ms: i64,
    /// The round-trip time of the request. `ahead_ms` is accurate to half of it.
    pub round_trip: Millis,
}

/// The path to a member through the mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshPath {
    /// The UDP port of the member's WireGuard device.
    pub port: u16,
    /// The MTU of this node's WireGuard device.
    pub device_mtu: u32,
    /// The time since the last WireGuard handshake.
    pub handshake_age: Option<Millis>,
    /// The size of the largest packet that was answered. `None`: no packet was answered.
    pub measured_mtu: Option<u32>,
}

impl Peer {
    /// The peer for messages, like `b (192.0.2.2:7780)`.
    pub(super) fn name_and_address(&self) -> String {
        match self.address {
            Some(address) => format!("{} ({address})", self.name),
            None => self.name.clone(),
        }
    }
}

/// A member without problems, for tests.
#[cfg(test)]
pub(super) fn healthy_peer(name: &str) -> Peer {
    Peer {
        name: name.to_owned(),
        address: Some("192.0.2.2:7780".parse().unwrap()),
        state: NodeState::Alive,
        answers_udp: true,
        udp_arrives_here: true,
        report: Ok(PeerReport {
            udp_arrives_there: true,
            machine_id_hash: Some(format!("machine {name}")),
            overlay: "10.100.0.0/16".parse().unwrap(),
            node_prefix: 24,
            ahead_ms: 3,
            round_trip: Millis(4),
        }),
        path: Some(MeshPath {
            port: 7781,
            device_mtu: 1420,
            handshake_age: Some(Millis(9)),
            measured_mtu: Some(1420),
        }),
        duplicates: vec![],
    }
}
