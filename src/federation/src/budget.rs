//! A limit on the rate of something, by the generic cell rate algorithm (GCRA).

use fizz_model::{Millis, MonotonicTime};

/// An allowance that grows by one millisecond each millisecond. It starts full.
#[derive(Clone, Copy, Debug, Default)]
pub struct Budget {
    full_at: MonotonicTime,
}

impl Budget {
    /// Spends a cost and returns true, unless more than `burst` would then be missing.
    pub fn spend(&mut self, cost: Millis, burst: Millis, now: MonotonicTime) -> bool {
        let missing = (self.full_at - now) + cost;
        if missing <= burst {
            self.full_at = now + missing;
        }
        missing <= burst
    }

    /// Whether nothing is missing.
    #[must_use]
    pub fn is_full(self, now: MonotonicTime) -> bool {
        self.full_at <= now
    }
}
