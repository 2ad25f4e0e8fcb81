//! The rule for whose turn it is to do work that any node could do, such as ordering a certificate.
//!
//! All nodes rank the *candidates* for a key alike, so they need neither a leader nor messages. Work that is bound to the
//! node with the data, such as a backup, has only that candidate, which is always first.
//!
//! Nothing here may ever change: nodes with different Fizz releases must agree.

use fizz_model::{Millis, NodeId, ProjectName};
use sha2::{Digest, Sha256};

/// A node's place in the order of the candidates for a key: the number of candidates before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn(pub usize);

impl Turn {
    /// The turn of `node` among itself and the `others`. Each failure moves the first candidate to the end, as the
    /// cause may be on the node that tried.
    #[must_use]
    pub fn of(key: &str, node: NodeId, others: &[NodeId], failures: usize) -> Self {
        let own = priority(key, node);
        let others = others.iter().filter(|other| **other != node);
        let candidates = others.clone().count() + 1;
        let before = others.filter(|other| own < priority(key, **other)).count();
        Self((before + candidates - failures % candidates) % candidates)
    }

    /// How long work must have been due before this node takes over, if each candidate has `time_each` to do it.
    #[must_use]
    pub fn delay(self, time_each: Millis) -> Millis {
        Millis(time_each.0.saturating_mul(self.0 as u64))
    }
}

/// The coordinator of a project: the one of these nodes that writes what exactly one node must write, such as the end
/// of a rollout. It is the node with the first [`Turn`].
#[must_use]
pub fn coordinator(
    project: &ProjectName,
    nodes: impl IntoIterator<Item = NodeId>,
) -> Option<NodeId> {
    nodes.into_iter().max_by_key(|node| priority(project.as_str(), *node))
}

/// The node with the highest priority is first. The id decides between equal scores.
fn priority(key: &str, node: NodeId) -> (u64, NodeId) {
    (score(key, node), node)
}

/// A node's score for a key, for rendezvous hashing.
#[must_use]
pub fn score(key: &str, node: NodeId) -> u64 {
    let hash = Sha256::new().chain_update(node.0.to_be_bytes()).chain_update(key).finalize();
    hash.iter().take(8).fold(0, |score, byte| score << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These nodes in the order of their turns.
    fn order(ids: &[u128], failures: usize) -> Vec<u128> {
        let nodes: Vec<NodeId> = ids.iter().copied().map(NodeId).collect();
        let turn = |node: &NodeId| Turn::of("shop", *node, &nodes, failures);
        let holder = |place| nodes.iter().find(|node| turn(node) == Turn(place)).unwrap().0;
        (0..ids.len()).map(holder).collect()
    }

    #[test]
    fn the_order_depends_only_on_the_key_and_the_candidates() {
        assert_eq!(order(&[1, 2, 3, 4, 5], 0), [1, 4, 5, 3, 2]);
        assert_eq!(order(&[5, 4, 3, 2, 1], 0), [1, 4, 5, 3, 2]);
        assert_eq!(order(&[2, 3, 4], 0), [4, 3, 2]);
        assert_eq!(coordinator(&"shop".parse().unwrap(), (2..=4).map(NodeId)), Some(NodeId(4)));
    }

    #[test]
    fn each_failure_moves_the_first_candidate_to_the_end() {
        let orders = [1, 2, 3].map(|failures| order(&[2, 3, 4], failures));
        assert_eq!(orders, [[3, 2, 4], [2, 4, 3], [4, 3, 2]]);
    }

    #[test]
    fn a_single_candidate_is_always_first() {
        for failures in [0, 1, usize::MAX] {
            assert_eq!(Turn::of("shop", NodeId(2), &[], failures), Turn(0));
        }
    }

    #[test]
    fn a_node_waits_for_each_candidate_before_it() {
        assert_eq!([0, 1, 3].map(|place| Turn(place).delay(Millis(5)).0), [0, 5, 15]);
    }
}
