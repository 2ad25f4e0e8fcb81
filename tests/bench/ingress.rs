//! Published ports: the cost of a connection to a container through a published port, compared with other data paths.
//!
//! `sudo env PATH="$PATH" cargo bench --bench ingress [-- --rounds N --seconds S] [TABLE]` prints the tables whose
//! names contain the word. `--rounds 2 --seconds 0.2` is a short run. Each data path has its own client, host and
//! container, which are network namespaces (`tests/e2e/ingress/testbed.rs`). The library installs its eBPF programs
//! there, as in the daemon. In each round all data paths are measured for a short time, and each round starts with
//! another one. A ratio is the median of the ratios within the rounds. The processor time is that of everything that
//! handles a response: client, server, kernel and proxies. It is steadier than the rates on a shared machine. The load
//! average shows how busy the machine is.
//!
//! `iptables`, `docker-proxy` and `haproxy` are skipped if they are not installed.
#![expect(clippy::print_stdout, reason = "a bench prints its figures")]
#![allow(clippy::unwrap_used, reason = "a bench may panic")]
#![allow(clippy::cast_precision_loss, reason = "figures for people")]
#![allow(clippy::cast_possible_truncation, reason = "small numbers")]
#![allow(clippy::cast_sign_loss, reason = "no figure is below zero")]

#[path = "ingress/isolation.rs"]
mod isolation;
#[path = "goals.rs"]
#[allow(dead_code, reason = "shared with benches that have other tables")]
mod goals;
#[path = "ingress/load.rs"]
mod load;
#[path = "../e2e/mesh/mod.rs"]
#[allow(dead_code, unused_imports, reason = "shared with tests")]
mod mesh;
#[path = "../e2e/network.rs"]
#[allow(dead_code, unused_imports, reason = "shared with tests")]
mod network;
#[path = "../e2e/ingress/testbed.rs"]
#[allow(dead_code, reason = "shared with tests")]
mod testbed;
#[path = "../e2e/wait.rs"]
#[allow(dead_code, reason = "shared with tests")]
mod wait;
#[path = "ingress/data_paths.rs"]
mod data_paths;

use std::{
    net::{Ipv4Addr, SocketAddrV4},
    process::ExitCode,
    time::Duration,
};

use data_paths::{
    DataPath, FIRST_CONTAINER_PORT, FIRST_PUBLISHED_PORT, Forwarder, pool, pools, published_port,
};
use fizz_cluster::topology::Pool;
use goals::{percentiles, verdict};
use load::{BULK, KEEP_ALIVE, Measurement, NEW_CONNECTIONS, Workload, measure, serve};
use network::Netns;
use testbed::{ANSWER_TIMEOUT, Dataplane, IngressTestbed, backend, container_address};
use tokio::runtime::{Handle, Runtime};

/// The largest number of services.
const SERVICES_MAX: u16 = 10_000;

/// The number of measured changes of a single service.
const CHANGES: u16 = 50;

fn main() -> ExitCode {
    isolation::run_isolated(|| {
        let runtime = Runtime::new().unwrap();
        let _entered = runtime.enter();
        goals::print_tables(&[("paths", paths), ("services", services), ("mesh", mesh)]);
    })
}

/// One service through all data paths.
fn paths(_: u64) {
    let paths: Vec<DataPath> =
        Forwarder::ALL.iter().filter_map(|forwarder| DataPath::new(*forwarder, 1)).collect();
    let clients: Vec<Client> =
        paths.iter().map(|path| Client::of(path, path.forwarder.name())).collect();
    for workload in [KEEP_ALIVE, NEW_CONNECTIONS, BULK] {
        let ratios = compare(&clients, workload);
        let fizz = paths.iter().position(|path| path.forwarder == Forwarder::Fizz).unwrap();
        let Ratio { rate, cost } = ratios[fizz];
        println!("  fizz: rate {rate:.2} of direct (goal: 0.97): {}", verdict_of_min(rate, 0.97));
        println!("  fizz: processor time {cost:.2} (goal: 1.05): {}", verdict(cost, 1.05));
    }
}

/// New connections with many services. The requests are spread evenly over all services.
fn services(_: u64) {
    let forwarders = [Forwarder::Fizz, Forwarder::FizzFirewall, Forwarder::Iptables];
    let cases = [1, 1000, SERVICES_MAX]
        .into_iter()
        .flat_map(|count| forwarders.map(|forwarder| (forwarder, count)));
    let cases = cases.filter(|case| *case != (Forwarder::FizzFirewall, SERVICES_MAX));
    let paths: Vec<DataPath> =
        cases.filter_map(|(forwarder, count)| DataPath::new(forwarder, count)).collect();
    let clients: Vec<Client> = paths
        .iter()
        .map(|path| Client::of(path, &format!("{}, {}", path.forwarder.name(), path.services)))
        .collect();
    let ratios = compare(&clients, NEW_CONNECTIONS);
    let find = |forwarder, count| {
        let index =
            paths.iter().position(|path| path.forwarder == forwarder && path.services == count)?;
        Some((&paths[index], ratios[index].rate))
    };
    let (largest, rate) = find(Forwarder::Fizz, SERVICES_MAX).unwrap();
    println!("  fizz: {rate:.2} of its rate with one (goal: 0.97): {}", verdict_of_min(rate, 0.97));
    if let Some((_, iptables_rate)) = find(Forwarder::Iptables, SERVICES_MAX) {
        let ratio = rate / iptables_rate;
        println!(
            "  fizz: {ratio:.1} times that of iptables (goal: 8): {}",
            verdict_of_min(ratio, 8.0)
        );
    }
    for path in paths.iter().filter(|path| path.publish_time != Duration::ZERO) {
        let (name, millis) = (path.forwarder.name(), path.publish_time.as_secs_f64() * 1000.0);
        println!("  {name}: {} services published in {millis:.1} ms", path.services);
    }
    let seconds = largest.publish_time.as_secs_f64();
    println!("  fizz: all published in {seconds:.2} s (goal: 0.5): {}", verdict(seconds, 0.5));
    let mut pools = pools(SERVICES_MAX);
    let mut change_times: Vec<f64> = (1..=CHANGES)
        .map(|generation| {
            pools.insert(published_port(generation * 100), pool(generation * 100, generation));
            largest.testbed.publish_all(&pools, ANSWER_TIMEOUT).as_secs_f64() * 1000.0
        })
        .collect();
    let [median, _, max] = percentiles(&mut change_times);
    println!(
        "  fizz: one of them changed in {median:.2} ms, {max:.2} at most (goal: 1): {}",
        verdict(median, 1.0)
    );
}

