//! Image pulls: decides whether to pull, and reports the progress. Containers that wait for the same image share one
//! pull.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use fizz_api::PullTimes as _;
use fizz_model::{
    BlobDigest, ClusterImage, ImageId, ProjectName, ServiceKey,
    spec::{MountKind, PullPolicy},
};
use fizz_node::{Activity, Failure, Launch};
use fizz_registry::engine_name;
use fizz_runtime::Progress;
use fizz_wire as wire;
use futures_util::FutureExt;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};
use tracing::{debug, info};

use super::{
    ExecutorState,
    failure::{permanent_failure, pull_failure, runtime_failure},
    login::Login,
};

/// The number of queued progress updates of the runtime.
const PROGRESS_QUEUE_MAX: usize = 64;

/// The shortest interval between progress events of a layer. A change of its status is reported at once.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// How long a pull continues for which no container waits.
const PREFETCH_TIMEOUT: Duration = Duration::from_secs(60);

/// Where an image is pulled from.
#[derive(Clone, Copy)]
enum Source {
    /// The registry in its name.
    Registry,
    /// The image stores of the cluster's nodes, by this digest.
    Cluster(BlobDigest),
}

/// The image of a container to create, which the runtime has.
pub(super) struct LaunchImage {
    /// The specified reference, or another one if that refers to a different image now.
    pub(super) name: String,
    pub(super) id: ImageId,
}

impl ExecutorState {
    /// Makes sure that the images of the container to create (`launch`) are present.
    pub(super) async fn ensure_images(
        self: &Arc<Self>,
        launch: &Launch,
    ) -> Result<LaunchImage, Failure> {
        self.fetch_file_sets(launch).await?;
        for mount in &launch.spec.mounts {
            if let MountKind::Image { image, .. } = &mount.kind
                && self.find_image(image).await?.is_none()
            {
                self.pull(launch, image).await?;
            }
        }
        let reference = &launch.spec.image;
        if let Some(image) = launch.image.as_ref().and_then(ClusterImage::from_image_id) {
            let name = engine_name(reference, image.digest, launch.spec.platform.as_deref());
            let id = match self.find_image(&name).await? {
                Some(id) => id,
                None => self.pull_from(launch, &name, Source::Cluster(image.digest)).await?,
            };
            return Ok(LaunchImage { name, id });
        }
        if let Some(pin) = &launch.image {
            return self.ensure_pinned_image(launch, pin).await;
        }
        let current = self.find_image(reference).await?;
        let must_pull = self.must_pull(launch, current.is_some()).await?;
        let id = match current {
            Some(current) if !must_pull => current,
            Some(_) | None => self.pull(launch, reference).await?,
        };
        Ok(LaunchImage { name: reference.clone(), id })
    }

    /// Pulls the images of a service that this node may soon run. A launch then joins the pull, or finds the images.
    pub(super) async fn prefetch_images(self: Arc<Self>, service: ServiceKey) {
        // The node may have answered again while this waited for its turn.
        let launch = Some(self.node.view())
            .filter(|view| view.unreachable().next().is_some())
            .and_then(|view| view.trial_launch(&service));
        let Some(launch) = launch else { return };
        if let Ok(Err(failure)) = timeout(PREFETCH_TIMEOUT, self.ensure_images(&launch)).await {
            debug!(%service, reason = %failure.reason, "can't pull an image ahead of a failover");
        }
    }

    pub(super) async fn find_image(&self, reference: &str) -> Result<Option<ImageId>, Failure> {
        let image = self.runtime.image(reference).await.map_err(runtime_failure)?;
        Ok(image.map(|image| image.id))
    }

    async fn must_pull(&self, launch: &Launch, is_present: bool) -> Result<bool, Failure> {
        let reference = &launch.spec.image;
        match launch.pull {
            PullPolicy::Always => Ok(true),
            PullPolicy::Missing => Ok(!is_present),
            PullPolicy::Never | PullPolicy::Build if is_present => Ok(false),
            PullPolicy::Never => Err(permanent_failure(format!(
                "image `{reference}` is not on this node, and `pull_policy: never` forbids pulling it"
            ))),
            PullPolicy::Build => Err(permanent_failure(format!(
                "image `{reference}` is not on this node; build it with `fizz build`"
            ))),
            PullPolicy::OlderThanSeconds(seconds) => {
                let last_pull = self.pull_times.last_pull(reference).await;
                let now = self.clock.now().wall.0;
                let is_recent = last_pull
                    .is_some_and(|time| now.saturating_sub(time.0) < seconds.saturating_mul(1000));
                Ok(!is_present || !is_recent)
            }
        }
    }

