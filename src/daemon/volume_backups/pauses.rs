//! Pauses containers so that they are always unpaused: their ids are on the disk first, for the next daemon.

use std::{path::PathBuf, sync::Arc};

use futures_util::future::join_all;

use super::error::BackupError;
use crate::{
    daemon::{disk, tasks},
    model::RuntimeId,
    runtime::Runtime,
};

/// The containers that backups have paused.
pub(super) struct Pauses {
    pub(super) runtime: Arc<dyn Runtime>,
    /// Their ids in the runtime, one a line.
    pub(super) file: PathBuf,
}

impl Pauses {
    /// Pauses containers. [`Self::release`] must follow, also after an error.
    pub(super) async fn pause(&self, ids: &[RuntimeId]) -> Result<(), BackupError> {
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
    pub(super) async fn unpause(&self) -> Result<(), BackupError> {
        let ids = self.recorded().await?;
        let results = join_all(ids.iter().map(|id| self.runtime.unpause(id))).await;
        Ok(results.into_iter().collect::<Result<(), _>>()?)
    }

    /// Unpauses the containers. After an error they stay recorded for the next call.
    pub(super) async fn release(&self) -> Result<(), BackupError> {
        self.unpause().await?;
        disk::remove(&self.file).map_err(BackupError::io("remove", &self.file))
    }

    async fn recorded(&self) -> Result<Vec<RuntimeId>, BackupError> {
        let file = self.file.clone();
        let bytes = tasks::blocking(move || disk::read_optional(&file)).await??.unwrap_or_default();
        Ok(String::from_utf8_lossy(&bytes).lines().map(|id| RuntimeId(id.into())).collect())
    }
}
