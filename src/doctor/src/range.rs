//! Conflicts of the containers' address range with the machine's routes, with Docker's address pools and with the
//! configuration of other nodes. The range is used only with the mesh.

use ipnet::{IpNet, Ipv4Net};

use super::{
    Check, FactResult, Finding, MeshMode, Peer,
    free_range::{free_range, overlaps},
};

const NAME: &str = "range";

/// The prefix length of the widest private network, 10.0.0.0/8.
const NETWORK_PREFIX_MIN: u8 = 8;

/// A route or an address of the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The destination.
    pub destination: IpNet,
    /// The name of its link.
    pub link: String,
    /// Whether it is an address of the machine.
    pub is_address: bool,
}

/// The containers' address range, and the ranges that may conflict with it.
#[derive(Clone, Debug)]
pub struct RangeFacts {
    /// The setting `network.overlay`: the address range of all containers.
    pub overlay: Ipv4Net,
    /// The setting `network.node_prefix`: the prefix length of the blocks of that range that nodes get.
    pub node_prefix: u8,
    /// The routes and addresses of the machine, except those of Fizz's own links.
    pub routes: FactResult<Vec<Route>>,
    /// Docker's address pools, if `default-address-pools` is set.
    pub pools: Vec<Ipv4Net>,
}

/// `has_mesh`: whether this node is in a mesh now.
pub(super) fn check(
    facts: &RangeFacts,
    peers: &FactResult<Vec<Peer>>,
    mesh: MeshMode,
    has_mesh: bool,
) -> Check {
    if mesh == MeshMode::Disabled {
        return Check::new(NAME, "the mesh is disabled: the runtime assigns addresses", vec![]);
    }
    let mesh_range = facts.overlay;
    let routes: Vec<&Route> = match &facts.routes {
        Ok(routes) => routes.iter().filter(|route| !is_default(route)).collect(),
        Err(error) => return Check::unchecked(NAME, error.clone()),
    };
    let cure = other_range_cure(facts, &routes);
    let mut findings = Vec::new();
    for route in routes.iter().filter(|route| overlaps(mesh_range, route.destination)) {
        findings.push(route_finding(mesh_range, route, has_mesh, &cure));
    }
    for pool in facts.pools.iter().filter(|pool| overlaps(mesh_range, IpNet::V4(**pool))) {
        findings.push(pool_finding(mesh_range, *pool, &cure));
    }
    findings.extend(peers.iter().flatten().filter_map(|peer| peer_mismatch(facts, peer)));
    Check::new(NAME, format!("{mesh_range} is used only by this cluster"), findings)
}

/// Whether a route is wider than any private network, as the default route is, and the halves of it that VPNs add.
fn is_default(route: &Route) -> bool {
    route.destination.prefix_len() < NETWORK_PREFIX_MIN
}

/// The step that moves the cluster to a range of the same size that this machine does not use.
fn other_range_cure(facts: &RangeFacts, routes: &[&Route]) -> String {
    let mut used: Vec<IpNet> = routes.iter().map(|route| route.destination).collect();
    used.extend(facts.pools.iter().copied().map(IpNet::V4));
    let place = "in /etc/fizz/config.yaml on all nodes, and restart fizz on each";
    match free_range(facts.overlay.prefix_len(), &used) {
        Some(range) => format!(
            "set `network.overlay` to a range that no node uses {place}; {range} is free on this machine"
        ),
        None => format!(
            "no private range of this size is free on this machine: set `network.overlay` to a smaller one, or to one whose addresses no node needs to reach, {place}"
        ),
    }
}

fn route_finding(mesh_range: Ipv4Net, route: &Route, has_mesh: bool, cure: &str) -> Finding {
    let Route { destination, link, is_address } = route;
    let (kind, seen, remove_command) = if *is_address {
        (
            "address",
            format!("{link} has the address {destination}"),
            format!("ip addr del {destination} dev {link}"),
        )
    } else {
        let seen = format!("this machine routes {destination} to {link}");
        ("route to", seen, format!("ip route del {destination} dev {link}"))
    };
    let fault = format!("{mesh_range} overlaps with the {kind} {destination} ({link})");
    let finding = if destination.prefix_len() >= mesh_range.prefix_len() {
        Finding::failed(fault).why("container traffic may be misrouted, or that network may become unreachable; a new member of a cluster does not start beside such a route")
    } else if has_mesh {
        Finding::failed(fault).why(format!(
            "containers work, but they hide the hosts of that network that have addresses in {mesh_range}"
        ))
    } else {
        Finding::warning(fault).why(format!(
            "in a cluster, containers hide the hosts of that network that have addresses in {mesh_range}"
        ))
    };
    finding
        .seen(seen)
        .fix(cure)
        .fix(format!("or remove it if it is no longer needed: `{remove_command}`"))
}

fn pool_finding(mesh_range: Ipv4Net, pool: Ipv4Net, cure: &str) -> Finding {
    Finding::warning(format!("{mesh_range} overlaps with a Docker address pool: {pool}"))
        .seen("`default-address-pools` in Docker's configuration")
        .why("the next network that Docker creates may use these addresses, making containers on other nodes unreachable")
        .fix(cure)
        .fix("or remove the range from `default-address-pools` in /etc/docker/daemon.json, and restart Docker")
}

