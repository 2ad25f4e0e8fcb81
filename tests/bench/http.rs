//! The HTTP proxy beside nginx, HAProxy and Caddy: CPU time, system calls, instructions and allocations for a
//! request, memory, and the answers to malformed requests.
//!
//! `cargo bench --bench http [-- TABLE]` prints the tables whose names contain the word. It needs the three proxies, wrk and
//! h2load (Debian: `apt-get install nginx-light haproxy caddy wrk nghttp2-client`), and uses only loopback. Another nginx is the
//! backend of all. Each proxy uses all cores, keeps its connections to the backend, and sets the usual forwarding headers. They
//! are measured in alternating periods.
#![expect(clippy::print_stdout, reason = "a bench prints its figures")]
#![allow(clippy::unwrap_used, reason = "a bench may panic")]

use std::fs;

use fizz_proxy::Scheme;

#[path = "http/bench.rs"]
mod bench;
#[path = "binary.rs"]
mod binary;
#[path = "../proxy/corpus.rs"]
mod corpus;
#[path = "goals.rs"]
#[allow(dead_code, reason = "shared with benches that have other tables")]
mod goals;
#[path = "http/server.rs"]
mod server;

use bench::Bench;
use goals::verdict;
use server::number_beside;

/// The periods, of two seconds each, in which each proxy gets each load.
const PERIODS: usize = 3;

/// With fewer requests, a figure would be that of the handshakes.
const REQUESTS_MIN: f64 = 500.0;

/// The host of the first route, which gets the load.
const HOST: &str = "site.test";

const WRK: &[&str] = &["wrk", "-t1", "-c32", "-d2", "-HHost: site.test"];
const WRK_CLOSE: &[&str] =
    &["wrk", "-t1", "-c32", "-d2", "-HHost: site.test", "-HConnection: close"];
const H2LOAD: &[&str] = &["h2load", "-c8", "-m8", "-D2", "-H:authority:site.test"];

/// Each load with its command, and with the scheme and the path of its URL.
const LOADS: [(&str, &[&str], Scheme, &str); 5] = [
    ("keep-alive", WRK, Scheme::Http, "/"),
    ("new connections", WRK_CLOSE, Scheme::Http, "/"),
    ("TLS, keep-alive", WRK, Scheme::Https, "/"),
    ("TLS, HTTP/2", H2LOAD, Scheme::Https, "/"),
    ("100 kB", WRK, Scheme::Http, "/large"),
];

/// The most system calls for a request of the first two loads.
const CALLS_MAX: [f64; 2] = [4.5, 11.0];

/// The loads under Valgrind. They have a number of requests instead of a time, so a busy machine gets the same counts.
const COUNTED_LOADS: [(&str, &[&str], Scheme); 3] = [
    ("keep-alive", &["--h1"], Scheme::Http),
    ("new connections", &["--h1", "-Hconnection:close"], Scheme::Http),
    ("TLS, HTTP/2", &["-m8"], Scheme::Https),
];

/// The most instructions and allocations for a request of these loads, with the `dist` profile.
const INSTRUCTIONS_MAX: [f64; 3] = [40_000.0, 58_000.0, 58_000.0];
const ALLOCATIONS_MAX: [f64; 3] = [14.5, 35.0, 20.0];

fn main() {
    goals::print_tables(&[
        ("time", time),
        ("calls", calls),
        ("instructions", instructions),
        ("allocations", allocations),
        ("memory", memory),
        ("malformed", malformed),
    ]);
}

fn time(_: u64) {
    let bench = Bench::new();
    let proxies = bench.start_proxies(1);
    println!(
        "| µs a request | Fizz | nginx | HAProxy | Caddy | <= 1.2 of nginx | <= 0.35 of Caddy |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (name, command, scheme, path) in LOADS {
        let mut totals = [(0.0, 0.0); 4];
        for _ in 0..PERIODS {
            for (proxy, (micros, requests)) in proxies.iter().zip(&mut totals) {
                let before = proxy.cpu_micros();
                *requests += proxy.run_load(command, scheme, path);
                *micros += proxy.cpu_micros() - before;
            }
        }
        if totals.iter().any(|(_, requests)| *requests < REQUESTS_MIN) {
            println!("| {name} | too few requests: {:?} |", totals.map(|total| total.1));
            continue;
        }
        let [fizz, nginx, haproxy, caddy] = totals.map(|(micros, requests)| micros / requests);
        let [of_nginx, of_caddy] = [(fizz / nginx, 1.2), (fizz / caddy, 0.35)]
            .map(|(ratio, max)| format!("{ratio:.2}, {}", verdict(ratio, max)));
        println!(
            "| {name} | {fizz:.1} | {nginx:.1} | {haproxy:.1} | {caddy:.1} | {of_nginx} | {of_caddy} |"
        );
    }
    println!("\nLoad average: {}", fs::read_to_string("/proc/loadavg").unwrap().trim());
}

