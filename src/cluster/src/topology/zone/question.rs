//! Questions to the cluster's DNS zone, and its answers.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

use super::name::DnsName;

/// The TTL of addresses. Clients may connect to a failed replica for this long.
pub const TTL_SECONDS: u32 = 2;

/// The TTL of negative answers. Clients may miss a new replica for this long.
pub const NEGATIVE_TTL_SECONDS: u32 = 1;

/// The maximum number of addresses in an answer. More would not fit into a datagram (28 bytes for each IPv6 address, in
/// 1232), and clients do not try so many; the next query gets others.
pub const ADDRESSES_MAX: usize = 32;

/// A question.
#[derive(Clone, Debug)]
pub struct Question {
    /// The name.
    pub name: DnsName,
    /// The record type.
    pub kind: RecordKind,
}

/// A record type that the zone distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// IPv4 addresses.
    A,
    /// IPv6 addresses (RFC 3596).
    Aaaa,
    /// The ports of a service (RFC 2782).
    Srv,
    /// The name of an address.
    Ptr,
    /// The start of authority.
    Soa,
    /// Records of all types. The answer is a minimal one (RFC 8482, 4.2).
    Any,
    /// Any other type.
    Other,
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Records of the name, and records of other names that the client will need next.
    Found {
        /// The records of the name.
        records: Vec<Data>,
        /// Additional records, each with its name.
        additional: Vec<(Arc<str>, Data)>,
    },
    /// The name exists, but has no record of this type.
    NoData(SoaZone),
    /// The name does not exist, or the client may not resolve it.
    NxDomain(SoaZone),
    /// The question is forwarded to upstream resolvers.
    Forward(Resolvers),
    /// The client is not known, or not known yet. It should retry.
    UnknownClient,
}

/// The upstream resolvers for names outside of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolvers {
    /// The host's resolvers.
    Host,
    /// The resolvers that the client's service configures.
    Service(Arc<[IpAddr]>),
}

/// The zone whose SOA record a negative answer has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SoaZone {
    /// The domain of the cluster, `fizz.internal`.
    Domain,
    /// The reverse names of IPv4, `in-addr.arpa`.
    Reverse4,
    /// The reverse names of IPv6, `ip6.arpa`.
    Reverse6,
    /// The root zone, for short names.
    Root,
}

/// The data of a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Data {
    /// An IPv4 address.
    A(Ipv4Addr),
    /// An IPv6 address.
    Aaaa(Ipv6Addr),
    /// A port of a service.
    Srv {
        /// Clients prefer the lowest. It is zero for replicas on the client's node if those are configured to come
        /// first.
        priority: u16,
        /// The port.
        port: u16,
        /// The name of the replica.
        target: Arc<str>,
    },
    /// The name of an address.
    Ptr(Arc<str>),
    /// The start of authority: the zone's own record.
    Soa,
    /// The minimal answer to a question for all types (RFC 8482, 4.2).
    Minimal,
}
