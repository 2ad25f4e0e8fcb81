//! Common ticks for periodic checks.
//!
//! Waking up takes an idle process more CPU time than most of its checks do. Checks that wait for a multiple of their period,
//! counted from the same moment, share their wake-ups.

use std::{sync::LazyLock, time::Duration};

use tokio::time::Instant;

static FIRST_TICK: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The time until the next multiple of a period, which is at most that period.
#[must_use]
pub fn until_next(period: Duration) -> Duration {
    remainder(FIRST_TICK.elapsed(), period)
}

fn remainder(elapsed: Duration, period: Duration) -> Duration {
    let passed = elapsed.as_nanos().checked_rem(period.as_nanos()).unwrap_or(0);
    period - Duration::from_nanos_u128(passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_that_start_at_different_times_are_due_together() {
        let due = |now, period| {
            let now = Duration::from_millis(now);
            (now + remainder(now, Duration::from_millis(period))).as_millis()
        };
        assert_eq!([due(5_000, 1_000), due(5_999, 1_000), due(4_321, 2_000)], [6_000; 3]);
        assert_eq!(due(7, 0), 7);
    }
}
