//! Requests about DNS zones.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use fizz_cluster::state::{DnsConflict, DnsProviderRecord, SealedSecret};
use fizz_model::{HostName, Millis};

/// A request about a DNS zone.
#[derive(Clone, Debug)]
pub enum DnsRequest {
    /// Add its provider with these credentials. A provider that is replaced passes on its owner id.
    Add(DnsProviderRecord, SealedSecret),
    /// Remove its provider. Its records stay as they are.
    Remove,
    /// Take over the existing records of these hosts.
    Adopt(BTreeSet<HostName>),
    /// This node has written these records, apart from the conflicts.
    Updated(DesiredRecords, BTreeMap<HostName, DnsConflict>),
    /// This node has failed to update the zone.
    Failed {
        /// The revision of the provider's record that it has used.
        revision: u64,
        /// Why.
        reason: String,
        /// The pause that the provider has asked for.
        retry_after: Millis,
    },
}

/// The records that a zone should have.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DesiredRecords {
    /// The revision of the provider's record.
    pub revision: u64,
    /// The hosts of the routes and of the console.
    pub hosts: BTreeSet<HostName>,
    /// The addresses of each host.
    pub addresses: BTreeSet<IpAddr>,
    /// Whether the node can be sure that no route has another host.
    pub is_complete: bool,
}
