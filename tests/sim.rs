//! Simulates whole clusters in virtual time. Each scenario follows from one seed: there are faults of all kinds, and
//! after them the cluster must converge.
//!
//! There are scenarios with and without deployments. The nodes are real [`fizz_node::Node`] values. Network, disks,
//! clocks, streams and users are simulated. See `tests/sim/README.md` for how to run the simulator and replay a seed.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "sim/address_checks.rs"]
mod address_checks;
#[path = "sim/service_checks.rs"]
mod service_checks;
#[path = "sim/convergence.rs"]
mod convergence;
#[path = "sim/data.rs"]
mod data;
#[path = "sim/data_disks.rs"]
mod data_disks;
#[path = "sim/deployment_checks.rs"]
mod deployment_checks;
#[path = "sim/ended.rs"]
mod ended;
#[path = "sim/events.rs"]
mod events;
#[path = "sim/effects.rs"]
mod effects;
#[path = "sim/operation_counts.rs"]
mod operation_counts;
#[path = "sim/slow_runtime.rs"]
mod slow_runtime;
#[path = "sim/group_checks.rs"]
mod group_checks;
#[path = "sim/groups.rs"]
mod groups;
#[path = "sim/floating.rs"]
mod floating;
#[path = "sim/guarantees.rs"]
mod guarantees;
#[path = "sim/key_rotations.rs"]
mod key_rotations;
#[path = "sim/large.rs"]
mod large;
#[path = "sim/write_history.rs"]
mod write_history;
#[path = "sim/lifecycle.rs"]
mod lifecycle;
#[path = "sim/locks.rs"]
mod locks;
#[path = "sim/machine.rs"]
mod machine;
#[path = "sim/migrations.rs"]
mod migrations;
#[path = "sim/missing_replicas.rs"]
mod missing_replicas;
#[path = "sim/network.rs"]
mod network;
#[path = "sim/workload.rs"]
mod workload;
#[path = "sim/reconnects.rs"]
mod reconnects;
#[path = "sim/time_passes.rs"]
mod time_passes;
#[path = "sim/regressions.rs"]
mod regressions;
#[path = "sim/replica_data.rs"]
mod replica_data;
#[path = "sim/runs_once.rs"]
mod runs_once;
#[path = "sim/runtime.rs"]
mod runtime;
#[path = "sim/scenario.rs"]
mod scenario;
#[path = "sim/stacks.rs"]
mod stacks;
#[path = "sim/streams.rs"]
mod streams;
#[path = "sim/counters.rs"]
mod counters;
#[path = "sim/users.rs"]
mod users;
#[path = "sim/simulation.rs"]
mod simulation;
#[path = "sim/ledger.rs"]
mod ledger;
#[path = "sim/operator.rs"]
mod operator;
#[path = "sim/volume_disks.rs"]
mod volume_disks;
#[path = "sim/volumes.rs"]
mod volumes;

