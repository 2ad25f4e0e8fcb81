//! Makes a backup of a volume or bind mount with restic.
//!
//! A first *pass* (one run of `restic backup`) copies the data while containers run. Then the containers that can write
//! to it are paused, and a last pass reads what has changed. So the snapshot is crash-consistent. If `x-fizz.backup`
//! has a `before` hook, that command writes a dump instead, and one pass follows without a pause.

use std::{collections::BTreeMap, time::Duration};

use fizz_model::{
    ObservedContainer, ProjectName, RuntimeState, WallTime,
    spec::{BackupHook, BackupSpec},
};
use fizz_node::BackupSource;
use fizz_runtime::{ExecRequest, labels};
use fizz_storage::restic::{Pass, Restic, ResticError, Summary, written_files};
use fizz_wire::VolumeBackedUp;
use tokio::time::{Instant, timeout};

use super::{
    context::{Context, find_configured},
    data::Data,
    error::BackupError,
    repositories::Target,
};
use crate::{containers::commands, tasks};

/// How often the passes are tried if a container starts or the repository is locked during the last one.
const ATTEMPTS_MAX: u32 = 3;

/// The time limit of `before`.
const HOOK_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// What a backup may contain.
#[derive(Clone, Copy)]
pub(super) struct Policy {
    /// Whether the backup fails if the data is empty, or is not the recorded data.
    pub(super) requires_data: bool,
}

/// A backup in progress.
struct Backup<'a> {
    context: &'a Context,
    restic: &'a Restic,
    data: &'a Data,
    /// The defaults for all passes: a last pass without a pause, whose parent is the previous backup.
    pass: Pass<'a>,
    pause_timeout: Duration,
    policy: Policy,
    result: VolumeBackedUp,
}

pub(super) async fn create(
    context: &Context,
    source: &BackupSource,
    data: &Data,
    target: &Target,
    policy: Policy,
) -> Result<VolumeBackedUp, BackupError> {
    let not_text = || BackupError::Other("its path is not UTF-8".to_owned());
    let (path, restic) = (data.path.to_str().ok_or_else(not_text)?, &target.restic);
    let snapshots = restic.snapshots(source.as_str()).await?;
    let (volume, host) = (source.as_str(), context.node_name.as_str());
    let parent = snapshots.iter().rfind(|s| s.hostname == host && s.paths == [path]);
    let parent = parent.map(|snapshot| snapshot.id.as_str());
    let view = context.view();
    let configured = find_configured(&view, source);
    let spec = configured.as_ref().map(|backup| backup.spec);
    let pause_timeout = spec.map_or(BackupSpec::PAUSE_TIMEOUT, |spec| spec.pause_timeout);
    let labels = &project_labels(data);
    let mut backup = Backup {
        context,
        restic,
        data,
        policy,
        pass: Pass { volume, path, host, labels, parent, is_last: true, pause_timeout: None },
        pause_timeout: Duration::from_millis(pause_timeout.0),
        result: VolumeBackedUp {
            node_name: host.to_owned(),
            repository: target.repository.to_string(),
            is_new_repository: target.is_new,
            repository_warning: target.warning.clone(),
            ..VolumeBackedUp::default()
        },
    };
    let hook = configured.as_ref().and_then(|c| Some((&c.project.name, c.spec.before.as_ref()?)));
    // A dump may fill empty data, so the passes decide about that.
    if policy.requires_data && !data.is_empty().await? {
        context.verify_data(source).await?;
    }
    let summary = match hook {
        Some((project, hook)) => backup.with_dump(project, hook).await?,
        None => backup.with_pause().await?,
    };
    if policy.requires_data
        && let Err(error) = context.verify_data(source).await
    {
        return Err(backup.reject(&summary, error).await);
    }
    let mut result = backup.result;
    (result.snapshot, result.bytes) = (summary.snapshot_id, summary.total_bytes_processed);
    Ok(result)
}

/// Removes the snapshots that are not backups, and the backups that `keep` does not keep. `has_files`: whether the
/// newest backup has any.
pub(super) async fn expire(
    context: &Context,
    source: &BackupSource,
    target: &Target,
    has_files: bool,
) -> Result<(), BackupError> {
    let (volume, host, view) = (source.as_str(), context.node_name.as_str(), context.view());
    target.restic.forget_first_passes(volume, host).await?;
    let spec = find_configured(&view, source).map(|backup| backup.spec);
    let spec = spec.filter(|spec| spec.repository.as_str() == target.repository.as_str());
    let Some(spec) = spec.filter(|spec| !spec.keep.is_empty()) else { return Ok(()) };
    if !has_files || source.lost_on(&view).contains(&view.me) {
        return Err(BackupError::Other("the data is empty or lost".to_owned()));
    }
    context.verify_data(source).await?;
    Ok(target.restic.apply_retention(volume, host, &spec.keep).await?)
}

/// The labels that tie a volume to its project. A restore into a new cluster needs them.
fn project_labels(data: &Data) -> BTreeMap<String, String> {
    let mut all = data.volume.as_ref().map(|volume| volume.labels.clone()).unwrap_or_default();
    all.retain(|name, _| [labels::PROJECT, labels::RESOURCE].contains(&name.as_str()));
    all
}

