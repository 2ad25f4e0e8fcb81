//! The cluster's address plan: its ranges, and the addresses that are derived from ids.
//!
//! The addresses of nodes need no allocation: the cluster's id gives a unique local prefix (RFC 4193), and the node's id
//! gives the rest. A container has an IPv4 address, which is allocated from the mesh's range, and an IPv6 address,
//! which contains the IPv4 address.
//!
//! The range is divided into blocks of equal size, which nodes claim for their containers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use fizz_model::{ClusterId, NodeId};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use sha2::{Digest, Sha256};

/// The longest prefix of a block. A /29 still has addresses for five containers.
const NODE_PREFIX_MAX: u8 = 29;

/// The least number of blocks in a range, so that every node of a small cluster gets one.
const BLOCKS_MIN: u32 = 16;

/// The largest number of blocks in a range. The search for a free block takes longer with more of them.
const BLOCKS_MAX: u32 = 1 << 16;

/// The subnet IDs of nodes and containers in the cluster's prefix (RFC 4193, 3.1).
const NODE_SUBNET: u16 = 0;
const CONTAINER_SUBNET: u16 = 1;

/// The ranges from which the cluster's addresses come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressLayout {
    mesh_range: Ipv4Net,
    node_prefix: u8,
    cluster_prefix: Ipv6Net,
}

/// Why an address plan is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressPlanError {
    /// The range has host bits set.
    #[error("network.overlay: {overlay} has host bits set; use {network}")]
    HostBits {
        /// The configured range.
        overlay: Ipv4Net,
        /// The same without host bits.
        network: Ipv4Net,
    },
    /// The range has public addresses.
    #[error(
        "network.overlay: {0} is not a private range; use one within 10.0.0.0/8, 172.16.0.0/12, \
         192.168.0.0/16 or 100.64.0.0/10"
    )]
    Public(Ipv4Net),
    /// The blocks are too small for containers.
    #[error(
        "network.node_prefix: /{0} leaves no room for containers; use /{NODE_PREFIX_MAX} or shorter"
    )]
    BlockTooSmall(u8),
    /// There are too few blocks, or too many.
    #[error(
        "network.node_prefix: {overlay} has {blocks} blocks of /{node_prefix}; choose a range and a prefix that give \
         {BLOCKS_MIN} to {BLOCKS_MAX} blocks"
    )]
    Blocks {
        /// The range.
        overlay: Ipv4Net,
        /// The prefix length of a block.
        node_prefix: u8,
        /// The number of blocks.
        blocks: u64,
    },
    /// A route of this machine overlaps with one of the cluster's ranges.
    #[error(
        "network.overlay: {overlay} overlaps with the route {route} on this machine; choose another range, and use it \
         on all nodes"
    )]
    RouteConflict {
        /// The cluster's range.
        overlay: IpNet,
        /// The route.
        route: IpNet,
    },
}

impl AddressLayout {
    /// The plan of a cluster.
    pub fn new(
        cluster: ClusterId,
        mesh_range: Ipv4Net,
        node_prefix: u8,
    ) -> Result<Self, AddressPlanError> {
        if mesh_range.trunc() != mesh_range {
            return Err(AddressPlanError::HostBits {
                overlay: mesh_range,
                network: mesh_range.trunc(),
            });
        }
        if !is_private(mesh_range) {
            return Err(AddressPlanError::Public(mesh_range));
        }
        if node_prefix > NODE_PREFIX_MAX {
            return Err(AddressPlanError::BlockTooSmall(node_prefix));
        }
        let bits = u32::from(node_prefix.saturating_sub(mesh_range.prefix_len()));
        let blocks = if node_prefix < mesh_range.prefix_len() { 0 } else { 1_u64 << bits };
        if !(u64::from(BLOCKS_MIN)..=u64::from(BLOCKS_MAX)).contains(&blocks) {
            return Err(AddressPlanError::Blocks { overlay: mesh_range, node_prefix, blocks });
        }
        Ok(Self { mesh_range, node_prefix, cluster_prefix: cluster_prefix(cluster) })
    }

