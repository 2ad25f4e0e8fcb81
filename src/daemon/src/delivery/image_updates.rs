//! Asks registries for newer images, and deploys them for the services with `x-fizz.auto_update`.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use fizz_client::error::problem_text;
use fizz_cluster::state::{Change, FailedRolloutRecord, ImageCheckRecord, KnownImage};
use fizz_model::{
    Millis, ProjectName, ProjectRights, ServiceKey, registry::split_tag, spec::ImageSeries,
};
use fizz_node::{
    NodeView,
    sources::{FollowedImage, next_failure, permanent_failure, record_image},
};
use fizz_runtime::{LookupError, Repository, newest_image};
use fizz_wire::{Deploy, ReplaceCause};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::Delivery;
use crate::duty::Duty;

/// A list of 200,000 tags takes minutes. A single request that gets no response fails much earlier.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8 * 60);

/// The longest pause that a registry can ask for.
const PAUSE_MAX: Duration = Duration::from_hours(6);

/// The pause before an update that was refused is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// How long an update must have been possible before it begins. A command that waits for the previous rollout sees
/// its end in this time, and so does not report that it was superseded.
const SETTLE_TIME: Duration = Duration::from_secs(10);

/// The duty to update images.
pub(crate) struct ImageUpdates(pub(crate) Arc<Delivery>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    Check(ImageSeries),
    /// Replace an image in a version of a project.
    Deploy {
        project: ProjectName,
        version: u64,
        image: String,
        newer: KnownImage,
    },
    /// Remove the record of a series that no service follows.
    Forget(String),
}

impl Work {
    fn project(&self) -> Option<&ProjectName> {
        match self {
            Self::Deploy { project, .. } => Some(project),
            Self::Check(_) | Self::Forget(_) => None,
        }
    }
}

impl Duty for ImageUpdates {
    type Item = Work;

    const DEBOUNCE: Duration = Duration::from_secs(1);
    const LIST_INTERVAL: Option<Duration> = Some(Duration::from_secs(15));

    fn list(&self, view: &NodeView) -> Option<Vec<Work>> {
        let now = self.0.now();
        let followed = view.followed_images();
        let checks = followed
            .iter()
            .filter(|it| it.is_check_due(now))
            .map(|it| Work::Check(it.series.clone()));
        let updates = followed.iter().filter_map(|it| {
            let update = it.update(now).filter(|update| update.hold.is_none())?;
            let version = view.state.deployments().get(it.project)?.version;
            view.has_delivery_turn(it.project.as_str(), None).then(|| Work::Deploy {
                project: it.project.clone(),
                version,
                image: it.image.to_owned(),
                newer: update.image.clone(),
            })
        });
        let is_decoded =
            view.state.deployments().iter().all(|(name, _)| view.projects.contains_key(name));
        let unused = view.state.image_checks().iter().filter(|(name, check)| {
            is_decoded
                && check.registry_paused_until < now
                && followed.iter().all(|it| it.series.to_string() != **name)
                && view.has_delivery_turn(name, None)
        });
        Some(
            checks
                .chain(updates)
                .chain(unused.map(|(name, _)| Work::Forget(name.clone())))
                .collect(),
        )
    }

    /// One update for each project, and one check at a time, so that a registry's request for a pause stops the next one.
    fn may_start(work: &Work, running: &[Work]) -> bool {
        running.iter().all(|other| other.project() != work.project())
    }

    async fn run(&self, work: &Work, unlisted: &CancellationToken) -> Option<Duration> {
        match work {
            Work::Check(series) => drop(check(&self.0, series).await),
            Work::Forget(name) => self.0.write(Change::ImageCheck(name.clone(), None)).await,
            Work::Deploy { project, version, image, newer } => {
                unlisted.run_until_cancelled(sleep(SETTLE_TIME)).await?;
                deploy(&self.0, project, *version, image, newer).await;
                return Some(RETRY_INTERVAL);
            }
        }
        Some(Duration::from_secs(5))
    }
}

/// The newest image of a series.
#[derive(Clone)]
pub(super) struct Newest {
    pub(super) image: KnownImage,
    /// Earlier digests of its tag that are the same image on the platforms in use.
    pub(super) same: Vec<String>,
}

async fn look_up(delivery: &Delivery, series: &ImageSeries) -> Result<Newest, LookupError> {
    let since = delivery.now();
    let credentials = delivery.logins.credentials(&series.name).await;
    let (tag, digest) = newest_image(series, credentials.clone()).await?;
    let comparison = delivery.node.view().image_comparison(series, &tag);
    let repository = Repository::of(&series.name, credentials, &delivery.digests)?;
    let mut same = vec![];
    for earlier in comparison.digests {
        if earlier != digest
            && repository.can_stand_in(&earlier, &digest, &comparison.platforms).await?
        {
            same.push(earlier);
        }
    }
    Ok(Newest { image: KnownImage { tag, digest, since }, same })
}

