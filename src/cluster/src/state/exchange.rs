//! Anti-entropy between two members, which sends only the writes that a member lacks.
//!
//! It follows the anti-entropy of delta-state CRDTs (Almeida, Shoker, Baquero, 2018, section 6). Two members compare
//! hashes of their version vectors (*digests*) first, then the digest of each *bucket* of entries, and then the version
//! vectors of the buckets that differ. A *delta* has all live writes that the peer has not seen, and
//! [`ClusterState::join`] completes it. `docs/protocol/state.md` has the proofs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::WallTime;

use super::{
    change::{Change, Collection, RecordKey, Write},
    clock::{Dot, WriterId},
    cluster::ClusterState,
    digest::{BUCKETS, Digest},
    update::StateUpdate,
    vector::VersionVector,
};

/// The sender's version vector, and the dots of all its live writes. A *full exchange* sends this after the delta, so
/// that the receiver can drop values whose tombstones it has missed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The version vector of the sender.
    pub(super) seen: VersionVector,
    /// The dots of the sender's live writes.
    pub(super) live: BTreeSet<Dot>,
    /// The tombstones that the sender has garbage-collected, with their causal pasts.
    pub(super) collected: BTreeMap<Collection, VersionVector>,
}

impl Inventory {
    /// The version vector of the sender.
    #[must_use]
    pub fn version_vector(&self) -> &VersionVector {
        &self.seen
    }

    /// Whether the sender has seen a write.
    fn has_seen(&self, dot: Dot) -> bool {
        self.seen.contains(dot) || self.live.contains(&dot)
    }
}

