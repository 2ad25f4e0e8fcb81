//! Allocates the containers' addresses from the blocks that their node has claimed.
//!
//! Only a block's owner allocates its addresses, so that two nodes never allocate the same one. The exception is a
//! partition in which both sides have claimed one block. When it ends, [`Blocks`](super::Blocks) assigns the block to
//! one of the two nodes, and the other gives its containers new addresses.

use std::{collections::BTreeMap, net::Ipv4Addr};

use fizz_model::{ContainerId, Random};
use ipnet::Ipv4Net;

/// The address of the DNS server for containers. Each node has it for its own containers, so it is the same on all nodes
/// and in all blocks. Routers do not forward packets to it (RFC 3927, section 2.7).
pub const RESOLVER: Ipv4Addr = Ipv4Addr::new(169, 254, 53, 53);

/// The node's own address in a block, which is the gateway of its containers: the first host address.
#[must_use]
pub fn gateway(block: Ipv4Net) -> Ipv4Addr {
    (u32::from(block.network()) + 1).into()
}

/// The number of containers for which a block has addresses.
#[must_use]
pub fn capacity(block: Ipv4Net) -> usize {
    // All except the network, gateway and broadcast addresses.
    (1 << (32 - block.prefix_len())) - 3
}

/// Allocates an address for a container from its node's blocks. If it already has one there, it keeps it. Otherwise a
/// random free one is chosen: a released address is then rarely reused while others may still send packets to it.
/// `None`: the blocks are full.
#[must_use]
pub fn allocate(
    blocks: &[Ipv4Net],
    allocated: &BTreeMap<Ipv4Addr, ContainerId>,
    container: ContainerId,
    random: &mut Random,
) -> Option<Ipv4Addr> {
    let is_in_blocks = |address: &Ipv4Addr| blocks.iter().any(|block| block.contains(address));
    if let Some((current, _)) =
        allocated.iter().find(|(address, owner)| **owner == container && is_in_blocks(address))
    {
        return Some(*current);
    }
    let allocated_count =
        |block: &Ipv4Net| allocated.range(block.network()..=block.broadcast()).count();
    let free_count = |block: &Ipv4Net| capacity(*block).saturating_sub(allocated_count(block));
    let mut skip = random.below(blocks.iter().map(free_count).sum());
    for block in blocks {
        if free_count(block) <= skip {
            skip -= free_count(block);
            continue;
        }
        let first = u32::from(gateway(*block)) + 1;
        let host_addresses = (first..u32::from(block.broadcast())).map(Ipv4Addr::from);
        return host_addresses.filter(|address| !allocated.contains_key(address)).nth(skip);
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn blocks(texts: &[&str]) -> Vec<Ipv4Net> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn every_address_of_the_blocks_is_allocated_once() {
        let blocks = blocks(&["10.100.4.0/29", "10.100.9.8/29"]);
        let mut allocated = BTreeMap::new();
        let mut random = Random::new(1);
        for number in 0..10 {
            let id = ContainerId(number);
            let address = allocate(&blocks, &allocated, id, &mut random).unwrap();
            assert_eq!(allocated.insert(address, id), None, "{address} is allocated twice");
        }
        let addresses: Vec<String> = allocated.keys().map(ToString::to_string).collect();
        assert_eq!((addresses[0].as_str(), addresses[9].as_str()), ("10.100.4.2", "10.100.9.14"));
        assert_eq!(allocate(&blocks, &allocated, ContainerId(99), &mut random), None);
        assert_eq!(allocate(&[], &allocated, ContainerId(99), &mut random), None);
    }

    #[test]
    fn a_container_keeps_its_address_while_its_node_has_the_block() {
        let node_blocks = blocks(&["10.100.4.0/24"]);
        let id = ContainerId(1);
        let mut random = Random::new(1);
        let allocated = BTreeMap::from([(Ipv4Addr::new(10, 100, 4, 77), id)]);
        assert_eq!(
            allocate(&node_blocks, &allocated, id, &mut random),
            Some(Ipv4Addr::new(10, 100, 4, 77))
        );
        let new_blocks = blocks(&["10.100.5.0/24"]);
        let address = allocate(&new_blocks, &allocated, id, &mut random).unwrap();
        assert!(new_blocks[0].contains(&address));
    }

    proptest! {
        #[test]
        fn only_free_host_addresses_are_allocated(
            host_numbers in proptest::collection::btree_set(0_u8..=255, 0..200),
            seed in any::<u64>(),
        ) {
            let blocks = blocks(&["10.100.4.0/25", "10.100.4.128/25"]);
            let allocation = |number: &u8| (Ipv4Addr::new(10, 100, 4, *number), ContainerId(u128::from(*number)));
            let allocated: BTreeMap<_, _> = host_numbers.iter().map(allocation).collect();
            let id = ContainerId(1 << 64);
            if let Some(address) = allocate(&blocks, &allocated, id, &mut Random::new(seed)) {
                prop_assert!(!allocated.contains_key(&address));
                let block = blocks.iter().find(|network| network.contains(&address)).unwrap();
                prop_assert!(address != block.network() && address != block.broadcast());
                prop_assert!(address != gateway(*block));
            }
        }
    }
}
