//! Published ports for a client outside the cluster, with each dataplane.

use std::{collections::BTreeSet, fs::File, io::Write};

use super::{NODES, deploy};
use crate::{cluster::nodes::Nodes, harness::EngineKind};

/// Each replica answers with its own name and the client's address.
const SHOP: &str = r#"
name: front
services:
  web:
    image: busybox
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin
        printf '#!/bin/sh\necho; echo $$HOSTNAME sees $$REMOTE_ADDR\n' > /www/cgi-bin/who
        chmod +x /www/cgi-bin/who
        exec httpd -f -p 80 -h /www
    ports: ["8080:80"]
    deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}
"#;

/// Starts a cluster of the nodes a, b and c. Node d stays outside, as a client.
pub(super) fn start_with_client(engine: EngineKind) -> Nodes {
    let nodes = Nodes::standalone_on(4, engine);
    nodes.load_busybox(&NODES.map(str::to_owned));
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create", "--uses", "2"]);
    for node in ["b", "c"] {
        nodes.run(node, &["join", &nodes.address("a"), "--token", &token]);
    }
    for node in NODES {
        nodes.wait_for_members(node, &NODES.map(|member| (member, "alive")));
    }
    nodes
}

/// The response to a request from a node, or `None` without one.
fn http_get(nodes: &Nodes, from: &str, url: &str) -> Option<String> {
    let script = format!("curl -gsS -m 5 {url} || true");
    Some(nodes.shell(from, &script)).filter(|response| !response.is_empty())
}

/// Expects that all replicas answer the client at every node. Returns the client addresses that the replicas saw.
fn observed_client_addresses(nodes: &Nodes) -> BTreeSet<String> {
    let mut addresses = BTreeSet::new();
    for node in NODES {
        let url = format!("http://{}:8080/cgi-bin/who", address(nodes, node));
        nodes.wait_until(&format!("{node} forwards to all replicas"), || {
            let responses: BTreeSet<String> =
                (0..20).filter_map(|_| http_get(nodes, "d", &url)).collect();
            responses.len() == 3
        });
        let client_address =
            |response: String| response.split_once(" sees ").map(|parts| parts.1.to_owned());
        addresses
            .extend((0..20).filter_map(|_| http_get(nodes, "d", &url)).filter_map(client_address));
    }
    addresses
}

/// A node's address outside the mesh.
fn address(nodes: &Nodes, node: &str) -> String {
    nodes.ip(node)
}

mod smoke {
    use super::*;

    #[test]
    fn a_client_reaches_every_replica_at_every_node_and_replicas_see_its_address() {
        let nodes = start_with_client(EngineKind::from_env());
        deploy(&nodes, "a", SHOP);
        assert_eq!(
            observed_client_addresses(&nodes),
            [format!("[::ffff:{}]", address(&nodes, "d"))].into()
        );
    }
}

mod deep {
    use super::*;

    #[test]
    fn with_the_firewall_a_client_reaches_every_replica_and_other_nodes_replace_its_address() {
        let nodes = start_with_client(EngineKind::from_env());
        deploy(&nodes, "a", SHOP);
        // At first, only one node is without the programs.
        for group in [&NODES[..1], &NODES[1..]] {
            for node in group {
                let mut config =
                    File::options().append(true).open(nodes.config_path(node)).unwrap();
                config.write_all(b"network:\n  ingress: firewall\n").unwrap();
                nodes.restart_daemon(node);
            }
            let addresses = observed_client_addresses(&nodes);
            let (of_nodes, of_client): (Vec<_>, Vec<_>) =
                addresses.iter().partition(|address| address.starts_with("[::ffff:10.100."));
            assert_eq!(of_client, [&format!("[::ffff:{}]", address(&nodes, "d"))]);
            assert_eq!(of_nodes.len(), 3, "{addresses:?}");
        }
    }
}
