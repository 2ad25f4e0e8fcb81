//! Renews a floating address without taking it back from an administrator.
//!
//! A renewal replaces whatever the kernel has for the address, and can't be made to depend on the mark. So it listens to
//! the kernel's notifications meanwhile, and restores a configuration that it has overwritten.

use std::{io, net::IpAddr, time::Duration};

use nix::libc::{ENOBUFS, MSG_DONTWAIT, RTMGRP_IPV4_IFADDR, RTMGRP_IPV6_IFADDR};
use rtnetlink::{
    packet_core::{NetlinkMessage, NetlinkPayload},
    packet_route::{RouteNetlinkMessage, address::AddressMessage},
    sys::{Socket, protocols::NETLINK_ROUTE},
};

use super::{set, survey};
use crate::{Namespace, NetworkError, address_marks::is_marked, changes::subscribe, links};

/// A notification about an address has less than 200 bytes.
const NOTIFICATION_BYTES_MAX: usize = 1024;

/// Gives a marked address a new lifetime. An address that the host has configured itself stays as it is.
pub async fn renew(
    host: &Namespace,
    address: IpAddr,
    link: u32,
    lifetime: Duration,
) -> Result<(), NetworkError> {
    let operation = format!("renew the address {address}");
    let refused = |error| NetworkError::Refused { operation: operation.clone(), error };
    let groups = RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR;
    let notifications = host.run(|| subscribe(NETLINK_ROUTE, groups)).map_err(refused)?;
    if survey(host, address).await?.is_hosts_own {
        return Ok(());
    }
    set(host, address, link, lifetime, true).await?;
    let Some(own) = configured_by_host(&notifications, address).map_err(refused)? else {
        return Ok(());
    };
    host.with_netlink(&operation, async |handle| {
        let mut request = handle.address().add(link, address, own.header.prefix_len).replace();
        *request.message_mut() = own;
        Ok(request.execute().await?)
    })
    .await
}

/// The configuration that the host has given an address since the subscription, unless it has removed it again.
fn configured_by_host(
    notifications: &Socket,
    address: IpAddr,
) -> io::Result<Option<AddressMessage>> {
    let is_hosts_own = |message: &AddressMessage| {
        !is_marked(message)
            && links::interface_address(message).is_some_and(|net| net.addr() == address)
    };
    let mut configured = None;
    loop {
        let mut bytes = Vec::with_capacity(NOTIFICATION_BYTES_MAX);
        match notifications.recv(&mut bytes, MSG_DONTWAIT) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(configured),
            // A burst of changes has filled the queue, which still has the earlier ones.
            Err(error) if error.raw_os_error() == Some(ENOBUFS) => continue,
            Err(error) => return Err(error),
        }
        let Ok(notification) = NetlinkMessage::deserialize(&bytes) else { continue };
        let NetlinkPayload::InnerMessage(change) = notification.payload else { continue };
        if let RouteNetlinkMessage::NewAddress(message) = &change
            && is_hosts_own(message)
        {
            configured = Some(message.clone());
        } else if let RouteNetlinkMessage::DelAddress(message) = &change
            && is_hosts_own(message)
        {
            configured = None;
        }
    }
}
