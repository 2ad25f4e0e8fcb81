//! Members that return without a current key, and those who must gain nothing by that.

use std::path::PathBuf;

use fizz_cluster::gossip::Token;

use super::{THREE_ALIVE, machines::copy_directory, nodes::Nodes, wait_until_standalone};

fn key_epoch(nodes: &Nodes, node: &str) -> u64 {
    nodes.run_json(node, &["cluster", "status"])["key_epoch"].as_u64().unwrap()
}

fn secrets(nodes: &Nodes, node: &str) -> String {
    nodes.run(node, &["secret", "ls", "-q"])
}

fn create_secret(nodes: &Nodes, node: &str, name: &str) {
    nodes.run_with_input(node, &["secret", "create", name], "value");
}

/// Copies a node's data directory.
fn snapshot(nodes: &Nodes, node: &str) -> PathBuf {
    let snapshot = nodes.data_dir(node).with_file_name("snapshot");
    nodes.without_daemon(node, || copy_directory(&nodes.data_dir(node), &snapshot));
    snapshot
}

/// Rotates the key until no member has the one from before.
fn outdate_key(nodes: &Nodes, members: &[&str]) {
    for _ in 0..2 {
        nodes.run(members[0], &["cluster", "rotate-keys"]);
        let epoch = key_epoch(nodes, members[0]);
        nodes.wait_until("all members have the key", || {
            members.iter().all(|member| key_epoch(nodes, member) == epoch)
        });
    }
}

/// A node tries to reconnect many times before it gives the others up.
fn wait_until_alone(nodes: &Nodes, node: &str) {
    nodes.wait_until("the node takes the others for dead", || {
        nodes.member_states(node).iter().filter(|(_, state)| state != "dead").count() == 1
    });
}

#[test]
fn a_node_from_a_snapshot_before_a_rotation_returns_and_brings_nothing_back() {
    let nodes = Nodes::cluster(3, "none");
    create_secret(&nodes, "c", "old");
    let snapshot = snapshot(&nodes, "c");
    nodes.wait_for_members("a", &THREE_ALIVE);
    nodes.run("c", &["secret", "rm", "old"]);
    create_secret(&nodes, "c", "new");
    outdate_key(&nodes, &["a", "b", "c"]);
    nodes.lab("kill", &["c"]);
    copy_directory(&snapshot, &nodes.data_dir("c"));
    nodes.lab("start", &["c"]);
    nodes.wait_until("c has the state and the key", || {
        let listed = nodes.fizz("c", &["secret", "ls", "-q"]).output().unwrap();
        listed.stdout == b"new\n" && key_epoch(&nodes, "c") == key_epoch(&nodes, "a")
    });
    for node in ["a", "b", "c"] {
        nodes.wait_for_members(node, &THREE_ALIVE);
    }
    create_secret(&nodes, "c", "newer");
    nodes.wait_until("a has c's write", || secrets(&nodes, "a") == "new\nnewer");
}

