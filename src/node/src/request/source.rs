//! The requests about the source and the variables of a project.

use std::collections::BTreeMap;

use fizz_cluster::state::{
    PreviewCopyRecord, PreviewCopyStage, RepositoryRecord, SealedSecret, SourceRecord,
    SourceStatusRecord,
};
use fizz_model::{ContentHash, NodeId, WallTime};

/// A change of a project's source or variables, or a report about its deployment.
#[derive(Clone, Debug)]
pub enum SourceRequest {
    /// Add or replace the source.
    Set {
        /// Its settings.
        source: Box<SourceRecord>,
        /// Its repository with its credentials, if they are new or change.
        repository: Option<(RepositoryRecord, SealedSecret)>,
        /// Its file, if it is pasted.
        file: Option<SealedSecret>,
    },
    /// Remove the source. The project keeps running, unless it is a preview.
    Remove,
    /// Stop or resume deploying.
    Pause(bool),
    /// Make another attempt now.
    Sync {
        /// Deploy even if nothing has changed.
        force: bool,
    },
    /// Approve the changes to data with this hash.
    Approve(ContentHash),
    /// Delete the data of the preview that the project is, and start it again.
    Refresh,
    /// Set variables. `None` removes one.
    Variables(VariableScope, BTreeMap<String, Option<SealedSecret>>),
    /// Record the progress of an attempt.
    Progress(SourceStatusRecord),
    /// Roll back the automatic rollout of this version, which has failed for this reason.
    FailRollout(u64, String),
    /// Record the commit of each reference, by its full name, that a poll has found for a project with previews.
    Branches(BTreeMap<String, String>),
    /// Take a step in the life of the preview that the project is.
    Preview(PreviewStep),
    /// Have these nodes copy data for the preview that the project is, in place of any earlier request.
    Copy(BTreeMap<NodeId, PreviewCopyRecord>),
    /// Record the result of this node's part of the copy that was requested at this time.
    Copied(WallTime, PreviewCopyStage),
}

/// Who gets the variables that are stored for a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VariableScope {
    /// The project itself.
    Project,
    /// Its previews.
    Previews,
}

/// A step in the life of a preview.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreviewStep {
    /// Start it with this source, or update its source.
    Write(Box<SourceRecord>),
    /// Take it down with its volumes.
    End,
    /// Take it down with its volumes, and let it start again.
    Clear,
    /// Record that this node has nothing left of it.
    Cleaned,
    /// Delete its last records.
    Forget,
}
