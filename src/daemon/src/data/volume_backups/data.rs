//! Finds a volume's or bind mount's data on this node, and the containers that use it.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use fizz_api::{ContainerMount, container_mounts};
use fizz_cluster::state::DataFinding;
use fizz_model::{NodeId, ObservedContainer, RuntimeState, WallTime, spec::bind_source};
use fizz_node::BackupSource;
use fizz_runtime::{Runtime, RuntimeError, VolumeInfo};
use fizz_storage::probe::probe_path;

use super::error::BackupError;
use crate::tasks;

/// The data of a volume or bind mount.
pub(super) struct Data {
    /// Its path, without symbolic links.
    pub(super) path: PathBuf,
    /// The volume, if it is one.
    pub(super) volume: Option<VolumeInfo>,
}

/// A container that mounts the data.
pub(super) struct MountingContainer {
    pub(super) container: ObservedContainer,
    pub(super) can_write: bool,
}

impl Data {
    /// `None` if this node does not have the volume or path.
    pub(super) async fn find(
        runtime: &dyn Runtime,
        source: &BackupSource,
    ) -> Result<Option<Self>, BackupError> {
        let (path, volume) = match source {
            BackupSource::Path(path) => (PathBuf::from(path), None),
            BackupSource::Volume(name) => {
                let mut volumes = runtime.volumes(None).await?.into_iter();
                let Some(volume) = volumes.find(|volume| volume.name == *name) else {
                    return Ok(None);
                };
                let path = volume_path(&volume.driver, &volume.options, &volume.mountpoint);
                (path.ok_or_else(no_directory)?.into(), Some(volume))
            }
        };
        match tokio::fs::canonicalize(&path).await {
            Ok(path) => Ok(Some(Self { path, volume })),
            Err(error) if error.kind() == io::ErrorKind::NotFound && volume.is_none() => Ok(None),
            Err(error) => Err(BackupError::io("find", &path)(error)),
        }
    }

    /// Like [`Self::find`], for data that must exist.
    pub(super) async fn require(
        runtime: &dyn Runtime,
        source: &BackupSource,
    ) -> Result<Self, BackupError> {
        Self::find(runtime, source).await?.ok_or_else(|| {
            BackupError::Other(
                "the node has no such volume or path; `fizz volume ls` lists them".to_owned(),
            )
        })
    }

    /// Whether it has no content, by the same rule as for the records of data.
    pub(super) async fn is_empty(&self) -> Result<bool, BackupError> {
        let path = self.path.clone();
        let finding = tasks::blocking(move || probe_path(&path)).await?;
        match finding.map_err(BackupError::io("read", &self.path))? {
            DataFinding::Missing | DataFinding::Empty { .. } => Ok(true),
            DataFinding::Filled(_) => Ok(false),
        }
    }

    /// The containers of a node that mount the data and run, or have `ended` at a time that counts. The runtime is asked, as
    /// containers can have mounts that their service's current spec lacks.
    pub(super) async fn users(
        &self,
        runtime: &dyn Runtime,
        node: NodeId,
        ended: Option<&(dyn Fn(WallTime) -> bool + Sync)>,
    ) -> Result<Vec<MountingContainer>, BackupError> {
        let volumes = runtime.volumes(None).await?;
        let mut users = Vec::new();
        for container in runtime.list_containers(node).await? {
            let has_run = match container.state {
                RuntimeState::Running { .. } => true,
                RuntimeState::Exited { finished_at, .. } => {
                    ended.is_some_and(|counts| counts(finished_at))
                }
                RuntimeState::Created | RuntimeState::PartlyRemoved => false,
            };
            if !has_run {
                continue;
            }
            let description = match runtime.inspect(&container.runtime_id).await {
                Err(RuntimeError::NotFound { .. }) => continue,
                description => description?,
            };
            let mut access = None;
            for ContainerMount { source, is_writable } in container_mounts(&description) {
                // A volume that binds a directory is mounted at its mount point.
                let volume = volumes.iter().find(|volume| volume.mountpoint == source);
                let device = volume.and_then(|v| volume_path(&v.driver, &v.options, source));
                let path = tokio::fs::canonicalize(device.unwrap_or(source)).await;
                if path.is_ok_and(|path| self.is_accessible_through(&path)) {
                    access = access.max(Some(is_writable));
                }
            }
            users.extend(access.map(|can_write| MountingContainer { container, can_write }));
        }
        Ok(users)
    }

    /// Whether a container that mounts this path uses the data. Mounts of `/` and of the runtime's directory do not
    /// count, as monitoring agents have them.
    fn is_accessible_through(&self, mounted: &Path) -> bool {
        let is_in_runtime = self.volume.as_ref().is_some_and(|volume| volume.options.is_empty());
        mounted.starts_with(&self.path)
            || (self.path.starts_with(mounted) && mounted.parent().is_some() && !is_in_runtime)
    }
}

/// The directory with a volume's data. `None` if the volume mounts a file system of its own.
pub(super) fn volume_path<'a>(
    driver: &str,
    options: &'a BTreeMap<String, String>,
    mountpoint: &'a str,
) -> Option<&'a str> {
    match options.get("device") {
        _ if driver != "local" => None,
        Some(_) => bind_source(options),
        None => Some(mountpoint),
    }
}

pub(super) fn no_directory() -> BackupError {
    let why = "its driver or options do not store the data in a directory on the node";
    BackupError::Other(why.to_owned())
}
