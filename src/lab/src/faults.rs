//! Injected faults of a lab's network: partitions and packet loss. This module parses them and makes nftables rules for
//! them. It does not apply the rules.
//!
//! The rules are for the bridge of the switch.
//!
//! Only IP packets are dropped, but not ARP and neighbour discovery. Otherwise a partition in one direction would also
//! block the other one, as a node cannot send to a neighbour whose MAC address it does not know.

use std::{collections::BTreeSet, fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::model::LabNode;

/// 100%, in hundredths of a percent.
const SHARE_MAX: u16 = 10_000;

/// Pairs of a sender and a receiver whose packets are dropped.
pub type BlockedPairs = BTreeSet<(LabNode, LabNode)>;

/// All injected faults of a lab's network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Faults {
    /// The partitions.
    #[serde(rename = "parted")]
    pub blocked_pairs: BlockedPairs,
    /// The packet loss, if there is any.
    pub loss: Option<Loss>,
}

/// Random loss of packets to and from some nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The share of packets that are lost.
    pub share: Share,
    /// The nodes whose packets are lost, in both directions.
    pub nodes: BTreeSet<LabNode>,
}

/// A share of all packets, in hundredths of a percent, up to 100%.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share(u16);

impl Share {
    /// No packets.
    pub const NONE: Self = Self(0);

    /// The probability that a packet is among them.
    pub(crate) fn probability(self) -> f64 {
        f64::from(self.0.min(SHARE_MAX)) / f64::from(SHARE_MAX)
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0 / 100, self.0 % 100) {
            (percent, 0) => write!(f, "{percent}%"),
            (percent, fraction) if fraction % 10 == 0 => write!(f, "{percent}.{}%", fraction / 10),
            (percent, fraction) => write!(f, "{percent}.{fraction:02}%"),
        }
    }
}

impl FromStr for Share {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse_hundredths(text).map(Self).ok_or_else(|| {
            format!("`{text}` is not a valid percentage; use 0% to 100%, like 10% or 0.5%")
        })
    }
}

/// Parses a percentage such as `0.5%` to hundredths of a percent.
fn parse_hundredths(text: &str) -> Option<u16> {
    let number = text.strip_suffix('%')?;
    let (percent, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(percent) || !is_number(fraction) || fraction.len() > 2 {
        return None;
    }
    let fraction: u16 = format!("{fraction:0<2}").parse().ok()?;
    let total = percent.parse::<u16>().ok()?.checked_mul(100)?.checked_add(fraction)?;
    (total <= SHARE_MAX).then_some(total)
}

/// Parses a partition. In `a,b/c`, only nodes of the same group can communicate, and nodes that are not named are one
/// more group. In `a>b,c`, packets from `a` to `b` and `c` are dropped, but not those in the other direction.
pub fn parse_partition(text: &str, nodes: &[LabNode]) -> Result<BlockedPairs, String> {
    let blocked_pairs = match text.split_once('>') {
        Some((from, to)) if !to.contains('>') && !text.contains('/') => {
            let from = parse_group(text, from, nodes)?;
            let to = parse_group(text, to, nodes)?;
            if let Some(common) = from.intersection(&to).next() {
                return Err(format!("`{text}`: node {common} is on both sides of `>`"));
            }
            pairs(&from, &to).collect()
        }
        Some(_) => {
            return Err(format!(
                "`{text}`: specify either groups, like `a,b/c`, or one direction, like `a>b`"
            ));
        }
        None => {
            let groups: Result<Vec<_>, _> =
                text.split('/').map(|names| parse_group(text, names, nodes)).collect();
            let mut groups = groups?;
            let mut unnamed: BTreeSet<LabNode> = nodes.iter().copied().collect();
            for node in groups.iter().flatten() {
                if !unnamed.remove(node) {
                    return Err(format!("`{text}`: node {node} is in two groups"));
                }
            }
            groups.push(unnamed);
            let mut blocked = BlockedPairs::new();
            for group in &groups {
                for other_group in groups.iter().filter(|other_group| *other_group != group) {
                    blocked.extend(pairs(group, other_group));
                }
            }
            blocked
        }
    };
    if blocked_pairs.is_empty() {
        return Err(format!("`{text}` separates no nodes; list fewer, or two groups like `a/b`"));
    }
    Ok(blocked_pairs)
}

/// Parses the names of one group of a partition.
fn parse_group(
    partition: &str,
    names: &str,
    nodes: &[LabNode],
) -> Result<BTreeSet<LabNode>, String> {
    let mut group = BTreeSet::new();
    for name in names.split(',').map(str::trim) {
        if name.is_empty() {
            return Err(format!("`{partition}`: a node name is missing; use the form `a,b/c`"));
        }
        let node = name.parse().map_err(|error| format!("`{partition}`: {error}"))?;
        check_node(node, nodes).map_err(|error| format!("`{partition}`: {error}"))?;
        if !group.insert(node) {
            return Err(format!("`{partition}`: node {node} is listed twice"));
        }
    }
    Ok(group)
}

/// Returns the node if it is one of the lab's `nodes`, else an error for the user.
pub fn check_node(node: LabNode, nodes: &[LabNode]) -> Result<LabNode, String> {
    match (nodes.contains(&node), nodes) {
        (true, _) => Ok(node),
        (false, [first, .., last]) => {
            Err(format!("the lab has no node {node}, only {first} to {last}"))
        }
        (false, _) => Err(format!("the lab has no node {node}")),
    }
}

/// All pairs of a node of `from` and a node of `to`.
fn pairs<'a>(
    from: &'a BTreeSet<LabNode>,
    to: &'a BTreeSet<LabNode>,
) -> impl Iterator<Item = (LabNode, LabNode)> + 'a {
    from.iter().flat_map(|sender| to.iter().map(|receiver| (*sender, *receiver)))
}

