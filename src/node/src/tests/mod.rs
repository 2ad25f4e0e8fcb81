//! Tests of one node in a simulated environment, which is in `harness`. The tests in `partitions` simulate a cluster.

mod requests;
mod network_connection;
mod rollbacks;
mod routed_services;
mod backup_schedule;
mod commands;
mod cron;
mod deployments;
mod engine_warnings;
mod error_pages;
mod extensions;
mod failed_hooks;
mod federation;
mod history;
mod identity;
mod image_mismatches;
mod init;
mod jobs;
mod keys;
mod logins;
mod opened_data;
mod late_reports;
mod crashes;
mod outside_stops;
mod mesh;
mod partitions;
mod preflight;
mod pruning;
mod random_events;
mod rehearsals;
mod remounts;
mod renames;
mod restarts;
mod scaling_down;
mod secrets;
mod secrets_lock;
mod sharing;
mod preview_data;
mod previews;
mod sources;
mod automatic;
mod timekeeping;
mod undo;
mod superseded;
mod plans;
mod updates;
mod versions;
mod volumes;
mod watches;
mod dependencies;
mod health_checks;
mod harness;
#[path = "../../../../tests/sim/runtime.rs"]
mod runtime;

use proptest::prelude::ProptestConfig;

use crate as node;

/// The configuration for a test whose cases are long scenarios: the usual number of cases, divided by `divisor`.
/// `PROPTEST_CASES` sets the usual number. The macro of proptest would not divide that.
fn config_for_scenarios(divisor: u32) -> ProptestConfig {
    let defaults = ProptestConfig::default();
    ProptestConfig {
        cases: defaults.cases.div_ceil(divisor),
        failure_persistence: None,
        ..defaults
    }
}
