//! Blocking work on many files, which may take hours. It ends when nobody waits for it, and fails when a disk hangs.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How long a disk may take for one step.
pub const DISK_TIMEOUT: Duration = Duration::from_secs(300);

/// Tells the caller of a job that the job advances, and the job that it is cancelled.
#[derive(Default)]
pub(super) struct Progress {
    steps: AtomicU64,
    cancelled: CancellationToken,
}

impl Progress {
    /// Counts a step. Fails if the job is cancelled.
    pub(super) fn step(&self) -> io::Result<()> {
        self.steps.fetch_add(1, Ordering::Relaxed);
        if self.cancelled.is_cancelled() {
            return Err(io::Error::other("the operation was cancelled"));
        }
        Ok(())
    }
}

/// Starts a job at once, before the returned future is polled. Dropping the future cancels the job.
pub(super) fn start<T, Work>(work: Work) -> impl Future<Output = io::Result<T>> + Send
where
    T: Send + 'static,
    Work: FnOnce(&Progress) -> io::Result<T> + Send + 'static,
{
    let progress = Arc::new(Progress::default());
    let shared = Arc::clone(&progress);
    let cancel_on_drop = progress.cancelled.clone().drop_guard();
    let mut job = tokio::task::spawn_blocking(move || work(&shared));
    async move {
        let _cancel_on_drop = cancel_on_drop;
        loop {
            let steps = progress.steps.load(Ordering::Relaxed);
            match timeout(DISK_TIMEOUT, &mut job).await {
                Ok(result) => return result.map_err(io::Error::other).flatten(),
                Err(_) if steps == progress.steps.load(Ordering::Relaxed) => {
                    return Err(io::Error::other("the disk is not responding"));
                }
                Err(_) => {}
            }
        }
    }
}
