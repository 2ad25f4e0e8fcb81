//! Finds firewall chains that block containers' packets: forwarded packets, and DNS queries to this machine. It reads the
//! output of `nft --json list ruleset` (libnftables-json(5)) and, for legacy iptables, that of `iptables-legacy -S`.
//!
//! Only matches on interfaces (links, as in `ip link`) are evaluated, and a rule with any other match is skipped. So a
//! chain that accepts containers' packets by their addresses is reported as blocking. Packets to this machine have an
//! exception: a rule that accepts anything from a container's interface counts as one that accepts DNS queries.

use std::collections::BTreeMap;

use serde_json::Value;

use super::FactResult;

/// The largest depth of jumps between chains, as in the kernel (NFT_JUMP_STACK_SIZE).
const DEPTH_MAX: u32 = 16;

/// The name of Fizz's own tables.
const OWN_TABLE: &str = "fizz";

/// A netfilter hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetfilterHook {
    /// Packets that are forwarded.
    Forward,
    /// Packets for this machine.
    Input,
}

/// A chain that blocks containers' packets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockingChain {
    /// The hook of the chain.
    pub hook: NetfilterHook,
    /// The address family: `ip`, `ip6` or `inet`.
    pub family: String,
    /// The table.
    pub table: String,
    /// The name of the chain.
    pub name: String,
    /// Whether it is a chain of iptables, either `iptables-legacy` or `iptables-nft`.
    pub is_iptables: bool,
    /// The incoming link of a blocked packet.
    pub incoming_link: String,
    /// The outgoing link of that packet.
    pub outgoing_link: String,
}

/// The outgoing link of packets for this machine. No real link can have this name.
const THIS_MACHINE: &str = "this machine";

/// The incoming and the outgoing link of a packet.
#[derive(Clone, Copy)]
struct Flow<'a> {
    incoming: &'a str,
    outgoing: &'a str,
}

#[derive(Debug, Default)]
struct Chain {
    hook: Option<NetfilterHook>,
    drops_by_default: bool,
    rules: Vec<Rule>,
}

#[derive(Debug, Default)]
struct Rule {
    links: Vec<LinkMatch>,
    /// Whether it has matches on anything but links.
    has_other_matches: bool,
    verdict: Option<Verdict>,
}

#[derive(Debug)]
struct LinkMatch {
    is_incoming: bool,
    is_negated: bool,
    names: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    Accept,
    Drop,
    Jump(String),
    Goto(String),
    Return,
}

/// The verdict of a whole chain for a packet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChainVerdict {
    Accepted,
    Dropped,
    /// The end of the chain was reached without a verdict.
    EndReached,
}

type Chains = BTreeMap<String, Chain>;

/// The chains of an nftables ruleset that block packets between these links, or from the first one to other links.
/// `json`: the output of `nft --json list ruleset`.
pub fn blocking_chains(json: &str, links: &[&str]) -> FactResult<Vec<BlockingChain>> {
    let ruleset: Value = serde_json::from_str(json)
        .map_err(|error| format!("can't parse the output of `nft --json list ruleset`: {error}"))?;
    let mut tables: BTreeMap<(String, String), Chains> = BTreeMap::new();
    for item in ruleset["nftables"].as_array().into_iter().flatten() {
        if let Some(value) = item.get("chain") {
            let chain = tables
                .entry(table_key(value))
                .or_default()
                .entry(text_field(value, "name"))
                .or_default();
            chain.hook = if value["type"] == "filter" { parse_hook(&value["hook"]) } else { None };
            chain.drops_by_default = value["policy"] == "drop";
        }
        if let Some(value) = item.get("rule") {
            let chain = tables
                .entry(table_key(value))
                .or_default()
                .entry(text_field(value, "chain"))
                .or_default();
            chain.rules.push(parse_rule(&value["expr"]));
        }
    }
    let mut blocking_chains = vec![];
    for ((family, table), chains) in tables.iter().filter(|((_, table), _)| table != OWN_TABLE) {
        if !matches!(family.as_str(), "ip" | "ip6" | "inet") {
            continue;
        }
        blocking_chains.extend(first_blocked_flows(chains, links).map(|(chain, hook, flow)| {
            BlockingChain {
                hook,
                family: family.clone(),
                table: table.clone(),
                is_iptables: table == "filter" && builtin_hook(chain).is_some() && family != "inet",
                name: chain.to_owned(),
                incoming_link: flow.incoming.to_owned(),
                outgoing_link: flow.outgoing.to_owned(),
            }
        }));
    }
    Ok(blocking_chains)
}

