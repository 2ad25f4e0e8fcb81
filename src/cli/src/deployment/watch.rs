//! Watches a project until a condition is met. Events only show the progress: the condition is checked against a
//! snapshot of the whole project. So a missed event delays the result, but cannot make it wrong.

use std::{collections::BTreeMap, time::Duration};

use fizz_client::{Events, Route};
use fizz_wire::{Container, EventKind, LogLine};
use tokio::time::Instant;

use super::{
    lost_containers, pending_reasons, progress,
    progress_tracker::ProgressTracker,
    readiness::{ConditionStatus, ServiceFilter, Snapshot},
};
use crate::{
    containers::{self, follow::PartialLines},
    error::CliError,
    invocation::Invocation,
    output::{
        FAINT, format,
        progress_display::ProgressDisplay,
        progress_row::{Row, Severity},
        styled,
    },
    signals::ShutdownSignals,
};

/// The interval of reading the project again while no events arrive.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long further events are shown after one that may affect the condition. One read of the project covers them all.
const EVENT_BATCH_WINDOW: Duration = Duration::from_millis(20);

/// What each container adds to the shortest pause between two reads, and the limit of that pause. Reading a thousand
/// containers after each event would slow down the node that is starting them.
const PAUSE_PER_CONTAINER: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// How many of the last log lines of a failed container are shown.
const LAST_LINES: usize = 10;

/// How long a failure must last before it is reported, if the nodes may still roll the service back.
const ROLLBACK_WAIT: Duration = Duration::from_secs(3);

/// Watches one deployed project.
pub(crate) struct ProjectWatcher<'a> {
    invocation: &'a Invocation,
    project: String,
    /// The containers that had ended before the watch began, by id, with the times of their ends.
    ended_before: BTreeMap<String, u64>,
    tracker: ProgressTracker,
    /// Whether an interrupt prints that the nodes continue without the command.
    continues_after_interrupt: bool,
    /// Since when a service is failing that the nodes may still roll back.
    failing_since: Option<Instant>,
    /// The services for which the command waits.
    pub(crate) filter: ServiceFilter,
    /// The time and the text of the last notice about what the command waits for.
    last_notice: (Instant, String),
    /// The ids of the problems of monitors that have been printed.
    shown_problems: Vec<String>,
    /// Shows the progress.
    pub(crate) display: ProgressDisplay,
}

impl<'a> ProjectWatcher<'a> {
    /// Reads the current state before the first change.
    pub(crate) async fn begin(invocation: &'a Invocation, project: &str) -> Result<Self, CliError> {
        let mut tracker = ProgressTracker::default();
        let mut ended_before = BTreeMap::new();
        for container in containers::list(&invocation.client, project, true).await? {
            tracker.add_existing_container(&container);
            if container.state.has_ended() {
                ended_before.insert(container.id, container.since_ms);
            }
        }
        let display = ProgressDisplay::new(invocation.output);
        let project = project.to_owned();
        Ok(Self {
            invocation,
            project,
            ended_before,
            tracker,
            continues_after_interrupt: false,
            failing_since: None,
            filter: ServiceFilter::new(),
            last_notice: (Instant::now(), String::new()),
            shown_problems: vec![],
            display,
        })
    }

    /// From now on, an interrupt prints that the nodes continue without the command.
    pub(crate) fn set_continues_after_interrupt(&mut self) {
        self.continues_after_interrupt = true;
    }

    /// Shows the progress from now on until a condition is met, and returns the last snapshot.
    pub(crate) async fn wait_from_now_until(
        &mut self,
        condition: impl Fn(&Snapshot) -> ConditionStatus,
    ) -> Result<Snapshot, CliError> {
        let events = self.invocation.client.events(Some(&self.project), None);
        let result = self.watch(events, condition).await;
        self.display.finish();
        result
    }

    /// Shows the progress after an event until a condition is met, and returns the last snapshot.
    pub(crate) async fn wait_until(
        &mut self,
        event: u64,
        timeout: Option<Duration>,
        condition: impl Fn(&Snapshot) -> ConditionStatus,
    ) -> Result<Snapshot, CliError> {
        let events = self.invocation.client.events(Some(&self.project), Some(event));
        let timeout = timeout.unwrap_or(Duration::from_secs(u64::from(u32::MAX)));
        let result = tokio::time::timeout(timeout, self.watch(events, condition)).await;
        self.display.finish();
        result.unwrap_or_else(|_| {
            Err(CliError::Failed(format!(
                "timeout: project {} is not ready after {} s; work continues in the background\n  hint: `fizz ps -a -p \
                 {0}` shows what is missing, and `fizz logs -p {0}` shows why",
                self.project,
                timeout.as_secs()
            )))
        })
    }

