//! Forwarding: whether this machine forwards packets between containers and nodes, and whether a firewall blocks these
//! packets or the DNS queries of containers. The *mesh* is the WireGuard network between the nodes.

use super::{BlockingChain, Check, FactResult, Finding, Hook, MeshMode, finding::join_names};

const NAME: &str = "forwarding";

/// firewalld's table. Only firewalld may change its rules.
const FIREWALLD: &str = "firewalld";

/// IP forwarding, and the firewalls that could prevent it.
#[derive(Clone, Debug)]
pub struct ForwardingFacts {
    /// Whether this node is in a mesh.
    pub has_mesh: bool,
    /// The setting `net.ipv4.ip_forward`.
    pub ipv4: FactResult<bool>,
    /// The setting `net.ipv6.conf.all.forwarding`. `None`: the machine has no IPv6.
    pub ipv6: FactResult<Option<bool>>,
    /// The firewall chains that block containers' packets, or the error if the program `nft` is missing.
    pub blocking_chains: FactResult<Result<Vec<BlockingChain>, String>>,
    /// Whether `iptables` is installed. The daemon needs it to add exceptions to iptables' own chains.
    pub has_iptables: bool,
}

pub(super) fn check(facts: &ForwardingFacts, mesh: MeshMode) -> Check {
    if mesh == MeshMode::Disabled {
        return Check::new(NAME, "no mesh is wanted: the runtime sees to it", vec![]);
    }
    let mut findings = vec![];
    if facts.ipv6 == Ok(None) {
        findings.push(no_ipv6_finding(facts.has_mesh));
    }
    let ipv6 = facts.ipv6.clone().map(|ipv6| ipv6.unwrap_or(true));
    for (value, setting) in
        [(&facts.ipv4, "net.ipv4.ip_forward"), (&ipv6, "net.ipv6.conf.all.forwarding")]
    {
        findings.extend(setting_finding(value, setting, facts.has_mesh));
    }
    match &facts.blocking_chains {
        Ok(Ok(chains)) => {
            findings.extend(chains.iter().filter_map(|chain| chain_finding(chain, facts)))
        }
        Ok(Err(error)) => findings.push(no_nft_finding(error, facts.has_mesh)),
        Err(error) => {
            findings.push(Finding::unchecked(format!("filters were not looked at: {error}")))
        }
    }
    let summary = match (&facts.ipv4, &facts.blocking_chains) {
        (Ok(true), Ok(Ok(chains))) if chains.is_empty() => {
            "on, and no filter drops what is led on".to_owned()
        }
        (_, Ok(Ok(chains))) if !chains.is_empty() => {
            let names: Vec<String> = chains.iter().map(description).collect();
            format!("the daemon opens {} for its links", join_names(&names))
        }
        (_, _) => "off; the daemon switches it on in a cluster".to_owned(),
    };
    Check::new(NAME, summary, findings)
}

fn setting_finding(value: &FactResult<bool>, setting: &str, has_mesh: bool) -> Option<Finding> {
    match value {
        Ok(true) => None,
        Ok(false) if !has_mesh => None,
        Ok(false) => {
            let finding = Finding::failed(format!("forwarding is off ({setting})"))
                .seen(format!("{setting} is 0; the daemon sets it to 1 when it starts, so that something set it back since"))
                .why("packets between containers of different nodes, and to published ports, are dropped")
                .cure(format!("`sysctl -w {setting}=1`"))
                .cure(format!("so that it stays: put `{setting} = 1` into /etc/sysctl.d/90-fizz.conf, and take 0 out of the other files there (`grep -r forward /etc/sysctl.d /etc/sysctl.conf`)"));
            // The kernel's ip-sysctl, `accept_ra`.
            let accept_ra_cure = "a host that forwards ignores router advertisements: where its own default route comes by them, put `net.ipv6.conf.LINK.accept_ra = 2` there too, for the link of `ip -6 route show default`";
            Some(if setting.contains("ipv6") { finding.cure(accept_ra_cure) } else { finding })
        }
        Err(error) => Some(Finding::unchecked(format!("{setting}: {error}"))),
    }
}

