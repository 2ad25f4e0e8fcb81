//! The processor time that a daemon needs to replace one container, with 1,000 and with 10,000 others in the state.
//!
//!     sudo env PATH="$PATH" cargo bench --bench replace [-- FIZZ]
//!
//! The binary FIZZ, or else that in the variable `FIZZ`, runs a lab of one node with Docker. Needs docker.io and
//! busybox-static, and takes about three minutes.
//!
//! No machine runs so many containers, so the others are only records, which the bench adds to the store while the
//! daemon is stopped. They belong to members that do not exist, and that the node declares dead. It keeps their records,
//! and a constraint forbids it to run their replicas. So the figures leave out the traffic with other members.
//!
//! `fizz up` then replaces the ten real replicas of a service, one at a time. The time is that of the daemon and of its
//! helpers, such as `nft`. It leaves out the engine, Docker's hook and the command line. The *net* time also leaves out
//! what the daemon would have used at rest meanwhile.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a bench may panic, and prints its figures"
)]
#![allow(clippy::disallowed_methods, reason = "a bench reads the clock")]

#[path = "binary.rs"]
mod binary;
#[path = "replace/cpu.rs"]
mod cpu;
#[path = "replace/filler.rs"]
mod filler;
#[path = "goals.rs"]
#[allow(dead_code, reason = "shared with benches that have other tables")]
mod goals;
#[path = "replace/lab.rs"]
mod lab;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

use filler::Filler;
use fizz_client::{Route, wire};
use goals::verdict;
use lab::Lab;
use serde_json::{Value, json};

/// The numbers of other containers in the state.
const SIZES: [usize; 2] = [1_000, 10_000];

/// The goal for the time with the larger state, relative to that with the smaller one.
const RATIO_MAX: f64 = 1.5;

/// The project whose containers are replaced.
const PROJECT: &str = "bench";
const REPLICAS: usize = 10;
const UPDATES: usize = 3;

/// How long the daemon is measured at rest, before the updates and again after them.
const REST_PERIOD: Duration = Duration::from_secs(8);

/// How long the daemon may still work on a change that has ended.
const SETTLE_PERIOD: Duration = Duration::from_secs(3);

/// The processor time for one replacement, in milliseconds.
struct Cost {
    gross_ms: f64,
    net_ms: f64,
}

/// The processor time of the daemon and its helpers in a period.
struct Usage {
    cpu_ms: f64,
    seconds: f64,
}

fn main() {
    let argument = std::env::args().skip(1).find(|word| !word.starts_with('-'));
    let lab = Lab::boot(&argument.map_or_else(binary::path, PathBuf::from));
    let services = json!({"api": service(2, 0), "worker": service(2, 0)});
    lab.deploy(&json!({"name": filler::BLUEPRINT, "services": services}));
    deploy_version(&lab, 0);

    let mut filler = Filler::new();
    let [small, large] = SIZES.map(|size| {
        let start = Instant::now();
        lab.without_daemon(|data_dir| filler.grow_to(data_dir, size));
        // A container that stops waits for all members that are not dead.
        lab::wait_until("all other members are dead", || dead_members(&lab) == filler::MEMBERS);
        println!("{size} containers: prepared in {:.0} s", start.elapsed().as_secs_f64());
        sleep(SETTLE_PERIOD);
        let cost = measure(&lab, size);
        check_filler(&lab, size);
        cost
    });

    println!("\nms of processor time to replace one container");
    println!("         {:>8} {:>8}    ratio", SIZES[0], SIZES[1]);
    print_row("gross", small.gross_ms, large.gross_ms);
    print_row("net", small.net_ms, large.net_ms);
}

fn print_row(name: &str, small_ms: f64, large_ms: f64) {
    assert!(small_ms > 0.0 && large_ms > 0.0, "the daemon was busier at rest; run the bench again");
    let ratio = large_ms / small_ms;
    println!(
        "  {name:<6} {small_ms:>8.1} {large_ms:>8.1} {ratio:>8.2}  goal {RATIO_MAX}: {}",
        verdict(ratio, RATIO_MAX)
    );
}

