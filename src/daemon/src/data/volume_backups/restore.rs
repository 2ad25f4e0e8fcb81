//! Restores a restic backup of a volume or bind mount.
//!
//! The snapshot is written and verified beside the data, at `NAME.before-TIME`. Then the two are exchanged in one step
//! (renameat2(2)). So the present data is never changed or removed, wherever the restore fails. If services may be
//! running, a [`Swap`] makes the exchange.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Component, Path, PathBuf},
};

use fizz_api::{BackupOptions, RESTORE_STAGING_SUFFIX};
use fizz_model::{ServiceKey, earlier_copy_of, spec::VolumeSpec};
use fizz_node::{BackupSource, Request, VolumeRequest, leftover_data_name};
use fizz_runtime::{is_mount_point, labels};
use fizz_storage::restic::{Restic, Snapshot, restored_files, written_files};
use fizz_wire::VolumeRestored;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::{
    context::{Context, render},
    damage,
    data::{Data, no_directory, volume_path},
    error::BackupError,
    member_restore::check_single_member,
    origin, selection,
    swap::Swap,
};
use crate::tasks;

/// What a restore is asked to do.
#[derive(Clone, Copy)]
pub(super) struct Order<'a> {
    pub(super) target: &'a BackupSource,
    /// The data that the snapshot was made of.
    pub(super) from: &'a BackupSource,
    /// Its name or id. `None`: the newest with data.
    pub(super) snapshot: Option<&'a str>,
    pub(super) may_stop_services: bool,
}

impl<'a> Order<'a> {
    pub(super) fn new(
        target: &'a BackupSource,
        from: &'a BackupSource,
        snapshot: Option<&'a str>,
        options: BackupOptions,
    ) -> Self {
        Self { target, from, snapshot, may_stop_services: options.stop_services }
    }
}

/// A restore in progress.
struct Restore<'a> {
    context: &'a Context,
    restic: &'a Restic,
    snapshot: &'a Snapshot,
    target: &'a BackupSource,
    /// `.before-TIME`.
    suffix: String,
    /// Whether the snapshot stays beside the data, for a [`Swap`].
    stays_aside: bool,
}

/// Fails if a container that won't be stopped uses the target. Returns its data, and the swap that stops its services.
pub(super) async fn check_target(
    context: &Context,
    order: Order<'_>,
) -> Result<(Option<Data>, Option<Swap>), BackupError> {
    let existing = Data::find(&*context.runtime, order.target).await?;
    let swap = match &existing {
        Some(data) if order.may_stop_services => Swap::plan(context, order.target, data).await?,
        Some(_) | None => None,
    };
    let stopped = swap.as_ref().map_or(&[][..], |swap| &swap.services);
    refuse_if_in_use(context, order.target, stopped).await?;
    Ok((existing, swap))
}

/// The names of the running containers that mount the target and are of none of these services, if there are any.
async fn mounting_container_names(
    Context { runtime, me, .. }: &Context,
    target: &BackupSource,
    except: &[ServiceKey],
) -> Result<Option<String>, BackupError> {
    let Some(data) = Data::find(&**runtime, target).await? else { return Ok(None) };
    let users = data.users(&**runtime, *me, None).await?;
    let others = users.iter().map(|user| &user.container).filter(|it| {
        except.iter().all(|key| (&key.project, &key.service) != (&it.project, &it.service))
    });
    let names: Vec<&str> = others.map(|container| container.name.as_str()).collect();
    Ok((!names.is_empty()).then(|| names.join(", ")))
}

async fn refuse_if_in_use(
    context: &Context,
    target: &BackupSource,
    except: &[ServiceKey],
) -> Result<(), BackupError> {
    mounting_container_names(context, target, except).await?.map_or(Ok(()), |names| {
        Err(BackupError::Other(format!(
            "it is in use by {names}; stop the service with `fizz stop` first"
        )))
    })
}

pub(super) async fn restore(
    context: &Context,
    restic: &Restic,
    order: Order<'_>,
) -> Result<VolumeRestored, BackupError> {
    let Order { target, from, .. } = order;
    let member_warning = check_single_member(&context.node.view(), target)?;
    let (snapshot, unexpected) = selection::choose(context, restic, from, order.snapshot).await?;
    origin::check_ids(context, &snapshot, from, target).await?;
    // The lock keeps the data from being sent to another node meanwhile, for a move or a periodic copy.
    let lock = context.volumes.lock(target.as_str()).await;
    let suffix = leftover_data_name("", context.clock.now().wall);
    let (existing, swap) = check_target(context, order).await?;
    let stays_aside = swap.is_some();
    let restore = Restore { context, restic, snapshot: &snapshot, target, suffix, stays_aside };
    let previous = match target {
        BackupSource::Path(path) => {
            restore.to_path(existing.map_or_else(|| path.into(), |data| data.path)).await?
        }
        BackupSource::Volume(name) => restore.to_volume(name, existing, from == target).await?,
    };
    let (previous, warning) = match swap {
        Some(swap) => {
            drop(lock);
            (swap.run(context, &restore.suffix).await?, None)
        }
        None => (previous, restore.advertise().await),
    };
    // restic 0.14 does not report attributes that it fails to set.
    let lacks_capability = restored_files::missing_capabilities().contains(&"CAP_SETFCAP");
    let incomplete = lacks_capability.then(|| {
        "file capabilities were not restored because the daemon lacks CAP_SETFCAP; update its systemd unit".to_owned()
    });
    Ok(VolumeRestored {
        snapshot: render(&snapshot),
        node_name: context.node_name.clone(),
        previous,
        warnings: unexpected
            .into_iter()
            .chain(member_warning)
            .chain(warning)
            .chain(incomplete)
            .collect(),
    })
}

