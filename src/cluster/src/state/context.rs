//! The causal context: the writes that this copy of the replicated state has seen, and the keys of the live ones.
//!
//! The version vector covers the writes that were seen without a gap. Of the writes that arrived out of order, live
//! ones are in the index of live writes, and superseded ones in a set of dots, the *dot cloud* (Almeida, Shoker,
//! Baquero, 2018, section 7.2). When the missing writes arrive, the vector covers all of them. Only the cloud needs a
//! limit, as live writes are stored anyway.

use std::{collections::BTreeSet, sync::Arc};

use rpds::RedBlackTreeMapSync;

use super::{
    change::RecordKey,
    clock::{Dot, WriterId},
    digest::BucketDigests,
    dotted_map::MergeOutcome,
    update::StateUpdate,
    vector::VersionVector,
};

/// The maximum number of dots in the cloud.
pub const CLOUD_DOTS_MAX: usize = 4096;

/// The causal context of a state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Context {
    /// The writes that were seen without a gap. Acknowledgements of peers share the vector, so it is copied on a
    /// change.
    seen: Arc<VersionVector>,
    digests: BucketDigests,
    /// The index of live writes, with their keys.
    live: RedBlackTreeMapSync<Dot, RecordKey>,
    /// The live writes that the vector does not cover.
    out_of_order: BTreeSet<Dot>,
    /// The dot cloud: the superseded writes that the vector does not cover.
    cloud: BTreeSet<Dot>,
}

impl Context {
    pub(super) fn version_vector(&self) -> &Arc<VersionVector> {
        &self.seen
    }

    pub(super) fn digests(&self) -> &BucketDigests {
        &self.digests
    }

    pub(super) fn live(&self) -> &RedBlackTreeMapSync<Dot, RecordKey> {
        &self.live
    }