use std::{
    io::Write as _,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use counters::{Counters, REQUIRED, WORKLOAD_REQUIRED};
use fizz_model::Random;
use fizz_node as node;
use fizz_testing::MILLI;
use key_rotations::{CONCURRENT_ROTATIONS, SECRETS_CHECKED};
use regressions::{REGRESSIONS, WORKLOAD_REGRESSIONS};
use replica_data::Upgrade;
use simulation::Simulation;

/// The seeds of a short run: the fastest of the first 80 that together cover every fault, most of them six times.
const SEEDS: &[u64] = &[
    3, 17, 19, 20, 21, 22, 27, 32, 33, 35, 40, 45, 47, 50, 53, 54, 55, 56, 57, 58, 61, 62, 64, 65,
    68, 70, 71, 75, 76,
];

/// The same for scenarios with deployments. Each takes as long as ten of the others. They cover every fault.
const WORKLOAD_SEEDS: &[u64] = &[4, 5, 7, 10, 14, 18, 19, 21, 23, 26, 27, 29, 77];

/// Any set of this number of seeds covers every fault.
const SEEDS_FOR_ALL_FAULTS: usize = 100;

const THREADS: usize = 2;

/// The seeds to run: one (`FIZZ_SIM_SEED=7`), a range (`FIZZ_SIM_SEEDS=0..1000`, and for scenarios with deployments
/// `FIZZ_SIM_WORKLOAD_SEEDS=0..40`), or those of a short run.
fn seeds(variable: &str, default: &[u64]) -> Vec<u64> {
    let parse_seed = |text: &str| text.trim().parse::<u64>().expect("a seed is a number");
    if let Ok(seed) = std::env::var("FIZZ_SIM_SEED") {
        let seed = parse_seed(&seed);
        return vec![seed];
    }
    let Ok(range) = std::env::var(variable) else { return default.to_vec() };
    let (first, end) = range.split_once("..").expect("seeds are a range: 0..1000");
    (parse_seed(first)..parse_seed(end)).collect()
}

/// Whether these seeds must cover all faults.
fn must_cover_all_faults(seeds: &[u64], default: &[u64]) -> bool {
    seeds == default || SEEDS_FOR_ALL_FAULTS <= seeds.len()
}

/// The result of one seed.
struct SeedResult {
    counters: Counters,
    /// A hash of everything that happened.
    trace: u64,
    /// The first check that failed.
    failure: Option<String>,
}

/// Runs a scenario with deployments.
fn run_workload_seed(seed: u64, log: bool) -> SeedResult {
    let mut random = Random::new(!seed);
    let machines = match random.below(50) {
        0 => 20 + random.below(11),
        _ => 3 + random.below(7),
    };
    let stacks = workload::stack_count(machines, &mut random);
    run_scenario(machines, seed, log, |simulation| simulation.run_workload(stacks, seed))
}

/// Runs a scenario without deployments.
fn run_membership_seed(seed: u64, log: bool) -> SeedResult {
    let mut random = Random::new(!seed);
    let machines = match random.below(50) {
        0 => 20 + random.below(11),
        _ => 2 + random.below(8),
    };
    run_scenario(machines, seed, log, Simulation::run_membership)
}

fn run_scenario(
    machines: usize,
    seed: u64,
    log: bool,
    scenario: impl FnOnce(&mut Simulation),
) -> SeedResult {
    let mut simulation = Simulation::new(machines, seed);
    simulation.log = log;
    let result = catch_unwind(AssertUnwindSafe(|| scenario(&mut simulation)));
    let failure = match result {
        Ok(()) => simulation.failure,
        Err(_) => Some(format!("a panic at {} ms", simulation.queue.now / MILLI)),
    };
    SeedResult { counters: simulation.counters, trace: simulation.trace, failure }
}

/// Runs seeds on several threads. Returns the failures and the sum of all counters. `test_filter` selects the test in
/// the command that replays a seed.
fn run_seeds(
    seeds: &[u64],
    log: bool,
    test_filter: &str,
    run_seed: fn(u64, bool) -> SeedResult,
) -> (Vec<String>, Counters) {
    let next = AtomicU64::new(0);
    let sum = Mutex::new((vec![], Counters::default()));
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                while let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::SeqCst) as usize) {
                    let result = run_seed(seed, log);
                    let mut sum = sum.lock().unwrap();
                    sum.1.merge(&result.counters);
                    if let Some(failure) = result.failure {
                        let replay =
                            format!("FIZZ_SIM_SEED={seed} cargo test --test sim {test_filter}");
                        let line = format!("seed {seed}: {failure}\n    replay: {replay}");
                        let output = format!("{line}\n");
                        std::io::stderr().write_all(output.as_bytes()).unwrap();
                        sum.0.push(line);
                    }
                }
            });
        }
    });
    sum.into_inner().unwrap()
}

#[test]
fn members_converge_after_faults_and_keep_acknowledged_writes() {
    let seeds = seeds("FIZZ_SIM_SEEDS", SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "members", run_membership_seed);
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert!(
        failed.is_empty(),
        "{} of {} failed:\n{}",
        failed.len(),
        seeds.len(),
        failed.join("\n")
    );
    if must_cover_all_faults(&seeds, SEEDS) {
        assert_eq!(counters.missing(REQUIRED), Vec::<&str>::new(), "these never happened");
    }
    if SEEDS_FOR_ALL_FAULTS <= seeds.len() {
        let missing = counters.missing(&[CONCURRENT_ROTATIONS, SECRETS_CHECKED]);
        assert_eq!(missing, Vec::<&str>::new(), "these never happened");
    }
}

