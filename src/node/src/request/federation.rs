//! Requests about federation.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::NeighbourRecord;
use fizz_model::{
    LinkId, NeighbourName, ServiceKey,
    federation::{ChosenSource, Roster},
};

/// A user's change to the neighbours, or a report of this node as a gateway.
#[derive(Clone, Debug)]
pub enum FederationRequest {
    /// Add a neighbour. It has a roster if it has invited this cluster.
    Add(NeighbourName, NeighbourRecord, Option<Roster>),
    /// Remove a neighbour.
    Remove(NeighbourName),
    /// Record that the cluster with this roster has accepted the invitation of a link.
    Accepted(LinkId, Roster),
    /// Record the new roster of the neighbour at the other end of a link.
    Roster(LinkId, Roster),
    /// Publish what this node offers as a gateway, or that it is none.
    Gateway(Option<GatewayStatus>),
}

/// What a gateway offers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayStatus {
    /// The neighbours to which it is connected.
    pub connected: BTreeSet<NeighbourName>,
    /// All imports, each with the cluster to which it relays the connections.
    pub imports: BTreeMap<ServiceKey, Option<ChosenSource>>,
}
