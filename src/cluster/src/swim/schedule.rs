//! The schedule of SWIM's probes: of one member in each period, and of dead members at longer intervals.

use fizz_model::{Millis, MonotonicTime, NodeId, Now, mix};

use super::{config::Config, members::period_of};

/// The periodic tasks.
#[derive(Clone, Debug)]
pub(super) struct Schedule {
    /// The offset of this member's periods from those of the wall clock, in milliseconds.
    pub(super) phase: u64,
    pub(super) next_probe: MonotonicTime,
    pub(super) next_dead_probe: MonotonicTime,
    /// Dead members to probe soon, because another one came back.
    pub(super) recovery_queue: Vec<NodeId>,
    /// When the next members of `recovery_queue` are probed.
    pub(super) recovery_due: MonotonicTime,
    /// When this member expected its next tick, to detect that it was suspended.
    pub(super) expected_wake: MonotonicTime,
}

impl Schedule {
    pub(super) fn new(me: NodeId, config: &Config, now: Now) -> Self {
        let phase = mix((me.0 >> 64) as u64) % config.period.0;
        let mut schedule = Self {
            phase,
            next_probe: now.monotonic,
            next_dead_probe: now.monotonic + Millis(mix(me.0 as u64) % config.dead_interval.0),
            recovery_queue: vec![],
            recovery_due: now.monotonic,
            expected_wake: now.monotonic + config.period,
        };
        schedule.schedule_probe(config, 0, now);
        schedule
    }

    /// When the next task is due.
    pub(super) fn due(&self) -> MonotonicTime {
        let due = self.next_probe.min(self.next_dead_probe);
        if self.recovery_queue.is_empty() { due } else { due.min(self.recovery_due) }
    }

    pub(super) fn expect_wake(&mut self, time: MonotonicTime) {
        self.expected_wake = time;
    }

    /// Schedules the next regular probe for the start of the next period, and returns the number of the current one. A
    /// member that doubts its own health (Lifeguard's local health score is above 0) skips some periods.
    pub(super) fn schedule_probe(
        &mut self,
        config: &Config,
        local_health_score: u64,
        now: Now,
    ) -> u64 {
        let (period, elapsed) = period_of(now.wall, config.period.0, self.phase);
        let remaining = config.period.0 - elapsed;
        // A timer that fired slightly early would cause a second probe in this period.
        let remaining =
            if remaining < config.period.0 / 8 { remaining + config.period.0 } else { remaining };
        self.next_probe = now.monotonic + Millis(remaining + local_health_score * config.period.0);
        period
    }
}
