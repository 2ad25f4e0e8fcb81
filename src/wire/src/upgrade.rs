//! Rolling upgrades of the Fizz binary on all nodes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// The state of a cluster upgrade.
    pub enum UpgradeState {
        /// There was no upgrade.
        None = "none",
        /// A node is being upgraded, or the next one is about to be.
        Running = "running",
        /// The upgrade is waiting for a node that is not responding.
        Waiting = "waiting",
        /// A user has paused the upgrade.
        Paused = "paused",
        /// A node rolled back to the previous version, and the remaining nodes are not upgraded.
        Failed = "failed",
        /// A user has aborted the upgrade. Upgraded nodes keep the new version.
        Aborted = "aborted",
        /// All nodes are upgraded.
        Done = "done",
    }
}

text_enum! {
    /// The progress of a node in an upgrade.
    pub enum NodeUpgradeState {
        /// It still runs the previous version.
        Waiting = "waiting",
        /// It is downloading or testing the new binary.
        Upgrading = "upgrading",
        /// It runs the new version.
        Upgraded = "upgraded",
        /// It rolled back to the previous version.
        Failed = "failed",
    }
}

text_enum! {
    /// An action on an upgrade.
    pub enum UpgradeVerb {
        /// Upgrade no further nodes until the upgrade is resumed.
        Pause = "pause",
        /// Continue. A node that has failed tries again.
        Resume = "resume",
        /// Upgrade no further nodes.
        Abort = "abort",
    }
}

/// The response to the upload of a Fizz binary.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Program {
    /// The SHA-256 of the binary, 64 hexadecimal digits.
    pub program: String,
}

/// A request to upgrade all nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartUpgrade {
    /// The SHA-256 of the uploaded binary. Not needed for a dry run.
    pub program: Option<String>,
    /// The content of the binary's minisign file.
    pub signature: Option<String>,
    /// The first node to upgrade, by id or name.
    pub canary: Option<String>,
    /// Only return the order of the nodes, and anything that would block the upgrade.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request for an action on the upgrade.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpgradeAction {
    /// The action.
    pub action: UpgradeVerb,
}

/// The last cluster upgrade.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Upgrade {
    /// Its state.
    pub state: UpgradeState,
    /// Why it is blocked, if it is.
    pub reason: Option<String>,
    /// The SHA-256 of the binary.
    pub program: Option<String>,
    /// The version that the binary reports.
    pub version: Option<String>,
    /// The nodes to upgrade, in this order.
    pub nodes: Vec<UpgradeNode>,
}

/// A node in an upgrade.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct UpgradeNode {
    /// The node.
    pub node: String,
    /// Its name.
    pub name: String,
    /// The version that it runs.
    pub version: String,
    /// Its progress.
    pub state: NodeUpgradeState,
    /// Why it failed.
    pub reason: Option<String>,
}
