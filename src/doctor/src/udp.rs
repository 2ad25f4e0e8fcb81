//! Blocked UDP: whether the datagrams of the other members (nodes) of the cluster arrive, and whether the ports for
//! them are available. The *mesh* is the WireGuard network between the nodes.

use std::net::SocketAddr;

use fizz_model::NodeState;

use super::{Check, FactResult, Finding, Peer, finding::join_names};

const NAME: &str = "udp";

/// A port on which this node listens.
#[derive(Clone, Debug)]
pub struct PortFacts {
    /// `UDP` or `TCP`.
    pub protocol: &'static str,
    /// The address.
    pub address: SocketAddr,
    /// The name of the port's setting.
    pub setting: &'static str,
    /// The clients of the port.
    pub clients: PortClients,
    /// The program that has bound the port.
    pub holder: FactResult<Holder>,
}

/// The clients of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortClients {
    /// The other members.
    Members,
    /// Clients of the API on other machines.
    Api,
    /// Prometheus.
    Prometheus,
}

/// The program that has bound a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    /// No program.
    Nobody,
    /// Fizz.
    Fizz,
    /// Another program, with its name and process id.
    Other(String),
}

pub(super) fn check(ports: &[PortFacts], peers: &FactResult<Vec<Peer>>) -> Check {
    let mut findings: Vec<Finding> = ports.iter().filter_map(port_finding).collect();
    let summary = match peers {
        Ok(peers) => {
            findings.extend(
                peers
                    .iter()
                    .flat_map(|peer| [datagram_finding(peer), mesh_finding(peer)])
                    .flatten(),
            );
            match peers.len() {
                0 => "no other member is there to ask".to_owned(),
                1 => "the other member answers".to_owned(),
                count => format!("all {count} other members answer"),
            }
        }
        Err(error) => format!("{}; {error}", ports_summary(ports)),
    };
    Check::new(NAME, summary, findings)
}

fn ports_summary(ports: &[PortFacts]) -> String {
    let text = |facts: &PortFacts| format!("{} {}", facts.protocol, facts.address.port());
    let held_by = |wanted: &Holder| -> Vec<String> {
        ports.iter().filter(|facts| facts.holder.as_ref() == Ok(wanted)).map(text).collect()
    };
    let (free_ports, fizz_ports) = (held_by(&Holder::Nobody), held_by(&Holder::Fizz));
    match (free_ports.is_empty(), fizz_ports.is_empty()) {
        (false, true) => format!("{} are free", join_names(&free_ports)),
        (true, false) => format!("{} are Fizz's", join_names(&fizz_ports)),
        (false, false) => {
            format!("{} are Fizz's, {} free", join_names(&fizz_ports), join_names(&free_ports))
        }
        (true, true) => "no port was looked at".to_owned(),
    }
}

fn port_finding(facts: &PortFacts) -> Option<Finding> {
    let PortFacts { protocol, address, setting, clients, .. } = facts;
    let finding = |program: &str| {
        let fault = format!("{protocol} port {} is taken by {program}", address.port());
        match clients {
            PortClients::Members => Finding::failed(fault)
                .why(format!("`fizz daemon` can't listen for other members there (`{setting}`)")),
            PortClients::Api => Finding::warning(fault)
                .why(format!("`fizz daemon` can't serve the API there (`{setting}`)")),
            PortClients::Prometheus => Finding::warning(fault)
                .why(format!("`fizz daemon` can't serve its metrics there (`{setting}`)")),
        }
    };
    match &facts.holder {
        Ok(Holder::Nobody | Holder::Fizz) => None,
        Ok(Holder::Other(program)) => Some(
            finding(program)
                .seen(format!("{program} holds {address} ({protocol})"))
                .cure("stop what holds it, if it is not needed")
                .cure(format!(
                    "or set `{setting}` in /etc/fizz/config.yaml to a free port, and restart fizz"
                )),
        ),
        Err(error) => Some(Finding::unchecked(format!(
            "{protocol} port {} was not looked at: {error}",
            address.port()
        ))),
    }
}

