//! Finds and destroys the sockets of any process (sock_diag(7)).

use std::io;

use netlink_packet_sock_diag::{
    SockDiagDestroy, SockDiagMessage,
    constants::{AF_INET, AF_INET6},
    inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags},
};
use rtnetlink::proto::sys::protocols::NETLINK_SOCK_DIAG;

use super::{
    Namespace,
    netlink::{RequestKind, exchange, ignore_not_found},
};

/// Destroys the selected sockets of a namespace with this protocol and one of these states (`SOCK_DESTROY`). Their process
/// gets `ECONNABORTED`, and the other end of a TCP connection a reset. Returns the number of sockets.
pub(super) async fn destroy(
    namespace: &Namespace,
    protocol: u8,
    states: StateFlags,
    is_selected: impl Fn(&InetResponseHeader) -> bool,
) -> io::Result<usize> {
    let mut destroyed = 0;
    for socket in list(namespace, protocol, states.clone()).await?.into_iter().filter(is_selected) {
        let request = request(socket.family, protocol, states.clone(), socket.socket_id);
        let destroy = vec![SockDiagDestroy::new(request)];
        ignore_not_found(
            exchange(namespace, NETLINK_SOCK_DIAG, RequestKind::Acknowledged, destroy).await,
        )?;
        destroyed += 1;
    }
    Ok(destroyed)
}

/// The sockets of a namespace with this protocol and one of these states.
pub(super) async fn list(
    namespace: &Namespace,
    protocol: u8,
    states: StateFlags,
) -> io::Result<Vec<InetResponseHeader>> {
    let mut sockets = vec![];
    let families = [(AF_INET, SocketId::new_v4()), (AF_INET6, SocketId::new_v6())];
    let dumps = families.map(|(family, any)| request(family, protocol, states.clone(), any));
    for message in exchange(namespace, NETLINK_SOCK_DIAG, RequestKind::Dump, dumps.into()).await? {
        if let SockDiagMessage::InetResponse(socket) = message {
            sockets.push(socket.header);
        }
    }
    Ok(sockets)
}

fn request(family: u8, protocol: u8, states: StateFlags, socket_id: SocketId) -> SockDiagMessage {
    let extensions = ExtensionFlags::empty();
    SockDiagMessage::InetRequest(InetRequest { family, protocol, extensions, states, socket_id })
}
