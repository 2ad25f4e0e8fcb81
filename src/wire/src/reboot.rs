//! Rolling reboots of nodes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// The state of a rolling reboot.
    pub enum RebootState {
        #![non_exhaustive]
        /// No reboot has been requested.
        None = "none",
        /// It is the result of a dry run.
        Planned = "planned",
        /// It is in progress.
        Running = "running",
        /// It has stopped at a failure.
        Failed = "failed",
        /// A user has ended it.
        Aborted = "aborted",
        /// All its nodes have rebooted.
        Done = "done",
    }
}

text_enum! {
    /// How far a node has come in a reboot.
    pub enum RebootStage {
        #![non_exhaustive]
        /// It has not begun.
        Waiting = "waiting",
        /// It waits until the cluster is healthy.
        Checking = "checking",
        /// Whatever can move leaves it.
        Draining = "draining",
        /// Its remaining containers stop.
        Stopping = "stopping",
        /// Its machine reboots.
        Rebooting = "rebooting",
        /// It is back, and waits until the cluster is healthy again.
        Recovering = "recovering",
        /// It has rebooted.
        Done = "done",
        /// It has given up.
        Failed = "failed",
    }
}

/// A request to reboot nodes, one after the other.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartReboot {
    /// The nodes, in order.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// Reboot all nodes instead. The one that gets this request is the last.
    #[serde(default)]
    pub all: bool,
    /// How long each stage of a node may take. The default is 15 minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Only return what would happen.
    #[serde(default)]
    pub dry_run: bool,
}

/// A rolling reboot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reboot {
    /// Its state.
    pub state: RebootState,
    /// When it was requested. It identifies the reboot.
    pub started_ms: u64,
    /// How long each stage of a node may take.
    pub timeout_ms: u64,
    /// Its nodes, in order.
    pub nodes: Vec<NodeReboot>,
    /// In a dry run: the titles of the problems that exist already, and that it would not wait for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
}

/// A node's part in a reboot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeReboot {
    /// The node's name.
    pub name: String,
    /// How far it has come.
    pub stage: RebootStage,
    /// What it waits for, or why it has failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// In a dry run: the services that can run only on this node, and so are down while it reboots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub interrupted: Vec<String>,
}
