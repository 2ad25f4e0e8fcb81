//! The failures that the status learns from the doctor.
//!
//! Whatever `fizz doctor` calls a failure is a problem in the status. Some facts have a kind of alert of their own. All
//! other failures are found here, so a new check reaches the status without further code.

#[cfg(test)]
mod tests;

use super::{Facts, Finding, Severity, examine};

/// A finding that fails its check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The name of the check.
    pub check: &'static str,
    /// The name of the member whose examination has found it, unless it is a fault of this machine alone.
    pub peer: Option<String>,
    /// What was found.
    pub finding: Finding,
}

/// All failures that have no kind of alert of their own.
#[must_use]
pub fn failures(mut facts: Facts) -> Vec<Failure> {
    remove_facts_with_own_alerts(&mut facts);
    let peers = facts.peers.as_mut().map(std::mem::take).unwrap_or_default();
    let local = failed_findings(&facts);
    let mut all = local.clone();
    for peer in peers {
        let name = peer.name.clone();
        facts.peers = Ok(vec![peer]);
        for failure in failed_findings(&facts) {
            if !local.contains(&failure) {
                all.push(Failure { peer: Some(name.clone()), ..failure });
            }
        }
    }
    all
}

fn failed_findings(facts: &Facts) -> Vec<Failure> {
    let mut failures = Vec::new();
    for check in examine(facts) {
        for finding in check.findings {
            if finding.severity == Severity::Failed {
                failures.push(Failure { check: check.name, peer: None, finding });
            }
        }
    }
    failures
}

/// Removes the facts whose failures would be reported twice.
fn remove_facts_with_own_alerts(facts: &mut Facts) {
    facts.runtime.probe = Err("`runtime_down` reports it".to_owned());
    facts.data = Err("`data_lost` reports it".to_owned());
    facts.backups = Err("`backup_failed` reports it".to_owned());
    // `disk_full`
    facts.disks.clear();
    // `disk_stalled`
    facts.disk_stall = None;
    // `task_failed`
    facts.tasks = None;
    // `certificate_failing`
    if let Ok(http) = &mut facts.http {
        http.certificates.clear();
    }
    // `link_down`
    if let Ok(federation) = &mut facts.federation {
        for link in &mut federation.links {
            link.problem = None;
        }
    }
    // `clock_wrong`, which each node reports for itself. Two nodes can't tell whose clock is wrong, so neither does.
    if facts.clock.ahead_ms.take().is_some() {
        for peer in facts.peers.iter_mut().flatten() {
            if let Ok(report) = &mut peer.report {
                report.ahead_ms = 0;
            }
        }
    }
}
