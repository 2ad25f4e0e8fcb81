//! The WireGuard mesh, in which each node has a tunnel to every other one: each node's peers and their allowed IPs.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use fizz_model::{NodeId, PublicKey};
use ipnet::{IpNet, Ipv4Net};

use super::{
    AddressLayout,
    addresses::gateway,
    blocks::{BlockClaim, Blocks},
    mesh_node::MeshNode,
    peer_relays::{cannot_reach_each_other, peer_relays},
};

/// The overhead of WireGuard for each packet, over IPv6: 40 + 8 + 32 bytes (the WireGuard paper, section 5.4.6).
pub const WIREGUARD_BYTES: u32 = 80;

/// The smallest MTU of the mesh: that of IPv6 (RFC 8200, section 5).
pub const MTU_BYTES_MIN: u32 = 1280;

/// A peer of this node's WireGuard device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node.
    pub node: NodeId,
    /// Its public key.
    pub key: PublicKey,
    /// The endpoints to try, the likeliest first.
    pub endpoints: Vec<SocketAddr>,
    /// The endpoints that it announces: those that it lists in its own record in the replicated state.
    pub announced_endpoints: Vec<SocketAddr>,
    /// Whether it is behind a NAT: others see it at another endpoint than it announces.
    pub behind_nat: bool,
    /// WireGuard's allowed IPs: its own addresses, and those of the nodes for which it is the peer relay.
    pub allowed_ips: BTreeSet<IpNet>,
    /// The peer relay to this peer, if there is no direct path.
    pub relay: Option<NodeId>,
}

/// The desired network configuration of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mesh {
    /// The addresses of the WireGuard device.
    pub addresses: BTreeSet<IpAddr>,
    /// The blocks of this node's containers.
    pub blocks: Vec<Ipv4Net>,
    /// The blocks that this node claimed and lost to another: their containers need new addresses.
    pub lost_blocks: Vec<Ipv4Net>,
    /// The gateway addresses of this node's containers, with the prefix length of their block.
    pub gateways: BTreeSet<IpNet>,
    /// The peers by public key.
    pub peers: BTreeMap<PublicKey, Peer>,
    /// The routes through the WireGuard device.
    pub routes: BTreeSet<IpNet>,
    /// Whether this node is behind a NAT: others see its device at another endpoint than it announces.
    pub behind_nat: bool,
    /// The nodes that this one cannot reach directly or through a peer relay.
    pub unreachable: BTreeSet<NodeId>,
}

impl Mesh {
    /// The configuration of the node `me`. `unreachable`: nodes that cannot be peer relays now.
    #[must_use]
    pub fn for_node(
        plan: &AddressLayout,
        me: NodeId,
        nodes: &[MeshNode],
        unreachable: &BTreeSet<NodeId>,
    ) -> Self {
        let blocks = assign_blocks(plan, nodes);
        let observed_endpoints = observed_endpoints(nodes);
        let mut mesh = Self {
            addresses: [IpAddr::V6(plan.node_address(me))].into(),
            blocks: blocks.of_node(me).collect(),
            lost_blocks: blocks.lost_by(me).collect(),
            behind_nat: observed_endpoints.contains_key(&me),
            ..Self::default()
        };
        mesh.gateways = mesh.blocks.iter().flat_map(|block| gateways(plan, *block)).collect();
        // If two nodes have the same key, as after a machine was cloned, both are ignored: WireGuard would route the
        // packets for both to the one that was configured last.
        let mut key_counts: BTreeMap<PublicKey, usize> = BTreeMap::new();
        for key in nodes.iter().filter_map(|node| node.key) {
            *key_counts.entry(key).or_default() += 1;
        }
        let relays = peer_relays(me, nodes, unreachable);
        let my_node = nodes.iter().find(|node| node.id == me);
        let mut relayed: BTreeMap<NodeId, BTreeSet<IpNet>> = BTreeMap::new();
        for node in nodes.iter().filter(|node| node.id != me) {
            let Some(key) = node.key.filter(|public| key_counts.get(public) == Some(&1)) else {
                continue;
            };
            let node_blocks = blocks.of_node(node.id);
            let networks =
                node_blocks.flat_map(|block| [IpNet::V4(block), IpNet::V6(plan.v6_block(block))]);
            let mut allowed_ips: BTreeSet<IpNet> =
                networks.chain([IpNet::from(IpAddr::V6(plan.node_address(node.id)))]).collect();
            mesh.routes.extend(&allowed_ips);
            let relay = relays.get(&node.id).copied();
            if let Some(relay) = relay {
                relayed.entry(relay).or_default().append(&mut allowed_ips);
            }
            if relay.is_none()
                && my_node.is_some_and(|my_node| cannot_reach_each_other(my_node, node))
            {
                mesh.unreachable.insert(node.id);
            }
            let node_observed_endpoints = observed_endpoints.get(&node.id);
            let behind_nat = node_observed_endpoints.is_some();
            let announced_endpoints = node.endpoints.clone();
            let endpoints = endpoints(node_observed_endpoints, &announced_endpoints);
            let peer = Peer {
                node: node.id,
                key,
                endpoints,
                announced_endpoints,
                behind_nat,
                allowed_ips,
                relay,
            };
            mesh.peers.insert(key, peer);
        }
        for peer in mesh.peers.values_mut() {
            peer.allowed_ips.extend(relayed.remove(&peer.node).into_iter().flatten());
        }
        mesh
    }

