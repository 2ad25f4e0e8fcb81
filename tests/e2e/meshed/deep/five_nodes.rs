//! Five nodes: containers reach each other, all traffic between the nodes is encrypted, and the cluster agrees after a
//! partition.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, UdpSocket},
    thread::sleep,
    time::Duration,
};

use serde_json::Value;

use crate::{
    cluster::nodes::{Nodes, in_netns},
    harness::EngineKind,
    meshed::{
        capture::{Capture, FrameKind, containing, count_by_kind},
        deploy, deploy_with, expect_answers,
        netns_client::NetnsClient,
    },
};

const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// The projects, each with its service.
const PROJECTS: [(&str, &str); 4] = [
    ("quokka-shop", "quokka-web"),
    ("both", "both-app"),
    ("left", "left-app"),
    ("right", "right-app"),
];

/// A word in every name, value and body, which must not appear in the traffic.
const MARKER: &str = "quokka";

const SHOP: &str = r#"
name: quokka-shop
services:
  quokka-web:
    image: busybox
    command: ["sh", "-c", "echo quokka-body from $$HOSTNAME > /index.html; echo quokka-output; exec httpd -f -p 80 -h /"]
    environment: {QUOKKA_NAME: quokka-value}
    configs: [quokka-config]
    secrets: [quokka-secret]
    ports: ["8080:80"]
    cap_add: [NET_RAW]
    deploy: {replicas: 5, placement: {max_replicas_per_node: 1}}
configs:
  quokka-config: {content: quokka-content}
secrets:
  quokka-secret: {external: true}
"#;

#[test]
fn five_nodes_reach_each_other_encrypt_their_traffic_and_agree_after_a_partition() {
    let nodes = Nodes::standalone_on(5, EngineKind::from_env());
    nodes.load_busybox(&NODES.map(str::to_owned));
    expect_plaintext_is_captured(&nodes);
    let capture = Capture::start(&nodes);
    let token = form_cluster(&nodes);
    nodes.run_with_input("a", &["secret", "create", "quokka-secret"], "quokka-password");
    deploy(&nodes, "a", SHOP);
    for node in NODES {
        let value =
            nodes.retry_exec_in_service(node, "quokka-web", "cat /run/secrets/quokka-secret");
        assert_eq!(value, "quokka-password", "on {node}");
    }
    expect_all_replicas_reachable(&nodes);
    expect_ports_and_logs_on_every_node(&nodes);
    let frames = capture.stop();
    expect_encrypted(&frames, &token);
    partition_and_heal(&nodes);
}

/// Sends a datagram without encryption, and expects to find it. Otherwise the check for encryption would prove nothing.
fn expect_plaintext_is_captured(nodes: &Nodes) {
    let capture = Capture::start(nodes);
    let address = (nodes.ip("b"), 9);
    in_netns(&nodes.open_netns("a"), || {
        UdpSocket::bind("0.0.0.0:0").unwrap().send_to(b"this is a Quokka", address).unwrap();
    });
    sleep(Duration::from_millis(200));
    let frames = capture.stop();
    assert!(!containing(&frames, MARKER).is_empty(), "the datagram was not captured");
    assert!(
        count_by_kind(&frames).keys().any(|kind| matches!(kind, FrameKind::Other(_))),
        "{:?}",
        count_by_kind(&frames)
    );
}

/// Forms a cluster while the capture runs, and returns the join token.
fn form_cluster(nodes: &Nodes) -> String {
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create", "--uses", "0"]);
    let address = nodes.address("a");
    for node in &NODES[1..] {
        nodes.run(node, &["join", &address, "--token", &token]);
    }
    wait_for_all_members(nodes);
    nodes.run("b", &["node", "label", "d", "quokka-key=quokka-label"]);
    token
}

fn wait_for_all_members(nodes: &Nodes) {
    NODES
        .iter()
        .for_each(|node| nodes.wait_for_members(node, &NODES.map(|member| (member, "alive"))));
}

