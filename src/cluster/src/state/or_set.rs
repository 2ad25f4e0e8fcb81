//! An observed-remove set (Shapiro et al., 2011, section 3.3.5; optimised by Bieniusa et al., 2012).
//!
//! Its elements are the values of a [`DottedMap`], which keeps concurrent writes of a key as siblings. A removal
//! supersedes the adds that its writer had seen, and has no effect on concurrent ones. Each element has a key, so that
//! it can be changed by another write.

use std::sync::Arc;

use super::{
    clock::{Dot, WriterId},
    dotted_map::{DottedMap, Sibling},
    vector::VersionVector,
};

/// An observed-remove set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrSet<K: Ord, V>(pub(super) DottedMap<K, V>);

impl<K: Ord, V> Default for OrSet<K, V> {
    fn default() -> Self {
        Self(DottedMap::default())
    }
}

impl<K: Ord + Clone, V> OrSet<K, V> {
    /// A tombstone never wins over a concurrent value.
    pub(super) const IS_MAP: bool = false;

    /// All elements with their keys. A key has several after concurrent adds.
    pub fn elements(&self) -> impl Iterator<Item = (&K, &Arc<V>)> {
        self.0.iter().flat_map(|(key, siblings)| {
            siblings.iter().filter_map(move |sibling| Some((key, sibling.value.as_ref()?)))
        })
    }

    /// The latest element of each key, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &Arc<V>)> {
        self.0.iter().filter_map(|(key, siblings)| Some((key, latest(siblings)?)))
    }

    /// The latest element of each key from this one on, sorted by key.
    pub fn from(&self, first: K) -> impl Iterator<Item = (&K, &Arc<V>)> {
        self.0.from(first).filter_map(|(key, siblings)| Some((key, latest(siblings)?)))
    }

    /// The latest element of a key.
    #[must_use]
    pub fn get(&self, key: &K) -> Option<&Arc<V>> {
        latest(self.0.siblings_of(key))
    }

    /// The dot of the write that added the latest element of a key.
    #[must_use]
    pub fn dot(&self, key: &K) -> Option<Dot> {
        latest_add(self.0.siblings_of(key)).map(|sibling| sibling.dot)
    }

    /// The writes that are superseded when `writer` next writes `key`.
    pub(super) fn superseded_writes(&self, key: &K, writer: WriterId) -> VersionVector {
        self.0.superseded_writes(key, writer)
    }
}

fn latest<V>(siblings: &[Sibling<V>]) -> Option<&Arc<V>> {
    latest_add(siblings)?.value.as_ref()
}

fn latest_add<V>(siblings: &[Sibling<V>]) -> Option<&Sibling<V>> {
    let adds = siblings.iter().filter(|sibling| sibling.value.is_some());
    adds.max_by_key(|sibling| (sibling.stamp, sibling.dot))
}
