//! The queue of the projects to reconcile. An event enqueues only its own project, and a large project is reconciled at
//! a limited rate, in batches of services. A step of the event loop has time for only a few batches.
//!
//! Single services of a large project can be enqueued, too. A *partial pass* reconciles only these.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{MonotonicTime, ProjectName, ServiceKey, ServiceName};

/// The projects to reconcile, and the times when they are due.
#[derive(Debug, Default)]
pub(crate) struct WorkQueue {
    /// Whether all projects are due now.
    all_ready: bool,
    /// The projects that are due now.
    ready: BTreeSet<ProjectName>,
    /// The projects that are due at a later time, if nothing enqueues them before.
    scheduled: BTreeMap<ProjectName, MonotonicTime>,
    /// The services that are due without the rest of their project, and when.
    services: BTreeMap<ServiceKey, MonotonicTime>,
    /// The projects whose rate is limited, and when they may be reconciled again.
    rate_limited: BTreeMap<ProjectName, MonotonicTime>,
    /// The projects of which only some batches were reconciled.
    unfinished: BTreeMap<ProjectName, Pass>,
    /// The first project for which the last step had no time.
    front: Option<ProjectName>,
}

/// The progress of a project's reconcile pass, which takes several steps for a large project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pass {
    /// The services of a partial pass.
    pub(crate) only: Option<BTreeSet<ServiceName>>,
    /// When its first batch was reconciled.
    pub(crate) started: Option<MonotonicTime>,
    /// The last reconciled service.
    pub(crate) last_service: Option<ServiceName>,
    /// When the next pass is due, according to the services reconciled so far.
    pub(crate) wake: Option<MonotonicTime>,
    /// Whether another pass must follow, as the project has changed since this one began.
    pub(crate) must_repeat: bool,
}

impl WorkQueue {
    /// Enqueues a project. It is due now.
    pub(crate) fn enqueue(&mut self, project: &ProjectName) {
        if !self.all_ready && !self.ready.contains(project) {
            self.ready.insert(project.clone());
        }
    }

    /// Enqueues all projects.
    pub(crate) fn enqueue_all(&mut self) {
        self.all_ready = true;
        self.ready.clear();
    }

    /// Sets when a project is due if nothing enqueues it before. `None` removes that time.
    pub(crate) fn schedule_at(&mut self, project: &ProjectName, when: Option<MonotonicTime>) {
        match when {
            Some(when) => drop(self.scheduled.insert(project.clone(), when)),
            None => drop(self.scheduled.remove(project)),
        }
    }

    /// Makes a project due at this time, unless it is due earlier.
    pub(crate) fn schedule_by(&mut self, project: &ProjectName, when: MonotonicTime) {
        let due = self.scheduled.entry(project.clone()).or_insert(when);
        *due = when.min(*due);
    }

    /// Makes single services of a project due at this time, unless they are due earlier.
    pub(crate) fn schedule_services(
        &mut self,
        project: &ProjectName,
        services: impl IntoIterator<Item = ServiceName>,
        when: MonotonicTime,
    ) {
        for service in services {
            let key = ServiceKey { project: project.clone(), service };
            let due = self.services.entry(key).or_insert(when);
            *due = when.min(*due);
        }
    }

    /// Removes a project that was just reconciled. If it was enqueued meanwhile, that was by its own reconcile pass.
    pub(crate) fn mark_reconciled(&mut self, project: &ProjectName) {
        self.ready.remove(project);
    }

    /// Limits the rate of a project: it is not reconciled before this time, even if it is enqueued.
    pub(crate) fn rate_limit_until(&mut self, project: &ProjectName, until: MonotonicTime) {
        self.rate_limited.insert(project.clone(), until);
    }

    /// The end of a project's rate limit, if it has one now.
    pub(super) fn rate_limited_until(
        &self,
        project: &ProjectName,
        now: MonotonicTime,
    ) -> Option<MonotonicTime> {
        self.rate_limited.get(project).copied().filter(|until| now < *until)
    }

    /// Enqueues a project for which this step has no time. It comes first in the next step.
    pub(crate) fn requeue_in_front(&mut self, project: ProjectName) {
        if !self.unfinished.contains_key(&project) {
            self.enqueue(&project);
        }
        self.front.get_or_insert(project);
    }

