//! MTU black holes: packets that are too large for the path between two nodes and are dropped without an ICMP error.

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
        return Check::new(NAME, "the mesh is disabled: it sends no large packets", vec![]);
    }
    let outbound_mtu = match &facts.outbound_mtu {
        Ok(outbound_mtu) => *outbound_mtu,
        Err(error) => return Check::unchecked(NAME, error.clone()),
    };
    let mut findings: Vec<Finding> =
        small_link_finding(outbound_mtu, facts.configured_mtu).into_iter().collect();
    let Ok(peers) = peers else {
        let summary = format!("this machine can send packets of {outbound_mtu} bytes");
        return Check::new(NAME, summary, findings);
    };
    let reachable: Vec<&Peer> = peers
        .iter()
        .filter(|peer| peer.path.as_ref().is_some_and(|path| path.measured_mtu.is_some()))
        .collect();
    findings.extend(reachable.iter().filter_map(|peer| black_hole_finding(peer)));
    if findings.is_empty() && reachable.is_empty() && !peers.is_empty() {
        return Check::unchecked(NAME, "no node is reachable through the mesh: see `udp`");
    }
    let mtu = reachable.first().and_then(|peer| peer.path.as_ref()).map(|path| path.device_mtu);
    let summary = match (reachable.len(), mtu) {
        (1.., Some(mtu)) => {
            format!("packets of {mtu} bytes cross the mesh unfragmented in both directions")
        }
        (_, _) => format!("this machine can send packets of {outbound_mtu} bytes"),
    };
    Check::new(NAME, summary, findings)
}

/// The finding if a link's MTU is too small for the packets of the mesh. The kernel then fragments them, which works
/// unless the path drops fragments. That is a black hole, which has its own finding.
fn small_link_finding(outbound_mtu: u32, configured_mtu: Option<u32>) -> Option<Finding> {
    let required_mtu = configured_mtu.unwrap_or(MTU_BYTES_MIN) + WIREGUARD_BYTES;
    (outbound_mtu < required_mtu).then(|| {
        Finding::warning(format!("this machine's MTU is {outbound_mtu} bytes, so large packets of the mesh are fragmented"))
            .seen(format!("the smallest MTU of this machine's outbound interfaces is {outbound_mtu}, and the mesh sends packets of up to {required_mtu} bytes"))
            .why("large transfers between nodes are slower, and hang if a firewall between the nodes drops fragments")
            .fix(format!("if the network allows it, raise the interface's MTU to at least {required_mtu}: `ip link set dev LINK mtu {required_mtu}`; make it permanent in your network configuration"))
            .fix("or, if `network.mtu` is above 1280, lower it on all nodes")
    })
}

/// The finding if large packets to a member get lost.
fn black_hole_finding(peer: &Peer) -> Option<Finding> {
    let path = peer.path.as_ref()?;
    let measured_mtu = path.measured_mtu.filter(|measured_mtu| *measured_mtu < path.device_mtu)?;
    let name = &peer.name;
    let mtu = path.device_mtu;
    let finding = Finding::failed(format!("packets of more than {measured_mtu} bytes to {name} are dropped (MTU)"))
        .seen(format!("{name} answers no packets of {mtu} bytes, the mesh's MTU, but all of {measured_mtu} bytes; no error reports that they are too large"))
        .why("connections open, then hang on large transfers such as big responses, images or TLS certificates");
    let finding = if measured_mtu < MTU_BYTES_MIN {
        finding.fix(format!(
            "the path to {name} must carry packets of at least {} bytes: raise the MTU of its links",
            MTU_BYTES_MIN + WIREGUARD_BYTES
        ))
    } else {
        finding.fix(format!("the daemons lower the mesh's MTU by themselves within a minute; if {name} runs a release before 0.7, set `network.mtu: {measured_mtu}` in /etc/fizz/config.yaml there, and restart fizz"))
    };
    Some(finding.fix("or allow ICMP between them (IPv4 type 3 code 4, IPv6 type 2), and make sure that all links on the path have the same MTU"))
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
            "packets of 1420 bytes cross the mesh unfragmented in both directions"
        );
        let black_hole = check_with_measured_mtu(Some(1336));
        assert_eq!(black_hole.summary, "packets of more than 1336 bytes to b are dropped (MTU)");
        assert!(
            black_hole.findings[0].cure[0].contains("set `network.mtu: 1336` in"),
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
    fn a_link_that_fragments_the_packets_of_the_mesh_is_a_warning() {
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
        assert_eq!(severity(1359, None), Severity::Warning);
        assert_eq!(severity(1400, Some(1320)), Severity::Ok);
        assert_eq!(severity(1400, Some(1321)), Severity::Warning);
        let unchecked = MtuFacts { outbound_mtu: Err("no".to_owned()), configured_mtu: None };
        assert_eq!(check(&unchecked, &no_peers, MeshMode::Auto).severity, Severity::Unchecked);
        assert_eq!(check(&unchecked, &no_peers, MeshMode::Disabled).severity, Severity::Ok);
        assert_eq!(check(&FACTS, &Ok(vec![]), MeshMode::Auto).severity, Severity::Ok);
    }
}
