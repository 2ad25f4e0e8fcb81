//! The plans of requests that are not deployments.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{DataChange, text_enum::text_enum};

/// What a request would do.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ActionPlan {
    /// What would happen, as sentences for people.
    pub steps: Vec<String>,
    /// The existing containers that it would change.
    pub containers: Vec<PlannedContainer>,
    /// What would happen to data.
    pub data: Vec<DataChange>,
    /// The consequences that a person may not expect.
    pub warnings: Vec<String>,
}

/// A container that a request would change.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct PlannedContainer {
    /// Its name.
    pub name: String,
    /// The name of its node.
    pub node_name: String,
    /// What would happen to it.
    pub action: ContainerAction,
}

text_enum! {
    /// What a request does to a container.
    pub enum ContainerAction {
        #![non_exhaustive]
        /// It is started.
        Start = "start",
        /// It is stopped.
        Stop = "stop",
        /// It is stopped, and started again.
        Restart = "restart",
        /// It is paused for a moment.
        Pause = "pause",
        /// Another container takes its place.
        Replace = "replace",
        /// It is removed.
        Remove = "remove",
        /// It gets a signal.
        Kill = "kill",
        /// It is paused until somebody unpauses it.
        Suspend = "suspend",
        /// It continues after a pause.
        Unpause = "unpause",
    }
}
