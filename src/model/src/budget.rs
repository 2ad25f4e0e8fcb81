//! A token bucket, by the generic cell rate algorithm (GCRA): its tokens are time, so it stores only when it will be full.

use std::time::Duration;

use crate::{Millis, MonotonicTime};

/// An allowance that grows by one millisecond each millisecond. It starts full.
#[derive(Clone, Copy, Debug, Default)]
pub struct Budget {
    full_at: Duration,
}

impl Budget {
    /// Spends a cost and returns true, unless more than `burst` would then be missing.
    pub fn spend(&mut self, cost: Millis, burst: Millis, now: MonotonicTime) -> bool {
        let span = Duration::from_millis;
        self.spend_precisely(span(cost.0), span(burst.0), span(now.0)).is_ok()
    }

    /// The same for costs of less than a millisecond, with `now` as the time since any fixed start. The error is the time
    /// until the cost can be spent.
    pub fn spend_precisely(
        &mut self,
        cost: Duration,
        burst: Duration,
        now: Duration,
    ) -> Result<(), Duration> {
        let missing = self.full_at.saturating_sub(now).saturating_add(cost);
        if burst < missing {
            return Err(missing - burst);
        }
        self.full_at = now.saturating_add(missing);
        Ok(())
    }

    /// Whether nothing is missing.
    #[must_use]
    pub fn is_full(self, now: MonotonicTime) -> bool {
        self.full_at <= Duration::from_millis(now.0)
    }
}