fn peer_mismatch(facts: &RangeFacts, peer: &Peer) -> Option<Finding> {
    let report = peer.report.as_ref().ok()?;
    let local = (facts.overlay, facts.node_prefix);
    let remote = (report.overlay, report.node_prefix);
    if local == remote {
        return None;
    }
    let name = &peer.name;
    let finding = Finding::failed(format!("{name} uses a different container address range than this node"))
        .seen(format!(
            "this node uses {} in blocks of /{}; {name} uses {} in blocks of /{}",
            local.0, local.1, remote.0, remote.1
        ))
        .why("each node would give containers addresses that the other can't route to")
        .fix("use the same `network.overlay` and `network.node_prefix` on all nodes, and restart fizz on those that you change");
    Some(finding)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Severity, peer::healthy_peer};

    fn run_check(change: impl FnOnce(&mut RangeFacts, &mut Peer)) -> Check {
        let mut facts = RangeFacts {
            overlay: "10.100.0.0/16".parse().unwrap(),
            node_prefix: 24,
            routes: Ok(vec![route_to("0.0.0.0/0"), route_to("10.99.0.0/16")]),
            pools: vec!["172.17.0.0/16".parse().unwrap()],
        };
        let mut peer = healthy_peer("b");
        change(&mut facts, &mut peer);
        check(&facts, &Ok(vec![peer]), MeshMode::Auto, true)
    }

    fn route_to(destination: &str) -> Route {
        Route {
            destination: destination.parse().unwrap(),
            link: "eth0".to_owned(),
            is_address: false,
        }
    }

    #[test]
    fn an_overlapping_route_fails_and_is_named() {
        assert_eq!(run_check(|_, _| {}).summary, "10.100.0.0/16 is used only by this cluster");
        for destination in ["10.100.7.0/24", "10.0.0.0/8", "10.100.0.1/32", "10.100.0.0/16"] {
            let conflict =
                run_check(|facts, _| facts.routes.as_mut().unwrap().push(route_to(destination)));
            let fault = format!("10.100.0.0/16 overlaps with the route to {destination} (eth0)");
            assert_eq!((conflict.severity, conflict.summary), (Severity::Failed, fault));
        }
        let address = run_check(|facts, _| {
            let address = Route { is_address: true, ..route_to("10.100.0.1/32") };
            facts.routes.as_mut().unwrap().push(address);
        });
        assert_eq!(address.summary, "10.100.0.0/16 overlaps with the address 10.100.0.1/32 (eth0)");
        assert!(address.findings[0].cure[1].contains("`ip addr del 10.100.0.1/32 dev eth0`"));
        for destination in ["10.101.0.0/16", "0.0.0.0/1", "::/0", "fd00::/8"] {
            let no_conflict =
                run_check(|facts, _| facts.routes.as_mut().unwrap().push(route_to(destination)));
            assert_eq!(no_conflict.severity, Severity::Ok, "{destination}");
        }
        assert_eq!(
            run_check(|facts, _| facts.routes = Err("no".to_owned())).severity,
            Severity::Unchecked
        );
    }

    #[test]
    fn a_wider_route_is_only_a_warning_outside_a_cluster() {
        for (destination, severity) in
            [("10.0.0.0/8", Severity::Warning), ("10.100.0.0/16", Severity::Failed)]
        {
            let mesh_range = "10.100.0.0/16".parse().unwrap();
            assert_eq!(
                route_finding(mesh_range, &route_to(destination), false, "").severity,
                severity
            );
        }
    }

    #[test]
    fn the_suggested_range_overlaps_with_no_route_and_no_pool() {
        for (routes, suggestion) in [
            (&["10.100.7.0/24", "0.0.0.0/1"][..], "10.200.0.0/16 is free"),
            (&["10.100.7.0/24", "10.200.3.0/24"], "10.201.0.0/16 is free"),
            (&["10.0.0.0/8"], "172.16.0.0/16 is free"),
            (&["10.0.0.0/8", "172.16.0.0/24"], "172.18.0.0/16 is free"),
            (&["10.0.0.0/8", "172.16.0.0/12", "192.168.1.0/24"], "100.64.0.0/16 is free"),
            (&["10.0.0.0/8", "172.16.0.0/12", "192.168.1.0/24", "100.64.0.0/10"], "no private"),
        ] {
            let routes = routes.iter().copied().map(route_to).collect();
            let conflict = run_check(|facts, _| facts.routes = Ok(routes));
            let cure = &conflict.findings[0].cure[0];
            assert!(cure.contains(suggestion), "{cure}");
        }
    }

    #[test]
    fn a_conflicting_docker_pool_warns_and_a_members_different_range_fails() {
        let pool = run_check(|facts, _| facts.pools.push("10.96.0.0/12".parse().unwrap()));
        assert_eq!(pool.severity, Severity::Warning);
        assert!(pool.summary.ends_with("a Docker address pool: 10.96.0.0/12"));
        let mismatch = run_check(|_, peer| peer.report.as_mut().unwrap().node_prefix = 25);
        assert_eq!(mismatch.summary, "b uses a different container address range than this node");
        assert!(mismatch.findings[0].seen.ends_with("b uses 10.100.0.0/16 in blocks of /25"));
    }
}
