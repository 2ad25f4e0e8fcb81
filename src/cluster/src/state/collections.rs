//! The collections of the replicated state. Each operation selects the collection by the type of the record's key.
//!
//! They are last-writer-wins maps ([`LwwMap`]) and observed-remove sets ([`OrSet`]).

use std::sync::Arc;

use super::{
    change::{Change, Collection, RecordKey, Write},
    clock::{Dot, WriterId},
    dotted_map::{DottedMap, MergeOutcome, Sibling},
    lww_map::LwwMap,
    or_set::OrSet,
    records::*,
    vector::VersionVector,
};

/// Derives the struct with a field for each collection, and the operations that select one of them.
macro_rules! derive_collections {
    ($(
        $(#[$_doc:meta])*
        $Kind:ident $(($key:ident: $Key:ty))? => $Record:ty {
            collection: $_vis:vis $name:ident as $Crdt:ident, $($_columns:tt)*
        }
    )*) => {
        /// All collections.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub(super) struct Collections {
            $(pub(super) $name: $Crdt<key_or_unit!($($Key)?), $Record>,)*
        }

        impl Collection {
            /// Whether it is a last-writer-wins map, in which a tombstone can win over a concurrent value.
            pub(super) fn is_map(self) -> bool {
                match self { $(Self::$Kind => $Crdt::<(), ()>::IS_MAP,)* }
            }
        }

        impl Collections {
            /// The outcome of merging a write that was not seen yet.
            pub(super) fn merge_outcome(&self, write: &Write) -> MergeOutcome {
                match &write.change {
                    $(Change::$Kind($($key,)? _) => {
                        self.$name.0.merge_outcome(&key_or_unit!($(*$key)?), write.dot, &write.past)
                    })*
                }
            }

            /// Inserts a write, and removes those that it supersedes.
            pub(super) fn insert(&mut self, write: &Write, outcome: Option<&MergeOutcome>) {
                match &write.change {
                    $(Change::$Kind($($key,)? value) => {
                        self.$name.0.insert(key_or_unit!($($key.clone())?), sibling(write, value), outcome);
                    })*
                }
            }

            /// Removes a write.
            pub(super) fn drop_write(&mut self, record_key: &RecordKey, dot: Dot) {
                match record_key {
                    $(RecordKey::$Kind $(($key))? => self.$name.0.drop_write(&key_or_unit!($(*$key)?), dot),)*
                }
            }

            /// The causal past of the next write of a key by this writer.
            pub(super) fn causal_past(&self, record_key: &RecordKey, writer: WriterId) -> VersionVector {
                match record_key {
                    $(RecordKey::$Kind $(($key))? => self.$name.superseded_writes(&key_or_unit!($(*$key)?), writer),)*
                }
            }

            /// The live writes of a key.
            pub(super) fn live_writes(&self, record_key: &RecordKey) -> Vec<Write> {
                match record_key {
                    $(RecordKey::$Kind $(($key))? => {
                        let siblings = self.$name.0.siblings_of(&key_or_unit!($(*$key)?));
                        writes(siblings, |value| Change::$Kind($($key.clone(),)? value))
                    })*
                }
            }

            /// Whether there is a key with only tombstones.
            pub(super) fn has_collectable_tombstones(&self) -> bool {
                $(self.$name.0.has_tombstone_only_keys())||*
            }

            /// The keys with only tombstones, all of which are stable: every node has seen them. Each comes with the
            /// tombstones and their causal pasts.
            pub(super) fn collectable(
                &self,
                is_stable: &dyn Fn(Dot, &VersionVector) -> bool,
            ) -> Vec<(RecordKey, VersionVector)> {
                let mut stable_keys = vec![];
                $(collectable(
                    &self.$name.0,
                    is_stable,
                    |key_or_unit!($($key)?)| RecordKey::$Kind $(($key.clone()))?,
                    &mut stable_keys,
                );)*
                stable_keys
            }

            /// The garbage-collected tombstones of a collection, and their causal pasts.
            pub(super) fn collected(&self, collection: Collection) -> &VersionVector {
                match collection { $(Collection::$Kind => self.$name.0.collected(),)* }
            }

            /// Adds writes to the [collected](Self::collected) ones of a collection.
            pub(super) fn note_collected(&mut self, collection: Collection, writes: &VersionVector) {
                match collection { $(Collection::$Kind => self.$name.0.note_collected(writes),)* }
            }
        }
    };
}
record_kinds!(derive_collections);

impl Collections {
    /// The live write of a key with the latest timestamp. For volumes, the later term wins first, as in Raft.
    pub(super) fn latest_write(&self, record_key: &RecordKey) -> Option<Write> {
        self.live_writes(record_key).into_iter().max_by_key(|write| {
            let term = if let Change::Volume(_, Some(record)) = &write.change {
                Some((record.term, record.revision))
            } else {
                None
            };
            (term, write.stamp, write.dot)
        })
    }
}

fn sibling<V>(write: &Write, value: &Option<Arc<V>>) -> Sibling<V> {
    Sibling { dot: write.dot, stamp: write.stamp, past: write.past.clone(), value: value.clone() }
}

fn writes<V>(siblings: &[Sibling<V>], change: impl Fn(Option<Arc<V>>) -> Change) -> Vec<Write> {
    let writes = siblings.iter().map(|sibling| Write {
        dot: sibling.dot,
        stamp: sibling.stamp,
        past: sibling.past.clone(),
        change: change(sibling.value.clone()),
    });
    writes.collect()
}

fn collectable<K: Ord + Clone, V>(
    map: &DottedMap<K, V>,
    is_stable: &dyn Fn(Dot, &VersionVector) -> bool,
    record_key: impl Fn(&K) -> RecordKey,
    stable_keys: &mut Vec<(RecordKey, VersionVector)>,
) {
    for (key, siblings) in map.collectable(is_stable) {
        let mut collected = VersionVector::default();
        for sibling in siblings {
            collected.advance_to(sibling.dot);
            collected.join(&sibling.past);
        }
        stable_keys.push((record_key(key), collected));
    }
}
