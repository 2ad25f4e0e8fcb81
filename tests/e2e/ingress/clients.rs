//! Clients with special connections: with one source port for several hosts, with a link-local address, or over loopback.

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::{Shutdown, SocketAddr, SocketAddrV6, TcpListener, TcpStream, UdpSocket},
    time::Duration,
};

use fizz_cluster::topology::Pool;
use fizz_model::spec::Protocol;
use nix::sys::socket::{setsockopt, sockopt::UdpGsoSegment};
use tokio::net::TcpSocket;

use super::testbed::{
    ANSWER_TIMEOUT, Answer, CONTAINER_PORT, Dataplane, IngressTestbed, PUBLISHED_PORT, backend,
    client_address, gateway_address, in_family, published_addresses, run_in,
};

/// Connects from a source port that other connections use, too.
async fn connect_from(testbed: &IngressTestbed, port: u16, address: SocketAddr) -> TcpStream {
    let unspecified: SocketAddr =
        if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }.parse().unwrap();
    let socket = run_in(&testbed.client, || {
        let socket =
            if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(SocketAddr::new(unspecified.ip(), port)).unwrap();
        socket
    });
    let stream =
        tokio::time::timeout(ANSWER_TIMEOUT, socket.connect(address)).await.unwrap().unwrap();
    let stream = stream.into_std().unwrap();
    stream.set_nonblocking(false).unwrap();
    stream.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
    stream
}

#[tokio::test]
async fn connections_from_one_source_port_by_several_hosts_reach_one_replica() {
    let testbed = IngressTestbed::new(3).await;
    testbed.publish(&[2]);
    // The first connection goes by the replica's own host, or by another.
    for (port, hosts) in [(40_011, [1, 2, 3]), (40_012, [2, 3, 1])] {
        for family in [0, 1] {
            let mut streams = vec![];
            for host in hosts {
                let address = published_addresses(host)[family];
                let mut stream = connect_from(&testbed, port, address).await;
                stream.write_all(format!("by {host}").as_bytes()).unwrap();
                streams.push((host, stream));
            }
            for (host, mut stream) in streams {
                stream.write_all(b", continued").unwrap();
                stream.shutdown(Shutdown::Write).unwrap();
                let mut answer = String::new();
                stream.read_to_string(&mut answer).unwrap();
                let client = client_address(family == 1);
                assert_eq!(answer, format!("2 {client}\nby {host}, continued"));
            }
        }
    }
}

/// For the client these are connections to different hosts, so it need not wait before it uses the port again. For the replica
/// both have the same addresses and ports.
#[tokio::test]
async fn a_source_port_can_be_used_again_by_another_host_while_a_connection_closes() {
    let testbed = IngressTestbed::new(3).await;
    let active = [backend(2, 81)].into();
    testbed.publish_pool(&Pool { active, ..Pool::default() }, ANSWER_TIMEOUT);
    let listener = run_in(testbed.container(2), || TcpListener::bind("[::]:81").unwrap());
    let accept = || {
        let server = listener.accept().unwrap().0;
        server.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
        server
    };
    // By the replica's own host and by others, in each order.
    let hosts = [(1, 2), (2, 1), (1, 3), (3, 2)];
    for (port, (first_host, next_host)) in (40_021..).zip(hosts) {
        for family in [0, 1] {
            let connect = |host| connect_from(&testbed, port, published_addresses(host)[family]);
            let mut closing = connect(first_host).await;
            drop(accept());
            assert_eq!(closing.read(&mut [0]).unwrap(), 0);
            let (mut client, mut server) = (connect(next_host).await, accept());
            client.write_all(b"1").unwrap();
            server.read_exact(&mut [0]).unwrap();
            drop(closing);
            for _ in 0..3 {
                server.write_all(b"2").unwrap();
                client.read_exact(&mut [0]).unwrap();
                client.write_all(b"3").unwrap();
                server.read_exact(&mut [0]).unwrap();
            }
        }
    }
}

#[tokio::test]
async fn a_client_can_use_the_source_port_that_another_of_its_connections_was_translated_to() {
    let testbed = IngressTestbed::new(3).await;
    let active = [backend(2, 81)].into();
    testbed.publish_pool(&Pool { active, ..Pool::default() }, ANSWER_TIMEOUT);
    let listener = run_in(testbed.container(2), || TcpListener::bind("[::]:81").unwrap());
    for family in [0, 1] {
        let (mut port, mut connections) = (40_041, vec![]);
        for host in [1, 3, 3] {
            let client = connect_from(&testbed, port, published_addresses(host)[family]).await;
            let (server, peer) = listener.accept().unwrap();
            server.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
            connections.push((client, server));
            // The second connection's port is translated, and the third one comes from that port.
            port = peer.port();
        }
        for (number, (client, server)) in (1..).zip(&mut connections) {
            let mut received = [0];
            client.write_all(&[number]).unwrap();
            server.read_exact(&mut received).unwrap();
            server.write_all(&received).unwrap();
            client.read_exact(&mut received).unwrap();
            assert_eq!(received, [number]);
        }
    }
}

#[tokio::test]
async fn a_client_with_session_affinity_reaches_one_replica_by_every_host() {
    let testbed = IngressTestbed::new(3).await;
    let active = [1, 2, 3].map(|id| backend(id, CONTAINER_PORT)).into();
    testbed.publish_pool(&Pool { active, affinity: true, ..Pool::default() }, ANSWER_TIMEOUT);
    let mut servers = BTreeSet::new();
    for address in [1, 2, 3].map(|host| published_addresses(host)[0]) {
        let mut stream = connect_from(&testbed, 40_031, address).await;
        stream.shutdown(Shutdown::Write).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        servers.insert(answer);
    }
    assert_eq!(servers.len(), 1, "{servers:?}");
}

