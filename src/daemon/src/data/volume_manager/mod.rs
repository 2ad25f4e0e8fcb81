//! Copies volumes and bind-mounted paths to other nodes, and puts received copies in place. This node's state machine
//! decides on these tasks ([`fizz_node::BaseView::volume_tasks`]), and gets their results.
//!
//! The state machine *lists* the tasks that it wants in each view. A task is retried until it is *unlisted*: missing
//! from the latest view.

mod outgoing;
mod previews;
mod staging;
mod standby;
mod transfer;
mod undo;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_model::{Millis, NodeId, ServiceKey, WallTime};
use fizz_node::{NodeView, Request, VolumeAction, VolumeRequest, VolumeTask, leftover_data_name};
use fizz_runtime::Runtime;
use fizz_storage::{LockedVolume, VolumeStore};
use tokio::{sync::Semaphore, time::Instant};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{
    clock::Clock, containers::pauses::Pauses, data::data_watcher::DataWatcher, duty::Duty,
    members::Peers, node_handle::NodeHandle, services::Services,
};
pub(crate) use previews::PreviewCopies;
use transfer::Transfer;

/// The limits on concurrent pre-copies (rsync runs while the services still write) and on concurrent cleanups. Two
/// steps of a move have no limit, as stopped services wait for them: the last rsync pass, and the installation, which
/// renames the received copy into place.
const COPIES_MAX: usize = 2;
const CLEANUPS_MAX: usize = 1;

/// The time after which a task that is still listed runs again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The longest retry delay for a standby copy, which is kept on another node for failover and refreshed periodically.
/// An attempt may pause containers, so it is retried only after its refresh interval, `every`.
const REFRESH_RETRY_DELAY_MAX: Duration = Duration::from_secs(10 * 60);

/// The longest retry delay while no copy could take over, as there is none or it is outdated.
const URGENT_RETRY_DELAY: Duration = Duration::from_secs(30);

/// The retry delay for a snapshot or its removal. An attempt may pause containers, or fill the disk.
const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_secs(60);

/// The duty to run the tasks that the node lists.
pub(crate) struct VolumeManager {
    node: NodeHandle,
    peers: Peers,
    volumes: Arc<VolumeStore>,
    data: Arc<DataWatcher>,
    clock: Clock,
    copy_permits: Semaphore,
    cleanup_permits: Semaphore,
    runtime: Arc<dyn Runtime>,
    pauses: Pauses,
    /// When each holder last passed its check. A task ends with each new copy, and these times outlast it.
    holder_checks: Mutex<BTreeMap<HolderCheck, Instant>>,
}

/// A group, a node with a standby copy of it, and the deployments of its services.
type HolderCheck = (Vec<String>, NodeId, u64);

/// A task with the fields of its [`VolumeAction::Refresh`].
struct Refresh<'a> {
    task: &'a VolumeTask,
    to: NodeId,
    previous: Option<WallTime>,
    every: Millis,
    services: &'a [ServiceKey],
    cutoff: WallTime,
    deployments: u64,
}

impl Duty for VolumeManager {
    type Item = VolumeTask;

    // A run waits until its copy is due. A copy that is late has an alert of its own.
    const RUN_TIME_MAX: Option<Duration> = None;

    fn list(&self, view: &NodeView) -> Option<Vec<VolumeTask>> {
        Some(view.volume_tasks.clone())
    }

    /// A task is repeated until it is unlisted. `DiscardCopies` stays listed after its success, and so ends by itself.
    async fn run(&self, task: &VolumeTask, unlisted: &CancellationToken) -> Option<Duration> {
        let result = match self.attempt(task, unlisted).await {
            Some(Ok(_)) if matches!(task.action, VolumeAction::DiscardCopies { .. }) => {
                return None;
            }
            Some(Ok(time)) => self.report_success(task, time).await,
            Some(Err(why)) => Err(why),
            None => Ok(()),
        };
        if let Err(why) = result {
            warn!(volumes = ?task.group, action = ?task.action, why, "a volume task failed");
            drop(self.report(VolumeRequest::Finished(task.clone(), Err(why))).await);
        }
        Some(match &task.action {
            VolumeAction::Refresh { every, previous, cutoff, .. } => {
                let is_urgent = previous.is_none_or(|time| time < *cutoff);
                let delay_max =
                    if is_urgent { URGENT_RETRY_DELAY } else { REFRESH_RETRY_DELAY_MAX };
                Duration::from_millis(every.0).min(delay_max)
            }
            VolumeAction::Snapshot { .. } | VolumeAction::RemoveSnapshot { .. } => {
                SNAPSHOT_RETRY_DELAY
            }
            VolumeAction::Precopy { .. }
            | VolumeAction::LastPass { .. }
            | VolumeAction::CheckFailover { .. }
            | VolumeAction::Install { .. }
            | VolumeAction::Revert { .. }
            | VolumeAction::Empty { .. }
            | VolumeAction::SetAside { .. }
            | VolumeAction::DiscardCopies { .. } => RETRY_DELAY,
        })
    }

