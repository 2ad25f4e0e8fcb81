//! The records of floating addresses. Users write the record of an address, and each node that can hold it writes its
//! own *claim*.

use std::{collections::BTreeSet, fmt, net::IpAddr};

use fizz_model::{NodeId, NodeName, ServiceKey, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{codec_error::CodecError, lists::List};

/// An address that one node at a time answers for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FloatingRecord {
    /// When it was added.
    pub created: WallTime,
    /// The only nodes that may hold it. If there are none, all may.
    pub nodes: BTreeSet<NodeName>,
    /// The job that runs on each new holder.
    pub on_move: Option<ServiceKey>,
    /// Whether a provider routes it to the node that the job names. Otherwise it is in the subnet of a local network.
    pub is_routed: bool,
    /// The node to which a user has moved it, and the highest term at that time. A higher term ends the request.
    pub requested_move: Option<(NodeId, u64)>,
}

/// The key of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClaimKey {
    /// The floating address.
    pub address: IpAddr,
    /// The node that writes the claim.
    pub node: NodeId,
}

/// What a node does about a floating address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimRecord {
    /// Whether it holds the address.
    pub stage: ClaimStage,
    /// The number of its last period as the holder, which is higher than all that it knew before. 0 if there was none.
    pub term: u64,
    /// The last term in which the address's job has succeeded on it.
    pub job_term: u64,
    /// The addresses of its interfaces, by which others recognise its answers.
    pub hardware: Vec<HardwareAddress>,
    /// What goes wrong.
    pub problem: Option<ClaimProblem>,
}

/// The steps of holding an address. The order of the variants is their encoding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimStage {
    /// The node could take the address.
    #[default]
    Standby,
    /// It answers for the address.
    Holding,
    /// It still answers, but lets new connections wait for its successor.
    Closing,
    /// It has just given the address up, and still lets new connections wait.
    Released,
}

impl ClaimStage {
    /// Whether the node answers for the address.
    #[must_use]
    pub fn holds(self) -> bool {
        matches!(self, Self::Holding | Self::Closing)
    }

    /// Whether the node drops the first packets of connections to the address, so that clients send them again.
    #[must_use]
    pub fn defers_connections(self) -> bool {
        matches!(self, Self::Closing | Self::Released)
    }
}

/// A problem of a node with a floating address. The order of the variants is their encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimProblem {
    /// A machine outside the cluster answers for the address.
    InUse(HardwareAddress),
    /// The last run of the job failed.
    JobFailed(String),
    /// The node can't hold the address, and is no candidate.
    Unable(String),
}

/// The address of an Ethernet interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HardwareAddress(pub [u8; 6]);

impl fmt::Display for HardwareAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|byte| format!("{byte:02x}")).join(":"))
    }
}

/// What a frame of ARP or Neighbor Discovery says about a floating address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressFrame {
    /// It asks whether any machine has the address.
    Probe,
    /// Its sender has the address: it announces it, or answers a probe.
    Announcement,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct FloatingEncoding {
    created: u64,
    nodes: List<String>,
    on_move: Option<(String, String)>,
    is_routed: bool,
    requested_move: Option<(u128, u64)>,
}

impl From<&FloatingRecord> for FloatingEncoding {
    fn from(record: &FloatingRecord) -> Self {
        Self {
            created: record.created.0,
            nodes: List(record.nodes.iter().map(ToString::to_string).collect()),
            on_move: record
                .on_move
                .as_ref()
                .map(|key| (key.project.to_string(), key.service.to_string())),
            is_routed: record.is_routed,
            requested_move: record.requested_move.map(|(node, term)| (node.0, term)),
        }
    }
}

impl FloatingEncoding {
    pub(in crate::state) fn into_record(self) -> Result<FloatingRecord, CodecError> {
        let on_move = match self.on_move {
            Some((project, service)) => {
                Some(ServiceKey { project: project.parse()?, service: service.parse()? })
            }
            None => None,
        };
        Ok(FloatingRecord {
            created: WallTime(self.created),
            nodes: self.nodes.0.iter().map(|name| name.parse()).collect::<Result<_, _>>()?,
            on_move,
            is_routed: self.is_routed,
            requested_move: self.requested_move.map(|(node, term)| (NodeId(node), term)),
        })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct ClaimEncoding {
    stage: ClaimStage,
    term: u64,
    job_term: u64,
    hardware: List<HardwareAddress>,
    problem: Option<ClaimProblem>,
}

impl From<&ClaimRecord> for ClaimEncoding {
    fn from(claim: &ClaimRecord) -> Self {
        let ClaimRecord { stage, term, job_term, hardware, problem } = claim.clone();
        Self { stage, term, job_term, hardware: List(hardware), problem }
    }
}

impl ClaimEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<ClaimRecord, CodecError> {
        let Self { stage, term, job_term, hardware, problem } = self;
        Ok(ClaimRecord { stage, term, job_term, hardware: hardware.0, problem })
    }
}
