//! The records of nodes in the replicated state. A *member* is a node that has joined the cluster and not left it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
};

use fizz_model::{NodeId, NodeName, NodeState, PublicKey, TokenId, WallTime};
use ipnet::Ipv4Net;

use super::super::clock::WriterId;

/// A node of the cluster. The node writes its record itself, except when another member admits or removes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRecord {
    /// The node's name.
    pub name: NodeName,
    /// Its membership state.
    pub state: NodeState,
    /// When it entered its state.
    pub state_since: WallTime,
    /// The address at which other members reach it.
    pub address: Option<SocketAddr>,
    /// Its id as a writer of the replicated state.
    pub writer: WriterId,
    /// Its incarnation number for the SWIM failure detector at its last start: the Unix time in seconds, or the
    /// previous incarnation plus one.
    pub incarnation: u32,
    /// How it joined the cluster. `None`: it created the cluster.
    pub admission: Option<Admission>,
    /// The public key (a recipient of age-encryption.org) for which other members encrypt the cluster's keys.
    pub age_recipient: String,
    /// The epoch (generation) of the newest cluster key that it has. Once it has left: the cluster's epoch after its
    /// departure.
    pub key_epoch: u32,
    /// The version of Fizz that it runs, with the newest version of the state's encoding that it reads: see
    /// [`EncodingVersion::advertised_version`](crate::state::EncodingVersion::advertised_version).
    pub version: String,
    /// The labels from its configuration.
    pub labels: BTreeMap<String, String>,
    /// The settings that users made with commands.
    pub settings: NodeSettings,
    /// What the scheduler must know about this machine, as strings: its volumes, host paths with data, locally built
    /// images and devices, and the host ports and container names that other programs use.
    pub local_resources: BTreeSet<String>,
    /// The number of CPU cores.
    pub cpus: u32,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// The architecture, as the kernel names it: `x86_64`.
    pub architecture: String,
    /// The kernel's release.
    pub kernel: String,
    /// The container runtime and its version. `None`: the runtime does not answer.
    pub runtime: Option<String>,
    /// Its WireGuard key, endpoints and address blocks, if it is in the WireGuard mesh between the nodes.
    pub mesh: Option<MeshRecord>,
}

impl NodeRecord {
    /// The record of a node before it has reported the properties of its machine.
    #[must_use]
    pub fn without_machine_facts(name: NodeName, state: NodeState, state_since: WallTime) -> Self {
        Self {
            name,
            state,
            state_since,
            address: None,
            writer: WriterId::default(),
            incarnation: 0,
            admission: None,
            age_recipient: String::new(),
            key_epoch: 0,
            version: String::new(),
            labels: BTreeMap::new(),
            settings: NodeSettings::default(),
            local_resources: BTreeSet::new(),
            cpus: 0,
            memory_bytes: 0,
            architecture: String::new(),
            kernel: String::new(),
            runtime: None,
            mesh: None,
        }
    }

    /// The node's labels. Those that users set override those of its configuration.
    #[must_use]
    pub fn all_labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        labels.extend(self.settings.labels.clone());
        labels
    }

    /// Whether it is a node of another cluster, from whose backup this cluster was restored. It was never a member of
    /// this one.
    #[must_use]
    pub fn is_placeholder_from_backup(&self) -> bool {
        self.state == NodeState::Left && self.writer == WriterId::default()
    }

    /// Whether it is a member: it has joined and not left.
    #[must_use]
    pub fn is_member(&self) -> bool {
        match self.state {
            NodeState::Alive | NodeState::Unreachable | NodeState::Dead => true,
            NodeState::Joining | NodeState::Left | NodeState::JoinFailed => false,
        }
    }
}

/// The settings that users make for a node. All other fields of its record are measured or from its configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSettings {
    /// Labels, which override those of its configuration.
    pub labels: BTreeMap<String, String>,
    /// Whether it accepts and keeps containers.
    pub availability: Availability,
}

/// A node's settings for the WireGuard mesh, which carries the overlay network of the containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshRecord {
    /// The public key of its WireGuard device.
    pub key: PublicKey,
    /// The possible endpoints of its device, the likeliest first.
    pub endpoints: Vec<SocketAddr>,
    /// The endpoints from which its device receives packets of peers, where peers do not advertise them, as behind a
    /// NAT (RFC 4787).
    pub observed_endpoints: BTreeMap<NodeId, SocketAddr>,
    /// The alive peers from which its device receives no packets.
    pub peers_without_direct_path: BTreeSet<NodeId>,
    /// Whether WireGuard runs in a process, because the kernel does not support it. That is slower.
    pub degraded: bool,
    /// The reason why its firewall forwards the published ports, and not the eBPF programs. `None`: the programs do.
    pub ingress_degraded: Option<String>,
    /// The subnets of the overlay network that it has reserved for its containers, each with the time of the
    /// reservation.
    pub claims: BTreeMap<Ipv4Net, WallTime>,
}

/// Whether a node accepts and keeps containers, as set by users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Availability {
    /// It accepts new containers.
    #[default]
    Schedulable,
    /// It accepts no new containers and keeps the others.
    Cordoned,
    /// Its containers must move to other nodes.
    Draining,
}

impl fmt::Display for Availability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Schedulable => "open",
            Self::Cordoned => "cordoned",
            Self::Draining => "draining",
        })
    }
}

/// How a node joined the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admission {
    /// The member that admitted it.
    pub admitted_by: NodeId,
    /// When it was admitted.
    pub admitted_at: WallTime,
    /// The join token, and the maximum number of nodes that may join with it, or 0 for any number. `None`: it joined
    /// with the cluster's secret.
    pub token: Option<(TokenId, u16)>,
}
