//! What clients notice when a replica crashes or hangs, a node is lost, or daemons are killed.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    cluster::nodes::Nodes,
    harness::EngineKind,
    ingress::load::{Summary, request_while},
    meshed::{NODES, deploy, ingress::start_with_client},
};

/// Each replica's first process is the web server. A server that hangs accepts connections and does not answer, so only the
/// health check notices.
const SHOP: &str = r#"
name: fragile
services:
  web:
    image: busybox
    command: ["sh", "-c", "mkdir -p /www; echo ok > /www/index.html; exec httpd -f -p 80 -h /www"]
    ports: ["8080:80"]
    restart: always
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1/"], interval: 1s, timeout: 5s, retries: 2}
    deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}
"#;

/// Time after which a client gives up on a request. Answers take less; another replica is tried only later.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The PID of the first process of a node's replica, if it is running.
fn container_pid(nodes: &Nodes, node: &str) -> Option<String> {
    // The PID of a container that has just ended is 0.
    nodes
        .container_pid(node, &nodes.running_containers(node, "web").pop()?)
        .filter(|pid| pid != "0")
}

/// Sends a signal to a node's replica, and returns its PID.
fn signal_replica(nodes: &Nodes, node: &str, name: &str) -> String {
    let pid = container_pid(nodes, node).unwrap();
    nodes.shell(node, &format!("kill -{name} {pid}"));
    pid
}

fn count_healthy(nodes: &Nodes) -> usize {
    let containers = nodes.run_json("a", &["-p", "fragile", "ps"]);
    containers
        .as_array()
        .unwrap()
        .iter()
        .filter(|container| container["state"] == "healthy")
        .count()
}

#[test]
fn crashes_and_hangs_of_replicas_fail_few_requests_and_restarts_of_daemons_none() {
    let nodes = start_with_client(EngineKind::from_env());
    deploy(&nodes, "a", SHOP);
    let client = nodes.open_netns("d");
    let address = |node: &str| {
        format!("{}:8080", nodes.lab_status(node)["address"].as_str().unwrap()).parse().unwrap()
    };
    nodes.wait_until("all replicas are healthy", || count_healthy(&nodes) == 3);

    // Through the node of the replica, and through another.
    for server in ["b", "a"] {
        let results = request_while(&client, address(server), REQUEST_TIMEOUT, || {
            let old_pid = signal_replica(&nodes, "b", "KILL");
            let is_back = || container_pid(&nodes, "b").is_some_and(|pid| pid != old_pid);
            nodes.wait_until("the replica is healthy again", || {
                is_back() && count_healthy(&nodes) == 3
            });
        });
        let summary = Summary::of(&results);
        println!("b's replica crashes, through {server}: {summary:?}");
        assert!(summary.refused <= 10, "{summary:?}");
    }

    let mut stopped_at = Instant::now();
    let results = request_while(&client, address("a"), REQUEST_TIMEOUT, || {
        signal_replica(&nodes, "c", "STOP");
        stopped_at = Instant::now();
        nodes.wait_until("the hang is detected", || count_healthy(&nodes) == 2);
        std::thread::sleep(REQUEST_TIMEOUT);
    });
    let failed = results.iter().filter(|result| result.failure.is_some());
    let last = failed.map(|result| result.started.saturating_duration_since(stopped_at)).max();
    println!(
        "c's replica hangs: {:?}, the last failed request after {last:?}",
        Summary::of(&results)
    );
    assert!(last.is_some(), "no request reached the replica that hangs");

    nodes.wait_until("all replicas are healthy again", || count_healthy(&nodes) == 3);
    let results = request_while(&client, address("a"), REQUEST_TIMEOUT, || {
        for node in NODES {
            nodes.restart_daemon(node);
        }
        nodes.wait_until("all daemons answer", || nodes.member_states("a").len() == 3);
    });
    let summary = Summary::of(&results);
    println!("daemons killed: {summary:?}");
    let failures: Vec<_> = results.iter().filter(|result| result.failure.is_some()).collect();
    assert!(failures.is_empty(), "{summary:?}: {failures:#?}");
}

#[test]
fn the_loss_of_a_node_with_half_of_the_replicas_fails_few_requests() {
    let nodes = start_with_client(EngineKind::from_env());
    let original = "replicas: 3, placement: {max_replicas_per_node: 1}";
    let changed =
        "replicas: 4, placement: {max_replicas_per_node: 2, constraints: [node.hostname != a]}";
    assert!(SHOP.contains(original));
    deploy(&nodes, "a", &SHOP.replace(original, changed));
    nodes.wait_until("all replicas are healthy", || count_healthy(&nodes) == 4);
    assert_eq!(nodes.running_containers("b", "web").len(), 2);
    let client = nodes.open_netns("d");
    let address = format!("{}:8080", nodes.lab_status("a")["address"].as_str().unwrap());
    let (mut lost_at, mut detected_at) = (Instant::now(), Instant::now());
    let results = request_while(&client, address.parse().unwrap(), REQUEST_TIMEOUT, || {
        std::thread::sleep(Duration::from_secs(1));
        lost_at = Instant::now();
        nodes.lab("kill", &["b"]);
        nodes.wait_for_members("a", &[("a", "alive"), ("b", "dead"), ("c", "alive")]);
        detected_at = Instant::now();
        std::thread::sleep(REQUEST_TIMEOUT);
    });
    let after_loss = |instant: Instant| instant.saturating_duration_since(lost_at);
    let failed = results.iter().filter(|result| result.failure.is_some());
    let failed: Vec<_> = failed
        .map(|result| (after_loss(result.started), result.elapsed, &result.failure))
        .collect();
    let last = failed.iter().map(|result| result.0).max();
    let retried = results.iter().filter(|result| Duration::from_millis(900) < result.elapsed);
    println!(
        "a node with half of the replicas is lost: {:?}, the last that failed after {last:?}; {} were retried",
        Summary::of(&results),
        retried.count()
    );
    let detection = after_loss(detected_at);
    assert!(last.is_none_or(|last| last < detection), "b was dead after {detection:?}: {failed:?}");
}