#[test]
fn services_converge_after_faults() {
    let seeds = seeds("FIZZ_SIM_WORKLOAD_SEEDS", WORKLOAD_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "services", run_workload_seed);
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, WORKLOAD_SEEDS) {
        let missing = counters.missing(WORKLOAD_REQUIRED);
        assert_eq!(missing, Vec::<&str>::new(), "these never happened");
    }
}

#[test]
fn secrets_survive_rotations_on_both_sides_of_a_partition_and_a_removed_node_opens_none() {
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let seeds = seeds("FIZZ_SIM_ROTATION_SEEDS", &[0, 1, 2, 3]);
    let (failed, counters) = run_seeds(&seeds, log, "both_sides", |seed, log| {
        let result = run_scenario(5, seed, log, Simulation::run_concurrent_rotations);
        let missing = result.counters.missing(&[CONCURRENT_ROTATIONS, SECRETS_CHECKED]);
        let missing = (!missing.is_empty()).then(|| format!("these never happened: {missing:?}"));
        SeedResult { failure: result.failure.or(missing), ..result }
    });
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert_eq!(failed, Vec::<String>::new());
}

/// The seeds of a short run of the scenario with faults that last.
const TIME_SEEDS: &[u64] = &[0, 1, 2, 3, 4, 5, 9, 11];

#[test]
fn a_member_returns_by_itself_however_much_time_has_passed() {
    let seeds = seeds("FIZZ_SIM_TIME_SEEDS", TIME_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "time_has_passed", |seed, log| {
        run_scenario(3 + Random::new(!seed).below(3), seed, log, Simulation::run_time_passes)
    });
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, TIME_SEEDS) {
        assert_eq!(
            counters.missing(time_passes::REQUIRED),
            Vec::<&str>::new(),
            "these never happened"
        );
    }
}

/// The seeds of a short run of the scenario with a floating address.
const FLOATING_SEEDS: &[u64] = &[0, 1, 2, 3, 4, 5];

#[test]
fn one_node_answers_for_a_floating_address() {
    let seeds = seeds("FIZZ_SIM_FLOATING_SEEDS", FLOATING_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "floating", |seed, log| {
        run_scenario(2 + Random::new(!seed).below(4), seed, log, Simulation::run_floating)
    });
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, FLOATING_SEEDS) {
        let missing = counters.missing(&floating::required());
        assert_eq!(missing, Vec::<&str>::new(), "these never happened");
    }
}

/// The seeds of a short run of the scenarios with migrations.
const MIGRATION_SEEDS: &[u64] = &[0, 1, 2, 3];

#[test]
fn a_completed_job_of_a_superseded_version_never_starts() {
    let seeds = seeds("FIZZ_SIM_MIGRATION_SEEDS", MIGRATION_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "superseded", |seed, log| {
        run_scenario(2 + Random::new(!seed).below(2), seed, log, Simulation::run_migrations)
    });
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, MIGRATION_SEEDS) {
        let missing = counters.missing(migrations::REQUIRED);
        assert_eq!(missing, Vec::<&str>::new(), "these never happened");
    }
}

/// The seeds of a short run of the scenario with services that end.
const ENDED_SEEDS: &[u64] = &[0, 1, 2, 3, 4, 5];

#[test]
fn what_has_ended_runs_again_only_on_a_command() {
    let seeds = seeds("FIZZ_SIM_ENDED_SEEDS", ENDED_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "what_has_ended", |seed, log| {
        run_scenario(2 + Random::new(!seed).below(3), seed, log, Simulation::run_ended)
    });
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, ENDED_SEEDS) {
        assert_eq!(counters.missing(ended::REQUIRED), Vec::<&str>::new(), "these never happened");
    }
}

/// The seeds of a short run of the scenario with services that must not run twice.
const ONCE_SEEDS: &[u64] = &[0, 1, 2, 3, 4, 5, 6, 7];

