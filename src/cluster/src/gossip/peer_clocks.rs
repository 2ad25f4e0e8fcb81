//! Follows the wall clocks of the other members, and tells how wrong this one is.
//!
//! An ack has only the last bits of a clock, which repeat after [`WRAP`]. The whole time is asked for if they differ from
//! this member's, and from the first few peers in any case.

use std::collections::BTreeMap;

use fizz_model::{CLOCK_ERROR_MAX, Millis, NodeId, Now, WallTime};

use super::clock::Clock;

/// The time after which the bits in an ack repeat, in milliseconds.
const WRAP: i64 = 1 << 24;

/// The number of peers whose whole time is asked for without a sign of an error.
const PEERS_ASKED_MIN: usize = 3;

/// A clock that moves this far between two readings was set, and may have been set by hours.
const STEP_MIN: u64 = 2_000;

/// A smaller error may be corrected by slewing the clock, which looks like no change.
const KNOWN_ERROR_MIN: u64 = 30_000;

/// The clocks of the peers.
#[derive(Debug, Default)]
pub(super) struct PeerClocks {
    peers: BTreeMap<NodeId, PeerClock>,
    /// This member's wall clock minus its monotonic one, which changes when the former is set.
    own_base: i64,
    /// The number of peers that have told their whole time since this member's clock was set.
    told_count: usize,
    /// Whether one of them was hours away.
    has_seen_wrap: bool,
    /// A large error of this member's clock that the others have shown, until that clock is set.
    known_error: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
struct PeerClock {
    /// How far it is ahead by its last ack, apart from multiples of [`WRAP`].
    short_offset: i64,
    wraps: Wraps,
}

/// The multiple of [`WRAP`] in the offset of a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wraps {
    Told(i64),
    /// Nothing suggests that there is any.
    AssumedNone,
    Asked,
}

impl PeerClocks {
    /// Forgets all readings if this member's own clock was set since the last call.
    pub(super) fn follow_own_clock(&mut self, now: Now) {
        let base = signed(now.wall.0) - signed(now.monotonic.0);
        if std::mem::replace(&mut self.own_base, base).abs_diff(base) > CLOCK_ERROR_MAX.0 {
            *self = Self { own_base: base, ..Self::default() };
        }
    }

    /// Records the clock in a peer's ack. Returns whether to ask the peer for its whole time, which it can tell only if
    /// `can_ask`.
    pub(super) fn record_ack(
        &mut self,
        peer: NodeId,
        (clock, round_trip): (Clock, Millis),
        can_ask: bool,
        now: Now,
    ) -> bool {
        let short_offset = clock.offset_beyond_round_trip(now.wall.0, round_trip.0);
        if short_offset == 0 && round_trip > CLOCK_ERROR_MAX {
            return false;
        }
        let is_doubtful = short_offset.unsigned_abs() > CLOCK_ERROR_MAX.0
            || self.told_count < PEERS_ASKED_MIN
            || self.has_seen_wrap;
        let last = self.peers.get(&peer);
        let last = last.filter(|last| last.short_offset.abs_diff(short_offset) < STEP_MIN);
        let wraps = match last.map(|last| last.wraps) {
            Some(told @ Wraps::Told(_)) => told,
            Some(Wraps::AssumedNone | Wraps::Asked) | None if can_ask && is_doubtful => {
                Wraps::Asked
            }
            Some(Wraps::AssumedNone | Wraps::Asked) | None => Wraps::AssumedNone,
        };
        self.peers.insert(peer, PeerClock { short_offset, wraps });
        wraps == Wraps::Asked
    }

    /// Records a peer's whole time. It may have been under way for a while, so it only selects the multiple of [`WRAP`].
    pub(super) fn record_time(&mut self, peer: NodeId, wall: WallTime, now: Now) {
        let Some(clock) = self.peers.get_mut(&peer) else { return };
        let offset = signed(wall.0) - signed(now.wall.0);
        let wraps =
            offset.saturating_sub(clock.short_offset).saturating_add(WRAP / 2).div_euclid(WRAP);
        self.told_count += usize::from(!matches!(clock.wraps, Wraps::Told(_)));
        self.has_seen_wrap |= wraps != 0;
        clock.wraps = Wraps::Told(wraps);
    }

    /// Keeps what the `offsets` of the reachable peers show, as a member that is cut off must not trust a wrong clock again.
    pub(super) fn remember_error(&mut self, offsets: Vec<i64>) {
        let is_large = |millis: &i64| millis.unsigned_abs() > KNOWN_ERROR_MIN;
        if offsets.len() > 1 || !offsets.iter().all(is_large) {
            self.known_error = error_from_median(offsets).filter(is_large);
        }
    }

    pub(super) fn known_error(&self) -> Option<i64> {
        self.known_error
    }

