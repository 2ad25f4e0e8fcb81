//! The encoding of the rolling upgrade of Fizz itself, since version 2 of the replicated state's encoding.

use fizz_model::{BlobDigest, NodeId, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{
    codec_error::CodecError,
    lists::List,
    records::{NodeUpgrade, UpgradeRecord, UpgradeStage},
};

#[derive(Serialize, Deserialize)]
pub(in crate::state) struct UpgradeEncoding {
    started: u64,
    binary: [u8; 32],
    bytes: u64,
    version: String,
    signature: Option<String>,
    stage: u8,
    nodes: List<(u128, NodeUpgradeEncoding)>,
}

#[derive(Serialize, Deserialize)]
enum NodeUpgradeEncoding {
    Waiting,
    Upgrading,
    Upgraded,
    Failed(String),
}

impl From<&UpgradeRecord> for UpgradeEncoding {
    fn from(upgrade: &UpgradeRecord) -> Self {
        let nodes = upgrade.nodes.iter().map(|(id, node)| {
            let node = match node {
                NodeUpgrade::Waiting => NodeUpgradeEncoding::Waiting,
                NodeUpgrade::Upgrading => NodeUpgradeEncoding::Upgrading,
                NodeUpgrade::Upgraded => NodeUpgradeEncoding::Upgraded,
                NodeUpgrade::Failed(reason) => NodeUpgradeEncoding::Failed(reason.to_string()),
            };
            (id.0, node)
        });
        Self {
            started: upgrade.started.0,
            binary: upgrade.binary.0,
            bytes: upgrade.bytes,
            version: upgrade.version.clone(),
            signature: upgrade.signature.clone(),
            stage: match upgrade.stage {
                UpgradeStage::Running => 0,
                UpgradeStage::Paused => 1,
                UpgradeStage::Aborted => 2,
            },
            nodes: List(nodes.collect()),
        }
    }
}

impl UpgradeEncoding {
    pub(in crate::state) fn into_record(self) -> Result<UpgradeRecord, CodecError> {
        let stage = match self.stage {
            0 => UpgradeStage::Running,
            1 => UpgradeStage::Paused,
            2 => UpgradeStage::Aborted,
            other => return Err(CodecError::Damaged(format!("upgrade stage {other}"))),
        };
        let nodes = self.nodes.0.into_iter().map(|(id, node)| {
            let node = match node {
                NodeUpgradeEncoding::Waiting => NodeUpgrade::Waiting,
                NodeUpgradeEncoding::Upgrading => NodeUpgrade::Upgrading,
                NodeUpgradeEncoding::Upgraded => NodeUpgrade::Upgraded,
                NodeUpgradeEncoding::Failed(reason) => NodeUpgrade::Failed(reason.into()),
            };
            (NodeId(id), node)
        });
        Ok(UpgradeRecord {
            started: WallTime(self.started),
            binary: BlobDigest(self.binary),
            bytes: self.bytes,
            version: self.version,
            signature: self.signature,
            stage,
            nodes: nodes.collect(),
        })
    }
}