    /// Starts a project's reconcile pass, or continues the unfinished one.
    pub(crate) fn start_pass(&mut self, project: &ProjectName) -> Pass {
        self.unfinished.remove(project).unwrap_or_else(|| {
            // A full pass covers them, and schedules them again.
            self.services.retain(|key, _| key.project != *project);
            Pass::default()
        })
    }

    /// Stores an unfinished pass, whose other batches are reconciled in the next steps.
    pub(crate) fn suspend_pass(&mut self, project: &ProjectName, pass: Pass) {
        self.unfinished.insert(project.clone(), pass);
    }

    /// When the next project is due.
    pub(crate) fn next_due(&self) -> Option<MonotonicTime> {
        let is_ready = self.all_ready || !self.ready.is_empty() || !self.unfinished.is_empty();
        let immediately = is_ready.then_some(MonotonicTime(0));
        immediately.or_else(|| self.scheduled.values().chain(self.services.values()).min().copied())
    }

    /// Takes the projects that are due. Those whose rate is limited become due at the end of the limit. `all` returns
    /// all projects. The projects for which the last step had no time come first.
    pub(crate) fn take_due(
        &mut self,
        now: MonotonicTime,
        all: impl FnOnce() -> BTreeSet<ProjectName>,
    ) -> Vec<ProjectName> {
        let due = self.scheduled.iter().filter(|(_, when)| **when <= now);
        let due: Vec<ProjectName> = due.map(|(name, _)| name.clone()).collect();
        for name in due {
            self.scheduled.remove(&name);
            self.enqueue(&name);
        }
        let ready = std::mem::take(&mut self.ready);
        let mut projects = if std::mem::take(&mut self.all_ready) { all() } else { ready };
        self.rate_limited.retain(|_, until| now < *until);
        for (name, until) in &self.rate_limited {
            if projects.remove(name) {
                let when = self.scheduled.entry(name.clone()).or_insert(*until);
                *when = *until.min(when);
            }
        }
        for (name, pass) in &mut self.unfinished {
            pass.must_repeat |= !projects.insert(name.clone());
        }
        for (name, services) in self.take_due_services(now, &projects) {
            self.unfinished.insert(name.clone(), Pass { only: Some(services), ..Pass::default() });
            projects.insert(name);
        }
        let mut projects: Vec<ProjectName> = projects.into_iter().collect();
        if let Some(front) = self.front.take() {
            let index = projects.partition_point(|project| *project < front);
            projects.rotate_left(index);
        }
        projects
    }

