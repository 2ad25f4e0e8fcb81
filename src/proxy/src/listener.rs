//! The HTTP proxy's listening sockets, on the daemon's side. The daemon keeps a copy of each, so that connections queue
//! while no proxy runs.

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    os::fd::{AsRawFd, OwnedFd, RawFd},
};

use nix::sys::socket::{
    self, AddressFamily, Backlog, Shutdown, SockFlag, SockType, SockaddrStorage, getsockopt,
    setsockopt, sockopt,
};

use super::{
    config::Listen,
    limits::{CLIENT_SILENCE_TIMEOUT, LISTENERS_MAX},
    tcp,
};

/// The sockets by their addresses.
#[derive(Debug, Default)]
pub(super) struct Listeners(BTreeMap<SocketAddr, TcpListener>);

/// The result of [`Listeners::reconcile`].
#[derive(Debug, Default)]
pub(super) struct Bindings {
    /// The descriptors are open until the next change of the [`Listeners`].
    pub(super) bound: Vec<(Listen, RawFd)>,
    pub(super) unbound: Vec<(Listen, io::Error)>,
}

impl Listeners {
    /// Adds the sockets of a running proxy. Their addresses are read from the kernel, as the proxy is not trusted.
    pub(super) fn adopt(&mut self, sockets: Vec<OwnedFd>) {
        for listener in sockets.into_iter().map(TcpListener::from) {
            if getsockopt(&listener, sockopt::AcceptConn) == Ok(true)
                && let Ok(address) = listener.local_addr()
            {
                self.0.entry(address).or_insert(listener);
            }
        }
    }

    /// Closes the sockets that are not wanted, and binds the missing ones.
    pub(super) fn reconcile(&mut self, wanted: &[Listen]) -> Bindings {
        let addresses: Vec<_> = wanted.iter().map(|listen| self.resolve(listen.address)).collect();
        for (_, listener) in self.0.extract_if(.., |address, _| !addresses.contains(address)) {
            // Unlike closing, this also stops the proxy's copy, which could be in the way of a new address with this
            // port.
            let _ = socket::shutdown(listener.as_raw_fd(), Shutdown::Both);
        }
        let mut bindings = Bindings::default();
        for (index, (listen, address)) in wanted.iter().zip(&addresses).enumerate() {
            let socket = if addresses[..index].contains(address) {
                Err(io::ErrorKind::AddrInUse.into())
            } else {
                self.get_or_bind(*address)
            };
            match socket {
                Ok(socket) => bindings.bound.push((*listen, socket)),
                Err(error) => bindings.unbound.push((*listen, error)),
            }
        }
        bindings
    }

    /// The address to bind: `0.0.0.0` for `[::]` on a host without IPv6.
    fn resolve(&self, address: SocketAddr) -> SocketAddr {
        let lacks_ipv6 = address.ip() == Ipv6Addr::UNSPECIFIED
            && !self.0.contains_key(&address)
            && matches!(new_socket(AddressFamily::Inet6), Err(nix::Error::EAFNOSUPPORT));
        if lacks_ipv6 { (Ipv4Addr::UNSPECIFIED, address.port()).into() } else { address }
    }

    fn get_or_bind(&mut self, address: SocketAddr) -> io::Result<RawFd> {
        if let Some(listener) = self.0.get(&address) {
            return Ok(listener.as_raw_fd());
        }
        if LISTENERS_MAX <= self.0.len() {
            return Err(io::Error::other(format!(
                "can't listen on more than {LISTENERS_MAX} addresses"
            )));
        }
        Ok(self.0.entry(address).or_insert(bind(address)?).as_raw_fd())
    }
}

fn new_socket(family: AddressFamily) -> nix::Result<OwnedFd> {
    socket::socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let listener = new_socket(family)?;
    if address.is_ipv6() {
        setsockopt(&listener, sockopt::Ipv6V6Only, &false)?;
    }
    setsockopt(&listener, sockopt::ReuseAddr, &true)?;
    tcp::configure(&listener, CLIENT_SILENCE_TIMEOUT)?;
    socket::bind(listener.as_raw_fd(), &SockaddrStorage::from(address))?;
    socket::listen(&listener, Backlog::MAXALLOWABLE)?;
    Ok(listener.into())
}
