//! Commands that wait, while a node with replicas is dead.

use std::{
    fs::{self, File},
    process::Command,
};

use super::{TempFile, nodes::Nodes};

const SHOP: &str = r#"
name: shop
x-sleeper: &sleeper
  image: busybox
  command: [sleep, "1000"]
  stop_signal: SIGKILL
  secrets: [token]
x-at-once: &at-once {parallelism: 0, monitor: 100ms}
services:
  web:
    <<: *sleeper
    deploy: {replicas: 2, placement: {preferences: [{spread: node.hostname}]}, update_config: *at-once}
  agent:
    <<: *sleeper
    deploy: {mode: global, update_config: *at-once}
secrets: {token: {external: true}}
"#;

/// Runs a command, and returns its exit status and all its output. Panics if it does not end.
fn finish(nodes: &Nodes, command: &mut Command) -> (Option<i32>, String) {
    let log = TempFile::new("output");
    let file = File::create(&log.0).unwrap();
    let mut child = command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
    nodes.wait_until(&format!("{command:?} ends"), || child.try_wait().unwrap().is_some());
    (child.wait().unwrap().code(), fs::read_to_string(&log.0).unwrap())
}

#[test]
fn every_command_ends_and_the_node_catches_up_when_it_returns() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a".into(), "b".into()]);
    let (file, secret) = (TempFile::new("compose.yaml"), TempFile::new("secret"));
    fs::write(&file.0, SHOP).unwrap();
    fs::write(&secret.0, "new").unwrap();
    nodes.run_with_input("a", &["secret", "create", "token"], "old");
    let fizz = |args: &[&str]| nodes.fizz("a", &[&["-f", &file.0], args].concat());
    let expect_status = |expected: i32, args: &[&str], text: &str| {
        let (status, output) = finish(&nodes, &mut fizz(args));
        assert!(status == Some(expected) && output.contains(text), "{args:?}: {status:?} {output}");
    };
    let expect = |args: &[&str], text: &str| expect_status(0, args, text);
    expect(&["up", "--wait"], "Started");
    let on_b = || nodes.shell("b", "docker ps --all --format '{{.Names}}'");
    assert!(on_b().contains("shop-web-"), "{}", on_b());
    nodes.lab("kill", &["b"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "dead")]);

    expect(&["up", "--wait"], "no changes");
    expect(&["logs"], "node b did not respond");
    expect(&["restart"], "Started");
    expect(&["secret", "rotate", "token", &secret.0], "secret token  its value changed");
    expect(&["rollback"], "secret token  its value changed");
    expect(&["scale", "web=3"], "shop-web-3");
    expect(&["rebalance"], "");
    expect_status(3, &["kill"], "did not receive the signal");
    let (_, waited) = finish(&nodes, &mut fizz(&["wait", "web"]));
    assert_eq!(waited.matches("exited with status code 137").count(), 3, "{waited}");
    expect(&["rm", "--force"], "No stopped containers");
    expect(&["start", "--wait"], "Started");
    let (status, output) = finish(&nodes, &mut fizz(&["drain", "b"]));
    assert!(status != Some(0) && output.contains("it is dead"), "{output}");
    expect_status(3, &["stop"], "will be stopped when the node is back online");
    expect_status(3, &["rm", "--force", "agent"], "node b is dead: shop-agent-1 will be removed");
    expect_status(3, &["down", "web"], "will be removed when the node is back online");
    expect_status(3, &["down"], "will be removed when the node is back online");

    nodes.lab("start", &["b"]);
    nodes.wait_until("b has removed its containers", || !on_b().contains("shop-"));
}
