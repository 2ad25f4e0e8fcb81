//! Why restic failed.

use std::{io, time::Duration};

use super::version::Version;

/// Why restic failed.
#[derive(Debug, thiserror::Error)]
pub enum ResticError {
    /// The program was not found.
    #[error("restic is not installed; install the `restic` package on that node")]
    NotInstalled,
    /// The installed version is not supported.
    #[error("restic {0} is too old; install {oldest} or later", oldest = Version::OLDEST)]
    TooOld(Version),
    /// The repository needs a credential that is not there.
    #[error("the repository needs {0}")]
    MissingCredential(&'static str),
    /// No repository was found at the location.
    #[error("restic: {0}")]
    NoRepository(String),
    /// Another process has a conflicting lock on the repository.
    #[error("restic: {0}")]
    Locked(String),
    /// restic was killed after its time limit.
    #[error("restic did not finish within {} s", .0.as_secs())]
    TimedOut(Duration),
    /// restic was killed after its time limit, while it retried a request that fails with this message.
    #[error("restic did not succeed within {} s: {}", .0.as_secs(), .1)]
    GaveUp(Duration, String),
    /// Snapshots that were to be removed are still there.
    #[error("the repository refused to remove snapshots; it may be append-only")]
    NotRemoved,
    /// The repository lacks some of its contents, or has wrong ones, as this message says.
    #[error("the repository is damaged (restic: {0})")]
    Damaged(String),
    /// The key with this id opens with the password, but can't decrypt the repository's configuration.
    #[error(
        "the repository's key {0:.8} does not fit its configuration, as happens if it was created twice at once"
    )]
    ForeignKey(String),
    /// restic failed with this message.
    #[error("restic: {0}")]
    Failed(String),
    /// restic could not be started, or its output not be read.
    #[error("can't run restic: {0}")]
    Io(#[from] io::Error),
}
