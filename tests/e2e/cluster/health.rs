//! Changes of a health check whose containers run on several nodes.

use std::fs;

use super::{TempFile, nodes::Nodes};

/// Writes a Compose file with one container on each node, which has this health check.
fn write_compose_file(file: &TempFile, check: &str) {
    let text = format!(
        r#"
name: checks
services:
  web:
    image: busybox
    command: ["sleep", "1000"]
    stop_grace_period: 0s
    deploy: {{mode: global}}
    x-fizz: {{health: {{failed_after: 1000}}}}
{check}
"#
    );
    fs::write(&file.0, text).unwrap();
}

fn health_check(test: &str) -> String {
    format!("    healthcheck: {{test: \"{test}\", interval: 500ms, retries: 2}}")
}

#[test]
fn a_changed_health_check_applies_on_every_node() {
    let nodes = Nodes::cluster(3, "docker");
    nodes.load_busybox(&["a", "b", "c"].map(str::to_owned));
    let file = TempFile::new("checks.yaml");
    let deploy = |node| nodes.run(node, &["-f", &file.0, "up", "--wait"]);
    let states = |node| {
        let containers = nodes.run_json(node, &["-p", "checks", "ps", "-a"]);
        let containers = containers.as_array().unwrap().iter();
        containers
            .map(|container| container["state"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    write_compose_file(&file, "");
    deploy("a");
    assert_eq!(states("a"), ["running"; 3]);
    write_compose_file(&file, &health_check("true"));
    deploy("a");
    assert_eq!(states("a"), ["healthy"; 3], "`up --wait` returned before the check succeeded");
    write_compose_file(&file, &health_check("false"));
    let args = ["-f", &file.0, "up", "--wait", "--wait-timeout", "15"];
    let output = nodes.fizz("b", &args).output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && stderr.contains("Waiting for checks-web-1"), "{stderr}");
    nodes.wait_until("all are unhealthy", || states("c") == ["unhealthy"; 3]);
    write_compose_file(&file, "");
    deploy("c");
    assert_eq!(states("c"), ["running"; 3]);
    nodes.wait_until("a reports the same", || states("a") == ["running"; 3]);
}
