//! Containers that have ended stay ended.

use std::fs;

use super::{TempFile, nodes::Nodes};
use crate::backups::cluster_state::age;

const SHOP: &str = r#"
name: shop
x-common: &common
  image: busybox
  stop_signal: SIGKILL
  secrets: [token]
  deploy: {update_config: {monitor: 200ms}}
services:
  seed: {<<: *common, command: ["true"], restart: "no"}
  job: {<<: *common, command: ["true"], x-fizz: {job: {retries: 0}}}
  broken: {<<: *common, command: ["false"]}
  web: {<<: *common, command: [sleep, "1000"], restart: always, expose: ["80"]}
secrets: {token: {external: true}}
"#;

/// The containers in a node's engine that have ever been started, as `SERVICE STATE`.
fn started(nodes: &Nodes, node: &str) -> Vec<String> {
    let format = r#"{{.Label "fizz.service"}} {{.State}}"#;
    let listing = nodes
        .shell(node, &format!("docker ps --all --filter label=fizz.service --format '{format}'"));
    let lines = listing.lines().filter(|line| !line.ends_with(" created"));
    let mut lines: Vec<String> = lines.map(str::to_owned).collect();
    lines.sort();
    lines.dedup();
    lines
}

#[test]
fn neither_a_death_nor_a_rotation_nor_a_recovery_repeats_a_run() {
    let nodes = Nodes::standalone_on(3, crate::harness::EngineKind::Docker);
    nodes.load_busybox(&["a", "b", "c"].map(str::to_owned));
    let [file, key, backup] = ["compose.yaml", "cluster.key", "cluster.age"].map(TempFile::new);
    fs::write(&file.0, SHOP).unwrap();
    nodes.run("a", &["init"]);
    nodes
        .run("b", &["join", &nodes.address("a"), "--token", &nodes.run("a", &["token", "create"])]);
    nodes.run_with_input("a", &["secret", "create", "token"], "old");
    let web_runs = |node| started(&nodes, node).contains(&"web running".to_owned());

    nodes.run("a", &["cordon", "a"]);
    // The command may or may not see `broken` fail.
    nodes.fizz("a", &["-f", &file.0, "up", "-d"]).output().unwrap();
    nodes.wait_until("a knows that the three have ended", || {
        let containers = nodes.run_json("a", &["-p", "shop", "ps", "--all"]);
        let states = containers.as_array().unwrap().iter().map(|it| &it["state"]);
        states.filter(|state| *state == "stopped" || *state == "failed").count() == 3
    });
    nodes.run("a", &["uncordon", "a"]);

    // All lost replicas are placed at once, so the others would have containers when `web` runs.
    nodes.lab("kill", &["b"]);
    nodes.wait_until("web has moved", || web_runs("a"));
    assert_eq!(started(&nodes, "a"), ["web running"]);
    assert!(nodes.run("a", &["-p", "shop", "explain", "seed"]).contains("it completed there"));

    age("age-keygen", &["-o", &key.0]);
    let recipient = String::from_utf8(age("age-keygen", &["-y", &key.0])).unwrap();
    nodes.run("a", &["cluster", "backup", "-r", recipient.trim(), "-o", &backup.0]);
    nodes.run("c", &["init", "--restore", &backup.0, "--identity", &key.0]);
    nodes.wait_until("web runs in the recovered cluster", || web_runs("c"));
    assert_eq!(started(&nodes, "c"), ["web running"]);

    nodes.run_with_input("a", &["secret", "rotate", "token"], "new");
    nodes.wait_until("web has the new value", || {
        let read = ["-p", "shop", "exec", "-T", "web", "cat", "/run/secrets/token"];
        nodes.fizz("a", &read).output().unwrap().stdout == b"new"
    });
    assert_eq!(started(&nodes, "a"), ["web running"]);

    nodes.run("a", &["-p", "shop", "start", "seed"]);
    nodes.wait_until("seed has run on request", || {
        started(&nodes, "a").contains(&"seed exited".to_owned())
    });
}
