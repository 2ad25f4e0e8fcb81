//! Pauses and unpauses containers. Their ids are written to the disk first, so that the next daemon unpauses them if
//! this one dies.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use fizz_io::atomic_file;
use fizz_model::RuntimeId;
use fizz_node::Request;
use fizz_runtime::{Runtime, RuntimeError};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::{
    node_handle::NodeHandle,
    persistence::disk::{self, DiskError},
    tasks,
};

/// How long a pause waits for the turn of a member of a group. Other copies and backups of this node wait meanwhile.
const TURN_WAIT_MAX: Duration = Duration::from_secs(120);

const TURN_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Why containers were not paused or unpaused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PauseError {
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    #[error("can't remove the list of paused containers: {0}")]
    Remove(io::Error),
}

/// Waits until the node allows containers to be paused. The error says for whom a member of a group still waits.
pub(crate) async fn wait_for_turn(node: &NodeHandle, ids: &[RuntimeId]) -> Result<(), String> {
    let has_groups = node.view().projects.values().any(|project| !project.groups().is_empty());
    if !has_groups {
        return Ok(());
    }
    let deadline = Instant::now() + TURN_WAIT_MAX;
    while let Err(refusal) = node.request(Request::Pause(ids.to_vec())).await {
        if Instant::now() >= deadline {
            return Err(refusal.to_string());
        }
        sleep(TURN_POLL_INTERVAL).await;
    }
    Ok(())
}

/// The containers that one component of the daemon has paused.
pub(crate) struct Pauses {
    pub(crate) runtime: Arc<dyn Runtime>,
    /// Their ids in the runtime, one a line.
    pub(crate) file: PathBuf,
}

impl Pauses {
    /// Pauses containers, after [`wait_for_turn`]. [`Self::release`] must follow, also after an error.
    pub(crate) async fn pause(&self, ids: &[RuntimeId]) -> Result<(), PauseError> {
        if ids.is_empty() {
            return Ok(());
        }
        let recorded = self.recorded().await?;
        let lines: String = recorded.iter().chain(ids).map(|id| format!("{id}\n")).collect();
        let file = self.file.clone();
        tasks::blocking(move || disk::write_durably(&file, lines.as_bytes(), 0o600)).await??;
        let results = join_all(ids.iter().map(|id| self.runtime.pause(id))).await;
        Ok(results.into_iter().collect::<Result<(), _>>()?)
    }

    /// Unpauses the containers, and keeps their record.
    pub(crate) async fn unpause(&self) -> Result<(), PauseError> {
        let ids = self.recorded().await?;
        let results = join_all(ids.iter().map(|id| self.runtime.unpause(id))).await;
        Ok(results.into_iter().collect::<Result<(), _>>()?)
    }

    /// Unpauses the containers. After an error they stay recorded for the next call.
    pub(crate) async fn release(&self) -> Result<(), PauseError> {
        if matches!(self.file.try_exists(), Ok(false)) {
            return Ok(());
        }
        self.unpause().await?;
        atomic_file::remove(&self.file).map_err(PauseError::Remove)
    }

    async fn recorded(&self) -> Result<Vec<RuntimeId>, PauseError> {
        let file = self.file.clone();
        let bytes = tasks::blocking(move || disk::read_optional(&file)).await??.unwrap_or_default();
        Ok(String::from_utf8_lossy(&bytes).lines().map(|id| RuntimeId(id.into())).collect())
    }
}