fn no_ipv6_finding(has_mesh: bool) -> Finding {
    let fault = "the kernel has no IPv6";
    let finding = if has_mesh { Finding::failed(fault) } else { Finding::warning(fault) };
    finding
        .seen("there is no /proc/sys/net/ipv6")
        .why("nodes reach each other through the mesh by IPv6 addresses of their own: without them there is no mesh")
        .cure("take `ipv6.disable=1` out of the kernel's command line (`cat /proc/cmdline`), and restart the machine; to have no IPv6 but Fizz's, set `net.ipv6.conf.all.disable_ipv6 = 1` in /etc/sysctl.d")
}

/// A chain as text, such as `chain FORWARD of table ip filter`.
fn description(chain: &BlockingChain) -> String {
    format!("chain {} of table {} {}", chain.name, chain.family, chain.table)
}

fn chain_finding(chain: &BlockingChain, facts: &ForwardingFacts) -> Option<Finding> {
    let has_daemon_exception = chain.table == FIREWALLD || chain.is_iptables && facts.has_iptables;
    if has_daemon_exception && !facts.has_mesh {
        return None;
    }
    let (blocked, impact) = match chain.hook {
        Hook::Forward => (
            "packets",
            "a packet passes only if every table lets it: containers here do not reach those of other nodes, or the outside",
        ),
        Hook::Input => (
            "questions for names",
            "containers ask this machine for names, by UDP and TCP port 53: they find nobody, neither here nor outside",
        ),
    };
    let fault = format!("a firewall drops containers' {blocked}: {}", description(chain));
    let finding = if facts.has_mesh { Finding::failed(fault) } else { Finding::warning(fault) };
    let finding = finding
        .seen(format!(
            "it lets nothing pass from {} to {}",
            chain.incoming_link, chain.outgoing_link
        ))
        .why(impact);
    Some(finding.cure(exception_command(chain)))
}

/// The command that adds an exception for containers' packets to a chain.
fn exception_command(blocking_chain: &BlockingChain) -> String {
    let BlockingChain { family, table, name, .. } = blocking_chain;
    let program = if family == "ip6" { "ip6tables" } else { "iptables" };
    let insert = format!("nft insert rule {family} {table} {name}");
    if table == FIREWALLD {
        return "`for l in fz+ fizz-mesh; do firewall-cmd --zone=trusted --add-interface=$l; done`; the daemon does so by itself within a minute, and `--permanent` keeps it over a restart of firewalld".to_owned();
    }
    let command = match (blocking_chain.hook, blocking_chain.is_iptables) {
        (Hook::Forward, true) => format!(
            "for l in fz+ fizz-mesh; do {program} -I {name} -i $l -j ACCEPT; {program} -I {name} -o $l -j ACCEPT; done"
        ),
        (Hook::Input, true) => format!(
            "for p in udp tcp; do {program} -I {name} -i fz+ -p $p -m $p --dport 53 -j ACCEPT; done"
        ),
        (Hook::Forward, false) => format!(
            "for l in 'fz*' fizz-mesh; do {insert} iifname \"\\\"$l\\\"\" accept; {insert} oifname \"\\\"$l\\\"\" accept; done"
        ),
        (Hook::Input, false) => {
            format!("{insert} 'iifname \"fz*\" meta l4proto {{ tcp, udp }} th dport 53 accept'")
        }
    };
    if blocking_chain.is_iptables {
        format!(
            "`{command}`; the daemon does so by itself within a minute where `{program}` is installed"
        )
    } else {
        format!("`{command}`, and the same rules in /etc/nftables.conf, so that they stay")
    }
}

