//! Federation: the neighbours of a cluster, and the services that it shares with them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{SecretValue, text_enum::text_enum};

text_enum! {
    /// The state of the link to a neighbour.
    pub enum LinkState {
        /// The invitation has not been used yet.
        Invited = "invited",
        /// The invitation has expired unused.
        Expired = "expired",
        /// At least one gateway is connected.
        Up = "up",
        /// No gateway is connected.
        Down = "down",
        /// Several clusters used the invitation during a partition, and none of them is trusted.
        UsedTwice = "used_twice",
    }
}

text_enum! {
    /// The role of a cluster in a link.
    pub enum LinkRole {
        /// It made the invitation, and accepts the connections.
        Host = "host",
        /// It was invited, and dials the connections.
        Guest = "guest",
    }
}

text_enum! {
    /// Whether a shared service can take connections.
    pub enum ServiceHealth {
        /// It has a healthy replica.
        Healthy = "healthy",
        /// It has none because of a rollout. Connections wait for the new replica.
        Updating = "updating",
        /// It has none.
        Down = "down",
    }
}

impl From<fizz_model::federation::ServiceHealth> for ServiceHealth {
    fn from(health: fizz_model::federation::ServiceHealth) -> Self {
        match health {
            fizz_model::federation::ServiceHealth::Healthy => Self::Healthy,
            fizz_model::federation::ServiceHealth::Updating => Self::Updating,
            fizz_model::federation::ServiceHealth::Down => Self::Down,
        }
    }
}

/// The neighbours of a cluster, and what it shares with them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Federation {
    /// The other clusters.
    pub neighbours: Vec<Neighbour>,
    /// The services that this cluster exports.
    pub exports: Vec<ExportedService>,
    /// The services that it imports.
    pub imports: Vec<ImportedService>,
    /// The nodes that relay the connections.
    pub gateways: Vec<Gateway>,
    /// The gateways that did not respond.
    pub warnings: Vec<String>,
}

/// Another cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Neighbour {
    /// This cluster's name for it.
    pub name: String,
    /// The state of the link.
    pub state: LinkState,
    /// The role of this cluster.
    pub role: LinkRole,
    /// When it was invited or joined.
    pub created_ms: u64,
    /// When its invitation expires, if that is unused.
    pub expires_ms: Option<u64>,
    /// The names of this cluster's gateways that are connected to it.
    pub gateways: Vec<String>,
    /// The shortest round trip between the gateways.
    pub round_trip_ms: Option<u64>,
    /// Why the link is down, if that is known.
    pub error: Option<String>,
    /// The services that it exports to this cluster.
    pub offers: Vec<OfferedService>,
}

/// A service that a neighbour exports to this cluster.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct OfferedService {
    /// The service, as `PROJECT/SERVICE`.
    pub service: String,
    /// Its exported ports.
    pub ports: Vec<u16>,
    /// Its health.
    pub health: ServiceHealth,
}

/// A service that this cluster exports.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ExportedService {
    /// The service, as `PROJECT/SERVICE`.
    pub service: String,
    /// Its exported ports.
    pub ports: Vec<u16>,
    /// The neighbours that may connect to them.
    pub to: Vec<String>,
    /// Its health.
    pub health: ServiceHealth,
}

/// A service that this cluster imports.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ImportedService {
    /// The import, as `PROJECT/NAME`.
    pub name: String,
    /// The service in the exporting clusters, as `PROJECT/SERVICE`.
    pub service: String,
    /// The clusters that have it, in the order of preference. `here` is this cluster.
    pub from: Vec<String>,
    /// The cluster that gets new connections. Without one, they are refused.
    pub source: Option<String>,
    /// The service's health there.
    pub health: ServiceHealth,
}

/// A node that relays connections to and from other clusters.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Gateway {
    /// The node's name.
    pub node_name: String,
    /// Whether another node has replaced it, and it only finishes its connections.
    pub retiring: bool,
    /// Why its relay does not run, or does not listen.
    pub error: Option<String>,
    /// Its links.
    pub links: Vec<GatewayLink>,
}

/// The link to a neighbour on one gateway.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct GatewayLink {
    /// The neighbour's name.
    pub neighbour: String,
    /// Whether the gateway is connected to it.
    pub connected: bool,
    /// The shortest round trip to the neighbour's gateways.
    pub round_trip_ms: Option<u64>,
    /// Why it is not connected, if that is known.
    pub error: Option<String>,
    /// The services that the neighbour exports to this cluster.
    pub offers: Vec<OfferedService>,
    /// The connections to the neighbour's services.
    pub imported: RelayedConnections,
    /// The neighbour's connections to this cluster's services.
    pub exported: RelayedConnections,
}

/// Numbers of connections. They start from zero when a gateway's relay is replaced.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RelayedConnections {
    /// Those that are open now.
    pub open: u64,
    /// Those that have reached a replica.
    pub connected: u64,
    /// Those that were relayed, but have reached none.
    pub failed: u64,
}

/// A request for an invitation. It replaces an unused one with the same name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateInvitation {
    /// This cluster's name for the other one.
    pub name: String,
    /// The addresses at which the other cluster reaches the gateways, as `HOST` or `HOST:PORT`. By default, it follows the
    /// nodes' own addresses.
    #[serde(default)]
    pub addresses: Vec<String>,
}

/// An invitation that was just created.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct NewInvitation {
    /// The token. It is shown only once.
    pub token: String,
    /// When it expires.
    pub expires_ms: u64,
    /// The addresses in it.
    pub addresses: Vec<String>,
    /// The names of the nodes that are gateways now.
    pub gateways: Vec<String>,
    /// What may keep the link from working.
    pub warnings: Vec<String>,
}

/// A request to accept another cluster's invitation.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AcceptInvitation {
    /// This cluster's name for the other one.
    pub name: String,
    /// The token.
    #[schema(value_type = String)]
    pub token: SecretValue,
}
