//! Which node has which blocks, and so which of the allocated addresses are in use.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

use fizz_model::{ContainerId, NodeId};

use super::{AddressLayout, addresses::gateway, mesh::assign_blocks, mesh_node::MeshNode};
use crate::state::ClusterState;

/// The blocks of all nodes, each as its gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeBlocks {
    plan: AddressLayout,
    pub(super) gateways: BTreeMap<NodeId, BTreeSet<Ipv4Addr>>,
}

impl NodeBlocks {
    pub(super) fn new(plan: AddressLayout, nodes: &[MeshNode]) -> Self {
        let blocks = assign_blocks(&plan, nodes);
        // If several nodes have claimed a block, only the one that keeps it has a gateway in it.
        let gateways_of =
            |node: &MeshNode| (node.id, blocks.of_node(node.id).map(gateway).collect());
        Self { plan, gateways: nodes.iter().map(gateways_of).collect() }
    }

    /// Whether an address is in one of a node's blocks.
    pub(super) fn contains(&self, node: NodeId, address: Ipv4Addr) -> bool {
        let gateway = gateway(self.plan.block_of(address));
        self.gateways.get(&node).is_some_and(|gateways| gateways.contains(&gateway))
    }

    /// The address of a container. One outside its node's blocks is about to be released, and does not count.
    pub(super) fn address_of(&self, state: &ClusterState, id: ContainerId) -> Option<Ipv4Addr> {
        let node = state.container(id)?.node;
        state.addresses_of(id).filter(|address| self.contains(node, *address)).last()
    }
}
