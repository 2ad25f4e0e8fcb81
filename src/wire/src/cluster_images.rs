//! Images that the nodes of the cluster store themselves, so that no registry is needed.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An image stored in the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterImage {
    /// The value to use for a service in a deployment's `images`.
    pub reference: String,
    /// The digest of its manifest, or of its index.
    pub digest: String,
    /// The digest of its configuration, which most engines use as its id. Absent if it has several platforms.
    pub id: Option<String>,
    /// Its names. A name belongs to the image that was last tagged with it.
    pub names: Vec<ClusterImageName>,
    /// Its compressed size, in bytes.
    pub size_bytes: u64,
    /// Its platforms, such as `linux/amd64`.
    pub platforms: Vec<String>,
    /// The names of the nodes that have the complete image.
    pub nodes: Vec<String>,
    /// The deployed services that run it, as `project/service`.
    pub services: Vec<String>,
}

/// A name of an image stored in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterImageName {
    /// The name with its tag: `app:7`.
    pub name: String,
    /// When the image was tagged with this name.
    pub named_ms: u64,
}

/// A request to add an image from a node's container runtime to the cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ShareImage {
    /// Its name. If the image has this name in the runtime, it also gets it in the cluster.
    pub name: String,
    /// Its id; by default, the id of the image with that name.
    #[serde(default)]
    pub id: Option<String>,
}

/// Whether the other nodes can get an image of a node's container runtime.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ImageAvailability {
    /// The name of the node.
    pub node: String,
    /// Whether another node lacks the image, and no registry is known to have it. It is always false if the client
    /// may not add the image to the cluster.
    pub needs_sharing: bool,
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
