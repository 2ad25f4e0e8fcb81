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
    for (family, any_socket) in [(AF_INET, SocketId::new_v4()), (AF_INET6, SocketId::new_v6())] {
        let request = |socket_id| {
            SockDiagMessage::InetRequest(InetRequest {
                family,
                protocol,
                extensions: ExtensionFlags::empty(),
                states: states.clone(),
                socket_id,
            })
        };
        let sockets =
            exchange(namespace, NETLINK_SOCK_DIAG, RequestKind::Dump, vec![request(any_socket)])
                .await?;
        for socket in sockets {
            let SockDiagMessage::InetResponse(socket) = socket else { continue };
            if is_selected(&socket.header) {
                let destroy = SockDiagDestroy::new(request(socket.header.socket_id));
                let result = exchange(
                    namespace,
                    NETLINK_SOCK_DIAG,
                    RequestKind::Acknowledged,
                    vec![destroy],
                )
                .await;
                ignore_not_found(result)?;
                destroyed += 1;
            }
        }
    }
    Ok(destroyed)
}
