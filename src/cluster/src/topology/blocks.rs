//! The assignment of blocks to nodes. A block is a subnet of the mesh's range, like a node's pod CIDR in Kubernetes.
//!
//! There is no central allocator. A node claims a free block in its own record, waits until the claim has had time to
//! reach the other nodes, and then uses the block. During a partition, two nodes may claim the same block. Then the older
//! claim wins; a tie goes to the lower node id. The node that loses the block gives its
//! containers new addresses.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{NodeId, Random, WallTime};
use ipnet::Ipv4Net;

use super::AddressLayout;

/// The number of blocks that a node may have. With the default address plan they have addresses for 16,000 containers.
const BLOCKS_PER_NODE_MAX: usize = 64;

/// A node's claim to a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockClaim {
    /// The node's id.
    pub node: NodeId,
    /// The address block.
    pub block: Ipv4Net,
    /// The time of the claim.
    pub since: WallTime,
}

/// The owners of all blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Blocks {
    holders: BTreeMap<Ipv4Net, BlockClaim>,
    lost: BTreeSet<(NodeId, Ipv4Net)>,
}

impl Blocks {
    /// Assigns the blocks by the claims. Claims to subnets that are not blocks of the plan, and those beyond a node's limit,
    /// are ignored, so that a faulty node cannot claim the whole range.
    #[must_use]
    pub fn from_claims(plan: &AddressLayout, claims: impl IntoIterator<Item = BlockClaim>) -> Self {
        let mut by_node: BTreeMap<NodeId, Vec<BlockClaim>> = BTreeMap::new();
        for claim in claims.into_iter().filter(|claim| plan.has_block(claim.block)) {
            by_node.entry(claim.node).or_default().push(claim);
        }
        let mut blocks = Self::default();
        for mut claims in by_node.into_values() {
            claims.sort_unstable_by_key(|claim| (claim.since, claim.block));
            claims.into_iter().take(BLOCKS_PER_NODE_MAX).for_each(|claim| blocks.add_claim(claim));
        }
        blocks
    }

    fn add_claim(&mut self, claim: BlockClaim) {
        let precedence = |claim: &BlockClaim| (claim.since, claim.node);
        let Some(holder) = self.holders.get_mut(&claim.block) else {
            self.holders.insert(claim.block, claim);
            return;
        };
        let loser = if precedence(&claim) < precedence(holder) {
            std::mem::replace(holder, claim)
        } else {
            claim
        };
        self.lost.insert((loser.node, loser.block));
    }

    /// The node that has a block.
    #[must_use]
    pub fn holder(&self, block: Ipv4Net) -> Option<NodeId> {
        self.holders.get(&block).map(|claim| claim.node)
    }

    /// The blocks that a node has.
    pub fn of_node(&self, node: NodeId) -> impl Iterator<Item = Ipv4Net> + '_ {
        self.holders.values().filter(move |claim| claim.node == node).map(|claim| claim.block)
    }

    /// The blocks that a node has claimed, but another one has.
    pub fn lost_by(&self, node: NodeId) -> impl Iterator<Item = Ipv4Net> + '_ {
        self.lost.iter().filter(move |(loser, _)| *loser == node).map(|(_, block)| *block)
    }

    /// A random unclaimed block for a node that needs one; `None`: all are claimed, or the node has reached its limit.
    /// The random choice makes conflicts between two halves of a cluster rare.
    #[must_use]
    pub fn choose(
        &self,
        plan: &AddressLayout,
        node: NodeId,
        random: &mut Random,
    ) -> Option<Ipv4Net> {
        if self.of_node(node).count() >= BLOCKS_PER_NODE_MAX {
            return None;
        }
        let free_count = plan.blocks() as usize - self.holders.len();
        let networks = (0..plan.blocks()).map(|number| plan.block(number));
        networks.filter(|network| !self.holders.contains_key(network)).nth(random.below(free_count))
    }
}

