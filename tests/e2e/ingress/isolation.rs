//! What the firewall blocks, and what it leaves to the host. Tests end without Fizz's tables, to show that only they block
//! the packets.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr, UdpSocket},
    thread::sleep,
    time::Duration,
};

use fizz_cluster::topology::{Pool, PublishedPort};
use fizz_model::spec::Protocol;
use fizz_network::{dns, firewall};
use tokio::runtime;

use super::{
    packets::{ETHERNET_BYTES, parse_packet},
    testbed::{
        ANSWER_TIMEOUT, Answer, BRIDGE, CONTAINER_PORT, Dataplane, IngressTestbed, backend,
        container_address, gateway_address, in_family, published_addresses, run_in, start_server,
    },
};
use crate::{
    mesh::{DEVICE, node, open_packet_socket, plan, receive_frames},
    network::Netns,
    wait::poll_until,
};

/// Ids of two DNS servers in answers: the node's own, and the host's resolver.
const NODE_DNS: u8 = 77;
const HOST_DNS: u8 = 78;

/// Sends a router advertisement to all nodes on the link (RFC 4861, 4.2).
const ADVERTISE_ROUTER: &str = r#"
import socket
raw_socket = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
raw_socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
raw_socket.sendto(bytes([134, 0, 0, 0, 64, 0, 7, 8] + [0] * 8), ("ff02::1", 0, 0, socket.if_nametoindex("eth0")))
"#;

fn delete_firewall(host: &Netns) {
    host.run(&["nft", "delete", "table", "inet", "fizz"]);
}

#[tokio::test]
async fn a_host_takes_no_default_route_from_a_container() {
    let testbed = IngressTestbed::with_dataplane(Dataplane::Nftables, 1).await;
    let (host, container) = (testbed.host(1), testbed.container(1));
    // Accept router advertisements on the link, as some administrators do on all links.
    host.run(&["sysctl", "-qw", "net.ipv6.conf.fz1.accept_ra=2"]);
    let gets_default_route = || {
        container.run(&["python3", "-c", ADVERTISE_ROUTER]);
        sleep(Duration::from_millis(100));
        !host.run(&["ip", "-6", "route", "show", "default"]).is_empty()
    };
    assert!(!(0..30).any(|_| gets_default_route()));
    delete_firewall(host);
    assert!(poll_until(gets_default_route), "the advertisement did not arrive");
}

#[tokio::test]
async fn a_container_reaches_containers_of_the_hosts_runtime_only_by_published_ports() {
    let testbed = IngressTestbed::with_dataplane(Dataplane::Nftables, 1).await;
    let (host, container, other) = (testbed.host(1), testbed.container(1), Netns::new("other"));
    host.run(&["ip", "link", "add", BRIDGE, "type", "bridge"]);
    host.run(&["ip", "addr", "add", "172.17.0.1/16", "dev", BRIDGE]);
    host.run(&["ip", "link", "set", BRIDGE, "up"]);
    let link = ["ip", "link", "add", "other", "master", BRIDGE, "up", "type", "veth", "peer"];
    host.run(&[&link[..], &["name", "eth0", "netns", &other.0]].concat());
    other.run(&["ip", "addr", "add", "172.17.0.2/16", "dev", "eth0"]);
    other.run(&["ip", "link", "set", "eth0", "up"]);
    other.run(&["ip", "route", "add", "default", "via", "172.17.0.1"]);
    start_server(9, &other, CONTAINER_PORT);
    let published = "add table ip runtime; add chain ip runtime ports \
        { type nat hook prerouting priority dstnat; }; \
        add rule ip runtime ports tcp dport 9000 dnat to 172.17.0.2:80";
    host.run(&["nft", published]);
    let server_at = |destination: &str| {
        testbed
            .request(container, destination.parse().unwrap(), Protocol::Tcp)
            .map(|answer| answer.server)
    };
    assert_eq!(server_at("192.0.2.1:9000"), Some(9));
    assert!(!container.reaches("172.17.0.2"));
    delete_firewall(host);
    assert!(container.reaches("172.17.0.2"), "there is no route");
}

#[tokio::test]
async fn the_node_answers_dns_even_if_port_53_is_published_or_the_host_has_a_resolver() {
    let testbed = IngressTestbed::with_dataplane(Dataplane::Nftables, 1).await;
    let pool = Pool { active: [backend(1, CONTAINER_PORT)].into(), ..Pool::default() };
    let port = |protocol| PublishedPort { protocol, port: dns::PORT, host_ip: None };
    let protocols = [Protocol::Tcp, Protocol::Udp];
    testbed.publish_all(
        &protocols.map(|protocol| (port(protocol), pool.clone())).into(),
        ANSWER_TIMEOUT,
    );
    start_server(NODE_DNS, testbed.host(1), dns::LISTEN_PORT);
    start_server(HOST_DNS, testbed.host(1), dns::PORT);
    for (protocol, v6) in
        protocols.into_iter().flat_map(|protocol| [(protocol, false), (protocol, true)])
    {
        let server_at = |source: &Netns, destination: IpAddr| {
            testbed
                .request(source, SocketAddr::new(destination, dns::PORT), protocol)
                .map(|answer| answer.server)
        };
        let gateway = in_family(gateway_address(1), v6);
        assert_eq!(
            server_at(testbed.container(1), gateway),
            Some(NODE_DNS),
            "{protocol:?} at {gateway}"
        );
        assert_eq!(
            server_at(testbed.host(1), gateway),
            Some(NODE_DNS),
            "{protocol:?} at {gateway}, from the host"
        );
        let published = published_addresses(1)[usize::from(v6)].ip();
        assert_eq!(server_at(&testbed.client, published), Some(1), "{protocol:?} at {published}");
    }
}

