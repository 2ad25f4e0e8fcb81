//! The terms of federation. A cluster *exports* ports of a service to a *neighbour*, another cluster, which *imports* the
//! service under a name of its own. Some nodes of each cluster are *gateways*, which relay the connections.

use std::{collections::BTreeSet, fmt, net::IpAddr, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{InvalidName, NeighbourName, NodeId};

/// The maximum number of a cluster's neighbours.
pub const NEIGHBOURS_MAX: usize = 16;

/// The maximum number of a cluster's exports, and of its imports.
pub const SERVICES_MAX: usize = 256;

/// The maximum number of an export's ports.
pub const PORTS_MAX: usize = 64;

/// The maximum number of addresses at which a neighbour is dialled, from an invitation and from a roster.
pub const ADDRESSES_MAX: usize = 8;

/// Stands for the own cluster among the sources of an import.
pub const HERE: &str = "here";

/// A cluster from which a service is imported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportSource {
    /// The importing cluster itself.
    Here,
    /// One of its neighbours.
    Neighbour(NeighbourName),
}

impl FromStr for ImportSource {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        if text == HERE { Ok(Self::Here) } else { text.parse().map(Self::Neighbour) }
    }
}

impl fmt::Display for ImportSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Here => f.write_str(HERE),
            Self::Neighbour(name) => name.fmt(f),
        }
    }
}

/// Whether a service can take connections, the best first. The link protocol depends on the order of the variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ServiceHealth {
    /// It has a healthy replica.
    Healthy,
    /// It has none because of a rollout. Connections wait for the new replica.
    Updating,
    /// It has none.
    #[default]
    Down,
}

/// The cluster that gets the new connections of an import.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenSource {
    /// The cluster.
    pub source: ImportSource,
    /// The service's health there, which is never [`ServiceHealth::Down`].
    pub health: ServiceHealth,
}

impl ChosenSource {
    /// The first source at which the service is healthy, or else the first at which it is being updated.
    pub fn among(
        sources: &[ImportSource],
        health_at: impl Fn(&ImportSource) -> ServiceHealth,
    ) -> Option<Self> {
        let rated = sources.iter().map(|source| (source, health_at(source)));
        let (source, health) = rated.min_by_key(|(_, health)| *health)?;
        (health != ServiceHealth::Down).then(|| Self { source: source.clone(), health })
    }
}

/// The nodes that may speak for a cluster, as it tells its neighbours. Of two rosters, the greater one is newer. The link
/// protocol depends on the order and the types of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Roster {
    /// The generation of the cluster's key, which grows before the cluster forgets a removed node.
    pub epoch: u32,
    /// When a node last joined or left, in milliseconds since the Unix epoch.
    pub changed_ms: u64,
    /// The ids of the nodes, which are hashes of their keys.
    pub nodes: BTreeSet<NodeId>,
    /// The addresses of its gateways and of the nodes that would replace them, if the neighbour is to dial these.
    pub addresses: BTreeSet<IpAddr>,
}

#[cfg(test)]
mod tests {
    use super::{ServiceHealth::*, *};

    #[test]
    fn a_healthy_source_is_chosen_before_an_earlier_one_that_is_being_updated() {
        let sources = ["here", "rome", "oslo"].map(|name| name.parse().unwrap());
        let chosen = |healths: [ServiceHealth; 3]| {
            let health_at =
                |source: &_| healths[sources.iter().position(|it| it == source).unwrap()];
            ChosenSource::among(&sources, health_at).map(|chosen| chosen.source.to_string())
        };
        assert_eq!(chosen([Healthy, Healthy, Healthy]).unwrap(), "here");
        assert_eq!(chosen([Updating, Down, Healthy]).unwrap(), "oslo");
        assert_eq!(chosen([Down, Updating, Updating]).unwrap(), "rome");
        assert_eq!(chosen([Down, Down, Down]), None);
    }
}
