//! Clusters of real daemons, operated by the command line.

pub(crate) mod access;
mod address_families;
mod compose_keys;
mod contexts;
mod copied_files;
mod dead_node;
mod deep;
mod ended;
mod engines;
mod federation;
mod forwarded_commands;
mod from_compose;
mod health;
mod images;
mod key_rotation;
mod locked_secrets;
mod machines;
pub(crate) mod nodes;
mod pinned_images;
mod reboot;
mod replicas;
mod returning;
mod runs_once;
mod scrapes;
mod secret_variables;
mod terminals;

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    process::Command,
    sync::atomic::{AtomicU32, Ordering},
    thread::sleep,
    time::Duration,
};

use fizz_cluster::gossip::{Epoch, Key, Keyring, Token};
use nodes::Nodes;

pub(crate) const THREE_ALIVE: [(&str, &str); 3] = [("a", "alive"), ("b", "alive"), ("c", "alive")];

/// A file in the temporary directory, removed when dropped. Its name is unique, whatever `name` is.
pub(crate) struct TempFile(pub(crate) String);

impl TempFile {
    pub(crate) fn new(name: &str) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let file = format!("fizz-e2e-{}-{number}-{name}", std::process::id());
        Self(std::env::temp_dir().join(file).to_str().unwrap().to_owned())
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        drop(fs::remove_file(&self.0));
    }
}

/// Waits until a node has learned of its removal. Its daemon restarts then.
fn wait_until_standalone(nodes: &Nodes, node: &str) {
    nodes.wait_until("the removed node has left the cluster", || {
        let output = nodes.fizz(node, &["token", "create", "--ttl", "1s"]).output().unwrap();
        String::from_utf8_lossy(&output.stderr).contains("not in a cluster")
    });
}

#[test]
fn three_nodes_form_a_cluster_and_rejoin_it_without_a_token() {
    let nodes = Nodes::standalone(3);
    let (secret, token) = (TempFile::new("secret"), TempFile::new("token"));
    let output = nodes.fizz("a", &["init", "--secret-file", &secret.0]).output().unwrap();
    assert!(output.status.success() && output.stdout.is_empty(), "{output:?}");
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(
        stderr.starts_with("Created cluster `fizz` with node `a` as its first member."),
        "{stderr}"
    );
    let address = nodes.address("a");
    assert!(stderr.contains(&format!("fizz join {address} --token TOKEN")), "{stderr}");
    assert_eq!(fs::metadata(&secret.0).unwrap().permissions().mode() & 0o777, 0o600);
    let secret_text = fs::read_to_string(&secret.0).unwrap();
    assert!(secret_text.starts_with("fizz-secret-") && !stderr.contains(secret_text.trim()));

    fs::write(&token.0, nodes.run("a", &["token", "create"])).unwrap();
    let joined = nodes.run_for_stderr("b", &["join", &address, "--token-file", &token.0]);
    assert_eq!(joined, "Node `b` joined cluster `fizz`, which has 2 nodes.");
    // Through the other member, with the cluster's secret, and without a port, as the default is the right one.
    let other = nodes.address("b").replace(":7780", "");
    let joined = nodes.run_for_stderr("c", &["join", &other, "--secret-file", &secret.0]);
    assert_eq!(joined, "Node `c` joined cluster `fizz`, which has 3 nodes.");
    for node in ["a", "b", "c"] {
        nodes.wait_for_members(node, &THREE_ALIVE);
    }
    let id = |node| nodes.run_json(node, &["cluster", "status"])["id"].as_str().unwrap().to_owned();
    assert!(id("a") == id("b") && id("b") == id("c"));
    let b = nodes.run("c", &["node", "inspect", "b"]);
    let b: serde_json::Value = serde_json::from_str(&b).unwrap();
    let used = nodes.run("c", &["token", "ls", "-q"]);
    let admission = &b[0]["admission"];
    assert_eq!((&admission["by_name"], &admission["token"]), (&"a".into(), &used.into()));
    assert_eq!(admission["token_overused"], false);

    nodes.lab("kill", &["b"]);
    // The suspicion lasts only seconds, so a slow check may first see the state after it.
    nodes.wait_until("a suspects b, or has declared it dead", || {
        let states: Vec<_> = nodes.member_states("a").into_iter().map(|(_, state)| state).collect();
        states == ["alive", "suspicious", "alive"] || states == ["alive", "dead", "alive"]
    });
    nodes.lab("start", &["b"]);
    for node in ["a", "b", "c"] {
        nodes.wait_for_members(node, &THREE_ALIVE);
    }
}

