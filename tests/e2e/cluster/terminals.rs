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

const CREATE_TOKEN: [&str; 7] =
    ["access", "create", "teammate", "--role", "deploy", "--project", "shop"];

fn start_shop() -> Nodes {
    let nodes = Nodes::cluster_on(2, EngineKind::from_env());
    nodes.load_busybox(&["a".into(), "b".into()]);
    let file = TempFile::new("compose.yaml");
    fs::write(&file.0, FILE).unwrap();
    nodes.run("a", &["-f", &file.0, "-p", "shop", "up", "--wait"]);
    nodes
}

fn wait_for_sleeps(nodes: &Nodes, expected: &[&str]) {
    nodes.wait_until(&format!("the container sleeps for {expected:?}"), || {
        let listed = nodes.run("b", &["-p", "shop", "exec", "-T", "web", "ps", "-o", "args"]);
        let mut sleeps: Vec<_> =
            listed.lines().filter_map(|line| line.strip_prefix("sleep ")).collect();
        sleeps.sort_unstable();
        sleeps == expected
    });
}

#[test]
fn a_forwarded_terminal_is_hung_up_when_it_is_closed_or_its_token_is_revoked() {
    let nodes = start_shop();
    let token = TempFile::new("token");
    fs::write(&token.0, nodes.run("a", &CREATE_TOKEN)).unwrap();

    let local =
        TerminalWindow::open(&nodes.fizz("a", &["-p", "shop", "exec", "web", "sleep", "1001"]));
    let host = api_address(&nodes, "a");
    let script =
        format!("FIZZ_TOKEN_FILE={} fizz --host https://{host} -p shop exec web sh", token.0);
    let mut remote =
        TerminalWindow::open(&nodes.lab_command("exec", &["a", "--", "sh", "-c", &script]));
    remote.type_keys("while true; do sleep 1002; done\n");
    wait_for_sleeps(&nodes, &["1000", "1001", "1002"]);
    nodes.run("b", &["access", "revoke", "teammate"]);
    wait_for_sleeps(&nodes, &["1000", "1001"]);
    drop(local);
    wait_for_sleeps(&nodes, &["1000"]);
}

/// A client of release 0.6, which announces nothing and detaches by closing its connection. It runs a command with a
/// terminal, and leaves once that has printed something. With `reset`, it leaves the echo of a key unread, which resets
/// the connection. With `stay`, the daemon has to end the session.
const OLDER_CLIENT: &str = r#"
import json, select, socket, ssl, sys
address, token, authority, ending, script = sys.argv[1:]
host, port = address.split(":")
context = ssl.create_default_context(cafile=authority)
connection = context.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host)
body = json.dumps({"command": ["sh", "-c", script], "tty": True, "stdin": True})
connection.sendall((
    "POST /v1/containers/shop-web-1/exec HTTP/1.1\r\nHost: fizz\r\nConnection: Upgrade\r\nUpgrade: fizz-session\r\n"
    f"Authorization: Bearer {token}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n{body}"
).encode())
received = b""
while b"started" not in received:
    chunk = connection.recv(4096)
    assert chunk, received
    received += chunk
if ending == "reset":
    connection.sendall(bytes([0, 0, 0, 0, 1]) + b"x")
    select.select([connection], [], [])
while ending == "stay" and connection.recv(4096):
    pass
"#;

#[test]
fn an_older_client_detaches_by_closing_its_connection_and_is_hung_up_by_a_revocation() {
    let nodes = start_shop();
    let (program, authority) = (TempFile::new("client.py"), TempFile::new("authority"));
    fs::write(&program.0, OLDER_CLIENT).unwrap();
    fs::write(&authority.0, nodes.run("a", &["access", "authority"])).unwrap();
    let token = nodes.run("a", &CREATE_TOKEN);
    nodes
        .wait_until("b knows the token", || nodes.run("b", &["access", "ls"]).contains("teammate"));
    let client = |node: &str, ending: &str, script: &str| {
        let address = api_address(&nodes, node);
        let args =
            ["a", "--", "python3", &program.0, &address, &token, &authority.0, ending, script];
        nodes.lab_command("exec", &args)
    };

    // The container is on `b`, so `a` forwards.
    for node in ["a", "b"] {
        for (ending, script) in
            [("close", "echo started; exec sleep 1001"), ("reset", "echo started; exec sleep 1002")]
        {
            assert!(client(node, ending, script).status().unwrap().success());
        }
    }
    let _open = ["a", "b"]
        .map(|node| TerminalWindow::open(&client(node, "stay", "echo started; exec sleep 1003")));
    let detached = ["1000", "1001", "1001", "1002", "1002"];
    wait_for_sleeps(&nodes, &[&detached[..], &["1003", "1003"]].concat());
    nodes.run("b", &["access", "revoke", "teammate"]);
    wait_for_sleeps(&nodes, &detached);
}
