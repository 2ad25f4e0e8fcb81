//! Operations on containers.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// The kind of an operation on a container.
    pub enum OperationKind {
        /// It waits for a condition.
        Waiting = "waiting",
        /// Its image is being pulled.
        Pulling = "pulling",
        /// It is being created.
        Creating = "creating",
        /// It is being started.
        Starting = "starting",
        /// It is being stopped.
        Stopping = "stopping",
        /// It is being removed.
        Removing = "removing",
        /// It will be restarted after a delay.
        Restarting = "restarting",
    }
}

/// An operation in progress on a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Operation {
    /// The kind of operation.
    pub kind: OperationKind,
    /// With `waiting`: a description of the condition, such as `db to be healthy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// With `restarting`: the milliseconds until the restart, from the time of this response or event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
}