fn no_nft_finding(error: &str, has_mesh: bool) -> Finding {
    let fault = "the program `nft` is missing";
    let finding = if has_mesh { Finding::failed(fault) } else { Finding::warning(fault) };
    finding
        .seen(error)
        .why("in a cluster the daemon sets its tables with it, and does not start without it")
        .cure("Debian, Ubuntu: `apt-get install nftables`; Fedora: `dnf install nftables`; Arch: `pacman -S nftables`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn facts(has_mesh: bool) -> ForwardingFacts {
        ForwardingFacts {
            has_mesh,
            ipv4: Ok(true),
            ipv6: Ok(Some(true)),
            blocking_chains: Ok(Ok(vec![])),
            has_iptables: true,
        }
    }

    fn blocking_chain(family: &str, table: &str, name: &str, is_iptables: bool) -> BlockingChain {
        let (family, table, name) = (family.to_owned(), table.to_owned(), name.to_owned());
        let (incoming_link, outgoing_link) = ("fz...".to_owned(), "fizz-mesh".to_owned());
        BlockingChain {
            hook: Hook::Forward,
            family,
            table,
            name,
            is_iptables,
            incoming_link,
            outgoing_link,
        }
    }

    fn run_check(facts: &ForwardingFacts) -> Check {
        check(facts, MeshMode::Auto)
    }

    #[test]
    fn disabled_forwarding_fails_only_in_a_mesh() {
        assert_eq!(run_check(&facts(true)).summary, "on, and no filter drops what is led on");
        let off = |has_mesh| ForwardingFacts { ipv4: Ok(false), ..facts(has_mesh) };
        assert_eq!(run_check(&off(false)).severity, Severity::Ok);
        assert_eq!(run_check(&off(true)).summary, "forwarding is off (net.ipv4.ip_forward)");
        let ipv6_severity = |ipv6| run_check(&ForwardingFacts { ipv6, ..facts(true) }).severity;
        assert_eq!(ipv6_severity(Ok(Some(false))), Severity::Failed);
        assert_eq!(ipv6_severity(Ok(None)), Severity::Failed, "the kernel has no IPv6");
        assert_eq!(ipv6_severity(Err("no".to_owned())), Severity::Unchecked);
        assert_eq!(check(&off(true), MeshMode::Disabled).severity, Severity::Ok);
    }

    #[test]
    fn the_advice_for_ipv6_keeps_a_default_route_from_router_advertisements() {
        let check = run_check(&ForwardingFacts { ipv6: Ok(Some(false)), ..facts(true) });
        assert!(check.findings[0].cure.iter().any(|cure| cure.contains("accept_ra = 2")));
    }

    #[test]
    fn a_blocking_chain_is_reported_with_its_table_and_the_command_for_an_exception() {
        let facts_with = |has_mesh, chain| ForwardingFacts {
            blocking_chains: Ok(Ok(vec![chain])),
            ..facts(has_mesh)
        };
        let native = || blocking_chain("inet", "filter", "forward", false);
        let failure = run_check(&facts_with(true, native()));
        let fault = "a firewall drops containers' packets: chain forward of table inet filter";
        assert_eq!((failure.severity, failure.summary.as_str()), (Severity::Failed, fault));
        assert!(
            failure.findings[0].cure[0].contains("nft insert rule inet filter forward iifname")
        );
        assert_eq!(run_check(&facts_with(false, native())).severity, Severity::Warning);
        let firewalld = run_check(&facts_with(
            true,
            blocking_chain("inet", "firewalld", "filter_FORWARD", false),
        ));
        assert!(firewalld.findings[0].cure[0].contains("firewall-cmd --zone=trusted"));
        let before = run_check(&facts_with(
            false,
            blocking_chain("inet", "firewalld", "filter_FORWARD", false),
        ));
        assert_eq!(before.severity, Severity::Ok, "the daemon adds an exception");
        let docker = || blocking_chain("ip", "filter", "FORWARD", true);
        assert_eq!(run_check(&facts_with(true, docker())).severity, Severity::Failed);
        let before = run_check(&facts_with(false, docker()));
        assert_eq!(before.severity, Severity::Ok, "the daemon adds an exception");
        assert_eq!(
            before.summary,
            "the daemon opens chain FORWARD of table ip filter for its links"
        );
        let input =
            BlockingChain { hook: Hook::Input, ..blocking_chain("inet", "filter", "input", false) };
        let input = run_check(&facts_with(true, input));
        assert!(input.summary.starts_with("a firewall drops containers' questions for names"));
        assert!(input.findings[0].cure[0].contains("th dport 53 accept"));
        let without_iptables =
            ForwardingFacts { has_iptables: false, ..facts_with(false, docker()) };
        assert_eq!(run_check(&without_iptables).severity, Severity::Warning);
    }

    #[test]
    fn a_missing_nft_fails_in_a_mesh_and_warns_otherwise() {
        let severity = |has_mesh| {
            let blocking_chains = Ok(Err("no such file".to_owned()));
            run_check(&ForwardingFacts { blocking_chains, ..facts(has_mesh) }).severity
        };
        assert_eq!((severity(true), severity(false)), (Severity::Failed, Severity::Warning));
        let unchecked =
            ForwardingFacts { blocking_chains: Err("only root".to_owned()), ..facts(true) };
        assert_eq!(run_check(&unchecked).severity, Severity::Unchecked);
    }
}
