//! The earlier copies of data, `NAME.before-TIME`: prepares one as a snapshot, puts one back in place, and removes one.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    process::Stdio,
};

use fizz_model::is_path;
use tokio::process::Command;

use super::{LockedVolume, VolumeMetadata, project_label};
use crate::copies::{self, DATA};

impl VolumeMetadata {
    /// The metadata of an earlier copy of this data. It belongs to the project, but is none of its volumes.
    #[must_use]
    pub fn for_earlier_copy(&self) -> Self {
        Self { is_directory: self.is_directory, labels: project_label(&self.labels) }
    }
}

impl LockedVolume<'_> {
    /// Whether this volume or path exists and has content.
    pub async fn has_content(&self) -> Result<bool, String> {
        self.has_content_at(self.store.path_of(&self.name).await?).await
    }

    async fn has_content_at(&self, path: Option<PathBuf>) -> Result<bool, String> {
        let Some(path) = path else { return Ok(false) };
        self.blocking("read", move || Ok(!copies::is_vacant(&path)?)).await
    }

    /// Begins a copy of the files at `source` with reflinks, so that both share their blocks and the passes write only
    /// what has changed. It has no effect if the file system has none.
    pub async fn seed_with_reflinks(
        &self,
        source: &Path,
        facts: &VolumeMetadata,
    ) -> Result<(), String> {
        let data = self.begin_pass(facts, None).await?.join(DATA);
        let earlier_attempt = data.clone();
        self.blocking("prepare", move || copies::remove(&earlier_attempt)).await?;
        let mut copy = Command::new("cp");
        copy.args(["--archive", "--reflink=always", "--no-target-directory", "--"]);
        copy.arg(source).arg(&data).kill_on_drop(true);
        let status = copy.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
        // It fails without reflinks, and if a file vanishes. The passes complete and verify whatever it leaves.
        drop(status.await);
        Ok(())
    }

    /// Renames the data to `kept`, and the earlier copy `copy` to the data's own path. A missing volume is created with
    /// `labels`. After an interruption, the same call completes the work: `kept` is created first, and shows that it
    /// has begun. After a failure, the data is in its place.
    pub async fn revert(
        &self,
        copy: &str,
        kept: &str,
        labels: BTreeMap<String, String>,
    ) -> Result<(), String> {
        let exists = |path: &PathBuf| fs::symlink_metadata(path).is_ok();
        let source = self.store.path_of(copy).await?;
        let has_begun = self.store.path_of(kept).await?.as_ref().is_some_and(exists);
        if has_begun && !self.has_content_at(source.clone()).await? {
            return Ok(());
        }
        let source = source.filter(exists).ok_or_else(|| format!("`{copy}` no longer exists"))?;
        let path = self.store.ensure(&self.name, labels.clone()).await?;
        self.refuse_mount_point(path.clone()).await?;
        let kept = self.store.ensure(kept, project_label(&labels)).await?;
        self.store.digests.forget(&self.name, false);
        self.blocking("revert", move || {
            if !has_begun {
                fs::create_dir_all(&kept)?;
            }
            replace(&path, &source, &kept)
        })
        .await
    }

    /// Undoes a [revert](Self::revert) that has succeeded.
    pub async fn undo_revert(&self, copy: &str, kept: &str) -> Result<(), String> {
        let mut paths = vec![];
        for name in [&self.name, kept, copy] {
            paths.push(
                self.store
                    .path_of(name)
                    .await?
                    .ok_or_else(|| format!("`{name}` no longer exists"))?,
            );
        }
        self.store.digests.forget(&self.name, false);
        self.blocking("put back", move || replace(&paths[0], &paths[1], &paths[2])).await
    }

    /// Removes this volume or path with its content.
    pub async fn remove(&self) -> Result<(), String> {
        let Some(path) = self.store.path_of(&self.name).await? else { return Ok(()) };
        if is_path(&self.name) {
            return self.blocking("remove", move || copies::remove(&path)).await;
        }
        // Runtimes expect the directory of a volume that they remove.
        self.blocking("remove", move || fs::create_dir_all(path)).await?;
        self.store.remove_volume(&self.name).await
    }
}

/// Renames `path` to `kept`, and `source` to `path`. If the second fails, it undoes the first.
fn replace(path: &Path, source: &Path, kept: &Path) -> io::Result<()> {
    if !copies::is_vacant(path)? {
        copies::rename_durably(path, kept)?;
    }
    let renamed = copies::rename_durably(source, path);
    if renamed.is_err() && copies::is_vacant(path)? {
        copies::rename_durably(kept, path)?;
    }
    renamed
}
