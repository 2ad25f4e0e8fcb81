//! Floating addresses in the kernel, and the frames that probe and announce them.
//!
//! Only addresses with Fizz's [mark](crate::address_marks) are renewed or removed. The kernel selects none of them as a
//! source address: no route has an IPv4 one as its source, and an IPv6 one is deprecated (RFC 6724, rule 3).

mod frames;
mod renewal;
mod socket;

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use fizz_cluster::state::HardwareAddress;
use futures_util::TryStreamExt;
use ipnet::IpNet;
use nix::{ifaddrs::getifaddrs, libc};
use rtnetlink::packet_route::{
    address::{AddressAttribute, AddressFlags, AddressMessage, CacheInfo},
    link::{LinkAttribute, LinkFlags, LinkLayerType, LinkMessage},
};

use crate::{
    Namespace, NetworkError,
    address_marks::{MARK, is_marked},
    host, links,
};
pub use renewal::renew;
pub use socket::FrameSocket;

/// The index of the loopback link in every network namespace.
pub const LOOPBACK_INDEX: u32 = 1;

/// The largest number of a host's hardware addresses that are listed.
const HARDWARE_ADDRESSES_MAX: usize = 8;

/// A working Ethernet link with an address in the subnet of a floating address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubnetLink {
    /// The link's index.
    pub index: u32,
    /// Its hardware address.
    pub hardware: HardwareAddress,
    /// The subnet.
    pub subnet: IpNet,
}

/// What a host has for a floating address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// The link to its network.
    pub link: Option<SubnetLink>,
    /// The index of the link to which Fizz has added it.
    pub added_to: Option<u32>,
    /// Whether the host has the address, but Fizz has not added it.
    pub is_hosts_own: bool,
}

/// Finds what the host has for a floating address.
pub async fn survey(host: &Namespace, address: IpAddr) -> Result<Survey, NetworkError> {
    host.with_netlink("list the host's addresses", async |handle| {
        let messages: Vec<AddressMessage> = handle.address().get().execute().try_collect().await?;
        let mut survey = Survey::default();
        for message in &messages {
            let Some(net) = links::interface_address(message) else { continue };
            let index = message.header.index;
            if is_marked(message) {
                survey.added_to = survey.added_to.or((net.addr() == address).then_some(index));
            } else if net.addr() == address {
                survey.is_hosts_own = true;
            } else if survey.link.is_none() && net.contains(&address) {
                let link = handle.link().get().match_index(index).execute().try_next().await?;
                let hardware = link.as_ref().and_then(usable_hardware);
                survey.link =
                    hardware.map(|hardware| SubnetLink { index, hardware, subnet: net.trunc() });
            }
        }
        Ok(survey)
    })
    .await
}

/// The hardware address of a link, if it is connected to an Ethernet outside the host.
fn usable_hardware(link: &LinkMessage) -> Option<HardwareAddress> {
    let flags = link.header.flags;
    let is_internal = |attribute: &LinkAttribute| matches!(attribute, LinkAttribute::IfName(name) if is_inside_host(name));
    let is_usable = link.header.link_layer_type == LinkLayerType::Ether
        && flags.contains(LinkFlags::Up | LinkFlags::LowerUp)
        && !flags.contains(LinkFlags::Noarp)
        && !link.attributes.iter().any(is_internal);
    if !is_usable {
        return None;
    }
    link.attributes.iter().find_map(|attribute| {
        let LinkAttribute::Address(bytes) = attribute else { return None };
        bytes.as_slice().try_into().ok().map(HardwareAddress)
    })
}

/// Whether a link leads to the host's own containers.
fn is_inside_host(link: &str) -> bool {
    host::is_runtime_bridge(link) || ["veth", "fizz", "fz"].iter().any(|it| link.starts_with(it))
}

/// The hardware addresses with which this host may answer, beginning with that of a link. Linux answers for an IPv4
/// address on all its links.
#[must_use]
pub fn hardware_addresses(link: &SubnetLink) -> Vec<HardwareAddress> {
    let all = getifaddrs().into_iter().flatten().filter(|it| !is_inside_host(&it.interface_name));
    let all = all.filter_map(|it| it.address?.as_link_addr()?.addr()).map(HardwareAddress);
    let others: BTreeSet<_> =
        all.filter(|it| ![link.hardware, HardwareAddress::default()].contains(it)).collect();
    [link.hardware].into_iter().chain(others).take(HARDWARE_ADDRESSES_MAX).collect()
}

/// Adds a marked address to a link. Fails if the link has the address.
pub async fn add(
    host: &Namespace,
    address: IpAddr,
    link: u32,
    lifetime: Duration,
) -> Result<(), NetworkError> {
    set(host, address, link, lifetime, false).await
}

async fn set(
    host: &Namespace,
    address: IpAddr,
    link: u32,
    lifetime: Duration,
    may_exist: bool,
) -> Result<(), NetworkError> {
    host.with_netlink(&format!("add the address {address}"), async |handle| {
        let request = handle.address().add(link, address, IpNet::from(address).prefix_len());
        let mut request = if may_exist { request.replace() } else { request };
        let mut times = CacheInfo::default();
        times.ifa_valid = u32::try_from(lifetime.as_secs()).unwrap_or(1);
        times.ifa_preferred = if address.is_ipv4() { times.ifa_valid } else { 0 };
        // The caller has probed the address, so the kernel need not.
        let flags = AddressFlags::Noprefixroute | AddressFlags::Nodad;
        let attributes = &mut request.message_mut().attributes;
        attributes.retain(|attribute| !matches!(attribute, AddressAttribute::Broadcast(_)));
        attributes.extend([
            AddressAttribute::CacheInfo(times),
            AddressAttribute::Flags(flags),
            AddressAttribute::RoutePriority(MARK),
        ]);
        Ok(request.execute().await?)
    })
    .await
}

/// Removes the marked addresses that `is_selected` selects.
pub async fn remove(
    host: &Namespace,
    is_selected: impl Fn(IpAddr) -> bool,
) -> Result<(), NetworkError> {
    host.with_netlink("remove a floating address", async |handle| {
        let messages: Vec<AddressMessage> = handle.address().get().execute().try_collect().await?;
        for message in messages.into_iter().filter(is_marked) {
            if !links::interface_address(&message).is_some_and(|net| is_selected(net.addr())) {
                continue;
            }
            match handle.address().del(message).execute().await {
                // It has just expired.
                Err(rtnetlink::Error::NetlinkError(error))
                    if error.raw_code() == -libc::EADDRNOTAVAIL => {}
                result => result?,
            }
        }
        Ok(())
    })
    .await
}
