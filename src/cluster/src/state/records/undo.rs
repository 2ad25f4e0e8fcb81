//! The records with which changes of data are undone: snapshots from before an update, and reverts to an earlier copy.

use fizz_model::{ContentHash, NodeId, ProjectName, ServiceKey, ServiceName, WallTime};
use serde::{Deserialize, Serialize};

use super::{DataKey, RevisionKey};
use crate::state::{codec_error::CodecError, lists::List};

/// Identifies a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotKey {
    /// The data, on the node that had it when the update was requested.
    pub data: DataKey,
    /// When that was. The copy is named after this time.
    pub time: WallTime,
}

/// A copy of a volume or path from the moment before an update (`x-fizz.update.snapshot`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotRecord {
    /// The version that the update replaces, and that the data belongs to.
    pub revision: RevisionKey,
    /// Whether all services ran that version, and were ready.
    pub was_working: bool,
    /// Whether the copy exists.
    pub stage: SnapshotStage,
}

/// The progress of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotStage {
    /// The copy is yet to be made.
    Pending {
        /// The services whose update waits for it.
        waiting: Vec<ServiceName>,
        /// Why the last attempt has failed, if it has.
        failure: Option<String>,
    },
    /// The verified copy exists.
    Kept {
        /// The node that has it.
        node: NodeId,
        /// The moment whose data it has.
        taken: WallTime,
    },
}

/// The last request to replace a volume or path with an earlier copy. Its key is the name or path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevertRecord {
    /// The node that has the copy.
    pub node: NodeId,
    /// What follows the data's name in the name of the copy: `.before-TIME`. `None`: there is no copy, and the data is
    /// only set aside, so that its service starts empty.
    pub suffix: Option<String>,
    /// The volumes and paths that are replaced together, this one included, sorted.
    pub group: Vec<String>,
    /// It identifies the revert. The replaced data is named after this time.
    pub time: WallTime,
    /// The services that are stopped until it is over.
    pub services: Vec<ServiceKey>,
    /// The project and the version of the rollback that it is part of, if any.
    pub rollback: Option<(ProjectName, u64)>,
    /// Its progress.
    pub stage: RevertStage,
}

/// The progress of a revert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RevertStage {
    /// The services stop, and then the copy is put in place.
    Pending,
    /// The last attempt has failed for this reason. The services stay stopped, and the node tries again.
    Failing(String),
    /// The copy is in place.
    Done,
    /// A person has started the services without it.
    Abandoned,
}

impl RevertRecord {
    /// Whether its services must stay stopped.
    #[must_use]
    pub fn is_in_progress(&self) -> bool {
        matches!(self.stage, RevertStage::Pending | RevertStage::Failing(_))
    }

    /// Whether both were requested together, as the reverts of a group's members are.
    #[must_use]
    pub fn is_simultaneous_with(&self, other: &Self) -> bool {
        self.time == other.time && self.services == other.services
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct SnapshotEncoding {
    revision: (String, u64, u128),
    was_working: bool,
    stage: SnapshotStageEncoding,
}

#[derive(Serialize, Deserialize)]
enum SnapshotStageEncoding {
    Pending(List<String>, Option<String>),
    Kept(u128, u64),
}

impl From<&SnapshotRecord> for SnapshotEncoding {
    fn from(snapshot: &SnapshotRecord) -> Self {
        let RevisionKey { project, version, content } = &snapshot.revision;
        Self {
            revision: (project.to_string(), *version, content.0),
            was_working: snapshot.was_working,
            stage: match &snapshot.stage {
                SnapshotStage::Pending { waiting, failure } => SnapshotStageEncoding::Pending(
                    List(waiting.iter().map(ToString::to_string).collect()),
                    failure.clone(),
                ),
                SnapshotStage::Kept { node, taken } => SnapshotStageEncoding::Kept(node.0, taken.0),
            },
        }
    }
}

impl SnapshotEncoding {
    pub(in crate::state) fn into_record(self) -> Result<SnapshotRecord, CodecError> {
        let (project, version, content) = self.revision;
        Ok(SnapshotRecord {
            revision: RevisionKey {
                project: project.parse()?,
                version,
                content: ContentHash(content),
            },
            was_working: self.was_working,
            stage: match self.stage {
                SnapshotStageEncoding::Pending(waiting, failure) => {
                    let waiting = waiting.0.iter().map(|service| service.parse());
                    SnapshotStage::Pending { waiting: waiting.collect::<Result<_, _>>()?, failure }
                }
                SnapshotStageEncoding::Kept(node, taken) => {
                    SnapshotStage::Kept { node: NodeId(node), taken: WallTime(taken) }
                }
            },
        })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct RevertEncoding {
    node: u128,
    /// Since encoding version 15, it is empty if there is no copy.
    suffix: String,
    group: List<String>,
    time: u64,
    services: List<(String, String)>,
    rollback: Option<(String, u64)>,
    stage: RevertStageEncoding,
}

#[derive(Serialize, Deserialize)]
enum RevertStageEncoding {
    Pending,
    Failing(String),
    Done,
    Abandoned,
}

impl From<&RevertRecord> for RevertEncoding {
    fn from(revert: &RevertRecord) -> Self {
        let service = |key: &ServiceKey| (key.project.to_string(), key.service.to_string());
        Self {
            node: revert.node.0,
            suffix: revert.suffix.clone().unwrap_or_default(),
            group: List(revert.group.clone()),
            time: revert.time.0,
            services: List(revert.services.iter().map(service).collect()),
            rollback: revert.rollback.as_ref().map(|(name, version)| (name.to_string(), *version)),
            stage: match &revert.stage {
                RevertStage::Pending => RevertStageEncoding::Pending,
                RevertStage::Failing(reason) => RevertStageEncoding::Failing(reason.clone()),
                RevertStage::Done => RevertStageEncoding::Done,
                RevertStage::Abandoned => RevertStageEncoding::Abandoned,
            },
        }
    }
}

impl RevertEncoding {
    pub(in crate::state) fn into_record(self) -> Result<RevertRecord, CodecError> {
        let services = self.services.0.into_iter().map(|(project, service)| {
            Ok(ServiceKey { project: project.parse()?, service: service.parse()? })
        });
        Ok(RevertRecord {
            node: NodeId(self.node),
            suffix: (!self.suffix.is_empty()).then_some(self.suffix),
            group: self.group.0,
            time: WallTime(self.time),
            services: services.collect::<Result<_, CodecError>>()?,
            rollback: match self.rollback {
                Some((project, version)) => Some((project.parse()?, version)),
                None => None,
            },
            stage: match self.stage {
                RevertStageEncoding::Pending => RevertStage::Pending,
                RevertStageEncoding::Failing(reason) => RevertStage::Failing(reason),
                RevertStageEncoding::Done => RevertStage::Done,
                RevertStageEncoding::Abandoned => RevertStage::Abandoned,
            },
        })
    }
}
