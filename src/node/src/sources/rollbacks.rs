//! What a change of variables does after a rollback. It gives the commit that was rolled back another fingerprint, which
//! must not bring that commit back.

use fizz_model::ContentHash;

use super::Source;

/// A rollback from the files that a source has deployed last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rollback {
    /// The id of the commit that was rolled back. `None` for a pasted file, or if its version is no longer kept.
    pub skipped: Option<String>,
    /// The id of the commit that runs. `None` for a pasted file, or for a version that a user has deployed.
    pub running: Option<String>,
    /// The fingerprint of the running commit for which there is nothing to deploy.
    pub unchanged: Option<ContentHash>,
    /// Whether a rollout has failed. Otherwise a user has chosen the running version.
    pub has_failed: bool,
    /// Whether the version that was rolled back is still kept. Only that version tells which variables it had.
    pub is_kept: bool,
}

impl Source<'_> {
    /// Whether the variables may differ from those that the source has deployed last.
    #[must_use]
    pub fn has_changed_variables(&self) -> bool {
        let last = self.last_version().or_else(|| self.running());
        last.is_none_or(|it| it.variables != self.next_provenance().variables)
    }

    /// The id of the running commit, if changed variables may be applied to it in place of a newer one. Settings that have
    /// changed since may be meant only for the newer one.
    #[must_use]
    pub fn commit_for_variables(&self) -> Option<String> {
        let running = self.running()?;
        let has_same_settings = match &running.settings {
            Some(_) => running.settings == self.next_provenance().settings,
            None => running.stamp().0 >= self.record.forced,
        };
        let (id, _) = running.commit?;
        (has_same_settings && !self.is_on_its_way()).then_some(id)
    }

    /// The rollback that other variables would undo, if they were applied to the newest commit.
    #[must_use]
    pub fn rollback(&self) -> Option<Rollback> {
        if self.unchanged_fingerprint().is_none() || self.is_on_its_way() {
            return None;
        }
        let running = self.running();
        let has_failed = self.view.failed_rollout(self.project).is_some();
        let Some(last) = self.last_version() else {
            return Some(Rollback {
                skipped: None,
                running: None,
                unchanged: None,
                has_failed,
                is_kept: false,
            });
        };
        let newest = last.skipped.as_ref().map(|it| &it.commit).or(last.origin());
        if running.as_ref().is_some_and(|it| it.origin() == newest) {
            return None;
        }
        // Variables whose rollout has failed are not tried again with the same commit.
        let tried =
            running.as_ref().map(|it| if it.origin() == last.origin() { &last } else { it });
        Some(Rollback {
            skipped: last.commit.as_ref().and(newest.cloned()),
            running: tried.and_then(|it| it.commit.clone()).map(|(id, _)| id),
            unchanged: tried.map(|it| it.stamp().1),
            has_failed: last.skipped.as_ref().map_or(has_failed, |it| it.has_failed),
            is_kept: true,
        })
    }
}
