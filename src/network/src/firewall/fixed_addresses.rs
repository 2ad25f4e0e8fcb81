//! The nftables table in the network namespace of a container with fixed addresses.
//!
//! The mesh carries only packets from and to the container's mesh address. This table translates those of a program that
//! has bound a fixed address. It changes no other packet, so the container can still be a router or a VPN server.

use std::{collections::BTreeSet, fmt::Write, net::IpAddr};

use super::{FirewallError, run_in};
use crate::Namespace;

/// Replaces the table. `link` is the container's link to the mesh, on which it has the addresses `own`.
pub(crate) async fn translate(
    container: &Namespace,
    link: &str,
    own: &BTreeSet<IpAddr>,
    fixed: &BTreeSet<IpAddr>,
) -> Result<(), FirewallError> {
    run_in(Some(container), "nft", &["-f", "-"], &script(link, own, fixed)).await.map(drop)
}

/// `socket` matches if a program would receive the packet, so the destination is changed to try each fixed address.
fn script(link: &str, own: &BTreeSet<IpAddr>, fixed: &BTreeSet<IpAddr>) -> String {
    let mut chains = String::new();
    let mut incoming = String::new();
    let mut outgoing = String::new();
    // Writing to a string cannot fail.
    for own in own {
        let family = if own.is_ipv4() { "ip" } else { "ip6" };
        let _ = writeln!(chains, "  chain to_{family} {{\n    socket transparent 0 return");
        for fixed in fixed.iter().filter(|fixed| fixed.is_ipv4() == own.is_ipv4()) {
            let _ = writeln!(
                chains,
                "    {family} daddr set {fixed} socket transparent 0 {family} daddr set {own} dnat {family} to {fixed}"
            );
            let _ = writeln!(
                outgoing,
                r#"    oifname "{link}" {family} saddr {fixed} snat {family} to {own}"#
            );
        }
        let _ = writeln!(chains, "    {family} daddr set {own}\n  }}");
        let _ = writeln!(
            incoming,
            "    {family} daddr {own} meta l4proto {{ tcp, udp }} jump to_{family}"
        );
    }
    format!(
        r"table inet fizz
delete table inet fizz
table inet fizz {{
{chains}  chain prerouting {{
    type nat hook prerouting priority dstnat + 10; policy accept;
{incoming}  }}
  chain postrouting {{
    type nat hook postrouting priority srcnat + 10; policy accept;
{outgoing}  }}
}}
"
    )
}
