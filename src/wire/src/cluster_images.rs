//! Images that the nodes of the cluster store themselves, so that no registry is needed. A node's *engine* is its
//! container runtime.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An image of the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterImage {
    /// The value for a service in `images` of a deployment.
    pub reference: String,
    /// The digest of its manifest, or of its index.
    pub digest: String,
    /// The digest of its configuration, which most engines use as its id. Absent if it has several platforms.
    pub id: Option<String>,
    /// Its names. Each name belongs to the image that got it last.
    pub names: Vec<ClusterImageName>,
    /// Its compressed size, in bytes.
    pub size_bytes: u64,
    /// Its platforms, such as `linux/amd64`.
    pub platforms: Vec<String>,
    /// The names of the nodes that have all of it.
    pub nodes: Vec<String>,
    /// The deployed services that run it, as `project/service`.
    pub services: Vec<String>,
}

/// A name of an image of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterImageName {
    /// The name with its tag: `app:7`.
    pub name: String,
    /// When the image got it.
    pub named_ms: u64,
}

/// A request to give an image of a node's engine to the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ShareImage {
    /// Its name. It gets this name in the cluster if it has it in the engine.
    pub name: String,
    /// Its id; by default that of the image with the name.
    #[serde(default)]
    pub id: Option<String>,
}

/// The images that were removed from a node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PrunedImages {
    /// The node's name.
    pub node: String,
    /// The digests of the images.
    pub digests: Vec<String>,
    /// The space that was freed in its store, in bytes.
    pub bytes: u64,
}
