//! Forwarding: whether this machine forwards packets between containers and nodes, and whether a firewall blocks these
//! packets or the DNS queries of containers.

use super::{
    BlockingChain, Check, FactResult, Finding, MeshMode, NetfilterHook, docker_user,
    finding::join_names,
};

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
    /// The rules in the chain `DOCKER-USER` that may block packets.
    pub docker_user_rules: FactResult<Vec<String>>,
}

pub(super) fn check(facts: &ForwardingFacts, mesh: MeshMode) -> Check {
    if mesh == MeshMode::Disabled {
        return Check::new(NAME, "the mesh is disabled: the runtime handles forwarding", vec![]);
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
            findings.push(Finding::unchecked(format!("can't check firewall rules: {error}")))
        }
    }
    findings.extend(docker_user::finding(&facts.docker_user_rules, facts.has_mesh));
    let summary = match (&facts.ipv4, &facts.blocking_chains) {
        (Ok(true), Ok(Ok(chains))) if chains.is_empty() => {
            "on, and no firewall rule drops forwarded packets".to_owned()
        }
        (_, Ok(Ok(chains))) if !chains.is_empty() => {
            let names: Vec<String> = chains.iter().map(description).collect();
            format!("the daemon adds rules for its interfaces to {}", join_names(&names))
        }
        (_, _) => "off; the daemon turns it on in a cluster".to_owned(),
    };
    Check::new(NAME, summary, findings)
}

fn setting_finding(value: &FactResult<bool>, setting: &str, has_mesh: bool) -> Option<Finding> {
    match value {
        Ok(true) => None,
        Ok(false) if !has_mesh => None,
        Ok(false) => {
            let finding = Finding::failed(format!("forwarding is off ({setting})"))
                .seen(format!("{setting} is 0; the daemon sets it to 1 every few seconds, so something keeps resetting it or prevents that"))
                .why("packets between containers on different nodes, and to published ports, are dropped")
                .fix(format!("run `sysctl -w {setting}=1`"))
                .fix(format!("to make it permanent, add `{setting} = 1` to /etc/sysctl.d/90-fizz.conf, and remove any line that sets it to 0 (`grep -r forward /etc/sysctl.d /etc/sysctl.conf`)"));
            // The kernel's ip-sysctl, `accept_ra`.
            let accept_ra_cure = "a forwarding host ignores router advertisements: if its default route depends on them, also add `net.ipv6.conf.LINK.accept_ra = 2` for the interface in `ip -6 route show default`";
            Some(if setting.contains("ipv6") { finding.fix(accept_ra_cure) } else { finding })
        }
        Err(error) => Some(Finding::unchecked(format!("{setting}: {error}"))),
    }
}

fn no_ipv6_finding(has_mesh: bool) -> Finding {
    let fault = "the kernel has no IPv6";
    let finding = if has_mesh { Finding::failed(fault) } else { Finding::warning(fault) };
    finding
        .seen("/proc/sys/net/ipv6 does not exist")
        .why("the mesh needs IPv6: nodes reach each other through it at their own IPv6 addresses")
        .fix("remove `ipv6.disable=1` from the kernel command line (`cat /proc/cmdline`) and reboot; to disable IPv6 for everything but Fizz, set `net.ipv6.conf.all.disable_ipv6 = 1` in /etc/sysctl.d")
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
        NetfilterHook::Forward => (
            "packets",
            "every table must accept a packet, so containers here can't reach other nodes' containers or external hosts",
        ),
        NetfilterHook::Input => (
            "DNS queries",
            "containers send DNS queries to this machine on UDP and TCP port 53, so they can't resolve any names",
        ),
    };
    let fault = format!("a firewall drops containers' {blocked}: {}", description(chain));
    let finding = if facts.has_mesh { Finding::failed(fault) } else { Finding::warning(fault) };
    let finding = finding
        .seen(format!(
            "it blocks all traffic from {} to {}",
            chain.incoming_link, chain.outgoing_link
        ))
        .why(impact);
    Some(finding.fix(exception_command(chain)))
}

/// The command that adds an exception for containers' packets to a chain.
fn exception_command(blocking_chain: &BlockingChain) -> String {
    let BlockingChain { family, table, name, .. } = blocking_chain;
    let program = if family == "ip6" { "ip6tables" } else { "iptables" };
    let insert = format!("nft insert rule {family} {table} {name}");
    if table == FIREWALLD {
        return "run `for l in fz+ fizz-mesh; do firewall-cmd --zone=trusted --add-interface=$l; done`; the daemon does this automatically within a minute, and `--permanent` keeps it across firewalld restarts".to_owned();
    }
    let command = match (blocking_chain.hook, blocking_chain.is_iptables) {
        (NetfilterHook::Forward, true) => format!(
            "for l in fz+ fizz-mesh; do {program} -I {name} -i $l -j ACCEPT; {program} -I {name} -o $l -j ACCEPT; done"
        ),
        (NetfilterHook::Input, true) => format!(
            "for p in udp tcp; do {program} -I {name} -i fz+ -p $p -m $p --dport 53 -j ACCEPT; done"
        ),
        (NetfilterHook::Forward, false) => format!(
            "for l in 'fz*' fizz-mesh; do {insert} iifname \"\\\"$l\\\"\" accept; {insert} oifname \"\\\"$l\\\"\" accept; done"
        ),
        (NetfilterHook::Input, false) => {
            format!("{insert} 'iifname \"fz*\" meta l4proto {{ tcp, udp }} th dport 53 accept'")
        }
    };
    if blocking_chain.is_iptables {
        format!(
            "run `{command}`; the daemon does this automatically within a minute if `{program}` is installed"
        )
    } else {
        format!("run `{command}`, and add the rules to /etc/nftables.conf to keep them")
    }
}

fn no_nft_finding(error: &str, has_mesh: bool) -> Finding {
    let fault = "`nft` is not installed";
    let finding = if has_mesh { Finding::failed(fault) } else { Finding::warning(fault) };
    finding
        .seen(error)
        .why("in a cluster, the daemon needs it to set up its tables and does not start without it")
        .fix("Debian, Ubuntu: `apt-get install nftables`; Fedora: `dnf install nftables`; Arch: `pacman -S nftables`")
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
            docker_user_rules: Ok(vec![]),
        }
    }

    fn blocking_chain(family: &str, table: &str, name: &str, is_iptables: bool) -> BlockingChain {
        BlockingChain {
            hook: NetfilterHook::Forward,
            family: family.to_owned(),
            table: table.to_owned(),
            name: name.to_owned(),
            is_iptables,
            incoming_link: "fz...".to_owned(),
            outgoing_link: "fizz-mesh".to_owned(),
        }
    }

    fn run_check(facts: &ForwardingFacts) -> Check {
        check(facts, MeshMode::Auto)
    }

    #[test]
    fn disabled_forwarding_fails_only_in_a_mesh() {
        assert_eq!(
            run_check(&facts(true)).summary,
            "on, and no firewall rule drops forwarded packets"
        );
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
            "the daemon adds rules for its interfaces to chain FORWARD of table ip filter"
        );
        let input = BlockingChain {
            hook: NetfilterHook::Input,
            ..blocking_chain("inet", "filter", "input", false)
        };
        let input = run_check(&facts_with(true, input));
        assert!(input.summary.starts_with("a firewall drops containers' DNS queries"));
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
