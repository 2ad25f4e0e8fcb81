//! This node's wall clock, as the other members' clocks judge it.

use fizz_cluster::state::ClusterState;
use fizz_model::{CLOCK_ERROR_MAX, Millis, Now, WallTime};

use super::Cluster;

impl Cluster {
    /// The time in milliseconds by which this node's clock is ahead of the other members' clocks, if known.
    pub(crate) fn clock_error_ms(&self) -> Option<i64> {
        self.0.as_ref()?.gossip.clock_error()
    }

    /// The time of day according to the other members' clocks, or to this node's clock if theirs are not known.
    pub(crate) fn skew_corrected_time(&self, now: Now) -> WallTime {
        match self.clock_error_ms() {
            Some(error) => WallTime(now.wall.0.saturating_add_signed(error.saturating_neg())),
            None => now.wall,
        }
    }

    /// Whether a peer's clock is within `difference_max` of this node's, and the majority's is, too.
    pub(crate) fn is_clock_confirmed(&self, difference_max: Millis) -> bool {
        let is_close = |offset: i64| offset.unsigned_abs() <= difference_max.0;
        self.0.as_ref().is_some_and(|member| member.gossip.clock_offsets().any(is_close))
            && self.clock_error_ms().is_none_or(is_close)
    }

    /// Whether there is no other clock that could confirm this node's.
    pub(crate) fn is_only_member(&self, state: &ClusterState) -> bool {
        self.0.is_none()
            || state.nodes().iter().filter(|(id, _)| !state.has_left(**id)).count() <= 1
    }

    /// The reason to refuse users' changes because this node's clock is wrong, if it is.
    pub(crate) fn clock_problem(&self) -> Option<String> {
        let error = self.clock_error_ms()?;
        let error_abs = error.unsigned_abs();
        (error_abs > CLOCK_ERROR_MAX.0).then(|| {
            let seconds = error_abs as f64 / 1000.0;
            let direction = if error < 0 { "behind" } else { "ahead of" };
            format!(
                "this node's clock is {seconds:.1} s {direction} the other nodes, so older changes could overwrite \
                 newer ones. Set its clock (`timedatectl`, chrony), or use another node"
            )
        })
    }
}
