//! Record sets and their changes, in one spelling for all providers.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
};

use crate::{DnsError, DnsErrorKind};

/// The most records that a listing may have.
const RECORDS_MAX: usize = 20_000;

/// The types of record that Fizz writes, or that decide whether it can write a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKind {
    /// An IPv4 address.
    A,
    /// An IPv6 address.
    Aaaa,
    /// An alias for another name.
    Cname,
    /// A name server.
    Ns,
    /// Text.
    Txt,
}

impl RecordKind {
    const ALL: [Self; 5] = [Self::A, Self::Aaaa, Self::Cname, Self::Ns, Self::Txt];

    /// `None` for all other types of record.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text)
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::A => "A",
            Self::Aaaa => "AAAA",
            Self::Cname => "CNAME",
            Self::Ns => "NS",
            Self::Txt => "TXT",
        }
    }
}

impl fmt::Display for RecordKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// All records with one name and type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordSet {
    /// The full name in lower case, without a final dot. A wildcard is `*.example.com`.
    pub name: String,
    /// The type of the records.
    pub kind: RecordKind,
    /// The lowest TTL among the records. Cloudflare reports 1 for proxied records.
    pub ttl_secs: u32,
    /// Addresses as [`IpAddr`] prints them, names like `name`, or plain text with its strings joined.
    pub values: BTreeSet<String>,
    /// Whether the provider has more here than a set can express, such as an alias or a routing policy of Route 53.
    /// Such a set cannot be changed.
    pub is_special: bool,
}

/// A change of one record set. An existing set is given as [`Zone::list`](crate::Zone::list) returned it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a set that does not exist.
    Create(RecordSet),
    /// Changes the values or the TTL of a set. The name has values at all times.
    Replace {
        /// The set as it is.
        old: RecordSet,
        /// The set as it should be, with the same name and type.
        new: RecordSet,
    },
    /// Removes a set.
    Delete(RecordSet),
}

/// The net effect of some changes on one set. `None` means that the set does not exist.
pub(crate) struct Edit<'a> {
    pub(crate) name: &'a str,
    pub(crate) kind: RecordKind,
    pub(crate) old: Option<&'a RecordSet>,
    pub(crate) new: Option<&'a RecordSet>,
}

impl Edit<'_> {
    /// Compares `old` with a fresh listing, for providers without conditional changes.
    pub(crate) fn check(&self, listing: &Listing) -> Result<(), DnsError> {
        let current = listing.sets.get(&(self.name.to_owned(), self.kind));
        if current.map(|set| &set.values) == self.old.map(|set| &set.values) {
            return Ok(());
        }
        let message = format!("the {} records of {} have changed meanwhile", self.kind, self.name);
        Err(DnsError::new(DnsErrorKind::Conflict, message))
    }
}

/// Collects a provider's records into sets.
#[derive(Default)]
pub(crate) struct Listing {
    sets: BTreeMap<(String, RecordKind), RecordSet>,
    record_count: usize,
}

impl Listing {
    /// Adds records, and returns their set. Text must be unquoted already.
    pub(crate) fn add(
        &mut self,
        name: &str,
        kind: RecordKind,
        ttl_secs: u32,
        values: Vec<String>,
    ) -> Result<&mut RecordSet, DnsError> {
        self.record_count += values.len().max(1);
        if self.record_count > RECORDS_MAX {
            return Err(too_large());
        }
        let name = canonical_name(name);
        let set = self.sets.entry((name.clone(), kind)).or_insert_with(|| RecordSet {
            name,
            kind,
            ttl_secs,
            values: BTreeSet::new(),
            is_special: false,
        });
        set.ttl_secs = set.ttl_secs.min(ttl_secs);
        set.values.extend(values.into_iter().map(|value| canonical_value(kind, value)));
        Ok(set)
    }

    /// The sets, by name and type.
    pub(crate) fn into_sets(self) -> Vec<RecordSet> {
        self.sets.into_values().collect()
    }
}

pub(crate) fn too_large() -> DnsError {
    DnsError::other(format!(
        "the zone has more than {RECORDS_MAX} records; delegate a smaller zone to Fizz"
    ))
}

pub(crate) fn canonical_name(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

pub(crate) fn canonical_value(kind: RecordKind, value: String) -> String {
    match kind {
        RecordKind::A | RecordKind::Aaaa => {
            value.parse().map_or(value, |address: IpAddr| address.to_string())
        }
        RecordKind::Cname | RecordKind::Ns => canonical_name(&value),
        RecordKind::Txt => value,
    }
}
