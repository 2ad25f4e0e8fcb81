//! A TUN device (the kernel's `Documentation/networking/tuntap.rst`): packets that are sent to the link are read from a file,
//! and packets that are written to the file arrive from the link. The link is removed when the file is closed.
//!
//! TCP streams are passed in [large packets](offload), which the `tun` crate does not support; and its licence is a different
//! one.

use std::{
    fs::{File, OpenOptions},
    io::{self, IoSlice, Read, Write},
    os::{
        fd::{AsRawFd, RawFd},
        unix::fs::OpenOptionsExt,
    },
    path::Path,
    sync::Arc,
};

use gotatun::{
    packet::{Ip, Packet, PacketBufPool},
    tun::{IpRecv, IpSend, MtuWatcher},
};
use nix::{
    libc,
    sys::socket::{AddressFamily, SockFlag, SockType, socket},
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::{mpsc, watch},
    task::JoinSet,
};

use super::offload::{self, OFFLOADS, READ_BYTES_MAX};

/// The file by which TUN devices are created.
const CLONE_DEVICE: &str = "/dev/net/tun";

/// The most packets that are read or written together. The last one that is read may be split into several more.
const BATCH_PACKETS_MAX: usize = 128;

/// The length of the link's transmit queue in packets. Each may have 64 kB, so on a slow path a longer queue would delay
/// packets by seconds.
const QUEUE_PACKETS_MAX: i32 = 64;

/// A TUN device.
pub(super) struct Tun {
    name: Arc<str>,
    file: Arc<AsyncFd<File>>,
    mtu: watch::Sender<u16>,
}

/// Reads the packets that are sent to the link.
pub(super) struct Reader {
    file: Arc<AsyncFd<File>>,
    mtu: watch::Receiver<u16>,
    buffer: Box<[u8]>,
}

/// Writes the packets that arrive from the link. The task writes all queued packets together, so the batches grow with the
/// load.
pub(super) struct Writer {
    queue: mpsc::Sender<Packet>,
    _task: JoinSet<()>,
}

impl Tun {
    /// Creates a device in this thread's network namespace. Fails if a link of this name exists.
    pub(super) fn new(name: &str) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).custom_flags(libc::O_NONBLOCK | libc::O_CLOEXEC);
        let file = options.open(Path::new(CLONE_DEVICE))?;
        let flags = libc::IFF_TUN | libc::IFF_NO_PI | libc::IFF_VNET_HDR | libc::IFF_TUN_EXCL;
        let mut request = LinkRequest::new(name)?;
        // The kernel's field is a `short`, so only the lower 16 bits are copied. IFF_TUN_EXCL is its sign bit.
        request.value[..2].copy_from_slice(&flags.to_ne_bytes()[..2]);
        request.send(file.as_raw_fd(), libc::TUNSETIFF)?;
        // SAFETY: the argument of this request is a number, not a pointer.
        let result = unsafe {
            libc::ioctl(file.as_raw_fd(), libc::TUNSETOFFLOAD, libc::c_ulong::from(OFFLOADS))
        };
        if result < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: a `File` has one descriptor, which is open until it is dropped, and nothing replaces the `File` in
        // the `AsyncFd`.
        let file = unsafe { AsyncFd::register(file) }.map_err(io::Error::from)?;
        let tun = Self { name: name.into(), file: Arc::new(file), mtu: watch::Sender::new(0) };
        tun.update_mtu()?;
        let mut request = LinkRequest::new(name)?;
        request.value[..4].copy_from_slice(&QUEUE_PACKETS_MAX.to_ne_bytes());
        request.send_by_socket(libc::SIOCSIFTXQLEN)?;
        Ok(tun)
    }

    /// Reads the MTU. Fails when the link is gone.
    pub(super) fn update_mtu(&self) -> io::Result<()> {
        let mut request = LinkRequest::new(&self.name)?;
        request.send_by_socket(libc::SIOCGIFMTU)?;
        let [a, b, c, d, ..] = request.value;
        let mtu = u16::try_from(i32::from_ne_bytes([a, b, c, d])).unwrap_or(u16::MAX);
        self.mtu.send_if_modified(|current| std::mem::replace(current, mtu) != mtu);
        Ok(())
    }

    /// Starts the task of the writer, and returns the writer and the reader of the device.
    pub(super) fn start(&self) -> (Writer, Reader) {
        let (queue, receiver) = mpsc::channel(BATCH_PACKETS_MAX);
        let mut task = JoinSet::new();
        task.spawn(write_all(self.file.clone(), receiver));
        let buffer = vec![0; READ_BYTES_MAX].into();
        (
            Writer { queue, _task: task },
            Reader { file: self.file.clone(), mtu: self.mtu.subscribe(), buffer },
        )
    }
}