#[tokio::test]
async fn a_client_is_answered_at_a_hosts_link_local_address() {
    let testbed = IngressTestbed::new(2).await;
    let addresses =
        testbed.host(1).run(&["ip", "-6", "-o", "addr", "show", "eth0", "scope", "link"]);
    let link_local =
        addresses.split_whitespace().find_map(|word| word.strip_suffix("/64")).unwrap();
    // The client's link-local address can't be used before duplicate address detection has ended (RFC 4862, 5.4).
    let tentative = ["ip", "-6", "-o", "addr", "show", "eth0", "tentative"];
    while !testbed.client.run(&tentative).is_empty() {
        std::thread::sleep(Duration::from_millis(50));
    }
    let link = run_in(&testbed.client, || nix::net::if_::if_nametoindex("eth0").unwrap());
    let address = SocketAddrV6::new(link_local.parse().unwrap(), PUBLISHED_PORT, 0, link).into();
    for protocol in [Protocol::Tcp, Protocol::Udp] {
        let answers = testbed.request_repeatedly(&testbed.client, address, protocol, 30);
        // The host replaces the client's address: the replica would look for a link-local address on its own link.
        let peer = in_family(gateway_address(1), true);
        assert_eq!(
            answers,
            [1, 2].map(|server| Some(Answer { server, peer })).into(),
            "{protocol:?}"
        );
    }
}

#[tokio::test]
async fn a_client_that_is_no_longer_in_the_source_ranges_gets_no_more_answers() {
    let testbed = IngressTestbed::new(2).await;
    let active: BTreeSet<_> = [backend(1, CONTAINER_PORT), backend(2, CONTAINER_PORT)].into();
    let sockets = published_addresses(1).map(|address| {
        let unspecified: SocketAddr =
            if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }.parse().unwrap();
        let socket = run_in(&testbed.client, || UdpSocket::bind(unspecified).unwrap());
        socket.connect(address).unwrap();
        socket
    });
    let is_answered = |socket: &UdpSocket, timeout: Duration| {
        socket.set_read_timeout(Some(timeout)).unwrap();
        socket.send(b"who?").unwrap();
        socket.recv(&mut [0; 64]).is_ok()
    };
    assert!(sockets.iter().all(|socket| is_answered(socket, ANSWER_TIMEOUT)));
    let allowed = ["198.51.100.0/24".parse().unwrap()].into();
    testbed
        .publish_pool(&Pool { active, source_ranges: allowed, ..Pool::default() }, ANSWER_TIMEOUT);
    assert!(!sockets.iter().any(|socket| is_answered(socket, Duration::from_secs(1))));
}

/// The kernel accepts packets to 127.0.0.1 from a container's link, as answers to the host's own connections come there.
#[tokio::test]
async fn a_container_does_not_reach_services_at_its_hosts_loopback_address() {
    let testbed = IngressTestbed::with_dataplane(Dataplane::Nftables, 1).await;
    let container = testbed.container(1);
    for command in [
        "sysctl -qw net.ipv4.conf.all.route_localnet=1",
        "ip route del local 127.0.0.0/8 dev lo table local",
        "ip route del local 127.0.0.1 dev lo table local",
        "ip route add 127.0.0.1 via 10.100.1.1 dev eth0 onlink",
    ] {
        container.run(&command.split(' ').collect::<Vec<_>>());
    }
    let service = run_in(testbed.host(1), || UdpSocket::bind("127.0.0.1:0").unwrap());
    service.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    let at = service.local_addr().unwrap();
    let sender = run_in(container, || UdpSocket::bind("0.0.0.0:0").unwrap());
    let reaches = || {
        sender.send_to(b"hello", at).unwrap();
        service.recv(&mut [0; 8]).is_ok()
    };
    assert!(!reaches());
    testbed.host(1).run(&["nft", "delete", "table", "inet", "fizz"]);
    assert!(reaches(), "only the firewall blocks the packets");
}

/// Servers of HTTP/3 have the kernel split their answers into datagrams (udp(7), `UDP_SEGMENT`).
#[tokio::test]
async fn a_replica_on_another_host_can_send_with_segmentation_offload() {
    const SEGMENT_BYTES: i32 = 500;
    let testbed = IngressTestbed::new(2).await;
    let active = [backend(2, 81)].into();
    testbed.publish_pool(&Pool { active, ..Pool::default() }, ANSWER_TIMEOUT);
    let server = run_in(testbed.container(2), || UdpSocket::bind("[::]:81").unwrap());
    setsockopt(&server, UdpGsoSegment, &SEGMENT_BYTES).unwrap();
    for address in published_addresses(1) {
        let unspecified: SocketAddr =
            if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }.parse().unwrap();
        let socket = run_in(&testbed.client, || UdpSocket::bind(unspecified).unwrap());
        socket.connect(address).unwrap();
        socket.send(b"who?").unwrap();
        server.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
        let (_, from) = server.recv_from(&mut [0; 64]).unwrap();
        server.send_to(&[7; 2200], from).unwrap();
        socket.set_read_timeout(Some(ANSWER_TIMEOUT)).unwrap();
        let lengths = [(); 5].map(|()| socket.recv(&mut [0; 4096]).unwrap());
        assert_eq!(lengths, [500, 500, 500, 500, 200], "at {address}");
    }
}
