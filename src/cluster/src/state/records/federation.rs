//! The records of federation. Only users write a neighbour's record, so no concurrent write of a gateway can undo its
//! removal.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
};

use fizz_model::{
    LinkId, NeighbourName, NodeId, ServiceKey, WallTime,
    federation::{ChosenSource, Roster, ServiceHealth},
};
use serde::{Deserialize, Serialize};

use crate::state::{codec_error::CodecError, lists::List};

/// Another cluster that this one has invited, or whose invitation it has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeighbourRecord {
    /// The link between the two.
    pub link: LinkId,
    /// When the record was created.
    pub created: WallTime,
    /// The role of this cluster.
    pub side: LinkSide,
}

/// The role of a cluster in a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkSide {
    /// It has invited the neighbour, and accepts its connections.
    Host(InvitationRecord),
    /// It was invited, and dials these addresses of the form `HOST:PORT`.
    Guest(Vec<String>),
}

/// What a cluster keeps of an invitation.
#[derive(Clone, PartialEq, Eq)]
pub struct InvitationRecord {
    /// The private key that the token pins. It has no use once the invitation is accepted or has expired.
    pub host_key: [u8; 32],
    /// The id of the key in the token.
    pub guest: NodeId,
    /// When the token expires.
    pub expires: WallTime,
    /// Whether the neighbour is told the addresses of the gateways, as the user gave none.
    pub advertises: bool,
}

impl std::fmt::Debug for InvitationRecord {
    /// Never shows the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InvitationRecord").field("expires", &self.expires).finish_non_exhaustive()
    }
}

/// The key of a pairing. A neighbour has several if several clusters have used its invitation during a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PairingKey {
    /// The neighbour.
    pub neighbour: NeighbourName,
    /// The lowest id in its first roster, which tells such clusters apart.
    pub first_node: NodeId,
}

/// What a neighbour has said about its nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PairingRecord {
    /// The link. The record is obsolete if the neighbour has another one.
    pub link: LinkId,
    /// The neighbour's nodes.
    pub roster: Roster,
}

/// What a gateway offers to the other nodes of its cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayRecord {
    /// The neighbours to which it is connected.
    pub connected: BTreeSet<NeighbourName>,
    /// The imports, by their project and their name there.
    pub imports: BTreeMap<ServiceKey, ImportEndpoint>,
}

/// An import on a gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportEndpoint {
    /// Its address, from the gateway's blocks.
    pub address: Ipv4Addr,
    /// The cluster to which the gateway relays its connections, if there is one.
    pub source: Option<ChosenSource>,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct NeighbourEncoding {
    link: u128,
    created: u64,
    side: SideEncoding,
}

#[derive(Serialize, Deserialize)]
enum SideEncoding {
    Host { host_key: [u8; 32], guest: u128, expires: u64, advertises: bool },
    Guest(List<String>),
}

impl From<&NeighbourRecord> for NeighbourEncoding {
    fn from(neighbour: &NeighbourRecord) -> Self {
        let side = match &neighbour.side {
            &LinkSide::Host(InvitationRecord { host_key, guest, expires, advertises }) => {
                SideEncoding::Host { host_key, guest: guest.0, expires: expires.0, advertises }
            }
            LinkSide::Guest(addresses) => SideEncoding::Guest(List(addresses.clone())),
        };
        Self { link: neighbour.link.0, created: neighbour.created.0, side }
    }
}

impl NeighbourEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<NeighbourRecord, CodecError> {
        let side = match self.side {
            SideEncoding::Host { host_key, guest, expires, advertises } => {
                let guest = NodeId(guest);
                let expires = WallTime(expires);
                LinkSide::Host(InvitationRecord { host_key, guest, expires, advertises })
            }
            SideEncoding::Guest(addresses) => LinkSide::Guest(addresses.0),
        };
        Ok(NeighbourRecord { link: LinkId(self.link), created: WallTime(self.created), side })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct PairingEncoding {
    link: u128,
    epoch: u32,
    changed_ms: u64,
    nodes: List<u128>,
    addresses: List<IpAddr>,
}

impl From<&PairingRecord> for PairingEncoding {
    fn from(PairingRecord { link, roster }: &PairingRecord) -> Self {
        Self {
            link: link.0,
            epoch: roster.epoch,
            changed_ms: roster.changed_ms,
            nodes: List(roster.nodes.iter().map(|node| node.0).collect()),
            addresses: List(roster.addresses.iter().copied().collect()),
        }
    }
}

impl PairingEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<PairingRecord, CodecError> {
        let roster = Roster {
            epoch: self.epoch,
            changed_ms: self.changed_ms,
            nodes: self.nodes.0.into_iter().map(NodeId).collect(),
            addresses: self.addresses.0.into_iter().collect(),
        };
        Ok(PairingRecord { link: LinkId(self.link), roster })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct GatewayEncoding {
    connected: List<String>,
    imports: List<ImportEncoding>,
}

#[derive(Serialize, Deserialize)]
struct ImportEncoding {
    project: String,
    name: String,
    address: Ipv4Addr,
    /// The source, and whether the service is being updated there.
    source: Option<(String, bool)>,
}

impl From<&GatewayRecord> for GatewayEncoding {
    fn from(gateway: &GatewayRecord) -> Self {
        let imports = gateway.imports.iter().map(|(key, endpoint)| ImportEncoding {
            project: key.project.to_string(),
            name: key.service.to_string(),
            address: endpoint.address,
            source: (endpoint.source.as_ref())
                .map(|it| (it.source.to_string(), it.health == ServiceHealth::Updating)),
        });
        Self {
            connected: List(gateway.connected.iter().map(ToString::to_string).collect()),
            imports: List(imports.collect()),
        }
    }
}

impl GatewayEncoding {
    pub(in crate::state) fn into_record(self) -> Result<GatewayRecord, CodecError> {
        let mut record = GatewayRecord::default();
        for name in self.connected.0 {
            record.connected.insert(name.parse()?);
        }
        for ImportEncoding { project, name, address, source } in self.imports.0 {
            let source = source.map(|(source, is_updating)| {
                let health =
                    if is_updating { ServiceHealth::Updating } else { ServiceHealth::Healthy };
                source.parse().map(|source| ChosenSource { source, health })
            });
            let key = ServiceKey { project: project.parse()?, service: name.parse()? };
            record.imports.insert(key, ImportEndpoint { address, source: source.transpose()? });
        }
        Ok(record)
    }
}