#[cfg(test)]
mod tests {
    use fizz_model::ClusterId;
    use proptest::prelude::*;

    use super::*;

    fn plan() -> AddressLayout {
        AddressLayout::new(ClusterId(7), "10.100.0.0/16".parse().unwrap(), 28).unwrap()
    }

    fn claim(node: u128, block: u32, since: u64) -> BlockClaim {
        BlockClaim { node: NodeId(node), block: plan().block(block), since: WallTime(since) }
    }

    #[test]
    fn the_older_claim_wins_and_a_tie_goes_to_the_lower_node_id() {
        let claims = [claim(2, 0, 10), claim(1, 0, 20), claim(4, 1, 5), claim(3, 1, 5)];
        let blocks = Blocks::from_claims(&plan(), claims);
        assert_eq!(blocks.holder(plan().block(0)), Some(NodeId(2)));
        assert_eq!(blocks.holder(plan().block(1)), Some(NodeId(3)));
        assert_eq!(blocks.lost_by(NodeId(1)).collect::<Vec<_>>(), [plan().block(0)]);
        assert_eq!(blocks.lost_by(NodeId(4)).collect::<Vec<_>>(), [plan().block(1)]);
        assert_eq!(blocks.lost_by(NodeId(2)).count(), 0);
    }

    #[test]
    fn an_invalid_claim_takes_no_block_from_others() {
        let too_many = (0..4096).map(|number| claim(1, number, 0));
        let not_a_block = BlockClaim { block: "10.100.0.0/16".parse().unwrap(), ..claim(2, 0, 0) };
        let blocks = Blocks::from_claims(&plan(), too_many.chain([not_a_block]));
        assert_eq!(blocks.of_node(NodeId(1)).count(), BLOCKS_PER_NODE_MAX);
        assert_eq!(blocks.of_node(NodeId(2)).count(), 0);
        assert_eq!(blocks.choose(&plan(), NodeId(1), &mut Random::new(1)), None);
        assert!(blocks.choose(&plan(), NodeId(2), &mut Random::new(1)).is_some());
    }

    #[test]
    fn the_last_free_block_is_found() {
        let nth_claim = |number: u32| claim(u128::from(number / 64), number, 0);
        let almost_all =
            Blocks::from_claims(&plan(), (0..4096).filter(|number| *number != 77).map(nth_claim));
        let last_free = almost_all.choose(&plan(), NodeId(999), &mut Random::new(3));
        assert_eq!(last_free, Some(plan().block(77)));
        let all = Blocks::from_claims(&plan(), (0..4096).map(nth_claim));
        assert_eq!(all.choose(&plan(), NodeId(999), &mut Random::new(3)), None);
    }

    proptest! {
        #[test]
        fn the_owner_of_a_block_does_not_depend_on_the_order_of_claims(
            claims in proptest::collection::vec((1_u128..6, 0_u32..8, 0_u64..4), 0..30),
            seed in any::<u64>(),
        ) {
            let claims: Vec<BlockClaim> = claims.iter().map(|(a, b, c)| claim(*a, *b, *c)).collect();
            let mut shuffled = claims.clone();
            let mut random = Random::new(seed);
            for index in (1..shuffled.len()).rev() {
                shuffled.swap(index, random.below(index + 1));
            }
            let blocks = Blocks::from_claims(&plan(), claims.clone());
            prop_assert_eq!(&blocks, &Blocks::from_claims(&plan(), shuffled));
            for claim in &claims {
                let holder = blocks.holder(claim.block).unwrap();
                let lost = blocks.lost_by(claim.node).any(|block| block == claim.block);
                prop_assert!(holder == claim.node || lost, "each claim holds or is lost");
            }
            let free_block = blocks.choose(&plan(), NodeId(9), &mut random);
            prop_assert!(free_block.is_some_and(|network| blocks.holder(network).is_none()));
        }
    }
}
