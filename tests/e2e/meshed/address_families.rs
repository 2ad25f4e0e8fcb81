//! The address families in which a service is reached: those on which it listens, and which its Compose file allows.

use super::{cluster, deploy, netns_client::NetnsClient};
use crate::{cluster::nodes::Nodes, harness::EngineKind};

const PROJECT: &str = r#"
name: families
services:
  four:
    image: busybox
    command: ["sh", "-c", "mkdir /www; echo ok > /www/index.html; exec httpd -f -p 0.0.0.0:8000 -h /www"]
    ports: ["8097:8000"]
  both:
    image: busybox
    command: ["sh", "-c", "mkdir /www; echo ok > /www/index.html; exec httpd -f -p 80 -h /www"]
    ports: ["[::]:8084:80", "0.0.0.0:8086:80"]
  old:
    image: busybox
    command: ["httpd", "-f", "-p", "80", "-h", "/"]
    networks: [old]
  client:
    image: busybox
    command: ["sleep", "1000"]
    networks: [default, old]
    deploy: {mode: global}
networks:
  old: {enable_ipv6: false}
"#;

const NODES: [&str; 2] = ["a", "b"];

/// Whether a URL answers on a node.
fn answers(nodes: &Nodes, node: &str, url: &str) -> bool {
    nodes.shell(node, &format!("curl -gsS -m 5 '{url}' 2>/dev/null || true")).trim() == "ok"
}

#[test]
fn names_and_ports_have_the_address_families_of_their_service_and_network() {
    let nodes = cluster(2, EngineKind::from_env());
    deploy(&nodes, "a", PROJECT);
    for node in NODES {
        let client = NetnsClient::in_container(&nodes, node, "client");
        // Numbers of IPv4 and of IPv6 addresses.
        let count_addresses = |name: &str| {
            let addresses = client.resolve(name).unwrap_or_default();
            (
                addresses.iter().filter(|address| address.is_ipv4()).count(),
                addresses.iter().filter(|address| address.is_ipv6()).count(),
            )
        };
        nodes.wait_until(&format!("{node} resolves `both` to IPv6"), || {
            count_addresses("both") == (1, 1)
        });
        for address in ["127.0.0.1:8097", "[::1]:8097", "[::1]:8084", "127.0.0.1:8086"] {
            nodes.wait_until(&format!("{address} answers on {node}"), || {
                answers(&nodes, node, &format!("http://{address}/"))
            });
        }
        for url in ["http://127.0.0.1:8084/", "http://[::1]:8086/"] {
            assert!(!answers(&nodes, node, url), "{url} answers on {node}");
        }
        for (name, reason) in
            [("four", "the service listens on IPv4 only"), ("old", "its network has no IPv6")]
        {
            let mut counts = (0, 0);
            nodes.wait_until(&format!("{node} resolves `{name}`"), || {
                counts = count_addresses(name);
                counts != (0, 0)
            });
            assert_eq!(counts, (1, 0), "{reason}");
        }
    }
    let old_node =
        NODES.iter().find(|node| !nodes.running_containers(node, "old").is_empty()).unwrap();
    let addresses =
        nodes.retry_exec_in_service(old_node, "old", "ip -o addr show eth0 scope global");
    assert!(addresses.contains("inet ") && !addresses.contains("inet6"), "{addresses}");
}
