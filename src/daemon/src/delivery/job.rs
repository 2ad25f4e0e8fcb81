//! What the daemon and a loader tell each other, as one line of JSON each. Both are the same binary.

use std::collections::{BTreeMap, BTreeSet};

use fizz_client::project::{FileSet, MountRules, MountedFiles};
use fizz_model::ProjectRights;
use fizz_node::sources::BuiltImage;
use fizz_wire::{Deploy, ParsedVariables, SourcePlan};
use ring::hmac;
use serde::{Deserialize, Serialize};

use super::{failure::Failure, inventory::Inventory};

/// What a loader is to do.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) project: String,
    pub(super) files: Vec<String>,
    pub(super) profiles: Vec<String>,
    /// The folder on the nodes for data.
    pub(super) folder: String,
    pub(super) is_trusted: bool,
    pub(super) rights: ProjectRights,
    /// Set if the project is a preview.
    pub(super) preview: Option<PreviewJob>,
    /// For a trusted source: the names of the images that other projects use.
    pub(super) taken_images: BTreeSet<String>,
    pub(super) mounts: MountRules,
    pub(super) goal: Goal,
    pub(super) commit: Option<String>,
    pub(super) variables: BTreeMap<String, String>,
    /// The text for [`Goal::Variables`].
    pub(super) dotenv: String,
    pub(super) age_identity: Option<String>,
    /// The key of all hashes. They are stored, and must not help anyone guess a password.
    pub(super) hash_key: [u8; 16],
    /// The fingerprint for which there is nothing to deploy.
    pub(super) unchanged: Option<String>,
    /// The hash of the approved changes.
    pub(super) approved: Option<String>,
    /// The images that the running version has built.
    pub(super) builds: BTreeMap<String, BuiltImage>,
    /// What the running services are pinned to, by the name of their image.
    pub(super) pins: BTreeMap<String, String>,
    /// The fingerprint of the running version. After a rollback it is not `unchanged`.
    pub(super) running_fingerprint: Option<String>,
    /// Whether only the variables can differ from the running version.
    pub(super) has_running_files: bool,
    /// What the running containers have, if their version was not deployed from this source.
    pub(super) taken_over: Option<Inventory>,
    /// Set if the files may be those that a user has rolled back.
    pub(super) undone_rollback: Option<UndoneRollback>,
    /// Why the files may be those of a lower version than the source has deployed last.
    pub(super) lower_tag: Option<String>,
    /// The services that run a later version than these files have, and have opened their data with it.
    pub(super) later_services: BTreeSet<String>,
    /// The path of the API's socket in the loader's root.
    pub(super) socket: String,
}

impl Job {
    pub(super) fn may_build(&self) -> bool {
        self.is_trusted || self.rights.build
    }

    /// A keyed hash, in hexadecimal digits.
    pub(super) fn hash(&self, bytes: &[u8]) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.hash_key);
        hex::encode(&hmac::sign(&key, bytes).as_ref()[..16])
    }
}

/// What a loader needs to make a preview of a branch's files.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct PreviewJob {
    pub(super) branch: String,
    /// The preview's main host.
    pub(super) host: String,
}

/// Why a deployment may undo a user's choice of version.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum UndoneRollback {
    /// Variables have changed, and the files that run can't be loaded again with them.
    ChangedVariables,
    /// The source's last version is no longer kept, so a new commit can't be told from changed variables.
    ForgottenVersion,
}

impl UndoneRollback {
    pub(super) fn message(self) -> &'static str {
        match self {
            Self::ChangedVariables => {
                "the changed variables would bring back a version that a user has replaced"
            }
            Self::ForgottenVersion => {
                "this may bring back a version that a user has replaced; Fizz can't tell, because that version is no \
                 longer in the history"
            }
        }
    }
}

/// How far a loader goes.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Goal {
    /// It reads a text of variables, and no project.
    Variables,
    /// It only reads the files.
    Fingerprint,
    /// It also plans.
    Plan,
    /// It also pulls and builds.
    #[default]
    Deploy,
}

/// What a loader has found.
#[derive(Serialize, Deserialize)]
pub(super) enum Outcome {
    /// The project is what was deployed last. The nodes may have lost its file sets, as after a restore.
    Unchanged(Vec<FileSet>),
    /// The result of [`Goal::Variables`].
    Variables(ParsedVariables),
    /// The result of [`Goal::Fingerprint`].
    Fingerprint(String),
    /// The result of [`Goal::Plan`].
    Planned(Box<SourcePlan>),
    /// A user must approve these changes, by this hash.
    NeedsApproval {
        hash: String,
        changes: String,
    },
    /// The images are ready, and this request deploys them.
    Ready {
        request: Box<Deploy>,
        fingerprint: String,
        builds: BTreeMap<String, BuiltImage>,
        mounted: MountedFiles,
    },
    Failed(Failure),
}

/// A hash as jobs have it.
pub(super) fn hash_text(hash: fizz_model::ContentHash) -> String {
    format!("{:032x}", hash.0)
}
