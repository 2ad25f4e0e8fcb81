//! Why a backup or a restore of a volume failed.

use std::{io, path::Path};

use fizz_runtime::RuntimeError;
use fizz_storage::restic::ResticError;

use crate::{
    containers::{paused_pass::Overrun, pauses::PauseError},
    persistence::disk::DiskError,
};

#[derive(Debug, thiserror::Error)]
pub(super) enum BackupError {
    #[error(transparent)]
    Restic(#[from] ResticError),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Pause(#[from] PauseError),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    #[error("{0}; {1}")]
    Overrun(Overrun, &'static str),
    /// This container could write to the data while it was read.
    #[error("container {0} started or was unpaused while the data was being read")]
    NotPaused(String),
    /// A schedule would back up nothing in place of data.
    #[error(
        "the data is unexpectedly empty; restore it with `fizz volume restore`, or accept that it is empty with `fizz \
         volume reset`"
    )]
    Empty,
    /// A schedule would back up something else in place of the data.
    #[error("the data is lost; see `fizz volume ls` for the reason")]
    Lost,
    #[error(
        "snapshot {id:.8} already has the name `{name}`; choose another name, or remove that snapshot with `fizz volume \
         rm-backup`"
    )]
    NameTaken { name: String, id: String },
    #[error("can't download snapshot {id:.8}, so the data is unchanged: {error}")]
    Download { id: String, error: ResticError },
    /// An operation has failed for this reason, and was not refused.
    #[error("{0}")]
    Failed(String),
    /// Any other reason, in words for people.
    #[error("{0}")]
    Other(String),
}

impl BackupError {
    /// Whether a restore has failed, and was not refused. A repository that only the request names may be mistyped.
    pub(super) fn is_failure(&self, is_configured_repository: bool) -> bool {
        match self {
            Self::Download { .. }
            | Self::Failed(_)
            | Self::Runtime(_)
            | Self::Disk(_)
            | Self::Task(_) => true,
            Self::Restic(_) => is_configured_repository,
            Self::Pause(_)
            | Self::Overrun(..)
            | Self::NotPaused(_)
            | Self::Empty
            | Self::Lost
            | Self::NameTaken { .. }
            | Self::Other(_) => false,
        }
    }

    /// Converts the reason for abandoning a final pass.
    pub(super) fn overrun(overrun: Overrun) -> Self {
        let advice = match overrun {
            Overrun::Stalled { .. } => "check that the repository is reachable",
            Overrun::TooSlow { .. } => "increase `pause_timeout`, or create a dump with `before`",
        };
        Self::Overrun(overrun, advice)
    }

    /// Converts the error of an operation on a file.
    pub(super) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.display().to_string();
        move |error| Self::Failed(format!("can't {operation} {path}: {error}"))
    }
}
