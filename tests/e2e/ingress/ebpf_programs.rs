//! The eBPF programs with single packets: valid packets, fragments, and packets from an attacker. The kernel runs the programs
//! without a link (`BPF_PROG_TEST_RUN`).

use std::{
    collections::BTreeSet,
    fs,
    net::{IpAddr, TcpListener},
    path::Path,
};

use fizz_cluster::topology::{Pool, PublishedPort};
use fizz_model::spec::Protocol;
use fizz_network::ingress::Role;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    packets::{
        ACK, ETHERNET_BYTES, IPIP, IPV6, Packet, ParsedPacket, RST, SYN, SYN_ACK, UDP, ip_packet,
        ipv4_packet, parse_packet,
    },
    testbed::{
        self, ANSWER_TIMEOUT, CONTAINER_PORT, Dataplane, IngressTestbed, PUBLISHED_PORT, backend,
        client_address, container_address, in_family, published_addresses, run_in,
    },
};
use crate::wait::poll_until;

/// Verdicts of a classifier. With the first (-1), the next program on the link decides.
const TC_ACT_UNSPEC: u32 = u32::MAX;
const TC_ACT_SHOT: u32 = 2;
const TC_ACT_REDIRECT: u32 = 7;

/// Number of corrupted packets, if `FIZZ_FUZZ_PACKETS` is not set.
const FUZZ_PACKETS: usize = 4_000;

/// Interface index of the loopback device, which the tests use for the host's outside link.
const LOOPBACK: u32 = 1;

fn replica_address(id: u8, v6: bool) -> IpAddr {
    in_family(container_address(id), v6)
}

fn host_address(id: u8, v6: bool) -> IpAddr {
    in_family(testbed::gateway_address(id), v6)
}

/// Length of the headers up to the payload of the IP packet. The kernel runs no program with a shorter packet.
fn header_bytes(v6: bool) -> usize {
    ETHERNET_BYTES + if v6 { 40 } else { 20 }
}

/// First packets of connections from the client to the published port of the first host: one for each family and protocol.
fn first_packets(port: u16) -> Vec<(bool, Packet)> {
    let mut packets = vec![];
    for destination in published_addresses(1) {
        let v6 = destination.is_ipv6();
        let (source, destination) =
            ((client_address(v6), port), (destination.ip(), destination.port()));
        packets.push((v6, Packet::tcp(source, destination, SYN)));
        packets.push((v6, Packet::udp(source, destination)));
    }
    packets
}

/// Some of them alone would translate one direction of a connection without the other.
#[tokio::test]
async fn no_socket_program_stays_attached_if_one_cannot_be_attached() {
    let testbed = IngressTestbed::new(1).await;
    let mounts = fs::read_to_string("/proc/mounts").unwrap();
    let mount = mounts.lines().find(|mount| mount.contains(" cgroup2 ")).unwrap();
    let name = format!("fizz-e2e-{}-sockets", std::process::id());
    let empty_group = Path::new(mount.split(' ').nth(1).unwrap()).join(name);
    fs::create_dir(&empty_group).unwrap();
    let attached = testbed.attach_to_cgroup(1, empty_group.clone());
    let refused = testbed.attach_to_cgroup(1, "/".into());
    fs::remove_dir(empty_group).unwrap();
    assert_eq!((attached, refused), ((true, refused.1 + 10), (false, refused.1)));
}

#[tokio::test]
async fn packets_for_a_local_replica_get_its_address_and_answers_get_the_published_one() {
    let testbed = IngressTestbed::new(2).await;
    testbed.publish(&[1]);
    for (v6, packet) in first_packets(40_001) {
        let (verdict, rewritten) = testbed.run_program(1, Role::Outside, LOOPBACK, &packet.bytes());
        assert_eq!(verdict, TC_ACT_REDIRECT, "{packet:?}");
        let expected =
            Packet { destination: (replica_address(1, v6), CONTAINER_PORT), ..packet.clone() };
        assert_eq!(rewritten, expected.bytes(), "{packet:?}");

        let answer = Packet {
            source: expected.destination,
            destination: packet.source,
            flags: SYN_ACK,
            ..packet.clone()
        };
        let link = testbed.container_ifindex(1);
        let (verdict, rewritten) = testbed.run_program(1, Role::Container, link, &answer.bytes());
        assert_eq!(verdict, TC_ACT_REDIRECT, "{answer:?}");
        let expected = Packet { source: packet.destination, ..answer };
        assert_eq!(rewritten, expected.bytes(), "{packet:?}");
    }
}

