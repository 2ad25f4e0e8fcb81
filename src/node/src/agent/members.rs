//! The other members, as the rules for containers that must not run twice count and ask them.

use std::cmp::Ordering;

use fizz_cluster::gossip::Input;
use fizz_model::NodeId;

use crate::{Now, cluster::quorum, store::Store};

/// The part of the members that a node does not take for dead, including itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Majority,
    Half,
    Minority,
}

impl Side {
    pub(super) fn of(store: &Store) -> Self {
        let members = 1 + other_members(store).count();
        let living = 1 + other_members(store).filter(|node| store.is_alive(*node)).count();
        match (2 * living).cmp(&members) {
            Ordering::Greater => Self::Majority,
            Ordering::Equal => Self::Half,
            Ordering::Less => Self::Minority,
        }
    }
}

/// Sends pings to enough nodes for a quorum.
pub(super) fn ping_for_quorum(store: &mut Store, others: &[NodeId], now: Now) {
    let Some(membership) = store.cluster.membership() else { return };
    let living = others.iter().filter(|node| store.cluster.is_alive(**node));
    let living = living.map(|node| (*node, membership.last_acked_ping(*node))).collect();
    let targets = quorum::probe_targets(others.len(), living, now.monotonic);
    if !targets.is_empty() {
        store.handle_gossip(Input::ProbeMembers(targets), now);
    }
}

/// The other nodes that have joined the cluster and not left it, including dead ones.
pub(super) fn other_members(store: &Store) -> impl Iterator<Item = NodeId> + '_ {
    store.state.members().map(|(id, _)| id).filter(|id| *id != store.me)
}
