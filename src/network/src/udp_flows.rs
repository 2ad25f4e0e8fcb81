//! Ends UDP flows to destinations that no longer accept datagrams.
//!
//! A program of this host may have connected its socket (udp(7)), and connection tracking (nf_conntrack) keeps the
//! destination that the firewall chose for the first packet of a flow. So later datagrams go to the same destination.

use std::{collections::BTreeSet, io, net::SocketAddr};

use netlink_packet_netfilter::{
    NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily,
    conntrack::{ConntrackAttribute, ConntrackMessage, IPTuple, ProtoTuple, Protocol, Tuple},
};
use netlink_packet_sock_diag::{constants::IPPROTO_UDP, inet::StateFlags};
use rtnetlink::proto::sys::protocols::NETLINK_NETFILTER;

use super::{
    Namespace, NetworkError, diag,
    netlink::{RequestKind, exchange, ignore_not_found, receive_all},
};

/// Ends a host's UDP flows to these destinations. A program with a socket that is connected there gets `ECONNABORTED`
/// and must connect again. For a flow that the firewall translates, it chooses another destination for the next datagram.
pub async fn end_flows(
    host: &Namespace,
    destinations: &BTreeSet<SocketAddr>,
) -> Result<(), NetworkError> {
    let refused = |operation: &str| {
        let operation = operation.to_owned();
        |error| NetworkError::Refused { operation, error }
    };
    let disconnected = disconnect(host, destinations).await;
    delete_conntrack_entries(host, |flow| has_destination(flow, destinations))
        .await
        .map_err(refused("delete UDP conntrack entries"))?;
    disconnected.map_err(refused("disconnect UDP sockets from a replica"))
}

/// Destroys the sockets that are connected to these destinations.
async fn disconnect(host: &Namespace, destinations: &BTreeSet<SocketAddr>) -> io::Result<()> {
    diag::destroy(host, IPPROTO_UDP, StateFlags::ESTABLISHED, |socket| {
        let id = &socket.socket_id;
        destinations
            .contains(&SocketAddr::new(id.destination_address.to_canonical(), id.destination_port))
    })
    .await
    .map(drop)
}

/// Deletes the connection tracking entries of the selected flows.
pub(crate) async fn delete_conntrack_entries(
    host: &Namespace,
    is_selected: impl Fn(&[ConntrackAttribute]) -> bool,
) -> io::Result<()> {
    for family in [NetfilterProtoFamily::IPv4, NetfilterProtoFamily::IPv6] {
        let message = |content| NetfilterMessage::new(NetfilterHeader::new(family, 0, 0), content);
        let mut tuples = vec![];
        let get = vec![message(ConntrackMessage::Get(vec![]))];
        // There may be hundreds of thousands of other flows, so the responses are not collected.
        receive_all(host, NETLINK_NETFILTER, RequestKind::Dump, get, |flow| {
            tuples.extend(original_tuple(flow, &is_selected));
        })
        .await?;
        for tuple in tuples {
            let delete = vec![message(ConntrackMessage::Delete(vec![tuple]))];
            ignore_not_found(
                exchange(host, NETLINK_NETFILTER, RequestKind::Acknowledged, delete).await,
            )?;
        }
    }
    Ok(())
}

/// The original tuple of a connection tracking entry, by which it can be deleted. `None` if the flow is not selected.
fn original_tuple(
    flow: NetfilterMessage,
    is_selected: impl Fn(&[ConntrackAttribute]) -> bool,
) -> Option<ConntrackAttribute> {
    let NetfilterMessageInner::Conntrack(ConntrackMessage::New(flow)) = flow.inner else {
        return None;
    };
    if !is_selected(&flow) {
        return None;
    }
    flow.into_iter().find(|attribute| matches!(attribute, ConntrackAttribute::CtaTupleOrig(_)))
}

/// Whether a UDP flow goes to one of these destinations. Its answers come from the destination after translation, so the reply
/// tuple is compared.
fn has_destination(flow: &[ConntrackAttribute], destinations: &BTreeSet<SocketAddr>) -> bool {
    let reply_source = flow.iter().find_map(|attribute| {
        let ConntrackAttribute::CtaTupleReply(tuples) = attribute else { return None };
        udp_source(tuples)
    });
    reply_source.is_some_and(|address| destinations.contains(&address))
}

/// The source address and port of a tuple, if its protocol is UDP.
fn udp_source(tuples: &[Tuple]) -> Option<SocketAddr> {
    let address = tuples.iter().find_map(|tuple| {
        let Tuple::Ip(attributes) = tuple else { return None };
        attributes.iter().find_map(|attribute| {
            let IPTuple::SourceAddress(address) = attribute else { return None };
            Some(*address)
        })
    });
    let port = tuples.iter().find_map(|tuple| {
        let Tuple::Proto(attributes) = tuple else { return None };
        if !attributes.contains(&ProtoTuple::Protocol(Protocol::Udp)) {
            return None;
        }
        attributes.iter().find_map(|attribute| {
            let ProtoTuple::SourcePort(port) = attribute else { return None };
            Some(*port)
        })
    });
    Some(SocketAddr::new(address?, port?))
}