    pub(super) async fn pull(
        self: &Arc<Self>,
        launch: &Launch,
        image: &str,
    ) -> Result<ImageId, Failure> {
        self.pull_from(launch, image, Source::Registry).await
    }

    /// Pulls an image, or waits for a pull of it that is in progress.
    async fn pull_from(
        self: &Arc<Self>,
        launch: &Launch,
        image: &str,
        source: Source,
    ) -> Result<ImageId, Failure> {
        self.report_activity(launch, Activity::Pulling).await;
        let image = image.to_owned();
        let platform = launch.spec.platform.clone();
        let key = (image.clone(), platform.clone());
        let inner = Arc::clone(self);
        let project = launch.service.project.clone();
        self.pulls.join(key, move || inner.run_pull(project, image, platform, source).boxed()).await
    }

    /// The events of a pull belong to the project that has started it.
    async fn run_pull(
        self: Arc<Self>,
        project: ProjectName,
        image: String,
        platform: Option<String>,
        source: Source,
    ) -> Result<ImageId, Failure> {
        info!(image, "pulling");
        let (sender, progress) = mpsc::channel(PROGRESS_QUEUE_MAX);
        let platform = platform.as_deref();
        let pull = match source {
            Source::Registry => self.pull_from_registry(&image, platform, sender).boxed(),
            Source::Cluster(digest) => {
                self.import_cluster_image(digest, &image, platform, sender).boxed()
            }
        };
        let (result, ()) =
            futures_util::join!(pull, self.forward_progress(&project, &image, progress));
        let last_progress = match &result {
            Ok(id) => wire::Progress {
                status: "pulled".to_owned(),
                image: Some(id.to_string()),
                ..wire::Progress::default()
            },
            Err(failure) => {
                let status = format!("failed: {}", failure.reason);
                wire::Progress { status, ..wire::Progress::default() }
            }
        };
        let reason = result.as_ref().err().map(|failure| failure.reason.to_string());
        self.report_progress(&project, &image, last_progress, reason);
        result
    }

    async fn pull_from_registry(
        &self,
        image: &str,
        platform: Option<&str>,
        progress: mpsc::Sender<Progress>,
    ) -> Result<ImageId, Failure> {
        let login = self.logins.login(image).await?;
        let credentials = login.as_ref().map(Login::credentials);
        let pulled = self.runtime.pull(image, platform, credentials, progress).await;
        let id = pulled.map_err(|error| {
            let now = self.clock.now().wall;
            let hint = login.as_ref().and_then(|login| login.expiry_hint(&error, now));
            pull_failure(&error, hint)
        })?;
        self.pull_times.record_pull(image).await;
        Ok(id)
    }

    /// Reports the runtime's progress until the pull ends, but not more often than [`PROGRESS_INTERVAL`] allows.
    async fn forward_progress(
        &self,
        project: &ProjectName,
        image: &str,
        mut updates: mpsc::Receiver<Progress>,
    ) {
        // The last reported status of each layer.
        let mut reported: BTreeMap<Option<String>, (String, Instant)> = BTreeMap::new();
        while let Some(progress) = updates.recv().await {
            let last = reported.get(&progress.layer);
            let is_due = last.is_none_or(|(status, reported_at)| {
                *status != progress.status || reported_at.elapsed() >= PROGRESS_INTERVAL
            });
            if is_due {
                reported.insert(progress.layer.clone(), (progress.status.clone(), Instant::now()));
                self.report_progress(project, image, progress.into(), None);
            }
        }
    }

    fn report_progress(
        &self,
        project: &ProjectName,
        image: &str,
        progress: wire::Progress,
        reason: Option<String>,
    ) {
        self.log.append(wire::Event {
            at_ms: self.clock.now().wall.0,
            kind: wire::EventKind::ImageProgress,
            project: Some(project.to_string()),
            name: Some(image.to_owned()),
            state: Some(progress.status.clone()),
            progress: Some(progress),
            reason,
            ..wire::Event::default()
        });
    }
}
