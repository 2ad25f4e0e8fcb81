//! Upgrades of a whole cluster: no request fails and no container restarts. A broken program stops the upgrade at the first
//! node.

use std::{collections::BTreeMap, fs, os::unix::fs::PermissionsExt, process::Command};

use serde_json::Value;

use super::{
    NODES, deploy,
    draining::{BUSY, expect_no_failures_while},
    ingress::start_with_client,
};
use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
};

/// A copy of this build with another digest. It has no symbols, as in a release: with them, a debug build can exceed the size
/// limit of an upgrade.
pub(super) fn modified_program() -> TempFile {
    let program = TempFile::new("another");
    let strip =
        Command::new("strip").arg("-o").arg(&program.0).arg(env!("CARGO_BIN_EXE_fizz")).status();
    assert!(strip.unwrap().success());
    let mut bytes = fs::read(&program.0).unwrap();
    bytes.extend(b"another");
    write_program(&program, &bytes);
    program
}

fn write_program(program: &TempFile, bytes: &[u8]) {
    fs::write(&program.0, bytes).unwrap();
    fs::set_permissions(&program.0, fs::Permissions::from_mode(0o755)).unwrap();
}

/// The state of the upgrade as a node reports it, or `None` while its daemon is being replaced.
fn status(nodes: &Nodes, node: &str) -> Option<Value> {
    let output =
        nodes.fizz(node, &["cluster", "upgrade", "status", "-o", "json"]).output().unwrap();
    output.status.success().then(|| serde_json::from_slice(&output.stdout).unwrap())
}

/// Waits until all nodes report this state of the upgrade.
pub(super) fn wait_for_state(nodes: &Nodes, state: &str) -> Value {
    let has_state = |node| status(nodes, node).is_some_and(|upgrade| upgrade["state"] == state);
    nodes.wait_until(&format!("the upgrade is {state}"), || {
        NODES.iter().all(|node| has_state(node))
    });
    status(nodes, "a").unwrap()
}

/// The nodes and their states, in the order of the upgrade.
fn node_states(upgrade: &Value) -> Vec<(&str, &str)> {
    let nodes = upgrade["nodes"].as_array().unwrap().iter();
    nodes.map(|node| (node["name"].as_str().unwrap(), node["state"].as_str().unwrap())).collect()
}

/// File name of the program that a node's daemon runs.
fn daemon_program(nodes: &Nodes, node: &str) -> String {
    let daemon = nodes.lab_status(node)["daemon"].to_string();
    let program = fs::read_link(format!("/proc/{daemon}/exe")).unwrap();
    program.file_name().unwrap().to_str().unwrap().to_owned()
}

/// Each container with its id in the container engine and its number of restarts.
fn containers(nodes: &Nodes) -> BTreeMap<String, (Value, Value)> {
    let containers = nodes.run_json("a", &["-p", "busy", "ps"]);
    let containers = containers.as_array().unwrap().iter();
    containers
        .map(|container| {
            (
                container["id"].to_string(),
                (container["runtime_id"].clone(), container["restarts"].clone()),
            )
        })
        .collect()
}

#[test]
fn a_program_that_exits_at_once_stops_the_upgrade_at_the_first_node() {
    let (nodes, program) = (Nodes::cluster(3, "none"), TempFile::new("broken"));
    write_program(&program, b"#!/bin/sh\necho cat 1.0\n");
    let start = ["cluster", "upgrade", "--file", &program.0, "--canary", "c"];
    assert_eq!(nodes.expect_error("a", &start), "the binary is not Fizz");
    write_program(&program, b"#!/bin/sh\n[ \"$1\" = --version ] && exec echo fizz 9.0.0\nexit 3\n");
    nodes.run("a", &start);
    let failed = wait_for_state(&nodes, "failed");
    assert_eq!(node_states(&failed), [("c", "failed"), ("a", "waiting"), ("b", "waiting")]);
    let reason = "c rolled back to its previous binary: it exited with status 3; check its log";
    assert_eq!(failed["reason"], reason);
    assert_eq!(daemon_program(&nodes, "c"), "fizz");
    for node in NODES {
        nodes.wait_for_members(node, &NODES.map(|node| (node, "alive")));
    }
    nodes.run("b", &["cluster", "upgrade", "abort"]);
    wait_for_state(&nodes, "aborted");
    assert!(
        nodes.expect_error("b", &["cluster", "upgrade", "resume"]).contains("no cluster upgrade")
    );
}

mod deep {
    use super::*;

    #[test]
    fn a_cluster_is_upgraded_without_failed_requests_or_restarted_containers() {
        let (nodes, program) = (start_with_client(EngineKind::from_env()), modified_program());
        // With a replica on every node, none is moved if a busy machine takes long to start a daemon.
        let one_per_node = "{replicas: 3, placement: {max_replicas_per_node: 1}}";
        deploy(&nodes, "a", &BUSY.replace("{replicas: 3}", one_per_node));
        let before = containers(&nodes);
        let pids = NODES.map(|node| nodes.lab_status(node)["daemon"].clone());
        let planned = nodes.run_json("a", &["cluster", "upgrade", "--canary", "b", "--dry-run"]);
        let waiting = [("b", "waiting"), ("a", "waiting"), ("c", "waiting")];
        assert_eq!(node_states(&planned), waiting);
        assert_eq!(status(&nodes, "a").unwrap()["state"], "none", "a dry run started the upgrade");
        let outdated = NODES.map(|node| nodes.data_dir(node).join("programs/outdated"));
        for file in &outdated {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        let mut done = Value::Null;
        expect_no_failures_while(&nodes, 8080, |_| {
            nodes.run("a", &["cluster", "upgrade", "--file", &program.0, "--canary", "b"]);
            for (node, _) in waiting {
                nodes.wait_until(&format!("{node} is upgraded"), || {
                    status(&nodes, "a")
                        .is_some_and(|upgrade| node_states(&upgrade).contains(&(node, "upgraded")))
                });
            }
            done = wait_for_state(&nodes, "done");
        });
        assert_eq!(node_states(&done), waiting.map(|(node, _)| (node, "upgraded")));
        for (node, pid) in NODES.iter().zip(pids) {
            assert_eq!(daemon_program(&nodes, node), done["program"].as_str().unwrap(), "{node}");
            assert_eq!(nodes.lab_status(node)["daemon"], pid, "{node}: the daemon has another PID");
        }
        assert_eq!(containers(&nodes), before, "a container was restarted");
        assert!(outdated.iter().all(|file| !file.exists()), "a node has kept an old program");
        // The installed program executes the one of the upgrade.
        nodes.restart_daemon("c");
        assert_eq!(daemon_program(&nodes, "c"), done["program"].as_str().unwrap());
    }
}
