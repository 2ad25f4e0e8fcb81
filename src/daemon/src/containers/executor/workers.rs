//! Limits how many containers are created, started or removed at the same time.
//!
//! Like `make --load-average`, it admits fewer operations while the processors are saturated. More would not finish
//! sooner, and each would take so long that the runtime seems to hang.

use std::{fs, num::NonZero, time::Duration};

use tokio::{
    sync::{Mutex, Semaphore, SemaphorePermit},
    time::{sleep, timeout},
};

/// How many operations run at the same time, for each core and at most. A saturated machine runs one for each core.
const WORKERS_PER_CORE: usize = 4;
const WORKERS_MAX: usize = 32;

/// The number of runnable threads for each core above which the machine is saturated.
const RUNNABLE_PER_CORE_MAX: usize = 4;

const LOAD_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How long the first operation in the queue waits for the load to fall. Those in progress may hang.
const LOAD_WAIT_MAX: Duration = Duration::from_secs(10);

/// Admits operations in the order of their arrival.
pub(super) struct Workers {
    cores: usize,
    count: usize,
    permits: Semaphore,
    queue: Mutex<()>,
    runnable_threads: fn() -> Option<usize>,
}

impl Workers {
    pub(super) fn of_machine() -> Self {
        Self::new(std::thread::available_parallelism().map_or(1, NonZero::get), runnable_threads)
    }

    fn new(cores: usize, runnable_threads: fn() -> Option<usize>) -> Self {
        let count = (cores * WORKERS_PER_CORE).min(WORKERS_MAX);
        Self {
            cores,
            count,
            permits: Semaphore::new(count),
            queue: Mutex::new(()),
            runnable_threads,
        }
    }

    /// Waits until an operation may begin. It counts until the permit is dropped.
    pub(super) async fn acquire(&self) -> Option<SemaphorePermit<'_>> {
        let _first = self.queue.lock().await;
        let permit = self.permits.acquire().await.ok();
        let has_capacity = async {
            while self.is_overloaded() {
                sleep(LOAD_CHECK_INTERVAL).await;
            }
        };
        let _ = timeout(LOAD_WAIT_MAX, has_capacity).await;
        permit
    }

    fn is_overloaded(&self) -> bool {
        self.count - self.permits.available_permits() > self.cores
            && (self.runnable_threads)().is_some_and(|it| it > self.cores * RUNNABLE_PER_CORE_MAX)
    }
}

/// The number of the machine's threads that run or wait for a processor (proc_loadavg(5)).
fn runnable_threads() -> Option<usize> {
    let text = fs::read_to_string("/proc/loadavg").ok()?;
    text.split(' ').nth(3)?.split_once('/')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::Instant;

    use super::*;

    /// The seconds at which six operations of this duration begin on one core.
    async fn starts(runnable_threads: fn() -> Option<usize>, seconds: u64) -> Vec<u64> {
        let workers = Workers::new(1, runnable_threads);
        let begin = Instant::now();
        let operation = async |_| {
            let _permit = workers.acquire().await;
            let start = begin.elapsed().as_secs();
            sleep(Duration::from_secs(seconds)).await;
            start
        };
        join_all((0..6).map(operation)).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_saturated_machine_runs_fewer_operations_but_none_waits_for_one_that_hangs() {
        assert_eq!(starts(|| Some(4), 2).await, [0, 0, 0, 0, 2, 2]);
        assert_eq!(starts(|| None, 2).await, [0, 0, 0, 0, 2, 2]);
        assert_eq!(starts(|| Some(5), 2).await, [0, 2, 4, 6, 8, 10]);
        assert_eq!(starts(|| Some(5), 100).await[..4], [0, 10, 20, 30]);
    }

    #[test]
    fn the_kernel_reports_the_runnable_threads() {
        assert!(runnable_threads().is_some());
    }
}