#[test]
fn a_token_brings_back_a_node_whose_peers_were_all_replaced() {
    let nodes = Nodes::standalone(3);
    nodes.run("a", &["init"]);
    let join = |node: &str, member: &str| {
        let token = nodes.run(member, &["token", "create"]);
        nodes.run(node, &["join", &nodes.ip(member), "--token", &token]);
    };
    join("b", "a");
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive")]);
    let id = |asked| {
        let inspected = nodes.run(asked, &["node", "inspect", "b"]);
        serde_json::from_str::<serde_json::Value>(&inspected).unwrap()[0]["id"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let id_before = id("b");
    nodes.lab("kill", &["b"]);
    join("c", "a");
    nodes.wait_for_members("c", &[("a", "alive"), ("b", "dead"), ("c", "alive")]);
    nodes.lab("kill", &["a"]);
    nodes.run("c", &["node", "rm", "--force", "a"]);
    create_secret(&nodes, "c", "new");

    // Otherwise c would find b first.
    nodes.shell("c", &format!("nft 'table inet away {{ chain out {{ type filter hook output priority 0; ip daddr {} drop; }}; }}'", nodes.ip("b")));
    nodes.lab("start", &["b"]);
    nodes.wait_until("the status names the command", || {
        let status = nodes.fizz("b", &["status"]).output().unwrap();
        String::from_utf8_lossy(&status.stdout).contains("fizz join ADDRESS --token TOKEN")
    });
    nodes.shell("c", "nft delete table inet away");
    join("b", "c");
    nodes.wait_until("b is back", || {
        let alive = |node| nodes.member_states(node).iter().filter(|it| it.1 == "alive").count();
        alive("b") == 2 && alive("c") == 2 && secrets(&nodes, "b") == "new"
    });
    assert_eq!(id("b"), id_before);
}

#[test]
fn a_removed_node_gets_neither_the_state_nor_a_key_and_is_told_to_leave() {
    let nodes = Nodes::standalone(3);
    nodes.run("a", &["init"]);
    let token = || nodes.run("a", &["token", "create"]);
    nodes.run("c", &["join", &nodes.ip("a"), "--token", &token()]);
    nodes.wait_for_members("a", &[("a", "alive"), ("c", "alive")]);
    let epoch = key_epoch(&nodes, "c");
    nodes.lab("kill", &["c"]);
    nodes.run("b", &["join", &nodes.ip("a"), "--token", &token()]);
    nodes.run("a", &["node", "rm", "--force", "c"]);
    create_secret(&nodes, "a", "new");
    outdate_key(&nodes, &["a", "b"]);

    // It reaches only b, which it does not know.
    nodes.shell("a", &format!("nft 'table inet away {{ chain in {{ type filter hook input priority 0; ip saddr {} drop; }}; }}'", nodes.ip("c")));
    nodes.lab("start", &["c"]);
    wait_until_alone(&nodes, "c");
    let error = nodes.expect_error("c", &["join", &nodes.ip("b"), "--token", &token()]);
    assert!(error.contains("this node was removed from the cluster"), "{error}");
    assert_eq!((key_epoch(&nodes, "c"), secrets(&nodes, "c")), (epoch, String::new()));

    nodes.shell("a", "nft delete table inet away");
    wait_until_standalone(&nodes, "c");
    assert_eq!(secrets(&nodes, "c"), "");
}

#[test]
fn an_old_clone_of_a_running_node_does_not_get_the_state() {
    let nodes = Nodes::cluster(3, "none");
    let clone = snapshot(&nodes, "b");
    nodes.lab("kill", &["c"]);
    nodes.run("a", &["node", "rm", "--force", "c"]);
    outdate_key(&nodes, &["a", "b"]);
    create_secret(&nodes, "a", "after-the-snapshot");
    let address = nodes.address("b");
    copy_directory(&clone, &nodes.data_dir("c"));
    nodes.lab("start", &["c"]);
    // It is recognised only if a member still has its key.
    nodes.wait_until("the clone is held back, or has given the others up", || {
        let output = nodes.fizz("c", &["nodes"]).output().unwrap();
        String::from_utf8_lossy(&output.stderr).contains("has a copy of the data directory")
            || String::from_utf8_lossy(&output.stdout).matches("dead").count() == 2
    });
    let has_secret = |node| {
        let state = std::fs::read(nodes.data_dir(node).join("state.redb")).unwrap();
        String::from_utf8_lossy(&state).contains("after-the-snapshot")
    };
    assert!(has_secret("a") && !has_secret("c"));
    assert!(nodes.run("a", &["nodes"]).contains(&address));
}

#[test]
fn a_stranger_who_tries_to_reconnect_gets_no_answer() {
    let nodes = Nodes::cluster(2, "none");
    let token: Token = nodes.run("a", &["token", "create"]).parse().unwrap();
    let cluster = hex::encode(token.fields().cluster.0);
    // A member's preamble with an unknown epoch, and a first message that was made without the key.
    let answer = |purpose: &str| {
        let message = format!("66697a7a01{purpose}02{cluster}7777ffff{}", "42".repeat(48));
        let script = format!(
            "python3 -c \"import socket; s = socket.create_connection(('{}', 7780)); s.sendall(bytes.fromhex('{message}')); \
             print(s.recv(1).hex())\"",
            nodes.ip("a")
        );
        nodes.shell("b", &script)
    };
    assert_eq!(answer("01").trim(), "e3", "the preamble is valid");
    assert_eq!(answer("0c").trim(), "");
}