#[test]
fn what_may_be_harmful_twice_runs_once() {
    let seeds = seeds("FIZZ_SIM_ONCE_SEEDS", ONCE_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "harmful_twice", |seed, log| {
        let machines = 2 + Random::new(!seed).below(4);
        run_scenario(machines, seed, log, Simulation::run_services_that_run_once)
    });
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, ONCE_SEEDS) {
        let missing = counters.missing(runs_once::REQUIRED);
        assert_eq!(missing, Vec::<&str>::new(), "these never happened");
    }
}

/// The seeds of a short run of the scenarios with volumes. In the last one, a move is overruled and then forgotten.
const VOLUME_SEEDS: &[u64] = &[0, 1, 2, 3, 4, 5, 41];

#[test]
fn volumes_have_one_writer_during_faults() {
    let seeds = seeds("FIZZ_SIM_VOLUME_SEEDS", VOLUME_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "volumes", |seed, log| {
        run_scenario(3 + Random::new(!seed).below(3), seed, log, Simulation::run_volumes)
    });
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, VOLUME_SEEDS) {
        assert_eq!(counters.missing(volumes::REQUIRED), Vec::<&str>::new(), "these never happened");
    }
}

/// The seeds of a short run of the scenario in which data disappears. In the last one, the service is renamed while its data is
/// lost.
const DATA_SEEDS: &[u64] = &[0, 1, 2, 3, 4, 5, 6, 7, 136];

fn run_data_seed(seed: u64, log: bool, has_old_member: bool) -> SeedResult {
    run_scenario(3 + Random::new(!seed).below(2), seed, log, |simulation| {
        simulation.run_data(has_old_member)
    })
}

#[test]
fn no_container_starts_on_empty_data_where_used_data_existed() {
    let seeds = seeds("FIZZ_SIM_DATA_SEEDS", DATA_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) =
        run_seeds(&seeds, log, "no_container", |seed, log| run_data_seed(seed, log, false));
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, DATA_SEEDS) {
        assert_eq!(counters.missing(data::REQUIRED), Vec::<&str>::new(), "these never happened");
    }
}

/// Shows that the check of the test above can fail.
#[test]
fn without_records_of_data_a_container_starts_empty() {
    let mut failures =
        DATA_SEEDS.iter().filter_map(|seed| run_data_seed(*seed, false, true).failure);
    assert!(failures.any(|failure| failure.contains(" on empty ")));
}

/// The seeds of a short run of the scenario with several replicas.
const REPLICA_SEEDS: &[u64] = &[0, 1, 2, 3, 4, 5, 6, 7, 18];

fn run_replica_seed(
    seed: u64,
    log: bool,
    sharing: Option<&'static str>,
    upgrade: Upgrade,
) -> SeedResult {
    run_scenario(3 + Random::new(!seed).below(2), seed, log, |simulation| {
        simulation.run_replica_data(sharing, upgrade)
    })
}

#[test]
fn no_replica_starts_on_another_replicas_data() {
    let seeds = seeds("FIZZ_SIM_REPLICA_SEEDS", REPLICA_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "no_replica", |seed, log| {
        let sharing = replica_data::SETTINGS[seed as usize % replica_data::SETTINGS.len()];
        let is_upgraded = sharing.is_none() && seed.is_multiple_of(4);
        let upgrade =
            if is_upgraded { Upgrade::AfterDeployment } else { Upgrade::BeforeDeployment };
        run_replica_seed(seed, log, sharing, upgrade)
    });
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, REPLICA_SEEDS) {
        let missing = counters.missing(replica_data::REQUIRED);
        assert_eq!(missing, Vec::<&str>::new(), "these never happened");
    }
}

/// Shows that the check of the test above can fail, and that a cluster with an older member places as that one does.
#[test]
fn without_bindings_a_replica_starts_on_another_replicas_data() {
    let results =
        REPLICA_SEEDS.iter().map(|seed| run_replica_seed(*seed, false, None, Upgrade::Never));
    let mut failures = results.filter_map(|result| result.failure);
    assert!(failures.any(|failure| failure.contains(" on the directory of ")));
}

