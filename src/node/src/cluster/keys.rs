//! The cluster's keys on this node: which it has, which it passes on, and which it forgets.
//!
//! All members share one key, which is rotated. To pass a key on, a node *wraps* (encrypts) it with a member's public
//! key, and stores the result in the replicated state. The cluster's keys wrap secrets, too.

use std::collections::BTreeSet;

use fizz_cluster::{
    gossip::{Epoch, Key, Keyring},
    secrets,
    state::{ClusterState, NodeRecord, SecretPath},
};
use fizz_model::NodeId;

use super::Cluster;
use crate::{Effect, Refusal};

impl Cluster {
    /// The epoch of the newest key.
    pub(crate) fn key_epoch(&self) -> Epoch {
        self.0.as_ref().map_or(Epoch(0), |member| member.channel.keys.newest())
    }

    /// Refuses a key that does not follow the newest one.
    pub(crate) fn check_next_epoch(&self, epoch: Epoch) -> Result<(), Refusal> {
        let newest = self.key_epoch();
        if epoch.number() == newest.number() + 1 {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "the cluster's key changed to number {newest} while key {epoch} was being added: try again"
        )))
    }

    /// Adds a key of the cluster.
    pub(crate) fn add_key(&mut self, epoch: Epoch, key: Key) {
        if let Some(member) = &mut self.0 {
            member.channel.keys.add(epoch, key);
        }
    }

    /// The effect that unwraps a key of the cluster that was wrapped for this node, if this node lacks it.
    pub(crate) fn unwrap_key(&mut self, epoch: Epoch, state: &ClusterState) -> Option<Effect> {
        let member = self.0.as_mut()?;
        let sealed = state.secrets().get(&SecretPath::ClusterKey(epoch.0, member.me))?;
        let is_new =
            !member.channel.keys.contains(epoch) && member.keys_being_unwrapped.insert(epoch);
        is_new.then(|| Effect::UnwrapKey(epoch, sealed.clone()))
    }

    /// Adds a key that was unwrapped and is on disk. `None`: it could not be unwrapped.
    pub(crate) fn key_unwrapped(&mut self, epoch: Epoch, key: Option<Key>) {
        let Some(member) = &mut self.0 else { return };
        match key {
            Some(key) => member.channel.keys.add(epoch, key),
            // If another member wraps the key again, this node tries again.
            None => drop(member.keys_being_unwrapped.remove(&epoch)),
        }
    }

    /// The cluster's keys; `None` on a node without a cluster.
    pub(crate) fn keys(&self) -> Option<&Keyring> {
        self.0.as_ref().map(|member| &member.channel.keys)
    }

    /// Forgets the keys that no member uses any more and that wrap no secret.
    pub(crate) fn forget_old_keys(&mut self, state: &ClusterState) {
        let Some(member) = &mut self.0 else { return };
        let keys = &mut member.channel.keys;
        if keys.iter().count() <= 1 {
            return;
        }
        let members = || state.nodes().iter().filter(|(id, _)| !state.has_left(**id));
        let member_epochs: BTreeSet<Epoch> =
            members().map(|(_, node)| Epoch(node.key_epoch)).collect();
        // A member with a key that this node lacks may in turn lack newer keys of this node.
        let all_known = member_epochs.iter().all(|epoch| keys.contains(*epoch));
        // A member writes its record once it has a key. So when this node has all writes up to that record, no secret
        // can arrive any more that the member wrapped with an older key.
        let are_all_complete = members().all(|(id, node)| {
            let last_write =
                state.nodes().dot(id).filter(|last_write| last_write.writer == node.writer);
            last_write.is_some_and(|last_write| state.version_vector().contains(last_write))
        });
        let secret_epochs =
            state.secrets().iter().filter_map(|(_, sealed)| secrets::epoch_of(sealed));
        let oldest = member_epochs.first().copied().into_iter().chain(secret_epochs).min();
        if all_known
            && are_all_complete
            && let Some(oldest) = oldest
        {
            keys.forget_before(oldest);
        }
    }

    /// The effects that wrap the newest key for nodes that joined during its rotation: they received the old key, and
    /// the new one was not wrapped for them. Of the members that are not dead and have the new key, the one with the
    /// lowest id does this.
    pub(crate) fn share_missing_keys(&self, state: &ClusterState) -> Vec<Effect> {
        let Some(member) = &self.0 else { return vec![] };
        let newest = member.channel.keys.newest();
        let lacks = |node: &NodeRecord| Epoch(node.key_epoch) < newest;
        let nodes = state.nodes();
        let mut ring = member.gossip.membership().living_members().iter();
        let first_with_key = ring.find(|id| nodes.get(*id).is_some_and(|node| !lacks(node)));
        if first_with_key != Some(&member.me) {
            return vec![];
        }
        let nodes_without_key = nodes.iter().filter(|(id, node)| {
            lacks(node)
                && state.secrets().get(&SecretPath::ClusterKey(newest.0, **id)).is_none()
                && !state.has_left(**id)
        });
        nodes_without_key
            .map(|(id, node)| Effect::WrapKey(newest, *id, node.age_recipient.clone()))
            .collect()
    }

    /// Whether this node has the key of each rotation that a member made before it last acknowledged writes.
    pub(crate) fn has_all_rotated_keys(&self, state: &ClusterState) -> bool {
        let Some(member) = &self.0 else { return true };
        let newest = member.channel.keys.newest();
        let mut members = state.nodes().iter().filter(|(id, _)| !state.has_left(**id));
        let are_all_known = members.all(|(id, node)| {
            let acknowledged = member.gossip.acknowledged_vector(*id);
            let sequence = acknowledged.map_or(0, |vector| vector.last_sequence(node.writer));
            Epoch(node.key_epoch) <= newest
                && sequence <= state.version_vector().last_sequence(node.writer)
        });
        are_all_known && member.keys_being_unwrapped.iter().all(|epoch| *epoch <= newest)
    }
}

/// Whether the key of an epoch survives the loss of the node `me`: another member has it, or there is no other member.
#[must_use]
pub fn is_cluster_key_replicated(state: &ClusterState, me: NodeId, epoch: Epoch) -> bool {
    let others = state.members().filter(|(id, _)| *id != me);
    let mut epochs = others.map(|(_, node)| Epoch(node.key_epoch)).peekable();
    epochs.peek().is_none() || epochs.any(|other| other == epoch)
}