    /// Fails if a route of the machine overlaps with the cluster's ranges.
    pub fn check_routes(
        &self,
        routes: impl IntoIterator<Item = IpNet>,
    ) -> Result<(), AddressPlanError> {
        let ranges = [IpNet::V4(self.mesh_range), IpNet::V6(self.cluster_prefix)];
        for route in routes.into_iter().filter(|network| network.prefix_len() != 0) {
            for mesh_range in ranges {
                if mesh_range.contains(&route) || route.contains(&mesh_range) {
                    return Err(AddressPlanError::RouteConflict { overlay: mesh_range, route });
                }
            }
        }
        Ok(())
    }

    /// The range of the containers' IPv4 addresses.
    #[must_use]
    pub const fn overlay(&self) -> Ipv4Net {
        self.mesh_range
    }

    /// The range of the cluster's IPv6 addresses.
    #[must_use]
    pub const fn cluster_ipv6_prefix(&self) -> Ipv6Net {
        self.cluster_prefix
    }

    /// The number of blocks.
    #[must_use]
    pub fn blocks(&self) -> u32 {
        1 << (self.node_prefix - self.mesh_range.prefix_len())
    }

    /// A block, by its number below [`blocks`](Self::blocks).
    #[must_use]
    pub fn block(&self, number: u32) -> Ipv4Net {
        let first = u32::from(self.mesh_range.network()) | number << (32 - self.node_prefix);
        Ipv4Net::new_assert(first.into(), self.node_prefix)
    }

    /// The block that contains an address.
    #[must_use]
    pub fn block_of(&self, address: Ipv4Addr) -> Ipv4Net {
        Ipv4Net::new_assert(address, self.node_prefix).trunc()
    }

    /// Whether this is one of the plan's blocks. Claims of a node with another plan are ignored.
    #[must_use]
    pub fn has_block(&self, block: Ipv4Net) -> bool {
        block.prefix_len() == self.node_prefix
            && block.trunc() == block
            && self.mesh_range.contains(&block)
    }

    /// A node's address in the WireGuard mesh between the nodes.
    #[must_use]
    pub fn node_address(&self, node: NodeId) -> Ipv6Addr {
        let bits = self.subnet(NODE_SUBNET) | u128::from(hash64(b"fizz node address", node.0));
        bits.into()
    }

    /// A container's IPv6 address.
    #[must_use]
    pub fn v6(&self, address: Ipv4Addr) -> Ipv6Addr {
        (self.subnet(CONTAINER_SUBNET) | u128::from(u32::from(address))).into()
    }

    /// The IPv6 addresses of a block.
    #[must_use]
    pub fn v6_block(&self, block: Ipv4Net) -> Ipv6Net {
        Ipv6Net::new_assert(self.v6(block.network()), 96 + block.prefix_len())
    }

    /// The IPv4 address that a container's IPv6 address contains.
    #[must_use]
    pub fn v4(&self, address: Ipv6Addr) -> Option<Ipv4Addr> {
        let bits = u128::from(address);
        let low = u32::try_from(bits & u128::from(u32::MAX)).ok()?;
        let address = Ipv4Addr::from(low);
        (self.v6(address) == Ipv6Addr::from(bits) && self.mesh_range.contains(&address))
            .then_some(address)
    }

    /// The IPv4 address of the container with this IPv4 or IPv6 address.
    #[must_use]
    pub fn container_v4(&self, address: IpAddr) -> Option<Ipv4Addr> {
        match address {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(address) => self.v4(address),
        }
    }

    /// Whether an address is in one of the cluster's ranges.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        match address {
            IpAddr::V4(address) => self.mesh_range.contains(&address),
            IpAddr::V6(address) => self.cluster_prefix.contains(&address),
        }
    }

    fn subnet(&self, number: u16) -> u128 {
        u128::from(self.cluster_prefix.network()) | u128::from(number) << 64
    }
}

/// The cluster's prefix, with a global ID that no other cluster is likely to have (RFC 4193, 3.2.2). It is a hash of the
/// cluster's id, not of the time and a machine's identifier.
fn cluster_prefix(cluster: ClusterId) -> Ipv6Net {
    let global_id = hash64(b"fizz cluster prefix", cluster.0) >> 24;
    Ipv6Net::new_assert((0xfd << 120 | u128::from(global_id) << 80).into(), 48)
}

