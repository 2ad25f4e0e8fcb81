//! What follows for federation from the replicated state: whom a neighbour's name stands for, which nodes are gateways,
//! and which nodes may speak for this cluster.

use std::cmp::Reverse;

use fizz_model::{
    NeighbourName, NodeId,
    federation::{ADDRESSES_MAX, Roster},
};

use super::{
    cluster::ClusterState,
    encoding_version::{EncodingVersion, Feature},
    records::{Availability, NodeRecord, PairingKey},
};

/// The records of federation, and deployments with exports or imports.
pub const FEDERATION: Feature = Feature {
    name: "neighbours, exports and imports",
    encoding_version: EncodingVersion(10),
    first_release: "0.3",
};

/// The number of gateways of a cluster that has enough nodes.
pub const GATEWAYS: usize = 3;

/// If any node has this label, only such nodes are gateways.
const GATEWAY_LABEL: (&str, &str) = ("gateway", "true");

/// Whom a neighbour's name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pairing<'a> {
    /// No cluster has accepted the invitation.
    Unpaired,
    /// The cluster with these nodes.
    Paired(&'a PairingKey, &'a Roster),
    /// Several clusters have accepted the invitation, and none of them is trusted.
    Ambiguous,
}

impl ClusterState {
    /// Whom a neighbour's name stands for.
    #[must_use]
    pub fn pairing(&self, name: &NeighbourName) -> Pairing<'_> {
        let link = self.neighbours().get(name).map(|neighbour| neighbour.link);
        let mut pairings = (self.pairings().iter())
            .filter(|(key, pairing)| key.neighbour == *name && Some(pairing.link) == link);
        match (pairings.next(), pairings.next()) {
            (None, _) => Pairing::Unpaired,
            (Some((key, pairing)), None) => Pairing::Paired(key, &pairing.roster),
            (Some(_), Some(_)) => Pairing::Ambiguous,
        }
    }

    /// Whether the cluster has a neighbour, or has invited one.
    #[must_use]
    pub fn has_neighbours(&self) -> bool {
        self.neighbours().iter().next().is_some()
    }

    /// The nodes that can be gateways, in the order in which they are chosen: by their ids, which are hashes, and those
    /// that are being drained last.
    #[must_use]
    pub fn gateway_candidates(&self) -> Vec<(NodeId, &NodeRecord)> {
        let is_labelled = |(_, node): &(NodeId, &NodeRecord)| {
            node.all_labels().get(GATEWAY_LABEL.0).is_some_and(|value| value == GATEWAY_LABEL.1)
        };
        let mut nodes: Vec<_> = self.members().collect();
        if nodes.iter().any(is_labelled) {
            nodes.retain(is_labelled);
        }
        nodes.retain(|(_, node)| node.mesh.is_some());
        nodes.sort_by_key(|(id, node)| {
            (node.settings.availability == Availability::Draining, Reverse(*id))
        });
        nodes
    }

    /// The nodes that may speak for this cluster, with the addresses of the first candidates for gateways.
    #[must_use]
    pub fn roster(&self) -> Roster {
        let change_times = self.nodes().iter().map(|(id, node)| {
            if self.has_left(*id) {
                node.state_since.0
            } else {
                node.admission.as_ref().map_or(0, |admission| admission.admitted_at.0)
            }
        });
        let candidates = self.gateway_candidates();
        let addresses = candidates.iter().filter_map(|(_, node)| Some(node.address?.ip()));
        Roster {
            epoch: self.members().map(|(_, node)| node.key_epoch).max().unwrap_or(0),
            changed_ms: change_times.max().unwrap_or(0),
            nodes: self.members().map(|(id, _)| id).collect(),
            addresses: addresses.take(ADDRESSES_MAX).collect(),
        }
    }
}
