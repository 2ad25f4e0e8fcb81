//! Spawns all tasks of the daemon. Each has a name, counts towards a limit, and is joined when the daemon stops.

use std::{future::Future, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::sync::Semaphore;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::{debug, error, warn};

/// A group of tasks with a limit.
#[derive(Clone, Debug)]
pub struct Tasks {
    tracker: TaskTracker,
    stop: CancellationToken,
    permits: Arc<Semaphore>,
}

impl Tasks {
    /// A group in which up to `running_max` tasks run at the same time. Further tasks wait.
    #[must_use]
    pub fn new(running_max: usize) -> Self {
        Self {
            tracker: TaskTracker::new(),
            stop: CancellationToken::new(),
            permits: Arc::new(Semaphore::new(running_max)),
        }
    }

    /// Another group of the same daemon, with its own limit.
    #[must_use]
    pub fn group(&self, running_max: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(running_max)), ..self.clone() }
    }

    /// Cancelled when the daemon stops.
    #[must_use]
    pub fn stopping(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Spawns a task that is dropped at its current await point when the daemon stops.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        let task: BoxFuture<'static, ()> = Box::pin(task);
        self.spawn_graceful(name, async move {
            if stop.run_until_cancelled(task).await.is_none() {
                debug!(name, "task cancelled at shutdown");
            }
        });
    }

    /// Spawns a task that ends by itself once [`Tasks::stopping`] is cancelled. If any task panics, the daemon stops: a
    /// restart is better than a daemon without one of its tasks.
    pub fn spawn_graceful(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.spawn_boxed(name, Box::pin(task));
    }

    /// All tasks have the same type here, so that Tokio's generic code is compiled only once.
    fn spawn_boxed(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let stop = self.stop.clone();
        let permits = Arc::clone(&self.permits);
        self.tracker.spawn(async move {
            let Ok(_permit) = permits.acquire().await else { return };
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                error!(name, "task panicked; stopping");
                stop.cancel();
            }
        });
    }

    /// Stops all tasks, and waits for up to `grace` until they have ended.
    pub async fn stop(&self, grace: Duration) {
        self.stop.cancel();
        self.tracker.close();
        if tokio::time::timeout(grace, self.tracker.wait()).await.is_err() {
            warn!(tasks = self.tracker.len(), "some tasks did not stop in time; abandoning them");
        }
    }
}

/// Runs blocking work on a thread for it.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    tokio::task::spawn_blocking(work).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[tokio::test]
    async fn the_number_of_parallel_tasks_is_limited() {
        let tasks = Tasks::new(3);
        let (running, peak, ended) =
            <(Arc<AtomicUsize>, Arc<AtomicUsize>, Arc<AtomicUsize>)>::default();
        for _ in 0..20 {
            let running = Arc::clone(&running);
            let peak = Arc::clone(&peak);
            let ended = Arc::clone(&ended);
            tasks.spawn_graceful("counted", async move {
                peak.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                tokio::time::sleep(Duration::from_millis(1)).await;
                running.fetch_sub(1, Ordering::SeqCst);
                ended.fetch_add(1, Ordering::SeqCst);
            });
        }
        tasks.stop(Duration::from_secs(10)).await;
        assert_eq!((peak.load(Ordering::SeqCst), ended.load(Ordering::SeqCst)), (3, 20));
    }

    #[tokio::test]
    async fn a_stop_cancels_endless_tasks() {
        let tasks = Tasks::new(3);
        tasks.spawn("endless", std::future::pending());
        tasks.stop(Duration::from_secs(10)).await;
        assert!(tasks.tracker.is_empty());
    }

    #[tokio::test]
    async fn a_panic_in_a_task_stops_the_daemon() {
        let tasks = Tasks::new(3);
        tasks.spawn("panicking", async { panic!("expected by this test") });
        tasks.stopping().cancelled().await;
    }
}
