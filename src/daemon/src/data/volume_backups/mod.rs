//! Backups of volumes and bind mounts: runs this node's schedules and the API's requests.
//!
//! One backup or restore runs at a time. [`fizz_node::ConfiguredBackup`] decides which backups are due, and
//! [`fizz_storage::restic`] moves the data. The backup of the cluster's state is [`crate::backup`].

mod attempt;
mod context;
mod create;
mod creation;
mod damage;
mod data;
mod error;
mod events;
mod group_restore;
mod history;
mod member_restore;
mod notices;
mod origin;
mod plans;
mod removal;
mod repositories;
mod restore;
mod selection;
mod swap;
mod verify;

use std::{sync::Arc, time::Duration};

use fizz_api::{BackupAction, BackupJob, BackupOptions, Metrics};
use fizz_io::tick;
use fizz_model::spec::BackupRepository;
use fizz_node::{BackupSource, NodeView, Request, RuntimeStatus, VolumeRequest};
use fizz_storage::restic::Credentials;
use fizz_wire as wire;
use tokio::{
    sync::{Mutex, mpsc},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::{debug, warn};

use crate::{containers::pauses::Pauses, duty::Duty, services::Services, tasks::Tasks, upgrade};
use attempt::Attempt;
use context::{Context, find_configured, render};
use error::BackupError;
use group_restore::GroupRestore;
use history::{Entry, History};
use notices::EndedRestore;
use repositories::KnownRepositories;
use restore::Order;

/// How often schedules are checked, and containers that are left paused are unpaused.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// How long the check of a repository waits for other backups and checks.
const BUSY_TIMEOUT: Duration = Duration::from_secs(40);

/// How long a listing measures the snapshots that have no size yet. The next listing continues.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(20);

/// The number of requests that are in progress or waiting, and the capacity of their queue.
pub(crate) const JOBS_MAX: usize = 16;

/// Who asks for a backup.
enum Origin {
    Schedule,
    Person { name: Option<String> },
}

/// Runs backups and restores.
pub(crate) struct VolumeBackups {
    context: Context,
    metrics: Arc<Metrics>,
    /// Locked during a backup or restore.
    history: Mutex<History>,
}

impl VolumeBackups {
    pub(crate) fn new(services: &Services) -> Self {
        let Services { config, runtime, .. } = services;
        let context = Context {
            me: services.me,
            node_name: config.node.name.to_string(),
            runtime: Arc::clone(runtime),
            node: services.node.clone(),
            peers: services.peers.clone(),
            admin: Arc::clone(&services.admin),
            volumes: Arc::clone(&services.volumes),
            data: Arc::clone(&services.data),
            vault: Arc::clone(&services.vault),
            clock: services.clock,
            log: Arc::clone(&services.log),
            pauses: Pauses {
                runtime: Arc::clone(runtime),
                file: config.data_dir.join("paused-for-backup"),
            },
            repositories: KnownRepositories(config.data_dir.join("backup-repositories.json")),
            requests: TaskTracker::new(),
            verification_dir: config.data_dir.join("backup-verification"),
            cache_dir: config.data_dir.join("restic-cache"),
            run_dir: config.run_dir.join("restic"),
        };
        // A killed daemon may have left an SSH key. Usually there is no such directory.
        drop(std::fs::remove_dir_all(&context.run_dir));
        let history = Mutex::new(History::load(config.data_dir.join("volume-backups.json")));
        Self { context, metrics: Arc::clone(&services.metrics), history }
    }

    /// Runs the API's requests until the daemon stops.
    pub(crate) async fn serve(self: Arc<Self>, mut jobs: mpsc::Receiver<BackupJob>, tasks: Tasks) {
        let workers = tasks.group(JOBS_MAX);
        while let Some(job) = jobs.recv().await {
            let backups = Arc::clone(&self);
            workers.spawn("volume backup", async move { backups.run_job(job).await });
        }
    }
}

impl Duty for VolumeBackups {
    /// All schedules are one item, because a backup must be chosen and made under one lock of the history.
    type Item = ();

    const RUN_TIME_MAX: Option<Duration> = Some(Duration::from_hours(24));

    fn list(&self, _: &NodeView) -> Option<Vec<()>> {
        Some(vec![()])
    }

    /// Makes the backup that has been due for longest, if there is one.
    async fn run(&self, (): &(), _: &CancellationToken) -> Option<Duration> {
        let mut history = self.history.lock().await;
        if let Err(error) = self.context.pauses.release().await {
            debug!(%error, "containers are still paused for a backup");
        }
        let view = self.context.node.view();
        // A node that has just started may not know yet that its data is outdated.
        let is_ready = view.runtime == RuntimeStatus::Up
            && view.cluster.as_ref().is_none_or(|cluster| cluster.ready)
            && !upgrade::is_trial();
        let mut due = None;
        if is_ready {
            let plan = history.plan(&view, self.context.clock.now().wall);
            history.retain(&view, plan.own);
            due = plan.next_due;
            self.replicate(&mut history).await;
        }
        history.publish(&self.metrics).await;
        if let Some(source) = due {
            // `create` publishes the result as an event.
            drop(
                self.create(
                    &mut history,
                    &source,
                    None,
                    BackupOptions::default(),
                    Origin::Schedule,
                )
                .await,
            );
        }
        Some(tick::until_next(CHECK_INTERVAL))
    }

    async fn recover(&self) {
        // A killed daemon may have left the files of a verification.
        let _history = self.history.lock().await;
        restore::remove_staging(&self.context.verification_dir).await;
    }

    async fn shut_down(&self) {
        // Once the lock is free, restic has been killed. A pause call may still be in flight, so the ids stay on disk
        // and the next daemon unpauses them again.
        let _history = self.history.lock().await;
        if let Err(error) = self.context.pauses.unpause().await {
            warn!(%error, "containers stay paused until the daemon starts again");
        }
    }
}

impl VolumeBackups {
    /// Carries out a request. A reply can't be sent if the client has left, which is no error.
    async fn run_job(&self, BackupJob { source, repository, options, name, action }: BackupJob) {
        let is_configured = repository.is_none();
        let takes_turn = !matches!(
            action,
            BackupAction::List(_) | BackupAction::PlanCreate(_) | BackupAction::PlanRestore { .. }
        );
        let _request = takes_turn.then(|| self.context.requests.token());
        match action {
            BackupAction::List(reply) => {
                let list = async {
                    let (restic, _) = self.context.open(&source, repository)?;
                    let mut snapshots = selection::list(&self.context, &restic, &source).await?;
                    restic.inspect(&mut snapshots, INSPECTION_TIMEOUT).await;
                    Ok(snapshots.iter().map(render).collect())
                };
                drop(reply.send(self.describe("list the backups of", &source, list.await)));
            }
            BackupAction::Create(reply) => {
                let mut history = self.history.lock().await;
                if !reply.is_closed() {
                    let result = self.create(
                        &mut history,
                        &source,
                        repository,
                        options,
                        Origin::Person { name },
                    );
                    drop(reply.send(result.await));
                }
            }
            BackupAction::Check(reply) => drop(reply.send(self.check(&source, repository).await)),
            BackupAction::Restore { from, snapshot, reply } if self.is_group(&source) => {
                let order = Order::new(&source, &from, snapshot.as_deref(), options);
                let restore = async {
                    let restore = GroupRestore::prepare(&self.context, repository, order).await?;
                    restore.run(&self.history).await
                };
                drop(reply.send(self.conclude_restore(order, is_configured, restore.await).await));
            }
            BackupAction::Restore { from, snapshot, reply } => {
                let _history = self.history.lock().await;
                if reply.is_closed() {
                    return;
                }
                let order = Order::new(&source, &from, snapshot.as_deref(), options);
                let restore = async {
                    let (restic, _) = self.context.open(&from, repository)?;
                    restore::restore(&self.context, &restic, order).await
                };
                drop(reply.send(self.conclude_restore(order, is_configured, restore.await).await));
            }
            BackupAction::PlanCreate(reply) => {
                let plan = plans::backup(&self.context, &source, repository).await;
                drop(reply.send(self.describe("back up", &source, plan)));
            }
            BackupAction::PlanRestore { from, snapshot, reply } => {
                let order = Order::new(&source, &from, snapshot.as_deref(), options);
                let plan = plans::restore(&self.context, repository, order).await;
                drop(reply.send(self.describe("restore", &source, plan)));
            }
            BackupAction::Remove { snapshot, reply } => {
                let mut history = self.history.lock().await;
                if !reply.is_closed() {
                    drop(
                        reply.send(self.remove(&mut history, &source, repository, &snapshot).await),
                    );
                }
            }
        }
    }

    async fn create(
        &self,
        history: &mut History,
        source: &BackupSource,
        requested: Option<(BackupRepository, Credentials)>,
        options: BackupOptions,
        origin: Origin,
    ) -> Result<wire::VolumeBackedUp, String> {
        let (is_scheduled, name) = match origin {
            Origin::Schedule => (true, None),
            Origin::Person { name } => (false, name),
        };
        let context = &self.context;
        let mut unrecorded = Entry::default();
        let entry = self.entry(history, source, requested.is_some()).unwrap_or(&mut unrecorded);
        let attempt = Attempt { context, source, requested, options, name, is_scheduled, entry };
        let result = self.describe("back up", source, attempt.back_up().await);
        if is_scheduled {
            let was_empty = result.as_ref().is_ok_and(|done| done.mark.is_some());
            history
                .entry(&context.node.view(), source)
                .handle_ticks(context.clock.now().wall, was_empty);
        }
        self.replicate(history).await;
        history.publish(&self.metrics).await;
        events::backed_up(context, source, &result);
        result
    }

    /// Publishes the result of a restore as an event, and as a notice if it has failed.
    async fn conclude_restore(
        &self,
        Order { target, from, .. }: Order<'_>,
        is_configured: bool,
        result: Result<wire::VolumeRestored, BackupError>,
    ) -> Result<wire::VolumeRestored, String> {
        let error = result.as_ref().err();
        notices::restored(&self.context, EndedRestore { target, from, is_configured, error }).await;
        let result = self.describe("restore", target, result);
        events::restored(&self.context, target, &result);
        result
    }

    async fn remove(
        &self,
        history: &mut History,
        source: &BackupSource,
        requested: Option<(BackupRepository, Credentials)>,
        snapshot: &str,
    ) -> Result<wire::VolumeBackupRemoved, String> {
        let entry = self.entry(history, source, requested.is_some());
        let remove = async {
            let (restic, _) = self.context.open(source, requested)?;
            removal::remove(&self.context, &restic, source, snapshot, entry).await
        };
        let removed = self.describe("remove a backup of", source, remove.await)?;
        self.replicate(history).await;
        history.publish(&self.metrics).await;
        Ok(removed)
    }

    async fn check(
        &self,
        source: &BackupSource,
        requested: Option<(BackupRepository, Credentials)>,
    ) -> Result<wire::VolumeBackupChecked, String> {
        let Ok(mut history) = timeout(BUSY_TIMEOUT, self.history.lock()).await else {
            let busy = BackupError::Other("the node is busy with another backup".to_owned());
            return self.describe("check the repository of", source, Err(busy));
        };
        let context = &self.context;
        let options = BackupOptions::default();
        let mut unrecorded = Entry::default();
        let entry =
            self.entry(&mut history, source, requested.is_some()).unwrap_or(&mut unrecorded);
        let attempt =
            Attempt { context, source, requested, options, name: None, is_scheduled: false, entry };
        let result = attempt.check().await;
        self.replicate(&mut history).await;
        history.publish(&self.metrics).await;
        self.describe("back up", source, result)
    }

    fn is_group(&self, source: &BackupSource) -> bool {
        self.context.node.view().group_volume(source.as_str()).is_some()
    }

    /// The history of a source's backups. Only those to its configured repository have one.
    fn entry<'a>(
        &self,
        history: &'a mut History,
        source: &BackupSource,
        has_own_repository: bool,
    ) -> Option<&'a mut Entry> {
        let view = self.context.node.view();
        let is_configured = !has_own_repository && find_configured(&view, source).is_some();
        is_configured.then(|| history.entry(&view, source))
    }

    /// Writes new results to the replicated state. A write that is refused is repeated at the next check of schedules.
    async fn replicate(&self, history: &mut History) {
        for (volume, status) in history.unreplicated(&self.context.node.view()) {
            let request = Request::Volume(Box::new(VolumeRequest::BackupStatus { volume, status }));
            if let Err(refusal) = self.context.node.request(request).await {
                debug!(%refusal, "can't replicate a backup result yet");
            }
        }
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
}
