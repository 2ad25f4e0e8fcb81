//! Decides whether the machine's routes allow a node to begin to use the cluster's address range.
//!
//! The mesh's routes could cut a machine off from its own network, so a conflict is refused before the first of them is
//! set. A node that uses the range already always starts: its daemon would keep running beside the same route, and the
//! status reports the conflict.

use fizz_cluster::{state::ClusterState, topology::AddressLayout};
use fizz_model::NodeId;
use fizz_network::{
    Namespace,
    host::{self, HostRoute},
};
use ipnet::IpNet;

use super::MeshError;
use crate::host::link_names::is_own_link;

/// Fails if the range is new to this node, and the machine uses it for something else.
pub(super) async fn check(
    plan: &AddressLayout,
    state: &ClusterState,
    me: NodeId,
    host: &Namespace,
) -> Result<(), MeshError> {
    let mesh = state.nodes().get(&me).and_then(|node| node.mesh.as_ref());
    if mesh.is_some_and(|mesh| mesh.claims.keys().any(|block| plan.overlay().contains(block))) {
        return Ok(());
    }
    let is_machine_in_range = host::external_addresses().any(|address| plan.contains(address));
    let routes = host::routes(host, is_own_link).await?;
    let routes = routes.into_iter().filter(|route| may_conflict(plan, route, is_machine_in_range));
    Ok(plan.check_routes(routes.map(|route| route.destination))?)
}

/// A route that is wider than the range loses against the mesh's routes. That is harmless, unless the machine itself has
/// an address in the range, as the other hosts of that network then have such addresses, too.
fn may_conflict(plan: &AddressLayout, route: &HostRoute, is_machine_in_range: bool) -> bool {
    let ranges = [IpNet::V4(plan.overlay()), IpNet::V6(plan.cluster_ipv6_prefix())];
    let is_wider =
        ranges.iter().any(|range| route.destination.contains(range) && route.destination != *range);
    !route.is_address && (is_machine_in_range || !is_wider)
}

#[cfg(test)]
mod tests {
    use fizz_model::ClusterId;

    use super::*;

    #[test]
    fn a_wider_route_conflicts_only_if_the_machine_has_an_address_in_the_range() {
        let plan = AddressLayout::new(ClusterId(1), "10.100.0.0/16".parse().unwrap(), 24).unwrap();
        for (destination, is_wider) in [
            ("10.0.0.0/8", true),
            ("0.0.0.0/1", true),
            ("fc00::/7", true),
            ("10.100.0.0/16", false),
            ("10.100.7.0/24", false),
        ] {
            let destination = destination.parse().unwrap();
            let route = HostRoute { destination, link: "eth0".to_owned(), is_address: false };
            assert_eq!(may_conflict(&plan, &route, false), !is_wider, "{destination}");
            assert!(may_conflict(&plan, &route, true), "{destination}");
        }
    }
}