#[tokio::test]
async fn a_host_reaches_containers_of_other_hosts_over_ipv4_and_ipv6() {
    let testbed = IngressTestbed::with_dataplane(Dataplane::Nftables, 2).await;
    for (v6, peer) in
        [(false, gateway_address(1).into()), (true, plan().node_address(node(1)).into())]
    {
        let destination = SocketAddr::new(in_family(container_address(2), v6), CONTAINER_PORT);
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            let answer = testbed.request(testbed.host(1), destination, protocol);
            assert_eq!(answer, Some(Answer { server: 2, peer }), "{protocol:?} at {destination}");
        }
    }
}

#[tokio::test]
async fn packets_from_outside_with_a_nodes_address_are_dropped() {
    let testbed = IngressTestbed::with_dataplane(Dataplane::Nftables, 2).await;
    let (host, client) = (testbed.host(1), &testbed.client);
    host.run(&["sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.eth0.rp_filter=0"]);
    let forged = [false, true].map(|v6| {
        let [source, destination] =
            [gateway_address(2), container_address(1)].map(|address| in_family(address, v6));
        let bits = if v6 { 128 } else { 32 };
        client.run(&["ip", "addr", "add", &format!("{source}/{bits}"), "dev", "lo"]);
        let host_address = published_addresses(1)[usize::from(v6)].ip().to_string();
        client.run(&["ip", "route", "add", &destination.to_string(), "via", &host_address]);
        (source, destination)
    });
    let received_sources = || -> BTreeSet<IpAddr> {
        let socket = open_packet_socket(testbed.container(1));
        run_in(client, || {
            for (source, destination) in forged {
                let socket = UdpSocket::bind((source, 0)).unwrap();
                socket.send_to(b"who?", (destination, CONTAINER_PORT)).unwrap();
            }
        });
        let packets = receive_frames(&socket)
            .into_iter()
            .filter_map(|frame| parse_packet(frame.get(ETHERNET_BYTES..)?));
        packets
            .map(|packet| packet.source)
            .filter(|source| forged.iter().any(|pair| pair.0 == *source))
            .collect()
    };
    assert_eq!(received_sources(), [].into());
    delete_firewall(host);
    let mut sources = BTreeSet::new();
    // The first packets are lost while neighbours are resolved.
    let has_all = poll_until(|| {
        sources.append(&mut received_sources());
        sources.len() == forged.len()
    });
    assert!(has_all, "only packets from {sources:?} arrived");
}

#[tokio::test]
async fn containers_reach_dns_behind_the_hosts_own_firewall_once_it_accepts_them() {
    let testbed = IngressTestbed::with_dataplane(Dataplane::Nftables, 1).await;
    let host = testbed.host(1);
    for program in ["iptables", "ip6tables"] {
        host.run(&[program, "-P", "INPUT", "DROP"]);
    }
    start_server(NODE_DNS, host, dns::LISTEN_PORT);
    let server = |v6: bool, protocol: Protocol| {
        let destination = SocketAddr::new(in_family(gateway_address(1), v6), dns::PORT);
        testbed.request(testbed.container(1), destination, protocol).map(|answer| answer.server)
    };
    assert_eq!(server(false, Protocol::Udp), None);
    for _ in 0..2 {
        run_in(host, || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(firewall::accept_in_host_firewalls("fz", DEVICE));
        });
    }
    for (v6, protocol) in [(false, Protocol::Udp), (false, Protocol::Tcp), (true, Protocol::Udp)] {
        assert_eq!(server(v6, protocol), Some(NODE_DNS), "{protocol:?}, IPv6: {v6}");
    }
    let rules = host.run(&["iptables", "-S", "INPUT"]);
    assert_eq!(rules.lines().count(), 5, "each rule is there once: {rules}");
}

#[tokio::test]
async fn deleted_firewall_tables_are_noticed() {
    let testbed = IngressTestbed::with_dataplane(Dataplane::Nftables, 1).await;
    let host = testbed.host(1);
    assert!(run_in(host, firewall::table_exists).unwrap());
    host.run(&["nft", "flush", "ruleset"]);
    assert!(!run_in(host, firewall::table_exists).unwrap());
}
