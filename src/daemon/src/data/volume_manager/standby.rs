//! Refreshes a standby copy. Pre-copy passes send most of the data while the containers run. The last pass runs while
//! they are paused, so the copy is crash-consistent. Between two refreshes the holder is checked regularly.

use std::time::Duration;

use fizz_io::lock;
use fizz_model::{Millis, MonotonicTime, RuntimeId, RuntimeState, WallTime};
use fizz_node::{VolumeRequest, sources::DataWriter};
use futures_util::future::OptionFuture;
use tokio::{
    sync::OwnedMutexGuard,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::{Refresh, VolumeManager, transfer::Transfer};
use crate::{
    containers::{paused_pass::PausedPass, pauses::wait_for_turn},
    data::volume_pass::PassKind,
};

/// The longest time for which containers are paused.
const PAUSE_MAX: Millis = Millis::from_secs(30);

/// The time between two checks that a holder could start the services.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// How often a copy is attempted in a row if containers start during its last pass, as they do after `fizz start`.
const ATTEMPTS_MAX: u32 = 5;

/// The end of a last pass that has not failed.
enum LastPass {
    /// The copy has the data of this moment.
    Complete(WallTime),
    /// A container has started or ended meanwhile, so the copy may have data of several moments.
    Disturbed,
}

/// A copy with the data of one moment.
pub(super) struct ConsistentCopy {
    /// That moment.
    pub(super) taken: WallTime,
    /// For how long containers were paused for it.
    pub(super) paused: Millis,
}

impl VolumeManager {
    /// Makes a new copy once it is due, and returns its time. `None` if `unlisted` is cancelled: the node no longer
    /// wants the task.
    pub(super) async fn refresh(
        &self,
        refresh: &Refresh<'_>,
        unlisted: &CancellationToken,
    ) -> Option<Result<WallTime, String>> {
        unlisted.run_until_cancelled(self.wait_until_due(refresh)).await?;
        let transfer = Transfer::to_node(refresh.task, refresh.to);
        let writers = DataWriter::all_of(refresh.services);
        let copied = self.copy_consistently(transfer, &writers, unlisted).await?;
        Some(copied.map(|copy| copy.taken))
    }

    /// Makes a copy with the data of one moment. `None` if `unlisted` is cancelled.
    pub(super) async fn copy_consistently(
        &self,
        transfer: Transfer<'_>,
        writers: &[DataWriter],
        unlisted: &CancellationToken,
    ) -> Option<Result<ConsistentCopy, String>> {
        let mut paused = Millis(0);
        for _ in 0..ATTEMPTS_MAX {
            let _guard = match unlisted.run_until_cancelled(self.prepare_pause(transfer)).await? {
                Ok(guard) => guard,
                Err(why) => return Some(Err(why)),
            };
            let mut pause = None;
            let copied = self.copy_while_paused(transfer, writers, &mut pause, unlisted).await;
            self.unpause().await;
            if let Some(began) = pause {
                paused = paused + (self.clock.now().monotonic - began);
            }
            match copied.transpose()? {
                Ok(LastPass::Complete(taken)) => return Some(Ok(ConsistentCopy { taken, paused })),
                Ok(LastPass::Disturbed) => {}
                Err(why) => return Some(Err(why)),
            }
        }
        Some(Err(format!("containers started during each of {ATTEMPTS_MAX} final passes")))
    }

    /// Copies the changes while the containers run, and then waits for the turn to pause them.
    async fn prepare_pause(&self, transfer: Transfer<'_>) -> Result<OwnedMutexGuard<()>, String> {
        // An update waits for its snapshot, so that does not wait for copies to other nodes.
        let _permit =
            OptionFuture::from(transfer.peer().map(|_| self.copy_permits.acquire())).await;
        let duration = self.precopy(transfer, PassKind::Changes).await?;
        if duration > PAUSE_MAX {
            return Err(format!(
                "a copy pass takes {duration}, but containers can be paused for at most {PAUSE_MAX}"
            ));
        }
        Ok(self.volumes.acquire_pause_mutex().await)
    }

    /// Waits until the next copy is due and the holder could start the services, and reports why it could not. A copy
    /// is due at once if the last one is outdated or was not verified, and after a failed check, as only a new copy clears the failure.
    async fn wait_until_due(&self, refresh: &Refresh<'_>) {
        let now = self.clock.now().wall;
        let mut due = match refresh.previous.filter(|time| !time.is_far_ahead_of(now)) {
            // The cutoff may be from another node's clock, and an earlier copy would be outdated, too.
            Some(time) if time < refresh.cutoff => refresh.cutoff.min(time + refresh.every),
            Some(time) => time + refresh.every,
            None => WallTime::default(),
        };
        loop {
            let delay = match self.check_holder(refresh).await {
                Ok(true) if self.clock.now().wall < due => {
                    Millis(due.0.saturating_sub(self.clock.now().wall.0))
                }
                Ok(_) => return,
                Err(failure) => {
                    drop(self.report(*failure).await);
                    due = WallTime::default();
                    refresh.every
                }
            };
            sleep(Duration::from_millis(delay.0).min(CHECK_INTERVAL)).await;
        }
    }

    /// Checks that the holder could take over, unless that was just done. Returns false if its copy is not verified. The
    /// error is the report for the node.
    async fn check_holder(&self, refresh: &Refresh<'_>) -> Result<bool, Box<VolumeRequest>> {
        let Refresh { task, to, services, deployments, .. } = *refresh;
        let checks = || lock(&self.holder_checks);
        checks().retain(|_, passed| passed.elapsed() < CHECK_INTERVAL);
        let key = (task.group.clone(), to, deployments);
        if checks().contains_key(&key) {
            return Ok(true);
        }
        let log =
            |why: &String| warn!(volumes = ?task.group, %why, "a node can't keep a standby copy");
        let mut is_verified = true;
        for volume in &task.volumes_with_files {
            let checked = self.peers.check_receiver(to, volume).await.inspect_err(log);
            is_verified &=
                checked.map_err(|why| VolumeRequest::Finished(task.clone(), Err(why)))?;
        }
        if let Some(volume) = task.group.first() {
            let checked = self.peers.check_services(to, volume, services).await.inspect_err(log);
            checked.map_err(|why| VolumeRequest::UnsuitableHolder(task.clone(), why))?;
        }
        checks().insert(key, Instant::now());
        Ok(is_verified)
    }

    /// `pause` is set to the time at which containers were paused, if any were.
    async fn copy_while_paused(
        &self,
        transfer: Transfer<'_>,
        writers: &[DataWriter],
        pause: &mut Option<MonotonicTime>,
        unlisted: &CancellationToken,
    ) -> Result<Option<LastPass>, String> {
        let is_running = |(_, state): &(RuntimeId, RuntimeState)| {
            matches!(state, RuntimeState::Running { paused: false, .. })
        };
        let running = self.states_of(writers).await?.into_iter().filter(is_running);
        let running: Vec<RuntimeId> = running.map(|(id, _)| id).collect();
        match unlisted.run_until_cancelled(wait_for_turn(&self.node, &running)).await {
            Some(turn) => turn?,
            None => return Ok(None),
        }
        let sources = self.open_sources(transfer.volumes).await?;
        let pass = PausedPass::begin(PAUSE_MAX);
        *pause = (!running.is_empty()).then(|| self.clock.now().monotonic);
        self.pauses.pause(&running).await.map_err(|error| error.to_string())?;
        let copy = async {
            let before = self.states_of(writers).await?;
            let copied = self.last_pass_over(transfer, &sources, &pass.progress).await;
            // A pass may fail because of the container's writes.
            if before.iter().any(is_running) || self.states_of(writers).await? != before {
                return Ok(LastPass::Disturbed);
            }
            copied.map(LastPass::Complete)
        };
        match pass.watch(unlisted.run_until_cancelled(copy)).await {
            Ok(copied) => copied.transpose(),
            Err(overrun) => {
                let to = self.node.view().name_of(self.receiver(transfer));
                Err(format!("the copy to {to} failed: {overrun}"))
            }
        }
    }

    /// The writers' containers in the runtime, with their states.
    async fn states_of(
        &self,
        writers: &[DataWriter],
    ) -> Result<Vec<(RuntimeId, RuntimeState)>, String> {
        let listed = self.runtime.list_containers(self.node.view().me).await;
        let mut containers = listed.map_err(|error| error.to_string())?;
        containers.retain(|container| writers.iter().any(|writer| writer.includes(container)));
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
