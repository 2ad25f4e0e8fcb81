//! Opens the repository of a backup. A repository is created once: if the one that was at a location is missing or has
//! been replaced, for example because its disk is not mounted, the backup fails.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use fizz_model::spec::{BackupRepository, BackupRepositoryKind};
use fizz_node::BackupSource;
use fizz_storage::restic::{Restic, ResticError};
use serde::{Deserialize, Serialize};

use super::{
    creation::{Found, find_or_create},
    error::BackupError,
};
use crate::{members::Peers, persistence::disk, tasks};

/// The version of the file's format.
const FORMAT_VERSION: u32 = 1;

/// The number of repositories that a node remembers.
const REPOSITORIES_MAX: usize = 4096;

/// The file with the repositories that this node has used, also those of `--repo` and of projects that were removed.
pub(super) struct KnownRepositories(pub(super) PathBuf);

#[derive(Serialize, Deserialize)]
struct Contents {
    version: u32,
    /// restic's id of each repository, by its location.
    ids: BTreeMap<String, String>,
}

/// Which repository must be at a location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Expectation {
    /// The one with this id.
    Id(String),
    /// Any that exists. Release 0.2 has made backups without recording the id.
    Existing,
    /// The one that this node has used there. If it has used none, any, or a new one.
    Known,
    /// Any, or a new one, as a user has asked for.
    Any,
}

/// A repository that may be written to.
pub(super) struct Target {
    pub(super) restic: Restic,
    pub(super) repository: BackupRepository,
    pub(super) id: String,
    /// Whether it was created just now.
    pub(super) is_new: bool,
    /// Why a new one may be in the wrong place.
    pub(super) warning: Option<String>,
}

impl KnownRepositories {
    /// Checks the identity of a repository, or creates it. `data` is the path of the data to back up, if that exists.
    pub(super) async fn open(
        &self,
        peers: &Peers,
        (restic, repository): (Restic, BackupRepository),
        source: &BackupSource,
        data: Option<&Path>,
        expectation: Expectation,
    ) -> Result<Target, BackupError> {
        let location = repository.as_str();
        let directory =
            (*repository.kind() == BackupRepositoryKind::Directory).then(|| Path::new(location));
        let mut data_paths = data.into_iter().chain([Path::new(source.as_str())]);
        if data_paths.any(|path| directory.is_some_and(|directory| directory.starts_with(path))) {
            let why = "the repository is inside the data; choose another directory";
            return Err(BackupError::Other(why.to_owned()));
        }
        let mut ids = self.read()?;
        // `/mnt/backups/` is the same location as `/mnt/backups`.
        let key = location.trim_end_matches('/').to_owned();
        let expectation = match (expectation, ids.get(&key)) {
            (Expectation::Known | Expectation::Existing, Some(id)) => Expectation::Id(id.clone()),
            (expectation, _) => expectation,
        };
        let explain = |error| explain_ruin(error, location, source);
        let found = if expectation.fault(None).is_none() {
            find_or_create(peers, &restic, directory).await.map_err(explain)?
        } else {
            Found::Existing(expectation.find(&restic, location, source).await.map_err(explain)?)
        };
        let (id, is_new) = match found {
            Found::Existing(id) => (id, false),
            Found::Created(id) => (id, true),
        };
        let warning =
            if is_new { directory.and_then(|path| disk_warning(path, data)) } else { None };
        if is_new {
            tracing::info!(repository = location, "created a backup repository");
        }
        if ids.get(&key) != Some(&id) {
            // The lock does not cover other clusters, or the other side of a partition.
            restic.check_keys().await.map_err(|error| explain(error.into()))?;
            if ids.len() >= REPOSITORIES_MAX {
                ids.pop_first();
            }
            ids.insert(key, id.clone());
            self.write(ids).await?;
        }
        Ok(Target { restic, repository, id, is_new, warning })
    }

