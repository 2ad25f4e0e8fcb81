//! Reads a standby copy, and hands files from one name to another. Previews get their data this way.

use std::{collections::BTreeMap, fs::File, io, path::PathBuf};

use fizz_model::{WallTime, copies_name};

use super::{LockedVolume, VolumeMetadata, VolumeStore};
use crate::copies::{self, Copies};

impl VolumeStore {
    /// The files of a volume's complete copy of this time. They do not change for as long as this succeeds, so a reader calls
    /// it again when it is done. It takes no lock of the volume, for which a failover would have to wait.
    #[doc(hidden)]
    pub async fn open_complete_copy(
        &self,
        name: &str,
        time: WallTime,
    ) -> Result<(PathBuf, VolumeMetadata), String> {
        let copies = self.lock(&copies_name(name)).await;
        let path = self.path_of(copies.name()).await?;
        let path = path.ok_or_else(|| format!("the copy of `{name}` was removed"))?;
        let open = move || {
            let (pass, data) = Copies(path).open(time)?;
            let data = data.ok_or(io::ErrorKind::NotFound)?;
            let is_directory = data.is_dir();
            Ok((data, VolumeMetadata { is_directory, labels: pass.labels }))
        };
        copies.blocking("read", open).await
    }
}

impl LockedVolume<'_> {
    /// Renames the files of another volume or path to this one, which must have none. A missing volume is created with
    /// `labels`. The files are flushed first, so that a power cut can't undo what was last written to them.
    #[doc(hidden)]
    pub async fn take_files_of(
        &self,
        other: &str,
        labels: BTreeMap<String, String>,
    ) -> Result<(), String> {
        let source = self.store.path_of(other).await?;
        let source = source.ok_or_else(|| format!("`{other}` no longer exists"))?;
        let path = self.store.ensure(&self.name, labels).await?;
        let rename = move || {
            rustix::fs::syncfs(File::open(source.parent().unwrap_or(&source))?)?;
            path.parent().map_or(Ok(()), copies::create_public_directories)?;
            copies::rename_durably(&source, &path)
        };
        self.blocking("fill", rename).await
    }
}
