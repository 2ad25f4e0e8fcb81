//! The teardown of deleted projects on this node: the removal of their networks and volumes, after their containers on
//! this node were removed.

use std::collections::BTreeMap;

use fizz_model::{MonotonicTime, ProjectName};

use super::local_container::REPLACEMENT_BACKOFF_MIN;

/// The progress of each deleted project's teardown.
#[derive(Debug, Default)]
pub(super) struct Teardowns(BTreeMap<ProjectName, Teardown>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Teardown {
    /// The removal is in progress.
    InProgress,
    /// The removal failed. It is retried at this time.
    Failed(MonotonicTime),
    /// This node has removed everything. One node, the project's coordinator, then deletes the deployment from the
    /// replicated state.
    Done,
}

/// The next step of a project's teardown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    /// Remove its networks and volumes now.
    TearDown,
    /// Wait, as the removal is in progress or has failed recently.
    Wait,
    /// Delete the deployment, as this node has nothing of it any more.
    DeleteDeployment,
}

impl Teardowns {
    /// The next step for a project whose containers on this node were all removed. `is_empty`: whether their records
    /// were deleted, too. If containers were created meanwhile, because the node had not received the removal yet, the
    /// networks and volumes are removed again.
    pub(super) fn next_step(
        &mut self,
        project: &ProjectName,
        is_empty: bool,
        now: MonotonicTime,
    ) -> NextStep {
        match self.0.get(project) {
            Some(Teardown::InProgress) => return NextStep::Wait,
            Some(Teardown::Failed(until)) if now < *until => return NextStep::Wait,
            Some(Teardown::Done) if is_empty => return NextStep::DeleteDeployment,
            Some(Teardown::Failed(_) | Teardown::Done) | None => {}
        }
        self.0.insert(project.clone(), Teardown::InProgress);
        NextStep::TearDown
    }

    /// Marks a project's networks and volumes as removed, or as impossible to remove.
    pub(super) fn finish(&mut self, project: &ProjectName) {
        self.0.insert(project.clone(), Teardown::Done);
    }

    /// Schedules another attempt, as a project's networks and volumes could not be removed.
    pub(super) fn retry_later(&mut self, project: &ProjectName, now: MonotonicTime) {
        self.0.insert(project.clone(), Teardown::Failed(now + REPLACEMENT_BACKOFF_MIN));
    }

    /// Removes a project whose deployment was deleted.
    pub(super) fn forget(&mut self, project: &ProjectName) {
        self.0.remove(project);
    }

    /// Takes the projects whose removal must be retried now. Finished projects are dropped once `is_removed` is false
    /// for them.
    pub(super) fn take_due(
        &mut self,
        now: MonotonicTime,
        is_removed: impl Fn(&ProjectName) -> bool,
    ) -> Vec<ProjectName> {
        let mut due = vec![];
        self.0.retain(|project, teardown| match teardown {
            Teardown::InProgress => true,
            Teardown::Failed(until) if now < *until => true,
            Teardown::Failed(_) => {
                due.push(project.clone());
                false
            }
            Teardown::Done => is_removed(project),
        });
        due
    }

    /// When the next attempt is due.
    pub(super) fn due(&self) -> Option<MonotonicTime> {
        let attempts = self.0.values().filter_map(|teardown| match teardown {
            Teardown::InProgress | Teardown::Done => None,
            Teardown::Failed(until) => Some(*until),
        });
        attempts.min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_removal_is_retried_after_a_pause() {
        let shop: ProjectName = "shop".parse().unwrap();
        let mut teardowns = Teardowns::default();
        assert_eq!(teardowns.next_step(&shop, true, MonotonicTime(0)), NextStep::TearDown);
        assert_eq!(teardowns.next_step(&shop, true, MonotonicTime(0)), NextStep::Wait);
        teardowns.retry_later(&shop, MonotonicTime(0));
        assert_eq!(teardowns.next_step(&shop, true, MonotonicTime(999)), NextStep::Wait);
        assert_eq!(
            (teardowns.due(), teardowns.take_due(MonotonicTime(999), |_| true)),
            (Some(MonotonicTime(1_000)), vec![])
        );
        assert_eq!(teardowns.take_due(MonotonicTime(1_000), |_| true), std::slice::from_ref(&shop));
        assert_eq!(teardowns.next_step(&shop, true, MonotonicTime(1_000)), NextStep::TearDown);
        teardowns.finish(&shop);
        assert_eq!(
            teardowns.next_step(&shop, true, MonotonicTime(1_000)),
            NextStep::DeleteDeployment
        );
        assert_eq!(teardowns.next_step(&shop, false, MonotonicTime(1_000)), NextStep::TearDown);
    }
}