    /// The writers of the live writes that the vector does not cover. A writer can occur several times.
    pub(super) fn out_of_order_writers(&self) -> impl Iterator<Item = WriterId> + '_ {
        self.out_of_order.iter().map(|dot| dot.writer)
    }

    /// Whether a write was seen.
    pub(super) fn has_seen(&self, dot: Dot) -> bool {
        self.seen.contains(dot) || self.live.contains_key(&dot) || self.cloud.contains(&dot)
    }

    /// The number of the last write that was seen of a writer, in order or not.
    pub(super) fn last_sequence(&self, writer: WriterId) -> u64 {
        let dots_of_writer = Dot { writer, sequence: 0 }..=Dot { writer, sequence: u64::MAX };
        let live =
            self.live.range(dots_of_writer.clone()).next_back().map_or(0, |(dot, _)| dot.sequence);
        let cloud = self.cloud.range(dots_of_writer).next_back().map_or(0, |dot| dot.sequence);
        self.seen.last_sequence(writer).max(live).max(cloud)
    }

    /// Whether a write was seen before an earlier one of its writer.
    pub(super) fn has_gaps(&self) -> bool {
        !self.cloud.is_empty() || !self.out_of_order.is_empty()
    }

    /// Whether the cloud has room for the dots that the merge of a write adds to it.
    pub(super) fn cloud_has_space_for(&self, dot: Dot, outcome: &MergeOutcome) -> bool {
        let is_next = dot.sequence == self.seen.last_sequence(dot.writer) + 1;
        let added = usize::from(!outcome.is_live && !is_next);
        let superseded = outcome.superseded.iter().filter(|dot| !self.seen.contains(**dot)).count();
        added + superseded == 0 || self.cloud.len() + added + superseded <= CLOUD_DOTS_MAX
    }

    /// Marks a write as seen. A live write needs the key of its record. After the last write of an update the vector
    /// must be [advanced](Self::advance).
    pub(super) fn mark_seen(
        &mut self,
        dot: Dot,
        record_key: Option<RecordKey>,
        update: &mut StateUpdate,
    ) {
        if let Some(record_key) = record_key {
            self.restore_live(dot, record_key);
        } else if !self.seen.contains(dot) {
            self.cloud.insert(dot);
            update.added_to_cloud.push(dot);
        }
    }

    /// Removes a write from the live ones.
    pub(super) fn drop_write(&mut self, dot: Dot, update: &mut StateUpdate) {
        self.out_of_order.remove(&dot);
        if self.live.remove_mut(&dot) && !self.seen.contains(dot) {
            self.cloud.insert(dot);
            update.added_to_cloud.push(dot);
        }
    }

    /// Merges a version vector.
    pub(super) fn join(&mut self, vector: &VersionVector, update: &mut StateUpdate) {
        for dot in vector.iter().filter(|dot| dot.sequence > 0) {
            self.advance_to(dot.writer, dot.sequence, update);
        }
    }

    /// Advances the vector past all seen writes of a writer that follow without a gap.
    pub(super) fn advance(&mut self, writer: WriterId, update: &mut StateUpdate) {
        self.advance_to(writer, 0, update);
    }

    /// Advances the vector at least to a sequence number, and past all seen writes that follow without a gap.
    fn advance_to(&mut self, writer: WriterId, sequence_min: u64, update: &mut StateUpdate) {
        let old_last = self.seen.last_sequence(writer);
        let mut last = old_last.max(sequence_min);
        loop {
            let next = Dot { writer, sequence: last + 1 };
            if !self.live.contains_key(&next) && !self.cloud.contains(&next) {
                break;
            }
            last = next.sequence;
        }
        if old_last < last {
            let dot = Dot { writer, sequence: last };
            self.set_entry(dot);
            update.seen.push(dot);
            self.clean_cloud(dot, update);
        }
    }

    /// Removes the dots from the cloud that an entry of the vector covers.
    fn clean_cloud(&mut self, dot: Dot, update: &mut StateUpdate) {
        let first = Dot { sequence: 0, ..dot };
        let covered: Vec<Dot> = self.cloud.range(first..=dot).copied().collect();
        for dot in covered {
            self.cloud.remove(&dot);
            update.removed_from_cloud.push(dot);
        }
    }

    fn set_entry(&mut self, dot: Dot) {
        self.digests.replace(dot.writer, self.seen.last_sequence(dot.writer), dot.sequence);
        Arc::make_mut(&mut self.seen).advance_to(dot);
        let first = Dot { sequence: 0, ..dot };
        while let Some(&covered) = self.out_of_order.range(first..=dot).next() {
            self.out_of_order.remove(&covered);
        }
    }

    /// The live writes that a vector does not cover, sorted by writer and number. It visits no other writes.
    pub(super) fn live_writes_since<'a>(
        &'a self,
        vector: &'a VersionVector,
    ) -> impl Iterator<Item = (Dot, &'a RecordKey)> {
        self.writers()
            .flat_map(move |writer| self.writes_after(writer, vector.last_sequence(writer)))
    }

    /// The writers of the live writes.
    fn writers(&self) -> impl Iterator<Item = WriterId> + '_ {
        let first = self.live.keys().next().map(|dot| dot.writer);
        std::iter::successors(first, |&writer| {
            let last = Dot { writer, sequence: u64::MAX };
            let other_writers = (std::ops::Bound::Excluded(last), std::ops::Bound::Unbounded);
            self.live.range(other_writers).next().map(|(dot, _)| dot.writer)
        })
    }

    /// The live writes of a writer after this sequence number.
    fn writes_after(
        &self,
        writer: WriterId,
        sequence: u64,
    ) -> impl Iterator<Item = (Dot, &RecordKey)> {
        let first = Dot { writer, sequence: sequence.saturating_add(1) };
        let last = Dot { writer, sequence: u64::MAX };
        self.live.range(first..=last).map(|(&dot, record_key)| (dot, record_key))
    }

    /// Restores an entry of the vector from the disk.
    pub(super) fn restore_seen(&mut self, dot: Dot) {
        self.set_entry(dot);
    }

    /// Restores a dot of the cloud from the disk.
    pub(super) fn restore_cloud(&mut self, dot: Dot) {
        self.cloud.insert(dot);
    }

    /// Restores the key of a live write from the disk.
    pub(super) fn restore_live(&mut self, dot: Dot, record_key: RecordKey) {
        if !self.seen.contains(dot) {
            self.out_of_order.insert(dot);
        }
        self.live.insert_mut(dot, record_key);
    }
}
