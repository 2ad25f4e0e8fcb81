//! What the instructions of well-known projects do in a new cluster.

use std::fs;

use super::cluster;
use crate::{cluster::TempFile, harness::EngineKind, wait::shell_poll_until};

/// The check of `db` connects to its own name. That of `cache` has no verdict for an hour.
const CHAT: &str = r#"
name: chat
services:
  db:
    image: busybox
    command: ["httpd", "-f", "-p", "80", "-h", "/etc"]
    healthcheck: {test: ["CMD", "wget", "-qO-", "http://db/hostname"], interval: 1s, retries: 300}
  cache:
    image: busybox
    command: ["httpd", "-f", "-p", "80", "-h", "/etc"]
    healthcheck: {test: ["CMD", "false"], start_period: 1h, start_interval: 1h, interval: 1h}
  app:
    image: busybox
    command: ["sleep", "1000"]
    depends_on: {db: {condition: service_healthy}, cache: {condition: service_started}}
  other:
    image: busybox
    command: ["sleep", "1000"]
"#;

#[test]
fn a_first_run_finds_its_dependencies_and_the_next_up_keeps_them() {
    let nodes = cluster(2, EngineKind::from_env());
    let file = TempFile::new(&format!("{}.yaml", nodes.name));
    fs::write(&file.0, CHAT).unwrap();
    let fetch = shell_poll_until("wget -qO- http://cache/hostname");
    nodes.run("a", &["-f", &file.0, "run", "--rm", "-T", "app", "sh", "-c", &fetch]);

    let db = || nodes.run("a", &["-p", "chat", "ps", "-q", "db"]);
    let before = db();
    nodes.run("a", &["-f", &file.0, "up", "--wait", "db", "other"]);
    nodes.run("a", &["-f", &file.0, "up", "-d"]);
    assert_eq!(db(), before);
}
