//! Peer relays: nodes that forward WireGuard packets between two nodes that cannot reach each other directly.
//!
//! Each node publishes the peers that its WireGuard device [cannot reach](MeshNode::peers_without_direct_path). If one
//! of two nodes cannot reach the other, as behind two NATs with address-dependent mapping (RFC 4787, 4.1), both use a
//! peer relay that both reach. Every node computes it from the cluster's state. Both ends must use the same one,
//! because a WireGuard device accepts a source address only from the peer that has it in its allowed IPs.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::NodeId;

use super::mesh_node::MeshNode;

/// The peer relay for each node that this one cannot reach directly. Nodes without a usable one are left out.
#[must_use]
pub fn peer_relays(
    me: NodeId,
    nodes: &[MeshNode],
    unreachable: &BTreeSet<NodeId>,
) -> BTreeMap<NodeId, NodeId> {
    let by_id: BTreeMap<NodeId, &MeshNode> =
        nodes.iter().filter(|node| node.key.is_some()).map(|node| (node.id, node)).collect();
    let Some(my_node) = by_id.get(&me) else { return BTreeMap::new() };
    let mut relays = BTreeMap::new();
    for other in by_id.values() {
        if other.id == me || !cannot_reach_each_other(my_node, other) {
            continue;
        }
        let candidates = by_id.values().filter(|node| {
            ![me, other.id].contains(&node.id)
                && !unreachable.contains(&node.id)
                && !cannot_reach_each_other(node, my_node)
                && !cannot_reach_each_other(node, other)
        });
        if let Some(relay) = candidates.min_by_key(|node| relay_sort_key(me, other.id, node.id)) {
            relays.insert(other.id, relay.id);
        }
    }
    relays
}

/// Whether one of two nodes receives nothing from the other over the direct path.
pub(super) fn cannot_reach_each_other(a: &MeshNode, b: &MeshNode) -> bool {
    a.peers_without_direct_path.contains(&b.id) || b.peers_without_direct_path.contains(&a.id)
}

/// The sort key of a peer relay for a pair of nodes. It is a hash, so that different pairs prefer different ones (rendezvous
/// hashing: Thaler and Ravishankar, 1998).
fn relay_sort_key(node: NodeId, other_node: NodeId, relay: NodeId) -> (u64, NodeId) {
    let pair = node.0 ^ other_node.0;
    let mixed = (pair ^ relay.0).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    (u64::try_from(mixed >> 64).unwrap_or(u64::MAX), relay)
}

#[cfg(test)]
mod tests {
    use fizz_model::PublicKey;
    use proptest::prelude::*;

    use super::*;

    fn mesh_node(id: u8, peers_without_direct_path: &[u8]) -> MeshNode {
        MeshNode {
            key: Some(PublicKey([id; 32])),
            peers_without_direct_path: peers_without_direct_path
                .iter()
                .map(|id| NodeId((*id).into()))
                .collect(),
            ..MeshNode::new(NodeId(id.into()))
        }
    }

    fn relays_of(me: u8, nodes: &[MeshNode], unreachable: &[u8]) -> BTreeMap<NodeId, NodeId> {
        let unreachable = unreachable.iter().map(|number| NodeId((*number).into())).collect();
        peer_relays(NodeId(me.into()), nodes, &unreachable)
    }

    #[test]
    fn two_nodes_that_cannot_reach_each_other_use_the_same_relay() {
        let nodes = [mesh_node(1, &[]), mesh_node(2, &[3]), mesh_node(3, &[])];
        let node_id = |number: u8| NodeId(number.into());
        assert_eq!(relays_of(2, &nodes, &[]), [(node_id(3), node_id(1))].into());
        assert_eq!(relays_of(3, &nodes, &[]), [(node_id(2), node_id(1))].into());
        assert_eq!(relays_of(1, &nodes, &[]), BTreeMap::new());
    }

    #[test]
    fn a_relay_must_be_reachable_from_both_nodes() {
        let nodes =
            [mesh_node(1, &[]), mesh_node(2, &[3, 4]), mesh_node(3, &[2]), mesh_node(4, &[])];
        assert_eq!(relays_of(2, &nodes, &[1]).get(&NodeId(3)), None, "2 cannot reach 4");
        let nodes = [mesh_node(1, &[3]), mesh_node(2, &[3]), mesh_node(3, &[]), mesh_node(4, &[])];
        assert_eq!(relays_of(2, &nodes, &[])[&NodeId(3)], NodeId(4));
    }

    proptest! {
        #[test]
        fn both_nodes_of_a_pair_use_the_same_relay(
            peers_without_direct_path in proptest::collection::vec((1_u8..8, 1_u8..8), 0..30),
            unreachable in proptest::collection::vec(1_u8..8, 0..3),
        ) {
            let nodes: Vec<MeshNode> = (1..8).map(|id| {
                let unreachable_peers = peers_without_direct_path.iter().filter(|pair| pair.0 == id && pair.1 != id).map(|pair| pair.1);
                mesh_node(id, &unreachable_peers.collect::<Vec<_>>())
            }).collect();
            for (a, b) in (1..8).flat_map(|a| (1..8).map(move |b| (a, b))).filter(|pair| pair.0 != pair.1) {
                let relays_a = relays_of(a, &nodes, &unreachable);
                let relays_b = relays_of(b, &nodes, &unreachable);
                let a = NodeId(a.into());
                let b = NodeId(b.into());
                prop_assert_eq!(relays_a.get(&b), relays_b.get(&a));
                if let Some(relay) = relays_a.get(&b) {
                    prop_assert!(!relays_a.contains_key(relay) && !relays_b.contains_key(relay), "the relay needs a relay");
                }
            }
        }
    }
}