    /// The node to which an address is routed.
    #[must_use]
    pub fn node_for_address(&self, address: IpAddr) -> Option<NodeId> {
        let has_route = |peer: &&Peer| peer.allowed_ips.iter().any(|net| net.contains(&address));
        self.peers.values().find(has_route).map(|peer| peer.node)
    }
}

/// The endpoints at which nodes behind a NAT are seen by others. Such nodes can only be reached after they have sent a
/// packet.
#[must_use]
pub fn observed_endpoints(nodes: &[MeshNode]) -> BTreeMap<NodeId, BTreeSet<SocketAddr>> {
    let mut endpoints: BTreeMap<NodeId, BTreeSet<SocketAddr>> = BTreeMap::new();
    for (node, endpoint) in nodes.iter().flat_map(|node| &node.observed_endpoints) {
        endpoints.entry(*node).or_default().insert(*endpoint);
    }
    endpoints
}

/// The endpoints to try for a node. Observed ones are first, as the announced ones are wrong for a node behind a NAT.
fn endpoints(
    observed_endpoints: Option<&BTreeSet<SocketAddr>>,
    announced_endpoints: &[SocketAddr],
) -> Vec<SocketAddr> {
    let observed_endpoints = || observed_endpoints.into_iter().flatten().copied();
    let announced_endpoints = announced_endpoints
        .iter()
        .copied()
        .filter(|endpoint| observed_endpoints().all(|observed| observed != *endpoint));
    observed_endpoints().chain(announced_endpoints).collect()
}

/// Assigns the blocks to nodes by their claims.
#[must_use]
pub fn assign_blocks(plan: &AddressLayout, nodes: &[MeshNode]) -> Blocks {
    let claims = nodes.iter().flat_map(|node| {
        node.claims.iter().map(|(&block, &since)| BlockClaim { node: node.id, block, since })
    });
    Blocks::from_claims(plan, claims)
}

/// The gateway addresses of a block: one IPv4 and one IPv6 address.
fn gateways(plan: &AddressLayout, block: Ipv4Net) -> [IpNet; 2] {
    let first: Ipv4Addr = gateway(block);
    let v4 = Ipv4Net::new_assert(first, block.prefix_len());
    let v6 = ipnet::Ipv6Net::new_assert(plan.v6(first), plan.v6_block(block).prefix_len());
    [v4.into(), v6.into()]
}

#[cfg(test)]
mod tests {
    use fizz_model::{ClusterId, WallTime};
    use proptest::prelude::*;

    use super::*;

    fn plan() -> AddressLayout {
        AddressLayout::new(ClusterId(7), "10.100.0.0/16".parse().unwrap(), 24).unwrap()
    }

    fn mesh_node(id: u8, claims: &[(u32, u64)]) -> MeshNode {
        MeshNode {
            key: Some(PublicKey([id; 32])),
            endpoints: vec![SocketAddr::from(([192, 0, 2, id], 7373))],
            claims: claims
                .iter()
                .map(|(block, since)| (plan().block(*block), WallTime(*since)))
                .collect(),
            ..MeshNode::new(NodeId(id.into()))
        }
    }

    fn mesh_of(me: u8, nodes: &[MeshNode]) -> Mesh {
        Mesh::for_node(&plan(), NodeId(me.into()), nodes, &BTreeSet::new())
    }

    fn route(mesh: &Mesh, address: &str) -> Option<NodeId> {
        mesh.node_for_address(address.parse().unwrap())
    }

    #[test]
    fn allowed_ips_have_each_peers_containers_in_both_families() {
        let nodes = [mesh_node(1, &[(4, 0)]), mesh_node(2, &[(5, 0), (9, 0)]), mesh_node(3, &[])];
        let mesh = mesh_of(1, &nodes);
        assert_eq!(mesh.blocks, [plan().block(4)]);
        assert_eq!(mesh.peers.len(), 2);
        assert_eq!(route(&mesh, "10.100.9.7"), Some(NodeId(2)));
        let v6 = plan().v6("10.100.5.7".parse().unwrap()).to_string();
        assert_eq!(route(&mesh, &v6), Some(NodeId(2)));
        assert_eq!(route(&mesh, &plan().node_address(NodeId(3)).to_string()), Some(NodeId(3)));
        assert_eq!(route(&mesh, "10.100.4.7"), None, "it is on this node");
        let gateways: Vec<String> = mesh.gateways.iter().map(ToString::to_string).collect();
        assert_eq!(gateways[0], "10.100.4.1/24");
        assert!(gateways[1].ends_with("/120"), "{gateways:?}");
    }

