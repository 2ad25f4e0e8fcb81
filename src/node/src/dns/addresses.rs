//! Chooses the addresses that the records of a zone name.

use std::{collections::BTreeSet, net::IpAddr};

use fizz_cluster::state::{Availability, DnsTargets, NodeRecord};
use fizz_model::{
    Millis, NodeId, NodeState, PUBLIC_ADDRESS_LABEL, WallTime, is_public_address,
    parse_public_addresses,
};

use crate::BaseView;

/// How long a node must be alive without interruption before the records name it again.
const STABLE_TIME: Millis = Millis::from_secs(60);

/// The most nodes that records name. More would not fit into a DNS response over UDP.
const NODES_MAX: usize = 8;

/// How suitable a living node is. Only those of the first kind that has any are named.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Stable,
    JustReturned,
    Draining,
}

/// The addresses by which the records name a node. Without its label, these are at most one of each family.
#[must_use]
pub fn addresses_of(node: &NodeRecord, targets: &DnsTargets) -> Vec<IpAddr> {
    let label = node.all_labels().remove(PUBLIC_ADDRESS_LABEL);
    let label = label.map(|value| parse_public_addresses(&value).unwrap_or_default());
    let own = node.address.iter().map(std::net::SocketAddr::ip);
    match targets {
        DnsTargets::Public => label.unwrap_or_else(|| {
            let endpoints = node.mesh.iter().flat_map(|mesh| &mesh.endpoints).map(|it| it.ip());
            let public = own.chain(endpoints).filter(|address| is_public_address(*address));
            let first =
                [public.clone().find(IpAddr::is_ipv4), public.clone().find(IpAddr::is_ipv6)];
            first.into_iter().flatten().collect()
        }),
        DnsTargets::Private if label.as_ref().is_some_and(Vec::is_empty) => vec![],
        DnsTargets::Private => own.collect(),
        DnsTargets::Fixed(_) | DnsTargets::NoRecords => vec![],
    }
}

/// The addresses that the records should name. `published` are those that they name now.
pub(super) fn choose(
    view: &BaseView,
    targets: &DnsTargets,
    published: &BTreeSet<IpAddr>,
    now: WallTime,
) -> BTreeSet<IpAddr> {
    if let DnsTargets::Fixed(addresses) = targets {
        return addresses.clone();
    }
    let living = view.state.members().filter(|(id, _)| !view.is_dead(*id));
    let mut nodes: Vec<_> = living
        .filter_map(|(id, node)| {
            let addresses = addresses_of(node, targets);
            let is_new = !addresses.iter().any(|address| published.contains(address));
            let standing = if node.settings.availability == Availability::Draining {
                Standing::Draining
            } else if is_new && !is_stable(view, id, !published.is_empty(), now) {
                Standing::JustReturned
            } else {
                Standing::Stable
            };
            (!addresses.is_empty()).then_some((standing, is_new, id, addresses))
        })
        .collect();
    nodes.sort();
    let best = nodes.first().map(|(standing, ..)| *standing);
    let chosen = nodes.into_iter().filter(|(standing, ..)| Some(*standing) == best);
    chosen.take(NODES_MAX).flat_map(|(.., addresses)| addresses).collect()
}

/// The first records of a zone wait for no node.
fn is_stable(view: &BaseView, node: NodeId, must_wait: bool, now: WallTime) -> bool {
    if node == view.me {
        return true;
    }
    let member = view.cluster.as_ref().and_then(|cluster| cluster.members.get(&node));
    member.is_none_or(|member| {
        member.state == NodeState::Alive
            && (!must_wait || now.0.abs_diff(member.state_since.0) >= STABLE_TIME.0)
    })
}
