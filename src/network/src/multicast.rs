//! Finds out whether the programs of a network namespace use multicast or broadcast (proc_pid_net(5)).

use std::{fs, io, net::Ipv6Addr};

use super::Namespace;

/// The counters of sent IPv4 packets. Joining a group counts, too, as the kernel then sends a report (RFC 3376, 5.1).
const COUNTERS: [&str; 2] = ["OutMcastPkts", "OutBcastPkts"];

/// Whether a program has sent IPv4 multicasts or broadcasts, or is in an IPv6 multicast group.
pub fn is_used(namespace: &Namespace) -> io::Result<bool> {
    namespace.run(|| {
        let counters = fs::read_to_string("/proc/thread-self/net/netstat")?;
        let groups = fs::read_to_string("/proc/thread-self/net/igmp6")?;
        Ok(has_sent(&counters) || has_joined(&groups))
    })
}

/// The file has a line of names, and then one of values.
fn has_sent(netstat: &str) -> bool {
    let mut lines = netstat.lines().filter(|line| line.starts_with("IpExt:"));
    let (Some(names), Some(values)) = (lines.next(), lines.next()) else { return false };
    let mut counters = names.split_whitespace().zip(values.split_whitespace());
    counters.any(|(name, value)| COUNTERS.contains(&name) && value != "0")
}

/// The counters of IPv6 tell nothing, as the kernel itself sends multicasts.
fn has_joined(igmp6: &str) -> bool {
    let groups = igmp6.lines().filter_map(|line| line.split_whitespace().nth(2));
    let mut groups = groups.filter_map(|hex| u128::from_str_radix(hex, 16).ok());
    groups.any(|group| !is_joined_by_kernel(group.into()))
}

/// All nodes, all routers, and the solicited-node addresses (RFC 4291, 2.7.1).
fn is_joined_by_kernel(group: Ipv6Addr) -> bool {
    matches!(
        group.segments(),
        [0xff01 | 0xff02 | 0xff05, 0, 0, 0, 0, 0, 0, 1 | 2]
            | [0xff02, 0, 0, 0, 0, 1, 0xff00..=0xffff, _]
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_programs_do_counts() {
        let names = "TcpExt: A\nTcpExt: 1\nIpExt: InMcastPkts OutMcastPkts OutBcastPkts OutOctets";
        assert!(!has_sent(&format!("{names}\nIpExt: 4 0 0 9\n")));
        assert!(has_sent(&format!("{names}\nIpExt: 0 2 0 9\n")));
        assert!(has_sent(&format!("{names}\nIpExt: 0 0 1 9\n")));

        let kernel = "1 lo ff010000000000000000000000000001 1 00000008 0\n\
                      2 eth0 ff0200000000000000000001ff640102 1 00000004 0\n";
        assert!(!has_joined(kernel));
        assert!(has_joined(&format!("{kernel}2 eth0 ff0e0000000000000000000000750075 1 04 0\n")));
    }
}