/// The same for legacy iptables. `family`: `ip` or `ip6`. `rules`: the output of `iptables-legacy -S`.
#[must_use]
pub fn legacy_blocking_chains(family: &str, rules: &str, links: &[&str]) -> Vec<BlockingChain> {
    let mut chains = Chains::new();
    for line in rules.lines() {
        let words: Vec<&str> = line.split_ascii_whitespace().collect();
        match words[..] {
            ["-P", name, policy] => {
                let chain = chains.entry(name.to_owned()).or_default();
                chain.hook = builtin_hook(name);
                chain.drops_by_default = policy == "DROP";
            }
            ["-N", name] => drop(chains.entry(name.to_owned()).or_default()),
            ["-A", name, ..] => {
                let rule = parse_legacy_rule(words.get(2..).unwrap_or_default());
                chains.entry(name.to_owned()).or_default().rules.push(rule);
            }
            _ => {}
        }
    }
    let blocking = first_blocked_flows(&chains, links).map(|(chain, hook, flow)| BlockingChain {
        hook,
        family: family.to_owned(),
        table: "filter".to_owned(),
        name: chain.to_owned(),
        is_iptables: true,
        incoming_link: flow.incoming.to_owned(),
        outgoing_link: flow.outgoing.to_owned(),
    });
    blocking.collect()
}

/// The hook of a built-in chain of iptables.
fn builtin_hook(chain: &str) -> Option<NetfilterHook> {
    match chain {
        "FORWARD" => Some(NetfilterHook::Forward),
        "INPUT" => Some(NetfilterHook::Input),
        _ => None,
    }
}

fn parse_hook(name: &Value) -> Option<NetfilterHook> {
    builtin_hook(&name.as_str()?.to_uppercase())
}

/// The base chains that block packets, each with its hook and the first flow that it blocks.
fn first_blocked_flows<'a>(
    chains: &'a Chains,
    links: &'a [&'a str],
) -> impl Iterator<Item = (&'a str, NetfilterHook, Flow<'a>)> {
    let base_chains = chains.iter().filter_map(|(name, chain)| Some((name, chain, chain.hook?)));
    base_chains.filter_map(move |(name, chain, hook)| {
        let flow = flows(hook, links).into_iter().find(|flow| {
            match evaluate(chains, chain, *flow, 0) {
                ChainVerdict::Accepted => false,
                ChainVerdict::Dropped => true,
                ChainVerdict::EndReached => chain.drops_by_default,
            }
        })?;
        Some((name.as_str(), hook, flow))
    })
}

/// The flows that the chains of a hook must let pass.
fn flows<'a>(hook: NetfilterHook, links: &[&'a str]) -> Vec<Flow<'a>> {
    let mut flows = Vec::new();
    let outgoing = match hook {
        NetfilterHook::Forward => {
            for &incoming in links {
                let others = links.iter().filter(|link| **link != incoming);
                flows.extend(others.map(|&outgoing| Flow { incoming, outgoing }));
            }
            "any other link"
        }
        NetfilterHook::Input => THIS_MACHINE,
    };
    if let Some(&incoming) = links.first() {
        flows.push(Flow { incoming, outgoing });
    }
    flows
}

