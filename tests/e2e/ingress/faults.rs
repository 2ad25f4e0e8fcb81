//! What clients notice when replicas fail under load, and how soon other replicas take over.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{
    io::{Read, Write},
    net::{Shutdown, SocketAddr, TcpStream},
    os::fd::{AsRawFd, OwnedFd},
    process::Child,
    thread::sleep,
    time::Duration,
};

use fizz_cluster::topology::Pool;
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrIn, bind, listen, setsockopt, socket,
    sockopt,
};
use tokio::time::Instant;

use super::{
    load::{self, RequestResult, Summary},
    testbed::{
        ANSWER_TIMEOUT, CONTAINER_PORT, IngressTestbed, backend, open_netns, published_addresses,
        run_in,
    },
};
use crate::{
    network::{Netns, command},
    wait::{TIMEOUT, poll_until},
};

/// The port of the replicas that fail in these tests.
const LISTEN_PORT: u16 = 81;

/// Time after which a client gives up on a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Results of requests from the client to the first host while `work` runs.
fn request_while(testbed: &IngressTestbed, work: impl FnOnce()) -> Vec<RequestResult> {
    load::request_while(
        &open_netns(&testbed.client),
        published_addresses(1)[0],
        REQUEST_TIMEOUT,
        work,
    )
}

fn wait_until(condition: impl Fn() -> bool) {
    assert!(poll_until(condition), "timed out");
}

/// The replicas of both hosts at that port.
fn pool() -> Pool {
    Pool { active: [1, 2].map(|id| backend(id, LISTEN_PORT)).into(), ..Pool::default() }
}

/// A web server in a container.
struct Server(Child);

impl Server {
    fn new(net: &Netns) -> Self {
        let port = LISTEN_PORT.to_string();
        let args = ["ip", "netns", "exec", &net.0, "busybox", "httpd", "-f", "-p", &port];
        let child = command(&args).current_dir("/run").spawn().unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], LISTEN_PORT));
        run_in(net, || wait_until(|| TcpStream::connect(address).is_ok()));
        Self(child)
    }
}

