//! Clusters whose members listen on different address families.

use std::fs;

use super::{THREE_ALIVE, nodes::Nodes};

/// Lets a node listen on an address, and find its own.
fn listen_on(nodes: &Nodes, node: &str, listen: &str) {
    let address = format!("{}:7780", nodes.ip(node));
    let config = fs::read_to_string(nodes.config_path(node)).unwrap();
    let of_lab = format!("  listen: {address}\n  advertise: {address}\n");
    assert!(config.contains(&of_lab), "{config}");
    let config = config.replace(&of_lab, &format!("  listen: '{listen}'\n"));
    fs::write(nodes.config_path(node), config).unwrap();
    nodes.restart_daemon(node);
}

#[test]
fn ipv4_nodes_that_join_through_a_node_with_both_families_reach_each_other_without_it() {
    let nodes = Nodes::standalone(3);
    listen_on(&nodes, "a", "[::]:7780");
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create", "--uses", "2"]);
    for node in ["b", "c"] {
        listen_on(&nodes, node, "0.0.0.0:7780");
        nodes.run(node, &["join", &nodes.ip("a"), "--token", &token]);
        assert_eq!(nodes.address(node), format!("{}:7780", nodes.ip(node)));
    }
    nodes.wait_for_members("b", &THREE_ALIVE);
    nodes.lab("kill", &["a"]);
    for node in ["b", "c"] {
        nodes.wait_for_members(node, &[("a", "dead"), ("b", "alive"), ("c", "alive")]);
    }
}

/// Gives a node an IPv6 address, and returns it.
fn add_ipv6(nodes: &Nodes, node: &str) -> String {
    let address = format!("fd00:f122::{node}");
    nodes.shell(node, &format!("sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0 && ip address add {address}/64 dev eth0 nodad"));
    nodes.shell(node, "ip -6 route add default via fd00:f122::1");
    address
}

/// Leaves a node with only an IPv6 address, and with the default settings.
fn make_ipv6_only(nodes: &Nodes, node: &str) -> String {
    let address = add_ipv6(nodes, node);
    nodes.shell(node, "ip -4 address flush dev eth0");
    listen_on(nodes, node, "0.0.0.0:7780");
    address
}

#[test]
fn nodes_with_only_ipv6_form_a_cluster_with_the_default_settings() {
    let nodes = Nodes::standalone(2);
    let address = make_ipv6_only(&nodes, "a");
    make_ipv6_only(&nodes, "b");
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create"]);
    nodes.run("b", &["join", &address, "--token", &token]);
    for node in ["a", "b"] {
        nodes.wait_for_members(node, &[("a", "alive"), ("b", "alive")]);
    }
}

#[test]
fn a_node_with_only_ipv6_joins_one_with_both_families() {
    let nodes = Nodes::standalone(2);
    let address = add_ipv6(&nodes, "a");
    listen_on(&nodes, "a", "[::]:7780");
    make_ipv6_only(&nodes, "b");
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create"]);
    nodes.run("b", &["join", &address, "--token", &token]);
    for node in ["a", "b"] {
        nodes.wait_for_members(node, &[("a", "alive"), ("b", "alive")]);
    }
}