    fn read(&self) -> Result<BTreeMap<String, String>, BackupError> {
        let Some(bytes) = disk::read_optional(&self.0)? else { return Ok(BTreeMap::new()) };
        match serde_json::from_slice(&bytes) {
            Ok(Contents { version: FORMAT_VERSION, ids }) => Ok(ids),
            Ok(_) | Err(_) => Err(BackupError::Other(format!(
                "{} is damaged or from a newer release, so the repository can't be identified; remove the file",
                self.0.display()
            ))),
        }
    }

    async fn write(&self, ids: BTreeMap<String, String>) -> Result<(), BackupError> {
        let bytes = serde_json::to_vec(&Contents { version: FORMAT_VERSION, ids });
        let file = self.0.clone();
        let bytes = bytes.unwrap_or_default();
        Ok(tasks::blocking(move || disk::write_durably(&file, &bytes, 0o600)).await??)
    }
}

impl Expectation {
    /// The id of the repository at a location. Fails unless it is the expected one.
    async fn find(
        &self,
        restic: &Restic,
        location: &str,
        source: &BackupSource,
    ) -> Result<String, BackupError> {
        let found = match restic.repository_id().await {
            Err(ResticError::NoRepository(_)) => None,
            id => Some(id?),
        };
        match self.fault(found.as_deref()) {
            Some(fault) => Err(BackupError::Other(format!(
                "the repository {location} {fault}. Check that its disk is mounted on this node. To continue without \
                 the earlier backups, run `fizz volume backup {source} --new-repository`"
            ))),
            None => Ok(found.unwrap_or_default()),
        }
    }

    /// What is wrong if the location has the repository with this id, or none.
    fn fault(&self, found: Option<&str>) -> Option<String> {
        match (self, found) {
            (Self::Id(_) | Self::Existing, None) => {
                Some("was used before, but is now missing".to_owned())
            }
            (Self::Id(id), Some(found)) if id != found => Some(format!(
                "is not the one that was used before: its id is {found:.8}, not {id:.8}"
            )),
            (Self::Id(_) | Self::Existing | Self::Known | Self::Any, _) => None,
        }
    }
}

/// Adds the way out to the error of a repository that can be neither opened nor created.
fn explain_ruin(error: BackupError, location: &str, source: &BackupSource) -> BackupError {
    let BackupError::Restic(ResticError::ForeignKey(_) | ResticError::Damaged(_)) = error else {
        return error;
    };
    BackupError::Other(format!(
        "{error}. Move {location} aside, or choose another location. Then run `fizz volume backup {source} \
         --new-repository`"
    ))
}

/// Warns of a new repository that is not on a disk of its own: its path may be misspelled, or the disk not mounted.
fn disk_warning(directory: &Path, data: Option<&Path>) -> Option<String> {
    let device = |path: &Path| Some(fs::metadata(path).ok()?.dev());
    let own = directory.ancestors().find_map(device)?;
    let shared = if data.and_then(device) == Some(own) {
        "the same file system as the data"
    } else if device(Path::new("/")) == Some(own) {
        "the node's root file system"
    } else {
        return None;
    };
    Some(format!(
        "the new repository {} is on {shared}; if it belongs on another disk, check the path and that the disk is mounted",
        directory.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_release_0_3_is_read() {
        let released = "../../tests/released/0.3/backup-repositories.json";
        let known = KnownRepositories(Path::new(env!("CARGO_MANIFEST_DIR")).join(released));
        assert_eq!(known.read().unwrap().len(), 1);
    }

    #[test]
    fn only_the_expected_repository_is_written_to() {
        for (expectation, accepts) in [
            (Expectation::Id("a".to_owned()), [false, true, false]),
            (Expectation::Existing, [false, true, true]),
            (Expectation::Known, [true; 3]),
            (Expectation::Any, [true; 3]),
        ] {
            let found = [None, Some("a"), Some("b")];
            assert_eq!(found.map(|id| expectation.fault(id).is_none()), accepts, "{expectation:?}");
        }
    }
}
