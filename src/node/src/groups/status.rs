//! What users are told about a group: who is missing, who waits for whom, and which members would fail together.

use std::sync::Arc;

use fizz_model::{ContainerId, GroupName, ProjectName, ServiceName};

/// The status of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    /// Its project.
    pub project: ProjectName,
    /// Its name.
    pub name: GroupName,
    /// The number of its members.
    pub members: usize,
    /// How many of them are missing.
    pub missing: usize,
    /// The containers that wait to be stopped or paused.
    pub waits: Vec<GroupWait>,
    /// Set if members share a node or a zone.
    pub shared_fate: Option<SharedFate>,
}

/// A member that is not taken away yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupWait {
    /// Its container.
    pub container: ContainerId,
    /// Its service.
    pub service: ServiceName,
    /// What it waits for: `db-2 to be healthy`.
    pub awaited: Arc<str>,
}

/// Members of a group that would fail together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharedFate {
    /// Who shares what: `db-1 and db-2 share the node a`.
    pub cause: String,
    /// How to separate them.
    pub hint: String,
}
