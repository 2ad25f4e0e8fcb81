//! The privileges of this process.

use nix::unistd::geteuid;

/// The message that `fizz doctor` shows instead of a value that only root can read.
pub(crate) const ONLY_ROOT: &str = "only root can check this; run the command with sudo";

/// Whether this process runs as root, and so can read everything.
pub(crate) fn is_root() -> bool {
    geteuid().is_root()
}
