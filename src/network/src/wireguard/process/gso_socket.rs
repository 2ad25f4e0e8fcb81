//! The UDP socket of the userspace WireGuard device: that of the `gotatun` crate, with segmentation offload (UDP GSO).
//! Several datagrams of equal length to one peer are passed to the kernel in one buffer, which the kernel or the
//! network card splits (`UDP_SEGMENT`, udp(7)).

use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    os::fd::AsRawFd,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use gotatun::{
    packet::Packet,
    udp::{
        UdpSend, UdpTransportFactory, UdpTransportFactoryParams,
        socket::{UdpSocket, UdpSocketFactory},
    },
};
use nix::{
    libc,
    sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg},
};
use tokio::{io::Interest, time::sleep};

/// The size of the socket's buffer in each direction, if the kernel allows it.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// The most datagrams in one buffer: the kernel's `UDP_MAX_SEGMENTS` was 64, and some versions count the headers, too.
const SEGMENTS_MAX: usize = 60;

/// The most bytes in one buffer, which must fit into one packet beside its headers.
const PAYLOAD_BYTES_MAX: usize = 65_000;

/// The tasks of a replaced device close its socket a moment after it has stopped.
const BIND_RETRIES: u32 = 100;
const BIND_RETRY_DELAY: Duration = Duration::from_millis(5);

/// Binds sockets with segmentation offload.
pub(super) struct GsoSocketFactory;

/// Sends datagrams. All clones share one socket.
#[derive(Clone)]
pub(super) struct Sender {
    socket: UdpSocket,
    /// Whether the kernel supports segmentation for this socket. It does not if the network card computes no checksums.
    supports_gso: Arc<AtomicBool>,
}

impl UdpTransportFactory for GsoSocketFactory {
    type Send = Sender;
    type Recv = UdpSocket;

    async fn bind(
        &mut self,
        params: &UdpTransportFactoryParams,
    ) -> io::Result<(Sender, UdpSocket)> {
        let mut factory = UdpSocketFactory {
            recv_buffer_size: Some(SOCKET_BUFFER_BYTES),
            send_buffer_size: Some(SOCKET_BUFFER_BYTES),
        };
        let mut bound = factory.bind(params).await;
        for _ in 0..BIND_RETRIES {
            if !bound.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse) {
                break;
            }
            sleep(BIND_RETRY_DELAY).await;
            bound = factory.bind(params).await;
        }
        let (socket, receiver) = bound?;
        Ok((Sender { socket, supports_gso: Arc::new(AtomicBool::new(true)) }, receiver))
    }
}

impl UdpSend for Sender {
    type SendManyBuf = <UdpSocket as UdpSend>::SendManyBuf;

    async fn send_to(&self, packet: Packet, to: SocketAddr) -> io::Result<()> {
        self.socket.send_to(packet, to).await
    }

    fn max_number_of_packets_to_send(&self) -> usize {
        self.socket.max_number_of_packets_to_send()
    }

    async fn send_many_to(
        &self,
        buffer: &mut Self::SendManyBuf,
        datagrams: &mut Vec<(Packet, SocketAddr)>,
    ) -> io::Result<()> {
        if !self.supports_gso.load(Ordering::Relaxed) {
            return self.socket.send_many_to(buffer, datagrams).await;
        }
        let mut remaining = std::mem::take(datagrams).into_iter();
        // `datagrams` collects those that are sent one by one. They are sent before the next ones that fit into one buffer, to
        // keep the order.
        while let count @ 1.. = count_segments(remaining.as_slice()) {
            if count > 1 {
                self.send_each(buffer, datagrams).await;
                if self.send_segmented(&remaining.as_slice()[..count]).await {
                    remaining.by_ref().take(count).for_each(drop);
                    continue;
                }
            }
            datagrams.extend(remaining.by_ref().take(count));
        }
        self.send_each(buffer, datagrams).await;
        Ok(())
    }

    fn local_addr(&self) -> io::Result<Option<SocketAddr>> {
        UdpSend::local_addr(&self.socket)
    }

    fn set_fwmark(&self, mark: u32) -> io::Result<()> {
        self.socket.set_fwmark(mark)
    }
}

impl Sender {
    /// Sends the datagrams one by one. Those that cannot be sent are lost, as any datagram may be.
    async fn send_each(
        &self,
        buffer: &mut <UdpSocket as UdpSend>::SendManyBuf,
        datagrams: &mut Vec<(Packet, SocketAddr)>,
    ) {
        if !datagrams.is_empty() {
            let _ = self.socket.send_many_to(buffer, datagrams).await;
            datagrams.clear();
        }
    }

    /// Sends datagrams as segments of one buffer (UDP GSO). Returns false if the kernel cannot segment them, so that they must
    /// be sent one by one.
    async fn send_segmented(&self, datagrams: &[(Packet, SocketAddr)]) -> bool {
        let [(first, to), _, ..] = datagrams else { return false };
        let buffers: Vec<IoSlice<'_>> =
            datagrams.iter().map(|(packet, _)| IoSlice::new(packet)).collect();
        let length = first.len() as u16;
        let to = SockaddrStorage::from(*to);
        let socket = self.socket.socket();
        let sent = socket.async_io(Interest::WRITABLE, || {
            let control_message = [ControlMessage::UdpGsoSegments(&length)];
            Ok(sendmsg(
                socket.as_raw_fd(),
                &buffers,
                &control_message,
                MsgFlags::MSG_DONTWAIT,
                Some(&to),
            )?)
        });
        match sent.await.err().and_then(|error| error.raw_os_error()) {
            Some(libc::EIO) => {
                self.supports_gso.store(false, Ordering::Relaxed);
                false
            }
            // Each datagram is larger than the path's MTU.
            Some(libc::EINVAL | libc::EMSGSIZE) => false,
            // Sent, or lost as datagrams are.
            Some(_) | None => true,
        }
    }
}

/// The number of datagrams, from the first on, that can be sent in one buffer: those to the same peer that are as long as the
/// first, and then one that is shorter.
fn count_segments(datagrams: &[(Packet, SocketAddr)]) -> usize {
    let Some((first, to)) = datagrams.first() else { return 0 };
    let segments_max = (PAYLOAD_BYTES_MAX / first.len().max(1)).clamp(1, SEGMENTS_MAX);
    let to_same_peer = datagrams.iter().take(segments_max).take_while(|(_, address)| address == to);
    let lengths: Vec<usize> = to_same_peer.map(|(packet, _)| packet.len()).collect();
    let equal_length = lengths.iter().take_while(|length| **length == first.len()).count();
    equal_length
        + usize::from(lengths.get(equal_length).is_some_and(|length| *length < first.len()))
}
