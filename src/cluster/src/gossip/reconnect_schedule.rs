//! When a member tries to reconnect through others that do not answer.

use fizz_model::{Millis, MonotonicTime};

use crate::swim::Config;

/// The time from a start until the first attempt, and between the attempts of a member that has not synced yet. It should
/// be back before it gives up waiting, and acts on an old state.
const STARTUP_INTERVAL: Millis = Millis(700);

/// The time between later attempts.
const INTERVAL: Millis = Millis::from_secs(4);

/// The number of periods without any answer after which a member tries all others, whatever their state.
const SILENT_PERIODS_MAX: u64 = 8;

/// When a member tries to reconnect.
#[derive(Debug)]
pub(super) struct ReconnectSchedule {
    next_attempt: MonotonicTime,
    last_answer: Option<MonotonicTime>,
    silence_max: Millis,
}

impl ReconnectSchedule {
    pub(super) fn new(config: &Config, now: MonotonicTime) -> Self {
        let silence_max = Millis(config.period.0 * SILENT_PERIODS_MAX).max(INTERVAL);
        Self { next_attempt: now + STARTUP_INTERVAL, last_answer: None, silence_max }
    }

    /// Notes that a member has answered a datagram of this one.
    pub(super) fn note_answer(&mut self, now: MonotonicTime) {
        self.last_answer = Some(now);
    }

    /// Whether an attempt is due. If so, the next one is scheduled.
    pub(super) fn take_attempt(&mut self, has_synced: bool, now: MonotonicTime) -> bool {
        let is_due = self.next_attempt <= now;
        if is_due {
            self.next_attempt = now + if has_synced { INTERVAL } else { STARTUP_INTERVAL };
        }
        is_due
    }

    /// Whether no member has answered for long.
    pub(super) fn is_cut_off(&self, now: MonotonicTime) -> bool {
        self.last_answer.is_none_or(|time| now - time > self.silence_max)
    }
}