/// The input of `nft -f` that replaces the switch's table in one transaction.
#[must_use]
pub(crate) fn nft_rules(faults: &Faults) -> String {
    let mut text = "table bridge lab {}\ndelete table bridge lab\n".to_owned();
    let port = |node: &LabNode| format!("\"{}\"", node.switch_port());
    let blocked_pairs =
        faults.blocked_pairs.iter().map(|(from, to)| format!("{} . {}", port(from), port(to)));
    let blocked_pairs = set_elements(blocked_pairs.collect());
    let loss = faults.loss.as_ref().filter(|loss| loss.share != Share::NONE);
    if faults.blocked_pairs.is_empty() && loss.is_none() {
        return text;
    }
    let lossy_ports =
        set_elements(loss.into_iter().flat_map(|loss| &loss.nodes).map(port).collect());
    // nft refuses a comparison that is always true.
    let drop_rule = match loss.map_or(0, |loss| loss.share.0) {
        SHARE_MAX.. => "drop".to_owned(),
        share => format!("numgen random mod {SHARE_MAX} < {share} drop"),
    };
    text.push_str(&format!(
        "table bridge lab {{
  set parted {{ type ifname . ifname; {blocked_pairs} }}
  set lossy {{ type ifname; {lossy_ports} }}
  chain lose {{
    {drop_rule}
  }}
  chain forward {{
    type filter hook forward priority 0; policy accept;
    ether type != {{ ip, ip6 }} accept
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept
    iifname . oifname @parted drop
    iifname @lossy goto lose
    oifname @lossy goto lose
  }}
}}
"
    ));
    text
}

