//! The records of nodes in the replicated state.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{Ipv4Addr, SocketAddr},
};

use fizz_model::{NodeId, NodeName, NodeState, PublicKey, TokenId, WallTime};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use crate::state::{clock::WriterId, codec_error::CodecError, lists::List};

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
    /// The epoch of the newest cluster key that it has. Once it has left: the cluster's epoch after its departure.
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
    /// The node's address with the same IP version as `other`: the advertised one, or else that of one of its endpoints in
    /// the mesh.
    #[must_use]
    #[doc(hidden)]
    pub fn address_in_family_of(&self, other: std::net::IpAddr) -> Option<SocketAddr> {
        let advertised = self.address?;
        let endpoints = self.mesh.iter().flat_map(|mesh| &mesh.endpoints);
        let mut addresses =
            [&advertised].into_iter().chain(endpoints).map(|it| it.ip().to_canonical());
        let ip = addresses.find(|ip| ip.is_ipv4() == other.to_canonical().is_ipv4())?;
        Some(SocketAddr::new(ip, advertised.port()))
    }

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

/// A node's settings for the WireGuard mesh, which carries the traffic of the containers.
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
    /// The subnets of the mesh's range that it has reserved for its containers, each with the time of the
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

impl Availability {
    pub(super) fn encode(self) -> u8 {
        match self {
            Self::Schedulable => 0,
            Self::Cordoned => 1,
            Self::Draining => 2,
        }
    }

    pub(super) fn decode(number: u8) -> Result<Self, CodecError> {
        match number {
            0 => Ok(Self::Schedulable),
            1 => Ok(Self::Cordoned),
            2 => Ok(Self::Draining),
            other => Err(CodecError::Damaged(format!("availability {other}"))),
        }
    }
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

/// The node that accepted the join, the time, and the join token with its maximum number of uses.
type AdmissionEncoding = (u128, u64, Option<(u64, u16)>);

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct NodeEncoding {
    name: String,
    state: u8,
    state_since: u64,
    address: Option<SocketAddr>,
    writer: u64,
    incarnation: u32,
    admission: Option<AdmissionEncoding>,
    age_recipient: String,
    key_epoch: u32,
    version: String,
    labels: List<(String, String)>,
    user_labels: List<(String, String)>,
    availability: u8,
    local_resources: List<String>,
    cpus: u32,
    memory_bytes: u64,
    architecture: String,
    kernel: String,
    runtime: Option<String>,
    mesh: Option<MeshEncoding>,
}

#[derive(Serialize, Deserialize)]
struct MeshEncoding {
    key: [u8; 32],
    endpoints: List<SocketAddr>,
    observed_endpoints: List<(u128, SocketAddr)>,
    peers_without_direct_path: List<u128>,
    degraded: bool,
    ingress_degraded: Option<String>,
    claims: List<(Ipv4Addr, u8, u64)>,
}

impl From<&NodeRecord> for NodeEncoding {
    fn from(node: &NodeRecord) -> Self {
        let state = match node.state {
            NodeState::Joining => 0,
            NodeState::Alive => 1,
            NodeState::Unreachable => 2,
            NodeState::Dead => 3,
            NodeState::Left => 4,
            NodeState::JoinFailed => 5,
        };
        Self {
            name: node.name.to_string(),
            state,
            state_since: node.state_since.0,
            address: node.address,
            writer: node.writer.0,
            incarnation: node.incarnation,
            admission: node.admission.as_ref().map(|admission| {
                (
                    admission.admitted_by.0,
                    admission.admitted_at.0,
                    admission.token.map(|(token, uses_max)| (token.0, uses_max)),
                )
            }),
            age_recipient: node.age_recipient.clone(),
            key_epoch: node.key_epoch,
            version: node.version.clone(),
            labels: List::from(&node.labels),
            user_labels: List::from(&node.settings.labels),
            availability: node.settings.availability.encode(),
            local_resources: List(node.local_resources.iter().cloned().collect()),
            cpus: node.cpus,
            memory_bytes: node.memory_bytes,
            architecture: node.architecture.clone(),
            kernel: node.kernel.clone(),
            runtime: node.runtime.clone(),
            mesh: node.mesh.as_ref().map(encode_mesh),
        }
    }
}

fn encode_mesh(mesh: &MeshRecord) -> MeshEncoding {
    let claim = |(block, since): (&Ipv4Net, &WallTime)| (block.addr(), block.prefix_len(), since.0);
    MeshEncoding {
        key: mesh.key.0,
        endpoints: List(mesh.endpoints.clone()),
        observed_endpoints: List(
            mesh.observed_endpoints.iter().map(|(id, endpoint)| (id.0, *endpoint)).collect(),
        ),
        peers_without_direct_path: List(
            mesh.peers_without_direct_path.iter().map(|id| id.0).collect(),
        ),
        degraded: mesh.degraded,
        ingress_degraded: mesh.ingress_degraded.clone(),
        claims: List(mesh.claims.iter().map(claim).collect()),
    }
}

fn decode_mesh(mesh: MeshEncoding) -> Result<MeshRecord, CodecError> {
    let mut claims = BTreeMap::new();
    for (address, prefix, since) in mesh.claims.0 {
        let block = Ipv4Net::new(address, prefix)
            .map_err(|_| CodecError::Damaged(format!("prefix length {prefix}")))?;
        claims.insert(block, WallTime(since));
    }
    Ok(MeshRecord {
        key: PublicKey(mesh.key),
        endpoints: mesh.endpoints.0,
        observed_endpoints: mesh
            .observed_endpoints
            .0
            .into_iter()
            .map(|(id, endpoint)| (NodeId(id), endpoint))
            .collect(),
        peers_without_direct_path: mesh
            .peers_without_direct_path
            .0
            .into_iter()
            .map(NodeId)
            .collect(),
        degraded: mesh.degraded,
        ingress_degraded: mesh.ingress_degraded,
        claims,
    })
}

impl NodeEncoding {
    pub(in crate::state) fn into_record(self) -> Result<NodeRecord, CodecError> {
        let state = match self.state {
            0 => NodeState::Joining,
            1 => NodeState::Alive,
            2 => NodeState::Unreachable,
            3 => NodeState::Dead,
            4 => NodeState::Left,
            5 => NodeState::JoinFailed,
            other => return Err(CodecError::Damaged(format!("node state {other}"))),
        };
        let availability = Availability::decode(self.availability)?;
        Ok(NodeRecord {
            name: self.name.parse()?,
            state,
            state_since: WallTime(self.state_since),
            address: self.address,
            writer: WriterId(self.writer),
            incarnation: self.incarnation,
            admission: self.admission.map(|(admitted_by, admitted_at, token)| Admission {
                admitted_by: NodeId(admitted_by),
                admitted_at: WallTime(admitted_at),
                token: token.map(|(token, uses_max)| (TokenId(token), uses_max)),
            }),
            age_recipient: self.age_recipient,
            key_epoch: self.key_epoch,
            version: self.version,
            labels: self.labels.0.into_iter().collect(),
            settings: NodeSettings {
                labels: self.user_labels.0.into_iter().collect(),
                availability,
            },
            local_resources: self.local_resources.0.into_iter().collect(),
            cpus: self.cpus,
            memory_bytes: self.memory_bytes,
            architecture: self.architecture,
            kernel: self.kernel,
            runtime: self.runtime,
            mesh: self.mesh.map(decode_mesh).transpose()?,
        })
    }
}
