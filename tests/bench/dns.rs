//! The DNS server: the cost to build a zone of 10,000 replicas and to answer from it, compared with dnsmasq with the
//! same records.
//!
//! `cargo bench --bench dns [-- TABLE]` prints the tables whose names contain the word. `answers` needs dnsmasq
//! (Debian: `apt-get install dnsmasq-base`). The same client queries both servers over loopback, in alternating periods
//! of a second. The ratios count, as machines are shared; that of the processor time per answer is steadier than that
//! of the rates. The zone has 1,000 services of ten replicas, and each query asks for the ten IPv4 addresses of a
//! service.
#![expect(clippy::print_stdout, reason = "a bench prints its figures")]
#![allow(clippy::unwrap_used, reason = "a bench may panic")]
#![allow(clippy::cast_precision_loss, reason = "figures for people")]
#![allow(clippy::cast_possible_truncation, reason = "small numbers")]
#![allow(clippy::cast_sign_loss, reason = "no figure is below zero")]

use std::{
    collections::BTreeSet,
    fmt::Write,
    hint::black_box,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    process::{Child, Command, Stdio},
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use fizz_cluster::topology::zone::{
    AddressOrder, Addresses, DnsName, NetworkName, Question, RecordKind, Replica, Service,
    ServicePort, Zone, ZoneInputs,
};
use fizz_model::{NodeId, Random, ServiceKey, Slot};
use fizz_network::dns::{Config, Server, Sockets};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

#[path = "goals.rs"]
#[allow(dead_code, reason = "shared with benches that have other tables")]
mod goals;

use goals::{cpu_micros, percentiles, verdict};

const SERVICES: u32 = 1000;
const REPLICAS: u32 = 10;

/// The number of concurrent queries.
const CONCURRENT_QUERIES: usize = 16;

/// The number of periods in which each server is measured, and their length.
const PERIODS: usize = 8;
const PERIOD: Duration = Duration::from_secs(1);

fn main() {
    goals::print_tables(&[("zone", zone), ("answers", answers)]);
}

fn name(service: u32) -> String {
    format!("s{}.p{}.fizz.internal", service, service / 10)
}

fn address(service: u32, slot: u32) -> Ipv4Addr {
    Ipv4Addr::from(0x0a64_0000 + service * REPLICAS + slot)
}

fn zone_inputs() -> ZoneInputs {
    let key = |service: u32| ServiceKey {
        project: format!("p{}", service / 10).parse().unwrap(),
        service: format!("s{service}").parse().unwrap(),
    };
    let network = |service: u32| NetworkName(format!("p{}_default", service / 10).into());
    let services = (0..SERVICES).map(|service| Service {
        key: key(service),
        networks: [(network(service), BTreeSet::from([format!("alias-{service}")]))].into(),
        links: vec![],
        external_links: vec![],
        resolvers: vec![],
        search_domains: vec![],
        ports: vec![ServicePort { name: Some("http".into()), number: 80, protocol: "tcp" }],
        primary_scope: None,
    });
    let replicas = (0..SERVICES).flat_map(|service| {
        (1..=REPLICAS).map(move |slot| {
            let v4 = address(service, slot);
            let v6 = (0xfd00_u128 << 112 | u128::from(u32::from(v4))).into();
            Replica {
                key: key(service),
                slot: Some(Slot(slot)),
                name: format!("p{}-s{service}-{slot}", service / 10).parse().unwrap(),
                node: NodeId(u128::from(slot)),
                networks: [(
                    network(service),
                    Addresses { v4: Some(v4), v6: Some(v6), publish_aaaa: true },
                )]
                .into(),
                healthy: true,
                starting: false,
                reachable: true,
                member: <_>::default(),
            }
        })
    });
    ZoneInputs {
        imports: vec![],
        me: NodeId(1),
        local_query_sources: [].into(),
        ranges: vec!["10.100.0.0/16".parse().unwrap()],
        order: AddressOrder::Rotated,
        internal_networks: [].into(),
        hosts: vec![],
        services: services.collect(),
        replicas: replicas.collect(),
    }
}

/// The cost to build a zone, and of an answer without the encoding of messages.
fn zone(_: u64) {
    let zone_inputs = zone_inputs();
    let mut build_times: Vec<f64> = (0..20)
        .map(|_| {
            let cpu_before = cpu_micros();
            black_box(Zone::new(black_box(&zone_inputs)));
            (cpu_micros() - cpu_before) / 1000.0
        })
        .collect();
    let [median, _, max] = percentiles(&mut build_times);
    println!("zone: {} replicas of {SERVICES} services", SERVICES * REPLICAS);
    println!("  built in     {median:>8.1} ms of processor time, {max:.1} ms at most");
    let zone = Zone::new(&zone_inputs);
    let client = address(0, 1).into();
    for (description, name) in [
        ("short name", "s1"),
        ("full name", "s1.p0.fizz.internal"),
        ("not allowed", "s500.p50"),
        ("external", "www.example.com"),
    ] {
        let question = Question { name: DnsName::from_text(name), kind: RecordKind::A };
        let count = 200_000;
        let cpu_before = cpu_micros();
        for rotation in 0..count {
            black_box(zone.answer(client, black_box(&question), rotation));
        }
        println!("  {description:<12} {:>8.2} us", (cpu_micros() - cpu_before) / count as f64);
    }
}

/// Queries over loopback, to both servers alternately.
fn answers(_: u64) {
    let (fizz_address, fizz_thread, stop) = start_server();
    let Some(dnsmasq) = Dnsmasq::start() else {
        println!("answers: no dnsmasq is installed; `apt-get install dnsmasq-base`");
        return;
    };
    let servers = [(fizz_address, fizz_thread), (dnsmasq.address, dnsmasq.child.id())];
    for (server, _) in servers {
        assert_eq!(query(server, 7), REPLICAS as u16, "{server} has different records");
    }
    let (mut rates, mut latencies) = ([vec![], vec![]], [vec![], vec![]]);
    let mut cpu_costs = [vec![], vec![]];
    for _ in 0..PERIODS {
        for (index, (server, task)) in servers.into_iter().enumerate() {
            let cpu_before = task_cpu_micros(task);
            let rate = measure_rate(server, CONCURRENT_QUERIES, &mut vec![]);
            cpu_costs[index]
                .push((task_cpu_micros(task) - cpu_before) / (rate * PERIOD.as_secs_f64()));
            rates[index].push(rate);
            measure_rate(server, 1, &mut latencies[index]);
        }
    }
    stop.cancel();
    println!(
        "answers: {REPLICAS} addresses each; {PERIODS} periods of {PERIOD:?}, {CONCURRENT_QUERIES} concurrent queries"
    );
    let headings = ["answers/s", "us for one", "p50 us", "p99 us"];
    println!(
        "  {:<10} {:>12} {:>12} {:>12} {:>12}",
        "", headings[0], headings[1], headings[2], headings[3]
    );
    let mut figures = vec![];
    for (index, name) in ["fizz", "dnsmasq"].into_iter().enumerate() {
        let [rate, ..] = percentiles(&mut rates[index]);
        let [cost, ..] = percentiles(&mut cpu_costs[index]);
        let [median, p99, _] = percentiles(&mut latencies[index]);
        println!("  {name:<10} {rate:>12.0} {cost:>12.2} {median:>12.1} {p99:>12.1}");
        figures.push([rate, cost]);
    }
    let ratio = figures[0][0] / figures[1][0];
    println!("  processor time {:>8.2} of dnsmasq's", figures[0][1] / figures[1][1]);
    println!("  ratio      {ratio:>12.2} of dnsmasq's (goal: 1.00): {}", verdict(1.0 / ratio, 1.0));
}

/// The processor time of a thread, or of a process with one thread, in microseconds (schedstat in proc(5)).
fn task_cpu_micros(task: u32) -> f64 {
    let text = std::fs::read_to_string(format!("/proc/{task}/schedstat")).unwrap();
    text.split(' ').next().unwrap().parse::<f64>().unwrap() / 1000.0
}

/// Starts Fizz's server on a separate thread. Returns its address, the thread's id, and a token that stops it.
fn start_server() -> (SocketAddr, u32, CancellationToken) {
    let (stop, (ready_sender, ready_receiver)) = (CancellationToken::new(), mpsc::channel());
    let stop_server = stop.clone();
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let sockets = Sockets::bind(&[SocketAddr::from(([127, 0, 0, 1], 0))]).await.unwrap();
            let thread = nix::unistd::gettid().as_raw().cast_unsigned();
            ready_sender.send((sockets.local_addresses()[0], thread)).unwrap();
            let config = Config { sockets, clients: vec![], resolv_conf: "/dev/null".into() };
            let (server, _zones) = Server::new(config, Arc::new(Zone::new(&zone_inputs())));
            server.run(stop_server).await;
        });
    });
    let (address, thread) = ready_receiver.recv().unwrap();
    (address, thread, stop)
}