/// Asks for the newest image of a series. Records the answer if a service follows it, or if it concerns the whole registry.
pub(super) async fn check(delivery: &Delivery, series: &ImageSeries) -> Result<Newest, String> {
    let paused_until = delivery.node.view().registry_paused_until(series);
    if delivery.now() < paused_until {
        return Err(format!("the registry has asked for a pause until {}", paused_until.utc()));
    }
    let result = timeout(CHECK_TIMEOUT, look_up(delivery, series)).await.unwrap_or_else(|_| {
        Err(LookupError::permanent("the registry has not listed its tags in time"))
    });
    let view = delivery.node.view();
    let before = view.state.image_checks().get(&series.to_string()).map(AsRef::as_ref);
    let failures = before.and_then(|it| it.failure.as_ref());
    let record = match &result {
        Ok(newest) => record_image(before, newest.image.clone(), &newest.same),
        Err(LookupError { reason, pause, is_permanent }) => ImageCheckRecord {
            failure: Some(if *is_permanent {
                permanent_failure(failures, reason, delivery.now())
            } else {
                next_failure(failures, reason, delivery.now())
            }),
            registry_paused_until: delivery.now()
                + Millis::from_secs(pause.unwrap_or_default().min(PAUSE_MAX).as_secs()),
            ..before.cloned().unwrap_or_default()
        },
    };
    let is_followed = view.followed_images().iter().any(|it| it.series == *series);
    if is_followed || result.as_ref().is_err_and(|error| error.pause.is_some()) {
        delivery.write(Change::ImageCheck(series.to_string(), Some(Arc::new(record)))).await;
    }
    result.map_err(|error| error.reason)
}

async fn deploy(
    delivery: &Delivery,
    project: &ProjectName,
    version: u64,
    image: &str,
    newer: &KnownImage,
) {
    let view = delivery.node.view();
    let followed =
        view.followed_images().into_iter().find(|it| it.project == project && it.image == image);
    let request = followed.and_then(|it| request(&view, &it, newer));
    let Some(request) = request.filter(|it| it.if_version == Some(version)) else { return };
    let attempt = async {
        let dry_run = Deploy { dry_run: true, ..request.clone() };
        let plan = delivery
            .deployer
            .deploy(dry_run, true, ProjectRights::NONE)
            .await
            .map_err(|it| problem_text(&it))?
            .plan;
        let mut reasons = plan.services.iter().flat_map(|service| &service.reasons);
        if reasons.any(|it| {
            [ReplaceCause::Config, ReplaceCause::Secret, ReplaceCause::Network].contains(&it.cause)
        }) || plan.data.iter().any(|change| change.needs_confirmation())
        {
            return Err("that would change more than the image; deploy the project once".to_owned());
        }
        delivery
            .deployer
            .deploy(request, true, ProjectRights::NONE)
            .await
            .map_err(|it| problem_text(&it))
    };
    match attempt.await {
        Ok(deployed) => {
            info!(%project, image, tag = newer.tag, version = deployed.version, "deployed a newer image")
        }
        Err(reason) => {
            warn!(%project, image, reason, "can't deploy a newer image");
            let subject = format!("image {}:{}", split_tag(image).0, newer.tag);
            let record = FailedRolloutRecord {
                time: delivery.now(),
                version,
                subject,
                reason,
                returned_to: None,
            };
            delivery.write(Change::FailedRollout(project.clone(), Some(Arc::new(record)))).await;
        }
    }
}

/// The request that changes nothing but the image, and runs the jobs that come before each version.
fn request(view: &NodeView, followed: &FollowedImage<'_>, newer: &KnownImage) -> Option<Deploy> {
    let deployment = view.state.deployments().get(followed.project)?;
    let (model, pinned) = followed.updated_model(newer)?;
    let services = || followed.services.iter().map(|it| it.name.to_string());
    // `fizz scale` is not undone.
    let scaled = followed.services.iter().filter_map(|spec| {
        let record = view
            .state
            .services()
            .get(&ServiceKey { project: followed.project.clone(), service: spec.name.clone() })?;
        let declared = model["services"][spec.name.as_str()]
            .pointer("/deploy/replicas")
            .or(model["services"][spec.name.as_str()].get("scale"));
        (u64::from(record.replicas) != declared.and_then(serde_json::Value::as_u64).unwrap_or(1))
            .then(|| (spec.name.to_string(), record.replicas))
    });
    let jobs = followed.services.iter().flat_map(|it| it.pre_rollout_jobs());
    let applied: BTreeSet<String> = services().chain(jobs.map(ToString::to_string)).collect();
    Some(Deploy {
        scale: scaled.collect(),
        model,
        working_dir: deployment.working_dir.clone(),
        files: deployment.files.clone(),
        services: applied.into_iter().collect(),
        no_deps: true,
        images: services().map(|name| (name, pinned.clone())).collect(),
        if_version: Some(deployment.version),
        ..Deploy::default()
    })
}
