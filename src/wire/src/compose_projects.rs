//! The containers of Docker Compose that `fizz up --adopt` replaces.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A container that Docker Compose has created.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ComposeContainer {
    /// Its id in the runtime.
    pub id: String,
    /// The name that Compose gave it.
    pub name: String,
    /// The name of its node.
    pub node_name: String,
    /// The name of its service.
    pub service: String,
    /// Whether it was created by `docker compose run`.
    pub one_off: bool,
    /// Whether it is running.
    pub running: bool,
    /// Whether an adoption has set it aside, and has neither removed nor restored it yet.
    pub set_aside: bool,
}

/// A request to restore a container that was set aside.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreComposeContainer {
    /// Respond only when its health check has a result, or after two minutes.
    #[serde(default)]
    pub wait_for_health: bool,
}
