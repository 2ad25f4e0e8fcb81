//! What the doctor finds reaches the status of every node, and what Fizz needs of a machine is restored.

use std::{thread::sleep, time::Duration};

use tokio::time::Instant;

use crate::cluster::nodes::Nodes;

/// How long the status may take to follow a fault or its repair.
const STATUS_DELAY_MAX: Duration = Duration::from_secs(60);

/// Waits until the status of a node has the problems with these ids. Returns their titles.
fn wait_for_problems(nodes: &Nodes, node: &str, ids: &[&str]) -> String {
    let deadline = Instant::now() + STATUS_DELAY_MAX;
    loop {
        let output = nodes.fizz(node, &["status", "-o", "json"]).output().unwrap();
        let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let problems = status["problems"].as_array().unwrap();
        if problems.iter().map(|it| it["id"].as_str().unwrap()).eq(ids.iter().copied()) {
            return problems.iter().map(|it| it["title"].as_str().unwrap()).collect();
        }
        assert!(Instant::now() < deadline, "{node} never reports {ids:?}: {problems:#?}");
        sleep(Duration::from_secs(1));
    }
}

#[test]
fn a_member_restores_its_sysctls_and_starts_beside_overlapping_routes() {
    let nodes = Nodes::standalone(2);
    nodes.shell("b", "ip route add 10.0.0.0/8 dev eth0");
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create"]);
    nodes.run("b", &["join", &nodes.address("a"), "--token", &token]);
    let mesh_address = "ip -6 -o addr show fizz-mesh scope global 2>/dev/null || true";
    nodes.wait_until("b is in the mesh", || !nodes.shell("b", mesh_address).is_empty());

    let needed = [
        ("net.ipv4.ip_forward", 1),
        ("net.ipv6.conf.all.forwarding", 1),
        ("net.ipv4.conf.fizz-mesh.route_localnet", 1),
        ("net.ipv6.conf.fizz-mesh.disable_ipv6", 0),
    ];
    for (name, value) in needed {
        nodes.shell("b", &format!("sysctl -qw {name}={}", 1 - value));
    }
    nodes.wait_until("b has restored its sysctls and its address", || {
        let are_restored = needed.iter().all(|(name, value)| {
            nodes.shell("b", &format!("sysctl -n {name}")) == value.to_string()
        });
        are_restored && !nodes.shell("b", mesh_address).is_empty()
    });

    // With a metric, as a node may have drawn this block, and then there is a route to it already.
    nodes.shell("b", "ip route add 10.100.7.0/24 dev eth0 metric 100");
    nodes.restart_daemon("b");
    nodes.wait_for_members("b", &[("a", "alive"), ("b", "alive")]);
}

mod deep {
    use super::*;

    #[test]
    fn a_broken_network_is_a_problem_on_every_node_until_it_is_repaired() {
        let nodes = Nodes::cluster(3, "none");
        let chain = "chain i { type filter hook prerouting priority -300; udp dport 7781 drop; }";
        nodes.shell("b", &format!("nft 'table inet cloud {{ {chain}; }}'"));
        let title = wait_for_problems(&nodes, "a", &["node:b check udp"]);
        assert!(title.contains("unreachable through the mesh (UDP port 7781)"), "{title}");
        for node in ["b", "c"] {
            wait_for_problems(&nodes, node, &["node:b check udp"]);
        }
        nodes.shell("b", "nft delete table inet cloud");
        wait_for_problems(&nodes, "a", &[]);

        let chain = "chain onward { type filter hook forward priority 0; policy drop; }";
        nodes.shell("b", &format!("nft 'table inet site {{ {chain}; }}'"));
        nodes.shell("c", "ip route add 10.0.0.0/8 dev eth0");
        let titles =
            wait_for_problems(&nodes, "a", &["node:b check forwarding", "node:c check range"]);
        assert!(titles.contains("table inet site") && titles.contains("10.0.0.0/8"), "{titles}");
        nodes.shell("b", "nft delete table inet site");
        nodes.shell("c", "ip route del 10.0.0.0/8 dev eth0");
        wait_for_problems(&nodes, "a", &[]);
    }
}
