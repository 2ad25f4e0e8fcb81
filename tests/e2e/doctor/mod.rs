//! `fizz doctor` with real faults: on machines without a daemon, and between members of a cluster.

mod machine;
mod members;
mod status;

use serde_json::Value;

/// The state of a check and its faults, or its summary if it found none.
fn check_result(report: &Value, check: &str) -> (String, Vec<String>) {
    let checks = report["checks"].as_array().unwrap();
    let check_report =
        checks.iter().find(|result| result["check"] == check).unwrap_or_else(|| panic!("{check}"));
    let string = |value: &Value| value.as_str().unwrap().to_owned();
    let findings = check_report["findings"].as_array().unwrap();
    let faults: Vec<String> = findings.iter().map(|finding| string(&finding["fault"])).collect();
    let faults = if faults.is_empty() { vec![string(&check_report["summary"])] } else { faults };
    (string(&check_report["state"]), faults)
}

/// The steps that a check recommends, one per line.
fn cures(report: &Value, check: &str) -> String {
    let checks = report["checks"].as_array().unwrap();
    let check_report = checks.iter().find(|result| result["check"] == check).unwrap();
    let findings = check_report["findings"].as_array().unwrap().iter();
    let steps = findings.flat_map(|finding| finding["cure"].as_array().unwrap().clone());
    steps.map(|step| step.as_str().unwrap().to_owned() + "\n").collect()
}
