//! The identities and timestamps of writes.

use fizz_model::WallTime;

/// How far the hybrid clock may be ahead of this node's wall clock because of a peer's timestamp, in milliseconds.
pub(super) const DRIFT_MS_MAX: u64 = 500;

/// How far the hybrid clock may be ahead after this node's wall clock has stepped back, in milliseconds.
const LEAD_MS_MAX: u64 = 60_000;

/// The id of a writer of the replicated state: a random number that belongs to a node's data directory. A directory
/// that was restored from a backup takes a new one, so that no sequence number is used twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriterId(pub u64);

/// The identity of a write: its writer and a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dot {
    /// The writer's id.
    pub writer: WriterId,
    /// The number of the write among those of its writer, from 1.
    pub sequence: u64,
}

/// The timestamp of a write, in hybrid logical time. Stamps are totally ordered. A stamp is later than those of all
/// writes that the writer had seen, unless their clocks were far ahead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// The wall time of the writer's hybrid clock.
    pub wall: WallTime,
    /// The logical counter within the millisecond.
    pub count: u32,
    /// The writer's id.
    pub writer: WriterId,
}

impl Stamp {
    /// Whether its time is further ahead than a correct hybrid clock can be.
    pub(super) fn is_in_future(self, now: WallTime) -> bool {
        self.wall.0 > now.0.saturating_add(LEAD_MS_MAX)
    }
}

/// A hybrid logical clock (Kulkarni et al., 2014, figure 5).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HybridClock {
    pub(super) wall: WallTime,
    pub(super) count: u32,
}

impl HybridClock {
    /// Advances the clock, and returns the stamp of a new write. A clock that is more than a minute ahead returns to
    /// `now`. It has followed a wrong wall clock, and would otherwise win every conflict until that time has come.
    pub fn stamp(&mut self, now: WallTime, writer: WriterId) -> Stamp {
        if self.wall < now || self.wall.0 > now.0.saturating_add(LEAD_MS_MAX) {
            *self = Self { wall: now, count: 0 };
        } else if let Some(count) = self.count.checked_add(1) {
            self.count = count;
        } else {
            *self = Self { wall: WallTime(self.wall.0.saturating_add(1)), count: 0 };
        }
        Stamp { wall: self.wall, count: self.count, writer }
    }

    /// Advances the clock to a peer's stamp, unless that is more than `DRIFT_MS_MAX` ahead of this node's wall clock.
    pub fn observe(&mut self, stamp: Stamp, now: WallTime) {
        let is_plausible = stamp.wall.0 <= now.0.saturating_add(DRIFT_MS_MAX);
        if is_plausible && (self.wall, self.count) < (stamp.wall, stamp.count) {
            *self = Self { wall: stamp.wall, count: stamp.count };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_is_later_than_all_seen_stamps_even_if_the_wall_clock_steps_back() {
        let mut clock = HybridClock::default();
        let first = clock.stamp(WallTime(1000), WriterId(1));
        let second = clock.stamp(WallTime(400), WriterId(1));
        assert!(first < second);
        clock.observe(Stamp { wall: WallTime(1200), count: 7, writer: WriterId(9) }, WallTime(900));
        assert!(clock.stamp(WallTime(900), WriterId(1)).wall == WallTime(1200));
    }

    #[test]
    fn a_clock_that_was_far_ahead_loses_against_later_writes_once_it_is_corrected() {
        let (mut corrected, mut right) = (HybridClock::default(), HybridClock::default());
        let now = 1_800_000_000_000;
        corrected.stamp(WallTime(now + 365 * 86_400_000), WriterId(9));
        let earlier = corrected.stamp(WallTime(now), WriterId(9));
        assert!(earlier < right.stamp(WallTime(now + 1), WriterId(1)));
    }

    #[test]
    fn a_stamp_from_the_far_future_does_not_move_the_clock() {
        let mut clock = HybridClock::default();
        clock.observe(Stamp { wall: WallTime(99_999), count: 0, writer: WriterId(9) }, WallTime(5));
        assert_eq!(clock.stamp(WallTime(6), WriterId(1)).wall, WallTime(6));
    }
}