/// Evaluates a chain for a packet.
fn evaluate(chains: &Chains, chain: &Chain, flow: Flow<'_>, depth: u32) -> ChainVerdict {
    for rule in chain.rules.iter().filter(|rule| rule.matches(flow)) {
        let (target, is_goto) = match &rule.verdict {
            None => continue,
            Some(Verdict::Accept) => return ChainVerdict::Accepted,
            Some(Verdict::Drop) => return ChainVerdict::Dropped,
            Some(Verdict::Return) => return ChainVerdict::EndReached,
            Some(Verdict::Jump(name)) => (name, false),
            Some(Verdict::Goto(name)) => (name, true),
        };
        if depth >= DEPTH_MAX {
            continue;
        }
        let Some(target_chain) = chains.get(target) else { continue };
        let result = evaluate(chains, target_chain, flow, depth + 1);
        if is_goto || result != ChainVerdict::EndReached {
            return result;
        }
    }
    ChainVerdict::EndReached
}

impl Rule {
    /// Whether a rule matches a packet whose links are known, but nothing else.
    fn matches(&self, flow: Flow<'_>) -> bool {
        let matches_links = self.links.iter().all(|link_match| {
            let link = if link_match.is_incoming { flow.incoming } else { flow.outgoing };
            link_match.names.iter().any(|name| matches_name(name, link)) != link_match.is_negated
        });
        let accepts_input = flow.outgoing == THIS_MACHINE && self.verdict == Some(Verdict::Accept);
        (!self.has_other_matches || accepts_input && !self.links.is_empty()) && matches_links
    }
}

/// Whether a link has this name. The name may end in a wildcard: `*` in nftables, `+` in iptables.
fn matches_name(name: &str, link: &str) -> bool {
    let prefix = name.strip_suffix('*').or_else(|| name.strip_suffix('+'));
    prefix.map_or(name == link, |prefix| link.starts_with(prefix))
}

fn text_field(object: &Value, key: &str) -> String {
    object[key].as_str().unwrap_or_default().to_owned()
}

fn table_key(value: &Value) -> (String, String) {
    (text_field(value, "family"), text_field(value, "table"))
}

fn parse_rule(expressions: &Value) -> Rule {
    let mut rule = Rule::default();
    for expression in expressions.as_array().into_iter().flatten() {
        let Some((key, value)) = expression.as_object().and_then(|fields| fields.iter().next())
        else {
            continue;
        };
        match key.as_str() {
            "match" => match parse_link_match(value) {
                Some(link_match) => rule.links.push(link_match),
                None => rule.has_other_matches = true,
            },
            "accept" => rule.verdict = Some(Verdict::Accept),
            "drop" | "reject" => rule.verdict = Some(Verdict::Drop),
            "return" => rule.verdict = Some(Verdict::Return),
            "jump" => rule.verdict = Some(Verdict::Jump(text_field(value, "target"))),
            "goto" => rule.verdict = Some(Verdict::Goto(text_field(value, "target"))),
            // They have no effect on the verdict.
            "counter" | "log" | "comment" => {}
            // Such as verdict maps, limits and iptables extensions.
            _ => rule.has_other_matches = true,
        }
    }
    rule
}

fn parse_link_match(value: &Value) -> Option<LinkMatch> {
    let is_incoming = match value["left"]["meta"]["key"].as_str()? {
        "iifname" | "iif" => true,
        "oifname" | "oif" => false,
        _ => return None,
    };
    let right = &value["right"];
    let names = match right {
        Value::String(name) => vec![name.clone()],
        Value::Object(set) => {
            let names = set.get("set")?.as_array()?.iter();
            names.map(|name| name.as_str().map(str::to_owned)).collect::<Option<_>>()?
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) => return None,
    };
    Some(LinkMatch { is_incoming, is_negated: value["op"] == "!=", names })
}

