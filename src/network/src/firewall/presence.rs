//! Checks whether this node's nftables table, `fizz`, still exists, and whether any table has changed: loading another
//! ruleset (`flush ruleset`) removes it, and another firewall that starts may drop the packets between nodes.
//!
//! The kernel is asked directly over netlink (`include/uapi/linux/netfilter/nf_tables.h`). That is cheap enough to be
//! done often.

use std::io;

use nix::libc::{ENOENT, MSG_DONTWAIT};
use rtnetlink::{
    packet_core::{NLM_F_REQUEST, NLMSG_ERROR},
    sys::{Socket, SocketAddr, protocols::NETLINK_NETFILTER},
};

/// `NFT_MSG_GETTABLE` and `NFT_MSG_GETGEN`, of the subsystem `NFNL_SUBSYS_NFTABLES`.
const GET_TABLE: u16 = 10 << 8 | 1;
const GET_GENERATION: u16 = 10 << 8 | 16;

/// `NFPROTO_INET`: the address family `inet`.
const FAMILY_INET: u8 = 1;

/// The attribute `NFTA_TABLE_NAME`, and its value: the table's name with the terminating zero.
const ATTRIBUTE_TABLE_NAME: u16 = 1;
const TABLE_NAME: &[u8; 5] = b"fizz\0";

/// The length of that attribute with its header.
const ATTRIBUTE_BYTES: u16 = 9;

/// The offsets of the type in a response, and of the error number in an error response (netlink(7), `nlmsghdr` and
/// `nlmsgerr`).
const TYPE_OFFSET: usize = 4;
const ERROR_OFFSET: usize = 16;

/// The offset of the generation's number, in network byte order: after the headers of the message, of the subsystem and of
/// the first attribute, `NFTA_GEN_ID`.
const GENERATION_OFFSET: usize = 24;

/// The size of the buffer for a response, larger than any that is read.
const RESPONSE_BYTES_MAX: usize = 4096;

/// Whether this node's table exists.
pub fn table_exists() -> io::Result<bool> {
    let attribute = [
        &ATTRIBUTE_BYTES.to_ne_bytes()[..],
        &ATTRIBUTE_TABLE_NAME.to_ne_bytes(),
        TABLE_NAME,
        &[0; 3],
    ]
    .concat();
    match send_request(&connect()?, GET_TABLE, FAMILY_INET, &attribute) {
        Ok(_) => Ok(true),
        Err(error) if error.raw_os_error() == Some(ENOENT) => Ok(false),
        Err(error) => Err(error),
    }
}

/// The generation of the ruleset, which changes with each change to any table of nftables.
pub fn generation() -> io::Result<u32> {
    generation_at(&connect()?)
}

pub(super) fn generation_at(socket: &Socket) -> io::Result<u32> {
    let response = send_request(socket, GET_GENERATION, 0, &[])?;
    let number = response.get(GENERATION_OFFSET..).and_then(|bytes| bytes.first_chunk().copied());
    number.map(u32::from_be_bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Opens a socket to netfilter in this thread's network namespace.
pub(super) fn connect() -> io::Result<Socket> {
    let mut socket = Socket::new(NETLINK_NETFILTER)?;
    socket.bind_auto()?;
    socket.connect(&SocketAddr::new(0, 0))?;
    Ok(socket)
}

/// Sends a request to the subsystem nftables, and returns the kernel's response.
fn send_request(
    socket: &Socket,
    message_type: u16,
    family: u8,
    attributes: &[u8],
) -> io::Result<Vec<u8>> {
    // The header of the message and that of the subsystem have 20 bytes together.
    let length = 20 + attributes.len() as u32;
    let header =
        [&length.to_ne_bytes()[..], &message_type.to_ne_bytes(), &NLM_F_REQUEST.to_ne_bytes()];
    let request = [&header.concat()[..], &[0; 8], &[family, 0, 0, 0], attributes].concat();
    socket.send(&request, 0)?;
    let mut response = Vec::with_capacity(RESPONSE_BYTES_MAX);
    // The kernel has responded when `send` returns.
    socket.recv(&mut response, MSG_DONTWAIT)?;
    error_of(&response).map_or(Ok(response), Err)
}

/// The error that a response reports. An acknowledgement is the report of error 0.
pub(super) fn error_of(response: &[u8]) -> Option<io::Error> {
    let message_type = u16::from_ne_bytes(*response.get(TYPE_OFFSET..)?.first_chunk()?);
    let number = i32::from_ne_bytes(*response.get(ERROR_OFFSET..)?.first_chunk()?);
    (message_type == NLMSG_ERROR && number != 0).then(|| io::Error::from_raw_os_error(-number))
}
