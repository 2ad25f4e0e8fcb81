//! A time of day that a jump of the wall clock does not change.

use crate::{Millis, Now, WallTime};

/// How far a stored time may be ahead of a correct clock, as another node may have written it.
const AHEAD_MAX: Millis = Millis::from_secs(60);

/// The last reading of the wall clock that a node has believed. From then on, only the monotonic clock proves that time
/// has passed. That clock stands still while the daemon does, so the proven time may be behind the true one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProvenTime(pub Now);

impl ProvenTime {
    /// The time that has certainly been reached.
    #[must_use]
    pub fn at(self, now: Now) -> WallTime {
        self.0.wall + (now.monotonic - self.0.monotonic)
    }

    /// The time by which ages are measured before something is deleted. A clock that jumps ahead ages nothing.
    #[must_use]
    pub fn for_deletions(self, now: Now) -> WallTime {
        self.at(now).min(now.wall)
    }

    /// Whether a stored time was read from a clock that was ahead. A clock that jumps back makes no time seem so.
    #[must_use]
    pub fn is_in_future(self, time: WallTime, now: Now) -> bool {
        time.is_far_ahead_of(self.at(now).max(now.wall))
    }
}

impl WallTime {
    /// Whether one of two clocks must have been wrong for this time to be stored before `now`.
    #[must_use]
    pub fn is_far_ahead_of(self, now: Self) -> bool {
        self > now + AHEAD_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MonotonicTime;

    const YEAR: u64 = 365 * 24 * 3_600_000;

    #[test]
    fn a_jump_of_the_clock_neither_ages_nor_postdates_anything() {
        let proven = ProvenTime(Now { monotonic: MonotonicTime(10), wall: WallTime(50 * YEAR) });
        let later = |wall| Now { monotonic: MonotonicTime(1_010), wall: WallTime(wall) };
        assert_eq!(proven.for_deletions(later(51 * YEAR)), WallTime(50 * YEAR + 1_000));
        assert_eq!(proven.for_deletions(later(49 * YEAR)), WallTime(49 * YEAR));
        assert!(!proven.is_in_future(WallTime(50 * YEAR), later(49 * YEAR)));
        assert!(proven.is_in_future(WallTime(51 * YEAR), later(50 * YEAR)));
    }
}
