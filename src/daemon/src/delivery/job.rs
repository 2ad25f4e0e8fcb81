//! What the daemon and a loader tell each other, as one line of JSON each. Both are the same binary.

use std::collections::BTreeMap;

use fizz_node::sources::BuiltImage;
use fizz_wire::{Deploy, SourcePlan};
use serde::{Deserialize, Serialize};

use super::failure::Failure;

/// What a loader is to do.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) project: String,
    pub(super) files: Vec<String>,
    pub(super) profiles: Vec<String>,
    /// The folder on the nodes for data.
    pub(super) folder: String,
    pub(super) is_trusted: bool,
    /// Whether it only plans.
    pub(super) is_dry_run: bool,
    pub(super) commit: Option<String>,
    pub(super) variables: BTreeMap<String, String>,
    pub(super) age_identity: Option<String>,
    /// The key of all hashes. They are stored, and must not help anyone guess a password.
    pub(super) hash_key: [u8; 16],
    /// The fingerprint for which there is nothing to deploy.
    pub(super) unchanged: Option<String>,
    /// The hash of the approved changes to data.
    pub(super) approved: Option<String>,
    /// The images that the running version has built.
    pub(super) builds: BTreeMap<String, BuiltImage>,
    /// What the running services are pinned to, by the name of their image.
    pub(super) pins: BTreeMap<String, String>,
    /// Whether the running version was not deployed from this source.
    pub(super) takes_over: bool,
    /// The path of the API's socket in the loader's root.
    pub(super) socket: String,
}

/// What a loader has found.
#[derive(Serialize, Deserialize)]
pub(super) enum Outcome {
    /// The project is what was deployed last.
    Unchanged,
    /// The result of a dry run.
    Planned(Box<SourcePlan>),
    /// A user must approve these changes to data, by this hash.
    NeedsApproval {
        hash: String,
        changes: String,
    },
    /// The images are ready, and this request deploys them.
    Ready {
        request: Box<Deploy>,
        fingerprint: String,
        builds: BTreeMap<String, BuiltImage>,
    },
    Failed(Failure),
}

/// A hash as jobs have it.
pub(super) fn hash_text(hash: fizz_model::ContentHash) -> String {
    format!("{:032x}", hash.0)
}
