//! What a gateway's daemon tells its relay, and the checks of a neighbour's requests against that.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddr},
};

use fizz_model::{
    LinkId, NeighbourName, NodeId, ServiceKey,
    federation::{ImportSource, Roster, ServiceHealth},
};
use serde::{Deserialize, Serialize};

use crate::{Catalogue, Endorsement, Hello, Offer, Open, PublicKey, Purpose, Refusal};

/// All that a gateway knows about its own cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayConfig {
    /// Whether this node is about to stop being a gateway.
    pub is_retiring: bool,
    /// The cluster's nodes.
    pub roster: Roster,
    /// The links to its neighbours.
    pub links: BTreeMap<LinkId, LinkConfig>,
    /// Its imports, by their project and their name there.
    pub imports: BTreeMap<ServiceKey, Import>,
}

/// The link to a neighbour.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkConfig {
    /// This cluster's name for the neighbour.
    pub name: NeighbourName,
    /// This node's endorsement of the relay's key.
    pub endorsement: Endorsement,
    /// The nodes that may speak for the neighbour. There are none before it has accepted the invitation.
    pub trusted: BTreeSet<NodeId>,
    /// The role of this cluster.
    pub role: Role,
    /// The services that are exported to the neighbour.
    pub exports: BTreeMap<ServiceKey, Export>,
}

/// The role of a cluster in a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// It accepts connections.
    Host {
        /// The id of the key in the invitation's token.
        guest: NodeId,
        /// The endorsement of the relay's key that the token's holder expects, or why the invitation is closed.
        invitation: Result<Endorsement, Refusal>,
        /// Whether the neighbour is told the addresses of the gateways.
        advertises: bool,
    },
    /// It dials these addresses.
    Guest(BTreeSet<SocketAddr>),
}

/// An exported service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    /// Its exported ports.
    pub ports: BTreeSet<u16>,
    /// Its replicas.
    pub replicas: Replicas,
}

/// An imported service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    /// Its address on this gateway, once it has one.
    pub address: Option<Ipv4Addr>,
    /// The service, as the exporting clusters name it.
    pub service: ServiceKey,
    /// The clusters that have it, in the order of preference.
    pub from: Vec<ImportSource>,
    /// Its replicas in this cluster.
    pub local: Replicas,
}

/// The replicas of a service of this cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replicas {
    /// The service's health.
    pub health: ServiceHealth,
    /// The replicas that take new connections, each with its share of them.
    pub weights: BTreeMap<Ipv4Addr, u32>,
}

impl GatewayConfig {
    /// Checks the first message of a connection from a TLS key. Returns the signer, and the endorsement to answer with.
    pub fn authenticate(
        &self,
        hello: &Hello,
        tls_key: &PublicKey,
    ) -> Result<(NodeId, Endorsement), Refusal> {
        let link = self.links.get(&hello.link).ok_or(Refusal::Unknown)?;
        let signer = hello.endorsement.verify(hello.link, tls_key).ok_or(Refusal::Unknown)?;
        match (&link.role, hello.purpose) {
            (Role::Host { guest, invitation, .. }, Purpose::Pair) if signer == *guest => {
                Ok((signer, (*invitation)?))
            }
            (Role::Host { .. }, Purpose::Session | Purpose::Spare(..))
                if link.trusted.contains(&signer) =>
            {
                Ok((signer, link.endorsement))
            }
            _ => Err(Refusal::Unknown),
        }
    }

    /// The link, if that node may speak on it.
    #[must_use]
    pub fn trusted_link(&self, link: LinkId, peer: NodeId) -> Option<&LinkConfig> {
        self.links.get(&link).filter(|link| link.trusted.contains(&peer))
    }

    /// The replicas for a neighbour's request, if it may connect to them. All its connections pass this check, when they
    /// begin and whenever the configuration changes.
    #[must_use]
    pub fn exported(&self, link: LinkId, peer: NodeId, open: &Open) -> Option<&Replicas> {
        let export = self.trusted_link(link, peer)?.exports.get(&open.service)?;
        export.ports.contains(&open.port).then_some(&export.replicas)
    }

    /// The roster that a neighbour gets.
    #[must_use]
    pub fn roster_for(&self, link: &LinkConfig) -> Roster {
        match link.role {
            Role::Host { advertises: true, .. } => self.roster.clone(),
            Role::Host { .. } | Role::Guest(_) => {
                Roster { addresses: BTreeSet::new(), ..self.roster.clone() }
            }
        }
    }
}

impl LinkConfig {
    pub(crate) fn catalogue(&self, is_retiring: bool) -> Catalogue {
        let offers = self.exports.iter().map(|(key, export)| {
            (key.clone(), Offer { ports: export.ports.clone(), health: export.replicas.health })
        });
        Catalogue { is_retiring, services: offers.collect() }
    }
}
