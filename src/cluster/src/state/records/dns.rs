//! The records of DNS zones. Users write the record of a zone's provider, and the node that updates the zone writes its
//! status.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use fizz_model::{ContentHash, DnsProviderKind, HostName, NodeId, WallTime};
use serde::{Deserialize, Serialize};

use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
    lists::List,
};

/// The records of DNS zones, and the credentials of their providers.
pub const DNS_PROVIDERS: Feature =
    Feature { name: "DNS providers", encoding_version: EncodingVersion(13), first_release: "0.5" };

/// The service that hosts a zone, and what Fizz publishes there. Its credentials are a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsProviderRecord {
    /// How the zone is changed.
    pub kind: DnsProviderKind,
    /// The name server, or the URL that replaces the provider's own.
    pub server: Option<String>,
    /// The id with which this cluster marks its records in the zone.
    pub owner: String,
    /// The addresses that the records get.
    pub targets: DnsTargets,
    /// The hosts that get no records.
    pub excluded: BTreeSet<HostName>,
    /// The hosts whose existing records this revision takes over.
    pub adopted: BTreeSet<HostName>,
    /// When it was added.
    pub created: WallTime,
    /// Grows with each change.
    pub revision: u64,
}

/// The addresses that the records of a zone get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DnsTargets {
    /// The public addresses of the living nodes.
    Public,
    /// The addresses at which the living nodes reach each other.
    Private,
    /// These addresses.
    Fixed(BTreeSet<IpAddr>),
    /// The provider only answers challenges for certificates.
    NoRecords,
}

/// What was last written to a zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsStatusRecord {
    /// The node that has tried last.
    pub writer: NodeId,
    /// The revision of the provider's record that the zone has. 0 if it has none.
    pub revision: u64,
    /// The hash of the hosts for which records were written.
    pub hosts: ContentHash,
    /// The addresses in the records.
    pub addresses: BTreeSet<IpAddr>,
    /// When an address was last taken out of them.
    pub last_removal: WallTime,
    /// The hosts whose records can't be written.
    pub conflicts: BTreeMap<HostName, DnsConflict>,
    /// Set if the last attempt has failed.
    pub failure: Option<DnsFailure>,
}

/// What keeps Fizz from writing a host's records. The order of the variants is their encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DnsConflict {
    /// It has addresses without a mark.
    Unmarked,
    /// Its mark is that of another cluster.
    OtherOwner,
    /// It has a CNAME record, or one that only its provider understands.
    Alias,
    /// Other name servers answer for it.
    Delegated,
    /// The name of its mark would be longer than DNS allows.
    TooLong,
}

/// A series of failed attempts to update a zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsFailure {
    /// The revision of the provider's record that was tried.
    pub revision: u64,
    /// The number of attempts.
    pub count: u32,
    /// When the next one is due.
    pub retry_at: WallTime,
    /// Why the last one has failed.
    pub reason: String,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct DnsProviderEncoding {
    kind: String,
    server: Option<String>,
    owner: String,
    targets: TargetsEncoding,
    excluded: List<String>,
    adopted: List<String>,
    created: u64,
    revision: u64,
}

#[derive(Serialize, Deserialize)]
enum TargetsEncoding {
    Public,
    Private,
    Fixed(List<IpAddr>),
    NoRecords,
}

impl From<&DnsProviderRecord> for DnsProviderEncoding {
    fn from(record: &DnsProviderRecord) -> Self {
        let texts =
            |hosts: &BTreeSet<HostName>| List(hosts.iter().map(ToString::to_string).collect());
        Self {
            kind: record.kind.to_string(),
            server: record.server.clone(),
            owner: record.owner.clone(),
            targets: match &record.targets {
                DnsTargets::Public => TargetsEncoding::Public,
                DnsTargets::Private => TargetsEncoding::Private,
                DnsTargets::Fixed(all) => {
                    TargetsEncoding::Fixed(List(all.iter().copied().collect()))
                }
                DnsTargets::NoRecords => TargetsEncoding::NoRecords,
            },
            excluded: texts(&record.excluded),
            adopted: texts(&record.adopted),
            created: record.created.0,
            revision: record.revision,
        }
    }
}

impl DnsProviderEncoding {
    pub(in crate::state) fn into_record(self) -> Result<DnsProviderRecord, CodecError> {
        let hosts =
            |texts: List<String>| texts.0.iter().map(|it| it.parse()).collect::<Result<_, _>>();
        Ok(DnsProviderRecord {
            kind: self.kind.parse()?,
            server: self.server,
            owner: self.owner,
            targets: match self.targets {
                TargetsEncoding::Public => DnsTargets::Public,
                TargetsEncoding::Private => DnsTargets::Private,
                TargetsEncoding::Fixed(all) => DnsTargets::Fixed(all.0.into_iter().collect()),
                TargetsEncoding::NoRecords => DnsTargets::NoRecords,
            },
            excluded: hosts(self.excluded)?,
            adopted: hosts(self.adopted)?,
            created: WallTime(self.created),
            revision: self.revision,
        })
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct DnsStatusEncoding {
    writer: u128,
    revision: u64,
    hosts: u128,
    addresses: List<IpAddr>,
    last_removal: u64,
    conflicts: List<(String, DnsConflict)>,
    failure: Option<(u64, u32, u64, String)>,
}

impl From<&DnsStatusRecord> for DnsStatusEncoding {
    fn from(status: &DnsStatusRecord) -> Self {
        Self {
            writer: status.writer.0,
            revision: status.revision,
            hosts: status.hosts.0,
            addresses: List(status.addresses.iter().copied().collect()),
            last_removal: status.last_removal.0,
            conflicts: List(
                status.conflicts.iter().map(|(host, it)| (host.to_string(), *it)).collect(),
            ),
            failure: status
                .failure
                .as_ref()
                .map(|it| (it.revision, it.count, it.retry_at.0, it.reason.clone())),
        }
    }
}

impl DnsStatusEncoding {
    pub(in crate::state) fn into_record(self) -> Result<DnsStatusRecord, CodecError> {
        let conflicts = self.conflicts.0.into_iter().map(|(host, it)| Ok((host.parse()?, it)));
        Ok(DnsStatusRecord {
            writer: NodeId(self.writer),
            revision: self.revision,
            hosts: ContentHash(self.hosts),
            addresses: self.addresses.0.into_iter().collect(),
            last_removal: WallTime(self.last_removal),
            conflicts: conflicts.collect::<Result<_, CodecError>>()?,
            failure: self.failure.map(|(revision, count, retry_at, reason)| DnsFailure {
                revision,
                count,
                retry_at: WallTime(retry_at),
                reason,
            }),
        })
    }
}
