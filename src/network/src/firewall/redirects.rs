//! The nftables rules for redirects: addresses that lead to another container, or are refused.
//!
//! Unlike a connection to a published port, a redirected one keeps its source address. So the isolation of the networks applies
//! to it as to any other, on the node of the container that gets it.

use fizz_cluster::topology::AddressLayout;

/// The rules, by the chains that they are for.
#[derive(Default)]
pub(super) struct RedirectRules {
    /// For `prerouting`: translates the destination.
    pub(super) translation: String,
    /// For `forward`: refuses, and checks the isolation of connections to this node's containers.
    pub(super) filter: String,
    /// For `postrouting`: skips the translation of the source.
    pub(super) keep_source: String,
}

/// The chain to which [`RedirectRules::filter`] jumps.
pub(super) const CHAIN: &str = "  chain redirected {
    ip daddr vmap @local4
    ip6 daddr vmap @local6
    drop
  }
";

impl RedirectRules {
    /// `container_link` matches the links of all containers.
    pub(super) fn new(plan: &AddressLayout, container_link: &str, mesh: &str) -> Self {
        let families = [
            ("ip", 4, plan.overlay().to_string()),
            ("ip6", 6, plan.v6_block(plan.overlay()).to_string()),
        ];
        let mut rules = Self::default();
        for (ip, version, containers) in families {
            // This does not ask the map, whose elements may change while a packet passes the chains.
            let is_redirected = format!(
                "ct status dnat ct original {ip} daddr {containers} ct original {ip} daddr != @nodes{version}"
            );
            let is_refused = format!("iifname {container_link} {ip} daddr @refused{version}");
            rules.translation += &format!(
                "    iifname {container_link} {ip} saddr . {ip} daddr != @exempt{version} dnat {ip} to {ip} daddr map @redirects{version}\n"
            );
            rules.filter += &format!(
                "    {is_refused} meta l4proto tcp reject with tcp reset\n    {is_refused} reject\n    oifname {container_link} {is_redirected} jump redirected\n"
            );
            rules.keep_source += &format!("    oifname \"{mesh}\" {is_redirected} return\n");
        }
        rules
    }
}
