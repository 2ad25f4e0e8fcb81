//! The mesh: each node's key, endpoints and addresses in it, and DNS lookups.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::text_enum::text_enum;

text_enum! {
    /// The implementation of WireGuard on a node.
    pub enum MeshDriver {
        /// The kernel module.
        Wireguard = "wireguard",
        /// The slower userspace implementation, used when the kernel has no WireGuard module.
        Userspace = "userspace",
    }
}

text_enum! {
    /// The type of a DNS record.
    pub enum RecordType {
        /// An IPv4 address.
        A = "A",
        /// An IPv6 address.
        Aaaa = "AAAA",
        /// A port, and the name of its host.
        Srv = "SRV",
        /// The name of an address.
        Ptr = "PTR",
        /// Records of any type. Only queries have this type.
        Any = "ANY",
        /// The authority of a zone.
        Soa = "SOA",
        /// The record returned for an `ANY` query (RFC 8482).
        Hinfo = "HINFO",
    }
}

text_enum! {
    /// The result of a DNS lookup.
    pub enum NameOutcome {
        /// The name has records of the requested type.
        Found = "found",
        /// The name exists, but has no record of this type.
        NoData = "no-data",
        /// The name does not exist for this client.
        NoName = "no-name",
        /// The name is outside the cluster's zone, so the lookup is forwarded to other resolvers.
        Forwarded = "forwarded",
        /// The client has no address yet.
        UnknownClient = "stranger",
    }
}

/// A node's mesh details.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeMesh {
    /// Its WireGuard implementation.
    pub driver: MeshDriver,
    /// Its degraded features, with the reasons.
    #[serde(default)]
    pub degraded: Vec<String>,
    /// The public key of its WireGuard device, in base64.
    pub key: String,
    /// The endpoints at which other nodes may reach it, most likely first.
    pub endpoints: Vec<String>,
    /// The endpoints from which other nodes receive its packets, if they differ from `endpoints` because of NAT.
    #[serde(default)]
    pub heard_at: Vec<String>,
    /// The nodes that it reaches only through a relay, each with the relay's name. A relay can read the packets.
    #[serde(default)]
    pub relayed: BTreeMap<String, String>,
    /// Its own address in the mesh.
    pub address: String,
    /// The address blocks of its containers.
    pub blocks: Vec<String>,
}

/// The answer to a DNS lookup of one client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NameAnswer {
    /// The name that was looked up. For an address, it is the reverse name.
    pub name: String,
    /// The requested record type.
    pub kind: RecordType,
    /// The client: the name of a container or of the node.
    pub asker: String,
    /// The result.
    pub outcome: NameOutcome,
    /// The records, with additional ones that clients usually look up next.
    pub records: Vec<NameRecord>,
    /// The resolvers for names outside the cluster's zone. Empty if they are the host's.
    pub resolvers: Vec<String>,
}

/// A DNS record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NameRecord {
    /// The name that the record belongs to.
    pub name: String,
    /// Its type.
    pub kind: RecordType,
    /// For how many seconds it may be cached.
    pub ttl_seconds: u32,
    /// Its data, in the format of a zone file.
    pub data: String,
}
