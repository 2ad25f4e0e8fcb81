//! Machines that are restored from a snapshot, or cloned.

use std::{fs, path::Path, process::Command};

use super::{TempFile, nodes::Nodes};

/// Replaces a directory by a copy of another one.
fn copy_directory(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).unwrap();
    }
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Deploys a web server on node `b`, whose port 8081 is published on all nodes.
fn deploy_on_b(nodes: &Nodes) -> TempFile {
    let file = TempFile::new("shop.yaml");
    let compose = "name: shop
services:
  db:
    image: busybox
    command: [sh, -c, 'echo start >>/www/starts; exec httpd -f -h /www']
    stop_signal: SIGKILL
    restart: always
    ports: ['8081:80']
    volumes: ['data:/www']
    deploy: {placement: {constraints: [node.hostname==b]}}
volumes: {data: {}}
";
    fs::write(&file.0, compose).unwrap();
    nodes.run("a", &["-f", &file.0, "up", "--wait"]);
    file
}

/// Waits until the server, asked through node `a`, has been started this often.
fn wait_for_starts(nodes: &Nodes, count: usize) {
    let request = format!("curl -s -m 2 http://{}:8081/starts || true", nodes.ip("a"));
    nodes.wait_until(&format!("the server answers after {count} starts"), || {
        nodes.shell("a", &request).lines().count() == count
    });
}

#[test]
fn a_node_that_was_restored_from_a_snapshot_starts_its_newer_containers() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a", "b"].map(str::to_owned));
    let snapshot = nodes.data_dir("b").with_file_name("snapshot");
    nodes.lab("pause", &["b"]);
    copy_directory(&nodes.data_dir("b"), &snapshot);
    nodes.lab("resume", &["b"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive")]);
    let _file = deploy_on_b(&nodes);
    wait_for_starts(&nodes, 1);
    let container = nodes.running_containers("b", "db");

    nodes.lab("kill", &["b"]);
    copy_directory(&snapshot, &nodes.data_dir("b"));
    nodes.lab("start", &["b"]);
    wait_for_starts(&nodes, 2);
    assert_eq!(nodes.running_containers("b", "db"), container);
}