/// The finding if datagrams or streams between this node and a member do not arrive.
fn datagram_finding(peer: &Peer) -> Option<Finding> {
    let Some(address) = peer.address else {
        return Some(Finding::unchecked(format!("nobody knows where {} is", peer.name)));
    };
    let (name, port) = (&peer.name, address.port());
    let impact = "members tell by UDP who is alive: one whose datagrams are lost counts as dead, and its \
               containers are started elsewhere";
    match (&peer.report, peer.answers_udp) {
        (Ok(report), false) => {
            let (fault, direction) = match (report.udp_arrives_there, peer.udp_arrives_here) {
                (true, false) => (
                    format!("UDP from {name} to this node is blocked (port {port})"),
                    format!("datagrams of this node arrive at {name}; none of {name} arrives here"),
                ),
                (false, true) => (
                    format!("UDP from this node to {name} is blocked (port {port})"),
                    format!("datagrams of {name} arrive here; none of this node arrives at {name}"),
                ),
                (true, true) => (
                    format!("UDP between this node and {name} is lost (port {port})"),
                    "datagrams arrive both ways, and a question was not answered in time".to_owned(),
                ),
                (false, false) => (
                    format!("UDP between this node and {name} is blocked both ways (port {port})"),
                    "no datagram arrives either way".to_owned(),
                ),
            };
            let firewall_place = match (report.udp_arrives_there, peer.udp_arrives_here) {
                (true, false) => "on this node".to_owned(),
                (false, true) => format!("on {name}"),
                (true, true) | (false, false) => format!("on this node and on {name}"),
            };
            Some(
                Finding::failed(fault)
                    .seen(format!("{name} answers by TCP at {address}; {direction}"))
                    .why(impact)
                    .cure(format!("let UDP port {port} in {firewall_place}: `ufw allow {port}/udp`, or `firewall-cmd --permanent --add-port={port}/udp && firewall-cmd --reload`, or `nft insert rule inet filter input udp dport {port} accept`"))
                    .cure(format!("in a cloud, allow UDP {port} between the nodes in the security group")),
            )
        }
        (Err(error), true) => Some(
            Finding::failed(format!("TCP from this node to {name} is blocked (port {port})"))
                .seen(format!("{name} answers by UDP at {address}, and not by TCP: {error}"))
                .why("state, logs and commands go between members by TCP")
                .cure(format!("let TCP port {port} in on {name}, as UDP is")),
        ),
        (Err(error), false) => Some(
            Finding::warning(format!("{} answers neither by UDP nor by TCP", peer.name_and_address()))
                .seen(format!("it is {}; by TCP: {error}", peer.state))
                .why(match peer.state {
                    NodeState::Dead | NodeState::JoinFailed => "what ran there was started elsewhere",
                    NodeState::Joining
                    | NodeState::Alive
                    | NodeState::Unreachable
                    | NodeState::Left => "this node can't tell whether it is off or cut off",
                })
                .cure(format!("look whether {name} is on and `fizz daemon` runs there, and run `fizz doctor` on it"))
                .cure(format!("if it will not come back: `fizz node rm {name}`"))
                .cure(format!("if it is well: let TCP and UDP port {port} through between both")),
        ),
        (Ok(_), true) => None,
    }
}

/// The finding if no packet gets through the mesh to a member.
fn mesh_finding(peer: &Peer) -> Option<Finding> {
    let path = peer.path.as_ref()?;
    if path.measured_mtu.is_some() {
        return None;
    }
    // A member that is down has a finding already.
    peer.report.as_ref().ok()?;
    let (name, port) = (&peer.name, path.port);
    let seen = match path.handshake_age {
        None => "both devices have never agreed on keys".to_owned(),
        Some(ago) => format!("both devices last agreed on keys {ago} ago"),
    };
    Some(
        Finding::failed(format!("nothing passes through the mesh to {name} (UDP port {port})"))
            .seen(format!("not even a small packet is answered; {seen}"))
            .why(format!("containers here and on {name} do not reach each other"))
            .cure(format!("let UDP port {port} in on this node and on {name}: `ufw allow {port}/udp`, or `firewall-cmd --permanent --add-port={port}/udp && firewall-cmd --reload`"))
            .cure(format!("if {name} has another `network.port`: this is the one that it tells; open that one there")),
    )
}

#[cfg(test)]
mod tests {
    use fizz_model::Millis;

    use super::*;
    use crate::{Severity, peer::healthy_peer};

    fn ports(holder: Holder) -> Vec<PortFacts> {
        let port = |protocol, address: &str, setting| PortFacts {
            protocol,
            address: address.parse().unwrap(),
            setting,
            clients: PortClients::Members,
            holder: Ok(holder.clone()),
        };
        vec![
            port("UDP", "0.0.0.0:7780", "cluster.listen"),
            port("TCP", "0.0.0.0:7780", "cluster.listen"),
            port("UDP", "0.0.0.0:7781", "network.port"),
        ]
    }

