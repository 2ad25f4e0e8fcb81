//! Removes what a preview that has ended or is refreshed has left on this node. Unlike `fizz down`, this also reaches a node that was offline.

use std::{io::ErrorKind, sync::Arc, time::Duration};

use fizz_cluster::state::DataKind;
use fizz_compose::host_paths::is_below;
use fizz_model::{ProjectName, git::default_folder};
use fizz_node::{
    NodeView, Request,
    sources::{PreviewStep, SourceRequest},
};
use fizz_registry::NodeImages;
use fizz_runtime::RuntimeError;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::Delivery;
use crate::{containers::executor::Executor, duty::Duty};

/// The pause after a success, in case a concurrent write has dropped the report, and after a failure.
const PAUSE: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// The duty to clean up after previews.
pub(crate) struct PreviewCleanup {
    pub(crate) delivery: Arc<Delivery>,
    pub(crate) executor: Executor,
    pub(crate) images: NodeImages,
}

impl Duty for PreviewCleanup {
    type Item = ProjectName;

    const DEBOUNCE: Duration = Duration::from_millis(500);

    fn list(&self, view: &NodeView) -> Option<Vec<ProjectName>> {
        Some(view.previews_to_clean().cloned().collect())
    }

    fn may_start(_: &ProjectName, running: &[ProjectName]) -> bool {
        running.is_empty()
    }

    async fn run(&self, project: &ProjectName, _: &CancellationToken) -> Option<Duration> {
        if let Err(error) = self.clean(project).await {
            warn!(%project, error, "can't remove what is left of a preview; retrying");
            return Some(RETRY_INTERVAL);
        }
        self.delivery.send(project.clone(), SourceRequest::Preview(PreviewStep::Cleaned)).await;
        Some(PAUSE)
    }
}

impl PreviewCleanup {
    async fn clean(&self, project: &ProjectName) -> Result<(), String> {
        let node = &self.delivery.node;
        let view = node.view();
        // The preview has no deployment, so another project mounts these. As with `fizz down -v`, they stay.
        let mounted = view.mounted_data();
        let own = view.state.all_data().filter(|(key, it)| {
            key.node == view.me && it.project == *project && !mounted.contains(&key.name)
        });
        let data: Vec<_> = own.map(|(key, it)| (key.name.clone(), it.kind.clone())).collect();
        let has_runtime = view.state.nodes().get(&view.me).is_some_and(|it| it.runtime.is_some());
        if has_runtime {
            self.executor.tear_down_with_volumes(project).await?;
        }
        // A preview that is refreshed needs its images again.
        if has_runtime && !view.state.sources().get(project).is_some_and(|it| it.is_clearing()) {
            self.images.remove_project(project).await.map_err(|error| error.to_string())?;
        }
        let folder = default_folder(project.as_str());
        if !mounted.iter().any(|name| is_below(name, &folder))
            && let Err(error) = tokio::fs::remove_dir_all(&folder).await
            && error.kind() != ErrorKind::NotFound
        {
            return Err(format!("{folder}: {error}"));
        }
        for (name, kind) in data {
            if matches!(kind, DataKind::Volume | DataKind::AnonymousVolume { .. }) {
                match self.delivery.runtime.remove_volume(&name).await {
                    Ok(()) | Err(RuntimeError::NotFound { .. }) => {}
                    Err(error) => return Err(format!("volume {name}: {error}")),
                }
            }
            node.request(Request::VolumeRemoved(name)).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}