fn parse_legacy_rule(words: &[&str]) -> Rule {
    let mut rule = Rule::default();
    let mut is_negated = false;
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match *word {
            "!" => is_negated = true,
            "-i" | "-o" => {
                let names = words.next().map(|text| (*text).to_owned()).into_iter().collect();
                rule.links.push(LinkMatch { is_incoming: *word == "-i", is_negated, names });
                is_negated = false;
            }
            "-j" | "-g" => {
                let target = words.next().copied().unwrap_or_default();
                rule.verdict = Some(match (*word, target) {
                    (_, "ACCEPT") => Verdict::Accept,
                    (_, "DROP") => Verdict::Drop,
                    (_, "REJECT") => return Rule { verdict: Some(Verdict::Drop), ..rule },
                    (_, "RETURN") => Verdict::Return,
                    ("-g", chain) => Verdict::Goto(chain.to_owned()),
                    (_, chain) => Verdict::Jump(chain.to_owned()),
                });
            }
            _ => {
                rule.has_other_matches = true;
                is_negated = false;
            }
        }
    }
    rule
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const LINKS: [&str; 2] = ["fz...", "fizz-mesh"];

    fn base_chain(name: &str, policy: &str) -> Value {
        json!({"chain": {"family": "inet", "table": "f", "name": name, "type": "filter",
            "hook": "forward", "prio": 0, "policy": policy}})
    }

    fn regular_chain(name: &str) -> Value {
        json!({"chain": {"family": "inet", "table": "f", "name": name}})
    }

    fn rule(chain: &str, expr: Value) -> Value {
        json!({"rule": {"family": "inet", "table": "f", "chain": chain, "expr": expr}})
    }

    fn link_match(key: &str, right: Value) -> Value {
        json!({"match": {"op": "==", "left": {"meta": {"key": key}}, "right": right}})
    }

    /// The links of the first packet that a ruleset blocks.
    fn blocked_links(items: Vec<Value>) -> Option<(String, String)> {
        let chains = blocking_chains(&json!({ "nftables": items }).to_string(), &LINKS).unwrap();
        chains.first().map(|chain| (chain.incoming_link.clone(), chain.outgoing_link.clone()))
    }

    #[test]
    fn a_forward_chain_that_drops_is_blocking_unless_it_accepts_both_directions() {
        let accept = json!({"accept": null});
        assert_eq!(blocked_links(vec![base_chain("fwd", "accept")]), None);
        let container_to_mesh = Some(("fz...".to_owned(), "fizz-mesh".to_owned()));
        assert_eq!(blocked_links(vec![base_chain("fwd", "drop")]), container_to_mesh);
        let accepts_both =
            rule("fwd", json!([link_match("iifname", json!({"set": LINKS})), accept]));
        assert_eq!(blocked_links(vec![base_chain("fwd", "drop"), accepts_both]), None);
        let accepts_wildcard =
            rule("fwd", json!([link_match("iifname", json!("f*")), {"counter": {}}, accept]));
        assert_eq!(blocked_links(vec![base_chain("fwd", "drop"), accepts_wildcard]), None);
        let accepts_one = rule("fwd", json!([link_match("iifname", json!("fz...")), accept]));
        let mesh_to_container = Some(("fizz-mesh".to_owned(), "fz...".to_owned()));
        assert_eq!(blocked_links(vec![base_chain("fwd", "drop"), accepts_one]), mesh_to_container);
        let by_address = json!({"match": {"op": "==", "left": {"payload": {"protocol": "ip",
            "field": "saddr"}}, "right": "10.0.0.1"}});
        let accepts_address = rule("fwd", json!([by_address, accept]));
        assert_eq!(
            blocked_links(vec![base_chain("fwd", "drop"), accepts_address]),
            container_to_mesh
        );
    }

    #[test]
    fn an_input_chain_that_drops_is_blocking_unless_it_accepts_something_from_containers() {
        let mut input = base_chain("in", "drop");
        input["chain"]["hook"] = json!("input");
        let container_to_machine = Some(("fz...".to_owned(), "this machine".to_owned()));
        assert_eq!(blocked_links(vec![input.clone()]), container_to_machine);
        let port = json!({"match": {"op": "==", "left": {"payload": {"protocol": "udp",
            "field": "dport"}}, "right": 53}});
        let accept = json!({"accept": null});
        let accepts_port = rule("in", json!([port, accept]));
        assert_eq!(blocked_links(vec![input.clone(), accepts_port]), container_to_machine);
        let accepts_dns = rule("in", json!([link_match("iifname", json!("fz*")), port, accept]));
        assert_eq!(blocked_links(vec![input, accepts_dns]), None);
        let ufw = "-P INPUT DROP\n-P FORWARD ACCEPT\n-A INPUT -j ufw-before-input\n";
        assert_eq!(legacy_blocking_chains("ip", ufw, &LINKS)[0].hook, NetfilterHook::Input);
        let with_exception = format!("{ufw}-A INPUT -i fz+ -p udp -m udp --dport 53 -j ACCEPT\n");
        assert_eq!(legacy_blocking_chains("ip", &with_exception, &LINKS), vec![]);
    }

    #[test]
    fn jumps_are_followed_and_a_final_reject_is_blocking() {
        let jump = |target: &str| rule("fwd", json!([{"jump": {"target": target}}]));
        let reject = rule("fwd", json!([{"reject": {"type": "icmpx"}}]));
        let accepts_containers =
            rule("users", json!([link_match("iifname", json!("f*")), {"accept": null}]));
        let with_jump = vec![
            base_chain("fwd", "accept"),
            regular_chain("users"),
            jump("users"),
            reject.clone(),
        ];
        assert!(blocked_links(with_jump.clone()).is_some());
        let mut with_exception = with_jump;
        with_exception.push(accepts_containers);
        assert_eq!(blocked_links(with_exception), None);
        let returns = rule("users", json!([{"return": null}]));
        let with_return =
            vec![base_chain("fwd", "drop"), regular_chain("users"), jump("users"), returns];
        assert!(blocked_links(with_return).is_some());
        let goto_loop = rule("users", json!([{"goto": {"target": "users"}}]));
        assert!(
            blocked_links(vec![
                base_chain("fwd", "drop"),
                regular_chain("users"),
                jump("users"),
                goto_loop
            ])
            .is_some()
        );
    }

    #[test]
    fn own_and_bridge_tables_are_ignored_and_invalid_json_is_an_error() {
        let own_table = json!({"nftables": [{"chain": {"family": "inet", "table": "fizz", "name": "forward",
            "type": "filter", "hook": "forward", "policy": "drop"}}]});
        assert_eq!(blocking_chains(&own_table.to_string(), &LINKS), Ok(vec![]));
        let bridge_table = json!({"nftables": [{"chain": {"family": "bridge", "table": "x", "name": "f",
            "type": "filter", "hook": "forward", "policy": "drop"}}]});
        assert_eq!(blocking_chains(&bridge_table.to_string(), &LINKS), Ok(vec![]));
        assert!(blocking_chains("nft: no", &LINKS).is_err());
        let iptables_nft = json!({"nftables": [{"chain": {"family": "ip", "table": "filter",
            "name": "FORWARD", "type": "filter", "hook": "forward", "policy": "drop"}}]});
        assert!(blocking_chains(&iptables_nft.to_string(), &LINKS).unwrap()[0].is_iptables);
    }

    #[test]
    fn a_negation_applies_only_to_the_next_match() {
        let rule = parse_legacy_rule(&["!", "-s", "10.0.0.0/8", "-i", "fz+", "-j", "ACCEPT"]);
        assert!(!rule.links[0].is_negated);
    }

    #[test]
    fn legacy_iptables_rules_are_parsed() {
        let drops_forwarding =
            "-P INPUT ACCEPT\n-P FORWARD DROP\n-P OUTPUT ACCEPT\n-N DOCKER-USER\n";
        assert_eq!(legacy_blocking_chains("ip", drops_forwarding, &LINKS).len(), 1);
        let exceptions = "-A FORWARD -j DOCKER-USER\n\
            -A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT\n\
            -A DOCKER-USER -i fz+ -j ACCEPT\n-A DOCKER-USER -o fz+ -j ACCEPT\n\
            -A DOCKER-USER -i fizz-mesh -j ACCEPT\n-A DOCKER-USER -j RETURN\n";
        assert_eq!(
            legacy_blocking_chains("ip", &format!("{drops_forwarding}{exceptions}"), &LINKS),
            vec![]
        );
        let negated_match =
            "-P FORWARD ACCEPT\n-A FORWARD ! -i eth+ -j REJECT --reject-with icmp-port\n";
        let chains = legacy_blocking_chains("ip6", negated_match, &LINKS);
        assert_eq!((chains[0].name.as_str(), chains[0].family.as_str()), ("FORWARD", "ip6"));
    }
}
