//! How long a command waits for the locks of other processes on a repository.

use std::time::Duration;

use tokio_util::task::TaskTracker;

const LOCK_TIMEOUT: Duration = Duration::from_secs(10 * 60);

pub(super) enum LockTimeout {
    Regular,
    /// A shorter time applies while more urgent work is queued.
    GivingWay {
        urgent_work: TaskTracker,
        timeout: Duration,
    },
}

impl LockTimeout {
    pub(super) fn current(&self) -> Duration {
        match self {
            Self::GivingWay { urgent_work, timeout } if !urgent_work.is_empty() => *timeout,
            Self::GivingWay { .. } | Self::Regular => LOCK_TIMEOUT,
        }
    }
}
