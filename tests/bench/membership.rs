//! Membership and failure detection, compared with foca on the same virtual network: the time to detect a crash, the
//! cost of an idle cluster, the rate of false positives, and the time until a healed partition has converged.
//!
//! `cargo bench --bench membership [-- --seeds N --nodes N] [WORD]` prints the tables whose names contain the word.
//! `--nodes` leaves out larger clusters.
//!
//! The one-way latency is 0.2 to 1 ms, and packets are lost independently. Fizz has `Config::lan()`; its packets have
//! their real encoding, and their size includes the encryption. foca has `Config::new_lan(N)` and no encryption. Bytes
//! include IPv4 and UDP headers.
#![expect(clippy::print_stdout, reason = "a bench prints its figures")]
#![allow(clippy::unwrap_used, reason = "a bench may panic")]
#![allow(clippy::cast_precision_loss, reason = "figures for people")]
#![allow(clippy::cast_possible_truncation, reason = "small numbers")]

#[path = "../membership/cluster.rs"]
#[allow(dead_code, reason = "shared with the tests")]
mod cluster;
#[path = "goals.rs"]
mod goals;
#[path = "membership/peer.rs"]
mod peer;

use cluster::Cluster;
use fizz_cluster::swim::Config;
use fizz_model::NodeState;
use fizz_testing::{Micros, SECOND, VirtualCluster};
use goals::{cpu_micros, memory_mib, sizes, verdict};

const SIZES: [usize; 4] = [8, 64, 256, 1024];

fn main() {
    goals::print_tables(&[
        ("crash", crash),
        ("idle", idle),
        ("loss", loss),
        ("partition", partition),
        ("minute", minute),
    ]);
}

/// The median, the 99th percentile and the maximum, in seconds.
fn format_percentiles(times: &[Micros]) -> String {
    if times.is_empty() {
        return "never".to_owned();
    }
    let [median, p99, max] = percentiles(times);
    format!("{median:7.3} {p99:7.3} {max:7.3}")
}

fn percentiles(times: &[Micros]) -> [f64; 3] {
    goals::percentiles(&mut times.iter().map(|micros| *micros as f64 / 1e6).collect::<Vec<_>>())
}

fn fizz(count: usize, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(count, seed, Config::lan());
    cluster.advance(3 * SECOND + seed * 53_123);
    cluster.changes.clear();
    cluster
}

fn foca(count: usize, seed: u64, notifies: bool) -> peer::Cluster {
    let mut cluster = peer::Cluster::new(count, seed, notifies);
    cluster.advance(3 * SECOND + seed * 53_123);
    cluster.downs.clear();
    cluster
}

/// The time until the last running member detects a crash, in each seed.
fn crash(seeds: u64) {
    println!("crash seen by all, s             median     p99     max   ({seeds} seeds)");
    println!("  goal: unreachable in 3 s (median) and 5 s (p99), dead in 6 s");
    for count in sizes(SIZES) {
        let (mut unreachable_times, mut dead_times, mut foca_times, mut spreads) =
            (vec![], vec![], vec![], vec![]);
        for seed in 0..seeds {
            let mut cluster = fizz(count, seed);
            let crash_time = cluster.network.now();
            cluster.crash(0);
            cluster
                .advance_until(60 * SECOND, |cluster| cluster.all_see(0, NodeState::Dead))
                .unwrap();
            let detection_times = cluster.detection_times(0, NodeState::Unreachable, crash_time);
            unreachable_times.extend(detection_times.last());
            spreads.extend(
                detection_times
                    .first()
                    .zip(detection_times.last())
                    .map(|(first, last)| last - first),
            );
            dead_times.extend(cluster.detection_times(0, NodeState::Dead, crash_time).last());
            let mut cluster = foca(count, seed, true);
            let crash_time = cluster.network.now();
            cluster.crash(0);
            cluster.advance(40 * SECOND);
            let detection_times =
                cluster.downs.iter().filter(|down| down.2 == 0).map(|down| down.0 - crash_time);
            assert_eq!(detection_times.clone().count(), count - 1, "foca: not all saw it");
            foca_times.extend(detection_times.max());
        }
        let ([median, p99, _], [_, dead_p99, _]) =
            (percentiles(&unreachable_times), percentiles(&dead_times));
        println!(
            "  N = {count:<5} Fizz unreachable  {}   median {}, p99 {}",
            format_percentiles(&unreachable_times),
            verdict(median, 3.0),
            verdict(p99, 5.0)
        );
        println!("            ... first to last {}", format_percentiles(&spreads));
        println!(
            "            Fizz dead         {}   {}",
            format_percentiles(&dead_times),
            verdict(dead_p99, 6.0)
        );
        println!("            foca down         {}", format_percentiles(&foca_times));
    }
}