fn expect_all_replicas_reachable(nodes: &Nodes) {
    // `wget` of busybox prefers IPv6.
    let script = "for slot in 1 2 3 4 5; do timeout 9 wget -q -O- http://$slot.quokka-web || exit; \
                for family in -4 -6; do ping $family -c 1 -W 5 $slot.quokka-web > /dev/null || exit; done; done";
    for node in NODES {
        nodes.wait_until(&format!("{node} reaches all five replicas"), || {
            let output = nodes.exec_in_service(node, "quokka-web", script).unwrap_or_default();
            let bodies: BTreeSet<&str> = output.lines().collect();
            bodies.len() == 5 && bodies.iter().all(|body| body.starts_with("quokka-body from "))
        });
    }
}

/// Expects that each node answers at the published port and returns the logs of all replicas.
fn expect_ports_and_logs_on_every_node(nodes: &Nodes) {
    for node in NODES {
        expect_answers(nodes, node, "http://127.0.0.1:8080/", 5);
        let logs = nodes.run(node, &["-p", "quokka-shop", "logs"]);
        assert_eq!(logs.matches("quokka-output").count(), 5, "{logs}");
    }
}

fn expect_encrypted(frames: &[Vec<u8>], token: &str) {
    let counts = count_by_kind(frames);
    println!("frames by kind: {counts:?}");
    let unknown: Vec<_> =
        counts.keys().filter(|kind| matches!(kind, FrameKind::Other(_))).collect();
    assert!(unknown.is_empty(), "unknown frames: {unknown:#?}");
    // Each frame is captured twice: when it enters the switch, and when it leaves it.
    for (kind, count_min) in
        [(FrameKind::Gossip, 200), (FrameKind::Mesh, 200), (FrameKind::Stream, 40)]
    {
        assert!(
            count_min <= counts.get(&kind).copied().unwrap_or(0),
            "too few of {kind:?}: {counts:?}"
        );
    }
    for secret in [MARKER, token] {
        let matches = containing(frames, secret);
        assert!(
            matches.is_empty(),
            "{} frames contain {secret}: {:02x?}",
            matches.len(),
            matches[0]
        );
    }
}

/// A project with one service. Its containers listen, as a name has IPv6 addresses only if its service answers there.
fn compose_file(name: &str, replicas: u8) -> String {
    format!(
        "name: {name}\nservices:\n  {name}-app:\n    image: busybox\n    command: [httpd, -f, -p, '80']\n    \
         stop_signal: SIGKILL\n    deploy: {{replicas: {replicas}}}\n"
    )
}

/// A running container: its node, its id in the container engine, and the PID of its first process.
type RunningContainer = (&'static str, String, String);

fn service_containers(nodes: &Nodes, service: &str) -> BTreeSet<RunningContainer> {
    let containers_on = |node: &'static str| {
        let ids = nodes.running_containers(node, service).into_iter();
        ids.filter_map(move |id| Some((node, id.clone(), nodes.container_pid(node, &id)?)))
    };
    NODES.into_iter().flat_map(containers_on).collect()
}

