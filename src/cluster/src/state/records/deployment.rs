//! The records of deployments and of their past versions.

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{ContentHash, Millis, NodeId, ProjectName, ServiceName, WallTime};

use super::service::Template;

/// A deployed Compose project. Its services have records of their own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeploymentRecord {
    /// The number of the current version. It increases with every change.
    pub version: u64,
    /// The merged and normalized Compose model, as `fizz config` prints it, as JSON.
    pub model: Arc<str>,
    /// The directory of its Compose file, on the client.
    pub working_dir: String,
    /// The paths of its Compose files.
    pub files: Vec<String>,
    /// When it was last changed.
    pub updated: WallTime,
    /// Whether it has overlay networks, which span the nodes through WireGuard. Otherwise each node's runtime has
    /// networks of its own.
    pub overlay: bool,
    /// The options of its removal, while it is being removed. This record is deleted last.
    pub removal: Option<Removal>,
}

/// The options for the removal of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Removal {
    /// Whether its volumes are removed, too.
    pub volumes: bool,
    /// The images that are removed, too.
    pub images: Vec<String>,
    /// The stop grace period of its containers.
    pub grace: Option<Millis>,
}

/// The key of a past version of a deployment. During a partition both sides can apply a version with the same number.
/// Their hashes distinguish them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RevisionKey {
    /// The project's name.
    pub project: ProjectName,
    /// The number of the version.
    pub version: u64,
    /// A hash of its content.
    pub content: ContentHash,
}

impl RevisionKey {
    /// The first digits of the hash, for output.
    #[must_use]
    pub fn short(&self) -> String {
        self.content.to_string().chars().take(4).collect()
    }
}

/// A past version of a deployment. It is never changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionRecord {
    /// When it was applied.
    pub created: WallTime,
    /// The node that applied it.
    pub created_by: NodeId,
    /// If it was a rollback: the number of the version that it restored.
    pub returns_to: Option<u64>,
    /// The Compose model without its services, as JSON.
    pub model: Arc<str>,
    /// The definition and image of each service.
    pub services: BTreeMap<ServiceName, Template>,
}
