//! Five daemons with all faults of machines and networks at once. At the end, all members have the same state and their old
//! ids, and no acknowledged write is lost.
//!
//! `FIZZ_E2E_FAULT_SECONDS` is the duration of the partition and of the packet loss; 6 if not set.

use std::{
    collections::BTreeSet,
    net::UdpSocket,
    os::fd::OwnedFd,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use fizz_cluster::gossip::Token;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use serde_json::Value;

use crate::{
    cluster::nodes::{Nodes, in_netns},
    wait::StopOnDrop,
};

const MEMBERS: [&str; 5] = ["a", "b", "c", "d", "e"];
const FIVE_ALIVE: [(&str, &str); 5] =
    [("a", "alive"), ("b", "alive"), ("c", "alive"), ("d", "alive"), ("e", "alive")];
const OUTSIDER: &str = "f";
const PORT: u16 = 7_780;
/// Number of forged datagrams that a node must reject.
const FORGED_DATAGRAMS: usize = 5_000;

#[test]
fn five_nodes_agree_and_lose_nothing_after_all_kinds_of_faults() {
    let nodes = Nodes::standalone(6);
    join_all_at_once(&nodes);
    let ids = node_ids(&nodes);
    let acknowledged = Mutex::new(BTreeSet::new());
    let is_done = AtomicBool::new(false);
    thread::scope(|threads| {
        threads.spawn(|| write_until_done(&nodes, &is_done, &acknowledged));
        let _stop = StopOnDrop(&is_done);
        inject_faults(&nodes);
    });
    MEMBERS.iter().for_each(|node| nodes.wait_for_members(node, &FIVE_ALIVE));
    nodes.wait_until("all nodes have the same state", || {
        let states: BTreeSet<String> =
            MEMBERS.iter().map(|node| state_hash(&nodes, node)).collect();
        states.len() == 1
    });
    assert_eq!(node_ids(&nodes), ids, "a node has another id");
    let acknowledged = acknowledged.into_inner().unwrap();
    assert!(30 < acknowledged.len(), "only {} writes were acknowledged", acknowledged.len());
    for node in MEMBERS {
        let ids: BTreeSet<String> =
            nodes.run(node, &["token", "ls", "-q"]).lines().map(str::to_owned).collect();
        let lost: Vec<_> = acknowledged.difference(&ids).collect();
        assert!(lost.is_empty(), "{node} has lost {lost:?} of {}", acknowledged.len());
        let cluster = nodes.run_json(node, &["cluster", "status"]);
        assert_eq!(cluster["key_epoch"], 1, "{node} missed the new key");
    }
}

/// The duration of a partition, and of packet loss.
fn fault_duration() -> Duration {
    let seconds =
        std::env::var("FIZZ_E2E_FAULT_SECONDS").ok().and_then(|seconds| seconds.parse().ok());
    Duration::from_secs(seconds.unwrap_or(6))
}

/// Causes faults one after the other, and waits after each until the nodes have noticed it.
fn inject_faults(nodes: &Nodes) {
    // A node without power, and a paused daemon.
    nodes.lab("kill", &["b"]);
    nodes.lab("pause", &["c"]);
    thread::sleep(Duration::from_secs(10));
    nodes.wait_until("d reports both as dead", || {
        let states = nodes.member_states("d");
        states.iter().filter(|(_, state)| state == "dead").count() == 2
    });
    nodes.lab("resume", &["c"]);
    nodes.lab("start", &["b"]);
    nodes.wait_for_members("d", &FIVE_ALIVE);

    // A partition. One side replaces the cluster's key.
    nodes.lab("partition", &["a,b/c,d,e"]);
    thread::sleep(fault_duration());
    nodes.run("d", &["cluster", "rotate-keys"]);
    thread::sleep(fault_duration() / 4);
    nodes.wait_until("a reports the others as dead", || {
        nodes.member_states("a").iter().filter(|(_, state)| state == "dead").count() == 3
    });
    nodes.lab("heal", &[]);
    nodes.wait_for_members("a", &FIVE_ALIVE);
    nodes.wait_for_members("e", &FIVE_ALIVE);

    // A network that loses a quarter of the packets, and an outsider with an old token.
    nodes.lab("loss", &["25%"]);
    let (address, token) = (nodes.address("a"), old_token(nodes));
    let reason = "does not have cluster key 0, because the keys were rotated";
    let mut error = String::new();
    // With this packet loss, opening the stream may fail.
    for _ in 0..10 {
        error = nodes.expect_error(OUTSIDER, &["join", &address, "--token", &token]);
        if error.contains(reason) {
            break;
        }
    }
    assert!(error.contains(reason), "{error}");
    send_foreign_datagrams(nodes);
    thread::sleep(fault_duration());
    nodes.lab("heal", &[]);
}

/// A token that was created before the key was replaced.
fn old_token(nodes: &Nodes) -> String {
    let token = nodes.run("a", &["token", "create"]);
    let fields = *token.trim().parse::<Token>().unwrap().fields();
    let (epoch, key) = (fizz_cluster::gossip::Epoch(0), fizz_cluster::gossip::Key::new([7; 32]));
    let keys = fizz_cluster::gossip::Keyring::new(epoch, key);
    let fields = fizz_cluster::gossip::TokenFields { epoch, ..fields };
    Token::mint(&keys, fields).unwrap().text().to_string()
}

/// Has all other nodes join node `a` at the same time.
fn join_all_at_once(nodes: &Nodes) {
    nodes.run("a", &["init"]);
    let token = nodes.run("a", &["token", "create", "--uses", "0"]);
    let address = nodes.address("a");
    thread::scope(|threads| {
        for node in &MEMBERS[1..] {
            let (token, address) = (&token, &address);
            threads.spawn(move || nodes.run(node, &["join", address, "--token", token]));
        }
    });
    MEMBERS.iter().for_each(|node| nodes.wait_for_members(node, &FIVE_ALIVE));
}

/// Creates tokens on each node in turn, and collects those that were acknowledged.
fn write_until_done(nodes: &Nodes, is_done: &AtomicBool, acknowledged: &Mutex<BTreeSet<String>>) {
    for node in MEMBERS.iter().cycle() {
        if is_done.load(Ordering::Relaxed) {
            return;
        }
        let timeout_args = ["3", env!("CARGO_BIN_EXE_fizz")];
        let create = ["token", "create", "--uses", "0", "--ttl", "100h"];
        let fizz = nodes.fizz(node, &create);
        // A node without power or with a paused daemon does not answer.
        let output =
            std::process::Command::new("timeout").args(timeout_args).args(fizz.get_args()).output();
        let output = output.unwrap();
        if output.status.success() {
            let token = String::from_utf8(output.stdout).unwrap();
            let id = token.trim().parse::<Token>().unwrap().fields().id;
            acknowledged.lock().unwrap().insert(id.to_string());
        }
        thread::sleep(Duration::from_millis(50));
    }
}

/// Captures the members' datagrams to one of them. An outsider then sends them again, and many forged ones. It must get no
/// answer.
fn send_foreign_datagrams(nodes: &Nodes) {
    let a_netns = nodes.open_netns("a");
    let address = nodes.address("a");
    let captured = in_netns(&a_netns, || capture_datagrams(&address, 400, 10));
    assert!(10 < captured.len(), "only {} datagrams were caught", captured.len());
    let outsider = in_netns(&nodes.open_netns(OUTSIDER), || UdpSocket::bind("0.0.0.0:0").unwrap());
    let send = |datagram: &[u8]| {
        // If the socket's buffer is full, the datagram is dropped.
        drop(outsider.send_to(datagram, &address));
    };
    let before = rejected_datagrams(nodes);
    captured.iter().for_each(|datagram| send(datagram));
    let mut forged = captured[0].clone();
    let counter_offset = forged.len() - 4;
    let mut numbers = 0_u32..;
    // A busy machine drops most of them before Fizz reads them.
    nodes.wait_until("the datagrams are rejected", || {
        for number in numbers.by_ref().take(FORGED_DATAGRAMS / 10) {
            forged[counter_offset..].copy_from_slice(&number.to_be_bytes());
            send(&forged);
        }
        before + (FORGED_DATAGRAMS as u64) < rejected_datagrams(nodes)
    });
    outsider.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    assert!(outsider.recv_from(&mut [0; 2_000]).is_err(), "the outsider got an answer");
}

fn rejected_datagrams(nodes: &Nodes) -> u64 {
    let metrics = nodes.metrics("a");
    let lines =
        metrics.lines().filter(|metric| metric.starts_with("fizz_datagrams_rejected_total"));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}

/// The payloads of UDP datagrams to an address, captured in this network namespace (packet(7)). Ends after `waits` pauses
/// without a packet, or later if there are at most `few`.
fn capture_datagrams(address: &str, waits: u32, payloads_min: usize) -> Vec<Vec<u8>> {
    let destination: std::net::SocketAddrV4 = address.parse().unwrap();
    let socket_args = (AddressFamily::Packet, SockType::Datagram, SockFlag::SOCK_NONBLOCK);
    let socket = socket(socket_args.0, socket_args.1, socket_args.2, SockProtocol::EthAll).unwrap();
    let (mut payloads, mut pauses) = (vec![], 0);
    while pauses < waits || (payloads.len() <= payloads_min && pauses < 15 * waits) {
        let Some(packet) = receive_packet(&socket) else {
            pauses += 1;
            thread::sleep(Duration::from_millis(5));
            continue;
        };
        let header_bytes =
            usize::from(packet.first().map_or(0, |version_and_length| version_and_length & 0x0f))
                * 4;
        let is_udp = packet.first().is_some_and(|version_and_length| version_and_length >> 4 == 4)
            && packet.get(9) == Some(&17);
        let has_address = packet.get(16..20) == Some(&destination.ip().octets()[..]);
        let port = packet.get(header_bytes + 2..header_bytes + 4);
        if is_udp && has_address && port == Some(&PORT.to_be_bytes()[..]) {
            payloads.extend(packet.get(header_bytes + 8..).map(<[u8]>::to_vec));
        }
    }
    payloads
}

fn receive_packet(socket: &OwnedFd) -> Option<Vec<u8>> {
    let mut buffer = vec![0; 2_000];
    let length = nix::unistd::read(socket, &mut buffer).ok()?;
    buffer.truncate(length);
    Some(buffer)
}

/// A hash of a node's whole state.
fn state_hash(nodes: &Nodes, node: &str) -> String {
    nodes.run_json(node, &["cluster", "status"])["state"].as_str().unwrap().to_owned()
}

/// The names and ids of the nodes.
fn node_ids(nodes: &Nodes) -> Vec<(String, String)> {
    let listed = nodes.run_json("a", &["nodes"]);
    let string = |value: &Value| value.as_str().unwrap().to_owned();
    let mut ids: Vec<_> = listed
        .as_array()
        .unwrap()
        .iter()
        .map(|node| (string(&node["name"]), string(&node["id"])))
        .collect();
    ids.sort();
    ids
}
