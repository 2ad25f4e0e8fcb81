//! Netlink (netlink(7)): requests to the subsystems of the kernel, and their responses.

use std::{fmt::Debug, io};

use futures_util::StreamExt;
use rtnetlink::{
    packet_core::{
        NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkDeserializable, NetlinkHeader, NetlinkMessage,
        NetlinkPayload, NetlinkSerializable,
    },
    proto::{ConnectionHandle, new_connection, sys::SocketAddr},
};

use super::Namespace;

/// The kind of a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum RequestKind {
    /// List all objects.
    Dump,
    /// Change something, and wait for the acknowledgement.
    Acknowledged,
    /// Read one response.
    Single,
}

/// Sends requests one after the other to a subsystem of the kernel (`protocol`: its number in `linux/netlink.h`), and
/// returns the responses. Stops at the first error.
pub(super) async fn exchange<M>(
    host: &Namespace,
    protocol: isize,
    kind: RequestKind,
    messages: Vec<M>,
) -> io::Result<Vec<M>>
where
    M: NetlinkSerializable + NetlinkDeserializable + Debug + Unpin + Send,
{
    let mut responses = vec![];
    receive_all(host, protocol, kind, messages, |response| responses.push(response)).await?;
    Ok(responses)
}

/// The same, but passes each response to `on_response`, if there may be more of them than should be kept in memory.
pub(super) async fn receive_all<M>(
    host: &Namespace,
    protocol: isize,
    kind: RequestKind,
    messages: Vec<M>,
    mut on_response: impl FnMut(M),
) -> io::Result<()>
where
    M: NetlinkSerializable + NetlinkDeserializable + Debug + Unpin + Send,
{
    let (connection, handle, _) = host.run(|| new_connection::<M>(protocol))?;
    let exchange = async {
        for message in messages {
            send_request(&handle, kind, message, &mut on_response).await?;
        }
        Ok(())
    };
    tokio::select! {
        result = exchange => result,
        () = connection => Err(io::Error::other("the netlink connection was closed")),
    }
}

async fn send_request<M>(
    handle: &ConnectionHandle<M>,
    kind: RequestKind,
    message: M,
    on_response: &mut impl FnMut(M),
) -> io::Result<()>
where
    M: NetlinkSerializable + NetlinkDeserializable + Debug,
{
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST
        | match kind {
            RequestKind::Dump => NLM_F_DUMP,
            RequestKind::Acknowledged => NLM_F_ACK,
            RequestKind::Single => 0,
        };
    let message = NetlinkMessage::new(header, NetlinkPayload::InnerMessage(message));
    let mut responses = handle
        .request(message, SocketAddr::new(0, 0))
        .map_err(|error| io::Error::other(error.to_string()))?;
    while let Some(response) = responses.next().await {
        if let NetlinkPayload::Error(error) = &response.payload
            && error.code.is_some()
        {
            return Err(error.to_io());
        }
        if let NetlinkPayload::InnerMessage(message) = response.payload {
            on_response(message);
        }
        if matches!(kind, RequestKind::Single) {
            break;
        }
    }
    Ok(())
}

/// Treats a missing object as success, for removals.
pub(super) fn ignore_not_found<T>(result: io::Result<T>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}
