//! Access to this node's data by name. A name is that of a runtime's volume, or the absolute path of a bind mount.
//!
//! Copies received from other nodes are kept in the volume or path `NAME.fizz-copy`. Data that another node now owns
//! is *set aside*: renamed to `NAME.before-TIME`. Both are next to the data, so one rename moves files in or out.

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use fizz_model::{NodeId, WallTime, copies_name, is_path, spec::VolumeSpec};
use fizz_runtime::{KeyedLocks, Runtime, VolumeInfo, is_mount_point, labels};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, OwnedMutexGuard};

mod earlier_copies;
mod handover;

use super::{
    confined_mounts::require_stable,
    copies::{self, Copies, DATA, Pass},
    tree::{DigestCache, Tree},
};

/// The number of names that are tried for data that is set aside.
const KEPT_NAMES_MAX: u32 = 16;

/// What the receiver of a copy must know of the data, besides its files.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VolumeMetadata {
    /// Whether it is a directory. A bind mount may be a single file.
    pub is_directory: bool,
    /// The labels of a volume.
    pub labels: BTreeMap<String, String>,
}

/// The volumes and bind-mounted paths of this node.
pub struct VolumeStore {
    node: NodeId,
    runtime: Arc<dyn Runtime>,
    locks: KeyedLocks<String>,
    pause_lock: Arc<Mutex<()>>,
    digests: Arc<DigestCache>,
}

/// A locked volume or data path. Its errors are text for users, without the node's name.
pub struct LockedVolume<'a> {
    store: &'a VolumeStore,
    name: String,
    /// Shared with blocking work, which continues when its future is dropped.
    guard: Arc<OwnedMutexGuard<()>>,
}

impl VolumeStore {
    /// By how much the ids of the files' owners exceed those that containers see.
    #[doc(hidden)]
    pub async fn id_offset(&self) -> Result<fizz_runtime::IdOffset, String> {
        self.runtime.id_offset().await.map_err(|error| error.to_string())
    }

    /// The store of a node with this runtime.
    #[must_use]
    pub fn new(node: NodeId, runtime: Arc<dyn Runtime>) -> Self {
        let (locks, pause_lock, digests) = Default::default();
        Self { node, runtime, locks, pause_lock, digests }
    }

    /// The files of a volume, at the path from [`LockedVolume::open_source`].
    #[must_use]
    pub fn source_tree(&self, name: &str, root: PathBuf) -> Tree {
        Tree { root, key: (name.to_owned(), None), cache: Arc::clone(&self.digests), guard: None }
    }

    /// Waits until nobody else works on a volume or path.
    pub async fn lock(&self, name: &str) -> LockedVolume<'_> {
        let guard = Arc::new(self.locks.lock(name.to_owned()).await);
        LockedVolume { store: self, name: name.to_owned(), guard }
    }

    /// Waits until containers are paused neither for a backup nor for a standby copy. Otherwise one could mistake the
    /// other's pause for a user's, and still be reading when the other unpauses them.
    pub async fn acquire_pause_mutex(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.pause_lock).lock_owned().await
    }

    async fn volume(&self, name: &str) -> Result<Option<VolumeInfo>, String> {
        let volumes = self.runtime.volumes(None).await.map_err(|error| error.to_string())?;
        Ok(volumes.into_iter().find(|volume| volume.name == name))
    }

    /// The path of a volume's files, if the volume exists. A name that is a path is returned unchanged.
    async fn path_of(&self, name: &str) -> Result<Option<PathBuf>, String> {
        if is_path(name) {
            return Ok(Some(name.into()));
        }
        Ok(self.volume(name).await?.map(|volume| volume.mountpoint.into()))
    }

    /// Like [`Self::path_of`], but creates a missing volume with these labels.
    async fn ensure(
        &self,
        name: &str,
        mut labels: BTreeMap<String, String>,
    ) -> Result<PathBuf, String> {
        if let Some(path) = self.path_of(name).await? {
            return Ok(path);
        }
        labels.entry(labels::NODE.to_owned()).and_modify(|node| *node = self.node.to_string());
        let spec = VolumeSpec { name: name.to_owned(), ..VolumeSpec::default() };
        self.runtime.ensure_volume(&spec, &labels).await.map_err(|error| error.to_string())?;
        self.path_of(name)
            .await?
            .ok_or_else(|| format!("volume `{name}` was removed during the operation"))
    }

    async fn remove_volume(&self, name: &str) -> Result<(), String> {
        self.runtime.remove_volume(name).await.map_err(|error| error.to_string())
    }
}

