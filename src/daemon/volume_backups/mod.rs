//! Backups of volumes and bind mounts: runs this node's schedules and the API's requests.
//!
//! One backup or restore runs at a time. [`crate::node::ConfiguredBackup`] decides which backups are due, and
//! [`crate::storage::restic`] moves the data. The backup of the cluster's state is [`super::backup`].

mod context;
mod create;
mod data;
mod error;
mod history;
mod restore;

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{Mutex, mpsc},
    time::sleep,
};
use tracing::{debug, info, warn};

use super::{config::Config, executor::ExecutorContext, pauses::Pauses, tasks::Tasks, upgrade};
use crate::{
    api::{
        BackupAction, BackupJob, EventLog, Metrics,
        wire::{self, EventKind},
    },
    model::spec::BackupRepository,
    node::{BackupSource, RuntimeStatus},
    storage::restic::Credentials,
};
use context::{Context, find_configured, render};
use error::BackupError;
use history::History;

/// How often schedules are checked, and containers that are left paused are unpaused.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The number of requests that are in progress or waiting, and the capacity of their queue.
const JOBS_MAX: usize = 16;

/// Runs backups and restores.
struct VolumeBackups {
    context: Context,
    log: Arc<EventLog>,
    metrics: Arc<Metrics>,
    /// Locked during a backup or restore.
    history: Mutex<History>,
}

/// Starts the tasks for backups, and returns the queue for the API's requests.
pub(super) fn start(
    config: &Config,
    shared: &ExecutorContext,
    metrics: &Arc<Metrics>,
    tasks: &Tasks,
) -> mpsc::Sender<BackupJob> {
    let runtime = Arc::clone(&shared.runtime);
    let backups = Arc::new(VolumeBackups {
        context: Context {
            node: shared.node,
            node_name: config.node.name.to_string(),
            runtime: Arc::clone(&runtime),
            daemon: shared.member_context.clone(),
            views: shared.view.clone(),
            vault: Arc::clone(&shared.vault),
            clock: shared.clock,
            pauses: Pauses { runtime, file: config.data_dir.join("paused-for-backup") },
            cache_dir: config.data_dir.join("restic-cache"),
            run_dir: config.run_dir.join("restic"),
        },
        log: Arc::clone(&shared.log),
        metrics: Arc::clone(metrics),
        history: Mutex::new(History::load(config.data_dir.join("volume-backups.json"))),
    });
    // A killed daemon may have left an SSH key. Usually there is no such directory.
    drop(std::fs::remove_dir_all(&backups.context.run_dir));
    let (sender, mut jobs) = mpsc::channel(JOBS_MAX);
    let (stopping, workers) = (tasks.stopping(), tasks.group(JOBS_MAX));
    tasks.group(1).spawn_graceful("volume backups", async move {
        let accept = async {
            while let Some(job) = jobs.recv().await {
                let backups = Arc::clone(&backups);
                workers.spawn("volume backup", async move { backups.run_job(job).await });
            }
        };
        let work = async { tokio::join!(accept, backups.follow_schedules()) };
        stopping.run_until_cancelled(work).await;
        // Once the lock is free, restic has been killed. A pause call may still be in flight, so the ids stay on disk
        // and the next daemon unpauses them again.
        let _history = backups.history.lock().await;
        if let Err(error) = backups.context.pauses.unpause().await {
            warn!(%error, "containers stay paused until the daemon starts again");
        }
    });
    sender
}

impl VolumeBackups {
    async fn follow_schedules(&self) {
        loop {
            self.check_schedules().await;
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn check_schedules(&self) {
        let mut history = self.history.lock().await;
        if let Err(error) = self.context.pauses.release().await {
            debug!(%error, "containers are still paused for a backup");
        }
        let view = self.context.view();
        // A node that has just started may not know yet that its data is outdated.
        let is_ready = view.runtime == RuntimeStatus::Up
            && view.cluster.as_ref().is_none_or(|cluster| cluster.ready)
            && !upgrade::is_trial();
        let due = is_ready.then(|| history.next_due(&view, self.context.clock.now().wall));
        history.publish(&self.metrics).await;
        if let Some(source) = due.flatten() {
            // `create` publishes the result as an event.
            drop(self.create(&mut history, &source, None, true).await);
        }
    }

    /// Carries out a request. A reply can't be sent if the client has left, which is no error.
    async fn run_job(&self, BackupJob { source, repository, action }: BackupJob) {
        match action {
            BackupAction::List(reply) => {
                let list = async {
                    let (restic, _) = self.context.open(&source, repository)?;
                    Ok(restic.snapshots(source.as_str()).await?.iter().map(render).collect())
                };
                drop(reply.send(self.describe("list the backups of", &source, list.await)));
            }
            BackupAction::Create(reply) => {
                let mut history = self.history.lock().await;
                if !reply.is_closed() {
                    drop(reply.send(self.create(&mut history, &source, repository, false).await));
                }
            }
            BackupAction::Restore { from, snapshot, reply } => {
                let _history = self.history.lock().await;
                if reply.is_closed() {
                    return;
                }
                let restore = async {
                    let (restic, _) = self.context.open(&from, repository)?;
                    let id = snapshot.as_deref();
                    restore::restore(&self.context, &restic, &source, &from, id).await
                };
                let result = self.describe("restore", &source, restore.await);
                let outcome = result.as_ref().map(|done| (&done.snapshot.id, &done.warnings));
                self.report(EventKind::VolumeRestore, &source, outcome);
                drop(reply.send(result));
            }
        }
    }

    async fn create(
        &self,
        history: &mut History,
        source: &BackupSource,
        repository: Option<(BackupRepository, Credentials)>,
        is_scheduled: bool,
    ) -> Result<wire::VolumeBackedUp, String> {
        let is_configured =
            repository.is_none() && find_configured(&self.context.view(), source).is_some();
        let result = create::create(&self.context, source, repository).await;
        let result = self.describe("back up", source, result);
        if is_configured || is_scheduled {
            history.record(source, result.is_ok(), is_scheduled, self.context.clock.now().wall);
            history.publish(&self.metrics).await;
        }
        let outcome = result.as_ref().map(|done| (&done.snapshot, &done.warnings));
        self.report(EventKind::VolumeBackup, source, outcome);
        result
    }

    /// Puts an error into words that name the data and this node.
    fn describe<T>(
        &self,
        verb: &str,
        source: &BackupSource,
        result: Result<T, BackupError>,
    ) -> Result<T, String> {
        let node = &self.context.node_name;
        result.map_err(|error| format!("can't {verb} `{source}` on node `{node}`: {error}"))
    }

    /// Publishes the event for a snapshot with its warnings, or for an error.
    fn report(
        &self,
        kind: EventKind,
        source: &BackupSource,
        outcome: Result<(&String, &Vec<String>), &String>,
    ) {
        let (state, reason) = match outcome {
            Ok((snapshot, warnings)) => {
                let reason = [&[format!("snapshot {snapshot}")], &warnings[..]].concat().join("; ");
                info!(name = %source, reason, "{kind} succeeded");
                ("succeeded", reason)
            }
            Err(reason) => {
                warn!(name = %source, reason, "{kind} failed");
                ("failed", reason.clone())
            }
        };
        let view = self.context.view();
        let project = view.projects.values().find(|p| source.services(p).next().is_some());
        self.log.append(wire::Event {
            at_ms: self.context.clock.now().wall.0,
            kind,
            project: project.map(|project| project.name.to_string()),
            name: Some(source.to_string()),
            state: Some(state.to_owned()),
            reason: Some(reason),
            ..wire::Event::default()
        });
    }
}
