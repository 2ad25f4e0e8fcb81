//! The requests about the source and the variables of a project.

use std::collections::BTreeMap;

use fizz_cluster::state::{RepositoryRecord, SealedSecret, SourceRecord, SourceStatusRecord};
use fizz_model::ContentHash;

/// A change of a project's source or variables, or a report about its deployment.
#[derive(Clone, Debug)]
pub enum SourceRequest {
    /// Add or replace the source.
    Set {
        /// Its settings.
        source: SourceRecord,
        /// Its repository with its credentials, if they are new or change.
        repository: Option<(RepositoryRecord, SealedSecret)>,
        /// Its file, if it is pasted.
        file: Option<SealedSecret>,
    },
    /// Remove the source. The project keeps running.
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
    /// Set variables. `None` removes one.
    Variables(BTreeMap<String, Option<SealedSecret>>),
    /// Record the progress of an attempt.
    Progress(SourceStatusRecord),
    /// Roll back the automatic rollout of this version, which has failed for this reason.
    FailRollout(u64, String),
}
