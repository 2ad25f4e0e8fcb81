//! Which node has each local volume or bind-mounted path, and moves of that data between nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

/// The node that holds a local volume, or the data of a bind mount.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct VolumeLocation {
    /// The volume's name, or the path.
    pub volume: String,
    /// The node's id.
    pub node: String,
    /// The node's name.
    pub node_name: String,
    /// Whether the node is dead.
    pub node_dead: bool,
    /// The last requested move, if there was one.
    pub last_move: Option<VolumeMove>,
    /// Its standby copies, if any are configured.
    pub standby: Option<Standby>,
}

/// The standby copies of a volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Standby {
    /// The time of each copy that is ready to take over, by the name of its node.
    pub copies_ms: BTreeMap<String, u64>,
    /// The times of the copies that do not take over by themselves, because they are from before a stop, a restore or
    /// a move. They are being renewed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outdated_ms: BTreeMap<String, u64>,
    /// The nodes that are to keep a copy, but are dead or could not start the services, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unready: BTreeMap<String, String>,
    /// Why the last attempt to make or install a copy failed.
    pub failure: Option<String>,
    /// If the volume was restored from a standby copy: the time of that copy. Later writes are missing.
    pub restored_from_ms: Option<u64>,
}

/// A request to move data to another node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveVolume {
    /// The volume's name, or the absolute path of the data.
    pub volume: String,
    /// The id or name of the destination node. Specify the current node to cancel a move.
    pub to: String,
}

text_enum! {
    /// The stage of a move.
    pub enum MoveState {
        /// The data is copied while the services run.
        Copying = "copying",
        /// The services stop, and the rest is copied.
        Finishing = "finishing",
        /// The new node moves the copy into place.
        Installing = "installing",
        /// The new node has the data.
        Done = "done",
        /// The move failed, and the data stays where it was.
        Failed = "failed",
    }
}

/// A move of data to another node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct VolumeMove {
    /// The name of the source node.
    pub from_name: String,
    /// The name of the destination node.
    pub to_name: String,
    /// Its stage.
    pub state: MoveState,
    /// Why it failed.
    pub reason: Option<String>,
    /// When it was requested. This identifies it.
    pub started_ms: u64,
    /// When the services began to stop.
    pub stopped_ms: Option<u64>,
    /// The number of the current copy pass while the services run, starting at 1.
    pub pass: u32,
    /// The bytes that this pass has sent.
    pub sent_bytes: u64,
    /// The size of all files.
    pub total_bytes: u64,
    /// The volumes and paths that move together.
    pub volumes: Vec<String>,
    /// The services that move with them.
    pub services: Vec<MovedService>,
    /// The names and paths under which the old node keeps its copies, once the move is done.
    pub kept_as: Vec<String>,
    /// Whether the old node has renamed its copies.
    pub set_aside: bool,
}

/// A service that moves with its data.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct MovedService {
    /// Its project and name: `shop/db`.
    pub service: String,
    /// Whether it is ready.
    pub ready: bool,
    /// When the last of its containers on the new node began to run or became healthy.
    pub ready_since_ms: Option<u64>,
    /// Why it will not become ready without manual intervention.
    pub stuck: Option<String>,
    /// Why it is not ready on the new node yet.
    pub waiting: Option<String>,
}
