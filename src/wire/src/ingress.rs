//! Ingress: the published ports of the nodes, with their replicas and traffic. Connections reach replicas on other
//! nodes through the mesh.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Protocol, text_enum::text_enum};

text_enum! {
    /// What forwards the connections of a node's published ports.
    pub enum IngressCarrier {
        /// eBPF programs in its kernel.
        Programs = "programs",
        /// Its firewall, which is slower, hides client addresses, and provides no statistics.
        Firewall = "firewall",
        /// Its container runtime, if the node is not in a mesh. It forwards only to replicas on this node.
        Runtime = "runtime",
    }
}

text_enum! {
    /// Whether a replica accepts connections of a published port, as observed by a node.
    pub enum IngressReplicaState {
        /// It accepts connections.
        Open = "open",
        /// It gets no new connections, because it is unhealthy or terminating.
        Closed = "closed",
        /// It is ejected from load balancing, because it refused a connection.
        Refused = "refused",
        /// It is ejected from load balancing, because a connection to it timed out.
        Silent = "silent",
    }
}

text_enum! {
    /// Why a packet to a published port was dropped.
    pub enum DropReason {
        /// Its headers are invalid.
        Malformed = "malformed",
        /// Its source address is not among the allowed ones.
        NotAllowed = "not_allowed",
        /// It comes from outside the cluster, with a source address of the cluster.
        Forged = "forged",
        /// No replica accepts connections.
        NoBackend = "no_backend",
        /// It is a fragment, and the first fragment of its packet was not received.
        Fragmented = "fragmented",
        /// It is a reply that belongs to no known connection.
        Stray = "stray",
        /// It came through the mesh, but not from a node, or not to a replica.
        UnknownClient = "stranger",
        /// The kernel failed to rewrite it.
        Failed = "failed",
    }
}

/// The published ports of a node, with their traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeIngress {
    /// The node's id.
    pub node: String,
    /// Its name.
    pub node_name: String,
    /// What forwards their connections.
    pub carried_by: IngressCarrier,
    /// Why eBPF programs do not forward the connections, if they should.
    pub degraded: Option<String>,
    /// Its ports.
    pub ports: Vec<IngressPort>,
    /// The number of dropped packets, by reason.
    pub dropped: BTreeMap<DropReason, u64>,
}

/// A published port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IngressPort {
    /// Its number.
    pub port: u16,
    /// Its protocol.
    pub protocol: Protocol,
    /// The address at which it is published; all if not set.
    pub host_ip: Option<String>,
    /// The services that publish it, as `PROJECT/SERVICE`.
    pub services: Vec<String>,
    /// Whether a node prefers its own replicas.
    pub local_first: bool,
    /// Whether the same client address always gets the same replica.
    pub affinity: bool,
    /// The addresses that may connect; empty means all.
    pub allowed: Vec<String>,
    /// Another program on the node that uses the port. Connections then reach that program instead of a replica.
    #[serde(default)]
    pub taken_by: Option<String>,
    /// The replicas that accept its connections.
    pub replicas: Vec<IngressReplica>,
}

/// A replica behind a port, as observed by a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IngressReplica {
    /// The container's id.
    pub container: String,
    /// Its name.
    pub name: String,
    /// The name of its node.
    pub node_name: String,
    /// The address at which it accepts connections.
    pub address: String,
    /// Whether it accepts connections.
    pub state: IngressReplicaState,
    /// The number of connections that are open through this node.
    pub open: u64,
    /// The number of connections that this node routed to it.
    pub taken: u64,
    /// The number of these connections that it refused.
    pub refused: u64,
    /// The number of these connections that timed out.
    pub silent: u64,
    /// The number of open connections that it reset.
    pub resets: u64,
    /// The smoothed time that it takes to respond to a connection's first packet, in microseconds. Zero if there were
    /// no connections through this node.
    #[serde(default)]
    pub answered_in_us: u64,
}
