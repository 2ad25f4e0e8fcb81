//! How packets of all kinds of clients reach the containers behind a published port, with each dataplane.

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::{IpAddr, Shutdown, TcpStream},
    time::Duration,
};

use fizz_cluster::topology::Pool;
use fizz_model::spec::Protocol;

use super::testbed::{
    ANSWER_TIMEOUT, Answer, CONTAINER_PORT, Dataplane, IngressTestbed, backend, client_address,
    container_address, exchange_tcp, exchange_udp, gateway_address, in_family, published_addresses,
    run_in, start_server,
};
use crate::wait::TIMEOUT;

/// The client's address as the container sees it. Towards other hosts, the firewall replaces it with the host's (SNAT).
fn expected_peer(dataplane: Dataplane, host: u8, container: u8, client: IpAddr) -> IpAddr {
    match dataplane {
        Dataplane::Nftables if host != container => {
            in_family(gateway_address(host), client.is_ipv6())
        }
        Dataplane::Nftables | Dataplane::Ebpf => client,
    }
}

#[tokio::test]
async fn every_host_forwards_to_every_container_and_keeps_the_clients_address() {
    for dataplane in Dataplane::ALL {
        let testbed = IngressTestbed::with_dataplane(dataplane, 3).await;
        for (host, to) in (1..=3).flat_map(|host| published_addresses(host).map(|to| (host, to))) {
            for protocol in [Protocol::Tcp, Protocol::Udp] {
                let answers = testbed.request_repeatedly(&testbed.client, to, protocol, 40);
                let peer =
                    |server| expected_peer(dataplane, host, server, client_address(to.is_ipv6()));
                let expected: BTreeSet<Option<Answer>> =
                    (1..=3).map(|server| Some(Answer { server, peer: peer(server) })).collect();
                assert_eq!(answers, expected, "{dataplane:?}: {protocol:?} at {to}");
            }
        }
    }
}

#[tokio::test]
async fn large_payloads_arrive_complete_from_another_host() {
    for dataplane in Dataplane::ALL {
        let testbed = IngressTestbed::with_dataplane(dataplane, 2).await;
        testbed.publish(&[2]);
        let request: Vec<u8> = (0..4 << 20).map(|index: u32| (index % 251) as u8).collect();
        for to in published_addresses(1) {
            let answer = run_in(&testbed.client, || exchange_tcp(to, &request)).unwrap();
            let line = answer.iter().position(|byte| *byte == b'\n').unwrap();
            assert!(
                answer[line + 1..] == request,
                "{} of {} bytes at {to}",
                answer.len(),
                request.len()
            );
            for bytes in [1000, 1380, 1400, 1472, 4000, 20_000] {
                let answer = run_in(&testbed.client, || exchange_udp(to, &request[..bytes]));
                let answer = answer.unwrap_or_else(|| panic!("nothing for {bytes} bytes at {to}"));
                let line = answer.iter().position(|byte| *byte == b'\n').unwrap();
                assert!(answer[line + 1..] == request[..bytes], "{bytes} bytes at {to}");
            }
        }
    }
}

#[tokio::test]
async fn a_container_reaches_published_ports_of_its_host_and_itself_through_them() {
    for dataplane in Dataplane::ALL {
        let testbed = IngressTestbed::with_dataplane(dataplane, 2).await;
        for (to, v6) in published_addresses(1).into_iter().zip([false, true]) {
            for protocol in [Protocol::Tcp, Protocol::Udp] {
                let answers = testbed.request_repeatedly(testbed.container(1), to, protocol, 30);
                // The host replaces the client's address, as a container would not accept a packet from itself.
                let itself = Some(Answer { server: 1, peer: in_family(gateway_address(1), v6) });
                let peer = expected_peer(dataplane, 1, 2, in_family(container_address(1), v6));
                let other = Some(Answer { server: 2, peer });
                assert_eq!(answers, [itself, other].into(), "{dataplane:?}: {protocol:?} at {to}");
            }
        }
    }
}

