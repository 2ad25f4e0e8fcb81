//! Machines that are restored from a snapshot, or cloned.

use std::{fs, path::Path, process::Command};

use super::{TempFile, nodes::Nodes};

/// Replaces a directory by a copy of another one.
pub(super) fn copy_directory(from: &Path, to: &Path) {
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

/// Waits until the daemon of node `c` refuses requests because it is a copy of `b`.
fn wait_until_c_is_held(nodes: &Nodes) {
    let cause = format!(
        "copy of the data directory of node `b`, which is already running at {}",
        nodes.ip("b")
    );
    nodes.wait_until("the copy is told", || {
        let output = nodes.fizz("c", &["nodes"]).output().unwrap();
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(&cause)
    });
}

/// The report of `fizz doctor` on a node.
fn diagnosis(nodes: &Nodes, node: &str) -> String {
    String::from_utf8(nodes.fizz(node, &["doctor"]).output().unwrap().stdout).unwrap()
}

#[test]
fn a_clone_is_held_back_and_the_running_node_is_not_disturbed() {
    let nodes = Nodes::cluster(3, "docker");
    nodes.load_busybox(&["a", "b", "c"].map(str::to_owned));
    let _file = deploy_on_b(&nodes);
    let (address, container) = (nodes.address("b"), nodes.running_containers("b", "db"));
    let (data_of_c, clone) = (nodes.data_dir("c").with_file_name("own"), nodes.data_dir("c"));
    nodes.lab("kill", &["c"]);
    copy_directory(&clone, &data_of_c);
    nodes.lab("pause", &["b"]);
    copy_directory(&nodes.data_dir("b"), &clone);
    nodes.lab("resume", &["b"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive"), ("c", "dead")]);

    nodes.lab("start", &["c"]);
    wait_until_c_is_held(&nodes);
    assert!(nodes.docker("c", &["ps", "-aq"]).output().unwrap().stdout.is_empty());
    let log = fs::read_to_string(nodes.config_path("c").with_file_name("fizz.log")).unwrap();
    assert!(log.contains("a copy of the data directory of node `b`"), "{log}");
    let report = diagnosis(&nodes, "c");
    assert!(report.contains("to make this machine a new node"), "{report}");
    let copy_ip = nodes.ip("c");
    for node in ["a", "b"] {
        nodes.wait_until("the members report the copy", || {
            let events = nodes.run(node, &["events", "--since", "1h", "--until", "0s"]);
            events.lines().any(|line| line.contains("node.duplicate") && line.contains(&copy_ip))
        });
    }
    let report = diagnosis(&nodes, "a");
    assert!(report.contains(&format!("the machine at {copy_ip} is a copy of node b")), "{report}");
    assert!(nodes.run("a", &["nodes"]).contains(&address));
    wait_for_starts(&nodes, 1);
    assert_eq!(nodes.running_containers("b", "db"), container);

    // The copy does not take the place of a node that reboots.
    nodes.lab("kill", &["b", "c"]);
    nodes.lab("start", &["c"]);
    wait_until_c_is_held(&nodes);
    nodes.lab("start", &["b"]);
    wait_for_starts(&nodes, 2);

    nodes.lab("kill", &["c"]);
    copy_directory(&data_of_c, &clone);
    nodes.lab("start", &["c"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive"), ("c", "alive")]);
    nodes.run("c", &["-p", "shop", "down"]);
}

mod deep {
    use super::*;

    #[test]
    fn a_clone_that_boots_without_a_network_yields_later_and_may_replace_its_original() {
        let nodes = Nodes::cluster(3, "none");
        let (address_of_b, address_of_c) = (nodes.address("b"), nodes.address("c"));
        nodes.lab("kill", &["c"]);
        nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive"), ("c", "dead")]);
        nodes.run("a", &["node", "rm", "c"]);
        nodes.wait_until("b has the next key", || {
            nodes.run_json("b", &["cluster", "status"])["key_epoch"] == 1
        });
        nodes.lab("pause", &["b"]);
        copy_directory(&nodes.data_dir("b"), &nodes.data_dir("c"));
        nodes.lab("resume", &["b"]);
        nodes.lab("partition", &["a,b/c"]);
        nodes.lab("start", &["c"]);
        nodes.wait_until("the copy runs on its own", || {
            nodes.member_states("c").contains(&("a".into(), "dead".into()))
        });
        nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive")]);
        nodes.lab("heal", &[]);
        wait_until_c_is_held(&nodes);
        nodes.wait_for_members("b", &[("a", "alive"), ("b", "alive")]);
        assert!(nodes.run("a", &["nodes"]).contains(&address_of_b));

        nodes.lab("kill", &["b"]);
        fs::remove_file(nodes.data_dir("c").join("duplicate")).unwrap();
        nodes.wait_until("the node has the address of the copy", || {
            let listed = nodes.run_json("a", &["nodes"]);
            let mut listed = listed.as_array().unwrap().iter();
            listed.any(|node| node["address"] == address_of_c.as_str() && node["state"] == "alive")
        });
    }
}
