//! The daemon's only clock.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use fizz_model::{MonotonicTime, WallTime};
use fizz_node::Now;

/// Reads the time. A [`MonotonicTime`] is a monotonic time, in milliseconds since the start of the clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    /// A clock that starts now.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "this is the only clock")]
    pub fn start() -> Self {
        Self { start: Instant::now() }
    }

    /// The current time, on the monotonic clock and on the wall clock.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "this is the only clock")]
    pub fn now(self) -> Now {
        let since_start = self.start.elapsed();
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now { monotonic: MonotonicTime(millis(since_start)), wall: WallTime(millis(since_epoch)) }
    }

    /// Waits until a monotonic time. Returns at once if it has passed.
    pub async fn sleep_until(self, moment: MonotonicTime) {
        let instant = self.start + Duration::from_millis(moment.0);
        tokio::time::sleep_until(instant.into()).await;
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
