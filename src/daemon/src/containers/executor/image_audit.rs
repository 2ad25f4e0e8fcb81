//! Finds the replicas that run another image than the pinned one, and gets the pinned image for them.
//!
//! Releases before 0.7 started any image of the same name if they could not get the pinned one. So only the containers
//! that are older than this daemon are checked, and a replacement is never replaced again.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use fizz_alerts::ImageMismatch;
use fizz_model::{ClusterImage, ContainerId, ImageId, ServiceKey, WallTime};
use fizz_node::{Event, NodeView};
use tokio_util::sync::CancellationToken;

use super::{Executor, ExecutorState};
use crate::{duty::Duty, evidence::SharedEvidence, services::Services};

/// The time between two attempts for a replica that runs another image.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The number of replicas that are checked at the same time.
const RUNS_MAX: usize = 4;

/// The duty to compare the images of running replicas with their pins.
pub(crate) struct ImageAudit {
    executor: Arc<ExecutorState>,
    evidence: SharedEvidence,
    started: WallTime,
}

/// A running replica of its service's current version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Replica {
    container: ContainerId,
    service: ServiceKey,
    image: ImageId,
    pin: ImageId,
}

impl ImageAudit {
    pub(crate) fn new(services: &Services, executor: &Executor) -> Self {
        Self {
            executor: Arc::clone(&executor.0),
            evidence: services.evidence.clone(),
            started: services.clock.now().wall,
        }
    }

    /// Returns the delay before the next check, unless the replica needs none.
    async fn check(&self, replica: &Replica) -> Option<Duration> {
        let Replica { container, service, image, pin } = replica;
        let executor = &self.executor;
        let Some(launch) = executor.node.view().trial_launch(service) else {
            return Some(RETRY_DELAY);
        };
        let Ok(running) = executor.runtime.image(&image.0).await else {
            return Some(RETRY_DELAY);
        };
        // Nothing can be said about an image that the runtime no longer has.
        if executor.is_pinned_image(&running?, pin).await {
            return None;
        }
        let mismatch = match executor.ensure_pinned_image(&launch, pin).await {
            Ok(pinned) if pinned.id == *image => return None,
            Ok(_) => {
                executor.send_event(Event::ImageMismatchFound(*container)).await;
                ImageMismatch::PinnedImagePresent
            }
            Err(failure) => ImageMismatch::PinnedImageMissing(failure.reason),
        };
        self.evidence.lock().record_image_mismatch(*container, Some(mismatch));
        Some(RETRY_DELAY)
    }
}

impl Duty for ImageAudit {
    type Item = Replica;

    // A pull may take any time.
    const RUN_TIME_MAX: Option<Duration> = None;
    const DEBOUNCE: Duration = Duration::from_secs(1);

    fn list(&self, view: &NodeView) -> Option<Vec<Replica>> {
        let mut replicas = vec![];
        for record in view.state.containers_on(view.me) {
            let service = view.state.services().get(&record.service);
            if record.created < self.started
                && record.state.is_up()
                && record.one_off.is_none()
                && service.is_some_and(|service| record.matches_template(&service.template))
                && let (Some(image), Some(pin)) = (&record.image, &record.desired_image)
                && image != pin
                && !ClusterImage::has_id_prefix(pin)
            {
                replicas.push(Replica {
                    container: record.id,
                    service: record.service.clone(),
                    image: image.clone(),
                    pin: pin.clone(),
                });
            }
        }
        let listed: BTreeSet<ContainerId> = replicas.iter().map(|it| it.container).collect();
        self.evidence.lock().retain_image_mismatches(&listed);
        Some(replicas)
    }

    fn may_start(_: &Replica, running: &[Replica]) -> bool {
        running.len() < RUNS_MAX
    }

    async fn run(&self, replica: &Replica, unlisted: &CancellationToken) -> Option<Duration> {
        let delay = unlisted.run_until_cancelled(self.check(replica)).await?;
        if delay.is_none() {
            self.evidence.lock().record_image_mismatch(replica.container, None);
        }
        delay
    }
}