fn partition_and_heal(nodes: &Nodes) {
    deploy(nodes, "a", &compose_file("both", 5));
    let shop_before = service_containers(nodes, "quokka-web");
    nodes.lab("partition", &["a,b/c,d,e"]);
    let member_states = |alive: &[&str]| {
        NODES.map(|member| (member, if alive.contains(&member) { "alive" } else { "dead" }))
    };
    nodes.wait_for_members("a", &member_states(&["a", "b"]));
    nodes.wait_for_members("e", &member_states(&["c", "d", "e"]));
    // Both sides assign addresses, and change the same project in different ways.
    deploy_with(nodes, "b", &compose_file("left", 4), &["--force"]);
    deploy(nodes, "d", &compose_file("right", 6));
    deploy_with(nodes, "a", &compose_file("both", 6), &["--force"]);
    sleep(Duration::from_millis(1_100));
    deploy(nodes, "e", &compose_file("both", 7));
    let before = service_containers(nodes, "both-app");
    assert!(7 < before.len(), "no side has started containers: {before:?}");
    let (left, right) =
        (service_containers(nodes, "left-app"), service_containers(nodes, "right-app"));
    assert_eq!((left.len(), right.len()), (4, 6));

    nodes.lab("heal", &[]);
    wait_for_all_members(nodes);
    let counts = [("both", 7), ("left", 4), ("right", 6)];
    nodes.wait_until("each replica runs once", || {
        counts
            .iter()
            .all(|(name, count)| service_containers(nodes, &format!("{name}-app")).len() == *count)
    });
    // The containers must not change any more.
    let after_heal = service_containers(nodes, "both-app");
    sleep(Duration::from_secs(2));
    assert_eq!(
        service_containers(nodes, "both-app"),
        after_heal,
        "containers still changed after the partition had healed"
    );
    let started: Vec<_> = after_heal.difference(&before).collect();
    assert!(
        started.is_empty(),
        "new containers instead of running ones: {started:?} of {before:?}"
    );
    assert_eq!(
        service_containers(nodes, "left-app"),
        left,
        "a container of a project that only one side knew was replaced"
    );
    assert_eq!(
        service_containers(nodes, "right-app"),
        right,
        "a container of a project that only one side knew was replaced"
    );
    assert_eq!(
        service_containers(nodes, "quokka-web"),
        shop_before,
        "a container without a duplicate was replaced"
    );
    expect_unique_addresses(nodes, 5 + 7 + 4 + 6);
    expect_correct_names(nodes);
    expect_all_replicas_reachable(nodes);
}

/// Expects that no two containers have the same address, and that all nodes report the addresses that the containers have.
fn expect_unique_addresses(nodes: &Nodes, containers: usize) {
    let print_address = "ip -o addr show eth0 | grep -o '10.100[.0-9]*'";
    let mut actual = vec![];
    for node in NODES {
        for (_, service) in PROJECTS {
            for id in nodes.running_containers(node, service) {
                actual.push(nodes.exec_in_container(node, &id, print_address).unwrap());
            }
        }
        let reported: Vec<String> =
            PROJECTS.iter().flat_map(|(project, _)| addresses(nodes, node, project)).collect();
        let distinct: BTreeSet<&String> = reported.iter().collect();
        assert_eq!(
            (reported.len(), distinct.len()),
            (containers, containers),
            "{node}: {reported:?}"
        );
    }
    let distinct: BTreeSet<&String> = actual.iter().collect();
    assert_eq!((actual.len(), distinct.len()), (containers, containers), "{actual:?}");
    let reported: Vec<String> =
        PROJECTS.iter().flat_map(|(project, _)| addresses(nodes, "a", project)).collect();
    assert_eq!(distinct, reported.iter().collect());
}

/// The addresses of a project's containers, as a node reports them.
fn addresses(nodes: &Nodes, node: &str, project: &str) -> Vec<String> {
    let containers = nodes.run_json(node, &["-p", project, "ps"]);
    let address = |value: &Value| {
        let addresses = value["addresses"].as_object().unwrap();
        addresses.values().next().unwrap().as_str().unwrap().to_owned()
    };
    containers.as_array().unwrap().iter().map(address).collect()
}

/// Expects that every node resolves every service to the addresses of all its containers.
fn expect_correct_names(nodes: &Nodes) {
    for (project, service) in PROJECTS {
        let name = format!("{service}.{project}.fizz.internal");
        let expected: BTreeSet<Ipv4Addr> =
            addresses(nodes, "a", project).iter().map(|address| address.parse().unwrap()).collect();
        for node in NODES {
            nodes.wait_until(&format!("{node} resolves {name} to {expected:?}"), || {
                let resolved = NetnsClient::on_node(nodes, node).resolve(&name).unwrap_or_default();
                let (mut ipv4, mut ipv6) = (BTreeSet::new(), BTreeSet::new());
                for address in resolved {
                    match address {
                        IpAddr::V4(v4) => ipv4.insert(v4),
                        // The last 32 bits are the IPv4 address.
                        IpAddr::V6(v6) => ipv6.insert(Ipv4Addr::from_bits(v6.to_bits() as u32)),
                    };
                }
                ipv4 == expected && ipv6 == expected
            });
        }
    }
}
