//! The state of federation as one node sees it.

use std::collections::BTreeMap;

use fizz_cluster::{
    state::{GATEWAYS, LinkSide, NeighbourRecord, Pairing},
    topology::{FederationView, ImportRoute, deployed_imports},
};
use fizz_model::{NeighbourName, NodeId, ServiceKey, WallTime};

use crate::BaseView;

/// The state of the link to a neighbour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// The invitation has not been used yet.
    Invited,
    /// The invitation has expired unused.
    Expired,
    /// At least one gateway is connected.
    Up,
    /// No gateway is connected.
    Down,
    /// Several clusters have used the invitation, and none of them is trusted.
    UsedTwice,
}

impl LinkState {
    /// Its name in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Invited => "invited",
            Self::Expired => "expired",
            Self::Up => "up",
            Self::Down => "down",
            Self::UsedTwice => "used_twice",
        }
    }
}

impl BaseView {
    /// The nodes that should be gateways. A cluster without neighbours needs none.
    #[must_use]
    pub fn gateways(&self) -> Vec<NodeId> {
        let candidates = self.state.gateway_candidates().into_iter().map(|(id, _)| id);
        candidates.filter(|id| !self.is_dead(*id)).take(GATEWAYS).collect()
    }

    /// The gateways that are not dead, and are connected to a neighbour.
    pub fn connected_gateways(&self, name: &NeighbourName) -> impl Iterator<Item = NodeId> {
        let connected = self.state.gateways().iter().filter(|(_, it)| it.connected.contains(name));
        connected
            .map(|(node, _)| *node)
            .filter(|id| !self.is_dead(*id) && !self.state.has_left(*id))
    }

    /// The states of the links to all neighbours.
    #[must_use]
    pub fn link_states(&self, now: WallTime) -> BTreeMap<NeighbourName, LinkState> {
        self.state
            .neighbours()
            .iter()
            .map(|(name, it)| (name.clone(), self.link_state(name, it, now)))
            .collect()
    }

    fn link_state(
        &self,
        name: &NeighbourName,
        record: &NeighbourRecord,
        now: WallTime,
    ) -> LinkState {
        match (self.state.pairing(name), &record.side) {
            (Pairing::Ambiguous, _) => LinkState::UsedTwice,
            (Pairing::Unpaired, LinkSide::Host(it)) if now < it.expires => LinkState::Invited,
            (Pairing::Unpaired, LinkSide::Host(_)) => LinkState::Expired,
            (Pairing::Paired(..), _) if self.connected_gateways(name).next().is_some() => {
                LinkState::Up
            }
            (Pairing::Paired(..), _) | (Pairing::Unpaired, LinkSide::Guest(_)) => LinkState::Down,
        }
    }

    /// Where the connections of each import go.
    #[must_use]
    pub fn import_routes(&self) -> BTreeMap<ServiceKey, ImportRoute> {
        let mut imports = deployed_imports(&self.state, &self.projects).peekable();
        if imports.peek().is_none() {
            return BTreeMap::new();
        }
        let routes = self.with_federation(|federation| {
            imports.map(|(key, import)| (key.clone(), federation.route(&key, import))).collect()
        });
        routes.unwrap_or_default()
    }

    /// Calls a function with the exports and imports of the topology, if this node is in the mesh.
    pub fn with_federation<T>(&self, read: impl FnOnce(&FederationView<'_>) -> T) -> Option<T> {
        let inputs = self.topology_inputs(self.address_plan?);
        Some(read(&FederationView::new(&inputs.local_view())))
    }
}