    async fn watch(
        &mut self,
        mut events: Events,
        condition: impl Fn(&Snapshot) -> ConditionStatus,
    ) -> Result<Snapshot, CliError> {
        let mut signals = ShutdownSignals::new()?;
        self.last_notice.0 = Instant::now();
        loop {
            let mut snapshot = read_snapshot(self.invocation, &self.project).await?;
            snapshot.ended_before = snapshot
                .containers
                .iter()
                .filter(|container| {
                    container.state.has_ended()
                        && self.ended_before.get(&container.id) == Some(&container.since_ms)
                })
                .map(|container| container.id.clone())
                .collect();
            self.show_changes(&snapshot);
            let status = condition(&snapshot);
            match self.delay_failure(&snapshot, status) {
                ConditionStatus::Waiting => self.report_pending(&mut snapshot).await,
                ConditionStatus::Done => {
                    self.show_missed_changes(&snapshot);
                    self.display.finish();
                    for warning in lost_containers::postponed_changes(&snapshot, &self.filter) {
                        self.invocation.output.warn(&warning);
                    }
                    return Ok(snapshot);
                }
                ConditionStatus::Failed { service, reason } => {
                    self.show_missed_changes(&snapshot);
                    self.display.finish();
                    show_failure(self.invocation, &snapshot, &service).await;
                    let mut text =
                        format!("service {service}: {reason}") + &snapshot.init_hint(&service);
                    if let Some(service) =
                        snapshot.services.iter().find(|known| known.name == service)
                    {
                        text += &progress::failure_details(self.invocation, &self.project, service)
                            .await;
                    }
                    return Err(CliError::Failed(text));
                }
            }
            let pause = (PAUSE_PER_CONTAINER * snapshot.containers.len() as u32).min(PAUSE_MAX);
            let poll =
                snapshot.time_until_stable().map_or(POLL_INTERVAL, |it| it.min(POLL_INTERVAL));
            self.wait_for_event(&mut events, &mut signals, Instant::now() + pause, poll).await?;
        }
    }

    /// Prints what the command waits for, if that takes long.
    async fn report_pending(&mut self, snapshot: &mut Snapshot) {
        if self.last_notice.0.elapsed() < pending_reasons::NOTICE_INTERVAL {
            return;
        }
        snapshot.missing_reasons =
            pending_reasons::read_missing(self.invocation, &snapshot.services).await;
        let reasons = pending_reasons::text(snapshot, &self.filter);
        if reasons != self.last_notice.1 && !reasons.is_empty() {
            let status = format!("Waiting for {reasons}");
            let name = self.project.clone();
            self.display.show(&Row { kind: "Project", name, status, severity: Severity::Working });
        }
        let problems = pending_reasons::read_monitors(self.invocation, &snapshot.services).await;
        for problem in problems.iter().filter(|it| !self.shown_problems.contains(&it.id)) {
            self.display.warn(&format!("{}: {}", problem.title, problem.cause));
        }
        self.shown_problems = problems.into_iter().map(|problem| problem.id).collect();
        self.last_notice = (Instant::now(), reasons);
    }

