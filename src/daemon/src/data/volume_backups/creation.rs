//! Creates repositories. This is the only caller of `restic init`, which ruins a repository if it runs twice at once:
//! each run adds a key, and only one of these fits the configuration that remains.

use std::{fs, path::Path};

use fizz_storage::restic::{Restic, ResticError};

use super::error::BackupError;
use crate::{members::Peers, tasks};

/// The id of the repository at a location.
pub(super) enum Found {
    Existing(String),
    Created(String),
}

/// Finds a repository, or creates it while no other node creates one. `directory` is its path, if it has one.
pub(super) async fn find_or_create(
    peers: &Peers,
    restic: &Restic,
    directory: Option<&Path>,
) -> Result<Found, BackupError> {
    match restic.repository_id().await {
        Ok(id) => return Ok(Found::Existing(id)),
        // Some servers show a half-written file while another node creates the repository.
        Err(ResticError::NoRepository(_) | ResticError::Failed(_) | ResticError::ForeignKey(_)) => {
        }
        Err(error) => return Err(error.into()),
    }
    let _lock = peers.lock_creation().await.map_err(BackupError::Other)?;
    if let Some(directory) = directory.map(Path::to_owned) {
        tasks::blocking(move || refresh(&directory)).await?;
    }
    match restic.repository_id().await {
        Err(ResticError::NoRepository(_)) => {}
        id => return Ok(Found::Existing(id?)),
    }
    match (restic.init().await, restic.repository_id().await) {
        (Ok(()), id) => Ok(Found::Created(id?)),
        // Something outside the cluster was faster.
        (Err(_), Ok(id)) => Ok(Found::Existing(id)),
        (Err(error), Err(_)) => Err(error.into()),
    }
}

/// Makes an NFS client forget that the files of a repository were missing: it asks its server again for a directory
/// that is opened (nfs(5), "Close-to-open cache consistency").
fn refresh(directory: &Path) {
    let ancestors: Vec<&Path> = directory.ancestors().collect();
    for ancestor in ancestors.into_iter().rev() {
        if fs::read_dir(ancestor).is_err() {
            return;
        }
    }
}
