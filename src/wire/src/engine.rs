//! What a node's engine has, including what other tools have created.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The networks and the running containers of a node's engine.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct EngineContents {
    /// Whether the engine has Docker's API. Otherwise the other fields are empty.
    pub has_docker_api: bool,
    /// Whether it can connect containers to the mesh without a pause container.
    pub has_hook: bool,
    /// The names of the networks that users have created.
    pub networks: BTreeSet<String>,
    /// All running containers.
    pub containers: Vec<EngineContainer>,
}

/// A running container, whoever has created it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct EngineContainer {
    /// Its name.
    pub name: String,
    /// The name of its image.
    pub image: String,
    /// Only the labels that say to which project and service it belongs.
    pub labels: BTreeMap<String, String>,
    /// The names of its networks.
    pub networks: BTreeSet<String>,
}
