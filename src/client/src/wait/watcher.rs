//! Watches a project until a condition is met. Events only report the progress: the condition is checked against a
//! snapshot of the whole project. So a missed event delays the result, but cannot make it wrong.

use std::{collections::BTreeMap, time::Duration};

use fizz_wire::{Alert, Container, Event, EventKind, Service};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::{
    doubts::DoubtTimer,
    failure::FailureReason,
    lost_containers, pending_reasons,
    readiness::{ConditionStatus, ServiceFilter, Snapshot},
};
use crate::{
    api::{Client, Events},
    error::Error,
};

/// The interval of reading the project again while no events arrive.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long further events are reported after one that may affect the condition. One read of the project covers them all.
const EVENT_BATCH_WINDOW: Duration = Duration::from_millis(20);

/// What each container adds to the shortest pause between two reads, and the limit of that pause. Reading a thousand
/// containers after each event would slow down the node that is starting them.
const PAUSE_PER_CONTAINER: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long a failure must last before it is reported, if the nodes may still roll the service back.
const ROLLBACK_WAIT: Duration = Duration::from_secs(3);

/// What happens during a wait, which a caller may show.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum WaitProgress<'a> {
    /// The daemon has sent an event of the project.
    Event(&'a Event),
    /// The project's services were read, which happens several times a second. They may be unchanged.
    Services(&'a [Service]),
    /// The wait takes long. The text says what it waits for: `shop-db-1 (stopping)`.
    Pending(&'a str),
    /// The monitor of a service that is not ready reports a new problem.
    MonitorProblem(&'a Alert),
    /// The wait has succeeded or failed. These are the project's containers, without those of dead nodes.
    Ended(&'a [Container]),
}

/// A function that gets the progress of a wait.
pub type OnWaitProgress<'a> = &'a mut (dyn FnMut(WaitProgress<'_>) + Send);

/// What to wait for.
#[derive(Clone, Copy)]
pub struct Goal<'a> {
    /// The id of the last event before the change. With `None`, the events are reported from now on.
    pub after_event: Option<u64>,
    /// The services that the reports are about.
    pub filter: &'a ServiceFilter,
    /// Decides when the wait is over.
    pub condition: &'a (dyn Fn(&Snapshot) -> ConditionStatus + Sync),
}

/// How a watch has ended.
#[derive(Debug)]
pub enum WatchEnd {
    /// The condition is met in this snapshot.
    Done(Snapshot),
    /// The condition can no longer be met.
    Failed {
        /// The last snapshot.
        snapshot: Snapshot,
        /// The name of the service that failed.
        service: String,
        /// Why it failed.
        reason: FailureReason,
    },
}

/// Watches one project.
#[derive(Debug)]
pub struct Watcher<'a> {
    client: &'a Client,
    project: String,
    /// The containers that had ended before the watch began, by id, with the times of their ends.
    ended_before: BTreeMap<String, u64>,
    /// Since when a service is failing that the nodes may still roll back.
    failing_since: Option<Instant>,
    doubt_timer: DoubtTimer,
    /// The time and the text of the last report of what is waited for.
    last_notice: (Instant, String),
    /// The ids of the problems of monitors that have been reported.
    reported_problems: Vec<String>,
}

impl<'a> Watcher<'a> {
    /// `before` has the project's containers before the change. It may be empty if no condition asks whether a
    /// container was started.
    pub fn new(client: &'a Client, project: &str, before: &[Container]) -> Self {
        let ended = before.iter().filter(|container| container.state.has_ended());
        Self {
            client,
            project: project.to_owned(),
            ended_before: ended
                .map(|container| (container.id.clone(), container.since_ms))
                .collect(),
            failing_since: None,
            doubt_timer: DoubtTimer::default(),
            last_notice: (Instant::now(), String::new()),
            reported_problems: vec![],
        }
    }

    /// Reports the progress until the goal is reached, or can no longer be reached. Dropping the future ends the wait.
    #[inline(never)]
    pub fn watch<'f>(
        &'f mut self,
        goal: Goal<'f>,
        on_progress: OnWaitProgress<'f>,
    ) -> BoxFuture<'f, Result<WatchEnd, Error>> {
        Box::pin(async move {
            let mut events = self.client.events(Some(&self.project), goal.after_event);
            self.last_notice.0 = Instant::now();
            loop {
                let mut snapshot = self.read_snapshot().await?;
                snapshot.are_doubts_overdue =
                    self.doubt_timer.is_overdue(&snapshot, goal.filter, Instant::now());
                on_progress(WaitProgress::Services(&snapshot.services));
                let status = (goal.condition)(&snapshot);
                match self.delay_failure(&snapshot, status) {
                    ConditionStatus::Waiting => {
                        self.report_pending(&mut snapshot, goal.filter, on_progress).await;
                    }
                    ConditionStatus::Done => {
                        on_progress(WaitProgress::Ended(&snapshot.containers));
                        for warning in lost_containers::postponed_changes(&snapshot, goal.filter) {
                            self.client.report_unreached(&warning);
                        }
                        return Ok(WatchEnd::Done(snapshot));
                    }
                    ConditionStatus::Failed { service, reason } => {
                        on_progress(WaitProgress::Ended(&snapshot.containers));
                        return Ok(WatchEnd::Failed { snapshot, service, reason });
                    }
                }
                let pause = (PAUSE_PER_CONTAINER * snapshot.containers.len() as u32).min(PAUSE_MAX);
                let poll =
                    snapshot.time_until_stable().map_or(POLL_INTERVAL, |it| it.min(POLL_INTERVAL));
                wait_for_event(&mut events, Instant::now() + pause, poll, on_progress).await?;
            }
        })
    }

    async fn read_snapshot(&self) -> Result<Snapshot, Error> {
        let mut snapshot = Snapshot::read(self.client, &self.project).await?;
        snapshot.ended_before = snapshot
            .containers
            .iter()
            .filter(|container| {
                container.state.has_ended()
                    && self.ended_before.get(&container.id) == Some(&container.since_ms)
            })
            .map(|container| container.id.clone())
            .collect();
        Ok(snapshot)
    }

    /// Reports what is waited for, if that takes long.
    async fn report_pending(
        &mut self,
        snapshot: &mut Snapshot,
        filter: &ServiceFilter,
        on_progress: OnWaitProgress<'_>,
    ) {
        if self.last_notice.0.elapsed() < pending_reasons::NOTICE_INTERVAL {
            return;
        }
        snapshot.missing_reasons =
            pending_reasons::read_missing(self.client, &snapshot.services).await;
        let reasons = pending_reasons::text(snapshot, filter);
        if reasons != self.last_notice.1 && !reasons.is_empty() {
            on_progress(WaitProgress::Pending(&reasons));
        }
        let problems = pending_reasons::read_monitors(self.client, &snapshot.services).await;
        for problem in problems.iter().filter(|it| !self.reported_problems.contains(&it.id)) {
            on_progress(WaitProgress::MonitorProblem(problem));
        }
        self.reported_problems = problems.into_iter().map(|problem| problem.id).collect();
        self.last_notice = (Instant::now(), reasons);
    }

    /// Replaces a failure by `Waiting` while the nodes may still roll the service back, as the result of the rollback
    /// tells the user more.
    fn delay_failure(&mut self, snapshot: &Snapshot, status: ConditionStatus) -> ConditionStatus {
        let may_roll_back = match &status {
            ConditionStatus::Waiting | ConditionStatus::Done => false,
            ConditionStatus::Failed { service, .. } => snapshot.may_roll_back(service),
        };
        if !may_roll_back {
            self.failing_since = None;
            return status;
        }
        let failing_since = *self.failing_since.get_or_insert_with(Instant::now);
        if failing_since.elapsed() < ROLLBACK_WAIT { ConditionStatus::Waiting } else { status }
    }
}

/// Reports events until [`EVENT_BATCH_WINDOW`] after the first that may affect the condition, or until `poll` has
/// passed, and at least until `earliest`.
async fn wait_for_event(
    events: &mut Events,
    earliest: Instant,
    poll: Duration,
    on_progress: OnWaitProgress<'_>,
) -> Result<(), Error> {
    let pause = tokio::time::sleep_until(earliest.max(Instant::now() + poll));
    tokio::pin!(pause);
    loop {
        let event = tokio::select! {
            event = events.next() => event?,
            () = &mut pause => return Ok(()),
        };
        on_progress(WaitProgress::Event(&event));
        // The progress of a pull and the start of an operation (`ContainerDoing`) cause no early read.
        if !matches!(event.kind, EventKind::ImageProgress | EventKind::ContainerDoing) {
            let deadline = pause.deadline().min(Instant::now() + EVENT_BATCH_WINDOW);
            pause.as_mut().reset(deadline.max(earliest));
        }
    }
}
