//! Tells the floating addresses that Fizz has added from the host's own addresses. They are *marked*: they have a prefix
//! of full length, a limited lifetime, and a metric that no route uses.

use std::{collections::BTreeSet, io, net::IpAddr};

use rtnetlink::{
    packet_core::{NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload},
    packet_route::{
        RouteNetlinkMessage,
        address::{AddressAttribute, AddressHeaderFlags, AddressMessage},
    },
    sys::{Socket, protocols::NETLINK_ROUTE},
};

use crate::links;

/// The metric of a marked address.
pub(crate) const MARK: u32 = 0xf122;

pub(crate) fn is_marked(message: &AddressMessage) -> bool {
    message.attributes.contains(&AddressAttribute::RoutePriority(MARK))
        && !message.header.flags.contains(AddressHeaderFlags::Permanent)
        && links::interface_address(message)
            .is_some_and(|net| net.prefix_len() == net.max_prefix_len())
}

/// The addresses of this thread's network namespace that are not marked. Blocks as briefly as getifaddrs(3).
pub(crate) fn unmarked_addresses() -> io::Result<BTreeSet<IpAddr>> {
    let socket = Socket::new(NETLINK_ROUTE)?;
    let mut request = NetlinkMessage::from(RouteNetlinkMessage::GetAddress(<_>::default()));
    request.header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    request.finalize();
    let mut bytes = vec![0; request.buffer_len()];
    request.serialize(&mut bytes);
    socket.send(&bytes, 0)?;
    let mut addresses = BTreeSet::new();
    loop {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = datagram.as_slice();
        while !rest.is_empty() {
            let response = NetlinkMessage::<RouteNetlinkMessage>::deserialize(rest)
                .map_err(|error| io::Error::other(error.to_string()))?;
            let length = (response.header.length as usize).next_multiple_of(4);
            rest = rest.get(length.max(4)..).unwrap_or_default();
            if let NetlinkPayload::Error(error) = &response.payload {
                return Err(error.to_io());
            }
            let NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewAddress(message)) =
                response.payload
            else {
                return Ok(addresses);
            };
            if !is_marked(&message) {
                addresses.extend(links::interface_address(&message).map(|net| net.addr()));
            }
        }
    }
}