/// A request about a link: `struct ifreq` (netdevice(7)).
#[repr(C)]
struct LinkRequest {
    name: [u8; libc::IFNAMSIZ],
    value: [u8; 24],
}

impl LinkRequest {
    fn new(link: &str) -> io::Result<Self> {
        let mut name = [0; libc::IFNAMSIZ];
        if name.len() <= link.len() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the name is too long"));
        }
        name[..link.len()].copy_from_slice(link.as_bytes());
        Ok(Self { name, value: [0; 24] })
    }

    /// Sends the request by any socket, which is possible for all requests that do not need the device's file.
    fn send_by_socket(&mut self, number: libc::Ioctl) -> io::Result<()> {
        let any_socket =
            socket(AddressFamily::Inet, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
        self.send(any_socket.as_raw_fd(), number)
    }

    fn send(&mut self, file: RawFd, number: libc::Ioctl) -> io::Result<()> {
        // SAFETY: all requests for which this is called read and write a `struct ifreq`, which has the size of `Self`, during
        // the call only. The kernel copies it, so it needs no alignment.
        let result = unsafe { libc::ioctl(file, number, std::ptr::from_mut(self)) };
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}

/// Whether an error means that the link was removed.
fn is_link_removed(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EBADFD | libc::EBADF | libc::ENODEV))
}

impl IpSend for Writer {
    async fn send(&mut self, packet: Packet<Ip>) -> io::Result<()> {
        let sent = self.queue.send(packet.into_bytes()).await;
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// Writes the queued packets until the link is removed or the sender is dropped.
async fn write_all(file: Arc<AsyncFd<File>>, mut receiver: mpsc::Receiver<Packet>) {
    let mut batch = Vec::with_capacity(BATCH_PACKETS_MAX);
    while receiver.recv_many(&mut batch, BATCH_PACKETS_MAX).await != 0 {
        for joined in offload::join(batch.drain(..)) {
            match write(&file, &joined.buffers()).await {
                Err(error) if is_link_removed(&error) => return,
                // If the link is down or the kernel refuses the packets, only these are lost.
                Ok(()) | Err(_) => {}
            }
        }
    }
}

async fn write(file: &AsyncFd<File>, buffers: &[IoSlice<'_>]) -> io::Result<()> {
    loop {
        let mut ready = file.ready(Interest::WRITABLE | Interest::ERROR).await?;
        if let Ok(written) = ready.try_io(|file| file.get_ref().write_vectored(buffers)) {
            return written.map(|_| ());
        }
    }
}

impl IpRecv for Reader {
    async fn recv<'a>(
        &'a mut self,
        pool: &mut PacketBufPool,
    ) -> io::Result<impl Iterator<Item = Packet<Ip>> + 'a> {
        let mut packets = Vec::with_capacity(BATCH_PACKETS_MAX);
        while packets.is_empty() {
            let mut ready = self.file.ready(Interest::READABLE | Interest::ERROR).await?;
            while packets.len() < BATCH_PACKETS_MAX {
                match ready.try_io(|file| file.get_ref().read(&mut self.buffer)) {
                    Ok(Ok(length)) => {
                        offload::split(&mut self.buffer[..length], pool, &mut packets)
                    }
                    Ok(Err(error)) if is_link_removed(&error) && packets.is_empty() => {
                        return Err(error);
                    }
                    // There is no packet, or one that the kernel cannot describe in the header, which is lost.
                    Ok(Err(_)) | Err(_) => break,
                }
            }
        }
        // Only IP packets can be sent to a peer.
        Ok(packets.into_iter().filter_map(|packet| packet.try_into_ip().ok()))
    }

    fn mtu(&self) -> MtuWatcher {
        self.mtu.clone().into()
    }
}
