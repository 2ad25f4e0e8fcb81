//! Captures all frames on the switch between a lab's nodes (packet(7)), and tells which protocol each one is.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::fd::{AsRawFd, OwnedFd},
    sync::atomic::{AtomicBool, Ordering},
    thread::{self, JoinHandle},
};

use nix::sys::{
    socket::{
        AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, setsockopt, socket,
        sockopt,
    },
    time::TimeVal,
};

use crate::cluster::nodes::{Nodes, in_netns};

/// The port of the members' datagrams and streams, and the port of the mesh.
const MEMBER_PORT: u16 = 7_780;
const MESH_PORT: u16 = 7_781;

/// The protocol of a frame.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FrameKind {
    /// ARP, or IPv6's neighbour discovery and multicast groups.
    NeighbourDiscovery,
    /// An encrypted datagram between members.
    Gossip,
    /// WireGuard.
    Mesh,
    /// A TCP segment of a stream between members.
    Stream,
    /// A query to the lab's resolver, or its answer.
    Dns,
    /// An ICMP error: one of these ports was not open yet (RFC 792).
    PortUnreachable,
    /// Anything else.
    Other(String),
}

/// A running capture, stopped when dropped.
pub(super) struct Capture {
    is_over: &'static AtomicBool,
    frames: Option<JoinHandle<Vec<Vec<u8>>>>,
}

impl Capture {
    /// Starts to capture the frames on a lab's switch.
    pub(super) fn start(nodes: &Nodes) -> Self {
        let socket = in_netns(&open_switch_netns(nodes), open_packet_socket);
        // Leaked, as the thread may outlive a test that panics.
        let is_over: &AtomicBool = Box::leak(Box::new(AtomicBool::new(false)));
        Self { is_over, frames: Some(thread::spawn(move || receive_until(&socket, is_over))) }
    }

    /// Stops the capture, and returns all frames.
    pub(super) fn stop(mut self) -> Vec<Vec<u8>> {
        self.is_over.store(true, Ordering::Relaxed);
        self.frames.take().unwrap().join().unwrap()
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
    }
}

/// Number of frames of each kind.
pub(super) fn count_by_kind(frames: &[Vec<u8>]) -> BTreeMap<FrameKind, usize> {
    let mut counts = BTreeMap::new();
    for frame in frames {
        *counts.entry(classify(frame)).or_default() += 1;
    }
    counts
}

/// The frames that contain a text, in upper or lower case.
pub(super) fn containing<'a>(frames: &'a [Vec<u8>], text: &str) -> Vec<&'a Vec<u8>> {
    let contains_text = |frame: &&Vec<u8>| {
        frame.windows(text.len()).any(|window| window.eq_ignore_ascii_case(text.as_bytes()))
    };
    frames.iter().filter(contains_text).collect()
}

/// The protocol of a frame, by its headers (RFC 894, 791, 8200, 768, 9293).
fn classify(frame: &[u8]) -> FrameKind {
    let other = || FrameKind::Other(format!("{:02x?}", &frame[..frame.len().min(60)]));
    let frame_kind = match frame.get(12..14) {
        Some([0x08, 0x06]) => Some(FrameKind::NeighbourDiscovery),
        Some([0x86, 0xdd]) => classify_ipv6(&frame[14..]),
        Some([0x08, 0x00]) => classify_ipv4(&frame[14..]),
        Some(_) | None => None,
    };
    frame_kind.unwrap_or_else(other)
}

/// ICMPv6 directly in the packet, or behind an extension header, as for multicast groups.
fn classify_ipv6(packet: &[u8]) -> Option<FrameKind> {
    const HOP_BY_HOP: u8 = 0;
    const ICMPV6: u8 = 58;
    let next_header = *packet.get(6)?;
    let next_header = if next_header == HOP_BY_HOP { *packet.get(40)? } else { next_header };
    (next_header == ICMPV6).then_some(FrameKind::NeighbourDiscovery)
}

fn classify_ipv4(packet: &[u8]) -> Option<FrameKind> {
    const ICMP: u8 = 1;
    const TCP: u8 = 6;
    const UDP: u8 = 17;
    let header_bytes = usize::from(packet.first()? & 0x0f) * 4;
    // Members and the mesh send no fragments: their datagrams fit.
    let fragment = u16::from_be_bytes(packet.get(6..8)?.try_into().ok()?) & 0x3fff;
    let port =
        |offset: usize| Some(u16::from_be_bytes(packet.get(offset..offset + 2)?.try_into().ok()?));
    let ports = (port(header_bytes)?, port(header_bytes + 2)?);
    match (*packet.get(9)?, ports) {
        _ if fragment != 0 => None,
        (UDP, (MEMBER_PORT, MEMBER_PORT)) => Some(FrameKind::Gossip),
        // WireGuard has four types of messages. The type is followed by three zero bytes (WireGuard's paper, section 5.4).
        (UDP, (MESH_PORT, MESH_PORT)) => match packet.get(header_bytes + 8..header_bytes + 12)? {
            [1..=4, 0, 0, 0] => Some(FrameKind::Mesh),
            _ => None,
        },
        (UDP, (53, _) | (_, 53)) => Some(FrameKind::Dns),
        (TCP, (MEMBER_PORT, _) | (_, MEMBER_PORT)) => Some(FrameKind::Stream),
        // The ICMP error quotes the packet.
        (ICMP, _) if packet.get(header_bytes..header_bytes + 2)? == [3, 3] => {
            classify_ipv4(packet.get(header_bytes + 8..)?).map(|_| FrameKind::PortUnreachable)
        }
        _ => None,
    }
}

/// The network namespace of a lab's switch.
fn open_switch_netns(nodes: &Nodes) -> File {
    let cmdline_end = format!("lab\0machine\0{}\0switch\0", nodes.name);
    let process = fs::read_dir("/proc").unwrap().flatten().find(|process| {
        let cmdline = fs::read(process.path().join("cmdline")).unwrap_or_default();
        cmdline.ends_with(cmdline_end.as_bytes())
    });
    File::open(process.unwrap().path().join("ns/net")).unwrap()
}

fn open_packet_socket() -> OwnedFd {
    let (family, socket_type) = (AddressFamily::Packet, SockType::Raw);
    let socket = socket(family, socket_type, SockFlag::SOCK_CLOEXEC, SockProtocol::EthAll).unwrap();
    setsockopt(&socket, sockopt::ReceiveTimeout, &TimeVal::new(0, 100_000)).unwrap();
    // Large, as the receiving thread may be late on a busy machine.
    setsockopt(&socket, sockopt::RcvBufForce, &(64 << 20)).unwrap();
    socket
}

fn receive_until(socket: &OwnedFd, is_over: &AtomicBool) -> Vec<Vec<u8>> {
    // A network card may merge segments, so a frame may be larger than the MTU.
    let mut buffer = vec![0; 1 << 17];
    let mut frames = vec![];
    loop {
        // After the end, the remaining frames are read without waiting.
        let has_ended = is_over.load(Ordering::Relaxed);
        let flags = if has_ended { MsgFlags::MSG_DONTWAIT } else { MsgFlags::empty() };
        match recv(socket.as_raw_fd(), &mut buffer, flags) {
            Ok(length) => frames.push(buffer[..length].to_vec()),
            Err(_) if has_ended => return frames,
            Err(_) => {}
        }
    }
}
