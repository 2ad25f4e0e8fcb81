//! The records of a rolling reboot. A user writes the record of the whole reboot, and each node its own progress.

use std::collections::BTreeSet;

use fizz_model::{Millis, NodeId, WallTime};
use serde::{Deserialize, Serialize};

use super::Availability;
use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
    lists::List,
};

/// The records of rolling reboots.
pub const REBOOTS: Feature = Feature {
    name: "`fizz node reboot`",
    encoding_version: EncodingVersion(13),
    first_release: "0.5",
};

/// The last requested reboot. It is the only record of its collection, and remains after the reboot has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RebootRecord {
    /// When it was requested. It identifies the reboot.
    pub started: WallTime,
    /// The nodes, in the order in which they reboot.
    pub nodes: Vec<NodeId>,
    /// How long each stage of a node may take.
    pub timeout: Millis,
    /// The ids and kinds of the alerts that existed at the start, and so are not waited for.
    pub known_alerts: BTreeSet<String>,
    /// Whether a user has ended it.
    pub is_aborted: bool,
}

/// A node's progress in the last reboot that has reached it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeRebootRecord {
    /// The start of that reboot.
    pub reboot: WallTime,
    /// How far the node has come.
    pub stage: RebootStage,
    /// When it entered that stage.
    pub since: WallTime,
    /// What it waits for, or why it has failed.
    pub detail: String,
    /// Its availability before the drain, which it gets back.
    pub availability: Availability,
    /// Identifies the boot of its machine.
    pub boot: String,
}

/// The steps of a node's reboot. The order of the variants is their encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RebootStage {
    /// It waits until the cluster is healthy.
    Checking,
    /// Whatever can move leaves it.
    Draining,
    /// Its remaining containers stop.
    Stopping,
    /// Its machine reboots.
    Rebooting,
    /// It is back, and waits until the cluster is healthy again.
    Recovering,
    /// It has rebooted.
    Done,
    /// It has given up, and works as before.
    Failed,
}

impl RebootStage {
    /// Whether the node has finished its part, or given up.
    #[must_use]
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Done | Self::Failed)
    }

    /// Whether the node is drained for its reboot.
    #[must_use]
    pub fn drains(self) -> bool {
        self == Self::Draining || self.stops_containers()
    }

    /// Whether no container may run on the node.
    #[must_use]
    pub fn stops_containers(self) -> bool {
        matches!(self, Self::Stopping | Self::Rebooting)
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct RebootEncoding {
    started: u64,
    nodes: List<u128>,
    timeout: u64,
    known_alerts: List<String>,
    is_aborted: bool,
}

impl From<&RebootRecord> for RebootEncoding {
    fn from(reboot: &RebootRecord) -> Self {
        Self {
            started: reboot.started.0,
            nodes: List(reboot.nodes.iter().map(|node| node.0).collect()),
            timeout: reboot.timeout.0,
            known_alerts: List(reboot.known_alerts.iter().cloned().collect()),
            is_aborted: reboot.is_aborted,
        }
    }
}

impl RebootEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<RebootRecord, CodecError> {
        Ok(RebootRecord {
            started: WallTime(self.started),
            nodes: self.nodes.0.into_iter().map(NodeId).collect(),
            timeout: Millis(self.timeout),
            known_alerts: self.known_alerts.0.into_iter().collect(),
            is_aborted: self.is_aborted,
        })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct NodeRebootEncoding {
    reboot: u64,
    stage: RebootStage,
    since: u64,
    detail: String,
    availability: u8,
    boot: String,
}

impl From<&NodeRebootRecord> for NodeRebootEncoding {
    fn from(progress: &NodeRebootRecord) -> Self {
        Self {
            reboot: progress.reboot.0,
            stage: progress.stage,
            since: progress.since.0,
            detail: progress.detail.clone(),
            availability: progress.availability.encode(),
            boot: progress.boot.clone(),
        }
    }
}

impl NodeRebootEncoding {
    pub(in crate::state) fn into_record(self) -> Result<NodeRebootRecord, CodecError> {
        Ok(NodeRebootRecord {
            reboot: WallTime(self.reboot),
            stage: self.stage,
            since: WallTime(self.since),
            detail: self.detail,
            availability: Availability::decode(self.availability)?,
            boot: self.boot,
        })
    }
}
