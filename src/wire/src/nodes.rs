//! Nodes: their state, their machines and their availability.

use std::collections::BTreeMap;

use fizz_model as model;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{NodeMesh, text_enum::text_enum};

text_enum! {
    /// The state of a node, as seen by the responding node.
    pub enum NodeState {
        /// It is joining the cluster.
        Joining = "joining",
        /// It responds to probes.
        Alive = "alive",
        /// It missed probes, and may be failing.
        Suspicious = "suspicious",
        /// No node can reach it.
        Dead = "dead",
        /// It left the cluster, or was removed.
        Left = "left",
        /// It could not join.
        Failed = "failed",
    }
}

text_enum! {
    /// Which containers a node accepts.
    pub enum NodeAvailability {
        /// It accepts all containers.
        Open = "open",
        /// It accepts no new containers, and keeps its current ones.
        Cordoned = "cordoned",
        /// It accepts no containers, and its current ones move to other nodes.
        Draining = "draining",
    }
}

impl From<model::NodeState> for NodeState {
    fn from(state: model::NodeState) -> Self {
        match state {
            model::NodeState::Joining => Self::Joining,
            model::NodeState::Alive => Self::Alive,
            model::NodeState::Unreachable => Self::Suspicious,
            model::NodeState::Dead => Self::Dead,
            model::NodeState::Left => Self::Left,
            model::NodeState::JoinFailed => Self::Failed,
        }
    }
}

/// A node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// Its id, 32 hexadecimal digits.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its state, as seen by the responding node.
    pub state: NodeState,
    /// Which containers it accepts.
    #[serde(default = "default_availability")]
    pub availability: NodeAvailability,
    /// The address at which other members reach it.
    pub address: Option<String>,
    /// Its version of Fizz.
    pub version: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The number of CPU cores.
    pub cpus: u32,
    /// The memory, in bytes.
    pub memory_bytes: u64,
    /// The architecture, such as `x86_64`.
    pub architecture: String,
    /// The kernel's release.
    pub kernel: String,
    /// The container runtime and its version; absent while it cannot be reached.
    pub runtime: Option<String>,
    /// Why the runtime can't be reached, if it can't.
    pub runtime_problem: Option<String>,
    /// When it entered its state.
    pub since_ms: u64,
    /// The number of containers that run on it.
    pub containers: u32,
    /// Whether this is the responding node.
    pub is_self: bool,
    /// The round-trip time from the responding node.
    #[serde(default)]
    pub round_trip_ms: Option<u64>,
    /// The number of the newest cluster key that it has.
    #[serde(default)]
    pub key_epoch: u32,
    /// How it joined the cluster; absent for the node that created the cluster.
    #[serde(default)]
    pub admission: Option<Admission>,
    /// Its mesh details, if it is part of the mesh.
    #[serde(default)]
    pub mesh: Option<NodeMesh>,
    /// Its devices, such as GPUs, by their CDI names: `nvidia.com/gpu=0`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<String>,
    /// The amount of each kind of generic resource that it has.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub generic_resources: BTreeMap<String, u64>,
}

/// How a node joined the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Admission {
    /// The id of the member that admitted it.
    pub by: String,
    /// That member's name.
    pub by_name: String,
    /// When it happened, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The id of the token that it joined with; absent if it joined with the cluster's secret.
    pub token: Option<String>,
    /// Whether more nodes joined with the token than it allows. This can happen when nodes join through members that
    /// can't reach each other. All nodes that used the token are marked.
    #[serde(default)]
    pub token_overused: bool,
}

fn default_availability() -> NodeAvailability {
    NodeAvailability::Open
}

/// A request to change a node's availability.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Availability {
    /// Which containers the node accepts.
    pub availability: NodeAvailability,
}

/// What one node observes of another.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Link {
    /// The name of the observing node.
    pub from: String,
    /// The name of the other node.
    pub to: String,
    /// The other node's state, as the first sees it.
    pub state: NodeState,
    /// The round-trip time of its probes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<u64>,
}
