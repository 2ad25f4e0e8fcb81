//! The volumes and paths in which a node keeps a copy for a preview until it is masked. They belong to no project, so only an
//! administrator could mount them, and a node has them for one preview at a time.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use fizz_io::random;
use fizz_model::{git::default_folder, is_path};
use fizz_runtime::{Runtime, RuntimeError, labels};
use fizz_storage::VolumeMetadata;

/// No project's name has a dot.
const VOLUME_PREFIX: &str = "fizz-unmasked.";
const DIRECTORY_NAME: &str = ".unmasked";

/// The names of the copies.
pub(super) struct Staging {
    /// The name or path of each copy, by that of its data.
    pub(super) names: BTreeMap<String, String>,
}

impl Staging {
    /// The names are random, so that no project can have declared a volume with one of them.
    pub(super) async fn new(sources: &[String]) -> Result<Self, String> {
        let id = random::number();
        let mut names = BTreeMap::new();
        for (index, source) in sources.iter().enumerate() {
            let name = if is_path(source) {
                format!("{}/{id:x}.{index}", create_directory().await?.display())
            } else {
                format!("{VOLUME_PREFIX}{id:x}.{index}")
            };
            names.insert(source.clone(), name);
        }
        Ok(Self { names })
    }

    pub(super) fn name_of(&self, source: &str) -> Result<&str, String> {
        self.names.get(source).map(String::as_str).ok_or_else(|| format!("`{source}` has no copy"))
    }

    /// The metadata of a copy, which has none of the labels of its data.
    pub(super) fn facts(source: &VolumeMetadata) -> VolumeMetadata {
        VolumeMetadata { is_directory: source.is_directory, labels: BTreeMap::new() }
    }

    /// Fails if a path is in a copy, but leads out of it. A symbolic link could lead a mask to the data itself.
    pub(super) async fn refuse_links(path: &str) -> Result<(), String> {
        if !Path::new(path).starts_with(directory()) {
            return Ok(());
        }
        let resolve = async |path: &Path| {
            let resolved = tokio::fs::canonicalize(path).await;
            resolved.map_err(|error| format!("{}: {error}", path.display()))
        };
        if resolve(Path::new(path)).await?.starts_with(resolve(&directory()).await?) {
            return Ok(());
        }
        Err("it mounts a symbolic link that leads out of the copy".to_owned())
    }

    /// Removes all copies, including those of an earlier daemon.
    pub(super) async fn remove_all(runtime: &dyn Runtime) -> Result<(), String> {
        let directory = directory();
        if let Err(error) = tokio::fs::remove_dir_all(&directory).await
            && error.kind() != ErrorKind::NotFound
        {
            return Err(format!("{}: {error}", directory.display()));
        }
        for volume in runtime.volumes(None).await.map_err(|error| error.to_string())? {
            if volume.name.starts_with(VOLUME_PREFIX)
                && labels::project_of(&volume.labels).is_none()
            {
                match runtime.remove_volume(&volume.name).await {
                    Ok(()) | Err(RuntimeError::NotFound { .. }) => {}
                    Err(error) => return Err(format!("volume {}: {error}", volume.name)),
                }
            }
        }
        Ok(())
    }
}

/// It is beside the folders of the previews, so that one rename moves a copy there.
fn directory() -> PathBuf {
    default_folder(DIRECTORY_NAME).into()
}

async fn create_directory() -> Result<PathBuf, String> {
    let directory = directory();
    let created = async {
        tokio::fs::create_dir_all(default_folder("")).await?;
        tokio::fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory).await
    };
    created.await.map_err(|error| format!("can't create {}: {error}", directory.display()))?;
    Ok(directory)
}