#[tokio::test]
async fn packets_for_a_replica_on_another_host_are_encapsulated() {
    let testbed = IngressTestbed::new(2).await;
    testbed.publish(&[2]);
    // The option with the client's maximum segment size: 1460 bytes.
    let options = vec![2, 4, 0x05, 0xb4];
    for (v6, mut packet) in first_packets(40_002) {
        if packet.flags == SYN {
            packet.options = options.clone();
        }
        let (verdict, encapsulated) =
            testbed.run_program(1, Role::Outside, LOOPBACK, &packet.bytes());
        assert_eq!(verdict, TC_ACT_REDIRECT, "{packet:?}");
        let outer = parse_packet(&encapsulated[ETHERNET_BYTES..]).unwrap();
        assert_eq!((outer.source, outer.destination), (host_address(1, v6), host_address(2, v6)));
        assert_eq!(outer.protocol, if v6 { IPV6 } else { IPIP });
        assert!(outer.checksums_are_valid);
        let inner = parse_packet(&outer.payload).unwrap();
        assert_eq!(
            (inner.source, inner.destination),
            (packet.source.0, replica_address(2, v6)),
            "{packet:?}"
        );
        assert_eq!(inner.ports, Some((packet.source.1, CONTAINER_PORT)));
        assert!(inner.checksums_are_valid, "{packet:?}: {inner:?}");
        if packet.flags == SYN {
            // The mesh's MTU is 1420 bytes. The outer IP header and the inner IP and TCP headers take a part of them.
            let mss: u16 = if v6 { 1420 - 40 - 60 } else { 1420 - 20 - 40 };
            assert_eq!(inner.payload[20..24], [2, 4, mss.to_be_bytes()[0], mss.to_be_bytes()[1]]);
        }
    }
}

#[tokio::test]
async fn a_datagram_without_a_checksum_gets_none() {
    let testbed = IngressTestbed::new(1).await;
    let (_, packet) = first_packets(40_003).swap_remove(1);
    assert_eq!(packet.protocol, UDP);
    let mut bytes = packet.bytes();
    bytes[ETHERNET_BYTES + 26..ETHERNET_BYTES + 28].fill(0);
    let (verdict, rewritten) = testbed.run_program(1, Role::Outside, LOOPBACK, &bytes);
    assert_eq!(
        (verdict, &rewritten[ETHERNET_BYTES + 26..ETHERNET_BYTES + 28]),
        (TC_ACT_REDIRECT, &[0, 0][..])
    );
}

#[tokio::test]
async fn fragments_are_forwarded_once_the_first_fragment_has_passed() {
    let testbed = IngressTestbed::new(1).await;
    let (_, packet) = first_packets(40_004).swap_remove(1);
    let (IpAddr::V4(source), IpAddr::V4(destination)) = (packet.source.0, packet.destination.0)
    else {
        panic!()
    };
    let datagram = Packet { payload: vec![7; 64], ..packet }.transport();
    let first = ipv4_packet(source, destination, UDP, 0x2000, &datagram[..40]);
    let second = ipv4_packet(source, destination, UDP, 5, &datagram[40..]);
    assert_eq!(
        testbed.run_program(1, Role::Outside, LOOPBACK, &second),
        (TC_ACT_UNSPEC, second.clone())
    );
    for fragment in [first, second.clone(), second] {
        let (verdict, rewritten) = testbed.run_program(1, Role::Outside, LOOPBACK, &fragment);
        let parsed = parse_packet(&rewritten[ETHERNET_BYTES..]).unwrap();
        assert_eq!((verdict, parsed.destination), (TC_ACT_REDIRECT, replica_address(1, false)));
        assert!(parsed.checksums_are_valid, "{parsed:?}");
    }
}

