//! Makes a backup of a volume or bind mount with restic.
//!
//! A first pass copies the data while containers run. Then the containers that can write to it are paused, and a last
//! pass reads what has changed. So the snapshot is crash-consistent. If `x-fizz.backup` has a `before` command, that
//! command writes a dump instead, and one pass follows without a pause.

use std::{collections::BTreeMap, sync::atomic::AtomicU64, time::Duration};

use fizz_model::{
    Millis, ObservedContainer, ProjectName, RuntimeState, WallTime,
    spec::{BackupCommand, BackupSpec},
};
use fizz_node::BackupSource;
use fizz_runtime::{ExecRequest, labels};
use fizz_storage::restic::{
    Description, Mark, Pass, Restic, ResticError, Snapshot, Summary, written_files,
};
use fizz_wire::VolumeBackedUp;
use tokio::time::timeout;

use super::{
    context::{Context, find_configured},
    data::Data,
    error::BackupError,
    origin,
    repositories::Target,
    selection,
};
use crate::{
    containers::{commands, paused_pass::PausedPass, pauses::wait_for_turn},
    redaction::Redactors,
    tasks,
};

/// How often the passes are tried if a container starts or the repository is locked during the last one.
const ATTEMPTS_MAX: u32 = 3;

/// The time limit of `before`.
const BEFORE_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// What a backup is asked to be.
pub(super) struct Order {
    /// Its trigger and its name.
    pub(super) description: Description,
    /// Whether the backup fails if the data is empty or lost. Otherwise its snapshot is marked.
    pub(super) requires_data: bool,
    /// Whether unchanged files are read, too, because the previous backup may be damaged.
    pub(super) reads_all_files: bool,
}

/// A backup in progress.
struct Backup<'a> {
    context: &'a Context,
    source: &'a BackupSource,
    restic: &'a Restic,
    data: &'a Data,
    /// The defaults for all passes: a last pass without a pause, whose parent is the previous backup.
    pass: Pass<'a>,
    pause_timeout: Millis,
    order: Order,
    result: VolumeBackedUp,
}

pub(super) async fn create(
    context: &Context,
    source: &BackupSource,
    data: &Data,
    target: &Target,
    snapshots: &[Snapshot],
    order: Order,
) -> Result<VolumeBackedUp, BackupError> {
    let path =
        data.path.to_str().ok_or_else(|| BackupError::Other("its path is not UTF-8".to_owned()))?;
    let restic = &target.restic;
    let volume = source.as_str();
    let host = context.node_name.as_str();
    if let Some(name) = &order.description.name
        && let Some(other) =
            selection::named(&selection::list_related(context, restic, source).await?, name).next()
    {
        return Err(BackupError::NameTaken { name: name.clone(), id: other.id.clone() });
    }
    let mut unmarked = snapshots.iter().filter(|snapshot| snapshot.description.mark.is_none());
    let parent = unmarked.rfind(|s| s.hostname == host && s.paths == [path]);
    let parent = if order.reads_all_files { None } else { parent.map(|it| it.id.as_str()) };
    let view = context.node.view();
    let configured = find_configured(&view, source);
    let spec = configured.as_ref().map(|backup| backup.spec);
    let pause_timeout = spec.map_or(BackupSpec::PAUSE_TIMEOUT, |spec| spec.pause_timeout);
    let mut labels = project_labels(data);
    labels.extend(origin::tags(context, source).await?);
    let labels = &labels;
    let mut backup = Backup {
        context,
        source,
        restic,
        data,
        order,
        pass: Pass { volume, path, host, labels, parent, is_last: true, pause_timeout: None },
        pause_timeout,
        result: VolumeBackedUp {
            node_name: host.to_owned(),
            repository: target.repository.to_string(),
            is_new_repository: target.is_new,
            repository_warning: target.warning.clone(),
            ..VolumeBackedUp::default()
        },
    };
    let before = configured.as_ref().and_then(|c| Some((&c.project.name, c.spec.before.as_ref()?)));
    let summary = match before {
        Some((project, before)) => backup.with_dump(project, before).await?,
        None => backup.with_pause().await.map_err(|error| backup.mention_pause(error))?,
    };
    let mark = backup.order.description.mark;
    if mark.is_none()
        && let Err(error) = context.verify_data(source).await
    {
        return Err(backup.reject(&summary, error).await);
    }
    Ok(VolumeBackedUp {
        snapshot: summary.snapshot_id,
        bytes: summary.total_bytes_processed,
        mark: mark.map(|mark| mark.as_str().into()),
        ..backup.result
    })
}

