//! Requests during updates, rotations of secrets, scaling and draining: none fails.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{
    fs::File,
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread::{self, ScopedJoinHandle},
    time::Duration,
};

use tokio::time::Instant;

use super::{NODES, deploy, ingress::start_with_client};
use crate::{
    cluster::nodes::{Nodes, in_netns},
    harness::EngineKind,
    wait::{StopOnDrop, TIMEOUT, poll_until},
};

/// A service with a fast and a slow page. Its server ends at once when it is stopped.
pub(super) const BUSY: &str = r#"
name: busy
services:
  web:
    image: busybox
    init: true
    environment: {VERSION: one}
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin
        printf '#!/bin/sh\necho; echo $$VERSION\n' > /www/cgi-bin/quick
        printf '#!/bin/sh\nsleep 1; echo; echo $$VERSION\n' > /www/cgi-bin/slow
        chmod +x /www/cgi-bin/*
        exec httpd -f -p 80 -h /www
    ports: ["8080:80"]
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1/cgi-bin/quick"], interval: 5s, start_interval: 500ms, start_period: 30s}
    deploy: {replicas: 3}
"#;

/// Shared by the clients and the test.
#[derive(Debug, Default)]
struct RequestState {
    responses: AtomicUsize,
    is_done: AtomicBool,
}

/// Pause between two requests of a client, so that the replicas do not need the whole machine to answer.
const PAUSE: Duration = Duration::from_millis(50);

/// The number of responses that the clients get before the work of a test begins, and after it has ended.
const RESPONSES_AROUND: usize = 20;

/// Sends requests one after the other until the test is done. Returns the failures.
fn request_until_done(
    netns: &File,
    address: SocketAddr,
    page: &str,
    state: &RequestState,
) -> Vec<String> {
    in_netns(netns, || {
        let mut failures = vec![];
        while !state.is_done.load(Ordering::Relaxed) {
            let sent = Instant::now();
            match http_get(address, page) {
                Ok(body) if has_version(&body) => {
                    state.responses.fetch_add(1, Ordering::Relaxed);
                }
                Ok(body) => failures.push(format!("{page} at {address}: {body:?}")),
                Err(error) => failures
                    .push(format!("{page} at {address} after {:.1?}: {error}", sent.elapsed())),
            }
            thread::sleep(PAUSE);
        }
        failures
    })
}

/// Whether a response is a complete page of [`BUSY`].
fn has_version(response: &str) -> bool {
    response.ends_with("one\n") || response.ends_with("two\n")
}

/// The response to a request for a page.
pub(super) fn http_get(address: SocketAddr, page: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("GET /cgi-bin/{page} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Runs `work` while clients outside send requests to a port of every node, to the fast and to the slow page. Expects that none of the
/// requests fails. `work` gets the number of responses so far.
pub(super) fn expect_no_failures_while(nodes: &Nodes, port: u16, work: impl FnOnce(&AtomicUsize)) {
    expect_no_failures_through(nodes, &NODES, port, work);
}

/// The same, with requests to these nodes only.
pub(super) fn expect_no_failures_through(
    nodes: &Nodes,
    servers: &[&str],
    port: u16,
    work: impl FnOnce(&AtomicUsize),
) {
    // With few source ports, connections to different nodes often have the same one.
    nodes.shell("d", "echo 40000 40099 > /proc/sys/net/ipv4/ip_local_port_range");
    let (netns, state) = (nodes.open_netns("d"), RequestState::default());
    let address = |node: &str| -> SocketAddr {
        let address = nodes.ip(node);
        format!("{address}:{port}").parse().unwrap()
    };
    // `up --wait` returns before every node has configured its port.
    for node in servers {
        let target = address(node);
        nodes.wait_until(&format!("port {port} answers on {node}"), || {
            in_netns(&netns, || http_get(target, "quick")).is_ok_and(|body| has_version(&body))
        });
    }
    let failures: Vec<String> = thread::scope(|scope| {
        let clients: Vec<ScopedJoinHandle<'_, Vec<String>>> = servers
            .iter()
            .flat_map(|node| [(address(node), "quick"), (address(node), "slow")])
            .map(|(address, page)| {
                let (netns, state) = (&netns, &state);
                scope.spawn(move || request_until_done(netns, address, page, state))
            })
            .collect();
        let stop = StopOnDrop(&state.is_done);
        // However short the work is, there are requests before and after it.
        let wait_for_responses = || {
            let count = || state.responses.load(Ordering::Relaxed);
            let wanted = count() + RESPONSES_AROUND;
            nodes.wait_until("the clients get responses", || wanted <= count());
        };
        wait_for_responses();
        work(&state.responses);
        wait_for_responses();
        drop(stop);
        clients.into_iter().flat_map(|handle| handle.join().unwrap()).collect()
    });
    let responses = state.responses.into_inner();
    println!("{responses} responses, {} failures", failures.len());
    assert!(failures.is_empty(), "{} beside {responses} responses: {failures:#?}", failures.len());
}

/// Number of responses until which all replicas are replaced again and again. They are replaced once in any case.
pub(super) fn responses_min() -> usize {
    std::env::var("FIZZ_E2E_ANSWERS").map_or(0, |count| count.parse().unwrap())
}

/// Whether the fast page has this version through every node.
fn all_answer(nodes: &Nodes, version: &str) -> bool {
    NODES.iter().all(|node| {
        let url = format!("http://{}:8080/cgi-bin/quick", nodes.ip(node));
        nodes.shell("d", &format!("curl -gsS -m 5 {url} || true")) == version
    })
}

/// A service whose response is larger than the buffers on the way to a client.
const LARGE: &str = r#"
name: large
services:
  web:
    image: busybox
    environment: {VERSION: one}
    command: ["sh", "-c", "mkdir /www; dd if=/dev/zero of=/www/big bs=1M count=32; exec httpd -f -p 80 -h /www"]
    ports: ["8080:80"]
    healthcheck: {test: [CMD, wget, -q, --spider, "http://127.0.0.1/big"], interval: 5s, start_interval: 500ms, start_period: 30s}
    stop_grace_period: 1s
    deploy: {replicas: 2, update_config: {monitor: 1s}}
    x-fizz: {ingress: {drain: 1s}}
"#;

/// Starts a download from a client on one node, through another node, and leaves it unfinished.
fn start_download(nodes: &Nodes, client: &str, server: &str) -> TcpStream {
    let address = nodes.ip(server);
    let connect = || -> std::io::Result<TcpStream> {
        let mut stream = TcpStream::connect((address.as_str(), 8080))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(b"GET /big HTTP/1.0\r\n\r\n")?;
        stream.read_exact(&mut [0; 1000])?;
        Ok(stream)
    };
    let mut stream = None;
    // A node forwards to the service a moment after it has heard that it is healthy.
    let is_started = poll_until(|| {
        stream = in_netns(&nodes.open_netns(client), || connect().ok());
        stream.is_some()
    });
    assert!(is_started, "{server} does not forward to the service");
    stream.unwrap()
}

mod deep {
    use super::*;

    #[test]
    fn no_request_fails_while_replicas_are_updated_and_removed_and_a_node_is_drained() {
        let nodes = start_with_client(EngineKind::from_env());
        deploy(&nodes, "a", BUSY);
        nodes.wait_until("all nodes forward to the service", || all_answer(&nodes, "one"));
        let mut version = "one";
        expect_no_failures_while(&nodes, 8080, |responses| {
            loop {
                version = if version == "one" { "two" } else { "one" };
                deploy(&nodes, "a", &BUSY.replace("VERSION: one", &format!("VERSION: {version}")));
                if responses_min() <= responses.load(Ordering::Relaxed) {
                    break;
                }
            }
        });
        assert!(all_answer(&nodes, version));
        expect_no_failures_while(&nodes, 8080, |_| {
            drop(nodes.run("b", &["-p", "busy", "scale", "web=2"]))
        });
        let has_replica = |node: &&str| !nodes.running_containers(node, "web").is_empty();
        let drained = NODES.into_iter().rfind(has_replica).unwrap();
        expect_no_failures_while(&nodes, 8080, |_| drop(nodes.run("a", &["drain", drained])));
        assert!(!has_replica(&drained));
    }

    #[test]
    fn no_request_fails_while_a_secret_is_rotated() {
        let nodes = start_with_client(EngineKind::from_env());
        nodes.run_with_input("a", &["secret", "create", "version"], "one\n");
        let compose = BUSY
            .replace("environment: {VERSION: one}", "secrets: [version]")
            .replace("echo $$VERSION", "cat /run/secrets/version");
        deploy(&nodes, "a", &format!("{compose}secrets: {{version: {{external: true}}}}\n"));
        let replicas = || -> Vec<(&str, String)> {
            let on_node =
                |node| nodes.running_containers(node, "web").into_iter().map(move |id| (node, id));
            NODES.into_iter().flat_map(on_node).collect()
        };
        nodes.wait_until("all nodes forward to the service", || all_answer(&nodes, "one"));
        expect_no_failures_while(&nodes, 8080, |responses| {
            for (rotation, value) in (1..).zip(["two", "one"].into_iter().cycle()) {
                let before = replicas();
                nodes.run_with_input("b", &["secret", "rotate", "version"], &format!("{value}\n"));
                let is_rotated = |replica: &(&str, String)| {
                    let mounted =
                        nodes.exec_in_container(replica.0, &replica.1, "cat /run/secrets/version");
                    !before.contains(replica) && mounted.as_deref() == Some(value)
                };
                nodes.wait_until("three new replicas have the new value", || {
                    let after = replicas();
                    after.len() == 3 && after.iter().all(is_rotated)
                });
                assert!(all_answer(&nodes, value));
                if responses_min() <= responses.load(Ordering::Relaxed) {
                    println!("{rotation} rotations, each of all 3 replicas");
                    break;
                }
            }
        });
    }

    #[test]
    fn a_download_that_outlasts_the_drain_period_is_reset() {
        let nodes = start_with_client(EngineKind::from_env());
        deploy(&nodes, "a", LARGE);
        // Through each node, from an outside client and from other nodes. Connections of a node's own programs are forwarded by their
        // cgroups, and this process is in none of these.
        let pairs = NODES.iter().flat_map(|server| ["d", "a", "b"].map(|client| (client, *server)));
        let pairs = pairs.filter(|(client, server)| client != server);
        let downloads: Vec<_> = pairs
            .map(|(client, server)| (client, server, start_download(&nodes, client, server)))
            .collect();
        deploy(&nodes, "b", &LARGE.replace("VERSION: one", "VERSION: two"));
        for (client, server, mut stream) in downloads {
            let result = stream.read_to_end(&mut vec![]).map_err(|error| error.kind());
            assert_eq!(result, Err(ErrorKind::ConnectionReset), "from {client} through {server}");
        }
    }
}