/// Connections between containers on different hosts, to the container's address and to a published port.
fn mesh(_: u64) {
    let testbed = Handle::current().block_on(IngressTestbed::unpublished(Dataplane::Ebpf, 2));
    // With a common port, the connections of one path would conflict with those of the other.
    let [mesh_port, ingress_port] = [FIRST_CONTAINER_PORT, FIRST_CONTAINER_PORT + 1];
    serve(testbed.container(2), [mesh_port, ingress_port]);
    let pool = Pool { active: [backend(2, ingress_port)].into(), ..Pool::default() };
    testbed.publish_all(&[(published_port(0), pool)].into(), ANSWER_TIMEOUT);
    let network = testbed.container(1);
    let client =
        |name: &str, address| Client { name: name.to_owned(), network, addresses: vec![address] };
    let clients = [
        client("mesh alone", SocketAddrV4::new(container_address(2), mesh_port)),
        client("fizz", SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, 1), FIRST_PUBLISHED_PORT)),
    ];
    for workload in [KEEP_ALIVE, NEW_CONNECTIONS, BULK] {
        let rate = compare(&clients, workload)[1].rate;
        println!(
            "  fizz: {rate:.2} of the mesh alone (goal: 0.95): {}",
            verdict_of_min(rate, 0.95)
        );
    }
}

/// A client, and the addresses to which it connects.
struct Client<'a> {
    name: String,
    network: &'a Netns,
    addresses: Vec<SocketAddrV4>,
}

impl<'a> Client<'a> {
    fn of(path: &'a DataPath, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            network: &path.testbed.client,
            addresses: path.addresses.clone(),
        }
    }
}

/// A client's figures relative to those of the first client.
#[derive(Clone, Copy, Debug)]
struct Ratio {
    rate: f64,
    cost: f64,
}

/// Measures all clients alternately, and prints their figures relative to the first client.
fn compare(clients: &[Client], workload: Workload) -> Vec<Ratio> {
    let rounds = goals::flag_value("--rounds").unwrap_or(10.0) as usize;
    let period = Duration::from_secs_f64(goals::flag_value("--seconds").unwrap_or(0.5));
    let mut measurements = vec![vec![]; clients.len()];
    for round in 0..rounds {
        for position in 0..clients.len() {
            let index = (round + position) % clients.len();
            measurements[index].push(measure(
                clients[index].network,
                &clients[index].addresses,
                workload,
                period,
            ));
        }
    }
    let load = std::fs::read_to_string("/proc/loadavg").unwrap();
    let load = load.split(' ').next().unwrap_or_default();
    println!("{}: {rounds} rounds of {period:?} each; the machine's load is {load}", workload.name);
    let headings =
        [format!("{}s/s", workload.unit), "ratio".into(), "us for one".into(), "ratio".into()];
    println!(
        "  {:<22} {:>14} {:>8} {:>12} {:>8}",
        "", headings[0], headings[1], headings[2], headings[3]
    );
    let baseline = &measurements[0];
    let print_row = |(client, measurements): (&Client, &Vec<Measurement>)| {
        let median = |figure: fn(&Measurement) -> f64| {
            percentiles(&mut measurements.iter().map(figure).collect::<Vec<_>>())[0]
        };
        let (rate, cost) =
            (median(|measurement| measurement.rate), median(|measurement| measurement.cost));
        let ratio = Ratio {
            rate: median_ratio(measurements, baseline, |measurement| measurement.rate),
            cost: median_ratio(measurements, baseline, |measurement| measurement.cost),
        };
        println!(
            "  {:<22} {rate:>14.0} {:>8.2} {cost:>12.2} {:>8.2}",
            client.name, ratio.rate, ratio.cost
        );
        ratio
    };
    clients.iter().zip(&measurements).map(print_row).collect()
}

/// The median of a figure's ratios within the rounds.
fn median_ratio(
    measurements: &[Measurement],
    baseline: &[Measurement],
    figure: fn(&Measurement) -> f64,
) -> f64 {
    let mut ratios: Vec<f64> =
        measurements.iter().zip(baseline).map(|(a, b)| figure(a) / figure(b)).collect();
    percentiles(&mut ratios)[0]
}

/// Whether a figure meets its goal, which is a minimum.
fn verdict_of_min(figure: f64, min: f64) -> String {
    verdict(min / figure, 1.0)
}
