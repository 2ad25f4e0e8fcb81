//! The addresses on some networks, kept up to date at the cost of the containers that change.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
};

use fizz_model::ContainerId;

use super::{TopologyInputs, mesh_nodes, node_blocks::NodeBlocks, zone::NetworkName};
use crate::state::{ClusterState, Collection};

/// The addresses of the containers on each network. A set that has not changed stays the same allocation.
pub type MemberSets = BTreeMap<NetworkName, Arc<BTreeSet<Ipv4Addr>>>;

/// Remembers the members of the networks that were asked for last.
#[derive(Debug, Default)]
pub struct NetworkMembers(Option<Known>);

#[derive(Debug)]
struct Known {
    inputs: Arc<TopologyInputs>,
    blocks: NodeBlocks,
    sets: MemberSets,
}

impl NetworkMembers {
    /// The members of these networks.
    pub fn of(&mut self, networks: &[&NetworkName], inputs: &Arc<TopologyInputs>) -> MemberSets {
        let followed = self.0.take().and_then(|known| known.follow(inputs));
        let known = self.0.insert(followed.unwrap_or_else(|| Known::new(inputs)));
        let mut sets = MemberSets::new();
        for &network in networks {
            let members = known.sets.remove(network).unwrap_or_else(|| known.read(network));
            sets.insert(network.clone(), members);
        }
        known.sets.clone_from(&sets);
        sets
    }
}

impl Known {
    fn new(inputs: &Arc<TopologyInputs>) -> Self {
        Self { inputs: Arc::clone(inputs), blocks: blocks_of(inputs), sets: MemberSets::new() }
    }

    /// Applies the changes that lead to `inputs`. `None` if they are unknown, or may affect any container.
    fn follow(mut self, inputs: &Arc<TopologyInputs>) -> Option<Self> {
        let changes = inputs.changes_since(&self.inputs)?;
        if changes.collections.contains(&Collection::Node) && blocks_of(inputs) != self.blocks {
            return None;
        }
        let earlier = std::mem::replace(&mut self.inputs, Arc::clone(inputs));
        for id in changes.containers {
            self.update_places_of(&earlier.state, id);
            self.update_places_of(&inputs.state, id);
        }
        Some(self)
    }

    /// Decides again whether the address that a container has in `state` is on the networks that it has there.
    fn update_places_of(&mut self, state: &ClusterState, id: ContainerId) {
        let Some((record, address)) = state.container(id).zip(self.blocks.address_of(state, id))
        else {
            return;
        };
        for network in record.addresses.keys() {
            let is_member = self.is_member(network, address);
            let Some(members) = self.sets.get_mut(&NetworkName(network.as_str().into())) else {
                continue;
            };
            if is_member && !members.contains(&address) {
                Arc::make_mut(members).insert(address);
            } else if !is_member && members.contains(&address) {
                Arc::make_mut(members).remove(&address);
            }
        }
    }

    /// Whether any container has this address on a network. Several may have it while their writes arrive.
    fn is_member(&self, network: &str, address: Ipv4Addr) -> bool {
        let state = &self.inputs.state;
        let allocations = state.ip_allocations_from(address);
        allocations.take_while(|allocation| allocation.address == address).any(|allocation| {
            let record = state.container(allocation.container);
            record.is_some_and(|record| record.addresses.contains_key(network))
                && self.blocks.address_of(state, allocation.container) == Some(address)
        })
    }

    fn read(&self, network: &NetworkName) -> Arc<BTreeSet<Ipv4Addr>> {
        let state = &self.inputs.state;
        let ids = state.ids_on_network(&network.0);
        Arc::new(ids.filter_map(|id| self.blocks.address_of(state, id)).collect())
    }
}

fn blocks_of(inputs: &TopologyInputs) -> NodeBlocks {
    NodeBlocks::new(inputs.plan, &mesh_nodes(&inputs.state))
}