    /// Shows the services that have changed.
    fn show_changes(&mut self, snapshot: &Snapshot) {
        for service in &snapshot.services {
            if let Some(row) = self.tracker.update_service(service) {
                self.display.show(&row);
            }
        }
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

    /// Shows events until [`EVENT_BATCH_WINDOW`] after the first that may affect the condition, or until
    /// `poll` has passed, and at least until `earliest`.
    async fn wait_for_event(
        &mut self,
        events: &mut Events,
        signals: &mut ShutdownSignals,
        earliest: Instant,
        poll: Duration,
    ) -> Result<(), CliError> {
        let pause = tokio::time::sleep_until(earliest.max(Instant::now() + poll));
        tokio::pin!(pause);
        loop {
            tokio::select! {
                event = events.next() => {
                    let event = event?;
                    if let Some(row) = self.tracker.apply_event(&event) {
                        self.display.show(&row);
                    }
                    // The progress of a pull and the start of an operation (`ContainerDoing`) cause no early read.
                    if !matches!(event.kind, EventKind::ImageProgress | EventKind::ContainerDoing) {
                        let deadline = pause.deadline().min(Instant::now() + EVENT_BATCH_WINDOW);
                        pause.as_mut().reset(deadline.max(earliest));
                    }
                }
                () = &mut pause => return Ok(()),
                status = signals.next() => {
                    self.display.finish();
                    if self.continues_after_interrupt {
                        self.invocation.output.note(&continuation_text(&self.project));
                    }
                    return Err(interrupt_error(status));
                }
            }
        }
    }

    /// Shows the changes of containers that no event has reported.
    fn show_missed_changes(&mut self, snapshot: &Snapshot) {
        for container in &snapshot.containers {
            if let Some(row) = self.tracker.update_container(container) {
                self.display.show(&row);
            }
        }
    }
}

/// The text for a user who interrupts a command whose work continues.
#[must_use]
pub(crate) fn continuation_text(project: &str) -> String {
    format!("Work continues in the background; follow it with `fizz watch {project}`.")
}

/// The error with which a command ends after a signal, by the exit status of that signal.
pub(crate) fn interrupt_error(status: u8) -> CliError {
    match status {
        crate::error::EXIT_INTERRUPTED => CliError::Interrupted,
        status => CliError::Exit(status),
    }
}

/// Reads the current state of a project.
pub(crate) async fn read_snapshot(
    invocation: &Invocation,
    project: &str,
) -> Result<Snapshot, CliError> {
    let client = &invocation.client;
    let deployment = client.deployment(project).await?;
    // The containers are read after the services, so that they include everything that the services report.
    let containers = containers::list(client, project, true).await?;
    let (lost, containers) = containers.into_iter().partition(containers::is_lost);
    let deployed = deployment.is_some();
    let services = deployment.map(|deployment| deployment.services).unwrap_or_default();
    let taken_at = format::now();
    Ok(Snapshot { taken_at, deployed, services, containers, lost, ..Snapshot::default() })
}

/// Shows the last log lines and health checks of a service's failing containers.
async fn show_failure(invocation: &Invocation, snapshot: &Snapshot, service: &str) {
    let output = &invocation.output;
    for container in snapshot.failing_containers(service).take(3) {
        let lines = last_lines(invocation, container).await.unwrap_or_default();
        if !lines.is_empty() {
            output.note(&format!("Last log lines of {}:", container.name));
        }
        for line in &lines {
            output.note(&format!("{} {}", styled(output.colour_err, FAINT, "  |"), line.line));
        }
        if let Some(explanation) = lines.last().and_then(|last| explain_exec_error(&last.line)) {
            output.note(&explanation);
        }
        if let Some(check) = container.health.iter().rev().find(|result| !result.passed) {
            output.note(&format!("Last health check output: {}", check.output.trim_end()));
        }
    }
}

/// Explains the line that runc logs if a container's program exists, but the kernel refuses to run it.
fn explain_exec_error(line: &str) -> Option<String> {
    let (program, error) = line.trim_end().strip_prefix("exec ")?.rsplit_once(": ")?;
    match error {
        "no such file or directory" => Some(format!(
            "The image lacks the interpreter of `{program}`. If it is a script, check its first line, and save it \
             without Windows line endings."
        )),
        "exec format error" => Some(format!(
            "`{program}` is not a program for this node. Begin a script with a line such as `#!/bin/sh`, or use an \
             image for the node's architecture."
        )),
        _ => None,
    }
}

/// Reads the last log lines of a container.
async fn last_lines(
    invocation: &Invocation,
    container: &Container,
) -> Result<Vec<LogLine>, CliError> {
    let route =
        Route::new(&["logs"]).with_param("container", &container.id).with_param("tail", LAST_LINES);
    let mut lines = invocation.client.get_lines(&route).await?;
    let mut log_lines = Vec::new();
    let mut partial = PartialLines::default();
    while let Some(line) = lines.next().await? {
        log_lines.extend(partial.join(line).into_iter().flatten());
    }
    log_lines.extend(partial.take_incomplete());
    Ok(log_lines)
}