struct Dnsmasq {
    child: Child,
    address: SocketAddr,
    hosts_file: std::path::PathBuf,
}

impl Dnsmasq {
    fn start() -> Option<Self> {
        let mut lines = String::new();
        for service in 0..SERVICES {
            for slot in 1..=REPLICAS {
                writeln!(lines, "{} {}", address(service, slot), name(service)).unwrap();
            }
        }
        let hosts_file =
            std::env::temp_dir().join(format!("fizz-bench-dns-{}", std::process::id()));
        std::fs::write(&hosts_file, lines).unwrap();
        // Any free port.
        let address = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let child = Command::new("dnsmasq")
            .args(["--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts"])
            .args(["--bind-interfaces", "--user=root", "--pid-file=", "--listen-address=127.0.0.1"])
            .arg(format!("--port={}", address.port()))
            .arg(format!("--addn-hosts={}", hosts_file.display()))
            .stdin(Stdio::null())
            .spawn();
        let Ok(child) = child else {
            std::fs::remove_file(&hosts_file).unwrap();
            return None;
        };
        thread::sleep(Duration::from_secs(1));
        Some(Self { child, address, hosts_file })
    }
}

impl Drop for Dnsmasq {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        std::fs::remove_file(&self.hosts_file).unwrap();
    }
}

