//! The record of the rolling upgrade of Fizz itself on all nodes.

use std::sync::Arc;

use fizz_model::{BlobDigest, NodeId, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{codec_error::CodecError, lists::List};

/// The last requested upgrade. It is the only record of its collection, and remains after the upgrade has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpgradeRecord {
    /// When it was requested or retried. It identifies the upgrade.
    pub started: WallTime,
    /// The digest of the Fizz binary that the nodes are to run.
    pub binary: BlobDigest,
    /// The size of the binary.
    pub bytes: u64,
    /// The version that the binary reports.
    pub version: String,
    /// The binary's signature: the text of a signature file of the minisign tool.
    pub signature: Option<String>,
    /// The stage of the upgrade.
    pub stage: UpgradeStage,
    /// The participating nodes, in the order in which they are upgraded.
    pub nodes: Vec<(NodeId, NodeUpgrade)>,
}

/// The stage of an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeStage {
    /// The nodes are upgraded, one after the other.
    Running,
    /// No further node is upgraded until a user resumes it.
    Paused,
    /// No further node is upgraded. Upgraded nodes keep the new binary.
    Aborted,
}

/// The status of a node in an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeUpgrade {
    /// It runs what it ran before.
    Waiting,
    /// It fetches the binary, or tests it.
    Upgrading,
    /// It runs the binary.
    Upgraded,
    /// It went back to what it ran before, for this reason.
    Failed(Arc<str>),
}

impl UpgradeRecord {
    /// The status of a node. `None`: it does not participate.
    #[must_use]
    pub fn node_upgrade(&self, node: NodeId) -> Option<&NodeUpgrade> {
        self.nodes.iter().find(|(id, _)| *id == node).map(|(_, status)| status)
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct UpgradeEncoding {
    started: u64,
    binary: [u8; 32],
    bytes: u64,
    version: String,
    signature: Option<String>,
    stage: u8,
    nodes: List<(u128, NodeUpgradeEncoding)>,
}

#[derive(Serialize, Deserialize)]
enum NodeUpgradeEncoding {
    Waiting,
    Upgrading,
    Upgraded,
    Failed(String),
}

impl From<&UpgradeRecord> for UpgradeEncoding {
    fn from(upgrade: &UpgradeRecord) -> Self {
        let nodes = upgrade.nodes.iter().map(|(id, node)| {
            let node = match node {
                NodeUpgrade::Waiting => NodeUpgradeEncoding::Waiting,
                NodeUpgrade::Upgrading => NodeUpgradeEncoding::Upgrading,
                NodeUpgrade::Upgraded => NodeUpgradeEncoding::Upgraded,
                NodeUpgrade::Failed(reason) => NodeUpgradeEncoding::Failed(reason.to_string()),
            };
            (id.0, node)
        });
        Self {
            started: upgrade.started.0,
            binary: upgrade.binary.0,
            bytes: upgrade.bytes,
            version: upgrade.version.clone(),
            signature: upgrade.signature.clone(),
            stage: match upgrade.stage {
                UpgradeStage::Running => 0,
                UpgradeStage::Paused => 1,
                UpgradeStage::Aborted => 2,
            },
            nodes: List(nodes.collect()),
        }
    }
}

impl UpgradeEncoding {
    pub(in crate::state) fn into_record(self) -> Result<UpgradeRecord, CodecError> {
        let stage = match self.stage {
            0 => UpgradeStage::Running,
            1 => UpgradeStage::Paused,
            2 => UpgradeStage::Aborted,
            other => return Err(CodecError::Damaged(format!("upgrade stage {other}"))),
        };
        let nodes = self.nodes.0.into_iter().map(|(id, node)| {
            let node = match node {
                NodeUpgradeEncoding::Waiting => NodeUpgrade::Waiting,
                NodeUpgradeEncoding::Upgrading => NodeUpgrade::Upgrading,
                NodeUpgradeEncoding::Upgraded => NodeUpgrade::Upgraded,
                NodeUpgradeEncoding::Failed(reason) => NodeUpgrade::Failed(reason.into()),
            };
            (NodeId(id), node)
        });
        Ok(UpgradeRecord {
            started: WallTime(self.started),
            binary: BlobDigest(self.binary),
            bytes: self.bytes,
            version: self.version,
            signature: self.signature,
            stage,
            nodes: nodes.collect(),
        })
    }
}
