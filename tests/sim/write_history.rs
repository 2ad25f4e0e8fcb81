//! All writes of a scenario, and those that were acknowledged to users.
//!
//! The contents of a state follow from the writes that it has seen (`docs/protocol/state.md`, "Strong eventual
//! consistency"): it has the values that no other seen write supersedes. The checks compare that with its real
//! contents.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{
    Change, ClusterState, Digest, Dot, VersionVector, Write, WriterId, encode_write,
};
use fizz_model::mix;

/// A write that is durable on at least one node.
struct KnownWrite {
    write: Write,
    /// The hash of the encoded write.
    hash: u64,
    is_value: bool,
}

/// A write that was acknowledged to a user.
pub(crate) struct AcknowledgedWrite {
    pub(crate) dot: Dot,
    /// The key that was written.
    pub(crate) key: String,
}

#[derive(Default)]
pub(crate) struct WriteHistory {
    writes: BTreeMap<Dot, KnownWrite>,
    /// The writes of each key.
    writes_by_key: BTreeMap<String, BTreeSet<Dot>>,
    pub(crate) acknowledged_writes: Vec<AcknowledgedWrite>,
    /// Writers whose writes may be lost: their data directory was restored from a backup, or they are no longer
    /// members.
    pub(crate) lossy_writers: BTreeSet<WriterId>,
    /// The content hash of each state without gaps, by the digest of its version vector.
    content_hashes: BTreeMap<Digest, [u8; 32]>,
}

/// A change's key, and whether it is a value.
#[expect(clippy::wildcard_enum_match_arm, reason = "requests name only keys of these kinds")]
pub(crate) fn key_of(change: &Change) -> (String, bool) {
    let key = match change {
        Change::Node(key, _) => format!("node {key}"),
        Change::Deployment(key, _) => format!("deployment {key}"),
        Change::Secret(key, _) => format!("secret {key:?}"),
        _ => format!("{:?}", change.key()),
    };
    (key, !change.is_removal())
}

/// A hash of bytes.
pub(crate) fn hash(bytes: &[u8]) -> u64 {
    bytes.chunks(8).fold(bytes.len() as u64, |sum, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        mix(sum ^ u64::from_le_bytes(word)).wrapping_add(0x9e37_79b9_7f4a_7c15)
    })
}

impl WriteHistory {
    /// Records a write that has become durable on a node.
    pub(crate) fn record(&mut self, write: &Write) -> Result<(), String> {
        let hash = hash(&encode_write(write).unwrap());
        if let Some(known) = self.writes.get(&write.dot) {
            return if known.hash == hash {
                Ok(())
            } else {
                Err(format!("two writes have the same dot: {write:?} and {:?}", known.write))
            };
        }
        let (key, is_value) = key_of(&write.change);
        self.writes_by_key.entry(key).or_default().insert(write.dot);
        self.writes.insert(write.dot, KnownWrite { write: write.clone(), hash, is_value });
        Ok(())
    }

    /// Checks that states with equal version vectors and no gaps have equal contents.
    pub(crate) fn check_content(&mut self, state: &ClusterState) -> Result<(), String> {
        if state.has_gaps() {
            return Ok(());
        }
        let content = state.content_hash().unwrap();
        if *self.content_hashes.entry(state.digest()).or_insert(content) == content {
            return Ok(());
        }
        self.check_values(state)?;
        Err(format!("equal version vectors, but different contents: {:?}", state.version_vector()))
    }

    /// Forgets the writes of lossy writers that no state has any more, after a data directory was restored.
    pub(crate) fn forget_lost(&mut self, is_known: impl Fn(Dot) -> bool) {
        let lost = self.writes.keys().copied();
        let lost = lost.filter(|dot| self.lossy_writers.contains(&dot.writer) && !is_known(*dot));
        let lost: Vec<Dot> = lost.collect();
        for dot in lost {
            self.writes.remove(&dot);
            for dots in self.writes_by_key.values_mut() {
                dots.remove(&dot);
            }
            self.acknowledged_writes.retain(|write| write.dot != dot);
            self.content_hashes.clear();
        }
    }

    /// Whether a write supersedes an earlier one.
    fn supersedes(&self, later: Dot, earlier: Dot) -> bool {
        let is_same_writer = later.writer == earlier.writer && earlier.sequence < later.sequence;
        is_same_writer
            || self.writes.get(&later).is_some_and(|known| known.write.past.contains(earlier))
    }

    /// Checks that a state has just the values that follow from the writes that it has seen.
    pub(crate) fn check_values(&self, state: &ClusterState) -> Result<(), String> {
        let mut actual_by_key: BTreeMap<String, BTreeSet<Dot>> = BTreeMap::new();
        let empty = VersionVector::default();
        for write in state.writes_since(&empty) {
            let (key, is_value) = key_of(&write.change);
            if is_value {
                actual_by_key.entry(key).or_default().insert(write.dot);
            }
        }
        for (key, dots) in &self.writes_by_key {
            let seen: Vec<Dot> = dots.iter().copied().filter(|dot| state.has_seen(*dot)).collect();
            let is_current = |dot: &Dot| {
                self.writes[dot].is_value && !seen.iter().any(|other| self.supersedes(*other, *dot))
            };
            let expected: BTreeSet<Dot> = seen.iter().copied().filter(is_current).collect();
            // Writes that are not durable yet are not in the history.
            let actual = actual_by_key.remove(key).unwrap_or_default();
            let actual: BTreeSet<Dot> =
                actual.into_iter().filter(|dot| self.writes.contains_key(dot)).collect();
            if expected != actual {
                let empty = VersionVector::default();
                let writes =
                    state.writes_since(&empty).filter(|write| key_of(&write.change).0 == *key);
                let writes: Vec<_> = writes.map(|write| (write.dot, write.past)).collect();
                let known = dots
                    .iter()
                    .map(|dot| (dot, &self.writes[dot].write.past, state.has_seen(*dot)));
                let known: Vec<_> = known.collect();
                return Err(format!(
                    "{key} must have {expected:?} and has {actual:?}; the state has {writes:?} of {known:?}"
                ));
            }
        }
        Ok(())
    }

    /// Whether a state has seen a write, or one that supersedes it.
    fn accounts_for(&self, state: &ClusterState, dot: Dot) -> bool {
        let key = self.writes.get(&dot).map(|known| key_of(&known.write.change).0);
        let mut writes_of_key = key.iter().filter_map(|key| self.writes_by_key.get(key)).flatten();
        state.has_seen(dot)
            || writes_of_key.any(|other| state.has_seen(*other) && self.supersedes(*other, dot))
    }

    /// Checks that all states have the acknowledged writes.
    pub(crate) fn check_acknowledged(&self, states: &[&ClusterState]) -> Result<(), String> {
        for acknowledged in &self.acknowledged_writes {
            let count =
                states.iter().filter(|state| self.accounts_for(state, acknowledged.dot)).count();
            let may_be_lost = self.lossy_writers.contains(&acknowledged.dot.writer) && count == 0;
            if count < states.len() && !may_be_lost {
                let AcknowledgedWrite { dot, key } = acknowledged;
                return Err(format!(
                    "{key} ({dot:?}) was acknowledged, and only {count} nodes have it"
                ));
            }
        }
        Ok(())
    }
}

impl WriteHistory {
    /// The number of removals in the history.
    pub(crate) fn removal_count(&self) -> u64 {
        self.writes.values().filter(|known| !known.is_value).count() as u64
    }
}