impl Backup<'_> {
    async fn with_dump(
        &mut self,
        project: &ProjectName,
        hook: &BackupHook,
    ) -> Result<Summary, BackupError> {
        let (runtime, service) = (&self.context.runtime, &hook.service);
        let containers = runtime.list_containers(self.context.node).await?;
        let container = containers.iter().find(|container| {
            (&container.project, &container.service) == (project, service)
                && !container.one_off
                && matches!(container.state, RuntimeState::Running { paused: false, .. })
        });
        let failed = |why: String| BackupError::Other(format!("`before` failed: {why}"));
        let container =
            container.ok_or_else(|| failed(format!("`{service}` is not running on the node")))?;
        let (command, user) = (hook.command.clone(), hook.user.clone());
        let request = ExecRequest { command, user, ..ExecRequest::default() };
        let exec = runtime.exec(&container.runtime_id, request).await?;
        let ended = timeout(HOOK_TIMEOUT, commands::collect_output(exec.session, exec.exit_code));
        let Ok(ended) = ended.await else {
            exec.kill.await?;
            return Err(failed(format!("timed out after {} s", HOOK_TIMEOUT.as_secs())));
        };
        let commands::CommandOutput { status, output } = ended?;
        if status != Some(0) {
            let status = status.map_or_else(|| "unknown".to_owned(), |status| status.to_string());
            return Err(failed(format!("exit status {status}: {}", output.trim())));
        }
        self.check_not_empty().await?;
        let summary = self.restic.backup(self.pass).await?;
        if let Err(error) = self.check_not_empty().await {
            return Err(self.reject(&summary, error).await);
        }
        self.result.added_bytes += summary.data_added;
        // A running database removes files at any time.
        let warning = summary.unreadable.as_ref().map(|why| format!("files are missing: {why}"));
        self.result.warnings.extend(warning);
        Ok(summary)
    }

    async fn with_pause(&mut self) -> Result<Summary, BackupError> {
        self.check_not_empty().await?;
        let (flushed, path) = (self.context.clock.now().wall, self.data.path.clone());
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
            match self.last_pass(parent.as_deref(), flushed).await {
                Err(BackupError::NotPaused(_) | BackupError::Restic(ResticError::Locked(_)))
                    if attempts < ATTEMPTS_MAX => {}
                Err(BackupError::Restic(ResticError::TimedOut(_))) => {
                    return Err(BackupError::Other(format!(
                        "the final pass took longer than {} ms; increase `pause_timeout`, or create a dump with `before`",
                        self.pause_timeout.as_millis()
                    )));
                }
                result => return result,
            }
        }
    }

    /// Whether containers can write to the data. A pause for a standby copy (the volume's periodic copy to another
    /// node) does not count, so this waits for its end.
    async fn has_unpaused_writers(&self) -> Result<bool, BackupError> {
        let _guard = self.context.daemon.volumes.acquire_pause_mutex().await;
        Ok(!self.writers(None).await?.iter().all(ObservedContainer::is_paused))
    }

    /// Makes a snapshot while no container can write. Containers that a user has paused stay paused.
    async fn last_pass(
        &mut self,
        parent: Option<&str>,
        flushed: WallTime,
    ) -> Result<Summary, BackupError> {
        let guard = self.context.daemon.volumes.acquire_pause_mutex().await;
        let writers = self.writers(None).await?.into_iter().filter(|writer| !writer.is_paused());
        let ids: Vec<_> = writers.map(|writer| writer.runtime_id).collect();
        let started = Instant::now();
        let while_paused = async {
            self.context.pauses.pause(&ids).await?;
            let (since, path) = (self.context.clock.now().wall, self.data.path.clone());
            let mark = tasks::blocking(move || written_files::mark(&path, flushed));
            let too_slow = ResticError::TimedOut(self.pause_timeout);
            let marked = timeout(self.pause_timeout, mark).await.map_err(|_| too_slow)??;
            marked.map_err(BackupError::io("read", &self.data.path))?;
            let time_left = self.pause_timeout.saturating_sub(started.elapsed());
            let pause_timeout = (!ids.is_empty()).then_some(time_left);
            let summary = self.restic.backup(Pass { parent, pause_timeout, ..self.pass }).await?;
            let checked = self.check_paused(since).await.and(self.check_not_empty().await);
            Ok::<_, BackupError>((summary, checked))
        };
        let result = while_paused.await;
        if let Err(error) = self.context.pauses.release().await {
            self.result.warnings.push(format!("containers are still paused: {error}"));
        }
        drop(guard);
        if !ids.is_empty() {
            let paused_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or_default();
            *self.result.paused_ms.get_or_insert(0) += paused_ms;
        }
        let (summary, checked) = result?;
        self.result.added_bytes += summary.data_added;
        let unreadable = summary.unreadable.clone().map(|why| ResticError::Failed(why).into());
        let Some(error) = checked.err().or(unreadable) else { return Ok(summary) };
        Err(self.reject(&summary, error).await)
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

    async fn check_not_empty(&self) -> Result<(), BackupError> {
        if self.policy.requires_data && self.data.is_empty().await? {
            return Err(BackupError::Empty);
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
        let users = self.data.users(&*self.context.runtime, self.context.node, since).await?;
        Ok(users.into_iter().filter(|user| user.can_write).map(|user| user.container).collect())
    }
}
