//! The records that bind replicas to the directories that they have used. `docs/decisions/032-data-is-recorded.md` has
//! the reasons.

use fizz_model::{ServiceKey, Slot};
use serde::{Deserialize, Serialize};

use super::data::DataKey;
use crate::state::codec_error::CodecError;

/// A replica, and the volume or path of one node that it writes to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BindingKey {
    /// The data. The binding counts only while this has a record and is not released.
    pub data: DataKey,
    /// The replica's number.
    pub slot: Slot,
    /// The replica's service.
    pub service: ServiceKey,
}

/// States that a replica has used a directory, or that a person has assigned it one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BindingRecord {
    /// A replica that has run on both sides of a partition has several bindings. It returns to the highest rank.
    pub rank: u64,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct BindingEncoding {
    rank: u64,
}

impl From<&BindingRecord> for BindingEncoding {
    fn from(binding: &BindingRecord) -> Self {
        Self { rank: binding.rank }
    }
}

impl BindingEncoding {
    pub(in crate::state) fn into_record(self) -> Result<BindingRecord, CodecError> {
        Ok(BindingRecord { rank: self.rank })
    }
}
