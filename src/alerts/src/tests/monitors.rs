//! When the output of `x-fizz.monitor` is a problem.

use fizz_model::{ContainerId, Millis};
use fizz_node::HealthCheckResult;
use fizz_wire::AlertKind;

use super::outside_stops::{START, view_with};
use crate::{Condition, Evidence, LocalFacts, assess};

/// The problems some seconds after these outputs of replicas, with two retries. An empty output has passed.
fn problems_after(outputs: &[(u128, &str)], seconds: u64) -> Vec<Condition> {
    let mut evidence = Evidence::default();
    for &(replica, output) in outputs {
        let result = HealthCheckResult { passed: output.is_empty(), output: output.into() };
        evidence.record_monitor(ContainerId(1_000 + replica), &result, 2, START);
    }
    let now = START + Millis::from_secs(seconds);
    let mut problems = assess(&view_with(2, |_| {}), &[], &LocalFacts::default(), &evidence, now)
        .take_conditions();
    problems.retain(|problem| problem.alert.kind == AlertKind::CheckFailed);
    problems
}

#[test]
fn consecutive_failures_are_a_problem_until_the_monitor_passes() {
    assert_eq!(problems_after(&[(1, "late"), (2, "late"), (1, ""), (1, "late")], 0), []);
    assert_eq!(problems_after(&[(1, "late"), (1, "too\nlate\n")], 0)[0].alert.cause, "too late");
    assert_eq!(problems_after(&[(1, "late"), (1, "late"), (1, "")], 0), []);
}

#[test]
fn outputs_that_differ_only_in_numbers_are_one_problem() {
    assert_eq!(problems_after(&[(1, "5s late"), (2, "7s late")].repeat(2), 0).len(), 1);
    assert_eq!(problems_after(&[(1, "late"), (2, "full")].repeat(2), 0).len(), 2);
}

#[test]
fn a_changing_output_does_not_delay_the_notification() {
    let outputs = [(1, "late"), (1, "late"), (1, "full")];
    assert_ne!(problems_after(&outputs, 29)[0].pending_time, Millis(0));
    assert_eq!(problems_after(&outputs, 30)[0].pending_time, Millis(0));
}
