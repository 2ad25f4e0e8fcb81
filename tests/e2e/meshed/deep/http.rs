//! HTTP routes to replicas on several nodes: no request fails while replicas, daemons and proxies are replaced, and no
//! connection outlives its replica's node.

use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    sync::atomic::Ordering,
    time::Duration,
};

use crate::{
    cluster::nodes::Nodes,
    harness::EngineKind,
    meshed::{
        NODES, cluster, deploy,
        draining::{BUSY, expect_no_failures_while, responses_min},
        ingress::start_with_client,
        upgrade::{modified_program, wait_for_state},
    },
    network::in_netns,
};

/// The service of [`BUSY`] with a route for all hosts, and without a published port. Each version listens at another
/// port. With a replica on every node, none is moved if a busy machine takes long to start a daemon.
fn site(version: &str) -> String {
    let port = if version == "one" { 81 } else { 82 };
    BUSY.replace(
        r#"ports: ["8080:80"]"#,
        &format!("x-fizz: {{http: [{{port: {port}, tls: false}}]}}"),
    )
    .replace("-p 80", &format!("-p {port}"))
    .replace("127.0.0.1/", &format!("127.0.0.1:{port}/"))
    .replace("{replicas: 3}", "{replicas: 3, placement: {max_replicas_per_node: 1}}")
    .replace("VERSION: one", &format!("VERSION: {version}"))
}

/// A cluster whose nodes all route to all replicas of the site.
fn start_site() -> Nodes {
    let nodes = start_with_client(EngineKind::from_env());
    deploy(&nodes, "a", &site("one"));
    for node in NODES {
        let requests = format!("curl -fsS 'http://{}/cgi-bin/quick?[1-9]'; true", nodes.ip(node));
        nodes.wait_until(&format!("{node} routes to three replicas"), || {
            nodes.shell("d", &requests);
            let log = nodes.run("b", &["http", "log", "--tail", "9"]);
            let answered = log
                .lines()
                .filter(|line| line.split(' ').nth(1) == Some(node) && line.contains(" 200 "));
            answered.filter_map(|line| line.rsplit(' ').next()).collect::<BTreeSet<_>>().len() == 3
        });
    }
    nodes
}

/// The PID of a node's proxy, as that node sees it.
fn proxy(nodes: &Nodes, node: &str) -> String {
    nodes.shell(node, "pgrep -f '^fizz http-proxy'; true")
}

#[test]
fn no_request_fails_while_replicas_are_updated_and_daemons_are_killed() {
    let nodes = start_site();
    let proxies = NODES.map(|node| proxy(&nodes, node));
    expect_no_failures_while(&nodes, 80, |responses| {
        for version in ["two", "one"].iter().cycle() {
            deploy(&nodes, "a", &site(version));
            if responses_min() <= responses.load(Ordering::Relaxed) {
                break;
            }
        }
        for node in NODES {
            nodes.restart_daemon(node);
            nodes.wait_for_members(node, &NODES.map(|member| (member, "alive")));
        }
    });
    assert_eq!(NODES.map(|node| proxy(&nodes, node)), proxies, "the proxies outlive their daemons");
}

#[test]
fn an_upgrade_replaces_the_proxies_without_a_failed_request() {
    let (nodes, program) = (start_site(), modified_program());
    let before = NODES.map(|node| proxy(&nodes, node));
    expect_no_failures_while(&nodes, 80, |_| {
        nodes.run("a", &["cluster", "upgrade", "--file", &program.0]);
        wait_for_state(&nodes, "done");
        for (node, old) in NODES.iter().zip(&before) {
            nodes.wait_until(&format!("the old proxy of {node} has ended"), || {
                proxy(&nodes, node).parse::<u32>().is_ok_and(|new| new.to_string() != *old)
            });
        }
    });
}

/// A server on node `b` that switches protocols, and then sends a line every 200 ms.
const CHAT: &str = r#"
name: chat
services:
  web:
    image: busybox
    command:
      - sh
      - -c
      - |
        cat > /push <<'END'
        while read line && [ $${#line} -gt 1 ]; do :; done
        printf 'HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n'
        while echo pushed; do sleep 0.2; done
        END
        exec nc -ll -p 80 -e sh /push
    stop_signal: SIGKILL
    x-fizz: {http: [{port: 80, tls: false}]}
    deploy: {placement: {constraints: [node.hostname == b]}}
"#;

#[test]
fn a_websocket_is_closed_once_its_replicas_node_is_dead() {
    let nodes = cluster(2, EngineKind::from_env());
    deploy(&nodes, "a", CHAT);
    let (network, address) = (nodes.open_netns("a"), nodes.ip("a"));
    let open = || {
        let mut stream = in_netns(&network, || TcpStream::connect((address.as_str(), 80))).ok()?;
        // Without word of the dead node, the proxy would wait for five minutes.
        stream.set_read_timeout(Some(Duration::from_secs(150))).unwrap();
        let request = "GET / HTTP/1.1\r\nhost: chat.test\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n";
        stream.write_all(request.as_bytes()).ok()?;
        let mut lines = BufReader::new(stream).lines();
        lines.next()?.ok()?.contains(" 101 ").then_some(lines)
    };
    let mut pushed = None;
    nodes.wait_until("a routes to b", || {
        pushed = open();
        pushed.is_some()
    });
    let mut pushed = pushed.unwrap();
    assert!(pushed.any(|line| line.unwrap() == "pushed"));
    nodes.lab("kill", &["b"]);
    let error = pushed.find_map(Result::err);
    assert!(error.is_none(), "{error:?}");
    let states = nodes.member_states("a");
    assert_eq!(states[1].1, "dead", "a suspicion closes nothing");
}
