//! Follows conditions over time. An *episode* lasts from a condition's first appearance until it has been absent for a
//! while.

use std::collections::{BTreeMap, VecDeque};

use fizz_cluster::state::{ClusterState, DesiredState};
use fizz_model::{ImageId, Millis, MonotonicTime, Now};
use fizz_wire::{Alert, AlertKind, AlertSeverity};

use crate::{Condition, blackout::is_blackout, silence::silenced_until, sort_by_urgency};

/// How long a condition must be absent before it counts as resolved.
pub(crate) const RESOLVE_TIME: Millis = Millis::from_secs(30);

/// A service *flaps* if its containers begin to fail this many times within [`FLAP_WINDOW`].
const FLAPS_MIN: usize = 3;
const FLAP_WINDOW: Millis = Millis::from_secs(30 * 60);

/// How long a service that flaps must work before it counts as resolved.
const FLAP_RESOLVE_TIME: Millis = Millis::from_secs(10 * 60);

/// How long a condition is remembered after its last appearance. It is longer than all other times here.
const MEMORY: Millis = Millis::from_secs(2 * 3_600);

/// The conditions that this node has seen recently.
#[derive(Debug, Default)]
pub struct Tracker {
    episodes: BTreeMap<String, Episode>,
    /// The first observation. Nothing is known about the time before it.
    started: Option<MonotonicTime>,
}

/// An alert that begins or ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transition {
    /// The problem has lasted long enough.
    Firing(Alert),
    /// The problem is gone.
    Resolved(Alert),
}

#[derive(Debug)]
pub(crate) struct Episode {
    /// The condition as it was last seen.
    pub(crate) condition: Condition,
    began: Now,
    /// Since when the condition exists without a break, if it exists now.
    pub(crate) present_since: Option<MonotonicTime>,
    last_seen: MonotonicTime,
    /// The last times at which the service's containers began to fail.
    failures: VecDeque<MonotonicTime>,
    /// The image of the service at these times. A rebuilt image is another version, but has the same template hash.
    image: Option<ImageId>,
    pub(crate) is_firing: bool,
    /// The alert as it was when it began to fire.
    announced: Option<Alert>,
}

impl Tracker {
    /// Takes the conditions that exist now. Call it every few seconds.
    pub fn observe(
        &mut self,
        conditions: Vec<Condition>,
        state: &ClusterState,
        now: Now,
    ) -> Vec<Transition> {
        self.started.get_or_insert(now.monotonic);
        let mut present: BTreeMap<_, _> =
            conditions.into_iter().map(|it| (it.alert.id.clone(), it)).collect();
        for (id, condition) in &present {
            self.episodes.entry(id.clone()).or_insert_with(|| Episode::new(condition.clone(), now));
        }
        let mut transitions = Vec::new();
        for (id, episode) in &mut self.episodes {
            match present.remove(id) {
                Some(condition) => episode.seen(condition, state, now),
                None => episode.missed(state, now.monotonic),
            }
            if !episode.is_firing {
                transitions.extend(episode.announced.take().map(Transition::Resolved));
            } else if episode.announced.is_none() {
                episode.announced = Some(episode.alert(state, now));
                transitions.extend(episode.announced.clone().map(Transition::Firing));
            }
        }
        self.episodes.retain(|_, episode| now.monotonic - episode.last_seen < MEMORY);
        transitions
    }

    /// The current problems, the most urgent first.
    #[must_use]
    pub fn alerts(&self, state: &ClusterState, now: Now) -> Vec<Alert> {
        let mut alerts: Vec<_> = self.current().map(|episode| episode.alert(state, now)).collect();
        alerts.retain(|alert| !is_blackout(alert));
        sort_by_urgency(&mut alerts);
        alerts
    }

    pub(crate) fn current(&self) -> impl Iterator<Item = &Episode> {
        self.episodes.values().filter(|episode| episode.is_current())
    }

    /// How long this node has seen a problem to be gone. `None` if it is not.
    pub(crate) fn absent_for(&self, id: &str, now: MonotonicTime) -> Option<Millis> {
        match self.episodes.get(id) {
            Some(episode) if episode.is_current() => None,
            Some(episode) => Some(now - episode.last_seen),
            None => Some(now - self.started?),
        }
    }
}

impl Episode {
    fn new(condition: Condition, now: Now) -> Self {
        let last_seen = now.monotonic;
        let failures = VecDeque::new();
        Self {
            condition,
            began: now,
            present_since: None,
            last_seen,
            failures,
            image: None,
            is_firing: false,
            announced: None,
        }
    }

    fn seen(&mut self, condition: Condition, state: &ClusterState, now: Now) {
        let time = now.monotonic;
        if let Some((key, _)) = &condition.failing_version {
            let image = state.services().get(key).and_then(|it| it.template.image.clone());
            if condition.failing_version != self.condition.failing_version || image != self.image {
                self.failures.clear();
            }
            self.image = image;
        }
        if self.present_since.is_none() {
            if !self.is_firing {
                self.began = now;
            }
            if condition.failing_version.is_some() {
                self.failures.retain(|failure| time - *failure < FLAP_WINDOW);
                self.failures.push_back(time);
                self.failures.drain(..self.failures.len().saturating_sub(FLAPS_MIN));
            }
        }
        let present_for = time - *self.present_since.get_or_insert(time);
        self.is_firing |= present_for >= condition.pending_time
            || (condition.failing_version.is_some() && self.flaps());
        self.condition = condition;
        self.last_seen = time;
    }

    fn missed(&mut self, state: &ClusterState, now: MonotonicTime) {
        self.present_since = None;
        // Failures of a version that a user has replaced or stopped say nothing about the service.
        let still_runs = self.condition.failing_version.as_ref().is_some_and(|(key, version)| {
            let service = state.services().get(key);
            service.is_some_and(|it| {
                it.desired_state == DesiredState::Run
                    && it.template.hash == *version
                    && it.template.image == self.image
            })
        });
        if !still_runs {
            self.failures.clear();
        }
        let resolve_time = if self.flaps() { FLAP_RESOLVE_TIME } else { RESOLVE_TIME };
        self.is_firing &= now - self.last_seen < resolve_time;
    }

    fn flaps(&self) -> bool {
        self.failures.len() >= FLAPS_MIN
    }

    fn is_current(&self) -> bool {
        self.present_since.is_some() || (self.is_firing && self.flaps())
    }

    pub(crate) fn alert(&self, state: &ClusterState, now: Now) -> Alert {
        let mut alert = Alert {
            since_ms: self.began.wall.0,
            firing: self.is_firing,
            ..self.condition.alert.clone()
        };
        let has_lasted = self
            .present_since
            .is_some_and(|since| now.monotonic - since >= self.condition.pending_time);
        if self.is_firing && self.flaps() && !has_lasted {
            alert.kind = AlertKind::ServiceRestarting;
            alert.severity = AlertSeverity::Warning;
            alert.title = format!("{} keeps restarting or failing", alert.subject);
        }
        alert.silenced_until_ms = silenced_until(state, &alert, now.wall).map(|end| end.0);
        alert
    }
}
