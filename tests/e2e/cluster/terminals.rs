//! Terminals whose sessions enter the cluster on another node than that of their container.

use std::fs;

use super::{TempFile, access::api_address, nodes::Nodes};
use crate::harness::{EngineKind, TerminalWindow};

const FILE: &str = "
services:
  web:
    image: busybox
    command: sleep 1000
    stop_signal: SIGKILL
    deploy: {placement: {constraints: [node.hostname == b]}}
";

#[test]
fn a_forwarded_terminal_is_hung_up_when_it_is_closed_or_its_token_is_revoked() {
    let nodes = Nodes::cluster_on(2, EngineKind::from_env());
    nodes.load_busybox(&["a".into(), "b".into()]);
    let (file, token) = (TempFile::new("compose.yaml"), TempFile::new("token"));
    fs::write(&file.0, FILE).unwrap();
    nodes.run("a", &["-f", &file.0, "-p", "shop", "up", "--wait"]);
    let create = ["access", "create", "teammate", "--role", "deploy", "--project", "shop"];
    fs::write(&token.0, nodes.run("a", &create)).unwrap();
    let wait_for_sleeps = |expected: &[&str]| {
        nodes.wait_until(&format!("the container sleeps for {expected:?}"), || {
            let listed = nodes.run("b", &["-p", "shop", "exec", "-T", "web", "ps", "-o", "args"]);
            let mut sleeps: Vec<_> =
                listed.lines().filter_map(|line| line.strip_prefix("sleep ")).collect();
            sleeps.sort_unstable();
            sleeps == expected
        });
    };

    let local =
        TerminalWindow::open(&nodes.fizz("a", &["-p", "shop", "exec", "web", "sleep", "1001"]));
    let host = api_address(&nodes, "a");
    let script =
        format!("FIZZ_TOKEN_FILE={} fizz --host https://{host} -p shop exec web sh", token.0);
    let mut remote =
        TerminalWindow::open(&nodes.lab_command("exec", &["a", "--", "sh", "-c", &script]));
    remote.type_keys("while true; do sleep 1002; done\n");
    wait_for_sleeps(&["1000", "1001", "1002"]);
    nodes.run("b", &["access", "revoke", "teammate"]);
    wait_for_sleeps(&["1000", "1001"]);
    drop(local);
    wait_for_sleeps(&["1000"]);
}
