//! DNS: whether this node answers the queries of its containers, and whether the host's resolvers answer. It also finds DNS
//! loops: resolvers that are this node's own server, or that forward queries back to it.

use std::net::IpAddr;

use fizz_cluster::topology::RESOLVER;

use super::{Check, FactResult, Finding, finding::join_names};

const NAME: &str = "dns";

/// The status of this node's DNS server, which its containers use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DnsServerStatus {
    /// There is none, as this node is in no mesh, or as no daemon runs.
    Disabled,
    /// The daemon has not started it yet.
    Starting,
    /// The daemon could not start it, for this reason.
    Failed(String),
    /// It does not answer over this protocol.
    Unresponsive(&'static str),
    /// It answers.
    Running {
        /// A program of the host that listens on the same port at all addresses.
        other_program: Option<String>,
    },
}

/// One of the host's resolvers (resolv.conf(5)).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolver {
    /// The address.
    pub address: IpAddr,
    /// Whether it is this node's own server.
    pub is_own_server: bool,
    /// Whether it forwards queries back to this node's server.
    pub is_looping: bool,
    /// Whether it has answered a query.
    pub is_responsive: bool,
}

/// This node's DNS server, and the host's resolvers.
#[derive(Clone, Debug)]
pub struct DnsFacts {
    /// The host's resolvers, from /etc/resolv.conf.
    pub resolvers: FactResult<Vec<Resolver>>,
    /// This node's DNS server.
    pub server: DnsServerStatus,
}

pub(super) fn check(facts: &DnsFacts) -> Check {
    let mut findings: Vec<Finding> = server_finding(&facts.server).into_iter().collect();
    let resolvers = match &facts.resolvers {
        Ok(resolvers) => resolvers,
        Err(error) => {
            findings.push(Finding::unchecked(error.clone()));
            return Check::new(NAME, "", findings);
        }
    };
    findings.extend(resolvers.iter().filter_map(resolver_finding));
    if resolvers.is_empty() {
        findings.push(
            Finding::warning("the host has no resolver")
                .seen("/etc/resolv.conf lists no nameserver")
                .why("containers can resolve only cluster names, and images can't be pulled")
                .fix("add `nameserver ADDRESS` to /etc/resolv.conf, or have NetworkManager or systemd-resolved write it"),
        );
    }
    let addresses: Vec<String> =
        resolvers.iter().map(|resolver| resolver.address.to_string()).collect();
    let server_summary = match &facts.server {
        DnsServerStatus::Running { other_program: Some(program) } => format!(
            ", with no loop back to this node; Fizz serves containers alongside {program}, which uses port 53"
        ),
        DnsServerStatus::Running { other_program: None } => {
            ", with no loop back to this node".to_owned()
        }
        DnsServerStatus::Disabled
        | DnsServerStatus::Starting
        | DnsServerStatus::Failed(_)
        | DnsServerStatus::Unresponsive(_) => String::new(),
    };
    let verb = if addresses.len() == 1 { "responds" } else { "respond" };
    Check::new(NAME, format!("{} {verb}{server_summary}", join_names(&addresses)), findings)
}

/// The finding if this node's DNS server does not answer its containers.
fn server_finding(server: &DnsServerStatus) -> Option<Finding> {
    let impact = "containers send all DNS queries to this node, so they can't resolve each other or external names";
    match server {
        DnsServerStatus::Disabled | DnsServerStatus::Running { .. } => None,
        DnsServerStatus::Starting => Some(
            Finding::warning("this node is not answering DNS queries from containers yet")
                .seen("the daemon has not set up its network")
                .why(impact)
                .fix("try again in a minute; if it persists, check the daemon's log: `journalctl -u fizz`"),
        ),
        DnsServerStatus::Failed(reason) => Some(
            Finding::failed("this node is not answering DNS queries from containers")
                .seen(reason)
                .why(impact)
                .fix("if an address is in use, find the program on its port with `ss -lnptu` and stop it; the daemon recovers within seconds"),
        ),
        DnsServerStatus::Unresponsive(protocol) => Some(
            Finding::failed(format!("this node's DNS server does not respond over {protocol}"))
                .seen(format!("Fizz did not answer a query to port 53 of {RESOLVER}, which containers use"))
                .why(impact)
                .fix("allow inbound UDP and TCP port 53 from `lo` and `fz*` in this machine's firewall")
                .fix("check that `nft list table inet fizz` shows the chain `dns_queries`; if not, the daemon's log says why"),
        ),
    }
}