impl Drop for Server {
    /// Kills the server, so it can't close its connections.
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[tokio::test]
async fn a_crash_of_a_replica_refuses_few_requests_and_it_is_used_again_once_it_listens() {
    const CRASHES: usize = 10;
    let testbed = IngressTestbed::new(2).await;
    let (mut first, _second) =
        (Server::new(testbed.container(1)), Server::new(testbed.container(2)));
    testbed.publish_pool(&pool(), ANSWER_TIMEOUT);
    let results = request_while(&testbed, || {
        for _ in 0..CRASHES {
            sleep(Duration::from_millis(100));
            drop(first);
            // A child that the server has just forked keeps the socket open for a moment.
            wait_until(|| !testbed.ejected(1).is_empty());
            sleep(Duration::from_millis(100));
            first = Server::new(testbed.container(1));
            assert_eq!(testbed.ejected(1), []);
        }
    });
    let summary = Summary::of(&results);
    println!("{CRASHES} crashes: {summary:?}");
    assert!(summary.refused <= CRASHES, "{summary:?}");
}

/// A listening socket that shares its port with others (`SO_REUSEPORT`).
fn listener() -> OwnedFd {
    let socket =
        socket(AddressFamily::Inet, SockType::Stream, SockFlag::SOCK_CLOEXEC, None).unwrap();
    setsockopt(&socket, sockopt::ReusePort, &true).unwrap();
    bind(socket.as_raw_fd(), &SockaddrIn::new(0, 0, 0, 0, LISTEN_PORT)).unwrap();
    listen(&socket, Backlog::new(8).unwrap()).unwrap();
    socket
}

#[tokio::test]
async fn a_replica_with_several_listening_sockets_is_ejected_when_the_last_closes() {
    let testbed = IngressTestbed::new(2).await;
    let container = testbed.container(1);
    testbed.publish_pool(&pool(), ANSWER_TIMEOUT);
    let (first, second) = run_in(container, || (listener(), listener()));
    drop(first);
    assert_eq!(testbed.ejected(1), []);
    drop(second);
    // A child that another test has just forked keeps the sockets open for a moment.
    wait_until(|| 2 <= testbed.ejected(1).len());
    let ports: Vec<_> = testbed.ejected(1).iter().map(|backend| backend.address.port()).collect();
    assert_eq!(ports, [LISTEN_PORT; 2], "once for each address family");
    let _third = run_in(container, listener);
    assert_eq!(testbed.ejected(1), []);
}

#[tokio::test]
async fn a_replica_whose_link_is_down_is_ejected_after_its_answer_timeout() {
    let testbed = IngressTestbed::new(2).await;
    let pool =
        Pool { active: [1, 2].map(|id| backend(id, CONTAINER_PORT)).into(), ..Pool::default() };
    testbed.publish_pool(&pool, Duration::from_millis(100));
    let mut cut_at = Instant::now();
    let mut routed = [0, 0];
    let results = request_while(&testbed, || {
        sleep(Duration::from_millis(500));
        testbed.container(1).run(&["ip", "link", "set", "eth0", "down"]);
        cut_at = Instant::now();
        wait_until(|| !testbed.ejected(1).is_empty());
        for count in &mut routed {
            // Long enough for TCP to send lost SYNs again.
            sleep(Duration::from_secs(2));
            *count = testbed.routed_connections(1, 1);
        }
    });
    // TCP sends a lost SYN again after a second. By then it goes to another replica.
    let was_retried = |result: &&RequestResult| Duration::from_millis(900) < result.elapsed;
    let last = results
        .iter()
        .filter(was_retried)
        .map(|result| result.started.saturating_duration_since(cut_at))
        .max();
    let (retried, failed) = (
        results.iter().filter(was_retried).count(),
        results.iter().filter(|result| result.failure.is_some() && cut_at < result.started).count(),
    );
    println!(
        "{retried} were retried, the last of them {last:?} after the cut; {failed} failed of {}",
        results.len()
    );
    // On a busy machine, requests to the other replica may be slow, too. So the programs' counter decides.
    assert!(0 < retried && 0 < routed[0], "no request was routed to the replica");
    assert_eq!(routed[0], routed[1], "the replica still gets connections after its ejection");
    assert_eq!(failed, 0, "requests after the cut");
}

/// Opens this many connections to each of these addresses.
fn connect(testbed: &IngressTestbed, addresses: [SocketAddr; 2], count: usize) -> Vec<TcpStream> {
    run_in(&testbed.client, || {
        let targets = (0..count).flat_map(|_| addresses);
        targets.map(|address| TcpStream::connect_timeout(&address, TIMEOUT).unwrap()).collect()
    })
}

/// Number of connections on which the server still echoes the whole request.
fn count_complete_answers(streams: Vec<TcpStream>, request: &[u8]) -> usize {
    let complete = streams.into_iter().filter_map(|mut stream| {
        stream.set_read_timeout(Some(TIMEOUT)).ok()?;
        stream.shutdown(Shutdown::Write).ok()?;
        let mut answer = vec![];
        stream.read_to_end(&mut answer).ok()?;
        answer.ends_with(request).then_some(())
    });
    complete.count()
}

#[tokio::test]
async fn connections_continue_after_hosts_lose_their_connection_tables() {
    let testbed = IngressTestbed::new(2).await;
    let request = b"one two three";
    let mut streams = connect(&testbed, published_addresses(1), 50);
    let mut removed = [0, 0];
    for chunk in request.chunks(4) {
        for stream in &mut streams {
            stream.write_all(chunk).unwrap();
        }
        for (host, removed) in [1, 2].into_iter().zip(&mut removed) {
            *removed += testbed.forget_flows(host);
        }
    }
    let count = streams.len();
    let complete = count_complete_answers(streams, request);
    println!("{complete} of {count} connections continued; {removed:?} entries were removed");
    assert!(!removed.contains(&0), "{removed:?}");
    assert_eq!(complete, count);
}

/// Last byte of an address that moves from one host to another.
const MOVING_HOST: u8 = 50;

#[tokio::test]
async fn connections_continue_when_another_host_takes_over_the_address_of_a_lost_one() {
    let testbed = IngressTestbed::new(3).await;
    let pool =
        Pool { active: [2, 3].map(|id| backend(id, CONTAINER_PORT)).into(), ..Pool::default() };
    let take_address = |host: u8| {
        for address in published_addresses(MOVING_HOST) {
            let (bits, nodad) = if address.is_ipv4() { (24, None) } else { (64, Some("nodad")) };
            let cidr = format!("{}/{bits}", address.ip());
            let args = ["ip", "addr", "add", &cidr, "dev", "eth0"];
            testbed.host(host).run(&args.into_iter().chain(nodad).collect::<Vec<_>>());
        }
        testbed.publish_pool(&pool, ANSWER_TIMEOUT);
    };
    take_address(1);
    let mut streams = connect(&testbed, published_addresses(MOVING_HOST), 50);
    for stream in &mut streams {
        stream.write_all(b"one ").unwrap();
    }
    testbed.host(1).run(&["ip", "link", "set", "eth0", "down"]);
    take_address(2);
    // Programs such as keepalived announce the new neighbour; here, the client's neighbour table is flushed instead.
    testbed.client.run(&["ip", "neigh", "flush", "dev", "eth0"]);
    for stream in &mut streams {
        stream.write_all(b"two").unwrap();
    }
    let count = streams.len();
    let complete = count_complete_answers(streams, b"one two");
    println!("{complete} of {count} connections continued by another host");
    assert_eq!(complete, count);
}
