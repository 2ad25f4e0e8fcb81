//! Creates TUN devices (the kernel's `Documentation/networking/tuntap.rst`): packets that are sent to the link are read from
//! a file, and packets that are written to the file arrive from the link. All functions work in the network namespace of
//! the calling thread.

use std::{
    ffi::{c_int, c_uint, c_ulong},
    fs::File,
    io,
    os::{fd::AsRawFd, unix::fs::OpenOptionsExt},
};

use nix::{
    errno::Errno,
    libc,
    sys::socket::{AddressFamily, SockFlag, SockType, socket},
};

/// Creates a device, which exists until the file is closed. Fails if a link of this name exists.
///
/// Each packet begins with a `struct virtio_net_hdr`, and may use the `offloads` (`TUN_F_*`). `open_flags` are for open(2).
pub fn create(name: &str, offloads: c_uint, open_flags: c_int) -> io::Result<File> {
    let file =
        File::options().read(true).write(true).custom_flags(open_flags).open("/dev/net/tun")?;
    let flags = libc::IFF_TUN | libc::IFF_NO_PI | libc::IFF_VNET_HDR | libc::IFF_TUN_EXCL;
    // The kernel's field is a `short`, so only the lower 16 bits are copied. IFF_TUN_EXCL is its sign bit.
    request(&file, libc::TUNSETIFF, name, &flags.to_ne_bytes()[..2])?;
    // SAFETY: the argument of this request is a number, not a pointer.
    Errno::result(unsafe {
        libc::ioctl(file.as_raw_fd(), libc::TUNSETOFFLOAD, c_ulong::from(offloads))
    })?;
    Ok(file)
}

/// The MTU of a link.
pub fn mtu(name: &str) -> io::Result<c_int> {
    request_by_socket(libc::SIOCGIFMTU, name, 0)
}

/// Sets the length of a link's transmit queue.
pub fn set_queue_length(name: &str, packets: c_int) -> io::Result<()> {
    request_by_socket(libc::SIOCSIFTXQLEN, name, packets).map(drop)
}

/// Any socket will do for the requests that do not need the device's file.
fn request_by_socket(number: libc::Ioctl, name: &str, value: c_int) -> io::Result<c_int> {
    let socket = socket(AddressFamily::Inet, SockType::Datagram, SockFlag::SOCK_CLOEXEC, None)?;
    request(&socket, number, name, &value.to_ne_bytes())
}

/// Sends a `struct ifreq` (netdevice(7)), which is a link's name and a value. Returns the value that it then has.
fn request(
    file: &impl AsRawFd,
    number: libc::Ioctl,
    name: &str,
    value: &[u8],
) -> io::Result<c_int> {
    if name.len() >= libc::IFNAMSIZ {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the name is too long"));
    }
    let mut request = [0_u8; size_of::<libc::ifreq>()];
    request[..name.len()].copy_from_slice(name.as_bytes());
    request[libc::IFNAMSIZ..][..value.len()].copy_from_slice(value);
    // SAFETY: all requests for which this is called read and write a `struct ifreq`, during the call only. The kernel copies
    // it, so it needs no alignment.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), number, request.as_mut_ptr()) })?;
    Ok(c_int::from_ne_bytes(std::array::from_fn(|index| request[libc::IFNAMSIZ + index])))
}
