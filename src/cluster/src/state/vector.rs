//! Version vectors, which have the number of the last write seen from each writer. A *writer* is a node that writes to
//! the replicated state, with a new id after each restore of its disk. A [`Dot`] is the id of a write: its writer and a
//! sequence number.

use super::{
    clock::{Dot, WriterId},
    digest::{BucketSet, bucket_of},
};

/// A version vector: for each writer, the number of the last write, up to which all writes were seen.
///
/// It is a list that is sorted by writer, because most vectors are short: there is one in each write, which seldom has
/// more than a few entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionVector(Vec<Dot>);

impl VersionVector {
    /// A vector with these entries. `None`: they are not sorted by writer, or a writer has several.
    pub(super) fn from_sorted(dots: Vec<Dot>) -> Option<Self> {
        dots.is_sorted_by(|a, b| a.writer < b.writer).then_some(Self(dots))
    }

    /// The number of the last write of a writer, or 0 if there is none.
    #[must_use]
    pub fn last_sequence(&self, writer: WriterId) -> u64 {
        self.search(writer).map_or(0, |index| self.0[index].sequence)
    }

    /// Whether the vector covers a write.
    #[must_use]
    pub fn contains(&self, dot: Dot) -> bool {
        dot.sequence <= self.last_sequence(dot.writer)
    }

    /// Whether the vector covers every write that another one covers.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        // Both are sorted, so one pass is enough.
        let mut entries = self.0.iter().peekable();
        other.0.iter().all(|dot| {
            while entries.next_if(|entry| entry.writer < dot.writer).is_some() {}
            let entry = entries.peek().filter(|entry| entry.writer == dot.writer);
            dot.sequence <= entry.map_or(0, |entry| entry.sequence)
        })
    }

    /// Covers a write and all earlier writes of its writer.
    pub fn advance_to(&mut self, dot: Dot) {
        match self.search(dot.writer) {
            Ok(index) => self.0[index].sequence = self.0[index].sequence.max(dot.sequence),
            Err(index) => self.0.insert(index, dot),
        }
    }

    /// Merges another vector, so that this one covers the writes of both.
    pub fn join(&mut self, other: &Self) {
        for &dot in &other.0 {
            self.advance_to(dot);
        }
    }

    /// The entries of the writers in these buckets. Writers are divided into buckets by their ids, so that nodes can
    /// compare their vectors in parts.
    #[must_use]
    pub fn restricted_to(&self, buckets: BucketSet) -> Self {
        Self(self.0.iter().filter(|dot| buckets.contains(bucket_of(dot.writer))).copied().collect())
    }

    /// This vector, with the entries in `buckets` replaced by `entries`. It rebuilds the vector of a peer, of which
    /// only the buckets that differ from this one were sent.
    #[must_use]
    pub fn with_buckets_replaced(&self, buckets: BucketSet, entries: &Self) -> Self {
        let unchanged =
            self.0.iter().filter(|dot| !buckets.contains(bucket_of(dot.writer))).copied();
        unchanged.chain(entries.0.iter().copied()).collect()
    }

    /// Removes the entry of a writer.
    pub(super) fn remove(&mut self, writer: WriterId) {
        self.0.retain(|dot| dot.writer != writer);
    }

    /// The entries, each as the last write of a writer, sorted by writer.
    pub fn iter(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.iter().copied()
    }

    fn search(&self, writer: WriterId) -> Result<usize, usize> {
        self.0.binary_search_by_key(&writer, |dot| dot.writer)
    }
}

impl FromIterator<Dot> for VersionVector {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut vector = Self::default();
        for dot in dots {
            vector.advance_to(dot);
        }
        vector
    }
}
