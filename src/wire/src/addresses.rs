//! Floating addresses.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// The state of a floating address.
    pub enum AddressState {
        #![non_exhaustive]
        /// A node holds it.
        Held = "held",
        /// It is on its way to a node.
        Moving = "moving",
        /// Its last holder is unreachable, and may still answer for it.
        Unreachable = "unreachable",
        /// No living node can hold it.
        Unheld = "unheld",
        /// A machine outside the cluster answers for it.
        InUse = "in_use",
        /// Its job fails.
        JobFailed = "job_failed",
    }
}

/// An address that one node at a time answers for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FloatingAddress {
    /// The IPv4 or IPv6 address.
    pub address: String,
    /// Its state.
    pub state: AddressState,
    /// Its state in words.
    pub summary: String,
    /// The name of the living node that holds it.
    pub node: Option<String>,
    /// The names of the nodes that could hold it now. The first one should, and the others would follow in this order.
    pub candidates: Vec<String>,
    /// The job that runs on each new holder, as `PROJECT/SERVICE`.
    pub on_move: Option<String>,
    /// Whether a provider routes it. Otherwise it is in the subnet of a local network.
    pub routed: bool,
    /// When it was added.
    pub created_ms: u64,
}

/// A request to add a floating address.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AddAddress {
    /// The IPv4 or IPv6 address, without a prefix length.
    pub address: String,
    /// The only nodes that may hold it. If there are none, all may.
    #[serde(default)]
    pub nodes: Vec<String>,
    /// A job to run on each new holder, as `PROJECT/SERVICE`.
    #[serde(default)]
    pub on_move: Option<String>,
}

/// A request to move a floating address.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveAddress {
    /// The node that is to hold it. By default, the next candidate.
    #[serde(default)]
    pub to: Option<String>,
}

/// A floating address in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedAddress {
    /// When it was added.
    pub created_ms: u64,
    /// The names of the only nodes that may hold it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// Its job, as `PROJECT/SERVICE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_move: Option<String>,
    /// Whether a provider routes it.
    pub routed: bool,
}
