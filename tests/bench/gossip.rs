//! The replication of the state: clusters of whole members (`fizz_node::Node` with its state, gossip and encryption,
//! but without containers) in a virtual network.
//!
//! `cargo bench --bench gossip [-- --seeds N --nodes N] [TABLE]` prints the tables whose names contain the word.
//! `--nodes` leaves out larger clusters.
//!
//! The one-way latency is 0.2 to 1 ms, and packets are lost independently. Bytes include IPv4 and UDP headers and
//! encryption. The module docs of `gossip/cluster.rs` and `gossip/stream.rs` describe the models of disks and streams.
//! `tests/bench/peers` measures other projects for comparison.
#![expect(clippy::print_stdout, reason = "a bench prints its figures")]
#![allow(clippy::unwrap_used, reason = "a bench may panic")]
#![allow(clippy::cast_precision_loss, reason = "figures for people")]
#![allow(clippy::cast_possible_truncation, reason = "small numbers")]
#![allow(clippy::cast_sign_loss, reason = "no figure is below zero")]

#[path = "gossip/cluster.rs"]
#[allow(dead_code, reason = "shared with the bench that measures steps")]
mod cluster;
#[path = "goals.rs"]
mod goals;
#[path = "../sim/runtime.rs"]
mod runtime;
#[path = "gossip/stream.rs"]
mod stream;

use std::sync::Arc;

use cluster::{Cluster, writer_id};
use fizz_cluster::{
    gossip::{BroadcastPayload, BroadcastRange, Packet, SEAL_BYTES},
    state::{Change, ClusterState, SealedSecret, SecretPath, Write, encode_write},
};
use fizz_model::Random;
use fizz_node::{self as node, Request};
use fizz_testing::{HEADER_BYTES, Micros, SECOND, VirtualCluster};
use goals::{cpu_micros, memory_mib, percentiles, sizes, verdict};

const SIZES: [usize; 4] = [8, 64, 256, 1024];

/// The number of keys in the state of the tables `newcomer` and `divergence`.
const KEYS: usize = 10_000;

fn main() {
    goals::print_tables(&[
        ("join", join),
        ("update", update),
        ("newcomer", newcomer),
        ("divergence", divergence),
        ("idle", idle),
    ]);
}

/// The number of seeds for a cluster of this size. Large clusters take too long for all of them.
fn seeds_for(count: usize, seeds: u64) -> u64 {
    match count {
        0..256 => seeds,
        256..1024 => seeds.min(5),
        _ => seeds.min(2),
    }
}

/// The time until all members see all others, after N - 1 nodes join through one member within a second.
fn join(seeds: u64) {
    println!("all joined, N - 1 through one introducer within a second");
    println!(
        "  N      seeds  median s   p99 s   max s  bytes/node  streams/node  CPU ms/node  goal s"
    );
    for count in sizes(SIZES) {
        let goal = if count < 1024 { 1.5 } else { 2.0 };
        let (mut times, mut failures) = (vec![], 0);
        let (mut bytes, mut streams, cpu_before) = (0, 0, cpu_micros());
        let seeds = seeds_for(count, seeds);
        for seed in 0..seeds {
            let mut cluster = Cluster::empty(count, seed);
            cluster.boot(0, ClusterState::new(writer_id(0)));
            cluster.advance(SECOND);
            let start = cluster.network.now();
            let mut join_times: Vec<Micros> =
                (1..count).map(|_| cluster.random.below(SECOND as usize) as Micros).collect();
            join_times.sort_unstable();
            for (node, join_time) in (1..).zip(join_times) {
                cluster.advance((start + join_time).saturating_sub(cluster.network.now()));
                cluster.join(node, 0);
            }
            match cluster
                .step_until(60 * SECOND, |cluster| cluster.alive_pairs == count * (count - 1))
            {
                Some(end) => times.push((end - start) as f64 / 1e6),
                None => failures += 1,
            }
            (bytes, streams) = (bytes + cluster.network.bytes, streams + cluster.streams);
        }
        let member_runs = (count as u64 * seeds) as f64;
        let [median, p99, max] = percentiles(&mut times);
        println!(
            "  {count:<6} {seeds:>5} {median:>9.3} {p99:>7.3} {max:>7.3} {:>11.0} {:>13.2} {:>12.1}  {goal:>6} {}{}",
            bytes as f64 / member_runs,
            streams as f64 / member_runs,
            (cpu_micros() - cpu_before) / member_runs / 1e3,
            verdict(max, goal),
            if failures == 0 { String::new() } else { format!(", in 60 s never: {failures}") },
        );
        println!("         (memory of the whole run: {:.0} MiB)", memory_mib());
    }
}

/// The cost of updates in a cluster that is otherwise idle.
struct UpdateCosts {
    /// The time from each request until all members have the update, in milliseconds.
    cluster_times: Vec<f64>,
    /// The time from each request until a member has the update, in milliseconds.
    member_times: Vec<f64>,
    /// The bytes of each update, relative to one copy for each member.
    copies: Vec<f64>,
    /// The number of updates that did not reach all members in time.
    failures: usize,
}

