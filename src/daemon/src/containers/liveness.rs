//! Tells a runtime that is busy from one that hangs.
//!
//! Work of many requests has no time limit as a whole: it grows with the number of containers, and Docker describes a
//! container only once its start has ended. Taking that for an outage would fail over containers that run.

use std::time::Duration;

use fizz_runtime::RuntimeError;
use tokio::time::{Instant, sleep, timeout};

/// How long the runtime may take to answer a trivial request.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

const PING_INTERVAL: Duration = Duration::from_secs(1);

/// How long requests are repeated that time out. A start may take this long, and holds its container's lock.
const REPEAT_TIME_MAX: Duration = Duration::from_secs(180);

/// Repeats `work` while one of its requests times out. A runtime that refuses the connection fails at once.
pub(super) async fn despite_timeouts<T, Work: Future<Output = Result<T, RuntimeError>>>(
    work: impl Fn() -> Work,
) -> Result<T, RuntimeError> {
    let first = Instant::now();
    loop {
        let attempt = Instant::now();
        let result = work().await;
        let has_timed_out = result.as_ref().is_err_and(RuntimeError::is_unavailable)
            && attempt.elapsed() >= ANSWER_TIMEOUT;
        if !has_timed_out || first.elapsed() >= REPEAT_TIME_MAX {
            return result;
        }
    }
}

/// Waits for `work`, and sends trivial requests meanwhile. `None` once one of them gets no answer.
pub(super) async fn while_answering<T, Ping: Future>(
    work: impl Future<Output = T>,
    ping: impl Fn() -> Ping,
) -> Option<T> {
    let hangs = async {
        sleep(PING_INTERVAL).await;
        while timeout(ANSWER_TIMEOUT, ping()).await.is_ok() {
            sleep(PING_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        output = work => Some(output),
        () = hangs => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_requests_that_time_out_are_repeated_and_not_forever() {
        for (takes, fails_until, expected) in
            [(30, 100, (true, 120)), (30, 999, (false, 180)), (0, 999, (false, 0))]
        {
            let start = Instant::now();
            let seconds = || start.elapsed().as_secs();
            let request = || async {
                sleep(Duration::from_secs(takes)).await;
                if seconds() > fails_until {
                    Ok(())
                } else {
                    Err(RuntimeError::Absent(String::new()))
                }
            };
            assert_eq!((despite_timeouts(request).await.is_ok(), seconds()), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_work_is_awaited_for_as_long_as_the_runtime_answers() {
        for (answers_until, expected) in [(999, (true, 100)), (0, (false, 11)), (50, (false, 61))] {
            let start = Instant::now();
            let seconds = || start.elapsed().as_secs();
            let ping =
                || sleep(Duration::from_secs(if seconds() < answers_until { 9 } else { 999 }));
            let output = while_answering(sleep(Duration::from_secs(100)), ping).await;
            assert_eq!((output.is_some(), seconds()), expected);
        }
    }
}
