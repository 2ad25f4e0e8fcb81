//! Replicas that listen on IPv4 only, as many programs do, and ports that are published for one address family.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use fizz_cluster::topology::{Backend, Pool, PublishedPort};
use fizz_model::spec::Protocol;

use super::testbed::{
    ANSWER_TIMEOUT, Answer, CONTAINER_PORT, Dataplane, IngressTestbed, PUBLISHED_PORT, backend,
    client_address, container_address, exchange_tcp, exchange_udp, gateway_address, in_family,
    published_addresses, run_in, start_server, start_server_at,
};

/// The port on which the replicas of these tests listen.
const LISTEN_PORT: u16 = 81;

const PROTOCOLS: [Protocol; 2] = [Protocol::Tcp, Protocol::Udp];

/// Has a container listen on IPv4 only.
fn start_ipv4_server(testbed: &IngressTestbed, id: u8) {
    start_server_at(id, testbed.container(id), (Ipv4Addr::UNSPECIFIED, LISTEN_PORT).into());
}

fn pool(ids: &[u8], ipv6: bool) -> Pool {
    let active = ids.iter().map(|id| Backend { ipv6, ..backend(*id, LISTEN_PORT) }).collect();
    Pool { active, ..Pool::default() }
}

#[tokio::test]
async fn an_ipv6_client_reaches_replicas_that_listen_on_ipv4_only() {
    let testbed = IngressTestbed::new(2).await;
    start_ipv4_server(&testbed, 1);
    start_ipv4_server(&testbed, 2);
    testbed.publish_pool(&pool(&[1, 2], false), ANSWER_TIMEOUT);
    for (address, protocol) in published_addresses(1)
        .into_iter()
        .flat_map(|address| PROTOCOLS.map(|protocol| (address, protocol)))
    {
        // The host replaces the client's address by its own, as the replica can't answer to an IPv6 address.
        let peer =
            if address.is_ipv6() { gateway_address(1).into() } else { client_address(false) };
        let expected = [1, 2].map(|server| Some(Answer { server, peer })).into();
        let answers = testbed.request_repeatedly(&testbed.client, address, protocol, 40);
        assert_eq!(answers, expected, "{protocol:?} at {address}");
    }
    assert_eq!(testbed.ejected(1), []);
}

#[tokio::test]
async fn large_payloads_arrive_complete_in_the_other_address_family() {
    let testbed = IngressTestbed::new(2).await;
    start_ipv4_server(&testbed, 1);
    start_ipv4_server(&testbed, 2);
    let request: Vec<u8> = (0..4 << 20).map(|index: u32| (index % 251) as u8).collect();
    for server in [1, 2] {
        testbed.publish_pool(&pool(&[server], false), ANSWER_TIMEOUT);
        let address = published_addresses(1)[1];
        let echoed = |answer: Vec<u8>| {
            let line = answer.iter().position(|byte| *byte == b'\n').unwrap();
            answer[line + 1..].to_vec()
        };
        let answer = echoed(run_in(&testbed.client, || exchange_tcp(address, &request)).unwrap());
        assert!(answer == request, "{} of {} bytes from {server}", answer.len(), request.len());
        for bytes in [1, 1000, 1300] {
            let answer = run_in(&testbed.client, || exchange_udp(address, &request[..bytes]));
            let answer =
                answer.unwrap_or_else(|| panic!("nothing for {bytes} bytes from {server}"));
            assert!(echoed(answer) == request[..bytes], "{bytes} bytes from {server}");
        }
    }
}

#[tokio::test]
async fn the_firewall_sends_ipv6_clients_only_to_replicas_that_listen_on_ipv6() {
    let testbed = IngressTestbed::with_dataplane(Dataplane::Nftables, 2).await;
    start_server(1, testbed.container(1), LISTEN_PORT);
    start_ipv4_server(&testbed, 2);
    let mut mixed = pool(&[1], true);
    mixed.active.extend(pool(&[2], false).active);
    testbed.publish_pool(&mixed, ANSWER_TIMEOUT);
    let servers = |address: SocketAddr| -> BTreeSet<Option<u8>> {
        let answers = testbed.request_repeatedly(&testbed.client, address, Protocol::Tcp, 10);
        answers.into_iter().map(|answer| answer.map(|answer| answer.server)).collect()
    };
    assert_eq!(published_addresses(1).map(servers), [[Some(1), Some(2)].into(), [Some(1)].into()]);
    testbed.publish_pool(&pool(&[2], false), ANSWER_TIMEOUT);
    assert_eq!(published_addresses(1).map(servers), [[Some(2)].into(), [None].into()]);
}

/// The replica was expected to answer over IPv6, and does not.
#[tokio::test]
async fn a_replica_that_refuses_in_one_address_family_stays_in_the_other() {
    let testbed = IngressTestbed::new(2).await;
    start_server(1, testbed.container(1), LISTEN_PORT);
    start_ipv4_server(&testbed, 2);
    testbed.publish_pool(&pool(&[1, 2], true), ANSWER_TIMEOUT);
    let servers = |family: usize| {
        let request = |_| {
            testbed
                .request(&testbed.client, published_addresses(1)[family], Protocol::Tcp)
                .map(|answer| answer.server)
        };
        (0..60).map(request).collect::<Vec<Option<u8>>>()
    };
    assert_eq!(
        servers(1).iter().filter(|server| server.is_none()).count(),
        1,
        "it is refused once"
    );
    let ejected: Vec<SocketAddr> =
        testbed.ejected(1).iter().map(|backend| backend.address).collect();
    assert_eq!(ejected, [(in_family(container_address(2), true), LISTEN_PORT).into()]);
    let answered: BTreeSet<Option<u8>> = servers(0).into_iter().collect();
    assert_eq!(answered, [Some(1), Some(2)].into());
}

#[tokio::test]
async fn a_port_published_at_all_addresses_of_one_family_is_closed_in_the_other() {
    for dataplane in Dataplane::ALL {
        let testbed = IngressTestbed::with_dataplane(dataplane, 2).await;
        let publish = |backends: &[(&str, u8)]| {
            let port = |protocol, address: &str| {
                let host_ip = Some(address.parse::<IpAddr>().unwrap());
                PublishedPort { protocol, port: PUBLISHED_PORT, host_ip }
            };
            let pools: BTreeMap<PublishedPort, Pool> = backends
                .iter()
                .flat_map(|(address, id)| PROTOCOLS.map(|protocol| (port(protocol, address), *id)))
                .map(|(port, id)| {
                    (port, Pool { active: [backend(id, CONTAINER_PORT)].into(), ..Pool::default() })
                })
                .collect();
            testbed.publish_all(&pools, ANSWER_TIMEOUT);
        };
        let servers = |protocol| {
            published_addresses(1).map(|address| {
                testbed.request(&testbed.client, address, protocol).map(|answer| answer.server)
            })
        };
        for (published, expected) in [
            (&[("::", 2)][..], [None, Some(2)]),
            (&[("0.0.0.0", 1)], [Some(1), None]),
            (&[("0.0.0.0", 1), ("::", 2)], [Some(1), Some(2)]),
        ] {
            publish(published);
            for protocol in PROTOCOLS {
                assert_eq!(
                    servers(protocol),
                    expected,
                    "{dataplane:?}: {protocol:?} of {published:?}"
                );
            }
        }
    }
}