/// The project label among `volume_labels`. Copies and set-aside data get it, and so are removed with the project.
fn project_label(volume_labels: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let project = labels::project_of(volume_labels);
    project.into_iter().map(|project| (labels::PROJECT.to_owned(), project.clone())).collect()
}

impl LockedVolume<'_> {
    /// The volume's name or path.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Runs blocking work. `verb`, such as `read`, names the operation in the error message.
    async fn blocking<T: Send + 'static>(
        &self,
        verb: &str,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let guard = Arc::clone(&self.guard);
        let name = self.name.clone();
        let result = tokio::task::spawn_blocking(move || {
            let _guard = guard;
            if is_path(&name) {
                require_stable(Path::new(&name))?;
            }
            work()
        })
        .await;
        let result = result.map_err(io::Error::other).flatten();
        result.map_err(|error| format!("can't {verb} `{}`: {error}", self.name))
    }

    async fn refuse_mount_point(&self, path: PathBuf) -> Result<(), String> {
        if self.blocking("read", move || is_mount_point(&path)).await? {
            return Err(format!(
                "`{}` is a mount point, which can't be renamed; keep the data in a subdirectory",
                self.name
            ));
        }
        Ok(())
    }

    /// The path of the files to send, and what their receiver must know.
    pub async fn open_source(&self) -> Result<(PathBuf, VolumeMetadata), String> {
        let (path, labels) = if is_path(&self.name) {
            (PathBuf::from(&self.name), BTreeMap::new())
        } else {
            match self.store.volume(&self.name).await? {
                Some(volume) if volume.options.is_empty() => {
                    (volume.mountpoint.into(), volume.labels)
                }
                Some(_) => {
                    return Err(format!(
                        "`{}` has `driver_opts`, so it can't be copied",
                        self.name
                    ));
                }
                None => return Err(format!("volume `{}` does not exist", self.name)),
            }
        };
        self.refuse_mount_point(path.clone()).await?;
        self.blocking("read", move || {
            let path = path.canonicalize()?;
            let is_directory = path.is_dir();
            Ok((path, VolumeMetadata { is_directory, labels }))
        })
        .await
    }

    /// The size of all files at a path, in bytes.
    pub async fn measure(&self, path: &Path) -> Result<u64, String> {
        let path = path.to_owned();
        let mut bytes = 0_u64;
        self.blocking("read", move || {
            copies::for_each_file(&path, |_, metadata| {
                bytes = bytes.saturating_add(metadata.len());
                Ok(())
            })?;
            Ok(bytes)
        })
        .await
    }

    /// Checks that a copy could be installed (renamed to the data's own path): this node has no data of the name.
    pub async fn check_vacant(&self) -> Result<(), String> {
        let Some(path) = self.store.path_of(&self.name).await? else { return Ok(()) };
        self.refuse_mount_point(path.clone()).await?;
        if !self.blocking("read", move || copies::is_vacant(&path)).await? {
            return Err(format!(
                "`{}` already has data on that node, and Fizz does not merge or overwrite it; remove or rename it",
                self.name
            ));
        }
        Ok(())
    }

    /// Prepares a pass, and returns the directory for [`super::rsync::receive`]. The complete copy from the time `keep`
    /// is untouched.
    pub async fn begin_pass(
        &self,
        facts: &VolumeMetadata,
        keep: Option<WallTime>,
    ) -> Result<PathBuf, String> {
        let copies = Copies(
            self.store.ensure(&copies_name(&self.name), project_label(&facts.labels)).await?,
        );
        let is_directory = facts.is_directory;
        self.blocking("prepare the copy of", move || copies.begin_pass(is_directory, keep)).await
    }

    /// The files of the copy in the directory from [`Self::begin_pass`].
    pub async fn copy_tree(&self, directory: &Path) -> Result<Tree, String> {
        let root = directory.join(DATA);
        let directory = directory.to_owned();
        let inode = self.blocking("read the copy of", move || directory.metadata()).await?.ino();
        Ok(Tree {
            root,
            key: (self.name.clone(), Some(inode)),
            cache: Arc::clone(&self.store.digests),
            guard: Some(Arc::clone(&self.guard)),
        })
    }

    /// Makes the copy a complete one, once it is verified and on the disk. `began`, the start of the last pass by the
    /// sender's clock, identifies it.
    pub async fn end_verified_pass(
        &self,
        facts: VolumeMetadata,
        began: WallTime,
    ) -> Result<(), String> {
        self.complete(Pass { began_ms: began.0, labels: facts.labels, is_verified: true }).await
    }

    /// Makes a pass durable without verifying it. If `is_complete`, the copy becomes the complete copy of the time
    /// `began`. It can be installed, but [does not count as verified](Self::has_verified_copy).
    pub async fn end_pass(
        &self,
        facts: VolumeMetadata,
        began: WallTime,
        is_complete: bool,
    ) -> Result<(), String> {
        let copies = self.copies().await?;
        self.blocking("store the copy of", move || Ok(rustix::fs::syncfs(File::open(copies.0)?)?))
            .await?;
        let pass = Pass { began_ms: began.0, labels: facts.labels, is_verified: false };
        if is_complete { self.complete(pass).await } else { Ok(()) }
    }

    async fn complete(&self, pass: Pass) -> Result<(), String> {
        let copies = self.copies().await?;
        self.blocking("store the copy of", move || copies.end_last_pass(&pass)).await
    }

    /// Whether the complete copy of this time exists, and was verified.
    pub async fn has_verified_copy(&self, time: WallTime) -> bool {
        let Ok(copies) = self.copies().await else { return false };
        let opened = self.blocking("find the copy of", move || copies.open(time)).await;
        opened.is_ok_and(|(pass, data)| pass.is_verified && data.is_some())
    }

    async fn copies(&self) -> Result<Copies, String> {
        let path = self.store.path_of(&copies_name(&self.name)).await?;
        path.map(Copies).ok_or_else(|| format!("the copy of `{}` was removed", self.name))
    }

    /// Renames the complete copy of this time to the data's own path. Does nothing if it is installed already.
    pub async fn install(&self, time: WallTime) -> Result<(), String> {
        let copies = self.copies().await?;
        let (pass, data) = self.blocking("find the copy of", move || copies.open(time)).await?;
        let Some(data) = data else { return Ok(()) };
        let path = self.store.ensure(&self.name, pass.labels).await?;
        self.blocking("install the copy of", move || copies::rename_durably(&data, &path)).await
    }

    /// Renames the data to `new_name`, with a number appended if that name is taken. An empty volume is only removed.
    pub async fn set_aside(&self, new_name: &str) -> Result<(), String> {
        self.store.digests.forget(&self.name, false);
        if is_path(&self.name) {
            return self.rename_files(self.name.clone().into(), new_name, BTreeMap::new()).await;
        }
        let Some(volume) = self.store.volume(&self.name).await? else { return Ok(()) };
        if volume.options.is_empty() {
            let path = PathBuf::from(volume.mountpoint);
            self.rename_files(path.clone(), new_name, project_label(&volume.labels)).await?;
            // Runtimes expect the directory of a volume that they remove.
            self.blocking("set aside", move || std::fs::create_dir_all(path)).await?;
        }
        self.store.remove_volume(&self.name).await
    }

    async fn rename_files(
        &self,
        path: PathBuf,
        new_name: &str,
        labels: BTreeMap<String, String>,
    ) -> Result<(), String> {
        let source = path.clone();
        if self.blocking("read", move || copies::is_vacant(&source)).await? {
            return Ok(());
        }
        let numbered = (2..=KEPT_NAMES_MAX).map(|number| format!("{new_name}-{number}"));
        for name in [new_name.to_owned()].into_iter().chain(numbered) {
            let source = path.clone();
            let kept = self.store.ensure(&name, labels.clone()).await?;
            let renamed =
                self.blocking("set aside", move || match copies::rename_durably(&source, &kept) {
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
                    result => result.map(|()| true),
                });
            if renamed.await? {
                return Ok(());
            }
        }
        Err(format!("can't set aside `{}`: `{new_name}` already exists", self.name))
    }

    /// Removes all received copies.
    pub async fn discard_copies(&self) -> Result<(), String> {
        self.store.digests.forget(&self.name, true);
        let name = copies_name(&self.name);
        if is_path(&name) {
            self.blocking("remove the copy of", move || copies::remove(Path::new(&name))).await
        } else {
            self.store.remove_volume(&name).await
        }
    }
}
