//! The TCP sockets of streams. Their segments fit through every path, as the datagrams between members do.
//!
//! A link between two providers may drop larger packets without an ICMP error. A stream's handshake would then succeed,
//! and its first long message would hang.

use std::{io, net::SocketAddr};

use fizz_cluster::topology::MTU_BYTES_MIN;
use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// The size of the headers of IPv6 and TCP.
const HEADER_BYTES: u32 = 40 + 20;

/// The length of the kernel's queue of connections that are not accepted yet.
const BACKLOG: u32 = 1_024;

/// Connects to an address.
pub(super) async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    with_small_segments(address)?.connect(address).await
}

/// Listens at an address of this machine.
pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    bind(with_small_segments(address)?, address)
}

/// Listens at an address that this machine may not have yet (ip(7), `IP_FREEBIND`).
pub(crate) fn listen_freebind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = with_small_segments(address)?;
    setsockopt(&socket, sockopt::IpFreebind, &true)?;
    bind(socket, address)
}

fn bind(socket: TcpSocket, address: SocketAddr) -> io::Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// A socket announces its limit to the other end, so one end is enough to limit both directions (RFC 9293, 3.7.1).
fn with_small_segments(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    setsockopt(&socket, sockopt::TcpMaxSeg, &(MTU_BYTES_MIN - HEADER_BYTES))?;
    Ok(socket)
}