    /// Forgets a peer's clock, which may be another one when the peer returns.
    pub(super) fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    /// How far each peer's clock is ahead of this member's, in milliseconds, as far as that is known.
    pub(super) fn offsets(&self) -> impl Iterator<Item = (NodeId, i64)> {
        self.peers.iter().filter_map(|(peer, clock)| match clock.wraps {
            Wraps::Told(wraps) => {
                Some((*peer, wraps.saturating_mul(WRAP).saturating_add(clock.short_offset)))
            }
            Wraps::AssumedNone => Some((*peer, clock.short_offset)),
            Wraps::Asked => None,
        })
    }
}

/// How far this member's clock is ahead of the median of all clocks, given the `offsets` of the others. `None` with fewer
/// than two others, as a single other clock may be the wrong one.
pub(super) fn error_from_median(mut offsets: Vec<i64>) -> Option<i64> {
    if offsets.len() < 2 {
        return None;
    }
    offsets.push(0);
    offsets.sort_unstable();
    // Half of the clocks are not enough to prove this one wrong.
    let middle = [offsets[(offsets.len() - 1) / 2], offsets[offsets.len() / 2]];
    middle.into_iter().min_by_key(|offset| offset.unsigned_abs()).map(i64::saturating_neg)
}

fn signed(millis: u64) -> i64 {
    i64::try_from(millis).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use fizz_model::MonotonicTime;

    use super::*;

    const HOUR: i64 = 3_600_000;
    const NOW: Now = Now { monotonic: MonotonicTime(5_000), wall: WallTime(1_780_000_000_000) };

    /// Lets a peer whose clock is ahead by `offset` answer a ping, and a request for its time.
    fn hear(clocks: &mut PeerClocks, peer: u128, offset: i64) -> bool {
        let wall = WallTime(NOW.wall.0.saturating_add_signed(offset));
        let is_asked =
            clocks.record_ack(NodeId(peer), (Clock::from_millis(wall.0), Millis(0)), true, NOW);
        if is_asked {
            assert!(clocks.offsets().all(|(id, _)| id != NodeId(peer)), "it is unknown until then");
            clocks.record_time(NodeId(peer), WallTime(wall.0 - 300), NOW);
        }
        is_asked
    }

    #[test]
    fn an_offset_of_any_size_is_read_exactly() {
        let mut clocks = PeerClocks::default();
        for offset in [WRAP + 16, 3 * HOUR, 5 * HOUR, 8 * HOUR, -8 * HOUR, 365 * 24 * HOUR, 0] {
            hear(&mut clocks, 1, offset);
            assert_eq!(clocks.offsets().collect::<Vec<_>>(), [(NodeId(1), offset)]);
        }
    }

    #[test]
    fn peers_with_a_right_clock_are_not_asked_for_long() {
        let mut clocks = PeerClocks::default();
        let asked = (0..20).filter(|round| hear(&mut clocks, round % 10, 3)).count();
        assert_eq!(asked, PEERS_ASKED_MIN);
    }

    #[test]
    fn readings_are_forgotten_when_the_own_clock_is_set() {
        let mut clocks = PeerClocks::default();
        clocks.follow_own_clock(NOW);
        hear(&mut clocks, 1, 8 * HOUR);
        clocks.follow_own_clock(Now { wall: NOW.wall + Millis(5), ..NOW });
        assert_eq!(clocks.offsets().count(), 1);
        clocks.follow_own_clock(Now { wall: NOW.wall + Millis::from_secs(8 * 3_600), ..NOW });
        assert_eq!(clocks.offsets().count(), 0);
    }

    #[test]
    fn a_large_error_is_known_until_the_clock_is_set() {
        let mut clocks = PeerClocks::default();
        clocks.follow_own_clock(NOW);
        for offsets in [vec![-HOUR, -HOUR], vec![-HOUR], vec![]] {
            clocks.remember_error(offsets);
            assert_eq!(clocks.known_error(), Some(HOUR));
        }
        clocks.follow_own_clock(Now { wall: WallTime(NOW.wall.0 - HOUR.unsigned_abs()), ..NOW });
        assert_eq!(clocks.known_error(), None);
    }

    #[test]
    fn only_a_majority_makes_a_clock_wrong() {
        for (offsets, error) in [
            (vec![HOUR], None),
            (vec![0, HOUR], Some(0)),
            (vec![-HOUR, 0], Some(0)),
            (vec![-HOUR, -HOUR], Some(HOUR)),
            (vec![0, HOUR, HOUR], Some(0)),
            (vec![0, HOUR, HOUR, HOUR], Some(-HOUR)),
        ] {
            assert_eq!(error_from_median(offsets.clone()), error, "{offsets:?}");
        }
    }
}
