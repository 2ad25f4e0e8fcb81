//! The records in which the owner of a volume says which of its standby copies may take over.

use std::collections::BTreeMap;

use fizz_model::{NodeId, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{codec_error::CodecError, lists::List};

/// What an owner knows about the standby copies of a volume or path. Only that node writes it. While it is dead, a holder
/// that could not start the services lists itself in a record of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StandbyRecord {
    /// When the data was last replaced, or one of its services was stopped on request. Earlier copies are outdated.
    pub cutoff: WallTime,
    /// Whether no container has run with the data since the cutoff, so that a later copy has every write.
    pub is_idle: bool,
    /// The holders of copies that could not start the services, each with the reason.
    pub unready: BTreeMap<NodeId, String>,
    /// When the node last became the owner.
    pub owned_since: WallTime,
    /// Whether a move has since taken all of the node's writes to another node.
    pub is_handed_over: bool,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct StandbyEncoding {
    cutoff: u64,
    is_idle: bool,
    unready: List<(u128, String)>,
    owned_since: u64,
    is_handed_over: bool,
}

impl From<&StandbyRecord> for StandbyEncoding {
    fn from(standby: &StandbyRecord) -> Self {
        let unready = standby.unready.iter().map(|(node, reason)| (node.0, reason.clone()));
        Self {
            cutoff: standby.cutoff.0,
            is_idle: standby.is_idle,
            unready: List(unready.collect()),
            owned_since: standby.owned_since.0,
            is_handed_over: standby.is_handed_over,
        }
    }
}

impl StandbyEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<StandbyRecord, CodecError> {
        let unready = self.unready.0.into_iter().map(|(node, reason)| (NodeId(node), reason));
        Ok(StandbyRecord {
            cutoff: WallTime(self.cutoff),
            is_idle: self.is_idle,
            unready: unready.collect(),
            owned_since: WallTime(self.owned_since),
            is_handed_over: self.is_handed_over,
        })
    }
}