impl Restore<'_> {
    /// Makes the node advertise to the cluster that it has the data, so that its services run here. Returns a warning if
    /// they may not use it.
    async fn advertise(&self) -> Option<String> {
        let advertised = async {
            let users = mounting_container_names(self.context, self.target, &[]).await;
            let users = users.map_err(|error| error.to_string())?;
            let replicas = origin::replicas_of(self.snapshot);
            let request = VolumeRequest::Restored { volume: self.target.to_string(), replicas };
            let response = self.context.node.request(Request::Volume(Box::new(request))).await;
            response.map(|_| users).map_err(|refusal| refusal.to_string())
        };
        match advertised.await {
            Ok(names) => names.map(|names| {
                format!(
                    "{names} started during the restore, and may use the previous data; restart it"
                )
            }),
            Err(error) => Some(format!("its services may not use the restored data: {error}")),
        }
    }

    /// Restores a file or directory. Returns the path of the previous data.
    async fn to_path(&self, path: PathBuf) -> Result<Option<String>, BackupError> {
        let is_mounted = is_mount_point(&path).map_err(BackupError::io("read", &path))?;
        let parent = if is_mounted { None } else { path.parent() };
        let Some(parent) = parent else {
            return Err(BackupError::Other(format!(
                "{} is a mount point, so its data can't be set aside; restore to a subdirectory with `--from`",
                path.display()
            )));
        };
        fs::create_dir_all(parent).map_err(BackupError::io("create", parent))?;
        let aside = with_suffix(&path, &self.suffix);
        let staging = with_suffix(&path, RESTORE_STAGING_SUFFIX);
        let moved = async {
            let staged = self.download(&staging, &path).await?;
            if self.stays_aside {
                require_directory(&staged)?;
                return rename(&staged, &aside, RenameFlags::NOREPLACE).map(|()| None);
            }
            refuse_if_in_use(self.context, self.target, &[]).await?;
            if fs::symlink_metadata(&path).is_err() {
                return rename(&staged, &path, RenameFlags::NOREPLACE).map(|()| None);
            }
            rename(&staged, &aside, RenameFlags::NOREPLACE)?;
            if let Err(error) = rename(&aside, &path, RenameFlags::EXCHANGE) {
                rename(&aside, &staged, RenameFlags::NOREPLACE)?;
                return Err(error);
            }
            Ok(Some(aside.display().to_string()))
        };
        let result = moved.await;
        remove_staging(&staging).await;
        result
    }

    /// Restores a volume, and creates it if it is missing. Returns the volume or path with the previous data.
    async fn to_volume(
        &self,
        name: &str,
        existing: Option<Data>,
        is_original: bool,
    ) -> Result<Option<String>, BackupError> {
        let runtime = &self.context.runtime;
        let (spec, mut labels) = self.volume_definition(name, is_original);
        let (driver, options) = match existing.as_ref().and_then(|data| data.volume.as_ref()) {
            Some(volume) => (volume.driver.as_str(), &volume.options),
            None => (spec.driver.as_deref().unwrap_or("local"), &spec.driver_options),
        };
        let device = volume_path(driver, options, "").ok_or_else(no_directory)?;
        if !device.is_empty() {
            let path = existing.as_ref().map_or_else(|| device.into(), |data| data.path.clone());
            let previous = self.to_path(path).await?;
            if existing.is_none() {
                runtime.ensure_volume(&spec, &labels).await?;
            }
            return Ok(previous);
        }
        let aside = VolumeSpec { name: format!("{name}{}", self.suffix), ..VolumeSpec::default() };
        if Data::find(&**runtime, &BackupSource::Volume(aside.name.clone())).await?.is_some() {
            return Err(BackupError::Other(format!(
                "volume {} already exists; try again",
                aside.name
            )));
        }
        let key = labels.remove(labels::RESOURCE);
        let aside_path = self.create_volume(&aside, &labels).await?;
        labels.extend(key.map(|key| (labels::RESOURCE.to_owned(), key)));
        let staging = with_suffix(&aside_path, RESTORE_STAGING_SUFFIX);
        let exchanged = async {
            let replaced = existing.as_ref().map_or(&aside_path, |data| &data.path);
            let staged = self.download(&staging, replaced).await?;
            require_directory(&staged)?;
            rename(&staged, &aside_path, RenameFlags::EXCHANGE)?;
            if self.stays_aside {
                return Ok(());
            }
            refuse_if_in_use(self.context, self.target, &[]).await?;
            // A missing volume is created last, as waiting services start once it exists.
            let path = match existing {
                Some(data) => data.path,
                None => self.create_volume(&spec, &labels).await?,
            };
            rename(&aside_path, &path, RenameFlags::EXCHANGE)
        };
        let result = exchanged.await;
        remove_staging(&staging).await;
        let is_empty = fs::read_dir(&aside_path).is_ok_and(|mut files| files.next().is_none());
        if result.is_ok() && (self.stays_aside || !is_empty) {
            return Ok(Some(aside.name));
        }
        let removed = runtime.remove_volume(&aside.name).await;
        result?;
        Ok(removed.map(|()| None)?)
    }

    /// The spec and labels of a volume: those of its deployed project, or else the labels that it had at the backup.
    fn volume_definition(
        &self,
        name: &str,
        is_original: bool,
    ) -> (VolumeSpec, BTreeMap<String, String>) {
        let view = self.context.node.view();
        let declared = view.projects.values().find_map(|project| {
            let mut volumes = project.volumes.iter();
            let (key, spec) = volumes.find(|(_, spec)| spec.has_name(name) && !spec.external)?;
            let spec = VolumeSpec { name: name.to_owned(), ..spec.clone() };
            Some((spec, Some((project.name.as_str(), key.as_str()))))
        });
        let (spec, owner) = declared.unwrap_or_else(|| {
            let owner =
                self.snapshot.label(labels::PROJECT).zip(self.snapshot.label(labels::RESOURCE));
            let spec = VolumeSpec { name: name.to_owned(), ..VolumeSpec::default() };
            (spec, if is_original { owner } else { None })
        });
        let node = self.context.me.to_string();
        let labels = owner.into_iter().flat_map(|(project, key)| {
            [(labels::NODE, node.as_str()), (labels::PROJECT, project), (labels::RESOURCE, key)]
        });
        // The download for a group's member belongs to its project, as other earlier copies do.
        let member = earlier_copy_of(name).and_then(|(member, _)| view.group_volume_of(member));
        let project = member.map(|volume| volume.service_key().project);
        let labels =
            labels.chain(project.iter().map(|project| (labels::PROJECT, project.as_str())));
        (spec, labels.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// Creates a volume, and returns the path of its data.
    async fn create_volume(
        &self,
        spec: &VolumeSpec,
        labels: &BTreeMap<String, String>,
    ) -> Result<PathBuf, BackupError> {
        let runtime = &*self.context.runtime;
        runtime.ensure_volume(spec, labels).await?;
        let data = Data::find(runtime, &BackupSource::Volume(spec.name.clone())).await?;
        let data = data.ok_or_else(|| {
            BackupError::Other(format!("volume {} was removed during the restore", spec.name))
        })?;
        Ok(data.path)
    }

    /// Writes the snapshot to a new directory, and returns the path of the data in it, which is to replace `replaced`.
    async fn download(&self, staging: &Path, replaced: &Path) -> Result<PathBuf, BackupError> {
        let not_ours = || BackupError::Other("the snapshot was not created by Fizz".to_owned());
        let [path] = &self.snapshot.paths[..] else { return Err(not_ours()) };
        let relative = Path::new(path).strip_prefix("/").map_err(|_| not_ours())?;
        if !relative.components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(not_ours());
        }
        // A killed daemon may have left one.
        remove_staging(staging).await;
        tokio::fs::DirBuilder::new()
            .mode(0o700)
            .create(staging)
            .await
            .map_err(BackupError::io("create", staging))?;
        damage::download(self.context, self.restic, self.snapshot, staging).await?;
        let root = fs::canonicalize(staging).map_err(BackupError::io("find", staging))?;
        let staged = root.join(relative);
        // A symbolic link in the snapshot must not lead to other files of the node.
        if fs::canonicalize(&staged).ok().as_ref() != Some(&staged) {
            return Err(not_ours());
        }
        let from = replaced.to_owned();
        let to = staged.clone();
        let labelled = tasks::blocking(move || restored_files::copy_label(&from, &to)).await?;
        labelled.map_err(BackupError::io("set the SELinux labels in", staging))?;
        let flushed = tasks::blocking(move || written_files::flush(&root)).await?;
        flushed.map_err(BackupError::io("flush", staging))?;
        Ok(staged)
    }
}

fn require_directory(staged: &Path) -> Result<(), BackupError> {
    if !fs::symlink_metadata(staged).is_ok_and(|metadata| metadata.is_dir()) {
        return Err(BackupError::Other("the backup is a file; restore it to a path".into()));
    }
    Ok(())
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

fn rename(from: &Path, to: &Path, flags: RenameFlags) -> Result<(), BackupError> {
    let renamed = renameat_with(CWD, from, CWD, to, flags).map_err(io::Error::from);
    renamed.map_err(BackupError::io("replace", to))
}

pub(super) async fn remove_staging(path: &Path) {
    match tokio::fs::remove_dir_all(path).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, path = %path.display(), "can't remove a restore's temporary files");
        }
        Ok(()) | Err(_) => {}
    }
}
