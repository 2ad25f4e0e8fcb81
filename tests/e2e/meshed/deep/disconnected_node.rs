//! DNS names while a node is disconnected: an unreachable container is not in the answers, and is again once it can be
//! reached (moby#53141).
//!
//! `FIZZ_E2E_AWAY_SECONDS` is how long the node is disconnected; 30 if not set. `FIZZ_E2E_AWAY_TIMES` is how often it is
//! disconnected for a moment before; once if not set. `--nocapture` prints how soon the names follow.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{
    collections::BTreeSet,
    fmt,
    net::IpAddr,
    thread::{self, sleep},
    time::{Duration, SystemTime},
};

use tokio::time::Instant;

use crate::{
    cluster::nodes::Nodes,
    harness::EngineKind,
    meshed::{NODES, cluster, deploy, netns_client::NetnsClient},
    wait::TIMEOUT,
};

/// Time for which the final state must not change.
const STABLE_FOR: Duration = Duration::from_secs(3);

const PROJECT: &str = r#"
name: away
services:
  web:
    image: busybox
    command: ["sh", "-c", "exec httpd -f -p 80 -h /"]
    deploy: {mode: global}
  app:
    image: busybox
    command: ["sleep", "10000"]
    stop_signal: SIGKILL
    deploy: {replicas: 3}
"#;

#[test]
fn names_have_only_reachable_containers_while_a_node_is_disconnected_and_afterwards() {
    let variable = |name: &str| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let duration = Duration::from_secs(variable("FIZZ_E2E_AWAY_SECONDS").unwrap_or(30));
    let nodes = cluster(3, EngineKind::from_env());
    deploy(&nodes, "a", PROJECT);
    let clients = NODES.map(|node| NetnsClient::in_container(&nodes, node, "web"));
    nodes.wait_until("all nodes resolve all containers", || {
        clients.iter().all(|client| web_addresses(client).len() == 6)
    });
    let all_addresses = web_addresses(&clients[0]);
    let addresses_by_node: Vec<BTreeSet<IpAddr>> =
        NODES.iter().map(|node| container_addresses(&nodes, node, &all_addresses)).collect();
    let reachable_from_a: BTreeSet<IpAddr> =
        all_addresses.difference(&addresses_by_node[2]).copied().collect();
    let (during_partition, after_partition) = (
        [&reachable_from_a, &reachable_from_a, &addresses_by_node[2]],
        [&all_addresses, &all_addresses, &all_addresses],
    );
    for _ in 0..variable("FIZZ_E2E_AWAY_TIMES").unwrap_or(1) {
        disconnect_briefly(&nodes, &clients, during_partition, after_partition);
    }

    let partitioned_at = Instant::now();
    nodes.lab("partition", &["c"]);
    let reactions = measure_until_resolved(&nodes, partitioned_at, &clients, during_partition);
    println!("c is disconnected: {reactions:?}");
    sleep(duration.saturating_sub(partitioned_at.elapsed()));
    for (client, expected) in clients.iter().zip(during_partition) {
        assert_eq!(web_addresses(client), *expected, "after {duration:?}");
    }
    let app_counts = || NODES.map(|node| nodes.running_containers(node, "app").len());
    nodes.wait_until("each side runs all replicas", || {
        app_counts()[0] + app_counts()[1] == 3 && app_counts()[2] == 3
    });

    let healed_at = Instant::now();
    nodes.lab("heal", &[]);
    let recoveries = measure_until_resolved(&nodes, healed_at, &clients, after_partition);
    println!("c is connected again after {duration:?}: {recoveries:?}");
    let connected = time_until_connected(healed_at, &clients, &addresses_by_node);
    println!("containers connect again after {connected:?}");
    for _ in 0..STABLE_FOR.as_millis() / 50 {
        let answers: Vec<_> = clients.iter().map(|client| client.resolve("web")).collect();
        assert!(
            answers.iter().all(|answer| answer.as_ref() == Some(&all_addresses)),
            "the answers changed again: {answers:?}"
        );
        sleep(Duration::from_millis(50));
    }
    nodes.wait_until("each replica runs once", || app_counts().iter().sum::<usize>() == 3);
    expect_moved_replicas_resolve(&nodes, &clients);
}

/// Disconnects a node, and connects it again as soon as its containers are missing in all answers.
fn disconnect_briefly(
    nodes: &Nodes,
    clients: &[NetnsClient],
    during_partition: [&BTreeSet<IpAddr>; 3],
    after_partition: [&BTreeSet<IpAddr>; 3],
) {
    let partitioned_at = Instant::now();
    nodes.lab("partition", &["c"]);
    let reactions = measure_until_resolved(nodes, partitioned_at, clients, during_partition);
    println!("c is briefly disconnected: {reactions:?}");
    let healed_at = Instant::now();
    nodes.lab("heal", &[]);
    let recoveries = measure_until_resolved(nodes, healed_at, clients, after_partition);
    println!("c is connected again: {recoveries:?}");
}

