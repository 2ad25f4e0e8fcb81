//! Refreshes a *standby copy*: a periodic copy of a volume on another node, for failover. Pre-copy *passes* (runs of
//! rsync) send most of the data while the containers run. The last pass runs while they are paused, so the copy is
//! crash-consistent.

use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::VolumeManager;
use crate::{
    daemon::members::Source,
    model::{Millis, NodeId, RuntimeId, RuntimeState, ServiceKey, WallTime},
    node::VolumeTask,
};

/// The longest time for which containers are paused.
const PAUSE_MAX: Millis = Millis::from_secs(30);

impl VolumeManager {
    /// Makes a new copy once it is `due`, and returns its time. `None` if `unlisted` is cancelled: the node no longer
    /// wants the task.
    pub(super) async fn refresh(
        &self,
        task: &VolumeTask,
        (to, due, services): (NodeId, WallTime, &[ServiceKey]),
        unlisted: &CancellationToken,
    ) -> Option<Result<WallTime, String>> {
        let precopy = async {
            sleep(Duration::from_millis(due.0.saturating_sub(self.clock.now().wall.0))).await;
            let _permit = self.copy_permits.acquire().await;
            let (sources, duration) = self.precopy(task, to).await?;
            if PAUSE_MAX < duration {
                return Err(format!(
                    "a pass takes {duration}, and containers are paused for {PAUSE_MAX} at most"
                ));
            }
            Ok((sources, self.daemon.volumes.acquire_pause_mutex().await))
        };
        let (sources, _guard) = match unlisted.run_until_cancelled(precopy).await? {
            Ok(precopied) => precopied,
            Err(why) => return Some(Err(why)),
        };
        let copied = self.copy_while_paused(&sources, to, services, unlisted).await;
        self.unpause().await;
        copied.transpose()
    }

    async fn copy_while_paused(
        &self,
        sources: &[Source],
        to: NodeId,
        services: &[ServiceKey],
        unlisted: &CancellationToken,
    ) -> Result<Option<WallTime>, String> {
        let is_running = |(_, state): &(RuntimeId, RuntimeState)| {
            matches!(state, RuntimeState::Running { paused: false, .. })
        };
        let running = self.states_of(services).await?.into_iter().filter(is_running);
        let running: Vec<RuntimeId> = running.map(|(id, _)| id).collect();
        self.pauses.pause(&running).await.map_err(|error| error.to_string())?;
        let copy = async {
            let before = self.states_of(services).await?;
            let time = self.complete_copy(sources, to).await?;
            if before.iter().any(is_running) || self.states_of(services).await? != before {
                return Err("a container has started during the last pass".to_owned());
            }
            Ok(time)
        };
        match timeout(Duration::from_millis(PAUSE_MAX.0), unlisted.run_until_cancelled(copy)).await
        {
            Ok(copied) => copied.transpose(),
            Err(_) => Err(format!(
                "the last pass takes longer than the {PAUSE_MAX} for which containers are paused"
            )),
        }
    }

    /// The containers of these services in the runtime, with their states.
    async fn states_of(
        &self,
        services: &[ServiceKey],
    ) -> Result<Vec<(RuntimeId, RuntimeState)>, String> {
        let listed = self.runtime.list_containers(self.view().me).await;
        let mut containers = listed.map_err(|error| error.to_string())?;
        containers.retain(|c| {
            services.iter().any(|key| key.project == c.project && key.service == c.service)
        });
        containers.sort_by(|a, b| a.runtime_id.cmp(&b.runtime_id));
        Ok(containers
            .into_iter()
            .map(|container| (container.runtime_id, container.state))
            .collect())
    }

    /// Unpauses what this or an earlier daemon has paused, until that succeeds.
    pub(super) async fn unpause(&self) {
        while let Err(error) = self.pauses.release().await {
            warn!(%error, "containers are still paused for a standby copy");
            sleep(Duration::from_secs(1)).await;
        }
    }
}
