//! Checks of the mesh's addresses once all services are healthy.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::{
    state::{ClusterState, NodeRecord},
    topology::{AddressLayout, assign_blocks, mesh_nodes},
};
use fizz_model::{ClusterId, PublicKey};
use fizz_node::MeshConfig;

use crate::{machine::Machine, simulation::Simulation};

/// An address plan with few and small blocks, so that both sides of a partition claim the same ones, and nodes need
/// several.
pub(crate) fn address_plan() -> AddressLayout {
    AddressLayout::new(ClusterId(1), "10.100.0.0/22".parse().unwrap(), 28).unwrap()
}

impl Machine {
    /// The configuration of the machine's mesh node, if the cluster has a mesh.
    pub(crate) fn mesh_config(&self) -> Option<MeshConfig> {
        let mut key = [0; 32];
        key[..16].copy_from_slice(&self.id.0.to_be_bytes());
        let plan = self.address_plan?;
        Some(MeshConfig {
            plan,
            key: PublicKey(key),
            endpoints: vec![self.address],
            degraded: false,
        })
    }
}

impl Simulation {
    /// The first violation of the rules for addresses.
    pub(crate) fn address_violation(&self, state: &ClusterState) -> Option<String> {
        let plan = self.machines.first()?.address_plan?;
        let blocks = assign_blocks(&plan, &mesh_nodes(state));
        let lost_blocks: Vec<_> =
            state.nodes().iter().map(|(id, _)| blocks.lost_by(*id).count()).collect();
        if lost_blocks.iter().any(|count| 0 < *count) {
            return Some("a block is claimed twice".to_owned());
        }
        let (mut addresses, mut owners) = (BTreeSet::new(), BTreeMap::new());
        for allocation in state.ip_allocations() {
            let Some(address) = allocation.v4() else { return Some("an IPv6 address".to_owned()) };
            let Some(record) = state.container(allocation.container) else {
                return Some(format!("{address} is nobody's"));
            };
            let mut node_blocks = blocks.of_node(record.node);
            if !node_blocks.any(|block| block.contains(&address)) {
                return Some(format!("{address} of {} is of another node's block", record.name));
            }
            if !addresses.insert(address) || owners.insert(allocation.container, address).is_some()
            {
                return Some(format!("{address} of {} is given twice", record.name));
            }
        }
        let is_in_mesh = |node: &&NodeRecord| node.mesh.is_some();
        if !state.nodes().iter().all(|(_, node)| is_in_mesh(&node.as_ref())) {
            return None;
        }
        let mut running = state
            .containers()
            .filter(|container| container.state.is_up() && container.one_off.is_none());
        let uses_mesh = |container: &fizz_cluster::state::ContainerRecord| {
            state
                .deployments()
                .get(&container.service.project)
                .is_some_and(|deployment| deployment.overlay)
        };
        let without_address =
            running.find(|container| uses_mesh(container) && container.addresses.is_empty());
        without_address.map(|container| format!("{} has no address", container.name))
    }
}
