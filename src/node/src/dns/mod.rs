//! The records of routes at DNS providers: which names a zone should have, with which addresses, and which node writes
//! them. `docs/protocol/dns-records.md` has the rules.

mod addresses;
mod requests;
mod zone;

pub use addresses::addresses_of;
pub(crate) use requests::change_dns;
pub use zone::{DnsZone, RECORD_TTL, ZoneState, describe_conflict, provider_of};

pub use crate::request::dns::{DesiredRecords, DnsRequest};
