//! Decides when the event loop takes a new view of the node, and whether that wakes the tasks that follow the view.

use fizz_model::{Millis, MonotonicTime};
use fizz_node::{Effect, Event};

/// The time after which a view is refreshed for its measurements alone, such as the round-trip times to other members.
const REFRESH_INTERVAL: Millis = Millis::from_secs(1);

/// The time after which all tasks are woken without a change, so that one that has missed something catches up.
const RESYNC_INTERVAL: Millis = Millis::from_secs(60);

/// What the view needs. The greatest need of a step applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ViewUpdate {
    Keep,
    /// A new view, which wakes the tasks only if it has other decisions.
    Refresh,
    /// A new view, which wakes the tasks.
    Publish,
}

impl ViewUpdate {
    /// What an event needs, apart from its effects. None of those that a node at rest gets wakes the tasks.
    #[expect(clippy::wildcard_enum_match_arm, reason = "waking the tasks is always safe")]
    pub(crate) fn after_event(event: &Event) -> Self {
        match event {
            Event::Tick
            | Event::RuntimeFound(_)
            | Event::RuntimeRequested(..)
            | Event::Datagram(..)
            | Event::Persisted(_)
            | Event::WritesFetched(..)
            | Event::FetchEnded(..) => Self::Keep,
            Event::ContainerObserved(..)
            | Event::DataReported(_)
            | Event::HealthChecked(..)
            | Event::NodeInventory(_)
            | Event::PrimaryChecked(..) => Self::Refresh,
            // Whoever repeats a probe is waiting to read the answer to an earlier one.
            Event::ProbeMembers(_) => Self::Refresh,
            _ => Self::Publish,
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "waking the tasks is always safe")]
    pub(crate) fn after_effect(effect: &Effect) -> Self {
        match effect {
            Effect::Send { .. } | Effect::Reconnect(_) => Self::Keep,
            Effect::Notify(_) | Effect::Probe { .. } | Effect::ProbePrimary { .. } => Self::Refresh,
            _ => Self::Publish,
        }
    }
}

/// When the view was last updated.
#[derive(Default)]
pub(crate) struct ViewSchedule {
    refreshed: MonotonicTime,
    published: MonotonicTime,
}

impl ViewSchedule {
    /// The update after a step: the one that it has `needed`, or a greater one that is due.
    pub(crate) fn next(&mut self, needed: ViewUpdate, now: MonotonicTime) -> ViewUpdate {
        if needed == ViewUpdate::Publish || self.published + RESYNC_INTERVAL <= now {
            *self = Self { refreshed: now, published: now };
            ViewUpdate::Publish
        } else if needed == ViewUpdate::Refresh || self.refreshed + REFRESH_INTERVAL <= now {
            self.refreshed = now;
            ViewUpdate::Refresh
        } else {
            ViewUpdate::Keep
        }
    }
}

#[cfg(test)]
mod tests {
    use fizz_model::ContainerId;

    use super::{ViewUpdate::*, *};

    #[test]
    fn a_node_at_rest_wakes_its_tasks_once_a_minute() {
        let mut schedule = ViewSchedule::default();
        let checked = ViewUpdate::after_event(&Event::HealthChecked(ContainerId(1), None));
        let wakes = |second: &u64| schedule.next(checked, MonotonicTime(second * 1_000)) == Publish;
        assert_eq!(Vec::from_iter((1..150).filter(wakes)), [60, 120]);
    }

    #[test]
    fn a_requested_probe_shows_earlier_answers_at_once() {
        let probed = ViewUpdate::after_event(&Event::ProbeMembers(vec![]));
        assert_eq!(ViewSchedule::default().next(probed, MonotonicTime(100)), Refresh);
    }

    #[test]
    fn a_write_is_published_at_once_and_measurements_after_a_second() {
        let mut schedule = ViewSchedule::default();
        let written = ViewUpdate::after_effect(&Effect::Persist(vec![]));
        let steps = [(written, 1), (written, 2), (Keep, 1_001), (Keep, 1_002), (Refresh, 1_003)];
        let updates = steps.map(|(needed, millis)| schedule.next(needed, MonotonicTime(millis)));
        assert_eq!(updates, [Publish, Publish, Keep, Refresh, Refresh]);
    }
}