/// Measures two updates of `length` bytes for each seed.
fn measure_updates(count: usize, seeds: u64, loss_permille: u64, length: usize) -> UpdateCosts {
    let mut costs =
        UpdateCosts { cluster_times: vec![], member_times: vec![], copies: vec![], failures: 0 };
    for seed in 0..seeds {
        let mut cluster = Cluster::formed(count, seed, |_| {});
        cluster.network.loss_permille = loss_permille;
        cluster.advance(2 * SECOND);
        for round in 0..2 {
            let window = 4 * SECOND;
            let bytes_before = cluster.network.bytes;
            cluster.advance(window);
            let idle_bytes = cluster.network.bytes - bytes_before;
            let (start, bytes_before) = (cluster.network.now(), cluster.network.bytes);
            let name = format!("registry-{round}");
            let sealed = sealed_secret(&mut cluster.random, length);
            let writer = cluster.random.below(count);
            cluster.send_request(
                writer,
                Request::PutSecret(SecretPath::Registry(name.clone()), Some(sealed.clone())),
            );
            cluster.advance(window);
            let bytes = (cluster.network.bytes - bytes_before).saturating_sub(idle_bytes);
            costs
                .copies
                .push(bytes as f64 / (copy_bytes(&name, sealed) * (count as u64 - 1)) as f64);
            cluster.step_until(26 * SECOND, |cluster| cluster.secrets.len() == count * (round + 1));
            let times = cluster.secrets.iter().filter(|((_, secret), _)| *secret == name);
            let times: Vec<f64> = times
                .map(|((node, _), time)| (node, time))
                .filter(|(node, _)| **node != writer)
                .map(|(_, time)| (time - start) as f64 / 1e3)
                .collect();
            if times.len() < count - 1 {
                costs.failures += 1;
            } else {
                costs.cluster_times.push(times.iter().copied().fold(0.0, f64::max));
            }
            costs.member_times.extend(times);
        }
    }
    costs
}

/// The minimal number of bytes that bring an update to a member: those of a datagram, or of the update itself if it is
/// too long for a datagram.
fn copy_bytes(name: &str, sealed: SealedSecret) -> u64 {
    let mut state = ClusterState::new(writer_id(0));
    let change = Change::Secret(SecretPath::Registry(name.to_owned()), Some(Arc::new(sealed)));
    let step = state.write_change(change, fizz_model::WallTime(1_790_000_000_000));
    let write = encode_write(&step.new_writes()[0]).unwrap();
    let length = write.len() as u64;
    let payload = BroadcastPayload { writes: vec![write], ..BroadcastPayload::default() };
    let packet = Packet::Broadcast(BroadcastRange::empty(), payload).encode();
    packet.map_or(length, |packet| (packet.len() + SEAL_BYTES) as u64 + HEADER_BYTES)
}

fn update(seeds: u64) {
    for (length, description) in [(100, "an item of 100 bytes"), (20 << 10, "an item of 20 KiB")] {
        println!(
            "{description}, two in each seed; goal: all in 50 ms, bytes <= 2.5x one copy each"
        );
        println!(
            "  N      loss  seeds   each p50 ms     p99   all: median ms     p99     max   copies"
        );
        for count in sizes(SIZES) {
            for loss in [0, 50, 100, 250] {
                let seeds = seeds_for(count, seeds);
                let mut costs = measure_updates(count, seeds, loss, length);
                let [member_median, member_p99, _] = percentiles(&mut costs.member_times);
                let [median, p99, max] = percentiles(&mut costs.cluster_times);
                let copies = costs.copies.iter().sum::<f64>() / costs.copies.len() as f64;
                println!(
                    "  {count:<6} {:>3} % {seeds:>6} {member_median:>13.1} {member_p99:>7.1} {median:>16.1} {p99:>7.1} {max:>7.1} {copies:>8.2}  time {}, bytes {}{}",
                    loss / 10,
                    verdict(p99, 50.0),
                    verdict(copies, 2.5),
                    if costs.failures == 0 {
                        String::new()
                    } else {
                        format!(", in 30 s never: {}", costs.failures)
                    },
                );
            }
        }
    }
}

fn sealed_secret(random: &mut Random, length: usize) -> SealedSecret {
    let ciphertext = (0..length).map(|_| random.next_u64() as u8).collect();
    SealedSecret { ciphertext, fingerprint: [0; 16] }
}

/// Adds keys to a state, and returns the writes.
fn add_keys(state: &mut ClusterState, keys: std::ops::Range<usize>) -> Vec<Write> {
    let mut random = Random::new(keys.start as u64);
    let mut writes = vec![];
    for key in keys {
        let path = SecretPath::Registry(format!("registry-{key:05}.example.com"));
        let sealed = Some(Arc::new(sealed_secret(&mut random, 64)));
        let wall = fizz_model::WallTime(1_790_000_000_000 + key as u64);
        writes
            .extend_from_slice(state.write_change(Change::Secret(path, sealed), wall).new_writes());
    }
    writes
}

fn encoded_bytes(writes: &[Write]) -> usize {
    writes.iter().map(|write| encode_write(write).unwrap().len()).sum()
}

