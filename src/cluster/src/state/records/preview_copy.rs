//! The records of the copies of data on which previews start. Each node that has some of the data makes its part.

use std::collections::BTreeMap;

use fizz_model::{Millis, NodeId, ProjectName, WallTime};
use serde::{Deserialize, Serialize};

use super::preview::{DataOrigin, DataOriginEncoding};
use crate::state::{codec_error::CodecError, lists::List};

/// Identifies one node's part of the copy for a preview.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PreviewCopyKey {
    /// The preview.
    pub project: ProjectName,
    /// The node that makes this part, and keeps it.
    pub node: NodeId,
}

/// One node's part of the copy for a preview. The node that deploys the preview requests it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviewCopyRecord {
    /// When it was requested.
    pub requested: WallTime,
    /// The preview's setting at that time.
    pub origin: DataOrigin,
    /// The origin's volumes and paths, each with the name of its copy.
    pub data: BTreeMap<String, String>,
    /// How far it has come.
    pub stage: PreviewCopyStage,
}

/// How far a copy has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreviewCopyStage {
    /// Its node copies or masks the data, or is about to.
    Pending,
    /// It is masked, and is the preview's data.
    Done {
        /// The moment whose data it has.
        taken: WallTime,
        /// For how long services of the origin were paused.
        paused: Millis,
    },
    /// It has failed for this reason, and was deleted.
    Failed(String),
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct PreviewCopyEncoding {
    requested: u64,
    origin: DataOriginEncoding,
    data: List<(String, String)>,
    stage: StageEncoding,
}

#[derive(Serialize, Deserialize)]
enum StageEncoding {
    Pending,
    Done(u64, u64),
    Failed(String),
}

impl From<&PreviewCopyRecord> for PreviewCopyEncoding {
    fn from(record: &PreviewCopyRecord) -> Self {
        Self {
            requested: record.requested.0,
            origin: (&record.origin).into(),
            data: List(record.data.clone().into_iter().collect()),
            stage: match &record.stage {
                PreviewCopyStage::Pending => StageEncoding::Pending,
                PreviewCopyStage::Done { taken, paused } => StageEncoding::Done(taken.0, paused.0),
                PreviewCopyStage::Failed(why) => StageEncoding::Failed(why.clone()),
            },
        }
    }
}

impl PreviewCopyEncoding {
    pub(in crate::state) fn into_record(self) -> Result<PreviewCopyRecord, CodecError> {
        Ok(PreviewCopyRecord {
            requested: WallTime(self.requested),
            origin: self.origin.into_origin()?,
            data: self.data.0.into_iter().collect(),
            stage: match self.stage {
                StageEncoding::Pending => PreviewCopyStage::Pending,
                StageEncoding::Done(taken, paused) => {
                    PreviewCopyStage::Done { taken: WallTime(taken), paused: Millis(paused) }
                }
                StageEncoding::Failed(why) => PreviewCopyStage::Failed(why),
            },
        })
    }
}
