//! What a node publishes about itself for the WireGuard mesh.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use fizz_model::{NodeId, PublicKey, WallTime};
use ipnet::Ipv4Net;

/// A node of the mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshNode {
    /// The node's id.
    pub id: NodeId,
    /// Its public key. `None`: it has not joined the mesh yet.
    pub key: Option<PublicKey>,
    /// The endpoints (address and port) that it announces for its WireGuard device, the likeliest first.
    pub endpoints: Vec<SocketAddr>,
    /// The endpoints of its peers, as its WireGuard device sees them, if the peers do not announce these.
    pub observed_endpoints: BTreeMap<NodeId, SocketAddr>,
    /// The peers that are alive, but from which its device receives nothing.
    pub peers_without_direct_path: BTreeSet<NodeId>,
    /// The blocks that it claims, with the time of the claim.
    pub claims: BTreeMap<Ipv4Net, WallTime>,
}

impl MeshNode {
    /// A node that has not published any data yet.
    #[must_use]
    pub fn new(id: NodeId) -> Self {
        Self {
            id,
            key: None,
            endpoints: vec![],
            observed_endpoints: BTreeMap::new(),
            peers_without_direct_path: BTreeSet::new(),
            claims: BTreeMap::new(),
        }
    }
}