fn client(server: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(server).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(2))).unwrap();
    socket
}

/// Sends one query. Returns the number of records in the answer.
fn query(server: SocketAddr, service: u32) -> u16 {
    let socket = client(server);
    socket.send(&encode_query(service, 1)).unwrap();
    let mut answer = [0; 1500];
    socket.recv(&mut answer).unwrap();
    u16::from_be_bytes([answer[6], answer[7]])
}

/// Sends queries for a period, with a number of concurrent ones. Returns the answers per second. If there is only one
/// query at a time, its latencies in microseconds are added to `latencies`.
fn measure_rate(server: SocketAddr, concurrency: usize, latencies: &mut Vec<f64>) -> f64 {
    let (socket, mut random, mut answer) = (client(server), Random::new(1), [0; 1500]);
    let mut send = |id: u16| {
        let service = random.below(SERVICES as usize) as u32;
        socket.send(&encode_query(service, id)).unwrap();
    };
    (0..concurrency).for_each(|id| send(id as u16));
    let start = Instant::now();
    let (mut answers, mut last_answer) = (0_u32, start);
    while start.elapsed() < PERIOD {
        socket.recv(&mut answer).unwrap();
        answers += 1;
        if concurrency == 1 {
            latencies.push(last_answer.elapsed().as_secs_f64() * 1e6);
        }
        last_answer = Instant::now();
        send(answers as u16);
    }
    f64::from(answers) / start.elapsed().as_secs_f64()
}

/// A query for IPv4 addresses, with EDNS (RFC 1035, 4.1; RFC 6891, 6.1).
fn encode_query(service: u32, id: u16) -> Vec<u8> {
    let [a, b] = id.to_be_bytes();
    let mut bytes = vec![a, b, 1, 0, 0, 1, 0, 0, 0, 0, 0, 1];
    for label in name(service).split('.') {
        bytes.push(label.len() as u8);
        bytes.extend(label.as_bytes());
    }
    bytes.extend([0, 0, 1, 0, 1]);
    bytes.extend([0, 0, 41, 0x04, 0xd0, 0, 0, 0, 0, 0, 0]);
    bytes
}
