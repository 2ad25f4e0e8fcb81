//! The daemon's background tasks: when each last ran, and whether one has ended or hangs.

use std::collections::BTreeMap;

use fizz_model::Millis;

use super::{Check, Finding};

const NAME: &str = "tasks";

/// The state of a background task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TaskState {
    /// It has had nothing to do, or it only waits for clients.
    Waiting,
    /// Its last run ended this long ago, or is in progress.
    Ran(Millis),
    /// A run has taken this long, which is more than it should.
    Hanging(Millis),
    /// It does nothing any more.
    Ended,
}

impl TaskState {
    /// What is wrong with the task, if anything.
    #[must_use]
    pub fn problem(self, name: &str) -> Option<Finding> {
        let finding = match self {
            Self::Waiting | Self::Ran(_) => return None,
            Self::Hanging(time) => Finding::failed(format!("the background task `{name}` hangs"))
                .seen(format!("it has been busy for {time}"))
                .fix("check that the disks and the container runtime respond"),
            Self::Ended => Finding::failed(format!("the background task `{name}` has ended"))
                .seen("the daemon is running without it")
                .fix("read the daemon's log: `journalctl -u fizz`"),
        };
        Some(
            finding.why("this node does not do that work").fix(
                "restart the daemon, which keeps containers running: `systemctl restart fizz`",
            ),
        )
    }
}

pub(super) fn check(tasks: Option<&BTreeMap<&'static str, TaskState>>) -> Check {
    let Some(tasks) = tasks else {
        return Check::unchecked(NAME, "checking tasks requires the daemon");
    };
    let last_runs = tasks.iter().filter_map(|(name, state)| match state {
        TaskState::Ran(age) => Some(format!("{name} {age}")),
        TaskState::Waiting | TaskState::Hanging(_) | TaskState::Ended => None,
    });
    let last_runs = last_runs.collect::<Vec<_>>().join(", ");
    let summary =
        format!("{} background tasks work; time since the last run: {last_runs}", tasks.len());
    Check::new(
        NAME,
        summary,
        tasks.iter().filter_map(|(name, state)| state.problem(name)).collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    #[test]
    fn the_summary_has_the_last_runs_and_a_task_that_does_not_work_fails() {
        let mut tasks =
            BTreeMap::from([("api", TaskState::Waiting), ("disks", TaskState::Ran(Millis(4_000)))]);
        assert_eq!(
            check(Some(&tasks)).summary,
            "2 background tasks work; time since the last run: disks 4s"
        );
        for state in [TaskState::Ended, TaskState::Hanging(Millis(301_000))] {
            tasks.insert("mesh", state);
            let check = check(Some(&tasks));
            assert_eq!(check.severity, Severity::Failed);
            assert!(check.summary.contains("`mesh`"), "{check:?}");
        }
    }
}