/// A new node receives the whole state from its introducer.
fn newcomer(seeds: u64) {
    println!("a new node receives {KEYS} keys (88-byte values); goal: 250 ms, 1.1x the state");
    let (mut network_times, mut cpu_times, mut ratios) = (vec![], vec![], vec![]);
    for seed in 0..seeds {
        let mut cluster = Cluster::empty(2, seed);
        let mut state = ClusterState::new(writer_id(0));
        let state_bytes = encoded_bytes(&add_keys(&mut state, 0..KEYS));
        cluster.boot(0, state);
        cluster.advance(SECOND);
        let (start, cpu_before, bytes_before) =
            (cluster.network.now(), cpu_micros(), cluster.network.bytes);
        cluster.join(1, 0);
        let end = cluster.step_until(10 * SECOND, |cluster| cluster.alive_pairs == 2).unwrap();
        cpu_times.push((cpu_micros() - cpu_before) / 1e3);
        network_times.push((end - start) as f64 / 1e3);
        ratios.push((cluster.network.bytes - bytes_before) as f64 / state_bytes as f64);
    }
    let [network, network_p99, _] = percentiles(&mut network_times);
    let [cpu, cpu_p99, _] = percentiles(&mut cpu_times);
    let [ratio, ..] = percentiles(&mut ratios);
    println!(
        "  network and disk {network:.1} ms (p99 {network_p99:.1}), CPU of both {cpu:.1} ms (p99 {cpu_p99:.1})"
    );
    println!("  together {:.1} ms: {}", network + cpu, verdict(network_p99 + cpu_p99, 250.0));
    println!(
        "  bytes {ratio:.3}x the encoded writes, which are not compressed: {}",
        verdict(ratio, 1.1)
    );
}

/// Two members start, and one lacks some writes of the other.
fn divergence(seeds: u64) {
    println!(
        "two members, one of which lacks some of {KEYS} keys; goal: bytes <= 3x the difference"
    );
    println!("  lacking   difference B    bytes B   ratio   until equal ms   streams");
    let measure = |seed, lacking: usize| {
        let mut cluster = Cluster::empty(2, seed);
        let incomplete = cluster.converged_state(|state| drop(add_keys(state, 0..KEYS)));
        let mut complete = incomplete.clone();
        let difference = encoded_bytes(&add_keys(&mut complete, KEYS..KEYS + lacking));
        cluster.boot(0, complete);
        cluster.boot(1, incomplete);
        let are_equal = |cluster: &Cluster| cluster.digest(0) == cluster.digest(1);
        let end = cluster.step_until(10 * SECOND, are_equal).unwrap();
        cluster.advance((2 * SECOND).saturating_sub(cluster.network.now()));
        (difference, cluster.network.bytes, end, cluster.streams)
    };
    let mut idle_bytes = vec![];
    for lacking in [0, 1, 10, 50, 100, 1_000] {
        let runs: Vec<_> = (0..seeds).map(|seed| measure(seed, lacking)).collect();
        let mean = |value: &dyn Fn(usize) -> f64| {
            (0..runs.len()).map(value).sum::<f64>() / runs.len() as f64
        };
        if lacking == 0 {
            idle_bytes = runs.iter().map(|run| run.1 as f64).collect();
        }
        let difference = mean(&|index| runs[index].0 as f64);
        let bytes = mean(&|index| {
            runs[index].1 as f64 - if lacking == 0 { 0.0 } else { idle_bytes[index] }
        });
        let ratio = bytes / difference;
        let verdict = if lacking == KEYS / 100 { verdict(ratio, 3.0) } else { String::new() };
        println!(
            "  {lacking:<8} {difference:>13.0} {bytes:>10.0} {ratio:>7.2} {:>16.1} {:>9.2}  {verdict}",
            mean(&|index| runs[index].2 as f64 / 1e3),
            mean(&|index| runs[index].3 as f64),
        );
    }
    println!(
        "  (the first line is the cost of two equal members that start, for 2 s; the others are without it)"
    );
}

fn idle(_: u64) {
    println!("idle for 60 s; goal: 160 bytes/s/node sealed, 5 us/s/node");
    println!("  N      bytes/s/node  packets/s/node  CPU us/s/node   memory MiB");
    for count in sizes(SIZES) {
        let mut cluster = Cluster::formed(count, 1, |_| {});
        cluster.advance(5 * SECOND);
        (cluster.network.bytes, cluster.network.packets) = (0, 0);
        let cpu_before = cpu_micros();
        cluster.advance(60 * SECOND);
        let member_seconds = count as f64 * 60.0;
        let (bytes, micros) = (
            cluster.network.bytes as f64 / member_seconds,
            (cpu_micros() - cpu_before) / member_seconds,
        );
        println!(
            "  {count:<6} {bytes:>12.1} {:>15.2} {micros:>14.2} {:>12.0}   bytes {}, CPU {}",
            cluster.network.packets as f64 / member_seconds,
            memory_mib(),
            verdict(bytes, 160.0),
            verdict(micros, 5.0),
        );
    }
}
