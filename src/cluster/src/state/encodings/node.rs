//! The encoding of nodes' records in the replicated state. [`NodeRecord`] documents the fields, and [`MeshRecord`]
//! those for the WireGuard mesh between the nodes.

use std::net::{Ipv4Addr, SocketAddr};

use fizz_model::{NodeId, NodeState, PublicKey, TokenId, WallTime};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use super::to_pairs;
use crate::state::{
    clock::WriterId,
    codec_error::CodecError,
    lists::List,
    records::{Admission, Availability, MeshRecord, NodeRecord, NodeSettings},
};

/// The node that accepted the join, the time, and the join token with its maximum number of uses.
type AdmissionEncoding = (u128, u64, Option<(u64, u16)>);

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
            labels: to_pairs(&node.labels),
            user_labels: to_pairs(&node.settings.labels),
            availability: match node.settings.availability {
                Availability::Schedulable => 0,
                Availability::Cordoned => 1,
                Availability::Draining => 2,
            },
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
    let claim = |(address, prefix, since): (Ipv4Addr, u8, u64)| {
        let block = Ipv4Net::new(address, prefix);
        let block = block.map_err(|_| CodecError::Damaged(format!("prefix length {prefix}")))?;
        Ok((block, WallTime(since)))
    };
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
        claims: mesh.claims.0.into_iter().map(claim).collect::<Result<_, CodecError>>()?,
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
        let availability = match self.availability {
            0 => Availability::Schedulable,
            1 => Availability::Cordoned,
            2 => Availability::Draining,
            other => return Err(CodecError::Damaged(format!("availability {other}"))),
        };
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