/// A service without a health check, whose runs would add the same time to both figures.
fn service(replicas: usize, version: usize) -> Value {
    json!({
        "image": lab::IMAGE,
        "pull_policy": "never",
        "command": ["/busybox", "sleep", "100000"],
        "init": true,
        "environment": {"VERSION": version.to_string()},
        "deploy": {
            "replicas": replicas,
            "placement": {"constraints": [filler::ON_REAL_NODE]},
            "update_config": {"parallelism": 1, "order": "start-first", "monitor": "1ms"},
        },
    })
}

fn deploy_version(lab: &Lab, version: usize) {
    lab.deploy(&json!({"name": PROJECT, "services": {"web": service(REPLICAS, version)}}));
}

fn measure(lab: &Lab, size: usize) -> Cost {
    let pid = lab.daemon().expect("the daemon has ended");
    let old_containers = replica_ids(lab);
    let rest_before = usage_during(pid, || sleep(REST_PERIOD));
    println!("{size} containers: the updates begin, and the daemon has pid {pid}");
    let updates = usage_during(pid, || {
        for update in 0..UPDATES {
            deploy_version(lab, size + update);
        }
        sleep(SETTLE_PERIOD);
    });
    println!(
        "{size} containers: the updates took {:.1} s and {:.0} ms of processor time",
        updates.seconds, updates.cpu_ms
    );
    let rest_after = usage_during(pid, || sleep(REST_PERIOD));
    println!(
        "{size} containers: at rest {:.1} ms per second before them, and {:.1} after them",
        rest_before.ms_per_second(),
        rest_after.ms_per_second()
    );

    let new_containers = replica_ids(lab);
    assert_eq!(new_containers.len(), REPLICAS, "the replicas after the updates");
    assert!(new_containers.is_disjoint(&old_containers), "a replica was not replaced");

    let rest_rate = f64::midpoint(rest_before.ms_per_second(), rest_after.ms_per_second());
    let replacements = (UPDATES * REPLICAS) as f64;
    Cost {
        gross_ms: updates.cpu_ms / replacements,
        net_ms: (updates.cpu_ms - rest_rate * updates.seconds) / replacements,
    }
}

impl Usage {
    fn ms_per_second(&self) -> f64 {
        self.cpu_ms / self.seconds
    }
}

fn usage_during(daemon: i32, action: impl FnOnce()) -> Usage {
    let before_ms = cpu::total_ms(daemon);
    let start = Instant::now();
    action();
    Usage { seconds: start.elapsed().as_secs_f64(), cpu_ms: cpu::total_ms(daemon) - before_ms }
}

fn dead_members(lab: &Lab) -> usize {
    let nodes: Vec<wire::Node> = lab.get(&Route::new(&["nodes"]));
    nodes.iter().filter(|node| node.state == wire::NodeState::Dead).count()
}

fn replica_ids(lab: &Lab) -> BTreeSet<String> {
    let route = Route::new(&["containers"]).with_param("project", PROJECT);
    let containers: Vec<wire::Container> = lab.get(&route);
    containers.into_iter().map(|container| container.id).collect()
}

/// Checks that the daemon still has all records as they were written, and has created no container for their services.
fn check_filler(lab: &Lab, size: usize) {
    let route = Route::new(&["containers"]).with_param("all", true);
    let mut containers: Vec<wire::Container> = lab.get(&route);
    containers.retain(|container| container.project.starts_with(filler::PROJECT_PREFIX));
    assert_eq!(containers.len(), size, "the other containers in the state");
    let mut addresses: BTreeSet<&String> = BTreeSet::new();
    for container in &containers {
        assert_eq!(container.state, wire::ContainerState::Running, "{}", container.name);
        assert_ne!(container.node_name, lab::NODE, "{}", container.name);
        addresses.extend(container.addresses.values());
    }
    assert_eq!(addresses.len(), size, "the addresses of the other containers");
    println!("{size} containers: the state still has them all");
}
