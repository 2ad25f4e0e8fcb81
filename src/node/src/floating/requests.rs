//! Requests that add, move and remove floating addresses, and that publish claims.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use fizz_cluster::state::{
    Change, ClaimKey, ClaimRecord, ClusterState, EncodingVersion, Feature, FloatingRecord,
};
use fizz_model::WallTime;

use crate::{RecordCheck, RecordRequest, Refusal};

/// The records of floating addresses and their claims.
pub const FLOATING_ADDRESSES: Feature = Feature {
    name: "floating addresses",
    encoding_version: EncodingVersion(12),
    first_release: "0.5",
};

const ADDRESSES_MAX: usize = 16;

impl RecordRequest {
    /// Adds a floating address.
    #[must_use]
    pub fn add_floating(address: IpAddr, record: FloatingRecord) -> Self {
        let change = Change::Floating(address, Some(Arc::new(record)));
        Self { change, feature: FLOATING_ADDRESSES, check: RecordCheck::NewAddress }
    }

    /// Changes a floating address that exists. `None` removes it.
    #[must_use]
    pub fn change_floating(address: IpAddr, record: Option<FloatingRecord>) -> Self {
        let change = Change::Floating(address, record.map(Arc::new));
        Self { change, feature: FLOATING_ADDRESSES, check: RecordCheck::ExistingAddress }
    }

    /// Publishes a claim. `None` removes it.
    #[must_use]
    pub fn claim(key: ClaimKey, claim: Option<ClaimRecord>) -> Self {
        let change = Change::Claim(key, claim.map(Arc::new));
        Self { change, feature: FLOATING_ADDRESSES, check: RecordCheck::None }
    }
}

pub(crate) fn check_addition(
    state: &ClusterState,
    change: &Change,
    _: WallTime,
) -> Result<(), Refusal> {
    let Change::Floating(address, Some(record)) = change else { return Ok(()) };
    check_new_address(state, *address, record)
}

pub(crate) fn check_existence(
    state: &ClusterState,
    change: &Change,
    _: WallTime,
) -> Result<(), Refusal> {
    let Change::Floating(address, _) = change else { return Ok(()) };
    match state.floating_addresses().get(address) {
        Some(_) => Ok(()),
        None => Err(Refusal::NotFound { what: "floating address", name: address.to_string() }),
    }
}

/// Checks everything about a new floating address that follows from the state.
pub fn check_new_address(
    state: &ClusterState,
    address: IpAddr,
    record: &FloatingRecord,
) -> Result<(), Refusal> {
    let conflict = |why: String| Err(Refusal::Conflict(why));
    state.supports(FLOATING_ADDRESSES).map_err(|error| Refusal::Conflict(error.to_string()))?;
    if let Some(kind) = special_kind(address) {
        return conflict(format!("{address} is {kind}, which can't be a floating address"));
    }
    if state.floating_addresses().get(&address).is_some() {
        return conflict(format!("{address} is already a floating address"));
    }
    if state.floating_addresses().iter().count() >= ADDRESSES_MAX {
        return conflict(format!("a cluster can have at most {ADDRESSES_MAX} floating addresses"));
    }
    for (_, node) in state.members() {
        let endpoints = node.mesh.iter().flat_map(|mesh| &mesh.endpoints);
        if node.address.iter().chain(endpoints).map(SocketAddr::ip).any(|own| own == address) {
            return conflict(format!("{address} is an address of node {}", node.name));
        }
    }
    let unknown =
        record.nodes.iter().find(|name| !state.members().any(|(_, node)| node.name == **name));
    if let Some(name) = unknown {
        return Err(Refusal::NotFound { what: "node", name: name.to_string() });
    }
    match &record.on_move {
        Some(job) if state.services().get(job).is_none() => {
            Err(Refusal::NotFound { what: "job", name: job.to_string() })
        }
        Some(_) | None => Ok(()),
    }
}

/// What an address is, if it is not the ordinary address of one machine.
fn special_kind(address: IpAddr) -> Option<&'static str> {
    match address {
        _ if address.is_loopback() => Some("a loopback address"),
        _ if address.is_multicast() => Some("a multicast address"),
        _ if address.is_unspecified() => Some("the unspecified address"),
        _ if address.to_canonical() != address => Some("an IPv4-mapped address"),
        IpAddr::V4(v4) if v4.is_broadcast() => Some("the broadcast address"),
        IpAddr::V4(v4) if v4.is_link_local() => Some("a link-local address"),
        IpAddr::V6(v6) if v6.is_unicast_link_local() => Some("a link-local address"),
        IpAddr::V4(_) | IpAddr::V6(_) => None,
    }
}
