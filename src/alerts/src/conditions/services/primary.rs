//! Services with a primary check that do not have exactly one primary.

use fizz_cluster::state::ContainerRecord;
use fizz_model::Millis;
use fizz_wire::AlertKind;

use super::Service;
use crate::assessment::{Assessment, Verdict};

/// How long replicas that have all just started may take to choose their primary.
const ELECTION_TIME_MAX: Millis = Millis::from_secs(30);

impl Service<'_> {
    /// The verdict with the state of the primary considered. If there is another reason that the service is not ok, a
    /// missing primary is a problem beside it.
    pub(super) fn assess_primary(&self, verdict: Verdict, assessment: &mut Assessment) -> Verdict {
        let has_check = self.spec.is_some_and(|spec| spec.x_fizz.primary.is_some());
        let running = || self.live.iter().filter(|it| it.state.is_up());
        if !has_check || !self.should_run() || running().next().is_none() {
            return verdict;
        }
        let is_ok = matches!(verdict, Verdict::Ok);
        let (title, cause) = match self.cluster.primaries.passing(self.key) {
            [_] => return verdict,
            [] if self.lost.is_empty() && running().all(|it| self.is_new(it)) => {
                let waiting = Verdict::Changing("starting: waiting for a primary".to_owned(), None);
                return if is_ok { waiting } else { verdict };
            }
            [] => ("has no primary", "no reachable replica passes the primary check".to_owned()),
            several => {
                let names: Vec<String> = several.iter().map(|it| self.name_and_node(it)).collect();
                let cause = format!(
                    "{} pass the primary check, so none of them gets new connections",
                    names.join(" and ")
                );
                ("has several primaries", cause)
            }
        };
        let hint = format!("see `{}`, and check `x-fizz.primary`", self.command("logs"));
        let problem = self.problem(AlertKind::NoPrimary, "primary", title);
        let problem = problem.critical_if(true).because(cause, hint);
        if is_ok {
            return problem.into();
        }
        assessment.problems([problem]);
        verdict
    }

    /// Whether a replica has not had the time yet to become the primary.
    fn is_new(&self, it: &ContainerRecord) -> bool {
        it.is_starting() || self.time_in_state(it) < ELECTION_TIME_MAX
    }
}
