//! Keeps a wrong wall clock from deleting anything, and from leaving anything behind once it is right again.

mod future_times;

use fizz_model::{Millis, Now, ProvenTime, WallTime};

use crate::{NodeView, store::Store};

/// The shortest time between two checks. They wake no node, as they follow its other events.
const CHECK_INTERVAL: Millis = Millis::from_secs(30);

/// How far a peer's clock may be from this node's to confirm it.
const AGREEMENT_MAX: Millis = Millis::from_secs(30);

/// Advances the node's [`ProvenTime`], and repairs the records that a wrong clock has dated.
#[derive(Debug, Default)]
pub(crate) struct Timekeeper {
    last_check: Option<Now>,
}

impl Timekeeper {
    pub(crate) fn run(&mut self, store: &mut Store, now: Now) {
        let proven = *store.proven_time.get_or_insert(ProvenTime(now));
        let last_check = *self.last_check.get_or_insert(now);
        if now.monotonic < last_check.monotonic + CHECK_INTERVAL {
            return;
        }
        self.last_check = Some(now);
        // What is known of the peers' clocks may be from before a jump.
        if ProvenTime(last_check).at(now).0.abs_diff(now.wall.0) > AGREEMENT_MAX.0 {
            return;
        }
        let is_confirmed = store.cluster.is_clock_confirmed(AGREEMENT_MAX);
        let proven = if is_confirmed { ProvenTime(now) } else { proven };
        store.proven_time = Some(proven);
        if is_confirmed || store.cluster.is_only_member(&store.state) {
            future_times::repair(store, proven, now);
        }
    }
}

impl Store {
    /// The time by which ages are measured before something is deleted.
    pub(crate) fn deletion_time(&self, now: Now) -> WallTime {
        let proven = self.proven_time.map_or(now.wall, |proven| proven.for_deletions(now));
        proven.min(self.cluster.skew_corrected_time(now))
    }

    /// Believes the wall clock, unless the other members contradict it.
    pub(crate) fn confirm_clock(&mut self, reading: Now) {
        if self.cluster.clock_problem().is_none() {
            self.proven_time = Some(ProvenTime(reading));
        }
    }
}

impl NodeView {
    /// The time by which ages are measured before something is deleted.
    #[must_use]
    pub fn deletion_time(&self, now: Now) -> WallTime {
        self.proven_time.map_or(now.wall, |proven| proven.for_deletions(now))
    }

    /// A reading of this node's clock, by the other members' clocks if it is far off.
    #[must_use]
    pub fn shared_time(&self, wall: WallTime) -> WallTime {
        let error = self.cluster.as_ref().and_then(|cluster| cluster.clock_error_ms);
        let error = error.filter(|_| self.is_clock_far_off()).unwrap_or(0);
        WallTime(wall.0.saturating_add_signed(error.saturating_neg()))
    }

    /// Whether the other members' clocks are so far from this node's that it misjudges the age of their work.
    #[must_use]
    pub fn is_clock_far_off(&self) -> bool {
        let error = self.cluster.as_ref().and_then(|cluster| cluster.clock_error_ms);
        error.is_some_and(|error| error.unsigned_abs() > AGREEMENT_MAX.0)
    }
}
