//! The problems that a service's `x-fizz.monitor` reports in this node's containers.

use std::collections::BTreeMap;

use fizz_model::Millis;
use fizz_wire::AlertKind;
use ring::digest::{Context, SHA256};

use super::Service;
use crate::{Condition, Evidence};

impl Service<'_> {
    /// One problem for each output. All nodes give it the same id, so that it is shown once.
    pub(super) fn failed_monitors(&self, evidence: &Evidence) -> Vec<Condition> {
        let mut problems = BTreeMap::new();
        for container in &self.live {
            let Some(failures) = evidence.monitors.get(&container.id) else { continue };
            let Some(since) = failures.problem_since else { continue };
            let topic = format!("monitor {}", fingerprint(&failures.output));
            let hint = format!(
                "this is the output of `x-fizz.monitor` in {}; see also `{}`",
                self.name_and_node(container),
                self.command("logs")
            );
            let mut problem = self
                .problem(AlertKind::CheckFailed, &topic, "reports a problem")
                .because(&failures.output, hint);
            // Otherwise a monitor whose output keeps changing would never cause a notification.
            if self.now >= since + problem.pending_time {
                problem.pending_time = Millis(0);
            }
            problems.entry(topic).or_insert(problem);
        }
        problems.into_values().collect()
    }
}

/// Identifies an output. Words with digits do not count, as times and sizes change while the problem stays the same.
fn fingerprint(output: &str) -> String {
    let mut hash = Context::new(&SHA256);
    for word in output.split_whitespace().filter(|word| !word.contains(char::is_numeric)) {
        hash.update(word.as_bytes());
    }
    hex::encode(&hash.finish().as_ref()[..4])
}