fn idle(_: u64) {
    println!(
        "idle for 60 s             bytes/s/node  packets/s/node  CPU us/s/node (with the network)"
    );
    println!("  goal: 160 bytes and 5 us");
    for count in sizes(SIZES) {
        let row = |name: &str, bytes: u64, packets: u64, micros: f64| {
            let member_seconds = count as f64 * 60.0;
            let (bytes, micros) = (bytes as f64 / member_seconds, micros / member_seconds);
            println!(
                "  N = {count:<5} {name}  {bytes:>16.0} {:>15.2} {micros:>14.2}   {}",
                packets as f64 / member_seconds,
                match name {
                    "Fizz" =>
                        format!("bytes {}, CPU {}", verdict(bytes, 160.0), verdict(micros, 5.0)),
                    _ => String::new(),
                }
            );
        };
        let mut cluster = fizz(count, 1);
        (cluster.network.bytes, cluster.network.packets) = (0, 0);
        let cpu_before = cpu_micros();
        cluster.advance(60 * SECOND);
        row("Fizz", cluster.network.bytes, cluster.network.packets, cpu_micros() - cpu_before);
        let mut cluster = foca(count, 1, true);
        cluster.advance(60 * SECOND);
        (cluster.network.bytes, cluster.network.packets) = (0, 0);
        let cpu_before = cpu_micros();
        cluster.advance(60 * SECOND);
        row("foca", cluster.network.bytes, cluster.network.packets, cpu_micros() - cpu_before);
    }
}

/// No member crashes, so all deaths are false positives. A member of foca may be declared down and never learn of it.
fn loss(seeds: u64) {
    println!(
        "false deaths, an hour in {seeds} runs of 10 min  5 %   10 %   25 %  per node and hour"
    );
    println!("  goal: 0 at 5 and 10 %, 0.01 at 25 %");
    let minutes = 10;
    for count in sizes([8, 64]) {
        let hours = (count as u64 * seeds * minutes) as f64 / 60.0;
        let (mut fizz_rates, mut verdicts) = (vec![], vec![]);
        let mut foca_rates = [(); 4].map(|()| vec![]);
        for loss in [50, 100, 250] {
            let (mut deaths, mut foca_counts) = (0, [0; 4]);
            for seed in 0..seeds {
                let mut cluster = fizz(count, seed);
                cluster.network.loss_permille = loss;
                cluster.advance(minutes * 60 * SECOND);
                let dead_changes =
                    cluster.changes.iter().filter(|change| change.state == NodeState::Dead);
                deaths += count_failures(dead_changes.map(|change| (change.subject, change.time)));
                for (column, notifies) in [(0, true), (2, false)] {
                    let mut cluster = foca(count, seed, notifies);
                    cluster.network.loss_permille = loss;
                    cluster.advance(minutes * 60 * SECOND);
                    foca_counts[column] += cluster.rejoins;
                    foca_counts[column + 1] +=
                        count_failures(cluster.downs.iter().map(|down| (down.2, down.0)));
                }
            }
            let deaths = deaths as f64 / hours;
            verdicts.push(verdict(deaths, if loss == 250 { 0.01 } else { 0.0 }));
            fizz_rates.push(format!("{deaths:6.2}"));
            for (rates, foca_count) in foca_rates.iter_mut().zip(foca_counts) {
                rates.push(format!("{:6.2}", foca_count as f64 / hours));
            }
        }
        println!("  N = {count:<5} Fizz {:>33}   {}", fizz_rates.join(" "), verdicts.join(", "));
        let [learned, observed, learned_without, observed_without] =
            foca_rates.map(|rates| rates.join(" "));
        println!("            foca {learned:>33}   that it learns of itself");
        println!("                 {observed:>33}   that others see");
        println!("            ... without notify_down_members");
        println!("                 {learned_without:>33}   that it learns of itself");
        println!("                 {observed_without:>33}   that others see");
    }
}

