//! Services that must not run twice, while daemons hang, the network splits and nodes are removed.

use std::{fs, process::Stdio};

use super::{THREE_ALIVE, TempFile, nodes::Nodes, wait_until_standalone};
use crate::monitoring::status;

const NODES: [&str; 3] = ["a", "b", "c"];

const SHOP: &str = r#"
name: shop
x-sleeper: &sleeper {image: busybox, command: [sleep, "1000"], stop_signal: SIGKILL}
services:
  migrate: {<<: *sleeper}
  app: {<<: *sleeper, scale: 0, depends_on: {migrate: {condition: service_completed_successfully}}}
  worker: {<<: *sleeper, restart: always}
  single: {<<: *sleeper, x-fizz: {partition: singleton}}
  web: {<<: *sleeper, restart: always, scale: 3}
"#;

/// A cluster of three in which the first of these services runs.
fn deploy(services: &[&str]) -> (Nodes, TempFile) {
    let nodes = Nodes::cluster(3, "docker");
    nodes.load_busybox(&NODES.map(str::to_owned));
    let file = TempFile::new("shop.yaml");
    fs::write(&file.0, SHOP).unwrap();
    let up = [&["-f", &file.0, "up", "-d"], services].concat();

    // The command may wait for the migration, which never ends.
    let mut up = nodes.fizz("a", &up).stderr(Stdio::null()).spawn().unwrap();
    place_of(&nodes, services[0]);
    drop(up.kill());
    up.wait().unwrap();
    (nodes, file)
}

/// Those of these nodes that run a service, as their engines tell. A node is listed once for each container.
fn running_on<'a>(nodes: &Nodes, among: &[&'a str], service: &str) -> Vec<&'a str> {
    let count = |node: &str| nodes.running_containers(node, service).len();
    among.iter().flat_map(|node| std::iter::repeat_n(*node, count(node))).collect()
}

/// The node of a service's only container, and the other nodes.
fn place_of(nodes: &Nodes, service: &str) -> (&'static str, Vec<&'static str>) {
    nodes.wait_until("the service runs", || running_on(nodes, &NODES, service).len() == 1);
    let node = running_on(nodes, &NODES, service)[0];
    (node, NODES.into_iter().filter(|other| *other != node).collect())
}

#[test]
fn a_migration_stays_on_a_node_whose_daemon_hangs_until_that_is_removed() {
    let (nodes, _file) = deploy(&["migrate", "app"]);
    let (node, others) = place_of(&nodes, "migrate");
    for other in &others {
        nodes.wait_until("the others know where it runs", || {
            nodes.run(other, &["-p", "shop", "ps"]).contains("shop-migrate-1")
        });
    }
    nodes.lab("pause", &[node]);
    for other in &others {
        nodes.wait_until("the status names the way out", || {
            status(&nodes, other).1.contains(&format!("run `fizz node rm {node}`"))
        });
    }
    assert_eq!(running_on(&nodes, &NODES, "migrate"), [node]);

    nodes.lab("kill", &[node]);
    nodes.run(others[0], &["node", "rm", "--yes", node]);
    nodes.wait_until("another node runs it", || running_on(&nodes, &others, "migrate").len() == 1);
}

#[test]
fn a_removed_node_stops_its_containers_before_its_worker_starts_elsewhere() {
    let (nodes, _file) = deploy(&["worker", "web"]);
    let (node, others) = place_of(&nodes, "worker");
    nodes.run(others[0], &["node", "rm", "--force", "--yes", node]);
    nodes.wait_until("another node runs the worker", || {
        running_on(&nodes, &others, "worker").len() == 1
    });
    assert_eq!(running_on(&nodes, &[node], "worker"), [""; 0]);

    wait_until_standalone(&nodes, node);
    nodes.wait_until("the removed node runs nothing", || {
        running_on(&nodes, &[node], "web").is_empty()
    });
}

#[test]
fn the_minority_deploys_only_by_force() {
    let (nodes, file) = deploy(&["worker", "web"]);
    nodes.wait_for_members("c", &THREE_ALIVE);
    nodes.wait_until("c runs a replica", || !running_on(&nodes, &["c"], "web").is_empty());
    nodes.lab("partition", &["a,b/c"]);
    nodes.wait_for_members("c", &[("a", "dead"), ("b", "dead"), ("c", "alive")]);

    let up = ["-f", &file.0, "up", "-d", "--scale", "web=4", "web"];
    let error = nodes.expect_error("c", &up);
    assert!(error.contains("reaches only 1 of 3 nodes") && error.contains("--force"), "{error}");
    nodes.run("c", &[&up[..], &["--force"]].concat());
    nodes.wait_until("c runs all replicas", || running_on(&nodes, &["c"], "web").len() == 4);
}

#[test]
fn a_singleton_is_killed_without_its_daemon_and_starts_again_with_it() {
    let (nodes, _file) = deploy(&["single"]);
    let (node, others) = place_of(&nodes, "single");
    let wait_for_fence = |node: &str| {
        nodes.wait_until("the fence has an order", || {
            nodes.shell(node, "test -e /run/fizz/fence/order && echo yes || true") == "yes"
        });
    };

    // The other daemons are paused, so that nobody takes it over. It runs again although it has no restart policy.
    wait_for_fence(node);
    nodes.lab("pause", &others);
    nodes.without_daemon(node, || {
        nodes.wait_until("it is killed", || running_on(&nodes, &NODES, "single").is_empty());
    });
    nodes.lab("resume", &others);

    let (node, others) = place_of(&nodes, "single");
    wait_for_fence(node);
    nodes.lab("pause", &[node]);
    nodes.wait_until("another node runs it", || running_on(&nodes, &others, "single").len() == 1);
    assert_eq!(running_on(&nodes, &[node], "single"), [""; 0]);
}