#[tokio::test]
async fn packets_for_other_ports_and_invalid_packets_are_left_unchanged() {
    let testbed = IngressTestbed::new(1).await;
    for (v6, packet) in first_packets(40_005) {
        let valid = packet.bytes();
        let other_destinations = [
            Packet { destination: (packet.destination.0, PUBLISHED_PORT + 1), ..packet.clone() },
            Packet { destination: (client_address(v6), PUBLISHED_PORT), ..packet.clone() },
        ];
        let mut unchanged: Vec<Vec<u8>> = other_destinations.iter().map(Packet::bytes).collect();
        // Truncated at every length.
        unchanged.extend((header_bytes(v6)..valid.len()).map(|length| valid[..length].to_vec()));
        let mut change = |offset: usize, byte: u8| {
            let mut bytes = valid.clone();
            bytes[ETHERNET_BYTES + offset] = byte;
            unchanged.push(bytes);
        };
        let ip_header_bytes = if v6 { 40 } else { 20 };
        if packet.protocol == UDP {
            // The UDP length is less than that of the UDP header.
            change(ip_header_bytes + 5, 7);
        } else {
            // The TCP header's length is less than its minimum.
            change(ip_header_bytes + 12, 0x40);
        }
        if !v6 {
            // An IP header of less than 20 bytes, and a packet of another IP version.
            change(0, 0x44);
            change(0, 0x65);
            // The IP length is more than the packet has.
            change(2, 0x10);
        }
        for bytes in unchanged {
            let (verdict, returned) = testbed.run_program(1, Role::Outside, LOOPBACK, &bytes);
            assert_eq!((verdict, &returned), (TC_ACT_UNSPEC, &bytes), "{packet:?}");
        }
    }
}

/// A process on the host, or a container behind the host's address, may use a published port as its source port.
#[tokio::test]
async fn answers_to_outgoing_connections_are_not_taken_for_requests() {
    let testbed = IngressTestbed::new(1).await;
    for (_, packet) in first_packets(443).into_iter().filter(|packet| packet.1.flags == SYN) {
        for flags in [SYN_ACK, ACK] {
            let bytes = Packet { flags, ..packet.clone() }.bytes();
            assert_eq!(
                testbed.run_program(1, Role::Outside, LOOPBACK, &bytes),
                (TC_ACT_UNSPEC, bytes)
            );
        }
        assert_eq!(
            testbed.run_program(1, Role::Outside, LOOPBACK, &packet.bytes()).0,
            TC_ACT_REDIRECT,
            "a new connection"
        );
    }
}