    async fn recover(&self) {
        self.unpause().await;
    }

    async fn shut_down(&self) {
        // A pause call may still be in flight, so the ids stay on disk and the next daemon unpauses them again.
        if let Err(error) = self.pauses.unpause().await {
            warn!(%error, "containers are still paused for a standby copy");
        }
    }
}

impl VolumeManager {
    pub(crate) fn new(services: &Services) -> Self {
        let runtime = Arc::clone(&services.runtime);
        Self {
            node: services.node.clone(),
            peers: services.peers.clone(),
            volumes: Arc::clone(&services.volumes),
            data: Arc::clone(&services.data),
            clock: services.clock,
            copy_permits: Semaphore::new(COPIES_MAX),
            cleanup_permits: Semaphore::new(CLEANUPS_MAX),
            pauses: Pauses {
                runtime: Arc::clone(&runtime),
                file: services.config.data_dir.join("paused-for-standby"),
            },
            runtime,
            holder_checks: Mutex::default(),
        }
    }

    /// Reports that a task is done. A copy counts only if what was copied is still the recorded data: until then the
    /// receiver keeps its previous copy.
    async fn report_success(&self, task: &VolumeTask, time: WallTime) -> Result<(), String> {
        if matches!(task.action, VolumeAction::LastPass { .. } | VolumeAction::Refresh { .. }) {
            self.data.verify(|name, _| task.group.iter().any(|volume| volume == name)).await?;
        }
        self.report(VolumeRequest::Finished(task.clone(), Ok(time))).await
    }

    /// One attempt of a task. `None` if the task was unlisted. That interrupts rsync, but no rename or removal.
    async fn attempt(
        &self,
        task: &VolumeTask,
        unlisted: &CancellationToken,
    ) -> Option<Result<WallTime, String>> {
        match task.action {
            VolumeAction::Precopy { to, .. } => {
                let _permit = unlisted.run_until_cancelled(self.copy_permits.acquire()).await?;
                let copied = unlisted.run_until_cancelled(self.prepare_move(task, to)).await?;
                Some(copied.map(|()| self.clock.now().wall))
            }
            VolumeAction::LastPass { to, .. } => {
                unlisted.run_until_cancelled(self.last_pass(Transfer::to_node(task, to))).await
            }
            VolumeAction::Refresh { to, previous, every, ref services, cutoff, deployments } => {
                let refresh = Refresh { task, to, previous, every, services, cutoff, deployments };
                self.refresh(&refresh, unlisted).await
            }
            VolumeAction::CheckFailover { ref services } => {
                let check = self.peers.check_own_services(services, &task.group);
                let checked = unlisted.run_until_cancelled(check).await?;
                let checked =
                    checked.map_err(self.peers.prefix_with_node_name(self.node.view().me));
                Some(checked.map(|()| self.clock.now().wall))
            }
            VolumeAction::Snapshot { time, ref services } => {
                self.snapshot(task, time, services, unlisted).await
            }
            VolumeAction::RemoveSnapshot { time } => self.remove_snapshot(task, time).await,
            VolumeAction::Revert { ref suffix, time } => self.revert(task, suffix, time).await,
            VolumeAction::Empty { time } => {
                self.for_each_volume(task, |volume| async move {
                    volume.set_aside(&leftover_data_name(volume.name(), time)).await
                })
                .await
            }
            VolumeAction::Install { copy } => {
                self.for_each_volume(task, |volume| async move { volume.install(copy).await }).await
            }
            VolumeAction::SetAside { since } => {
                self.for_each_volume(task, |volume| async move {
                    let kept = leftover_data_name(volume.name(), since);
                    info!(
                        volume = volume.name(),
                        kept, "another node now owns this data; setting it aside"
                    );
                    volume.set_aside(&kept).await
                })
                .await
            }
            VolumeAction::DiscardCopies { .. } => {
                let _permit = self.cleanup_permits.acquire().await;
                self.for_each_volume(task, |volume| async move { volume.discard_copies().await })
                    .await
            }
        }
    }

    /// Changes the files of each volume of a task, if the task is still listed once the volume is locked.
    async fn for_each_volume<'a, Change: Future<Output = Result<(), String>>>(
        &'a self,
        task: &VolumeTask,
        change: impl Fn(LockedVolume<'a>) -> Change,
    ) -> Option<Result<WallTime, String>> {
        for name in &task.volumes_with_files {
            let volume = self.volumes.lock(name).await;
            let view = self.node.view();
            if !view.volume_tasks.contains(task) {
                return None;
            }
            if let Err(why) = change(volume).await {
                return Some(Err(self.peers.prefix_with_node_name(view.me)(why)));
            }
        }
        Some(Ok(self.clock.now().wall))
    }

    async fn report(&self, request: VolumeRequest) -> Result<(), String> {
        let response = self.node.request(Request::Volume(Box::new(request))).await;
        response.map(drop).map_err(|refusal| refusal.to_string())
    }
}
