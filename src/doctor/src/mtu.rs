//! MTU black holes: packets that are too large for the path between two nodes and are dropped without an ICMP error.
//! The *mesh* is the WireGuard network between the nodes. A *member* is a node of the cluster.

use fizz_cluster::topology::{MTU_BYTES_MIN, WIREGUARD_BYTES};

use super::{Check, FactResult, Finding, MeshMode, Peer};

const NAME: &str = "mtu";

/// The MTU of this machine's links.
#[derive(Clone, Debug)]
pub struct MtuFacts {
    /// The smallest MTU of the links to other nodes.
    pub outbound_mtu: FactResult<u32>,
    /// The setting `network.mtu`. `None`: the daemon determines the MTU of the mesh.
    pub configured_mtu: Option<u32>,
}

pub(super) fn check(facts: &MtuFacts, peers: &FactResult<Vec<Peer>>, mesh: MeshMode) -> Check {
    if mesh == MeshMode::Disabled {
        return Check::new(NAME, "no mesh is wanted: nothing is sent in large packets", vec![]);
    }
    let outbound_mtu = match &facts.outbound_mtu {
        Ok(outbound_mtu) => *outbound_mtu,
        Err(error) => return Check::unchecked(NAME, error.clone()),
    };
    let mut findings: Vec<Finding> =
        small_link_finding(outbound_mtu, facts.configured_mtu).into_iter().collect();
    let Ok(peers) = peers else {
        let summary = format!("packets of {outbound_mtu} bytes go out of this machine");
        return Check::new(NAME, summary, findings);
    };
    let reachable: Vec<&Peer> = peers
        .iter()
        .filter(|peer| peer.path.as_ref().is_some_and(|path| path.measured_mtu.is_some()))
        .collect();
    findings.extend(reachable.iter().filter_map(|peer| black_hole_finding(peer)));
    if findings.is_empty() && reachable.is_empty() && !peers.is_empty() {
        return Check::unchecked(NAME, "nothing passes through the mesh to any member: see `udp`");
    }
    let mtu = reachable.first().and_then(|peer| peer.path.as_ref()).map(|path| path.device_mtu);
    let summary = match (reachable.len(), mtu) {
        (1.., Some(mtu)) => {
            format!("packets of {mtu} bytes pass through the mesh, whole and both ways")
        }
        (_, _) => format!("packets of {outbound_mtu} bytes go out of this machine"),
    };
    Check::new(NAME, summary, findings)
}

/// The finding if a link's MTU is too small for the packets of the mesh.
fn small_link_finding(outbound_mtu: u32, configured_mtu: Option<u32>) -> Option<Finding> {
    let required_mtu = configured_mtu.unwrap_or(MTU_BYTES_MIN) + WIREGUARD_BYTES;
    (outbound_mtu < required_mtu).then(|| {
        Finding::failed(format!("this machine's link takes packets of {outbound_mtu} bytes, and the mesh sends {required_mtu}"))
            .seen(format!("the smallest MTU of this machine's ways out is {outbound_mtu}"))
            .why("large packets between containers are lost: connections open and then hang")
            .cure(format!("raise the link's MTU to {required_mtu} or more: `ip link set dev LINK mtu {required_mtu}`, and in the network's configuration so that it stays"))
            .cure("or set `network.mtu` lower, on all nodes, where it is set above 1280")
    })
}

/// The finding if large packets to a member get lost.
fn black_hole_finding(peer: &Peer) -> Option<Finding> {
    let path = peer.path.as_ref()?;
    let measured_mtu = path.measured_mtu.filter(|measured_mtu| *measured_mtu < path.device_mtu)?;
    let (name, mtu) = (&peer.name, path.device_mtu);
    let finding = Finding::failed(format!("packets of more than {measured_mtu} bytes to {name} disappear (MTU)"))
        .seen(format!("of {mtu} bytes, which the mesh's device sends, none is answered by {name}; of {measured_mtu} bytes each is; nothing says that the others are too large"))
        .why("a connection opens and then hangs as soon as much is sent: large answers, images, TLS certificates");
    let finding = if measured_mtu < MTU_BYTES_MIN {
        finding.cure(format!(
            "the way to {name} must carry packets of at least {} bytes: raise the MTU of its links",
            MTU_BYTES_MIN + WIREGUARD_BYTES
        ))
    } else {
        finding.cure(format!("set `network.mtu: {measured_mtu}` in /etc/fizz/config.yaml on this node and on {name}, and restart fizz there; containers that are started from then on have it"))
    };
    Some(finding.cure("or let ICMP through between them (IPv4 type 3 code 4, IPv6 type 2), and see to it that all links on the way have the same MTU"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Severity, peer::healthy_peer};

    const FACTS: MtuFacts = MtuFacts { outbound_mtu: Ok(1500), configured_mtu: None };

    fn check_with_measured_mtu(measured_mtu: Option<u32>) -> Check {
        let mut peer = healthy_peer("b");
        peer.path.as_mut().unwrap().measured_mtu = measured_mtu;
        check(&FACTS, &Ok(vec![peer]), MeshMode::Auto)
    }

    #[test]
    fn a_black_hole_is_reported_with_the_mtu_that_works_and_the_setting() {
        let healthy = check_with_measured_mtu(Some(1420));
        assert_eq!(healthy.severity, Severity::Ok);
        assert_eq!(
            healthy.summary,
            "packets of 1420 bytes pass through the mesh, whole and both ways"
        );
        let black_hole = check_with_measured_mtu(Some(1336));
        assert_eq!(black_hole.summary, "packets of more than 1336 bytes to b disappear (MTU)");
        assert!(
            black_hole.findings[0].cure[0].starts_with("set `network.mtu: 1336` in"),
            "{black_hole:?}"
        );
        assert_eq!(check_with_measured_mtu(Some(1419)).severity, Severity::Failed);
        assert!(
            check_with_measured_mtu(Some(1279)).findings[0].cure[0].contains("at least 1360 bytes")
        );
        assert!(
            check_with_measured_mtu(Some(1280)).findings[0].cure[0].contains("network.mtu: 1280")
        );
        assert_eq!(check_with_measured_mtu(None).severity, Severity::Unchecked);
    }

    #[test]
    fn a_link_must_have_room_for_the_packets_of_the_mesh() {
        let no_peers = Err("no cluster".to_owned());
        let severity = |outbound_mtu, configured_mtu| {
            check(
                &MtuFacts { outbound_mtu: Ok(outbound_mtu), configured_mtu },
                &no_peers,
                MeshMode::Auto,
            )
            .severity
        };
        assert_eq!(severity(1360, None), Severity::Ok);
        assert_eq!(severity(1359, None), Severity::Failed);
        assert_eq!(severity(1400, Some(1320)), Severity::Ok);
        assert_eq!(severity(1400, Some(1321)), Severity::Failed);
        let unchecked = MtuFacts { outbound_mtu: Err("no".to_owned()), configured_mtu: None };
        assert_eq!(check(&unchecked, &no_peers, MeshMode::Auto).severity, Severity::Unchecked);
        assert_eq!(check(&unchecked, &no_peers, MeshMode::Disabled).severity, Severity::Ok);
        assert_eq!(check(&FACTS, &Ok(vec![]), MeshMode::Auto).severity, Severity::Ok);
    }
}
