//! Polling for a condition. Tests wait for states, and never for a fixed time.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread::sleep,
    time::Duration,
};

use tokio::time::Instant;

/// Longest time that a test waits for a condition. Even on a busy machine, a condition that can be met takes far less.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(300);

/// Shortest pause between two checks.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// A pause takes this many times as long as the check before it. A check runs one or two commands, and the processors are
/// to have time for what the test waits for.
const PAUSE_PER_CHECK: u32 = 3;

/// A condition that takes longer than [`SHORT_WAIT`] gets longer pauses, up to a limit. Several tests wait at any time, and
/// their checks would otherwise keep a core busy.
const SHORT_WAIT: Duration = Duration::from_secs(2);
const LONG_PAUSE_PER_CHECK: u32 = 10;
const LONG_PAUSE_MAX: Duration = Duration::from_millis(700);

/// Checks a condition until it is met or [`TIMEOUT`] has passed, and returns whether it was met.
pub(crate) fn poll_until(mut condition: impl FnMut() -> bool) -> bool {
    let first_check = Instant::now();
    while first_check.elapsed() < TIMEOUT {
        let started = Instant::now();
        if condition() {
            return true;
        }
        sleep(pause_after(started.elapsed(), first_check.elapsed()));
    }
    false
}

/// Like [`poll_until`], for an asynchronous condition.
pub(crate) async fn poll_until_async(mut condition: impl AsyncFnMut() -> bool) -> bool {
    let first_check = Instant::now();
    while first_check.elapsed() < TIMEOUT {
        let started = Instant::now();
        if condition().await {
            return true;
        }
        tokio::time::sleep(pause_after(started.elapsed(), first_check.elapsed())).await;
    }
    false
}

/// A shell command that runs `condition` until it succeeds. The shell exits with 1 once [`TIMEOUT`] has passed.
pub(crate) fn shell_poll_until(condition: &str) -> String {
    format!(
        "deadline=$(($(date +%s) + {})); \
         until {condition}; do [ $(date +%s) -lt $deadline ] || exit 1; sleep 0.05; done",
        TIMEOUT.as_secs()
    )
}

fn pause_after(check: Duration, waited: Duration) -> Duration {
    let pause = (check * PAUSE_PER_CHECK).max(PAUSE_MIN);
    if waited < SHORT_WAIT {
        return pause;
    }
    (check * LONG_PAUSE_PER_CHECK).min(LONG_PAUSE_MAX).max(pause)
}

/// Sets a flag when dropped, by which threads of a scope know that they must end. If the test fails before, the scope would
/// wait for them forever.
pub(crate) struct StopOnDrop<'a>(pub(crate) &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
