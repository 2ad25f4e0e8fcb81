//! The storage of every collection of the replicated state: the *live* writes of each key, which no other write has
//! superseded.
//!
//! These are dotted version vectors (Preguiça, Baquero, Almeida, Fonte, Gonçalves, 2010 and 2012). A write is
//! identified by its [`Dot`]. Its causal past has the writes of the key that its writer had seen, and it supersedes
//! those. Writes that are not in each other's past are concurrent, and remain as *siblings*. Clocks are not used for
//! this.

use std::{collections::BTreeSet, sync::Arc};

use rpds::RedBlackTreeMapSync;

use super::{
    clock::{Dot, Stamp, WriterId},
    vector::VersionVector,
};

/// A live write of a key.
#[derive(Debug, PartialEq, Eq)]
pub struct Sibling<V> {
    /// The writer and the sequence number, which identify the write.
    pub dot: Dot,
    /// The time of the write.
    pub stamp: Stamp,
    /// Its causal past: the writes of the key by other writers that its writer had seen. The writer's own earlier
    /// writes are implied.
    pub past: VersionVector,
    /// The value. `None`: the write is a removal, and this its tombstone.
    pub value: Option<Arc<V>>,
}

/// The outcome of merging a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MergeOutcome {
    /// Whether the write is live: no sibling supersedes it.
    pub(super) is_live: bool,
    /// The siblings that it supersedes.
    pub(super) superseded: Vec<Dot>,
    /// Whether it supersedes all siblings, or there are none.
    pub(super) supersedes_all: bool,
}

/// A map from keys to their live writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DottedMap<K: Ord, V> {
    /// A persistent map. Copies of the state share it, and a write copies only the path to its key.
    siblings: RedBlackTreeMapSync<K, Box<[Sibling<V>]>>,
    /// The keys that have only tombstones.
    tombstone_only_keys: BTreeSet<K>,
    /// The garbage-collected tombstones and their causal pasts.
    collected: VersionVector,
}

/// A derived `Clone` would need `V: Clone`, although the value is shared.
impl<V> Clone for Sibling<V> {
    fn clone(&self) -> Self {
        let Self { dot, stamp, ref past, ref value } = *self;
        Self { dot, stamp, past: past.clone(), value: value.clone() }
    }
}

impl<V> Sibling<V> {
    /// Whether it supersedes another write of the key, as its writer had seen that.
    fn supersedes(&self, other: Dot) -> bool {
        supersedes(self.dot, &self.past, other)
    }
}

/// Whether a write, given by its dot and its causal past, supersedes another one of the same key.
fn supersedes(dot: Dot, past: &VersionVector, other: Dot) -> bool {
    let is_own_earlier = other.writer == dot.writer && other.sequence < dot.sequence;
    is_own_earlier || past.contains(other)
}

impl<K: Ord, V> Default for DottedMap<K, V> {
    fn default() -> Self {
        let siblings = RedBlackTreeMapSync::new_sync();
        let tombstone_only_keys = BTreeSet::new();
        Self { siblings, tombstone_only_keys, collected: VersionVector::default() }
    }
}

impl<K: Ord + Clone, V> DottedMap<K, V> {
    /// The siblings of a key.
    #[must_use]
    pub fn siblings_of(&self, key: &K) -> &[Sibling<V>] {
        self.siblings.get(key).map_or(&[], Box::as_ref)
    }

    /// All keys with their siblings, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &[Sibling<V>])> {
        self.siblings.iter().map(|(key, siblings)| (key, &**siblings))
    }

    /// The keys from this one on with their siblings, sorted by key.
    pub fn from(&self, first: K) -> impl Iterator<Item = (&K, &[Sibling<V>])> {
        self.siblings.range(first..).map(|(key, siblings)| (key, &**siblings))
    }

    /// The outcome of merging a write that was not seen yet.
    pub(super) fn merge_outcome(&self, key: &K, dot: Dot, past: &VersionVector) -> MergeOutcome {
        let siblings = self.siblings_of(key);
        let superseded: Vec<Dot> = siblings
            .iter()
            .map(|sibling| sibling.dot)
            .filter(|&other| supersedes(dot, past, other))
            .collect();
        MergeOutcome {
            is_live: !siblings.iter().any(|sibling| sibling.supersedes(dot)),
            supersedes_all: superseded.len() == siblings.len(),
            superseded,
        }
    }

    /// Inserts a write, and removes those that it supersedes. Without an outcome it supersedes none.
    pub(super) fn insert(&mut self, key: K, sibling: Sibling<V>, outcome: Option<&MergeOutcome>) {
        if outcome.is_some_and(|outcome| outcome.supersedes_all) {
            return self.set(key, vec![sibling]);
        }
        let superseded = outcome.map_or(&[][..], |outcome| &outcome.superseded);
        let remaining =
            self.siblings_of(&key).iter().filter(|other| !superseded.contains(&other.dot));
        // A vector that grows would make room for four.
        let mut siblings = Vec::with_capacity(remaining.clone().count() + 1);
        siblings.extend(remaining.cloned());
        let index = siblings.partition_point(|other| other.dot < sibling.dot);
        siblings.insert(index, sibling);
        self.set(key, siblings);
    }

    /// Removes a write. A key without any other write is removed, too.
    pub(super) fn drop_write(&mut self, key: &K, dot: Dot) {
        let remaining =
            self.siblings_of(key).iter().filter(|sibling| sibling.dot != dot).cloned().collect();
        self.set(key.clone(), remaining);
    }

    fn set(&mut self, key: K, siblings: Vec<Sibling<V>>) {
        if !siblings.is_empty() && siblings.iter().all(|sibling| sibling.value.is_none()) {
            self.tombstone_only_keys.insert(key.clone());
        } else {
            self.tombstone_only_keys.remove(&key);
        }
        if siblings.is_empty() {
            self.siblings.remove_mut(&key);
        } else {
            self.siblings.insert_mut(key, siblings.into_boxed_slice());
        }
    }

    /// The causal past of the next write of a key by this writer: all that this state has seen of the key.
    pub(super) fn superseded_writes(&self, key: &K, writer: WriterId) -> VersionVector {
        let mut past = VersionVector::default();
        for sibling in self.siblings_of(key) {
            past.join(&sibling.past);
            past.advance_to(sibling.dot);
        }
        past.remove(writer);
        past
    }

    /// Whether there is a key with only tombstones.
    pub(super) fn has_tombstone_only_keys(&self) -> bool {
        !self.tombstone_only_keys.is_empty()
    }

    /// The keys with only tombstones, all of which are stable: every node has seen them.
    pub(super) fn collectable(
        &self,
        is_stable: &dyn Fn(Dot, &VersionVector) -> bool,
    ) -> impl Iterator<Item = (&K, &[Sibling<V>])> {
        let keys = self.tombstone_only_keys.iter().map(|key| (key, self.siblings_of(key)));
        keys.filter(move |(_, siblings)| {
            siblings.iter().all(|sibling| is_stable(sibling.dot, &sibling.past))
        })
    }

    /// The collected tombstones and their causal pasts.
    pub(super) fn collected(&self) -> &VersionVector {
        &self.collected
    }

    /// Adds writes to the [collected](Self::collected) ones.
    pub(super) fn note_collected(&mut self, writes: &VersionVector) {
        self.collected.join(writes);
    }
}
