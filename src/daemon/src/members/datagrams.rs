//! The UDP socket for other members. The event loop reads it itself, so that the failure detector waits for no other
//! task.

use std::{
    future::pending,
    io,
    net::{SocketAddr, UdpSocket},
};

use fizz_cluster::gossip::{PACKET_BYTES_MAX, SEAL_BYTES};
use fizz_node::Event;
use nix::sys::socket::{setsockopt, sockopt};
use tokio::io::{Interest, unix::AsyncFd};
use tracing::debug;

/// The size of the kernel's queue, in which datagrams wait during a step of the event loop. Further ones are dropped.
const QUEUE_BYTES: usize = 2 << 20;

/// Opens the socket.
pub(super) fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    // Without `CAP_NET_ADMIN`, the size is limited to `net.core.rmem_max`.
    setsockopt(&socket, sockopt::RcvBufForce, &QUEUE_BYTES)
        .or_else(|_| setsockopt(&socket, sockopt::RcvBuf, &QUEUE_BYTES))?;
    Ok(socket)
}

/// Receives the datagrams of other members. A node without a cluster has no socket, and receives none.
pub(crate) struct Datagrams(Option<AsyncFd<UdpSocket>>);

impl Datagrams {
    /// Registers the socket with the current runtime.
    pub(crate) fn new(socket: Option<&UdpSocket>) -> io::Result<Self> {
        let Some(socket) = socket else { return Ok(Self(None)) };
        let socket = socket.try_clone()?;
        // SAFETY: the socket keeps its descriptor open until it is dropped, and nothing replaces it in the `AsyncFd`.
        let registered = unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }?;
        Ok(Self(Some(registered)))
    }

    /// Waits for the next datagram. `None` if it is unusable.
    pub(crate) async fn next(&self) -> Option<Event> {
        let Some(socket) = &self.0 else { return pending().await };
        let received = socket.async_io(Interest::READABLE, receive).await;
        received.inspect_err(|error| debug!(%error, "can't receive a datagram")).ok()?
    }

    /// The next datagram, if one has arrived. This does not depend on when Tokio has last polled the socket.
    pub(crate) fn try_next(&self) -> Option<Event> {
        receive(self.0.as_ref()?.get_ref()).ok()?
    }
}

/// Takes a datagram from the kernel's queue. `None` if it is longer than any that a member sends.
fn receive(socket: &UdpSocket) -> io::Result<Option<Event>> {
    let mut buffer = [0; PACKET_BYTES_MAX + SEAL_BYTES + 1];
    let (bytes, mut from) = socket.recv_from(&mut buffer)?;
    // A socket for both IP versions reports an IPv4 source as a mapped IPv6 address.
    from.set_ip(from.ip().to_canonical());
    Ok((bytes < buffer.len()).then(|| Event::Datagram(from, buffer[..bytes].to_vec())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn datagrams_wait_in_order_and_those_that_are_too_long_are_dropped() {
        let socket = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let sender = UdpSocket::bind("127.0.0.1:0").unwrap();
        sender.connect(socket.local_addr().unwrap()).unwrap();
        let datagrams = Datagrams::new(Some(&socket)).unwrap();
        assert!(datagrams.try_next().is_none());
        let longest = PACKET_BYTES_MAX + SEAL_BYTES;
        for bytes in [1, longest + 1, longest] {
            sender.send(&vec![7; bytes]).unwrap();
        }
        let mut lengths = vec![];
        for _ in 0..3 {
            if let Some(Event::Datagram(_, datagram)) = datagrams.next().await {
                lengths.push(datagram.len());
            }
        }
        assert_eq!(lengths, [1, longest]);
    }
}
