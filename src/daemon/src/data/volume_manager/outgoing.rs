//! Sends a volume group (the volumes and paths that move together) to another node, or to other names on this one.
//!
//! *Pre-copy* passes run while the services write. The *last pass* runs while they are stopped or paused, and verifies
//! and completes the copy.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use fizz_cluster::state::CopyProgress;
use fizz_model::{Millis, NodeId, WallTime};
use fizz_node::{VolumeRequest, VolumeTask, leftover_data_name};
use fizz_storage::{
    VolumeMetadata,
    rsync::{self, Outcome},
};
use tokio::time::sleep;

use super::{
    VolumeManager,
    staging::Staging,
    transfer::{Destination, Transfer},
};
use crate::{
    data::volume_pass::{self, LargeFiles, Pass, PassKind},
    members::{OutgoingPass, Source},
};

/// The maximum number of passes while the services run.
const PRECOPY_PASSES_MAX: u32 = 5;

/// Pre-copy ends after a pass that takes at most this long, as another one would gain little.
const SHORT_PASS: Millis = Millis::from_secs(1);

/// The time between two reports of a move's progress. Each is a write to the replicated state.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The buffer between the two sides of a pass within this node.
const PIPE_BYTES: usize = 256 * 1024;

impl VolumeManager {
    /// Does all that a move can do before its services stop: the new node gets the images and most of the data.
    pub(super) async fn prepare_move(&self, task: &VolumeTask, to: NodeId) -> Result<(), String> {
        let Some(volume) = task.group.first() else { return Ok(()) };
        let view = self.node.view();
        let moving = view.state.volume(volume).and_then(|record| record.last_move.as_ref());
        let services = moving.map(|moving| moving.services.clone()).unwrap_or_default();
        self.peers.check_services(to, volume, &services).await?;
        let transfer = Transfer { reported_move: Some(task), ..Transfer::to_node(task, to) };
        self.precopy(transfer, PassKind::Full).await?;
        // The copy may have taken hours, in which a service was updated or an image removed.
        self.peers.check_services(to, volume, &services).await
    }

    /// Copies the files while the services write to them, until passes stop getting shorter. `kind` is that of the
    /// first pass. Returns the duration of the latest pass.
    pub(super) async fn precopy(
        &self,
        transfer: Transfer<'_>,
        mut kind: PassKind,
    ) -> Result<Millis, String> {
        let local_error = self.peers.prefix_with_node_name(self.node.view().me);
        rsync::check_installed().await.map_err(&local_error)?;
        let sources = self.open_sources(transfer.volumes).await?;
        let mut progress = CopyProgress::default();
        for source in &sources {
            if let Some(to) = transfer.peer() {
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
                to: self.receiver(transfer),
                began: start.wall,
                kind,
                sent_bytes: &sent_bytes,
                stream_bytes: &AtomicU64::new(0),
            };
            kind = PassKind::Changes;
            let outcome = self.send_with_progress(transfer, &sources, &pass, progress).await?;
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
    pub(super) async fn last_pass(&self, transfer: Transfer<'_>) -> Result<WallTime, String> {
        let sources = self.open_sources(transfer.volumes).await?;
        self.last_pass_over(transfer, &sources, &AtomicU64::new(0)).await
    }

    /// Like [`Self::last_pass`], and increases `progress` as long as the pass advances.
    pub(super) async fn last_pass_over(
        &self,
        transfer: Transfer<'_>,
        sources: &[Source],
        progress: &AtomicU64,
    ) -> Result<WallTime, String> {
        let began = self.clock.now().wall;
        let sent_bytes = AtomicU64::new(0);
        let pass = OutgoingPass {
            to: self.receiver(transfer),
            began,
            kind: PassKind::Last,
            sent_bytes: &sent_bytes,
            stream_bytes: progress,
        };
        self.send(transfer, sources, &pass).await.map(|_| began)
    }

    pub(super) fn receiver(&self, transfer: Transfer<'_>) -> NodeId {
        transfer.peer().unwrap_or_else(|| self.node.view().me)
    }

    pub(super) async fn open_sources(&self, volumes: &[String]) -> Result<Vec<Source>, String> {
        let mut sources = vec![];
        for volume in volumes {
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
        transfer: Transfer<'_>,
        sources: &[Source],
        pass: &OutgoingPass<'_>,
    ) -> Result<Outcome, String> {
        let mut worst = Outcome::Complete;
        for source in sources {
            let outcome = match transfer.to {
                Destination::Node(_) => self.peers.send_pass(source, pass).await,
                Destination::Snapshot(time) => {
                    let copy = leftover_data_name(&source.volume, time);
                    self.send_locally(source, &copy, source.facts.for_earlier_copy(), pass).await
                }
                Destination::Staging(staging) => {
                    let copy = staging.name_of(&source.volume)?;
                    self.send_locally(source, copy, Staging::facts(&source.facts), pass).await
                }
            };
            worst = worst.max(outcome?);
        }
        Ok(worst)
    }

    async fn send_with_progress(
        &self,
        transfer: Transfer<'_>,
        sources: &[Source],
        pass: &OutgoingPass<'_>,
        progress: CopyProgress,
    ) -> Result<Outcome, String> {
        let Some(task) = transfer.reported_move else {
            return self.send(transfer, sources, pass).await;
        };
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
            outcome = self.send(transfer, sources, pass) => outcome,
            never = report_progress => never,
        }
    }

    /// Runs a pass from a volume to another name on this node.
    async fn send_locally(
        &self,
        source: &Source,
        copy: &str,
        facts: VolumeMetadata,
        outgoing: &OutgoingPass<'_>,
    ) -> Result<Outcome, String> {
        let pass =
            Pass { facts, began_ms: outgoing.began.0, kind: outgoing.kind, standby_copy_ms: None };
        let programs = &self.peers.rsync_programs();
        let copy = self.volumes.lock(copy).await;
        let (near, mut far) = tokio::io::duplex(PIPE_BYTES);
        let mut near = outgoing.counted(near);
        let sender = volume_pass::Sender {
            programs,
            tree: &source.tree,
            pass: &pass,
            sent_bytes: outgoing.sent_bytes,
        };
        // Each side closes its end when it is done. The sender also learns why the receiver has failed.
        let received = pass.clone();
        let send = async move { sender.send(&mut near, LargeFiles::Patch).await };
        let receive = async move {
            volume_pass::receive(&mut far, programs, &copy, received, LargeFiles::Patch).await
        };
        let (sent, _) = tokio::join!(send, receive);
        sent.map_err(|error| self.peers.describe_error(outgoing.to, error))
    }
}
