//! Sends a volume group (the volumes and paths that move together) to another node.
//!
//! *Pre-copy* passes run while the services write. The *last pass* runs while they are stopped or paused, and verifies
//! and completes the copy.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use fizz_cluster::state::CopyProgress;
use fizz_model::{Millis, NodeId, WallTime};
use fizz_node::{VolumeAction, VolumeRequest, VolumeTask};
use fizz_storage::rsync::{self, Outcome};
use tokio::time::sleep;

use super::VolumeManager;
use crate::{
    data::volume_pass::PassKind,
    members::{OutgoingPass, Source},
};

/// The maximum number of passes while the services run.
const PRECOPY_PASSES_MAX: u32 = 5;

/// Pre-copy ends after a pass that takes at most this long, as another one would gain little.
const SHORT_PASS: Millis = Millis::from_secs(1);

/// The time between two reports of a move's progress. Each is a write to the replicated state.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

impl VolumeManager {
    /// Does all that a move can do before its services stop: the new node gets the images and most of the data.
    pub(super) async fn prepare_move(&self, task: &VolumeTask, to: NodeId) -> Result<(), String> {
        let Some(volume) = task.group.first() else { return Ok(()) };
        let view = self.node.view();
        let moving = view.state.volume(volume).and_then(|record| record.last_move.as_ref());
        let services = moving.map(|moving| moving.services.clone()).unwrap_or_default();
        self.peers.check_services(to, volume, &services).await?;
        self.precopy(task, to, PassKind::Full).await?;
        // The copy may have taken hours, in which a service was updated or an image removed.
        self.peers.check_services(to, volume, &services).await
    }

    /// Copies the files while the services write to them, until passes stop getting shorter. `kind` is that of the
    /// first pass. Returns the duration of the latest pass.
    pub(super) async fn precopy(
        &self,
        task: &VolumeTask,
        to: NodeId,
        mut kind: PassKind,
    ) -> Result<Millis, String> {
        let local_error = self.peers.prefix_with_node_name(self.node.view().me);
        rsync::check_installed().await.map_err(&local_error)?;
        let sources = self.open_sources(task).await?;
        let mut progress = CopyProgress::default();
        for source in &sources {
            if to != self.node.view().me {
                self.peers.check_receiver(to, &source.volume).await?;
            }
            let volume = self.volumes.lock(&source.volume).await;
            progress.total_bytes +=
                volume.measure(source.tree.root()).await.map_err(&local_error)?;
        }
        let mut previous = Millis(u64::MAX);
        loop {
            progress.pass += 1;
            let start = self.clock.now();
            let sent_bytes = AtomicU64::new(0);
            let pass = OutgoingPass {
                to,
                began: start.wall,
                kind,
                sent_bytes: &sent_bytes,
                stream_bytes: &AtomicU64::new(0),
            };
            kind = PassKind::Changes;
            let outcome = self.send_with_progress(task, &sources, &pass, progress).await?;
            let duration = self.clock.now().monotonic - start.monotonic;
            let has_converged = duration <= SHORT_PASS || duration.0 > previous.0 / 3 * 2;
            let is_last = progress.pass == PRECOPY_PASSES_MAX;
            match outcome {
                Outcome::Partial(why) if is_last => return Err(why),
                Outcome::Complete | Outcome::SourceFilesVanished if is_last || has_converged => {
                    return Ok(duration);
                }
                Outcome::Complete | Outcome::SourceFilesVanished | Outcome::Partial(_) => {
                    previous = duration
                }
            }
        }
    }

    /// Completes and verifies the copy while nothing writes to the files. Returns its time.
    pub(super) async fn last_pass(
        &self,
        task: &VolumeTask,
        to: NodeId,
    ) -> Result<WallTime, String> {
        self.last_pass_reporting(task, to, &AtomicU64::new(0)).await
    }

    /// Like [`Self::last_pass`], and increases `progress` as long as the pass advances.
    pub(super) async fn last_pass_reporting(
        &self,
        task: &VolumeTask,
        to: NodeId,
        progress: &AtomicU64,
    ) -> Result<WallTime, String> {
        let sources = self.open_sources(task).await?;
        let began = self.clock.now().wall;
        let sent_bytes = AtomicU64::new(0);
        let pass = OutgoingPass {
            to,
            began,
            kind: PassKind::Last,
            sent_bytes: &sent_bytes,
            stream_bytes: progress,
        };
        self.send(task, &sources, &pass).await.map(|_| began)
    }

    pub(super) async fn open_sources(&self, task: &VolumeTask) -> Result<Vec<Source>, String> {
        let mut sources = vec![];
        for volume in &task.volumes_with_files {
            let opened = self.volumes.lock(volume).await.open_source().await;
            let (path, facts) =
                opened.map_err(self.peers.prefix_with_node_name(self.node.view().me))?;
            let tree = self.volumes.source_tree(volume, path);
            sources.push(Source { volume: volume.clone(), tree, facts });
        }
        Ok(sources)
    }

    /// Sends a pass over all volumes, and returns the worst outcome.
    async fn send(
        &self,
        task: &VolumeTask,
        sources: &[Source],
        pass: &OutgoingPass<'_>,
    ) -> Result<Outcome, String> {
        let mut worst = Outcome::Complete;
        for source in sources {
            let outcome = if let VolumeAction::Snapshot { time, .. } = task.action {
                self.send_beside(source, time, pass).await
            } else {
                self.peers.send_pass(source, pass).await
            };
            worst = worst.max(outcome?);
        }
        Ok(worst)
    }

    async fn send_with_progress(
        &self,
        task: &VolumeTask,
        sources: &[Source],
        pass: &OutgoingPass<'_>,
        progress: CopyProgress,
    ) -> Result<Outcome, String> {
        let report_progress = async {
            loop {
                let sent_bytes = pass.sent_bytes.load(Ordering::Relaxed);
                let progress = CopyProgress { sent_bytes, ..progress };
                // Errors are ignored: if the node refuses reports, the task's final report fails, too.
                drop(self.report(VolumeRequest::Progress(task.clone(), progress)).await);
                sleep(PROGRESS_INTERVAL).await;
            }
        };
        tokio::select! {
            outcome = self.send(task, sources, pass) => outcome,
            never = report_progress, if matches!(task.action, VolumeAction::Precopy { .. }) => never,
        }
    }
}
