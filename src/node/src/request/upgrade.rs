//! Requests about the rolling upgrade of Fizz itself on all nodes.

use fizz_cluster::state::NodeUpgrade;
use fizz_model::{BlobDigest, NodeId, WallTime};

/// A request about the upgrade of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpgradeRequest {
    /// Start an upgrade of all nodes.
    Start(UpgradeStart),
    /// Pause, resume or abort the upgrade that is in progress.
    Control(UpgradeVerb),
    /// Report this node's progress with the upgrade that was started at this time.
    Report(WallTime, NodeUpgrade),
}

impl UpgradeRequest {
    /// Whether it comes from a user.
    pub(crate) fn is_user_change(&self) -> bool {
        match self {
            Self::Start(_) | Self::Control(_) => true,
            Self::Report(..) => false,
        }
    }
}

/// The Fizz binary that all nodes are to run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpgradeStart {
    /// The binary's digest.
    pub binary: BlobDigest,
    /// Its length in bytes.
    pub bytes: u64,
    /// The version that the binary reports.
    pub version: String,
    /// Its signature, in the format of the minisign tool.
    pub signature: Option<String>,
    /// The first node to run it.
    pub canary: Option<NodeId>,
}

/// How to control an upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeVerb {
    /// Upgrade no further node until the upgrade is resumed.
    Pause,
    /// Continue. Nodes whose upgrade has failed try again.
    Resume,
    /// End the upgrade. No further node is upgraded.
    Abort,
}
