//! A last-writer-wins map (Shapiro, Preguiça, Baquero, Zawirski, 2011, section 3.2.2).
//!
//! A write supersedes all writes of its key that its writer had seen, whatever their timestamps are (see
//! [`DottedMap`]). Of concurrent writes the one with the greatest timestamp ([`Stamp`]) wins, whether it is a value or
//! a removal. The others remain as conflicts until the next write of the key supersedes them.

use std::sync::Arc;

use super::{
    clock::{Dot, Stamp, WriterId},
    dotted_map::{DottedMap, Sibling},
    vector::VersionVector,
};

/// A last-writer-wins map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LwwMap<K: Ord, V>(pub(super) DottedMap<K, V>);

impl<K: Ord, V> Default for LwwMap<K, V> {
    fn default() -> Self {
        Self(DottedMap::default())
    }
}

impl<K: Ord + Clone, V> LwwMap<K, V> {
    /// A tombstone can win over a concurrent value.
    pub(super) const IS_MAP: bool = true;

    /// The value of a key. `None`: there is no write, or a removal has won.
    #[must_use]
    pub fn get(&self, key: &K) -> Option<&Arc<V>> {
        winner(self.0.siblings_of(key))?.value.as_ref()
    }

    /// The dot of the winning write of a key.
    #[must_use]
    pub fn dot(&self, key: &K) -> Option<Dot> {
        winner(self.0.siblings_of(key)).map(|sibling| sibling.dot)
    }

    /// The stamp of the winning write of a key.
    #[must_use]
    pub fn stamp(&self, key: &K) -> Option<Stamp> {
        winner(self.0.siblings_of(key)).map(|sibling| sibling.stamp)
    }

    /// The keys that have a value, sorted.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &Arc<V>)> {
        self.0.iter().filter_map(|(key, siblings)| Some((key, winner(siblings)?.value.as_ref()?)))
    }

    /// The keys from this one on that have a value, sorted.
    pub fn from(&self, first: K) -> impl Iterator<Item = (&K, &Arc<V>)> {
        let entries = self.0.from(first);
        entries.filter_map(|(key, siblings)| Some((key, winner(siblings)?.value.as_ref()?)))
    }

    /// The conflicts of a key: the values that have lost against a concurrent write.
    pub fn conflicts(&self, key: &K) -> impl Iterator<Item = &Sibling<V>> {
        let siblings = self.0.siblings_of(key);
        let winner = winner(siblings).map(|sibling| sibling.dot);
        siblings
            .iter()
            .filter(move |sibling| sibling.value.is_some() && Some(sibling.dot) != winner)
    }

    /// The writes that are superseded when `writer` next writes `key`. Tombstones that this node has garbage-collected
    /// are included. Otherwise a node that still has such a tombstone would take the new write for a concurrent one.
    pub(super) fn superseded_writes(&self, key: &K, writer: WriterId) -> VersionVector {
        let mut past = self.0.superseded_writes(key, writer);
        past.join(self.0.collected());
        past.remove(writer);
        past
    }
}

/// The write with the greatest stamp.
pub(super) fn winner<V>(siblings: &[Sibling<V>]) -> Option<&Sibling<V>> {
    siblings.iter().max_by_key(|sibling| (sibling.stamp, sibling.dot))
}
