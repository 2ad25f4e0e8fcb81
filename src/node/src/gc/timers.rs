//! The timers of a node's garbage collection: the time of the last run, and grace periods for records whose node or
//! project is gone.

use std::collections::BTreeMap;

use fizz_model::{ContainerId, Millis, MonotonicTime, ServiceKey};

/// The time between two runs.
const INTERVAL: Millis = Millis(1_000);

/// The grace period for records that may still get an owner, on the first member in the ring.
const GRACE_PERIOD: Millis = Millis(10_000);
/// The additional grace period for each member before this one in the ring.
const GRACE_PERIOD_STEP: Millis = Millis(2_000);

/// The timers of a member's garbage collection.
#[derive(Debug, Default)]
pub(super) struct GcTimers {
    last_run: MonotonicTime,
    /// For out-of-order writes of nodes that are gone.
    pub(super) orphaned_writes: GracePeriod,
    /// For containers of unknown nodes.
    pub(super) ownerless_containers: GracePeriods<ContainerId>,
    /// For services of removed projects.
    pub(super) undeployed_services: GracePeriods<ServiceKey>,
    /// Between two searches for former addresses of removed services, which read all of them.
    pub(super) orphaned_addresses: GracePeriod,
    /// For offline members that keep the cluster at an older version of the replicated state's encoding.
    pub(super) absent_members: GracePeriod,
    /// For secrets that the first member in the ring does not encrypt again with the newest key.
    pub(super) stale_secrets: GracePeriod,
    /// For a cluster key that a removed node has.
    pub(super) compromised_key: GracePeriod,
}

/// The grace period of a condition that may still end by itself. It has the time when the condition was first seen.
#[derive(Debug, Default)]
pub(super) struct GracePeriod(Option<MonotonicTime>);

/// A grace period for each record without an owner. It has the times when they were first seen so.
#[derive(Debug)]
pub(super) struct GracePeriods<K>(BTreeMap<K, MonotonicTime>);

impl GcTimers {
    /// The timers of a member that has just started.
    pub(super) fn new(now: MonotonicTime) -> Self {
        Self { last_run: now, ..Self::default() }
    }

    /// Whether a run is due. If so, it counts as done.
    pub(super) fn is_due(&mut self, now: MonotonicTime) -> bool {
        let is_due = now >= self.last_run + INTERVAL;
        if is_due {
            self.last_run = now;
        }
        is_due
    }
}

impl GracePeriod {
    /// Updates whether the condition still holds, and returns whether this member must handle it now. The later the
    /// member's position in the ring, the longer it waits, so that usually only one member handles the condition.
    pub(super) fn has_expired(
        &mut self,
        is_condition_met: bool,
        ring_position: usize,
        now: MonotonicTime,
    ) -> bool {
        let period = Millis(GRACE_PERIOD.0 + GRACE_PERIOD_STEP.0 * ring_position as u64);
        let has_expired = is_condition_met && now >= *self.0.get_or_insert(now) + period;
        if has_expired || !is_condition_met {
            self.0 = None;
        }
        has_expired
    }
}

impl<K> Default for GracePeriods<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Clone + Ord> GracePeriods<K> {
    /// Updates which records have no owner, and returns those whose grace period has expired.
    pub(super) fn expired(
        &mut self,
        ownerless: impl Iterator<Item = K>,
        now: MonotonicTime,
    ) -> Vec<K> {
        let with_times = ownerless.map(|key| {
            let since = self.0.get(&key).copied().unwrap_or(now);
            (key, since)
        });
        self.0 = with_times.collect();
        let expired = self.0.iter().filter(|(_, since)| now >= **since + GRACE_PERIOD);
        expired.map(|(key, _)| key.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_that_lasts_is_handled_by_one_member_after_the_other() {
        let mut first = GracePeriod::default();
        let mut second = GracePeriod::default();
        assert!(
            !first.has_expired(true, 0, MonotonicTime(0))
                && !second.has_expired(true, 1, MonotonicTime(0))
        );
        assert!(
            first.has_expired(true, 0, MonotonicTime(10_000))
                && !second.has_expired(true, 1, MonotonicTime(10_000))
        );
        assert!(!second.has_expired(false, 1, MonotonicTime(11_000)));
        assert!(
            !second.has_expired(true, 1, MonotonicTime(12_000))
                && second.has_expired(true, 1, MonotonicTime(24_000))
        );
    }

    #[test]
    fn each_record_gets_its_whole_grace_period() {
        let mut periods = GracePeriods::default();
        let mut expired =
            |keys: &[u8], millis| periods.expired(keys.iter().copied(), MonotonicTime(millis));
        assert!(expired(&[1, 3], 0).is_empty() && expired(&[1, 2], 9_000).is_empty());
        assert_eq!(expired(&[1, 2, 3], 10_000), [1]);
        assert_eq!(expired(&[2, 3], 19_000), [2]);
    }
}