    /// Takes the services that are due, by project. Those of `busy` projects wait for the pass that these have now.
    fn take_due_services(
        &mut self,
        now: MonotonicTime,
        busy: &BTreeSet<ProjectName>,
    ) -> BTreeMap<ProjectName, BTreeSet<ServiceName>> {
        let taken = self.services.extract_if(.., |key, when| {
            if *when <= now
                && let Some(until) = self.rate_limited.get(&key.project)
            {
                *when = *until;
            }
            *when <= now && !busy.contains(&key.project)
        });
        let mut due: BTreeMap<ProjectName, BTreeSet<ServiceName>> = BTreeMap::new();
        for (key, _) in taken {
            due.entry(key.project).or_default().insert(key.service);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> ProjectName {
        text.parse().unwrap()
    }

    fn all() -> BTreeSet<ProjectName> {
        [name("a"), name("b"), name("c")].into()
    }

    #[test]
    fn due_and_enqueued_items_are_taken_once() {
        let mut queue = WorkQueue::default();
        queue.enqueue(&name("a"));
        queue.schedule_at(&name("b"), Some(MonotonicTime(5)));
        queue.schedule_at(&name("c"), Some(MonotonicTime(9)));
        assert_eq!(queue.next_due(), Some(MonotonicTime(0)));
        queue.mark_reconciled(&name("a"));
        assert_eq!(queue.next_due(), Some(MonotonicTime(5)));
        queue.enqueue(&name("a"));
        assert_eq!(queue.take_due(MonotonicTime(5), all), [name("a"), name("b")]);
        assert_eq!(queue.take_due(MonotonicTime(5), all), []);
        queue.enqueue_all();
        assert_eq!(queue.take_due(MonotonicTime(6), all), [name("a"), name("b"), name("c")]);
        assert_eq!(queue.next_due(), Some(MonotonicTime(9)));
    }

    #[test]
    fn an_item_in_backoff_is_taken_only_after_it_however_often_it_is_enqueued() {
        let mut queue = WorkQueue::default();
        queue.rate_limit_until(&name("a"), MonotonicTime(5));
        queue.enqueue(&name("a"));
        assert_eq!(queue.take_due(MonotonicTime(1), all), []);
        assert_eq!(queue.next_due(), Some(MonotonicTime(5)));
        queue.enqueue_all();
        assert_eq!(queue.take_due(MonotonicTime(4), all), [name("b"), name("c")]);
        assert_eq!(queue.next_due(), Some(MonotonicTime(5)));
        assert_eq!(queue.take_due(MonotonicTime(5), all), [name("a")]);
        assert_eq!(queue.next_due(), None);
    }

    #[test]
    fn a_pass_of_several_steps_continues_at_once_with_the_changes_since() {
        let mut queue = WorkQueue::default();
        queue.enqueue(&name("a"));
        queue.take_due(MonotonicTime(1), all);
        let pass = queue.start_pass(&name("a"));
        assert_eq!(pass, Pass::default());
        queue.suspend_pass(&name("a"), pass);
        assert_eq!(queue.next_due(), Some(MonotonicTime(0)));
        assert_eq!(queue.take_due(MonotonicTime(1), all), [name("a")]);
        let pass = queue.start_pass(&name("a"));
        assert!(!pass.must_repeat);
        queue.suspend_pass(&name("a"), pass);
        queue.enqueue(&name("a"));
        queue.take_due(MonotonicTime(1), all);
        assert!(queue.start_pass(&name("a")).must_repeat);
        assert_eq!(queue.next_due(), None);
    }

    fn services(names: &[&str]) -> BTreeSet<ServiceName> {
        names.iter().map(|name| name.parse().unwrap()).collect()
    }

    #[test]
    fn single_services_get_a_partial_pass_when_they_are_due_and_the_rate_allows_it() {
        let mut queue = WorkQueue::default();
        queue.rate_limit_until(&name("a"), MonotonicTime(5));
        queue.schedule_services(&name("a"), services(&["web"]), MonotonicTime(0));
        queue.schedule_services(&name("a"), services(&["web", "db"]), MonotonicTime(9));
        assert_eq!(queue.take_due(MonotonicTime(1), all), []);
        for (time, service) in [(5, "web"), (9, "db")] {
            assert_eq!(queue.next_due(), Some(MonotonicTime(time)));
            assert_eq!(queue.take_due(MonotonicTime(time), all), [name("a")]);
            assert_eq!(queue.start_pass(&name("a")).only, Some(services(&[service])));
        }
        assert_eq!(queue.next_due(), None);
    }

    #[test]
    fn a_full_pass_covers_the_services_that_changed_before_it_but_not_during_it() {
        let mut queue = WorkQueue::default();
        queue.schedule_services(&name("a"), services(&["web"]), MonotonicTime(0));
        queue.enqueue(&name("a"));
        assert_eq!(queue.take_due(MonotonicTime(1), all), [name("a")]);
        let pass = queue.start_pass(&name("a"));
        queue.suspend_pass(&name("a"), pass);
        queue.schedule_services(&name("a"), services(&["db"]), MonotonicTime(0));
        for only in [None, Some(services(&["db"]))] {
            assert_eq!(queue.take_due(MonotonicTime(1), all), [name("a")]);
            assert_eq!(queue.start_pass(&name("a")), Pass { only, ..Pass::default() });
        }
        assert_eq!(queue.next_due(), None);
    }

    #[test]
    fn skipped_items_come_first_in_the_next_pass() {
        let mut queue = WorkQueue::default();
        queue.enqueue_all();
        queue.take_due(MonotonicTime(1), all);
        queue.requeue_in_front(name("b"));
        queue.requeue_in_front(name("c"));
        queue.enqueue(&name("a"));
        assert_eq!(queue.take_due(MonotonicTime(1), all), [name("b"), name("c"), name("a")]);
    }
}