fn resolver_finding(resolver: &Resolver) -> Option<Finding> {
    let address = resolver.address;
    let other_resolver_cure =
        "use another resolver in /etc/resolv.conf, such as your router's or your provider's";
    if resolver.is_own_server {
        return Some(
            Finding::failed(format!("DNS loop: /etc/resolv.conf lists this node's own DNS server, {address}"))
                .seen(format!("`nameserver {address}` is an address where Fizz serves DNS to containers"))
                .why("Fizz forwards external names to the host's resolvers but skips this one, so it has nowhere to forward them")
                .fix(other_resolver_cure),
        );
    }
    if resolver.is_looping {
        return Some(
            Finding::failed(format!("DNS loop: the resolver {address} forwards queries back to this node"))
                .seen("a test query for a name that only Fizz knows was sent to it and came back to this node")
                .why("each query would loop until it hits a limit; Fizz skips this resolver until the loop is fixed")
                .fix(format!("configure {address} to forward only `fizz.internal` names to this node (dnsmasq: `server=/fizz.internal/ADDRESS`), and all others to your router's or your provider's resolver"))
                .fix(other_resolver_cure),
        );
    }
    (!resolver.is_responsive).then(|| {
        Finding::warning(format!("the resolver {address} does not respond"))
            .seen("a query to its UDP port 53 timed out after 2 s")
            .why("every lookup waits for it first; without another resolver, image pulls and external lookups fail")
            .fix(format!("check that {address} is up and its UDP port 53 is reachable"))
            .fix("or remove it from /etc/resolv.conf")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn run_check(changes: &[&dyn Fn(&mut Resolver)]) -> Check {
        let resolver = |change: &&dyn Fn(&mut Resolver)| {
            let address = "192.0.2.53".parse().unwrap();
            let mut resolver =
                Resolver { address, is_own_server: false, is_looping: false, is_responsive: true };
            change(&mut resolver);
            resolver
        };
        let resolvers = Ok(changes.iter().map(resolver).collect());
        check(&DnsFacts { resolvers, server: DnsServerStatus::Running { other_program: None } })
    }

    #[test]
    fn a_dns_loop_fails_and_names_the_resolver() {
        let healthy = run_check(&[&|_| {}]);
        assert_eq!(healthy.summary, "192.0.2.53 responds, with no loop back to this node");
        let own_server = run_check(&[&|resolver| {
            resolver.is_own_server = true;
            resolver.is_responsive = false;
        }]);
        let fault = "DNS loop: /etc/resolv.conf lists this node's own DNS server, 192.0.2.53";
        assert_eq!((own_server.severity, own_server.summary.as_str()), (Severity::Failed, fault));
        let looping = run_check(&[&|_| {}, &|resolver| resolver.is_looping = true]);
        let fault = "DNS loop: the resolver 192.0.2.53 forwards queries back to this node";
        assert_eq!((looping.severity, looping.summary.as_str()), (Severity::Failed, fault));
    }

    #[test]
    fn an_unresponsive_resolver_and_a_missing_one_are_warnings() {
        let unresponsive = run_check(&[&|resolver| resolver.is_responsive = false]);
        assert_eq!(unresponsive.summary, "the resolver 192.0.2.53 does not respond");
        assert_eq!(unresponsive.severity, Severity::Warning);
        assert_eq!(run_check(&[]).summary, "the host has no resolver");
        let unchecked =
            DnsFacts { resolvers: Err("no".to_owned()), server: DnsServerStatus::Disabled };
        let unchecked = check(&unchecked);
        assert_eq!((unchecked.severity, unchecked.summary.as_str()), (Severity::Unchecked, "no"));
    }

    #[test]
    fn a_dns_server_that_does_not_answer_is_reported_even_if_the_hosts_resolvers_are_unknown() {
        let check_server = |server| check(&DnsFacts { resolvers: Err("no".to_owned()), server });
        let failed = check_server(DnsServerStatus::Failed("Address already in use".to_owned()));
        let fault = "this node is not answering DNS queries from containers";
        assert_eq!((failed.severity, failed.summary.as_str()), (Severity::Failed, fault));
        assert_eq!(failed.findings[0].seen, "Address already in use");
        let unresponsive = check_server(DnsServerStatus::Unresponsive("TCP"));
        let fault = "this node's DNS server does not respond over TCP";
        assert_eq!(
            (unresponsive.severity, unresponsive.summary.as_str()),
            (Severity::Failed, fault)
        );
        assert_eq!(check_server(DnsServerStatus::Starting).severity, Severity::Warning);
    }
}