#[test]
fn a_refused_join_names_the_reason_and_the_next_step() {
    let nodes = Nodes::standalone(3);
    nodes.run("a", &["init"]);
    nodes.run("c", &["init"]);
    let (address, other_cluster) = (nodes.address("a"), nodes.address("c"));
    let create_token = |args: &[&str]| nodes.run("a", &[&["token", "create"], args].concat());
    let join =
        |address: &str, token: &str| nodes.expect_error("b", &["join", address, "--token", token]);
    let hint = "get a new one with `fizz token create`";

    let expired = create_token(&["--ttl", "1s"]);
    let revoked = create_token(&["--uses", "0"]);
    let id = nodes.run("a", &["token", "ls", "-q"]).lines().last().unwrap().to_owned();
    nodes.run("a", &["token", "revoke", &id]);
    assert_eq!(join(&address, &revoked), format!("the token was revoked; {hint}"));
    let valid = create_token(&[]);
    let mistyped = "a token is mistyped: compare it with the output of `fizz token create`";
    let (last_char, prefix) = (valid.chars().last().unwrap(), &valid[..valid.len() - 1]);
    let wrong_char = if last_char == 'a' { 'b' } else { 'a' };
    assert_eq!(join(&address, &format!("{prefix}{wrong_char}")), mistyped);
    let unused_port = address.replace(":7780", ":1");
    assert_eq!(
        join(&unused_port, &valid),
        format!(
            "can't connect to {unused_port}: connection refused; check the address and port, and that \
             `fizz daemon` runs there"
        )
    );
    assert_eq!(
        join(&other_cluster, &valid),
        format!(
            "can't connect to {other_cluster}: that node belongs to another cluster; check the address, or \
             get a token for that cluster"
        )
    );
    let forged = Token::mint(
        &Keyring::new(Epoch(0), Key::new([1; 32])),
        *valid.parse::<Token>().unwrap().fields(),
    );
    assert_eq!(
        join(&address, &forged.unwrap().text()),
        format!(
            "can't connect to {address}: the connection was closed after the first message: the token or secret is not \
             valid for that cluster, or the server is not a Fizz node; check the address, and get a new token \
             with `fizz token create`"
        )
    );
    sleep(Duration::from_secs(1));
    assert_eq!(join(&address, &expired), format!("the token has expired; {hint}"));

    nodes.run_with_input("b", &["join", &address, "-"], &valid);
    let repeated = join(&address, &valid);
    assert_eq!(repeated, "this node is already in the cluster `fizz`, and is connected to `a`");
    nodes.run("c", &["leave", "--force"]);
    assert_eq!(
        nodes.expect_error("c", &["join", &address, "--token", &valid]),
        format!("the token has already been used by 1 node, which is its limit; {hint}")
    );
    let without_token = nodes.expect_error("c", &["join", &address]);
    assert!(
        without_token.starts_with("a token is required to join; run `fizz token create`"),
        "{without_token}"
    );
    let states = nodes.run_json("a", &["token", "ls"]);
    let states: Vec<_> =
        states.as_array().unwrap().iter().map(|token| token["state"].clone()).collect();
    assert_eq!(states, ["expired", "revoked", "used"]);
}

#[test]
fn the_last_node_leaves_unless_something_would_end_with_the_cluster() {
    let nodes = Nodes::cluster(1, "none");
    nodes.run_with_input("a", &["secret", "create", "key", "-"], "value");
    let error = nodes.expect_error("a", &["leave"]);
    assert!(error.starts_with("this is the last node") && error.contains("1 secret"), "{error}");
    nodes.run("a", &["secret", "rm", "key"]);
    assert!(nodes.run_for_stderr("a", &["leave"]).ends_with("is now standalone."));
}

