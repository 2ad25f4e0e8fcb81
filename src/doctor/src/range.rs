//! Conflicts of the containers' address range with the machine's routes, with Docker's address pools and with the
//! configuration of other nodes. The range is used only with the mesh.

use ipnet::{IpNet, Ipv4Net};

use super::{Check, FactResult, Finding, MeshMode, Peer};

const NAME: &str = "range";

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

pub(super) fn check(facts: &RangeFacts, peers: &FactResult<Vec<Peer>>, mesh: MeshMode) -> Check {
    if mesh == MeshMode::Disabled {
        return Check::new(NAME, "the mesh is disabled: the runtime assigns addresses", vec![]);
    }
    let overlay = facts.overlay;
    let routes = match &facts.routes {
        Ok(routes) => routes,
        Err(error) => return Check::unchecked(NAME, error.clone()),
    };
    let mut findings: Vec<Finding> = routes
        .iter()
        .filter(|route| overlaps(overlay, route.destination))
        .map(|route| route_finding(overlay, route))
        .collect();
    findings.extend(
        facts
            .pools
            .iter()
            .filter(|network| overlaps(overlay, IpNet::V4(**network)))
            .map(|pool| pool_finding(overlay, *pool)),
    );
    findings.extend(peers.iter().flatten().filter_map(|peer| peer_mismatch(facts, peer)));
    Check::new(NAME, format!("{overlay} is used only by this cluster"), findings)
}

/// Whether a route overlaps with the overlay. A default route does not count.
fn overlaps(overlay: Ipv4Net, other_range: IpNet) -> bool {
    let overlay = IpNet::V4(overlay);
    other_range.prefix_len() != 0
        && (overlay.contains(&other_range) || other_range.contains(&overlay))
}

fn add_range_cure(finding: Finding) -> Finding {
    finding.fix("set `network.overlay` to an unused range, such as 10.200.0.0/16 or 172.30.0.0/16, in /etc/fizz/config.yaml on all nodes, and restart fizz on each")
}

fn route_finding(overlay: Ipv4Net, route: &Route) -> Finding {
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
    add_range_cure(
        Finding::failed(format!("{overlay} overlaps with the {kind} {destination} ({link})"))
            .seen(seen)
            .why("container traffic would be misrouted, or that network would become unreachable; in a cluster, the daemon does not start"),
    )
    .fix(format!("or remove it if it is no longer needed: `{remove_command}`"))
}

fn pool_finding(overlay: Ipv4Net, pool: Ipv4Net) -> Finding {
    add_range_cure(
        Finding::warning(format!("{overlay} overlaps with a Docker address pool: {pool}"))
            .seen("`default-address-pools` in Docker's configuration")
            .why("the next network that Docker creates may use these addresses, making containers on other nodes unreachable"),
    )
    .fix("or remove the range from `default-address-pools` in /etc/docker/daemon.json, and restart Docker")
}

fn peer_mismatch(facts: &RangeFacts, peer: &Peer) -> Option<Finding> {
    let report = peer.report.as_ref().ok()?;
    let (local, remote) =
        ((facts.overlay, facts.node_prefix), (report.overlay, report.node_prefix));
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
        check(&facts, &Ok(vec![peer]), MeshMode::Auto)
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
        for destination in ["10.101.0.0/16", "::/0", "fd00::/8"] {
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
    fn a_conflicting_docker_pool_warns_and_a_members_different_range_fails() {
        let pool = run_check(|facts, _| facts.pools.push("10.96.0.0/12".parse().unwrap()));
        assert_eq!(pool.severity, Severity::Warning);
        assert!(pool.summary.ends_with("a Docker address pool: 10.96.0.0/12"));
        let mismatch = run_check(|_, peer| peer.report.as_mut().unwrap().node_prefix = 25);
        assert_eq!(mismatch.summary, "b uses a different container address range than this node");
        assert!(mismatch.findings[0].seen.ends_with("b uses 10.100.0.0/16 in blocks of /25"));
    }
}
