//! The problem of a service that keeps crashing since a version was deployed.

use fizz_cluster::state::{ContainerReason, ContainerRecord};
use fizz_model::Millis;
use fizz_node::sources::{CrashingVersion, Provenance};
use fizz_wire::AddedAlertKind;

use super::Service;
use crate::Condition;

/// How long a service must run without a crash until the problem ends. Its version keeps the mark.
const RECOVERY_TIME: Millis = Millis::from_secs(10 * 60);

/// How long after the mark further crashes are still reported with the version.
const REPORTED_TIME_MAX: Millis = Millis::from_secs(24 * 3_600);

impl Service<'_> {
    pub(super) fn crashing_version(&self) -> Option<Condition> {
        let CrashingVersion { key, revision, crash_loop, working } =
            self.view.crashing_version(self.key)?;
        let still_crashes = self.now <= crash_loop.at + RECOVERY_TIME
            || self.live.iter().any(|it| self.has_just_crashed(it));
        if !still_crashes || self.now > crash_loop.at + REPORTED_TIME_MAX {
            return None;
        }
        let project = &self.key.project;
        let version = self.view.version_name(key);
        let commit = Provenance::of(&revision.model).and_then(|it| it.commit);
        let commit = commit.map(|(id, _)| format!(" (commit {id:.7})")).unwrap_or_default();
        let remedy = match working {
            Some(key) => {
                format!("roll back with `fizz rollback {project} {}`", self.view.version_name(key))
            }
            None => "deploy a fix".to_owned(),
        };
        let title = format!("keeps crashing since version {version}{commit}");
        let hint = format!("see `fizz history {project} --logs {version}`, and {remedy}");
        // Each version has its own notification, as each names another commit and another rollback.
        let condition = self
            .problem(AddedAlertKind::VersionCrashing, &format!("version {version}"), &title)
            .because(&*crash_loop.reason, hint);
        // The loop has already lasted for a while.
        Some(Condition { pending_time: Millis(0), ..condition })
    }

    fn has_just_crashed(&self, container: &ContainerRecord) -> bool {
        let was_restarted = container.consecutive_restarts > 0
            || matches!(container.parsed_reason(), Some(ContainerReason::Restarted { .. }));
        !container.was_interrupted()
            && (self.is_failing(container)
                || (was_restarted && self.time_in_state(container) <= RECOVERY_TIME))
    }
}