#[tokio::test]
async fn packets_with_another_source_address_than_the_containers_are_left_to_the_firewall() {
    for dataplane in Dataplane::ALL {
        let testbed = IngressTestbed::with_dataplane(dataplane, 2).await;
        let container = testbed.container(1);
        let other = "10.100.1.77/32";
        container.run(&["ip", "addr", "add", other, "dev", "eth0"]);
        let answer = testbed.request(container, published_addresses(1)[0], Protocol::Tcp);
        assert!(answer.is_some_and(|answer| answer.server == 1 || answer.server == 2));
        container.run(&["ip", "route", "del", "default"]);
        let route = ["ip", "route", "add", "default", "via", "10.100.1.1", "dev", "eth0", "onlink"];
        container.run(&[&route[..], &["src", "10.100.1.77"]].concat());
        assert_eq!(testbed.request(container, published_addresses(1)[0], Protocol::Udp), None);
    }
}

#[tokio::test]
async fn only_clients_in_the_source_ranges_are_answered() {
    for dataplane in Dataplane::ALL {
        let testbed = IngressTestbed::with_dataplane(dataplane, 2).await;
        let active: BTreeSet<_> = [backend(1, CONTAINER_PORT), backend(2, CONTAINER_PORT)].into();
        for (ranges, v4, v6) in [
            (&["198.51.100.0/24"][..], false, false),
            (&["192.0.2.64/26"][..], true, false),
            (&["192.0.2.100/32", "2001:db8::/64"][..], true, true),
        ] {
            let allowed = ranges.iter().map(|range| range.parse().unwrap()).collect();
            let pool = Pool { active: active.clone(), source_ranges: allowed, ..Pool::default() };
            testbed.publish_pool(&pool, ANSWER_TIMEOUT);
            for (to, expected) in published_addresses(1).into_iter().zip([v4, v6]) {
                let answer = testbed.request(&testbed.client, to, Protocol::Udp);
                assert_eq!(answer.is_some(), expected, "{ranges:?} at {to}");
            }
        }
    }
}

#[tokio::test]
async fn with_affinity_a_client_reaches_one_replica_from_all_its_ports() {
    for dataplane in Dataplane::ALL {
        let testbed = IngressTestbed::with_dataplane(dataplane, 3).await;
        let active = (1..=3).map(|id| backend(id, CONTAINER_PORT)).collect();
        let pool = Pool { active, affinity: true, ..Pool::default() };
        testbed.publish_pool(&pool, ANSWER_TIMEOUT);
        let answers = (1..=3).flat_map(|host| {
            testbed.request_repeatedly(
                &testbed.client,
                published_addresses(host)[0],
                Protocol::Tcp,
                10,
            )
        });
        let servers: BTreeSet<Option<u8>> =
            answers.map(|answer| answer.map(|answer| answer.server)).collect();
        assert!(servers.len() == 1 && !servers.contains(&None), "{dataplane:?}: {servers:?}");
    }
}

#[tokio::test]
async fn with_local_first_a_host_prefers_its_own_replicas_while_it_has_any() {
    for dataplane in Dataplane::ALL {
        let testbed = IngressTestbed::with_dataplane(dataplane, 2).await;
        let backends = |ids: &[u8]| ids.iter().map(|id| backend(*id, CONTAINER_PORT)).collect();
        let servers = |host: u8| -> BTreeSet<u8> {
            let answers = testbed.request_repeatedly(
                &testbed.client,
                published_addresses(host)[0],
                Protocol::Tcp,
                10,
            );
            answers.into_iter().map(|answer| answer.unwrap().server).collect()
        };
        let pool = Pool { active: backends(&[1, 2]), local_first: true, ..Pool::default() };
        testbed.publish_pool(&pool, ANSWER_TIMEOUT);
        assert_eq!((servers(1), servers(2)), ([1].into(), [2].into()));
        let pool = Pool { active: backends(&[2]), local_first: true, ..Pool::default() };
        testbed.publish_pool(&pool, ANSWER_TIMEOUT);
        assert_eq!((servers(1), servers(2)), ([2].into(), [2].into()));
    }
}

