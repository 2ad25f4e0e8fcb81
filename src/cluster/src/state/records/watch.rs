//! The record of what the nodes have observed of a version's rollout, and of the time after it.

use std::collections::BTreeMap;

use fizz_model::{ServiceName, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
    lists::List,
};

/// The watch of versions after their rollouts.
pub const WATCHES: Feature = Feature {
    name: "watches of versions",
    encoding_version: EncodingVersion(16),
    first_release: "0.7",
};

/// The watch of a version. It has the key of the version's revision, and is deleted with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchRecord {
    /// When the rollout of one of its services last ended.
    pub rollout_ended: WallTime,
    /// Whether all its services have rolled out.
    pub is_complete: bool,
    /// Whether the next version came while it was queued, or before its migrations had completed.
    pub is_abandoned: bool,
    /// The services that kept crashing while it was watched.
    pub crash_loops: BTreeMap<ServiceName, CrashLoop>,
}

/// A replica that kept crashing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrashLoop {
    /// When its node recognized the loop.
    pub at: WallTime,
    /// The container, and how it ended, for people.
    pub reason: String,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct WatchEncoding {
    rollout_ended: u64,
    is_complete: bool,
    is_abandoned: bool,
    crash_loops: List<(String, u64, String)>,
}

impl From<&WatchRecord> for WatchEncoding {
    fn from(record: &WatchRecord) -> Self {
        let crash_loops = record.crash_loops.iter();
        let crash_loops =
            crash_loops.map(|(service, it)| (service.to_string(), it.at.0, it.reason.clone()));
        Self {
            rollout_ended: record.rollout_ended.0,
            is_complete: record.is_complete,
            is_abandoned: record.is_abandoned,
            crash_loops: List(crash_loops.collect()),
        }
    }
}

impl WatchEncoding {
    pub(in crate::state) fn into_record(self) -> Result<WatchRecord, CodecError> {
        let mut crash_loops = BTreeMap::new();
        for (service, at, reason) in self.crash_loops.0 {
            crash_loops.insert(service.parse()?, CrashLoop { at: WallTime(at), reason });
        }
        Ok(WatchRecord {
            rollout_ended: WallTime(self.rollout_ended),
            is_complete: self.is_complete,
            is_abandoned: self.is_abandoned,
            crash_loops,
        })
    }
}