#[test]
fn a_node_leaves_a_dead_one_is_removed_and_both_can_rejoin() {
    let nodes = Nodes::cluster(3, "none");
    let two_alive = [("a", "alive"), ("b", "alive")];
    let create_token = || nodes.run("a", &["token", "create"]);
    let address = nodes.address("b");
    let output = nodes.run_for_stderr("c", &["leave"]);
    assert_eq!(output, "Node `c` left cluster `fizz` and is now standalone.");
    nodes.wait_for_members("c", &[("c", "alive")]);
    for node in ["a", "b"] {
        nodes.wait_for_members(node, &two_alive);
    }
    let error = nodes.expect_error("c", &["leave"]);
    assert!(
        error.starts_with("this node is not in a cluster; create one with `fizz init`"),
        "{error}"
    );
    nodes.run("c", &["join", &address, "--token", &create_token()]);
    for node in ["a", "b", "c"] {
        nodes.wait_for_members(node, &THREE_ALIVE);
    }

    let error = nodes.expect_error("a", &["node", "rm", "c"]);
    assert_eq!(error, "`c` is alive: run `fizz leave` on it, or remove it with --force");
    let epoch = |node| nodes.run_json(node, &["cluster", "status"])["key_epoch"].as_u64();
    assert_eq!((epoch("a"), epoch("b")), (Some(0), Some(0)));
    nodes.lab("kill", &["c"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive"), ("c", "dead")]);
    assert_eq!(nodes.run("a", &["node", "rm", "c"]), "c");
    nodes.wait_until("the other nodes have the next key", || {
        (epoch("a"), epoch("b")) == (Some(1), Some(1))
    });
    nodes.wait_for_members("b", &two_alive);
    let rotated = nodes.run_for_stderr("b", &["cluster", "rotate-keys"]);
    assert!(rotated.starts_with("Rotated the cluster key to number 2."), "{rotated}");
    nodes.wait_until("node a has it, too", || epoch("a") == Some(2));

    nodes.lab("start", &["c"]);
    wait_until_standalone(&nodes, "c");
    nodes.run("c", &["join", &address, "--token", &create_token()]);
    for node in ["a", "b", "c"] {
        nodes.wait_for_members(node, &THREE_ALIVE);
    }
    assert_eq!(epoch("c"), Some(2));
}

#[test]
fn a_node_is_labelled_from_any_node_and_all_nodes_know_the_labels() {
    let nodes = Nodes::cluster(3, "none");
    let output = nodes.run_for_stderr("a", &["node", "label", "b", "zone=cellar", "disk=ssd"]);
    assert_eq!(output, "Node `b` has disk=ssd,zone=cellar.");
    let output = nodes.run_for_stderr("c", &["node", "label", "b", "disk-"]);
    assert_eq!(output, "Node `b` has zone=cellar.");
    nodes.wait_until("all nodes know the labels", || {
        ["a", "b", "c"].iter().all(|node| nodes.run(node, &["nodes"]).contains("zone=cellar"))
    });
    assert_eq!(nodes.expect_error("a", &["node", "label", "b", "disk-"]), "label `disk` not found");
    assert_eq!(nodes.expect_error("a", &["node", "label", "x", "k=v"]), "node `x` not found");
    let error = nodes.expect_error("a", &["node", "label", "b", "a b=c"]);
    assert!(error.contains("`a b` can't be a label key: use 1 to 128 letters"), "{error}");
    nodes.lab("kill", &["b"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "dead"), ("c", "alive")]);
    let error = nodes.expect_error("a", &["node", "label", "b", "k=v"]);
    assert_eq!(error, "it is on node `b`, which is not responding: it is dead");
}

#[test]
fn reset_removes_what_a_killed_daemon_left_in_the_kernel() {
    let nodes = Nodes::cluster(2, "none");
    let list_objects = "ip -br link | grep -o 'fizz[^ ]*'; nft list tables | grep fizz; ls /sys/fs/bpf | grep fizz; :";
    let kernel_objects =
        || nodes.shell("b", list_objects).lines().map(str::to_owned).collect::<Vec<_>>();
    nodes.wait_until("the daemon has created everything", || {
        kernel_objects() == ["fizz0", "fizz-mesh", "table inet fizz", "fizz"]
    });
    let daemon = nodes.lab_status("b")["daemon"].to_string();
    assert!(Command::new("kill").args(["-9", &daemon]).status().unwrap().success());
    let (fizz, config) = (env!("CARGO_BIN_EXE_fizz"), nodes.config_path("b"));
    nodes.shell("b", &format!("{fizz} reset --config {}", config.display()));
    assert_eq!(kernel_objects(), Vec::<String>::new());
}
