//! Remembers in a file which directory had the content of each recorded path, so that a disk that is replaced while the
//! daemon is stopped does not pass for one that its service has emptied.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use fizz_storage::probe::DirectoryId;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tracing::{debug, warn};

use crate::{persistence::disk, tasks};

const FILE_NAME: &str = "known-directories.json";

/// The version of the file's format.
const FORMAT_VERSION: u32 = 1;

type Directories = BTreeMap<String, DirectoryId>;

#[derive(Serialize, Deserialize)]
struct Contents {
    version: u32,
    directories: Directories,
}

/// The directory in which this node last saw content, by its path.
pub(super) struct KnownDirectories {
    file: PathBuf,
    current: Directories,
    /// What the file has. Locked during a write.
    saved: Arc<Mutex<Directories>>,
}

impl KnownDirectories {
    /// Reads the file. Without it no directory is known, so used data that is found empty counts as lost.
    pub(super) fn open(data_dir: &Path) -> Self {
        let file = data_dir.join(FILE_NAME);
        let current = read(&file).unwrap_or_else(|why| {
            warn!(path = %file.display(), why, "can't read the known directories; used paths that are empty now count as lost");
            Directories::new()
        });
        Self { file, saved: Arc::new(Mutex::new(current.clone())), current }
    }

    pub(super) fn get(&self, path: &str) -> Option<DirectoryId> {
        self.current.get(path).copied()
    }

    pub(super) fn insert(&mut self, path: &str, directory: DirectoryId) {
        self.current.insert(path.to_owned(), directory);
    }

    /// Forgets all other paths.
    pub(super) fn retain(&mut self, is_recorded: impl Fn(&str) -> bool) {
        self.current.retain(|path, _| is_recorded(path));
    }

    /// Writes any changes to the file. If that fails, or an earlier write still hangs, the next call tries again.
    pub(super) async fn save(&self) {
        let Ok(mut saved) = Arc::clone(&self.saved).try_lock_owned() else { return };
        if *saved == self.current {
            return;
        }
        let file = self.file.clone();
        let contents = Contents { version: FORMAT_VERSION, directories: self.current.clone() };
        let write = tasks::blocking(move || {
            let bytes = serde_json::to_vec(&contents).unwrap_or_default();
            match disk::write_durably(&file, &bytes, 0o600) {
                Ok(()) => *saved = contents.directories,
                Err(error) => debug!(%error, "can't save the known directories"),
            }
        });
        // It only fails if the daemon is stopping.
        drop(write.await);
    }
}

fn read(file: &Path) -> Result<Directories, String> {
    let bytes = disk::read_optional(file).map_err(|error| error.to_string())?;
    let Some(bytes) = bytes else { return Ok(Directories::new()) };
    match serde_json::from_slice(&bytes).map_err(|error| error.to_string())? {
        Contents { version: FORMAT_VERSION, directories } => Ok(directories),
        Contents { version, .. } => Err(format!("it has the unknown version {version}")),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const VERSION_1: &str = r#"{"version":1,"directories":{"/srv/db":{"file_system":7,"inode":2,"created":{"secs":9,"nanos":1}}}}"#;

    #[tokio::test]
    async fn the_directories_outlast_a_restart_in_version_1() {
        let data_dir = tempfile::tempdir().unwrap();
        let file = data_dir.path().join(FILE_NAME);
        fs::write(&file, VERSION_1).unwrap();
        let mut known = KnownDirectories::open(data_dir.path());
        known.insert("/srv/new", known.get("/srv/db").unwrap());
        known.retain(|path| path == "/srv/new");
        known.save().await;
        assert_eq!(fs::read_to_string(file).unwrap(), VERSION_1.replace("/srv/db", "/srv/new"));
    }

    #[test]
    fn the_file_of_the_released_0_5_is_read() {
        let data_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/0.5");
        assert!(KnownDirectories::open(&data_dir).get("/tmp/l5/files").is_some());
    }

    #[test]
    fn a_file_that_is_damaged_or_newer_has_no_known_directory() {
        let data_dir = tempfile::tempdir().unwrap();
        for content in [&VERSION_1[..40], &VERSION_1.replace(r#""version":1"#, r#""version":2"#)] {
            fs::write(data_dir.path().join(FILE_NAME), content).unwrap();
            assert_eq!(KnownDirectories::open(data_dir.path()).get("/srv/db"), None);
        }
    }
}