/// The seeds of a short run of the scenario with a group.
const GROUP_SEEDS: &[u64] = &[0, 1, 2, 3, 4, 5];

fn run_group_seed(seed: u64, log: bool, has_group: bool) -> SeedResult {
    let file = groups::File {
        has_services: seed.is_multiple_of(2),
        has_volumes: seed % 6 < 4,
        has_group,
        version: 1,
    };
    run_scenario(4 + Random::new(!seed).below(2), seed, log, |simulation| {
        simulation.run_group(file)
    })
}

#[test]
fn no_member_of_a_group_is_taken_while_another_is_away() {
    let seeds = seeds("FIZZ_SIM_GROUP_SEEDS", GROUP_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) =
        run_seeds(&seeds, log, "no_member", |seed, log| run_group_seed(seed, log, true));
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, GROUP_SEEDS) {
        assert_eq!(counters.missing(groups::REQUIRED), Vec::<&str>::new(), "these never happened");
    }
}

/// Shows that the check of the test above can fail.
#[test]
fn without_a_group_several_members_are_taken_at_once() {
    let mut failures =
        GROUP_SEEDS.iter().filter_map(|seed| run_group_seed(*seed, false, false).failure);
    assert!(failures.any(|failure| failure.ends_with(" is away")));
}

/// The numbers of nodes and services of the large cluster, unless `FIZZ_SIM_LARGE=300x1000` sets them.
const LARGE_DEFAULT: (usize, usize) = (12, 24);

mod deep {
    use super::*;

    #[test]
    fn a_large_cluster_converges() {
        let (nodes, services) = std::env::var("FIZZ_SIM_LARGE").map_or(LARGE_DEFAULT, |text| {
            let (nodes, services) = text.split_once('x').expect("nodes and services: 300x1000");
            (nodes.parse().unwrap(), services.parse().unwrap())
        });
        let log = std::env::var("FIZZ_SIM_LOG").is_ok();
        let result =
            run_scenario(nodes, 1, log, |simulation| simulation.run_large_cluster(services));
        std::io::stderr().write_all(result.counters.report().as_bytes()).unwrap();
        assert_eq!(result.failure, None);
    }

    #[test]
    fn past_failures_do_not_recur() {
        for (test_filter, regressions, run_seed) in [
            ("members", REGRESSIONS, run_membership_seed as fn(u64, bool) -> SeedResult),
            ("services", WORKLOAD_REGRESSIONS, run_workload_seed),
        ] {
            let seeds: Vec<u64> = regressions.iter().map(|(seed, _)| *seed).collect();
            let (failed, _) = run_seeds(&seeds, false, test_filter, run_seed);
            assert!(failed.is_empty(), "{failed:?}; they found once: {regressions:?}");
        }
    }
}

#[test]
fn a_seed_is_reproducible() {
    for seed in [3, 4] {
        let (first, second) = (run_membership_seed(seed, false), run_membership_seed(seed, false));
        assert_eq!(
            (first.trace, first.counters.report()),
            (second.trace, second.counters.report())
        );
    }
}

/// The seeds of a short run of the scenarios with an operator. In the last two, a move ends while its target is cut off.
const OPERATOR_SEEDS: &[u64] = &[0, 1, 2, 3, 28, 335];

#[test]
fn no_planned_operation_loses_a_write() {
    let seeds = seeds("FIZZ_SIM_OPERATOR_SEEDS", OPERATOR_SEEDS);
    let log = std::env::var("FIZZ_SIM_LOG").is_ok();
    let (failed, counters) = run_seeds(&seeds, log, "planned_operation", |seed, log| {
        run_scenario(3 + Random::new(!seed).below(3), seed, log, Simulation::run_operator)
    });
    let report = format!("\n{:>12} seeds\n{}", seeds.len(), counters.report());
    std::io::stderr().write_all(report.as_bytes()).unwrap();
    assert!(failed.is_empty(), "{} of {} failed", failed.len(), seeds.len());
    if must_cover_all_faults(&seeds, OPERATOR_SEEDS) {
        assert_eq!(
            counters.missing(operator::REQUIRED),
            Vec::<&str>::new(),
            "these never happened"
        );
    }
}
