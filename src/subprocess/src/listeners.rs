//! A subprocess's listening sockets, on the daemon's side. The daemon keeps a copy of each, so that connections queue
//! while no process runs.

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

use crate::channel::SOCKETS_MAX;

/// The sockets by their addresses.
#[derive(Debug)]
pub(crate) struct Listeners {
    sockets: BTreeMap<SocketAddr, TcpListener>,
    configure: fn(&OwnedFd) -> io::Result<()>,
}

impl Listeners {
    pub(crate) fn new(configure: fn(&OwnedFd) -> io::Result<()>) -> Self {
        Self { sockets: BTreeMap::new(), configure }
    }

    /// Adds the sockets of a running process. Their addresses are read from the kernel, as the process is not trusted.
    pub(crate) fn adopt(&mut self, sockets: Vec<OwnedFd>) {
        for listener in sockets.into_iter().map(TcpListener::from) {
            if getsockopt(&listener, sockopt::AcceptConn) == Ok(true)
                && let Ok(address) = listener.local_addr()
            {
                self.sockets.entry(address).or_insert(listener);
            }
        }
    }

    /// Closes the sockets that are not wanted, and binds the missing ones. Returns the descriptor for each address, which
    /// is open until the next call.
    pub(crate) fn reconcile(&mut self, wanted: &[SocketAddr]) -> Vec<io::Result<RawFd>> {
        let addresses: Vec<_> = wanted.iter().map(|address| self.resolve(*address)).collect();
        for (_, listener) in self.sockets.extract_if(.., |address, _| !addresses.contains(address))
        {
            // Unlike closing, this also stops the process's copy, which could be in the way of a new address with this
            // port.
            let _ = socket::shutdown(listener.as_raw_fd(), Shutdown::Both);
        }
        let mut sockets = Vec::new();
        for (index, address) in addresses.iter().enumerate() {
            if addresses[..index].contains(address) {
                sockets.push(Err(io::ErrorKind::AddrInUse.into()));
            } else {
                sockets.push(self.get_or_bind(*address));
            }
        }
        sockets
    }

    /// The address to bind: `0.0.0.0` for `[::]` on a host without IPv6.
    fn resolve(&self, address: SocketAddr) -> SocketAddr {
        let lacks_ipv6 = address.ip() == Ipv6Addr::UNSPECIFIED
            && !self.sockets.contains_key(&address)
            && matches!(new_socket(AddressFamily::Inet6), Err(nix::Error::EAFNOSUPPORT));
        if lacks_ipv6 { (Ipv4Addr::UNSPECIFIED, address.port()).into() } else { address }
    }

    fn get_or_bind(&mut self, address: SocketAddr) -> io::Result<RawFd> {
        if let Some(listener) = self.sockets.get(&address) {
            return Ok(listener.as_raw_fd());
        }
        if self.sockets.len() >= SOCKETS_MAX {
            return Err(io::Error::other(format!(
                "can't listen on more than {SOCKETS_MAX} addresses"
            )));
        }
        Ok(self.sockets.entry(address).or_insert(bind(address, self.configure)?).as_raw_fd())
    }
}

fn new_socket(family: AddressFamily) -> nix::Result<OwnedFd> {
    socket::socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)
}

fn bind(address: SocketAddr, configure: fn(&OwnedFd) -> io::Result<()>) -> io::Result<TcpListener> {
    let family = if address.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let listener = new_socket(family)?;
    if address.is_ipv6() {
        setsockopt(&listener, sockopt::Ipv6V6Only, &false)?;
    }
    setsockopt(&listener, sockopt::ReuseAddr, &true)?;
    configure(&listener)?;
    socket::bind(listener.as_raw_fd(), &SockaddrStorage::from(address))?;
    socket::listen(&listener, Backlog::MAXALLOWABLE)?;
    Ok(listener.into())
}
