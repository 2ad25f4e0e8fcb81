//! HTTP routes and their certificates, with a real ACME authority. `meshed::deep::http` has the tests with replicas on several
//! nodes.

mod dns_records;
mod error_pages;
mod orders;
mod pebble;
mod single_node;

use std::fs;

use crate::cluster::{TempFile, nodes::Nodes};

/// Deploys a Compose file from a node, waits until the project is ready, and returns the warnings.
fn deploy(nodes: &Nodes, node: &str, compose: &str) -> String {
    let file = TempFile::new("site.yaml");
    fs::write(&file.0, compose).unwrap();
    let output = nodes.run_for_stderr(node, &["-f", &file.0, "up", "-d", "--wait"]);
    output.lines().filter(|line| line.contains("warning")).collect::<Vec<_>>().join("\n")
}
