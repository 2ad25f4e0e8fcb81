//! DNS providers, at which Fizz keeps the records of routes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{SecretValue, text_enum::text_enum};

text_enum! {
    /// The state of a DNS zone.
    pub enum DnsZoneState {
        #![non_exhaustive]
        /// It has the records that it should have, apart from conflicts.
        Current = "current",
        /// Its records are being updated.
        Updating = "updating",
        /// Its records can't be updated.
        Failing = "failing",
        /// Its provider only answers challenges for certificates.
        NoRecords = "no_records",
    }
}

text_enum! {
    /// The addresses that the records of a zone get.
    pub enum DnsTargets {
        #![non_exhaustive]
        /// The public addresses of the living nodes.
        Public = "public",
        /// The addresses at which the living nodes reach each other.
        Private = "private",
        /// Addresses that a user has given.
        Fixed = "fixed",
        /// There are no records. The provider only answers challenges for certificates.
        None = "none",
    }
}

/// What a user sets for the provider of a zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsSettings {
    /// `rfc2136`, `cloudflare`, `hetzner` or `route53`.
    pub kind: String,
    /// For `rfc2136`, the name server as `HOST[:PORT]`. For the others, a URL that replaces that of their API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The addresses that the records get.
    pub targets: DnsTargets,
    /// The addresses for the targets `fixed`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The hosts that get no records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
}

/// The provider of a zone, with its credentials: a request to add it, or a part of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetDnsProvider {
    /// Its settings.
    pub settings: DnsSettings,
    /// Its token or key.
    #[schema(value_type = String)]
    pub credentials: SecretValue,
}

/// A zone with a provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsProvider {
    /// The zone's name.
    pub zone: String,
    /// What the user has set.
    pub settings: DnsSettings,
    /// Its state.
    pub state: DnsZoneState,
    /// Its state in words.
    pub summary: String,
    /// The hosts of the routes and of the console in this zone.
    pub hosts: Vec<DnsHost>,
    /// The addresses that were last written.
    pub addresses: Vec<String>,
    /// The names of the nodes that have these addresses.
    pub nodes: Vec<String>,
    /// How long resolvers may keep a record.
    pub ttl_seconds: u64,
    /// When it was added.
    pub created_ms: u64,
}

/// A host in a zone with a provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsHost {
    /// Its name.
    pub name: String,
    /// Why Fizz does not write its records, if it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<String>,
}

/// A request to take over existing records.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdoptDnsRecords {
    /// The hosts. If there are none, all whose records can be taken over.
    #[serde(default)]
    pub hosts: Vec<String>,
}

/// The records that a deployment creates for a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedDnsRecord {
    /// The host.
    pub host: String,
    /// Its addresses.
    pub addresses: Vec<String>,
}
