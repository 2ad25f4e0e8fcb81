//! The record of the rolling upgrade of Fizz itself on all nodes.

use std::sync::Arc;

use fizz_model::{BlobDigest, NodeId, WallTime};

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
