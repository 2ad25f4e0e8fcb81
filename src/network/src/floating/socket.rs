//! A packet socket (packet(7)) for the frames about one floating address on one link.

use std::{
    io,
    net::{IpAddr, Ipv6Addr, UdpSocket},
    os::fd::{AsRawFd, OwnedFd},
};

use fizz_cluster::state::{AddressFrame, HardwareAddress};
use nix::{
    errno::Errno,
    libc,
    sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, recv, send, socket},
};
use tokio::io::{Interest, unix::AsyncFd};

use super::{SubnetLink, frames};
use crate::NetworkError;

/// The bytes of a frame that are read.
const FRAME_BYTES: usize = 96;

/// The largest number of frames that one call of [`FrameSocket::take_frames`] reads.
const FRAMES_MAX: usize = 1024;

/// Sends and receives the probes and announcements of an address.
pub struct FrameSocket {
    socket: AsyncFd<OwnedFd>,
    address: IpAddr,
    hardware: HardwareAddress,
    /// Keeps the link in the multicast group to which other machines send their IPv6 probes.
    _membership: Option<UdpSocket>,
}

impl FrameSocket {
    /// Opens a socket on a link.
    pub fn open(address: IpAddr, link: &SubnetLink) -> Result<Self, NetworkError> {
        Self::try_open(address, link).map_err(|error| {
            let operation = "open a packet socket".to_owned();
            if error.raw_os_error() != Some(libc::EAFNOSUPPORT) {
                return NetworkError::Refused { operation, error };
            }
            let error = "the systemd unit does not allow AF_PACKET; install the package of this \
                         release on the node";
            NetworkError::Unclear { operation, error: error.to_owned() }
        })
    }

    fn try_open(address: IpAddr, link: &SubnetLink) -> io::Result<Self> {
        // Without a protocol it receives nothing, so no frame gets past the filter.
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let socket = socket(AddressFamily::Packet, SockType::Raw, flags, None)?;
        attach_filter(&socket, address)?;
        let (protocol, membership) = match address {
            IpAddr::V4(_) => (frames::ETHERTYPE_ARP, None),
            IpAddr::V6(address) => {
                let membership = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
                membership.join_multicast_v6(&frames::solicited_node(address), link.index)?;
                (frames::ETHERTYPE_IPV6, Some(membership))
            }
        };
        bind(&socket, link.index, protocol)?;
        // SAFETY: an `OwnedFd` keeps its descriptor open until it is dropped, and nothing replaces it in the `AsyncFd`.
        let socket = unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }
            .map_err(io::Error::from)?;
        Ok(Self { socket, address, hardware: link.hardware, _membership: membership })
    }

    /// Sends a frame.
    pub fn send(&self, kind: AddressFrame) -> Result<(), NetworkError> {
        let frame = frames::encode(kind, self.address, self.hardware);
        let sent = send(self.socket.as_raw_fd(), &frame, MsgFlags::empty());
        sent.map(drop).map_err(|error| NetworkError::Refused {
            operation: format!("send a frame about {}", self.address),
            error: error.into(),
        })
    }

    /// Waits until frames may have arrived. The caller must then take them.
    pub async fn readable(&self) {
        match self.socket.readable().await {
            Ok(mut guard) => guard.clear_ready(),
            Err(_) => std::future::pending().await,
        }
    }

    /// The frames that have arrived, with their senders.
    #[must_use]
    pub fn take_frames(&self) -> Vec<(AddressFrame, HardwareAddress)> {
        let mut buffer = [0; FRAME_BYTES];
        let mut heard = vec![];
        for _ in 0..FRAMES_MAX {
            match recv(self.socket.as_raw_fd(), &mut buffer, MsgFlags::empty()) {
                Ok(length) => heard.extend(frames::decode(&buffer[..length], self.address)),
                Err(Errno::EAGAIN) => break,
                // The socket reports once that its link was down.
                Err(_) => {}
            }
        }
        heard
    }
}

fn bind(socket: &OwnedFd, link: u32, protocol: u16) -> io::Result<()> {
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: protocol.to_be(),
        sll_ifindex: link.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let bytes = size_of_val(&address) as libc::socklen_t;
    // SAFETY: the kernel reads `bytes` bytes at the pointer, which is the size of `address`.
    let result = unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), bytes) };
    Ok(Errno::result(result).map(drop)?)
}

/// Lets the kernel drop nearly all frames about other addresses, and those for other hosts or VLANs (socket(7),
/// `SO_ATTACH_FILTER`). It compares the last four bytes of the address.
fn attach_filter(socket: &OwnedFd, address: IpAddr) -> io::Result<()> {
    let (word, [first, second]) = match address {
        IpAddr::V4(address) => (address.to_bits(), [frames::ARP_SENDER, frames::ARP_TARGET]),
        IpAddr::V6(address) => (address.to_bits() as u32, [frames::DISCOVERY_TARGET + 12; 2]),
    };
    let step = |code: u32, k, jt, jf| libc::sock_filter { code: code as u16, jt, jf, k };
    let load = |offset| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset, 0, 0);
    let skip = |value, if_equal, otherwise| {
        step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value, if_equal, otherwise)
    };
    let keep = |bytes| step(libc::BPF_RET | libc::BPF_K, bytes, 0, 0);
    let mut steps = [
        load((libc::SKF_AD_OFF + libc::SKF_AD_PKTTYPE).cast_unsigned()),
        skip(libc::PACKET_OTHERHOST.into(), 5, 0),
        load(first as u32),
        skip(word, 2, 0),
        load(second as u32),
        skip(word, 0, 1),
        keep(FRAME_BYTES as u32),
        keep(0),
    ];
    let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    let bytes = size_of_val(&program) as libc::socklen_t;
    let pointer = (&raw const program).cast();
    let fd = socket.as_raw_fd();
    // SAFETY: the kernel copies `program` and the steps that it points to, which both outlive the call.
    let result =
        unsafe { libc::setsockopt(fd, libc::SOL_SOCKET, libc::SO_ATTACH_FILTER, pointer, bytes) };
    Ok(Errno::result(result).map(drop)?)
}
