//! The records of deployments and of their past versions.

use std::{collections::BTreeMap, sync::Arc};

use fizz_model::{ContentHash, Millis, NodeId, ProjectName, ServiceName, WallTime};
use serde::{Deserialize, Serialize};

use super::service::{Template, TemplateEncoding};
use crate::state::{codec_error::CodecError, lists::List};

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
    /// Whether it uses the mesh, which spans the nodes through WireGuard. Otherwise each node's runtime has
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

/// A past version of a deployment. Only the source in its model can change, and only while it is the current version.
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

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct DeploymentEncoding {
    version: u64,
    model: String,
    working_dir: String,
    files: List<String>,
    updated: u64,
    overlay: bool,
    removal: Option<(bool, List<String>, Option<u64>)>,
}

impl From<&DeploymentRecord> for DeploymentEncoding {
    fn from(deployment: &DeploymentRecord) -> Self {
        let removal = deployment.removal.as_ref();
        Self {
            version: deployment.version,
            model: deployment.model.to_string(),
            working_dir: deployment.working_dir.clone(),
            files: deployment.files.clone().into(),
            updated: deployment.updated.0,
            overlay: deployment.overlay,
            removal: removal.map(|removal| {
                (removal.volumes, removal.images.clone().into(), removal.grace.map(|grace| grace.0))
            }),
        }
    }
}

impl DeploymentEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<DeploymentRecord, CodecError> {
        let removal = self.removal.map(|(volumes, images, grace)| Removal {
            volumes,
            images: images.0,
            grace: grace.map(Millis),
        });
        Ok(DeploymentRecord {
            version: self.version,
            model: self.model.into(),
            working_dir: self.working_dir,
            files: self.files.0,
            updated: WallTime(self.updated),
            overlay: self.overlay,
            removal,
        })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct RevisionEncoding {
    created: u64,
    created_by: u128,
    returns_to: Option<u64>,
    model: String,
    services: List<(String, TemplateEncoding)>,
}

impl From<&RevisionRecord> for RevisionEncoding {
    fn from(revision: &RevisionRecord) -> Self {
        let services =
            revision.services.iter().map(|(name, template)| (name.to_string(), template.into()));
        Self {
            created: revision.created.0,
            created_by: revision.created_by.0,
            returns_to: revision.returns_to,
            model: revision.model.to_string(),
            services: List(services.collect()),
        }
    }
}

impl RevisionEncoding {
    pub(in crate::state) fn into_record(self) -> Result<RevisionRecord, CodecError> {
        let mut services = BTreeMap::new();
        for (name, template) in self.services.0 {
            services.insert(name.parse()?, template.into());
        }
        Ok(RevisionRecord {
            created: WallTime(self.created),
            created_by: NodeId(self.created_by),
            returns_to: self.returns_to,
            model: self.model.into(),
            services,
        })
    }
}
