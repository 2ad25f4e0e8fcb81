//! Points and spans of time. All other layers get the time from the daemon, which reads the clocks.

use std::{
    fmt,
    ops::{Add, Sub},
};

use jiff::Timestamp;

/// A time of this node's monotonic clock, in milliseconds since an arbitrary start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MonotonicTime(pub u64);

/// The maximum difference between a node's clock and the median of the other nodes' clocks. Beyond it the node refuses
/// requests of users to change the state, as its timestamps would win or lose against all others.
pub const CLOCK_ERROR_MAX: Millis = Millis(500);

/// A span of time in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Millis(pub u64);

/// A time of the wall clock, in milliseconds since the Unix epoch. Durations are measured with [`MonotonicTime`], as the wall
/// clock can be set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WallTime(pub u64);

impl WallTime {
    /// The time in whole seconds, which is displayed in the format of RFC 3339.
    #[must_use]
    pub fn utc(self) -> Timestamp {
        let seconds = i64::try_from(self.0 / 1000).unwrap_or(i64::MAX);
        Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)
    }
}

/// The current time of both clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The monotonic time, for durations and deadlines.
    pub monotonic: MonotonicTime,
    /// The wall-clock time, for timestamps and output.
    pub wall: WallTime,
}

impl Add<Millis> for MonotonicTime {
    type Output = Self;

    fn add(self, span: Millis) -> Self {
        Self(self.0.saturating_add(span.0))
    }
}

impl Sub for MonotonicTime {
    type Output = Millis;

    /// The time since `earlier`, or zero if `earlier` is later.
    fn sub(self, earlier: Self) -> Millis {
        Millis(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Millis> for WallTime {
    type Output = Self;

    fn add(self, span: Millis) -> Self {
        Self(self.0.saturating_add(span.0))
    }
}

impl Add for Millis {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl Sub for Millis {
    type Output = Self;

    /// The difference, or zero if `other` is longer.
    fn sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

impl Millis {
    /// A span of whole seconds.
    #[must_use]
    pub const fn from_secs(seconds: u64) -> Self {
        Self(seconds.saturating_mul(1000))
    }
}

impl fmt::Display for Millis {
    /// Writes the span as in Compose files: `1m30s`, `250ms`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hours = self.0 / 3_600_000;
        let minutes = self.0 / 60_000 % 60;
        let seconds = self.0 / 1000 % 60;
        let millis = self.0 % 1000;
        for (count, unit) in [(hours, "h"), (minutes, "m"), (seconds, "s"), (millis, "ms")] {
            if count != 0 {
                write!(f, "{count}{unit}")?;
            }
        }
        if self.0 == 0 { f.write_str("0s") } else { Ok(()) }
    }
}

/// Days from 1970-01-01 in the proleptic Gregorian calendar. The calculation uses years that begin in March, so that
/// the leap day is the last day of a year.
#[must_use]
pub fn days_since_epoch(year: i64, month: i64, day: i64) -> i64 {
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let year_of_era = year.rem_euclid(400);
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719_468
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_written_as_in_compose_files() {
        assert_eq!(Millis(90_000).to_string(), "1m30s");
        assert_eq!(Millis(0).to_string(), "0s");
        assert_eq!(Millis(3_600_250).to_string(), "1h250ms");
    }

    #[test]
    fn the_time_since_a_later_moment_is_zero() {
        assert_eq!(MonotonicTime(5) - MonotonicTime(9), Millis(0));
    }
}
