//! Learns from the kernel's notifications (netlink(7)) whether something has changed, so that it need not be read again
//! and again. Without notifications, everything counts as changed.

use std::{io, net::IpAddr};

use nix::libc::{
    ENOBUFS, MSG_DONTWAIT, NFNLGRP_NFTABLES, RTMGRP_IPV4_IFADDR, RTMGRP_IPV4_ROUTE,
    RTMGRP_IPV6_IFADDR, RTMGRP_LINK,
};
use rtnetlink::sys::{
    Socket, SocketAddr,
    protocols::{NETLINK_NETFILTER, NETLINK_ROUTE},
};
use tokio::io::{Interest, unix::AsyncFd};

use crate::{
    Namespace, NetworkError,
    host::{self, HostLink},
};

/// The links and the own addresses of a host.
#[derive(Debug)]
pub struct Interfaces {
    /// The result of [`host::all_links`].
    pub links: Vec<HostLink>,
    /// The result of [`host::all_addresses`].
    pub addresses: Vec<IpAddr>,
}

/// The interfaces of this thread's network namespace. The kernel queues its notification before it confirms a change,
/// so they are not outdated. Only a new IPv6 address is announced later, once it is usable.
#[derive(Debug, Default)]
pub struct InterfaceCache {
    notifications: Option<Socket>,
    cached: Option<Interfaces>,
}

impl InterfaceCache {
    /// The current interfaces.
    pub async fn get(&mut self) -> Result<&Interfaces, NetworkError> {
        let has_changed = self.notifications.as_ref().is_none_or(drain);
        if self.notifications.is_none() {
            let groups = RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR;
            self.notifications = subscribe(NETLINK_ROUTE, groups).ok();
        }
        // No addresses at all may mean that they could not be read.
        let cached = self.cached.take().filter(|it| !has_changed && !it.addresses.is_empty());
        let interfaces = match cached {
            Some(cached) => cached,
            None => Interfaces {
                links: host::all_links(&Namespace::current()?).await?,
                addresses: host::all_addresses().collect(),
            },
        };
        Ok(self.cached.insert(interfaces))
    }
}

/// The changes of the links, IPv4 addresses and IPv4 routes in this thread's network namespace.
#[derive(Debug, Default)]
pub struct RouteChanges {
    notifications: Option<Socket>,
    generation: u64,
}

impl RouteChanges {
    /// A number that differs from that of the last call if something may have changed since then.
    pub fn generation(&mut self) -> u64 {
        if self.notifications.as_ref().is_none_or(drain) {
            self.generation += 1;
        }
        if self.notifications.is_none() {
            // The kernel does not announce the routes that it removes together with a link or an address.
            let groups = RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV4_ROUTE;
            self.notifications = subscribe(NETLINK_ROUTE, groups).ok();
        }
        self.generation
    }
}

/// The changes of all nftables tables in this thread's network namespace.
#[derive(Debug)]
pub struct RulesetChanges(Option<AsyncFd<Socket>>);

impl RulesetChanges {
    /// Follows the changes from now on.
    #[must_use]
    pub fn subscribe() -> Self {
        let socket = subscribe(NETLINK_NETFILTER, 1 << (NFNLGRP_NFTABLES - 1));
        Self(socket.ok().and_then(|socket| {
            // SAFETY: the socket keeps its descriptor open until it is dropped, and nothing replaces it in the `AsyncFd`.
            unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }.ok()
        }))
    }

    /// Waits until the ruleset may have changed since the last call, and then for `delay`. Cancel safe.
    pub async fn next(&self, delay: impl Future) {
        let ready = match &self.0 {
            Some(socket) => socket.readable().await.ok(),
            None => None,
        };
        delay.await;
        if let Some(mut ready) = ready {
            drain(ready.get_inner());
            ready.clear_ready();
        }
    }
}

pub(crate) fn subscribe(protocol: isize, groups: i32) -> io::Result<Socket> {
    let mut socket = Socket::new(protocol)?;
    socket.bind(&SocketAddr::new(0, groups.cast_unsigned()))?;
    Ok(socket)
}

/// Discards the queued notifications. Returns whether there may have been any.
fn drain(socket: &Socket) -> bool {
    let mut has_any = false;
    loop {
        match socket.recv(&mut [0; 1].as_mut_slice(), MSG_DONTWAIT) {
            // After an overflow of the queue, the kernel sends nothing until it is empty.
            Err(error) if error.raw_os_error() != Some(ENOBUFS) => {
                return has_any || error.kind() != io::ErrorKind::WouldBlock;
            }
            Ok(_) | Err(_) => has_any = true,
        }
    }
}