impl ClusterState {
    /// The digest of the version vector. Members with equal digests have nothing to exchange.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.context.digests().total()
    }

    /// The digest of each bucket of the version vector.
    #[must_use]
    pub fn bucket_digests(&self) -> [Digest; BUCKETS] {
        self.context.digests().to_array()
    }

    /// Whether a write arrived out of order, so that the vector does not cover it.
    #[must_use]
    pub fn has_gaps(&self) -> bool {
        self.context.has_gaps()
    }

    /// The number of the last write that was seen of a writer, in order or not. 0: there is none.
    #[must_use]
    pub fn last_seen_sequence(&self, writer: WriterId) -> u64 {
        self.context.last_sequence(writer)
    }

    /// Whether a write was seen, in order or not.
    #[must_use]
    pub fn has_seen(&self, dot: Dot) -> bool {
        self.context.has_seen(dot)
    }

    /// Whether a delta is enough for a peer. Otherwise it needs a full exchange: it has not seen a tombstone that was
    /// collected here, and may still have the removed value.
    #[must_use]
    pub fn can_send_delta(&self, peer: &VersionVector) -> bool {
        Collection::ALL
            .iter()
            .all(|collection| peer.covers(self.collections.collected(*collection)))
    }

    /// The delta for a peer with this version vector: all live writes that it has not seen, sorted by writer and
    /// number. Any part of it may be applied. Once all of it is applied, the peer may [`join`](Self::join) the version
    /// vector of this state.
    #[doc(hidden)]
    pub fn writes_since<'a>(&'a self, peer: &'a VersionVector) -> impl Iterator<Item = Write> + 'a {
        self.context
            .live_writes_since(peer)
            .filter_map(|(dot, record_key)| self.write_at(dot, record_key))
    }

    fn write_at(&self, dot: Dot, record_key: &RecordKey) -> Option<Write> {
        self.collections.live_writes(record_key).into_iter().find(|write| write.dot == dot)
    }

    /// Ends an exchange: merges the sender's version vector. All of the delta must be applied before. Then each write
    /// that the sender has seen and no longer has was superseded by a write that is also here, or it was collected
    /// after this member had seen it.
    pub fn join(&mut self, sender: &VersionVector) -> StateUpdate {
        let mut update = self.new_update();
        self.context.join(sender, &mut update);
        update
    }

    /// The part of a full exchange besides the delta.
    #[must_use]
    pub fn inventory(&self) -> Inventory {
        let collected = Collection::ALL
            .iter()
            .map(|&collection| (collection, self.collections.collected(collection).clone()));
        Inventory {
            seen: self.version_vector().clone(),
            live: self.context.live().keys().copied().collect(),
            collected: collected.filter(|(_, vector)| vector.iter().next().is_some()).collect(),
        }
    }

    /// Ends a full exchange, after all of the delta is applied: merges the sender's inventory, and drops the writes
    /// that the sender has seen and no longer has.
    pub fn merge_full_state(&mut self, sender: &Inventory) -> StateUpdate {
        let mut update = self.new_update();
        self.merge_inventory(sender, &mut update);
        update
    }

    /// Ends the full exchange with which a node joins the cluster, for the first time or after it was removed. The
    /// sender is the member that admits it, and all of the delta must be applied before.
    ///
    /// Members may have collected a tombstone that this node has not seen. If this node has a value of the same key,
    /// that would be concurrent with the tombstone on members that still have it, and win on the others. So the value
    /// is written again, as a write that supersedes every removal.
    ///
    /// Tombstones of the cluster that this node has are safe, as a node collects none while it is outside of the
    /// cluster.
    pub fn join_cluster(&mut self, sender: &Inventory, now: WallTime) -> StateUpdate {
        let mut update = self.new_update();
        let unknown = self.unknown_values(sender);
        self.merge_inventory(sender, &mut update);
        self.write_into(unknown.into_iter().map(|write| write.change).collect(), now, &mut update);
        update
    }

    /// The values that [`join_cluster`](Self::join_cluster) writes again: the latest write of each map key that has a
    /// value here that the sender has not seen, and no value there.
    pub(super) fn unknown_values(&self, sender: &Inventory) -> Vec<Write> {
        let live = self.context.live().iter();
        let unseen = live.filter(|(dot, record_key)| {
            record_key.collection().is_map() && !sender.has_seen(**dot)
        });
        let record_keys: BTreeSet<&RecordKey> = unseen.map(|(_, record_key)| record_key).collect();
        let mut unknown = vec![];
        for record_key in record_keys {
            let writes = self.collections.live_writes(record_key);
            let mut values = writes.iter().filter(|write| !write.change.is_removal());
            let has_unseen_value = values.clone().any(|value| !sender.has_seen(value.dot));
            if has_unseen_value && !values.any(|value| sender.live.contains(&value.dot)) {
                unknown.extend(self.collections.latest_write(record_key));
            }
        }
        unknown
    }

    pub(super) fn merge_inventory(&mut self, sender: &Inventory, update: &mut StateUpdate) {
        let live = self.context.live().iter();
        let is_superseded = |dot: &Dot| sender.seen.contains(*dot) && !sender.live.contains(dot);
        let superseded: Vec<(Dot, RecordKey)> = live
            .filter(|(dot, _)| is_superseded(dot))
            .map(|(dot, record_key)| (*dot, record_key.clone()))
            .collect();
        for (dot, record_key) in superseded {
            self.drop_write(&record_key, dot, update);
            self.update_member_encoding_version(&record_key);
        }
        self.context.join(&sender.seen, update);
        for (&collection, writes) in &sender.collected {
            self.note_collected(collection, writes, update);
        }
    }

    /// The version vector that other members may use for [`collect_tombstones`](Self::collect_tombstones). `None`:
    /// there is a live write of a writer that is no member, which arrived out of order. The vector does not cover it,
    /// and the missing writes may never arrive.
    #[must_use]
    pub fn acknowledgement(&self, is_member: impl Fn(WriterId) -> bool) -> Option<&VersionVector> {
        let writers: BTreeSet<WriterId> = self.context.out_of_order_writers().collect();
        writers.into_iter().all(is_member).then(|| self.version_vector())
    }

    /// Whether other members may use the version vector to collect tombstones (see
    /// [`acknowledgement`](Self::acknowledgement)).
    #[must_use]
    pub fn allows_tombstone_gc(&self) -> bool {
        self.acknowledgement(|writer| self.is_known_writer(writer)).is_some()
    }

    /// The latest values of the keys with a live write that arrived out of order, from a writer that is no member. If
    /// the missing writes do not arrive, they must be written again, as no version vector would ever cover them.
    #[must_use]
    #[doc(hidden)]
    pub fn changes_of_orphans(&self) -> Vec<Change> {
        let out_of_order = self.context.live_writes_since(self.version_vector());
        let orphaned = out_of_order.filter(|(dot, _)| !self.is_known_writer(dot.writer));
        let record_keys: BTreeSet<&RecordKey> =
            orphaned.map(|(_, record_key)| record_key).collect();
        record_keys
            .into_iter()
            .filter_map(|record_key| Some(self.collections.latest_write(record_key)?.change))
            .collect()
    }

    /// Drops the tombstones that are causally stable, as no member needs them any more.
    ///
    /// `members` has the acknowledged version vector of every other member. A removed member stays among them until all
    /// others have seen the write that removed it. A tombstone is dropped if all members have seen it and its causal
    /// past. In addition, this state must have seen all writes that the vectors cover, except those of one member in
    /// the vector of another. Then the writer of every write that can still arrive had seen the tombstone.
    /// `docs/protocol/state.md` has the proof.
    pub fn collect_tombstones(
        &mut self,
        members: &BTreeMap<WriterId, Arc<VersionVector>>,
    ) -> StateUpdate {
        let mut update = self.new_update();
        if !self.has_collectable_tombstones() || !self.has_caught_up_with(members) {
            return update;
        }
        // Most members share one vector, so duplicates are removed by their address.
        let mut vectors: Vec<Arc<VersionVector>> = members.values().cloned().collect();
        vectors.push(self.version_vector_shared());
        vectors.sort_unstable_by_key(Arc::as_ptr);
        vectors.dedup_by(|a, b| Arc::ptr_eq(a, b));
        let is_stable = |dot: Dot, past: &VersionVector| {
            vectors.iter().all(|vector| vector.contains(dot) && vector.covers(past))
        };
        for (record_key, collected) in self.collections.collectable(&is_stable) {
            for write in self.collections.live_writes(&record_key) {
                self.drop_write(&record_key, write.dot, &mut update);
            }
            self.note_collected(record_key.collection(), &collected, &mut update);
        }
        update
    }

    /// Whether there is a key with only tombstones, which [`collect_tombstones`](Self::collect_tombstones) may drop.
    #[must_use]
    pub fn has_collectable_tombstones(&self) -> bool {
        self.collections.has_collectable_tombstones()
    }

    /// Whether this state has seen all writes that the members' vectors cover, except those of one member in the vector
    /// of another.
    fn has_caught_up_with(&self, members: &BTreeMap<WriterId, Arc<VersionVector>>) -> bool {
        let is_another_member = |member, writer| member != writer && members.contains_key(&writer);
        let mut last_covered: Option<&Arc<VersionVector>> = None;
        for (&member, vector) in members {
            if last_covered.is_some_and(|covered| Arc::ptr_eq(covered, vector))
                || self.version_vector().covers(vector)
            {
                last_covered = Some(vector);
                continue;
            }
            let mut relevant = vector.iter().filter(|dot| !is_another_member(member, dot.writer));
            if !relevant.all(|dot| self.version_vector().contains(dot)) {
                return false;
            }
        }
        true
    }

    fn note_collected(
        &mut self,
        collection: Collection,
        writes: &VersionVector,
        update: &mut StateUpdate,
    ) {
        self.collections.note_collected(collection, writes);
        let collected = self.collections.collected(collection);
        let changed =
            writes.iter().map(|dot| Dot { sequence: collected.last_sequence(dot.writer), ..dot });
        update.collected.extend(changed.map(|dot| (collection, dot)));
    }
}