#[tokio::test]
async fn ports_published_at_a_loopback_address_are_not_forwarded() {
    let testbed = IngressTestbed::unpublished(Dataplane::Ebpf, 1).await;
    let port = |host_ip: &str| {
        let host_ip = Some(host_ip.parse().unwrap());
        PublishedPort { protocol: Protocol::Tcp, port: PUBLISHED_PORT, host_ip }
    };
    let pool = Pool { active: [testbed::backend(1, CONTAINER_PORT)].into(), ..Pool::default() };
    let pools = ["127.0.0.1", "::1"].map(|text| (port(text), pool.clone())).into();
    testbed.publish_all(&pools, testbed::ANSWER_TIMEOUT);
    let link = testbed.container_ifindex(1);
    for (v6, destination) in [(false, "127.0.0.1"), (true, "::1")] {
        let destination = (destination.parse().unwrap(), PUBLISHED_PORT);
        for (role, link, source) in [
            (Role::Outside, LOOPBACK, client_address(v6)),
            (Role::Container, link, replica_address(1, v6)),
        ] {
            let bytes = Packet::tcp((source, 40_008), destination, SYN).bytes();
            assert_eq!(
                testbed.run_program(1, role, link, &bytes),
                (TC_ACT_UNSPEC, bytes),
                "{role:?} {destination:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_connection_that_its_replica_resets_is_closed() {
    let testbed = IngressTestbed::new(1).await;
    let (_, packet) = first_packets(40_009).swap_remove(0);
    assert_eq!(testbed.run_program(1, Role::Outside, LOOPBACK, &packet.bytes()).0, TC_ACT_REDIRECT);
    assert_eq!(testbed.open_connections(1), 1);
    let reset = Packet {
        source: (replica_address(1, false), CONTAINER_PORT),
        destination: packet.source,
        flags: RST,
        ..packet.clone()
    };
    assert_eq!(
        testbed.run_program(1, Role::Container, testbed.container_ifindex(1), &reset.bytes()).0,
        TC_ACT_REDIRECT
    );
    assert_eq!(testbed.open_connections(1), 0);
}

/// A client repeats its SYN if the answer takes long. If the replica was ejected meanwhile, the second SYN goes to another one,
/// and the client must not get the answers of both.
#[tokio::test]
async fn a_repeated_syn_reaches_another_replica_unless_the_first_has_answered() {
    let testbed = IngressTestbed::new(2).await;
    let listener = run_in(testbed.container(1), || TcpListener::bind("[::]:81").unwrap());
    let active = [1, 2].map(|id| backend(id, 81)).into();
    testbed.publish_pool(&Pool { active, ..Pool::default() }, ANSWER_TIMEOUT);
    let (client, published) = (client_address(false), published_addresses(1)[0]);
    let reaches_local_replica = |port: u16| {
        let syn = Packet::tcp((client, port), (published.ip(), published.port()), SYN);
        let (_, packet) = testbed.run_program(1, Role::Outside, LOOPBACK, &syn.bytes());
        parse_packet(&packet[ETHERNET_BYTES..]).unwrap().destination == replica_address(1, false)
    };
    let verdict_on_answer = |port: u16| {
        let answer = Packet::tcp((replica_address(1, false), 81), (client, port), SYN_ACK);
        testbed.run_program(1, Role::Container, testbed.container_ifindex(1), &answer.bytes()).0
    };
    let mut ports = (41_000..42_000).filter(|port| reaches_local_replica(*port));
    let (answered, unanswered) = (ports.next().unwrap(), ports.next().unwrap());
    assert_eq!(verdict_on_answer(answered), TC_ACT_REDIRECT);
    drop(listener);
    assert!(poll_until(|| !testbed.ejected(1).is_empty()), "it is not ejected");
    assert!(reaches_local_replica(answered));
    assert!(!reaches_local_replica(unanswered));
    assert_eq!(verdict_on_answer(unanswered), TC_ACT_SHOT);
}

#[tokio::test]
async fn packets_from_outside_with_a_forged_source_address_are_dropped() {
    let testbed = IngressTestbed::new(1).await;
    for (v6, packet) in first_packets(40_006) {
        let forged: &[&str] = if v6 {
            &["::1", "ff02::1"]
        } else {
            &["127.0.0.1", "0.0.0.0", "224.0.0.1", "10.100.1.77"]
        };
        let mut forged: Vec<IpAddr> =
            forged.iter().map(|address| address.parse().unwrap()).collect();
        forged.push(replica_address(1, v6));
        for source in forged {
            let packet = Packet { source: (source, 40_006), ..packet.clone() };
            let (verdict, _) = testbed.run_program(1, Role::Outside, LOOPBACK, &packet.bytes());
            assert_eq!(verdict, TC_ACT_SHOT, "{packet:?}");
        }
    }
}

#[tokio::test]
async fn an_icmp_error_about_a_replicas_packet_is_forwarded_to_the_replica() {
    let testbed = IngressTestbed::new(1).await;
    for (v6, packet) in first_packets(40_007) {
        assert_eq!(
            testbed.run_program(1, Role::Outside, LOOPBACK, &packet.bytes()).0,
            TC_ACT_REDIRECT
        );
        // A router reports that a packet from the published address to the client is too big.
        let router: IpAddr = if v6 { "2001:db8::9" } else { "198.51.100.9" }.parse().unwrap();
        let sent = Packet {
            source: packet.destination,
            destination: packet.source,
            flags: ACK,
            ..packet.clone()
        };
        let quoted = &sent.bytes()[ETHERNET_BYTES..];
        let quoted = &quoted[..quoted.len().min(if v6 { 48 } else { 28 })];
        let error = packet_too_big(router, packet.destination.0, quoted);
        let (verdict, rewritten) = testbed.run_program(1, Role::Outside, LOOPBACK, &error);
        assert_eq!(verdict, TC_ACT_REDIRECT, "{packet:?}");
        let parsed = parse_packet(&rewritten[ETHERNET_BYTES..]).unwrap();
        assert_eq!((parsed.source, parsed.destination), (router, replica_address(1, v6)));
        let expected = Packet { source: (replica_address(1, v6), CONTAINER_PORT), ..sent };
        let expected = &expected.bytes()[ETHERNET_BYTES..];
        // Only the addresses and ports are compared: the quoted bytes need not include the transport's checksum.
        let compared_bytes = if v6 { 44 } else { 24 };
        assert_eq!(parsed.payload[8..8 + compared_bytes], expected[..compared_bytes], "{packet:?}");
        assert!(has_valid_icmp_checksum(&parsed), "{packet:?}: {parsed:?}");
    }
}

/// An ICMP error with a quoted packet: `Destination unreachable, fragmentation needed` (RFC 792), or `Packet too big`
/// (RFC 4443).
fn packet_too_big(source: IpAddr, destination: IpAddr, quoted: &[u8]) -> Vec<u8> {
    let (icmp_type, code, protocol) = if source.is_ipv6() { (2, 0, 58) } else { (3, 4, 1) };
    let mut icmp = [&[icmp_type, code, 0, 0, 0, 0, 5, 0][..], quoted].concat();
    let checksum = icmp_checksum(source, destination, &icmp).to_be_bytes();
    icmp[2..4].copy_from_slice(&checksum);
    ip_packet(source, destination, protocol, &icmp)
}

/// The ICMP checksum. It is zero if `icmp` has its valid checksum.
fn icmp_checksum(source: IpAddr, destination: IpAddr, icmp: &[u8]) -> u16 {
    let pseudo_header: Vec<u8> = match (source, destination) {
        (IpAddr::V6(source), IpAddr::V6(destination)) => {
            let length = u32::try_from(icmp.len()).unwrap().to_be_bytes();
            [&source.octets()[..], &destination.octets(), &length, &[0, 0, 0, 58]].concat()
        }
        _ => vec![],
    };
    !super::packets::ones_complement_sum(&[pseudo_header, icmp.to_vec()].concat())
}

fn has_valid_icmp_checksum(packet: &ParsedPacket) -> bool {
    icmp_checksum(packet.source, packet.destination, &packet.payload) == 0
}

/// A corrupted packet is left unchanged, dropped, or forwarded to a replica, and nowhere else. Valid checksums stay valid.
#[tokio::test]
async fn corrupted_packets_reach_a_replica_or_nothing() {
    let testbed = IngressTestbed::new(2).await;
    let count =
        std::env::var("FIZZ_FUZZ_PACKETS").map_or(FUZZ_PACKETS, |count| count.parse().unwrap());
    let allowed: BTreeSet<IpAddr> = [false, true]
        .into_iter()
        .flat_map(|v6| [replica_address(1, v6), host_address(2, v6)])
        .collect();
    let mut random = StdRng::seed_from_u64(6);
    let (mut forwarded, mut dropped) = (0, 0);
    for number in 0..count {
        let port = random.random_range(1024..=u16::MAX);
        let packets = first_packets(port);
        let (_, packet) = &packets[number % packets.len()];
        let bytes = corrupt(packet.bytes(), &mut random);
        let (verdict, returned) = testbed.run_program(1, Role::Outside, LOOPBACK, &bytes);
        match verdict {
            TC_ACT_UNSPEC => assert_eq!(returned, bytes, "packet {number}"),
            TC_ACT_SHOT => dropped += 1,
            TC_ACT_REDIRECT => {
                forwarded += 1;
                let before = parse_packet(&bytes[ETHERNET_BYTES..]);
                let after = parse_packet(&returned[ETHERNET_BYTES..])
                    .unwrap_or_else(|| panic!("packet {number}: {returned:x?}"));
                assert!(allowed.contains(&after.destination), "packet {number}: {after:?}");
                if before.is_some_and(|before| before.checksums_are_valid) {
                    assert!(
                        after.checksums_are_valid,
                        "packet {number}: {bytes:x?} became {returned:x?}"
                    );
                }
            }
            other => panic!("packet {number}: the verdict is {other}"),
        }
    }
    assert!(
        count / 20 < forwarded && 0 < dropped,
        "{forwarded} forwarded, {dropped} dropped of {count}"
    );
}

/// A packet with a few changed bytes, truncated, extended, or (in one of eight cases) unchanged.
pub(super) fn corrupt(mut bytes: Vec<u8>, random: &mut StdRng) -> Vec<u8> {
    match random.random_range(0..8_u8) {
        0 => bytes.truncate(random.random_range(header_bytes(bytes[12] == 0x86)..bytes.len())),
        1 => bytes.extend(0..random.random_range(1..64_u8)),
        2 => {}
        _ => {
            // Most packets are longer than these bytes, so most changes are in the headers.
            for _ in 0..random.random_range(1..=3_u8) {
                let end = bytes.len().min(ETHERNET_BYTES + 60);
                let offset = random.random_range(ETHERNET_BYTES - 2..end);
                bytes[offset] = random.random();
            }
        }
    }
    bytes
}
