//! Updates of the replicated state.

use super::{
    change::{ChangedRecord, Collection, RecordKey, Write},
    clock::{Dot, HybridClock, WriterId},
    encoding_version::EncodingVersion,
};

/// A change of the state. It must become durable as a whole before peers receive its writes.
/// [`encode_rows`](super::encode_rows) converts it to rows for the disk.
#[must_use = "an update that is not made durable is lost with the process"]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateUpdate {
    /// The encoding version in which the writes are stored.
    pub(super) encoding_version: EncodingVersion,
    /// The new live writes.
    pub(super) writes: Vec<Write>,
    /// The writes that are no longer live, and their keys.
    pub(super) dropped: Vec<(RecordKey, Dot)>,
    /// The changed entries of the version vector.
    pub(super) seen: Vec<Dot>,
    /// The dots that were added to the *dot cloud*, the set of superseded writes that the version vector does not
    /// cover. Some of them may be removed again by the same update.
    pub(super) added_to_cloud: Vec<Dot>,
    /// The dots that were removed from the cloud.
    pub(super) removed_from_cloud: Vec<Dot>,
    /// The changed entries of the garbage-collected tombstones, by collection.
    pub(super) collected: Vec<(Collection, Dot)>,
    /// The clock, if it has changed.
    pub(super) clock: Option<HybridClock>,
    /// The writer id of this node, if it has changed.
    pub(super) writer: Option<WriterId>,
}

impl StateUpdate {
    /// The new live writes, which peers may not have yet.
    #[must_use]
    pub fn new_writes(&self) -> &[Write] {
        &self.writes
    }

    /// The records that this update may have changed, so that what depends on them is reconciled.
    pub fn affected_records(&self) -> impl Iterator<Item = ChangedRecord<'_>> {
        let written = self.writes.iter().filter_map(|write| write.change.changed_record());
        written.chain(self.dropped.iter().filter_map(|(key, _)| key.changed_record()))
    }

    /// Whether it changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self { encoding_version: self.encoding_version, ..Self::default() }
    }
}

/// The outcome of applying a peer's write.
#[must_use = "a new write must be made durable"]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApplyOutcome {
    /// The write was new and is applied.
    Applied(StateUpdate),
    /// The write was seen before.
    AlreadySeen,
    /// The write arrived out of order, and the dot cloud is full. It arrives again with the next anti-entropy exchange.
    /// An exchange with a dropped write must not end with [`join`](super::ClusterState::join).
    Dropped,
}

impl ApplyOutcome {
    /// The update, if the write was new.
    #[must_use]
    pub fn update(self) -> Option<StateUpdate> {
        match self {
            Self::Applied(update) => Some(update),
            Self::AlreadySeen | Self::Dropped => None,
        }
    }
}
