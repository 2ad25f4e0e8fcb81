//! Writes a container's `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf`, which are mounted from the node.

use std::{fmt::Write, fs, io, net::IpAddr, path::Path};

use fizz_model::spec::ContainerSpec;

use crate::modes;

/// The files' names, in the container's directory and in its `/etc`.
pub(super) const FILES: [&str; 3] = ["hosts", "hostname", "resolv.conf"];

/// The address that replaces `host-gateway`. Only containers in the node's network namespace can use it, and they reach
/// the node by loopback.
const HOST_GATEWAY_ADDRESS: &str = "127.0.0.1";

/// Writes the three files.
pub(super) fn write(
    directory: &Path,
    spec: &ContainerSpec,
    hostname: &str,
    uses_host_network: bool,
) -> io::Result<()> {
    let node_hosts = fs::read_to_string("/etc/hosts").unwrap_or_default();
    let node_resolv = fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let texts = [
        hosts(spec, uses_host_network.then_some(&node_hosts)),
        format!("{hostname}\n"),
        resolv(spec, &node_resolv, uses_host_network),
    ];
    for (name, text) in FILES.iter().zip(texts) {
        modes::write(&directory.join(name), &text)?;
    }
    Ok(())
}

fn hosts(spec: &ContainerSpec, node: Option<&String>) -> String {
    let mut text = node.cloned().unwrap_or_else(|| {
        "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n"
            .to_owned()
    });
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    for (name, address) in &spec.extra_hosts {
        let address = if address == "host-gateway" { HOST_GATEWAY_ADDRESS } else { address };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{address}\t{name}");
    }
    text
}

/// The content of `resolv.conf`: the node's file, in which the service's settings replace those of the node. DNS
/// servers on the node's loopback are removed unless the container uses the node's network.
fn resolv(spec: &ContainerSpec, node: &str, uses_host_network: bool) -> String {
    let mut lines: Vec<String> = node
        .lines()
        .filter(|line| !is_replaced(spec, uses_host_network, line))
        .map(str::to_owned)
        .collect();
    lines.extend(spec.dns.iter().map(|text| format!("nameserver {text}")));
    // In Compose, `.` means no search domain.
    let search: Vec<_> = spec.dns_search.iter().filter(|domain| *domain != ".").cloned().collect();
    if !search.is_empty() {
        lines.push(format!("search {}", search.join(" ")));
    }
    if !spec.dns_options.is_empty() {
        lines.push(format!("options {}", spec.dns_options.join(" ")));
    }
    lines.join("\n") + "\n"
}

/// Whether a line of the node's `resolv.conf` is left out of the container's.
fn is_replaced(spec: &ContainerSpec, uses_host_network: bool, line: &str) -> bool {
    match line.split_whitespace().next() {
        Some("nameserver") => {
            let unreachable =
                line.split_whitespace().nth(1).is_some_and(is_loopback) && !uses_host_network;
            unreachable || !spec.dns.is_empty()
        }
        Some("search" | "domain") => !spec.dns_search.is_empty(),
        Some("options") => !spec.dns_options.is_empty(),
        Some(_) | None => false,
    }
}

fn is_loopback(text: &str) -> bool {
    text.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_services_dns_settings_replace_the_nodes() {
        let spec = ContainerSpec {
            dns: vec!["9.9.9.9".to_owned()],
            dns_search: vec!["x.org".to_owned()],
            extra_hosts: vec![("db".to_owned(), "192.0.2.1".to_owned())],
            ..ContainerSpec::default()
        };
        let text = resolv(&spec, "nameserver 1.1.1.1\noptions rotate\ndomain y\n", true);
        assert_eq!(text, "options rotate\nnameserver 9.9.9.9\nsearch x.org\n");
        let default_spec = ContainerSpec::default();
        let node_resolv = "nameserver 127.0.0.53\nnameserver 9.9.9.9\n";
        assert_eq!(resolv(&default_spec, node_resolv, true), node_resolv);
        assert_eq!(resolv(&default_spec, node_resolv, false), "nameserver 9.9.9.9\n");
        assert!(hosts(&spec, None).ends_with("192.0.2.1\tdb\n"));
    }
}
