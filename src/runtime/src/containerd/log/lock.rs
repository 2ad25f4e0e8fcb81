//! The lock file of a container's log, which is locked while a process writes the log.

use std::{fs::File as StdFile, path::Path};

use nix::fcntl::{Flock, FlockArg};

use super::LOCK_FILE;

/// Whether a process still writes the log in a container's directory.
pub(in super::super) fn has_writer(directory: &Path) -> bool {
    let Ok(lock) = StdFile::open(directory.join(LOCK_FILE)) else { return false };
    Flock::lock(lock, FlockArg::LockExclusiveNonblock).is_err()
}