#[tokio::test]
async fn a_replica_that_refuses_a_connection_gets_no_more_until_it_is_restored() {
    let testbed = IngressTestbed::new(2).await;
    let (listening, refusing) = (backend(1, CONTAINER_PORT), backend(2, 81));
    let pool = Pool { active: [listening, refusing].into(), ..Pool::default() };
    testbed.publish_pool(&pool, ANSWER_TIMEOUT);
    let answers: Vec<Option<Answer>> = (0..60)
        .map(|_| testbed.request(&testbed.client, published_addresses(1)[0], Protocol::Tcp))
        .collect();
    assert_eq!(answers.iter().filter(|answer| answer.is_none()).count(), 1, "{answers:?}");
    let ejected = testbed.ejected(1);
    let addresses: Vec<_> = ejected.iter().map(|backend| backend.address).collect();
    assert_eq!(addresses, [(container_address(2), 81).into()]);
    assert_eq!(testbed.ejected(2), [], "no client used the other host");
    start_server(2, testbed.container(2), 81);
    testbed.restore(1, ejected[0]);
    let answers =
        testbed.request_repeatedly(&testbed.client, published_addresses(1)[0], Protocol::Tcp, 40);
    let servers: BTreeSet<u8> = answers.into_iter().map(|answer| answer.unwrap().server).collect();
    assert_eq!(servers, [1, 2].into());
}

#[tokio::test]
async fn a_replica_that_does_not_answer_is_ejected_and_waiting_clients_reach_another() {
    let testbed = IngressTestbed::new(2).await;
    let pool = Pool {
        active: [backend(1, CONTAINER_PORT), backend(2, CONTAINER_PORT)].into(),
        ..Pool::default()
    };
    testbed.publish_pool(&pool, Duration::from_millis(100));
    testbed.container(2).run(&["ip", "link", "set", "eth0", "down"]);
    let answers: Vec<Option<Answer>> = (0..30)
        .map(|_| testbed.request(&testbed.client, published_addresses(1)[0], Protocol::Tcp))
        .collect();
    assert!(
        answers.iter().all(|answer| answer.as_ref().is_some_and(|answer| answer.server == 1)),
        "{answers:?}"
    );
    let addresses: Vec<_> = testbed.ejected(1).iter().map(|backend| backend.address).collect();
    assert_eq!(addresses, [(container_address(2), CONTAINER_PORT).into()]);
}

#[tokio::test]
async fn the_last_replica_is_never_ejected() {
    let testbed = IngressTestbed::new(1).await;
    let pool = Pool { active: [backend(1, 81)].into(), ..Pool::default() };
    testbed.publish_pool(&pool, ANSWER_TIMEOUT);
    assert_eq!(testbed.request(&testbed.client, published_addresses(1)[0], Protocol::Tcp), None);
    assert_eq!(testbed.ejected(1), []);
    start_server(1, testbed.container(1), 81);
    assert!(testbed.request(&testbed.client, published_addresses(1)[0], Protocol::Tcp).is_some());
}

#[tokio::test]
async fn connections_outlive_a_restart_of_the_dataplane_and_the_draining_of_their_replica() {
    for dataplane in Dataplane::ALL {
        let testbed = IngressTestbed::with_dataplane(dataplane, 2).await;
        let (one, two) = (backend(1, CONTAINER_PORT), backend(2, CONTAINER_PORT));
        let mut pool = Pool { active: [two].into(), ..Pool::default() };
        testbed.publish_pool(&pool, ANSWER_TIMEOUT);
        for to in published_addresses(1) {
            let mut stream = run_in(&testbed.client, || TcpStream::connect(to).unwrap());
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            stream.write_all(b"one ").unwrap();
            testbed.restart_dataplane(1, &pool);
            testbed.restart_dataplane(2, &pool);
            stream.write_all(b"two ").unwrap();
            (pool.active, pool.draining) = ([one].into(), [two].into());
            testbed.publish_pool(&pool, ANSWER_TIMEOUT);
            assert_eq!(
                testbed.request(&testbed.client, to, Protocol::Tcp).unwrap().server,
                1,
                "a new connection"
            );
            stream.write_all(b"three").unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).unwrap();
            let peer = expected_peer(dataplane, 1, 2, client_address(to.is_ipv6()));
            assert_eq!(answer, format!("2 {peer}\none two three"), "{dataplane:?}");
            (pool.active, pool.draining) = ([two].into(), BTreeSet::new());
            testbed.publish_pool(&pool, ANSWER_TIMEOUT);
        }
    }
}
