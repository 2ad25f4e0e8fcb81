//! Rotates the cluster's key again if a removed node got it by a concurrent rotation.
//!
//! A side of a partition that does not know of a removal gives its new key to the removed node, too.

use std::collections::BTreeSet;

use super::GarbageCollector;
use crate::{
    gossip::Epoch,
    model::NodeId,
    node::{Effect, Now, store::Store},
    state::{ClusterState, SecretPath},
};

impl GarbageCollector {
    /// Asks for a rotation if the key is exposed. The grace period lets missing records of members arrive, and lets
    /// members earlier in the ring go first.
    pub(super) fn rotate_exposed_key(&mut self, store: &mut Store, now: Now) {
        let is_exposed = is_key_exposed(&store.state, store.cluster.key_epoch());
        let ring_position = store.cluster.ring_position().unwrap_or_default();
        if self.timers.exposed_key.has_expired(is_exposed, ring_position, now.moment) {
            store.outbox.push(Effect::RotateKey);
        }
    }
}

/// Whether there were concurrent rotations, and a node that is no member any more has received or created the key of
/// this epoch. Without concurrent rotations, a node has the key only if it left without one, as its user chose.
#[must_use]
pub fn is_key_exposed(state: &ClusterState, epoch: Epoch) -> bool {
    let copies = state.secrets().iter().filter_map(|(path, _)| {
        let SecretPath::ClusterKey(epoch, recipient) = path else { return None };
        Some((path, Epoch(*epoch), *recipient))
    });
    let copies: Vec<(&SecretPath, Epoch, NodeId)> = copies.collect();
    let epochs: BTreeSet<Epoch> = copies.iter().map(|(_, epoch, _)| *epoch).collect();
    let numbers: BTreeSet<_> = epochs.iter().map(|epoch| epoch.number()).collect();
    if numbers.len() == epochs.len() {
        return false;
    }
    let members = || state.nodes().iter().filter(|(id, _)| !state.has_left(**id));
    let member_ids: BTreeSet<NodeId> = members().map(|(id, _)| *id).collect();
    let member_writers: BTreeSet<_> = members().map(|(_, member)| member.writer).collect();
    copies.iter().filter(|(_, other, _)| *other == epoch).any(|(path, _, recipient)| {
        let writer = state.secrets().dot(path).map(|dot| dot.writer);
        !member_ids.contains(recipient)
            || writer.is_some_and(|writer| !member_writers.contains(&writer))
    })
}
