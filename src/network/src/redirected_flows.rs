//! Makes flows follow a change of the firewall's redirects. Connection tracking (nf_conntrack) keeps the destination of a
//! flow's first packet for as long as packets arrive.

use std::{collections::BTreeSet, net::IpAddr};

use netlink_packet_netfilter::conntrack::{
    ConntrackAttribute, IPTuple, ProtoTuple, Protocol, Status, Tuple,
};

use super::{Namespace, NetworkError, udp_flows::delete_conntrack_entries};

/// Has the firewall decide again about UDP flows to these addresses, and about connections that have got no answer. A client
/// that repeats its first packet then reaches the new destination. Established connections stay.
pub async fn reroute(host: &Namespace, addresses: &BTreeSet<IpAddr>) -> Result<(), NetworkError> {
    let deleted = delete_conntrack_entries(host, |flow| is_movable(flow, addresses)).await;
    deleted.map_err(|error| NetworkError::Refused {
        operation: "delete the conntrack entries of redirected addresses".to_owned(),
        error,
    })
}

fn is_movable(flow: &[ConntrackAttribute], addresses: &BTreeSet<IpAddr>) -> bool {
    let mut has_destination = false;
    let mut is_udp = false;
    let mut is_answered = true;
    for attribute in flow {
        if let ConntrackAttribute::CtaStatus(status) = attribute {
            is_answered = status.contains(Status::SeenReply);
        }
        let ConntrackAttribute::CtaTupleOrig(tuples) = attribute else { continue };
        for tuple in tuples {
            if let Tuple::Ip(ends) = tuple {
                has_destination = ends.iter().any(
                    |end| matches!(end, IPTuple::DestinationAddress(to) if addresses.contains(to)),
                );
            } else if let Tuple::Proto(details) = tuple {
                is_udp = details.contains(&ProtoTuple::Protocol(Protocol::Udp));
            }
        }
    }
    has_destination && (is_udp || !is_answered)
}