/// The `elements` statement of a set, which must be left out if the set is empty.
fn set_elements(elements: Vec<String>) -> String {
    if elements.is_empty() {
        String::new()
    } else {
        format!("elements = {{ {} }};", elements.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: u8) -> Vec<LabNode> {
        LabNode::all(count).collect()
    }

    /// The blocked pairs of a partition, like `ab ba`.
    fn pairs_text(text: &str, count: u8) -> String {
        let blocked_pairs = parse_partition(text, &nodes(count)).unwrap();
        blocked_pairs.iter().map(|(from, to)| format!("{from}{to}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_nodes_of_one_group_communicate_and_unnamed_nodes_are_one_more_group() {
        assert_eq!(pairs_text("a/b", 2), "ab ba");
        assert_eq!(pairs_text("a", 3), "ab ac ba ca");
        assert_eq!(pairs_text("a, b/c", 3), "ac bc ca cb");
        assert_eq!(pairs_text("a/b", 4), "ab ac ad ba bc bd ca cb da db");
        assert_eq!(pairs_text("c/a,b/d", 4), pairs_text("a,b/c", 4));
    }

    #[test]
    fn an_arrow_blocks_one_direction() {
        assert_eq!(pairs_text("a>b", 3), "ab");
        assert_eq!(pairs_text("b,c>a", 3), "ba ca");
    }

    #[test]
    fn an_invalid_partition_is_refused_with_the_reason() {
        for (text, error) in [
            ("a,d", "`a,d`: the lab has no node d, only a to c"),
            ("x!", "`x!`: `x!` is not a node; nodes are named a to z, then n27 to n250"),
            ("a//b", "`a//b`: a node name is missing; use the form `a,b/c`"),
            ("", "``: a node name is missing; use the form `a,b/c`"),
            ("a>", "`a>`: a node name is missing; use the form `a,b/c`"),
            ("a/b,a", "`a/b,a`: node a is in two groups"),
            ("a,a", "`a,a`: node a is listed twice"),
            ("a>b,a", "`a>b,a`: node a is on both sides of `>`"),
            ("a>b>c", "`a>b>c`: specify either groups, like `a,b/c`, or one direction, like `a>b`"),
            ("a>b/c", "`a>b/c`: specify either groups, like `a,b/c`, or one direction, like `a>b`"),
            ("a,b,c", "`a,b,c` separates no nodes; list fewer, or two groups like `a/b`"),
        ] {
            assert_eq!(parse_partition(text, &nodes(3)).unwrap_err(), error);
        }
    }

    #[test]
    fn a_share_is_a_percentage() {
        for (text, hundredths) in [
            ("0%", 0),
            ("10%", 1000),
            ("0.5%", 50),
            ("33.33%", 3333),
            ("0.05%", 5),
            ("100%", SHARE_MAX),
        ] {
            let share: Share = text.parse().unwrap();
            assert_eq!((share.0, share.to_string().as_str()), (hundredths, text));
        }
        for invalid in
            ["", "%", "10", "ten%", "-1%", "100.01%", "101%", "0.001%", ".5%", "5.%", "1.2.3%"]
        {
            assert_eq!(
                invalid.parse::<Share>().unwrap_err(),
                format!("`{invalid}` is not a valid percentage; use 0% to 100%, like 10% or 0.5%")
            );
        }
    }

    #[test]
    fn the_rules_name_switch_ports_and_a_network_without_faults_has_no_rules() {
        let mut faults = Faults::default();
        assert_eq!(nft_rules(&faults), "table bridge lab {}\ndelete table bridge lab\n");
        faults.blocked_pairs = parse_partition("a>b", &nodes(3)).unwrap();
        let text = nft_rules(&faults);
        assert!(text.contains(r#"elements = { "node-a" . "node-b" };"#), "{text}");
        let loss = Loss { share: "10%".parse().unwrap(), nodes: nodes(2).into_iter().collect() };
        faults.loss = Some(loss);
        let text = nft_rules(&faults);
        assert!(text.contains(r#"type ifname; elements = { "node-a", "node-b" };"#), "{text}");
        assert!(text.contains("numgen random mod 10000 < 1000 drop"), "{text}");
        faults.loss = faults.loss.map(|loss| Loss { share: "100%".parse().unwrap(), ..loss });
        assert!(!nft_rules(&faults).contains("numgen"));
    }
}
