//! Limits the failed requests that a remote caller adds to the audit trail, so that it can't push other entries out.

use std::collections::BTreeMap;

use fizz_model::{Millis, MonotonicTime};

/// How many failures of a caller are recorded in each [`WINDOW`].
const RECORDED_MAX: u32 = 20;
const WINDOW: Millis = Millis::from_secs(600);

/// The counts by token name. All callers without a valid token share the empty name, so the number of names is limited.
#[derive(Default)]
pub(super) struct RefusalLimiter(BTreeMap<String, Count>);

struct Count {
    since: MonotonicTime,
    recorded: u32,
    omitted: u64,
}

impl RefusalLimiter {
    /// If a failure is to be recorded: the number of those that were omitted before it.
    pub(super) fn admit(&mut self, caller: &str, now: MonotonicTime) -> Option<u64> {
        self.0.retain(|_, count| now - count.since < WINDOW || count.omitted > 0);
        let count = self.0.entry(caller.to_owned()).or_insert(Count {
            since: now,
            recorded: 0,
            omitted: 0,
        });
        if now - count.since >= WINDOW {
            count.since = now;
            count.recorded = 0;
        }
        if count.recorded == RECORDED_MAX {
            count.omitted += 1;
            return None;
        }
        count.recorded += 1;
        Some(std::mem::take(&mut count.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_and_hides_no_other_caller() {
        let mut limiter = RefusalLimiter::default();
        let start = MonotonicTime(0);
        assert_eq!((0..1000).filter_map(|_| limiter.admit("", start)).count(), 20);
        assert_eq!(limiter.admit("ci", start), Some(0));
        assert_eq!(limiter.admit("", start + WINDOW), Some(980));
        assert_eq!(limiter.admit("", start + WINDOW), Some(0));
    }
}