/// The number of failures. Detections of the same member within ten seconds count as one.
fn count_failures(detections: impl Iterator<Item = (usize, Micros)>) -> usize {
    let mut failures: Vec<_> =
        detections.map(|(subject, time)| (subject, time / (10 * SECOND))).collect();
    failures.sort_unstable();
    failures.dedup();
    failures.len()
}

/// The time until all members see each other, after a network partition of a minute.
fn partition(seeds: u64) {
    println!("a partition has healed, s       median    p99    max   ({seeds} seeds); goal: 5 s");
    for count in sizes(SIZES) {
        let mut fizz_times = vec![];
        let mut foca_results = [(vec![], 0), (vec![], 0)];
        for seed in 0..seeds.min(if count < 1024 { seeds } else { 3 }) {
            let mut cluster = fizz(count, seed);
            cluster.network.partition(count / 2);
            cluster.advance(60 * SECOND);
            cluster.network.partitions.heal();
            let healed_at = cluster.network.now();
            fizz_times.extend(
                cluster
                    .advance_until(300 * SECOND, Cluster::is_converged)
                    .map(|micros| micros - healed_at),
            );
            if 256 < count {
                continue;
            }
            for ((times, failures), notifies) in foca_results.iter_mut().zip([true, false]) {
                let mut cluster = foca(count, seed, notifies);
                cluster.network.partition(count / 2);
                cluster.advance(60 * SECOND);
                cluster.network.partitions.heal();
                let healed_at = cluster.network.now();
                match cluster.advance_until(600 * SECOND, peer::Cluster::is_converged) {
                    Some(time) => times.push(time - healed_at),
                    None => *failures += 1,
                }
            }
        }
        let [_, _, max] = percentiles(&fizz_times);
        println!(
            "  N = {count:<5} Fizz              {}   {}",
            format_percentiles(&fizz_times),
            verdict(max, 5.0)
        );
        for ((times, failures), suffix) in
            foca_results.iter().zip(["", ", without notify_down_members"])
        {
            if count <= 256 {
                println!(
                    "            foca              {}, not in 600 s: {failures}{suffix}",
                    format_percentiles(times)
                );
            }
        }
    }
}

/// A virtual minute of many members in one process. 10,000 members would have 10^8 views of each other, and need more
/// memory than most machines have. The table has the memory of a view instead.
fn minute(_: u64) {
    let counts: Vec<usize> = sizes([1_000, 2_000, 4_000]).collect();
    if counts.is_empty() {
        return;
    }
    println!("a virtual minute at rest; goal: 60 s for 10,000 on a core");
    for count in counts {
        let cpu_before = cpu_micros();
        let mut cluster = Cluster::new(count, 1, Config::lan());
        let cpu_ready = cpu_micros();
        cluster.advance(60 * SECOND);
        let (setup_seconds, run_seconds) =
            ((cpu_ready - cpu_before) / 1e6, (cpu_micros() - cpu_ready) / 1e6);
        let views = (count * count) as f64;
        println!(
            "  N = {count:<6} made in {setup_seconds:6.1} s, ran in {run_seconds:6.1} s, {:6.0} MiB: {:.0} bytes a view",
            memory_mib(),
            memory_mib() * 1024.0 * 1024.0 / views
        );
    }
}
