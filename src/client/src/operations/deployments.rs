//! Deployed projects, their services and their rollouts.

use fizz_wire as wire;

use super::change::Change;
use crate::api::{Client, Route};

impl Client {
    /// Starts, stops, restarts, scales or otherwise changes services of a project.
    pub fn act_on_services(
        &self,
        project: &str,
        action: &wire::ServiceAction,
    ) -> Change<'_, wire::Accepted> {
        Change::post(self, Route::new(&["deployments", project, "actions"]), action)
    }

    /// Pauses, resumes, promotes or aborts the rollouts of a project.
    pub fn act_on_rollouts(
        &self,
        project: &str,
        action: &wire::RolloutAction,
    ) -> Change<'_, wire::Accepted> {
        Change::post(self, Route::new(&["deployments", project, "rollout"]), action)
    }
}