/// The labels that tie a volume to its project. A restore into a new cluster needs them.
fn project_labels(data: &Data) -> BTreeMap<String, String> {
    let mut all = data.volume.as_ref().map(|volume| volume.labels.clone()).unwrap_or_default();
    all.retain(|name, _| [labels::PROJECT, labels::RESOURCE].contains(&name.as_str()));
    all
}

/// The container in which a backup's `before` runs.
pub(super) async fn before_container(
    context: &Context,
    source: &BackupSource,
    project: &ProjectName,
    BackupCommand { service, .. }: &BackupCommand,
) -> Result<ObservedContainer, BackupError> {
    let containers = context.runtime.list_containers(context.me).await?;
    let replica = source.replica(&context.node.view());
    let container = containers.into_iter().find(|container| {
        (&container.project, &container.service) == (project, service)
            && !container.one_off
            && replica.is_none_or(|slot| slot == container.slot)
            && matches!(container.state, RuntimeState::Running { paused: false, .. })
    });
    container.ok_or_else(|| {
        BackupError::Other(format!("`before` failed: `{service}` is not running on the node"))
    })
}

impl Backup<'_> {
    /// Looks at the data before it is read. If it is empty or lost, this fails or marks the snapshot.
    async fn judge(&mut self) -> Result<(), BackupError> {
        let view = self.context.node.view();
        let fault = if self.data.is_empty().await? {
            Some((Mark::Empty, BackupError::Empty))
        } else if self.source.lost_on(&view).contains(&view.me) {
            Some((Mark::Lost, BackupError::Lost))
        } else if self.source.may_be_outdated(&view) {
            let why = "its member is not healthy, so the data may lack writes of its group; see `fizz ps`";
            Some((Mark::Outdated, BackupError::Other(why.to_owned())))
        } else {
            self.context.verify_data(self.source).await.err().map(|error| (Mark::Lost, error))
        };
        match fault {
            Some((_, error)) if self.order.requires_data => return Err(error),
            Some((mark, error)) => {
                self.order.description.mark = Some(mark);
                // The other errors say no more than the mark.
                if let BackupError::Other(why) = error {
                    self.result.warnings.push(why);
                }
            }
            None => self.order.description.mark = None,
        }
        Ok(())
    }

    async fn with_dump(
        &mut self,
        project: &ProjectName,
        before: &BackupCommand,
    ) -> Result<Summary, BackupError> {
        // A dump may fill empty data, but must not be written among files that are not the data.
        if self.order.requires_data && !self.data.is_empty().await? {
            self.judge().await?;
        }
        self.run_before(project, before).await?;
        self.judge().await?;
        let path = self.data.path.clone();
        let size = tasks::blocking(move || written_files::size(&path)).await?;
        let description = self.description(size.map_err(BackupError::io("read", &self.data.path))?);
        let summary =
            self.restic.backup_described(self.pass, &description, &AtomicU64::new(0)).await?;
        if let Err(error) = self.check_not_emptied().await {
            return Err(self.reject(&summary, error).await);
        }
        self.result.added_bytes += summary.data_added;
        // A running database removes files at any time.
        let warning = summary.unreadable.as_ref().map(|why| format!("files are missing: {why}"));
        self.result.warnings.extend(warning);
        Ok(summary)
    }

    async fn run_before(
        &self,
        project: &ProjectName,
        before: &BackupCommand,
    ) -> Result<(), BackupError> {
        let runtime = &self.context.runtime;
        let container = before_container(self.context, self.source, project, before).await?;
        let failed = |why: String| BackupError::Other(format!("`before` failed: {why}"));
        let command = before.command.clone();
        let user = before.user.clone();
        let request = ExecRequest { command, user, ..ExecRequest::default() };
        let exec = runtime.exec(&container.runtime_id, request).await?;
        let redactors = Redactors::new(&self.context.node.views, &self.context.vault);
        let ended =
            commands::collect_output(exec.session, exec.exit_code, container.container, &redactors);
        let Ok(ended) = timeout(BEFORE_TIMEOUT, ended).await else {
            exec.kill.await?;
            return Err(failed(format!("timed out after {} s", BEFORE_TIMEOUT.as_secs())));
        };
        let commands::CommandOutput { status, output } = ended?;
        if status != Some(0) {
            let status = status.map_or_else(|| "unknown".to_owned(), |status| status.to_string());
            let is_denied = before.user.is_some() && output.contains("Permission denied");
            let advice = if is_denied {
                "; a new volume belongs to root, so remove `user` or change the volume's owner"
            } else {
                ""
            };
            return Err(failed(format!("exit status {status}: {}{advice}", output.trim())));
        }
        Ok(())
    }

    async fn with_pause(&mut self) -> Result<Summary, BackupError> {
        // A backup that must fail does so before it uploads anything.
        if self.order.requires_data {
            self.judge().await?;
        }
        let flushed = self.context.clock.now().wall;
        let path = self.data.path.clone();
        let flush = tasks::blocking(move || written_files::flush(&path)).await?;
        flush.map_err(BackupError::io("flush", &self.data.path))?;
        let mut parent = self.pass.parent.map(str::to_owned);
        let mut attempts = 0;
        loop {
            attempts += 1;
            if self.has_unpaused_writers().await? {
                let pass = Pass { parent: parent.as_deref(), is_last: false, ..self.pass };
                let summary = self.restic.backup(pass).await?;
                self.result.added_bytes += summary.data_added;
                parent = Some(summary.snapshot_id);
            }
            self.judge().await?;
            match self.last_pass(parent.as_deref(), flushed).await {
                Err(BackupError::NotPaused(_) | BackupError::Restic(ResticError::Locked(_)))
                    if attempts < ATTEMPTS_MAX => {}
                result => return result,
            }
        }
    }

    /// Adds to an error for how long containers were paused.
    fn mention_pause(&self, error: BackupError) -> BackupError {
        match self.result.paused_ms {
            Some(ms) if !matches!(error, BackupError::Overrun(..)) => {
                BackupError::Other(format!("{error}; containers were paused for {}", Millis(ms)))
            }
            Some(_) | None => error,
        }
    }

    /// Whether containers can write to the data. A pause for a standby copy (the volume's periodic copy to another
    /// node) does not count, so this waits for its end.
    async fn has_unpaused_writers(&self) -> Result<bool, BackupError> {
        let _guard = self.context.volumes.acquire_pause_mutex().await;
        Ok(!self.writers(None).await?.iter().all(ObservedContainer::is_paused))
    }

    /// Makes a snapshot while no container can write. Containers that a user has paused stay paused.
    async fn last_pass(
        &mut self,
        parent: Option<&str>,
        flushed: WallTime,
    ) -> Result<Summary, BackupError> {
        let guard = self.context.volumes.acquire_pause_mutex().await;
        let writers = self.writers(None).await?.into_iter().filter(|writer| !writer.is_paused());
        let ids: Vec<_> = writers.map(|writer| writer.runtime_id).collect();
        wait_for_turn(&self.context.node, &ids).await.map_err(BackupError::Other)?;
        let paused = PausedPass::begin(self.pause_timeout);
        let while_paused = async {
            self.context.pauses.pause(&ids).await?;
            let since = self.context.clock.now().wall;
            let summary =
                self.read_data(parent, flushed, (!ids.is_empty()).then_some(&paused)).await?;
            let checked = self.check_paused(since).await.and(self.check_not_emptied().await);
            Ok::<_, BackupError>((summary, checked))
        };
        let result = while_paused.await;
        if let Err(error) = self.context.pauses.release().await {
            self.result.warnings.push(format!("containers are still paused: {error}"));
        }
        drop(guard);
        if !ids.is_empty() {
            *self.result.paused_ms.get_or_insert(0) += paused.paused().0;
        }
        let (summary, checked) = result?;
        self.result.added_bytes += summary.data_added;
        let unreadable = summary.unreadable.clone().map(|why| ResticError::Failed(why).into());
        let Some(error) = checked.err().or(unreadable) else { return Ok(summary) };
        Err(self.reject(&summary, error).await)
    }

    /// Runs restic for the last pass. It has no limit unless containers are `paused` for it.
    async fn read_data(
        &self,
        parent: Option<&str>,
        flushed: WallTime,
        paused: Option<&PausedPass>,
    ) -> Result<Summary, BackupError> {
        let path = self.data.path.clone();
        let prepare = async {
            let size =
                tasks::blocking(move || written_files::mark_and_measure(&path, flushed)).await?;
            size.map(|bytes| self.description(bytes))
                .map_err(BackupError::io("read", &self.data.path))
        };
        let pass = Pass { parent, ..self.pass };
        let Some(paused) = paused else {
            return Ok(self
                .restic
                .backup_described(pass, &prepare.await?, &AtomicU64::new(0))
                .await?);
        };
        let description = paused.limit(prepare).await.map_err(BackupError::overrun)??;
        let pass =
            Pass { pause_timeout: Some(Duration::from_millis(self.pause_timeout.0)), ..pass };
        let backup = self.restic.backup_described(pass, &description, &paused.progress);
        Ok(paused.watch(backup).await.map_err(BackupError::overrun)??)
    }

    fn description(&self, bytes: u64) -> Description {
        Description { bytes: Some(bytes), ..self.order.description.clone() }
    }

    /// Keeps a snapshot from being restored, because of an error. Returns the error to report.
    async fn reject(&self, summary: &Summary, error: BackupError) -> BackupError {
        let id = &summary.snapshot_id;
        match self.restic.reject(self.pass.volume, self.pass.host, id).await {
            Ok(()) => error,
            Err(why) => BackupError::Other(format!(
                "{error}. Do not restore its snapshot {id:.8}, which could not be removed: {why}"
            )),
        }
    }

    /// Fails if the data has become empty although the snapshot is not marked.
    async fn check_not_emptied(&self) -> Result<(), BackupError> {
        if self.order.description.mark.is_none() && self.data.is_empty().await? {
            return Err(BackupError::Other("the data became empty during the backup".to_owned()));
        }
        Ok(())
    }

    /// Fails if a container that can write to the data runs unpaused now, or has exited after `since`.
    async fn check_paused(&self, since: WallTime) -> Result<(), BackupError> {
        match self.writers(Some(since)).await?.into_iter().find(|writer| !writer.is_paused()) {
            Some(writer) => Err(BackupError::NotPaused(writer.name)),
            None => Ok(()),
        }
    }

    async fn writers(
        &self,
        since: Option<WallTime>,
    ) -> Result<Vec<ObservedContainer>, BackupError> {
        // An end in the future was recorded while the clock was ahead.
        let is_since = |end: WallTime| {
            since.is_some_and(|since| {
                since <= end && !end.is_far_ahead_of(self.context.clock.now().wall)
            })
        };
        let users =
            self.data.users(&*self.context.runtime, self.context.me, Some(&is_since)).await?;
        Ok(users.into_iter().filter(|user| user.can_write).map(|user| user.container).collect())
    }
}
