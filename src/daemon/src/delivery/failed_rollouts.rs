//! Rolls back the automatic rollouts that fail.

use std::{sync::Arc, time::Duration};

use fizz_cluster::state::Change;
use fizz_io::lock;
use fizz_model::ProjectName;
use fizz_node::{NodeView, Request, sources::SourceRequest};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::Delivery;
use crate::{duty::Duty, redaction::Redactor};

/// How long a failure must last. Right after a deployment, a node may still report that of the version before.
const CONFIRMATION_TIME: Duration = Duration::from_secs(3);

/// The duty to end failed rollouts.
pub(crate) struct FailedRollouts(pub(crate) Arc<Delivery>);

impl Duty for FailedRollouts {
    /// A project, and its version that fails. Without one, the record of an earlier failure is outdated.
    type Item = (ProjectName, Option<u64>);

    const DEBOUNCE: Duration = Duration::from_millis(500);

    fn list(&self, view: &NodeView) -> Option<Vec<Self::Item>> {
        let projects = view.state.deployments().iter().map(|(project, _)| project);
        let failing =
            projects.filter_map(|project| Some((project, Some(view.failing_rollout(project)?.0))));
        let outdated = view
            .state
            .failed_rollouts()
            .iter()
            .filter(|(project, _)| view.failed_rollout(project).is_none());
        let all = failing.chain(outdated.map(|(project, _)| (project, None)));
        let own = all.filter(|(project, _)| view.has_delivery_turn(project.as_str(), None));
        Some(own.map(|(project, version)| (project.clone(), version)).collect())
    }

    async fn run(
        &self,
        (project, version): &Self::Item,
        unlisted: &CancellationToken,
    ) -> Option<Duration> {
        unlisted.run_until_cancelled(sleep(CONFIRMATION_TIME)).await?;
        let delivery = &self.0;
        let view = delivery.node.view();
        match view.failing_rollout(project) {
            Some((failing, mut reason)) if Some(failing) == *version => {
                Redactor::for_project(&view, &delivery.vault, project).redact(&mut reason);
                let line = format!("The rollout of version {failing} has failed: {reason}");
                warn!(%project, version, reason, "an automatic rollout has failed");
                let request = Request::Source(
                    project.clone(),
                    Box::new(SourceRequest::FailRollout(failing, reason)),
                );
                if delivery.node.request(request).await.is_ok() {
                    lock(&delivery.logs).get(project).inspect(|log| log.add(&line));
                }
            }
            None if version.is_none() && view.failed_rollout(project).is_none() => {
                delivery.write(Change::FailedRollout(project.clone(), None)).await;
            }
            Some(_) | None => {}
        }
        Some(CONFIRMATION_TIME)
    }
}
