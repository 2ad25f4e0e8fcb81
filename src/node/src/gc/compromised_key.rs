//! Rotates the cluster's key again if a removed node got it by a concurrent rotation.
//!
//! A node that does not know of a removal gives its new key to the removed node, too. The record of the removed node
//! shows this, so it stays until the key is one that the node does not have.

use fizz_cluster::{
    gossip::Epoch,
    state::{ClusterState, NodeRecord, SecretPath},
};
use fizz_model::{NodeId, NodeState};

use super::GarbageCollector;
use crate::{Effect, Now, store::Store};

impl GarbageCollector {
    /// Asks for a rotation if the key is exposed. The grace period lets missing keys arrive, and lets nodes with lower
    /// ids (earlier in the ring) go first.
    pub(super) fn rotate_compromised_key(&mut self, store: &mut Store, now: Now) {
        let state = &store.state;
        let epoch = store.cluster.key_epoch();
        let is_exposed = state.nodes().iter().any(|(id, _)| is_key_exposed_to(state, epoch, *id));
        let ring_position = store.cluster.ring_position().unwrap_or_default();
        if self.timers.compromised_key.has_expired(is_exposed, ring_position, now.monotonic) {
            store.pending_output.push(Effect::RotateKey);
        }
    }
}

/// Whether a node has left, and may have the key of this epoch although it was not meant to keep that key.
pub(super) fn is_key_exposed_to(state: &ClusterState, epoch: Epoch, node: NodeId) -> bool {
    let records = || {
        let conflicts = state.nodes().conflicts(&node).filter_map(|write| write.value.as_ref());
        state.nodes().get(&node).into_iter().chain(conflicts).map(AsRef::as_ref)
    };
    let departures = records()
        .filter(|record| record.state == NodeState::Left && !record.is_placeholder_from_backup());
    let departure_epochs = departures.map(|record| Epoch(record.key_epoch));
    let Some(departure_epoch) = departure_epochs.max() else { return false };
    let key_copy_written_at = state.secrets().stamp(&SecretPath::ClusterKey(epoch.0, node));
    if epoch == departure_epoch {
        // A node that left without a rotation keeps its earlier copy, as its user chose.
        return state.nodes().stamp(&node) < key_copy_written_at;
    }
    epoch.number() <= departure_epoch.number()
        || key_copy_written_at.is_some()
        || records()
            .any(|record| record.key_epoch == epoch.0 || has_created_key(state, epoch, record))
}

/// Whether a node has written a copy of an epoch's key.
fn has_created_key(state: &ClusterState, epoch: Epoch, record: &NodeRecord) -> bool {
    state.secrets().iter().any(|(path, _)| {
        matches!(path, SecretPath::ClusterKey(other, _) if *other == epoch.0)
            && state.secrets().dot(path).is_some_and(|dot| dot.writer == record.writer)
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fizz_cluster::state::{Change, SealedSecret, WriterId};
    use fizz_model::WallTime;

    use super::*;

    const NODE: NodeId = NodeId(2);

    fn epoch(number: u32, hash: u32) -> Epoch {
        Epoch(number << 16 | hash)
    }

    fn departure(epoch: Epoch, writer: u64) -> Change {
        let record = NodeRecord {
            key_epoch: epoch.0,
            writer: WriterId(writer),
            ..NodeRecord::without_machine_facts("b".parse().unwrap(), NodeState::Left, WallTime(0))
        };
        Change::Node(NODE, Some(Arc::new(record)))
    }

    fn copy(epoch: Epoch, recipient: NodeId) -> Change {
        let sealed = SealedSecret { ciphertext: vec![], fingerprint: [0; 16] };
        Change::Secret(SecretPath::ClusterKey(epoch.0, recipient), Some(Arc::new(sealed)))
    }

    /// Whether a key is exposed after these writes of writer 1.
    fn is_exposed(epoch: Epoch, changes: Vec<Change>) -> bool {
        let mut state = ClusterState::new(WriterId(1));
        for change in changes {
            assert!(!state.write_change(change, WallTime(1)).is_empty());
        }
        is_key_exposed_to(&state, epoch, NODE)
    }

    #[test]
    fn the_key_of_a_departure_is_exposed_only_by_a_later_copy() {
        let own = epoch(3, 1);
        assert!(!is_exposed(own, vec![departure(own, 2)]));
        assert!(!is_exposed(own, vec![copy(own, NODE), departure(own, 2)]));
        assert!(is_exposed(own, vec![departure(own, 2), copy(own, NODE)]));
    }

    #[test]
    fn another_key_is_exposed_unless_it_is_newer_and_the_node_neither_got_nor_created_it() {
        let own = epoch(3, 1);
        let concurrent = epoch(3, 2);
        let later = epoch(9, 1);
        assert!(is_exposed(concurrent, vec![departure(own, 2)]));
        assert!(is_exposed(later, vec![copy(later, NODE), departure(own, 2)]));
        assert!(is_exposed(later, vec![copy(later, NodeId(3)), departure(own, 1)]));
        assert!(!is_exposed(later, vec![copy(later, NodeId(3)), departure(own, 2)]));
        assert!(!is_exposed(later, vec![copy(later, NODE)]), "the node has not left");
    }
}
