//! The released methods and functions that take or return writes, or findings about data. Fizz itself uses none of them.
//!
//! They know the kinds of record of release 0.6. To them, a write of a newer kind is unreadable, as it is to a member of
//! that release.

use fizz_model::WallTime;

use super::{
    change as inner,
    cluster::ClusterState,
    codec_error::CodecError,
    encoding_version::EncodingVersion,
    records::{DataLoss, DataRecord},
    unreadable_writes::UnreadableWrites,
    update::{ApplyOutcome, StateUpdate},
    vector::VersionVector,
    wire,
};
pub use super::{
    released_findings::DataFinding,
    released_forms::{Change, ChangedRecord, Collection, RecordKey, Write},
};

/// The newest encoding version in which every write has a released form.
pub const ENCODING_VERSION: EncodingVersion = EncodingVersion(15);

impl DataRecord {
    /// Why a finding is not this data. No container may start on such a finding, and no copy may be made of it.
    #[must_use]
    pub fn mismatch(&self, finding: &DataFinding) -> Option<DataLoss> {
        self.loss_in(&finding.clone().into())
    }
}

impl ClusterState {
    /// Writes a change. It supersedes all writes of the key that this state has. The update must be durable before the
    /// write is sent to others.
    pub fn write(&mut self, change: Change, now: WallTime) -> StateUpdate {
        self.write_change(change.into(), now)
    }

    /// Writes several changes as one update, with one stamp.
    pub fn write_batch(&mut self, changes: Vec<Change>, now: WallTime) -> StateUpdate {
        self.write_changes(changes.into_iter().map(Into::into).collect(), now)
    }

    /// Writes a change that was computed from the current value of the key, so that concurrent writes of others win.
    pub fn write_low_priority(&mut self, change: Change, now: WallTime) -> StateUpdate {
        self.write_derived_change(change.into(), now)
    }

    /// Applies a write of a peer. Writes may arrive in any order.
    pub fn apply(&mut self, write: Write, now: WallTime) -> ApplyOutcome {
        self.apply_write(write.into(), now)
    }

    /// Applies writes of peers as one update. Also returns whether all were applied.
    pub fn apply_all(&mut self, writes: Vec<Write>, now: WallTime) -> (StateUpdate, bool) {
        self.apply_writes(writes.into_iter().map(Into::into).collect(), now)
    }

    /// The live writes that a peer with this version vector lacks, without those of kinds that are newer than release 0.6.
    pub fn delta_since<'a>(&'a self, peer: &'a VersionVector) -> impl Iterator<Item = Write> + 'a {
        self.writes_since(peer).filter_map(inner::Write::into_released)
    }

    /// The changes that must be written again, as their writer is gone and no version vector would ever cover them.
    #[must_use]
    pub fn orphaned_changes(&self) -> Vec<Change> {
        self.changes_of_orphans().into_iter().filter_map(inner::Change::into_released).collect()
    }

    /// Decodes a write, if it is in an encoding version that this member reads.
    pub fn decode_write(&self, bytes: &[u8]) -> Result<Write, CodecError> {
        released_write(self.decode_readable_write(bytes)?)
    }
}

impl StateUpdate {
    /// The new live writes, which peers may not have yet.
    #[must_use]
    pub fn writes(&self) -> &[Write] {
        let convert =
            || self.writes.iter().cloned().filter_map(inner::Write::into_released).collect();
        self.released_writes.0.get_or_init(convert)
    }

    /// The records that this update may have changed.
    pub fn changed_records(&self) -> impl Iterator<Item = ChangedRecord<'_>> {
        self.affected_records().filter_map(inner::ChangedRecord::into_released)
    }
}

/// Encodes a write in the oldest encoding version that has its key.
pub fn encode_write(write: &Write) -> Result<Vec<u8>, CodecError> {
    wire::encode_write(&write.clone().into())
}

/// Encodes a write in this encoding version, or in a newer one if its key needs that.
pub fn encode_write_in(
    write: &Write,
    encoding_version: EncodingVersion,
) -> Result<Vec<u8>, CodecError> {
    wire::encode_write_in(&write.clone().into(), encoding_version)
}

/// Decodes a write.
pub fn decode_write(bytes: &[u8]) -> Result<Write, CodecError> {
    released_write(wire::decode_write(bytes)?)
}

/// Decodes the writes whose encoding version is not newer than `newest`. The others are returned as unreadable.
pub fn decode_writes(
    encoded_writes: &[Vec<u8>],
    newest: EncodingVersion,
) -> Result<(Vec<Write>, UnreadableWrites), CodecError> {
    let (writes, unreadable) = super::unreadable_writes::decode_writes(encoded_writes, newest)?;
    split_writes(writes, unreadable)
}

/// Converts writes to their released form. Those that have none are added to the unreadable ones, so that the member does
/// not acknowledge them.
pub fn split_writes(
    writes: Vec<inner::Write>,
    mut unreadable: UnreadableWrites,
) -> Result<(Vec<Write>, UnreadableWrites), CodecError> {
    let mut released = vec![];
    for write in writes {
        match write.clone().into_released() {
            Some(write) => released.push(write),
            None => unreadable.add(&wire::encode_write(&write)?)?,
        }
    }
    Ok((released, unreadable))
}

fn released_write(write: inner::Write) -> Result<Write, CodecError> {
    let encoding_version = write.change.encoding_version_min();
    write.into_released().ok_or(CodecError::Version(encoding_version.0))
}
