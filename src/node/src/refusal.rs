//! Why a request was not carried out.

use std::sync::Arc;

use fizz_model::{NodeId, ProjectName, counted};

/// Why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The request names something that does not exist.
    #[error("{what} `{name}` not found")]
    NotFound {
        /// The kind of the missing object: `deployment`, `service`, `container`.
        what: &'static str,
        /// The name in the request.
        name: String,
    },
    /// The Compose model is invalid. Each line is one problem.
    #[error("the model has {}", counted(.0.len(), "problem"))]
    Invalid(Vec<String>),
    /// The deployment has changed since the dry run that the request is based on.
    #[error("`{project}` is now at version {version}, but the plan was made for version {planned}")]
    VersionConflict {
        /// The project's name.
        project: ProjectName,
        /// The deployment's version now.
        version: u64,
        /// The version that the plan was made for.
        planned: u64,
    },
    /// The request concerns a container of another node. The client must send it to that node.
    #[error("the project is on node {0}: send the request to that node")]
    Elsewhere(NodeId),
    /// The cluster's current state does not allow the change.
    #[error("{0}")]
    Conflict(String),
    /// The disk accepts no writes, so that the change would be lost.
    #[error("this node can't save changes: {0}. Its containers keep running")]
    StorageUnavailable(Arc<str>),
}
