//! The sockets of a server: the same addresses over UDP and TCP (RFC 7766, 5).

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{self, IpAddr, SocketAddr},
    os::fd::{AsFd, OwnedFd},
};

use nix::sys::socket::{getsockopt, sockopt::SockType};
use tokio::net::{TcpListener, UdpSocket};

use super::{
    DnsError,
    ports::{LISTEN_PORT, PORT},
};

/// Bound sockets.
#[derive(Debug)]
pub struct Sockets {
    pub(super) udp: Vec<UdpSocket>,
    pub(super) tcp: Vec<TcpListener>,
}

impl Sockets {
    /// Binds the addresses. The unspecified address is refused: a resolver that is open to the Internet is soon used for
    /// amplification attacks. For port 0 the kernel chooses one, which is the same for UDP and TCP.
    pub async fn bind(addresses: &[SocketAddr]) -> Result<Self, DnsError> {
        Self::adopt(vec![], addresses).await
    }

    /// The same, but adopts the sockets of an earlier server, so that queries that arrived meanwhile are answered.
    pub async fn adopt(
        inherited: Vec<OwnedFd>,
        addresses: &[SocketAddr],
    ) -> Result<Self, DnsError> {
        let mut udp_sockets = BTreeMap::new();
        let mut tcp_listeners = BTreeMap::new();
        for socket in inherited {
            if getsockopt(&socket, SockType) == Ok(nix::sys::socket::SockType::Datagram) {
                let socket = net::UdpSocket::from(socket);
                udp_sockets.extend(socket.local_addr().ok().map(|address| (address, socket)));
            } else {
                let socket = net::TcpListener::from(socket);
                tcp_listeners.extend(socket.local_addr().ok().map(|address| (address, socket)));
            }
        }
        if addresses.is_empty() {
            return Err(DnsError::NoAddress);
        }
        let mut sockets = Self { udp: vec![], tcp: vec![] };
        for address in addresses {
            if address.ip().to_canonical().is_unspecified() {
                return Err(DnsError::Unspecified(*address));
            }
            let bind_error =
                |protocol| move |error| DnsError::Bind { address: *address, protocol, error };
            let tcp = match tcp_listeners.remove(address) {
                Some(inherited) => TcpListener::from_std(inherited),
                None => TcpListener::bind(address).await,
            };
            let tcp = tcp.map_err(bind_error("TCP"))?;
            let bound_address = tcp.local_addr().map_err(bind_error("TCP"))?;
            let udp = match udp_sockets.remove(&bound_address) {
                Some(inherited) => UdpSocket::from_std(inherited),
                None => UdpSocket::bind(bound_address).await,
            };
            let udp = udp.map_err(bind_error("UDP"))?;
            sockets.tcp.push(tcp);
            sockets.udp.push(udp);
        }
        Ok(sockets)
    }

    /// Duplicates of the file descriptors, which keep the sockets bound after these are closed.
    pub fn duplicate(&self) -> io::Result<Vec<OwnedFd>> {
        let descriptors = self.udp.iter().map(AsFd::as_fd).chain(self.tcp.iter().map(AsFd::as_fd));
        descriptors.map(|socket| socket.try_clone_to_owned()).collect()
    }

    /// The bound addresses.
    #[must_use]
    pub fn local_addresses(&self) -> Vec<SocketAddr> {
        self.udp.iter().filter_map(|socket| socket.local_addr().ok()).collect()
    }

    /// The addresses whose port 53 reaches this server, as resolv.conf(5) and services name resolvers without a port.
    pub(super) fn addresses(&self) -> BTreeSet<IpAddr> {
        let on_dns_ports = self
            .local_addresses()
            .into_iter()
            .filter(|address| [PORT, LISTEN_PORT].contains(&address.port()));
        on_dns_ports.map(|address| address.ip().to_canonical()).collect()
    }
}