/// Counts system calls, which vary far less than times. Needs strace and root.
fn calls(_: u64) {
    let bench = Bench::new();
    let proxies = [bench.start_fizz(1), bench.start_nginx(1)];
    let report = bench.write("calls", "");
    println!("| System calls a request | Fizz | nginx | Limit |\n|---|---|---|---|");
    for ((name, command, scheme, path), limit) in LOADS.into_iter().zip(CALLS_MAX) {
        let [fizz, nginx] = proxies
            .each_ref()
            .map(|proxy| proxy.calls_a_request(&report, || proxy.run_load(command, scheme, path)));
        println!("| {name} | {fizz:.1} | {nginx:.1} | {limit} |");
        assert!(fizz <= limit, "{name}: too many system calls");
    }
}

/// Counts the instructions outside the kernel.
fn instructions(_: u64) {
    // Cachegrind reports nothing in a chroot, where it cannot write its file.
    print_counts("Instructions", "--tool=lackey", "instrs:", INSTRUCTIONS_MAX);
}

fn allocations(_: u64) {
    print_counts(
        "Allocations",
        "--undef-value-errors=no --leak-check=no",
        "usage:",
        ALLOCATIONS_MAX,
    );
}

/// Prints how much a total of Valgrind's report grows with each request. The total follows the word `label`.
fn print_counts(title: &str, options: &str, label: &str, limits: [f64; 3]) {
    let mut bench = Bench::new();
    let report = bench.write("valgrind", "");
    bench.wrapper = Some(format!("valgrind --vgdb=no --log-file='{report}' {options}"));
    println!("| {title} a request | Fizz | nginx | Limit | |\n|---|---|---|---|---|");
    for ((name, flags, scheme), limit) in COUNTED_LOADS.into_iter().zip(limits) {
        let [fizz, nginx] = [Bench::start_fizz, Bench::start_nginx].map(|start| {
            // The difference between two runs leaves out the start and the handshakes.
            let [short, long] = ["-n500", "-n2500"].map(|requests| {
                let proxy = start(&bench, 1);
                let command = [&["h2load", "-c8", "-H:authority:site.test", requests], flags];
                let responses = proxy.run_load(&command.concat(), scheme, "/");
                proxy.stop();
                (total(&fs::read_to_string(&report).unwrap(), label), responses)
            });
            (long.0 - short.0) / (long.1 - short.1)
        });
        println!("| {name} | {fizz:.1} | {nginx:.1} | {limit} | {} |", verdict(fizz, limit));
    }
}

/// The sum of the numbers that follow a word. Each process reports its own.
fn total(report: &str, label: &str) -> f64 {
    let lines = report.lines().filter(|line| line.contains(label));
    let numbers = lines.map(|line| number_beside(&line.replace(',', ""), label, 1));
    let sum = numbers.sum();
    assert!(0.0 < sum, "Valgrind has counted nothing: {report}");
    sum
}

fn memory(_: u64) {
    let bench = Bench::new();
    println!(
        "| 1,000 routes, after load; the sum of its processes | Resident, MB | Anonymous, MB | <= 15 MB |"
    );
    println!("|---|---|---|---|");
    for proxy in bench.start_proxies(1_000) {
        proxy.run_load(WRK, Scheme::Https, "/");
        let [resident, anonymous] = ["VmRSS:", "RssAnon:"].map(|field| proxy.memory_mb(field));
        let goal = if proxy.name == "Fizz" { verdict(resident, 15.0) } else { String::new() };
        println!("| {} | {resident:.1} | {anonymous:.1} | {goal} |", proxy.name);
    }
}

fn malformed(_: u64) {
    let bench = Bench::new();
    let proxies = [bench.start_fizz(1), bench.start_nginx(1)];
    println!("| Request | Fizz | nginx |\n|---|---|---|");
    for case in corpus::cases() {
        let cells = proxies.iter().zip([case.fizz, case.nginx]).map(|(proxy, recorded)| {
            let status = proxy.status(&case.request);
            if status == recorded {
                status.to_string()
            } else {
                format!("{status}, not {recorded}")
            }
        });
        println!("| {} | {} |", case.name, cells.collect::<Vec<_>>().join(" | "));
    }
}
