//! Waits until a deployed project is ready, or has failed.
//!
//! [`wait`] is what a program needs. The commands that wait for something else give a [`Watcher`] one of the conditions
//! in [`readiness`].

mod doubts;
mod failure;
pub mod lost_containers;
pub mod pending_reasons;
pub mod readiness;
pub mod rollouts;
mod watcher;

use std::time::Duration;

use fizz_wire::{Deployed, PlannedAction};
use futures_util::future::BoxFuture;

pub use failure::FailureReason;
pub use watcher::{Goal, OnWaitProgress, WaitProgress, WatchEnd, Watcher};

use crate::{api::Client, error::Error};
use readiness::{ServiceFilter, Snapshot};
use rollouts::{RolloutWait, canaries_are_updated};

/// The options of [`wait`].
#[derive(Clone, Debug, Default)]
pub struct WaitOptions {
    timeout: Option<Duration>,
}

impl WaitOptions {
    /// Gives up after this time. By default, there is no limit.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }
}

/// How a wait has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "the deployment may have failed"]
pub enum WaitOutcome {
    /// All services are ready, and their rollouts are complete.
    Ready,
    /// The canaries of some services are updated, and wait until they are promoted. The other services are ready.
    #[non_exhaustive]
    AwaitingPromotion {
        /// The names of the services with canaries.
        services: Vec<String>,
    },
    /// A service will not get ready. The nodes continue with the other services.
    #[non_exhaustive]
    Failed {
        /// The name of the service.
        service: String,
        /// Why it failed.
        reason: FailureReason,
    },
    /// The timeout has passed. The nodes continue with the deployment.
    TimedOut,
}

/// Waits until the services of a deployment are ready, as `fizz up --wait` does.
///
/// An error means that the daemon could not be asked; a deployment that fails is a [`WaitOutcome`]. Dropping the future
/// ends the wait, but not the deployment.
pub async fn wait(
    client: &Client,
    deployed: &Deployed,
    options: &WaitOptions,
    mut on_progress: impl FnMut(WaitProgress<'_>) + Send,
) -> Result<WaitOutcome, Error> {
    let outcome = wait_boxed(client, deployed, &mut on_progress);
    match options.timeout {
        Some(timeout) => {
            tokio::time::timeout(timeout, outcome).await.unwrap_or(Ok(WaitOutcome::TimedOut))
        }
        None => outcome.await,
    }
}

#[inline(never)]
fn wait_boxed<'a>(
    client: &'a Client,
    deployed: &'a Deployed,
    on_progress: OnWaitProgress<'a>,
) -> BoxFuture<'a, Result<WaitOutcome, Error>> {
    Box::pin(async move {
        let plan = &deployed.plan;
        // If a service that the plan does not change is rolled back, an earlier deployment has failed.
        let services = crate::deployments::get(client, &plan.project).await?.services;
        let mut rollouts = RolloutWait::from(&services);
        rollouts.expect_changes(plan);
        rollouts.until_complete = true;

        let kept = plan.services.iter().filter(|service| service.action != PlannedAction::Remove);
        let filter: ServiceFilter = kept.map(|service| service.service.clone()).collect();
        let condition =
            |snapshot: &Snapshot| rollouts.check(snapshot, &filter, readiness::ready_and_stable);
        let goal =
            Goal { after_event: Some(deployed.event), filter: &filter, condition: &condition };
        let end = Watcher::new(client, &plan.project, &[]).watch(goal, on_progress).await?;
        Ok(outcome(end, &filter))
    })
}

fn outcome(end: WatchEnd, filter: &ServiceFilter) -> WaitOutcome {
    let snapshot = match end {
        WatchEnd::Done(snapshot) => snapshot,
        WatchEnd::Failed { service, reason, .. } => return WaitOutcome::Failed { service, reason },
    };
    let with_canaries = snapshot.services(filter).filter(|service| canaries_are_updated(service));
    let services: Vec<String> = with_canaries.map(|service| service.name.clone()).collect();
    if services.is_empty() {
        WaitOutcome::Ready
    } else {
        WaitOutcome::AwaitingPromotion { services }
    }
}
