//! The port at which Prometheus scrapes the metrics of each node.

use std::{fs, process::Command};

use serde_json::Value;

use super::nodes::Nodes;

/// The metrics of a node, read by another node.
fn scrape(nodes: &Nodes, client: &str, server: &str) -> String {
    let address = nodes.address(server).replace(":7780", ":9464");
    nodes.shell(client, &format!("curl -sS --retry 5 --retry-connrefused http://{address}/metrics"))
}

#[test]
fn a_node_is_scraped_over_tcp_and_runs_while_another_program_has_the_port() {
    let nodes = Nodes::cluster(2, "none");
    let has_samples = |client, server, samples: &[&str]| {
        let metrics = scrape(&nodes, client, server);
        samples.iter().all(|sample| metrics.lines().any(|line| line.starts_with(sample)))
    };
    let expected = ["fizz_node_info{node=\"a\"} 1", "fizz_member_up{member=\"b\"} 1"];
    nodes.wait_until("a returns samples of both nodes", || has_samples("b", "a", &expected));
    let handshake = "fizz_mesh_last_handshake_timestamp_seconds{member=\"b\"} 1";
    nodes.wait_until("a has a mesh connection to b", || {
        has_samples("b", "a", &[handshake, "fizz_disk_free_bytes{"])
    });

    // Another program has the new port when b's daemon restarts.
    let file = nodes.config_path("b");
    let config = fs::read_to_string(&file).unwrap();
    fs::write(&file, config.replace(":9464", ":9465")).unwrap();
    let other_program =
        "import socket, time; s = socket.create_server(('', 9465)); time.sleep(600)";
    let other_program_pid =
        nodes.shell("b", &format!("python3 -c \"{other_program}\" >/dev/null 2>&1 & echo $!"));
    let list_sockets = "ss -Hlnt 'sport = 9465'";
    nodes.wait_until("the port is taken", || !nodes.shell("b", list_sockets).is_empty());
    let daemon = nodes.lab_status("b")["daemon"].to_string();
    assert!(Command::new("kill").args(["-9", &daemon]).status().unwrap().success());
    nodes.lab("start", &["b"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive")]);
    let report = nodes.fizz("b", &["doctor", "-o", "json"]).output().unwrap();
    let report: Value = serde_json::from_slice(&report.stdout).unwrap();
    let ports = &report[0]["checks"][0];
    assert_eq!(ports["state"], "warning", "{ports}");
    let fault = ports["summary"].as_str().unwrap();
    assert!(fault.starts_with("TCP port 9465 is in use by python3 (process "), "{fault}");

    nodes.shell("b", &format!("kill {other_program_pid}"));
    let address = nodes.address("b").replace(":7780", ":9465");
    let read_info = format!("curl -s http://{address}/metrics | grep '^fizz_node_info' || :");
    nodes.wait_until("b serves its metrics", || {
        nodes.shell("a", &read_info) == "fizz_node_info{node=\"b\"} 1"
    });
}
