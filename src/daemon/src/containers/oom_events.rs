//! Counts kills for lack of memory from the runtime's events. With cgroup v1, one kill causes another event for each
//! allocation that fails before the process has ended.

use std::{collections::BTreeMap, time::Duration};

use fizz_model::ContainerId;
use tokio::time::Instant;

/// A container's events within this time count as one kill.
const KILL_TIME: Duration = Duration::from_secs(1);

/// When the recent kills began.
#[derive(Default)]
pub(super) struct OomEvents(BTreeMap<ContainerId, Instant>);

impl OomEvents {
    /// Records an event. Returns whether it is the first of a kill.
    pub(super) fn record(&mut self, container: ContainerId, now: Instant) -> bool {
        self.0.retain(|_, first| now < *first + KILL_TIME);
        let is_first = !self.0.contains_key(&container);
        self.0.entry(container).or_insert(now);
        is_first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_events_count_once_and_do_not_hide_later_kills() {
        let start = Instant::now();
        let mut events = OomEvents::default();
        let counted = [(1, 0), (1, 75), (2, 80), (1, 900), (1, 1_000)]
            .map(|(id, ms)| events.record(ContainerId(id), start + Duration::from_millis(ms)));
        assert_eq!(counted, [true, false, true, false, true]);
    }
}