    fn run_check(change: impl FnOnce(&mut Peer)) -> Check {
        let mut peer = healthy_peer("b");
        change(&mut peer);
        check(&ports(Holder::Fizz), &Ok(vec![peer]))
    }

    fn set_udp_arrives_there(peer: &mut Peer, arrives: bool) {
        peer.report.as_mut().unwrap().udp_arrives_there = arrives;
    }

    #[test]
    fn responsive_members_and_free_ports_are_ok() {
        assert_eq!(run_check(|_| {}).summary, "the other member answers");
        let alone = check(&ports(Holder::Nobody), &Err("no cluster".to_owned()));
        assert_eq!(alone.severity, Severity::Ok);
        assert_eq!(alone.summary, "UDP 7780, TCP 7780 and UDP 7781 are free; no cluster");
    }

    #[test]
    fn the_blocked_direction_is_reported() {
        let inbound = run_check(|peer| (peer.answers_udp, peer.udp_arrives_here) = (false, false));
        assert_eq!(inbound.summary, "UDP from b to this node is blocked (port 7780)");
        assert!(inbound.findings[0].cure[0].starts_with("let UDP port 7780 in on this node:"));
        let outbound = run_check(|peer| {
            peer.answers_udp = false;
            set_udp_arrives_there(peer, false);
        });
        assert_eq!(outbound.summary, "UDP from this node to b is blocked (port 7780)");
        assert!(outbound.findings[0].cure[0].starts_with("let UDP port 7780 in on b:"));
        let both = run_check(|peer| {
            (peer.answers_udp, peer.udp_arrives_here) = (false, false);
            set_udp_arrives_there(peer, false);
        });
        assert_eq!(both.summary, "UDP between this node and b is blocked both ways (port 7780)");
        assert_eq!(both.severity, Severity::Failed);
        let lost = run_check(|peer| peer.answers_udp = false);
        assert_eq!(lost.summary, "UDP between this node and b is lost (port 7780)");
    }

    #[test]
    fn blocked_tcp_is_distinguished_from_a_node_that_is_down() {
        let tcp = run_check(|peer| peer.report = Err("refused".to_owned()));
        assert_eq!(tcp.summary, "TCP from this node to b is blocked (port 7780)");
        let down = run_check(|peer| {
            peer.report = Err("it is dead".to_owned());
            (peer.answers_udp, peer.state) = (false, NodeState::Dead);
            peer.path.as_mut().unwrap().measured_mtu = None;
        });
        assert_eq!(down.summary, "b (192.0.2.2:7780) answers neither by UDP nor by TCP");
        assert_eq!((down.severity, down.findings.len()), (Severity::Warning, 1));
        let no_address = run_check(|peer| peer.address = None);
        assert_eq!(no_address.severity, Severity::Unchecked);
    }

    #[test]
    fn a_blocked_mesh_is_reported_with_its_port() {
        let no_handshake = run_check(|peer| {
            let path = peer.path.as_mut().unwrap();
            (path.measured_mtu, path.handshake_age) = (None, None);
        });
        assert_eq!(no_handshake.summary, "nothing passes through the mesh to b (UDP port 7781)");
        assert!(no_handshake.findings[0].seen.ends_with("never agreed on keys"));
        let old_handshake = run_check(|peer| {
            let path = peer.path.as_mut().unwrap();
            (path.measured_mtu, path.handshake_age) = (None, Some(Millis(180_000)));
        });
        assert!(
            old_handshake.findings[0].seen.ends_with("agreed on keys 3m ago"),
            "{old_handshake:?}"
        );
    }

    #[test]
    fn a_port_of_another_program_is_reported_with_its_holder() {
        let conflict = check(&ports(Holder::Other("dnsmasq (process 9)".to_owned())), &Ok(vec![]));
        assert_eq!(conflict.summary, "UDP port 7780 is taken by dnsmasq (process 9)");
        assert_eq!(conflict.findings.len(), 3);
        assert!(conflict.findings[2].cure[1].contains("`network.port`"));
        let mut metrics = ports(Holder::Other("node_exporter (process 9)".to_owned()));
        metrics.truncate(1);
        metrics[0].clients = PortClients::Prometheus;
        let metrics = check(&metrics, &Ok(vec![]));
        assert_eq!(metrics.severity, Severity::Warning, "the node works without metrics");
        assert!(metrics.findings[0].why.contains("serve its metrics"), "{metrics:?}");
        let mut unchecked = ports(Holder::Nobody);
        unchecked[0].holder = Err("not root".to_owned());
        assert_eq!(check(&unchecked, &Ok(vec![])).severity, Severity::Unchecked);
    }
}