/// How fast a node reacted to a partition or its end.
struct Reaction {
    /// Time until the node had detected the change.
    detection: Duration,
    /// Time from then until its answers had changed.
    names: Duration,
}

impl fmt::Debug for Reaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "detected after {:.0?}, answers changed {:.0?} later", self.detection, self.names)
    }
}

/// Waits until every client gets the expected addresses, and returns how fast each node reacted.
fn measure_until_resolved(
    nodes: &Nodes,
    start: Instant,
    clients: &[NetnsClient],
    expected: [&BTreeSet<IpAddr>; 3],
) -> Vec<Reaction> {
    let resolved_after = time_until_resolved(start, clients, &expected);
    let reaction = |(node, resolved_after): (&&str, Duration)| {
        let detection = start.elapsed().saturating_sub(last_change(nodes, node));
        Reaction { detection, names: resolved_after.saturating_sub(detection) }
    };
    NODES.iter().zip(resolved_after).map(reaction).collect()
}

/// Time since a node last changed the state of another node.
fn last_change(nodes: &Nodes, node: &str) -> Duration {
    let listed = nodes.run_json(node, &["nodes"]);
    let others = listed.as_array().unwrap().iter().filter(|node| node["is_self"] == false);
    let changed_at_ms = others.map(|node| node["since_ms"].as_u64().unwrap()).max().unwrap();
    SystemTime::UNIX_EPOCH.elapsed().unwrap().saturating_sub(Duration::from_millis(changed_at_ms))
}

/// The addresses of the service `web` that a client gets.
fn web_addresses(client: &NetnsClient) -> BTreeSet<IpAddr> {
    client.resolve("web").unwrap_or_default()
}

/// The two addresses of the service's container on a node.
fn container_addresses(
    nodes: &Nodes,
    node: &str,
    all_addresses: &BTreeSet<IpAddr>,
) -> BTreeSet<IpAddr> {
    let output = nodes.retry_exec_in_service(node, "web", "ip -o addr show eth0");
    let belongs_to_container = |address: &&IpAddr| output.contains(&format!(" {address}/"));
    let addresses: BTreeSet<IpAddr> =
        all_addresses.iter().filter(belongs_to_container).copied().collect();
    assert_eq!(addresses.len(), 2, "{output}");
    addresses
}

/// For each client, the time from `start` until it first gets the expected addresses. The clients query all the time.
fn time_until_resolved(
    start: Instant,
    clients: &[NetnsClient],
    expected: &[&BTreeSet<IpAddr>],
) -> Vec<Duration> {
    for_each_client(clients, |index, client| {
        while web_addresses(client) != *expected[index] {
            assert!(
                start.elapsed() < TIMEOUT,
                "{:?} is not {:?}",
                web_addresses(client),
                expected[index]
            );
            sleep(Duration::from_millis(10));
        }
        start.elapsed()
    })
}

/// For each client, the time from `start` until it connects to both addresses of a container across the former partition.
fn time_until_connected(
    start: Instant,
    clients: &[NetnsClient],
    addresses: &[BTreeSet<IpAddr>],
) -> Vec<Duration> {
    for_each_client(clients, |index, client| {
        let remote = if index == 2 { &addresses[0] } else { &addresses[2] };
        while !remote.iter().all(|address| client.connects_to(*address)) {
            assert!(start.elapsed() < TIMEOUT, "{remote:?} are not reached");
        }
        start.elapsed()
    })
}

/// Runs a function for all clients at the same time, and returns the results.
fn for_each_client<T: Send>(
    clients: &[NetnsClient],
    work: impl Fn(usize, &NetnsClient) -> T + Sync,
) -> Vec<T> {
    let work = &work;
    thread::scope(|threads| {
        let spawn = |(index, client)| threads.spawn(move || work(index, client));
        let handles: Vec<_> = clients.iter().enumerate().map(spawn).collect();
        handles.into_iter().map(|handle| handle.join().unwrap()).collect()
    })
}

/// Expects that the names of replicas that moved have exactly the addresses of the running containers.
fn expect_moved_replicas_resolve(nodes: &Nodes, clients: &[NetnsClient]) {
    let print_address = "ip -o addr show eth0 | grep -o '10.100[.0-9]*'";
    let addresses_on = |node: &&str| {
        let ids = nodes.running_containers(node, "app").into_iter();
        ids.map(|id| nodes.exec_in_container(node, &id, print_address).unwrap()).collect::<Vec<_>>()
    };
    let expected: BTreeSet<IpAddr> =
        NODES.iter().flat_map(addresses_on).map(|address| address.parse().unwrap()).collect();
    for client in clients {
        nodes.wait_until(&format!("app resolves to {expected:?}"), || {
            let resolved = client.resolve("app").unwrap_or_default();
            resolved.into_iter().filter(IpAddr::is_ipv4).collect::<BTreeSet<_>>() == expected
        });
    }
}