    #[test]
    fn a_contested_block_is_routed_to_its_owner_only() {
        let nodes = [mesh_node(1, &[(4, 9)]), mesh_node(2, &[(4, 5)])];
        let loser = mesh_of(1, &nodes);
        assert_eq!((loser.blocks.len(), loser.lost_blocks.as_slice()), (0, &[plan().block(4)][..]));
        assert_eq!(route(&loser, "10.100.4.7"), Some(NodeId(2)));
        let holder = mesh_of(2, &nodes);
        assert_eq!(
            (holder.blocks.as_slice(), holder.lost_blocks.len()),
            (&[plan().block(4)][..], 0)
        );
        assert_eq!(route(&holder, "10.100.4.7"), None);
    }

    #[test]
    fn of_two_nodes_with_one_key_neither_is_a_peer() {
        let cloned = MeshNode { id: NodeId(3), ..mesh_node(2, &[(6, 0)]) };
        let nodes = [mesh_node(1, &[]), mesh_node(2, &[(5, 0)]), cloned, mesh_node(4, &[(7, 0)])];
        let mesh = mesh_of(1, &nodes);
        assert_eq!(mesh.peers.values().map(|peer| peer.node).collect::<Vec<_>>(), [NodeId(4)]);
    }

    #[test]
    fn relayed_blocks_are_routed_to_the_relay_and_observed_endpoints_are_tried_first() {
        let observed_endpoint = SocketAddr::from(([203, 0, 113, 3], 1024));
        let reachable = MeshNode {
            observed_endpoints: [(NodeId(3), observed_endpoint)].into(),
            ..mesh_node(1, &[(4, 0)])
        };
        let isolated =
            MeshNode { peers_without_direct_path: [NodeId(3)].into(), ..mesh_node(2, &[(5, 0)]) };
        let nodes = [reachable, isolated, mesh_node(3, &[(6, 0)])];
        let mesh = mesh_of(2, &nodes);
        let peer = |id: u8| &mesh.peers[&PublicKey([id; 32])];
        assert_eq!(route(&mesh, "10.100.6.7"), Some(NodeId(1)));
        assert_eq!((peer(3).allowed_ips.len(), peer(3).relay), (0, Some(NodeId(1))));
        assert_eq!((peer(1).allowed_ips.len(), peer(1).relay), (6, None));
        assert_eq!(peer(3).endpoints, [observed_endpoint, mesh_node(3, &[]).endpoints[0]]);
        let reverse = mesh_of(3, &nodes);
        assert_eq!(
            route(&reverse, "10.100.5.7"),
            Some(NodeId(1)),
            "both directions use the same relay"
        );
        assert_eq!(route(&mesh_of(1, &nodes), "10.100.6.7"), Some(NodeId(3)));
        assert!(mesh.unreachable.is_empty() && reverse.unreachable.is_empty());
    }

    #[test]
    fn a_pair_without_a_relay_is_disconnected_on_both_sides() {
        let isolated =
            MeshNode { peers_without_direct_path: [NodeId(2)].into(), ..mesh_node(1, &[(4, 0)]) };
        let nodes = [isolated, mesh_node(2, &[(5, 0)])];
        assert_eq!(mesh_of(1, &nodes).unreachable, [NodeId(2)].into());
        assert_eq!(mesh_of(2, &nodes).unreachable, [NodeId(1)].into());
    }

    proptest! {
        /// WireGuard assigns an allowed IP to the peer that was configured last, without an error.
        #[test]
        fn every_address_has_one_peer_and_all_nodes_agree_on_it(
            claims in proptest::collection::vec((1_u8..8, 0_u32..12, 0_u64..3), 0..40),
        ) {
            let nodes: Vec<MeshNode> = (1..8).map(|id| {
                let node_claims = claims.iter().filter(|claim| claim.0 == id).map(|claim| (claim.1, claim.2));
                mesh_node(id, &node_claims.collect::<Vec<_>>())
            }).collect();
            let meshes: Vec<Mesh> =
                (1..8).map(|id| mesh_of(id, &nodes)).collect();
            for mesh in &meshes {
                let allowed_ips: Vec<&IpNet> = mesh.peers.values().flat_map(|peer| &peer.allowed_ips).collect();
                for (index, ip_net) in allowed_ips.iter().enumerate() {
                    prop_assert!(allowed_ips[index + 1..].iter().all(|other| !other.contains(*ip_net) && !ip_net.contains(*other)));
                }
            }
            for block in (0..12).map(|number| plan().block(number)) {
                let block_gateway = IpAddr::V4(gateway(block));
                let block_node = |mesh: &Mesh, me: &MeshNode| {
                    let local = mesh.blocks.contains(&block).then_some(me.id);
                    local.or(mesh.node_for_address(block_gateway))
                };
                let block_nodes: BTreeSet<_> = meshes.iter().zip(&nodes).map(|(mesh, me)| block_node(mesh, me)).collect();
                prop_assert_eq!(block_nodes.len(), 1);
            }
        }
    }
}