fn hash64(purpose: &[u8], id: u128) -> u64 {
    let hash = Sha256::new().chain_update(purpose).chain_update(id.to_be_bytes()).finalize();
    hash.first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// Whether a range is private (RFC 1918) or shared address space (RFC 6598).
fn is_private(range: Ipv4Net) -> bool {
    let ranges = [([10, 0], 8), ([172, 16], 12), ([192, 168], 16), ([100, 64], 10)];
    let contains_range = |([a, b], bits): ([u8; 2], u8)| {
        Ipv4Net::new_assert(Ipv4Addr::new(a, b, 0, 0), bits).contains(&range)
    };
    ranges.into_iter().any(contains_range)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = ClusterId(7);

    fn plan(mesh_range: &str, node_prefix: u8) -> Result<AddressLayout, AddressPlanError> {
        AddressLayout::new(CLUSTER, mesh_range.parse().unwrap(), node_prefix)
    }

    fn default_plan() -> AddressLayout {
        plan("10.100.0.0/16", 24).unwrap()
    }

    #[test]
    fn blocks_are_numbered_across_the_range() {
        let plan = default_plan();
        assert_eq!(plan.blocks(), 256);
        assert_eq!(plan.block(0).to_string(), "10.100.0.0/24");
        assert_eq!(plan.block(255).to_string(), "10.100.255.0/24");
        assert!((0..256).all(|number| plan.has_block(plan.block(number))));
        for other in ["10.100.0.0/25", "10.101.0.0/24", "10.100.0.1/24"] {
            assert!(!plan.has_block(other.parse().unwrap()), "{other}");
        }
    }

    #[test]
    fn a_containers_ipv6_address_contains_its_ipv4_address() {
        let plan = default_plan();
        let v4 = Ipv4Addr::new(10, 100, 3, 9);
        let block = plan.block(3);
        let v6 = plan.v6(v4);
        assert_eq!(plan.v4(v6), Some(v4));
        assert!(plan.v6_block(block).contains(&v6) && plan.cluster_ipv6_prefix().contains(&v6));
        assert!(!plan.v6_block(plan.block(4)).contains(&v6));
        assert_eq!(plan.v4(plan.node_address(NodeId(1))), None, "the address of a node");
        assert_eq!(
            plan.v4(plan.v6(Ipv4Addr::new(10, 101, 0, 1))),
            None,
            "an address outside the range"
        );
    }

    #[test]
    fn addresses_are_derived_from_ids_and_never_change() {
        let plan = default_plan();
        assert_eq!(plan.cluster_ipv6_prefix().to_string(), "fd11:5070:f5c1::/48");
        assert_eq!(
            plan.node_address(NodeId(1)).to_string(),
            "fd11:5070:f5c1:0:d78e:525a:61cb:2584"
        );
        assert_ne!(plan.node_address(NodeId(1)), plan.node_address(NodeId(2)));
        let other = AddressLayout::new(ClusterId(8), plan.overlay(), 24).unwrap();
        assert_ne!(plan.cluster_ipv6_prefix(), other.cluster_ipv6_prefix());
    }

    #[test]
    fn invalid_ranges_are_refused_with_a_hint() {
        for (mesh_range, node_prefix, hint) in [
            ("10.100.0.1/16", 24, "use 10.100.0.0/16"),
            ("11.0.0.0/16", 24, "not a private range"),
            ("160.0.0.0/4", 24, "not a private range"),
            ("10.100.0.0/16", 30, "leaves no room"),
            ("10.100.0.0/16", 19, "has 8 blocks"),
            ("10.100.0.0/24", 16, "has 0 blocks"),
            ("10.0.0.0/8", 28, "has 1048576 blocks"),
        ] {
            let error = plan(mesh_range, node_prefix).unwrap_err().to_string();
            assert!(error.contains(hint), "{mesh_range} /{node_prefix}: {error}");
        }
        for private in ["172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10"] {
            assert!(plan(private, 24).is_ok(), "{private}");
        }
    }

    #[test]
    fn a_conflicting_route_is_named() {
        let check = |route: &str| default_plan().check_routes([route.parse().unwrap()]);
        for conflicting in ["10.0.0.0/8", "10.100.7.0/24", "10.100.0.0/16"] {
            let error = check(conflicting).unwrap_err().to_string();
            assert!(error.contains(conflicting), "{error}");
        }
        for other in ["0.0.0.0/0", "::/0", "10.101.0.0/16", "fd00::/64"] {
            assert_eq!(check(other), Ok(()), "{other}");
        }
    }
}
