//! Records how containers ended: when they fail, and before they are removed.
//!
//! One-off containers are left out. Their output belongs to the user who ran them, and may be a dump of data.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use fizz_cluster::state::{ContainerReason, ContainerRecord};
use fizz_history::{LOG_BYTES_MAX, SavedLine, SavedLog};
use fizz_model::{ContainerId, ContainerState, ProjectName, RuntimeId, WallTime};
use fizz_node::NodeView;
use fizz_runtime::{LogsRequest, StreamKind};
use fizz_wire::{ContainerExit, Event, HealthResult};
use futures_util::StreamExt;
use tokio::{sync::oneshot, time::timeout};
use tracing::debug;

use super::{
    Recorder,
    removal_reason::{removal_reason, successor},
};
use crate::{
    redaction::Redactor,
    tasks::{self, Tasks},
};

/// How long the runtime may take to return a log.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a removal waits until the log is stored, so that a query right after it finds the log.
const SAVE_WAIT: Duration = Duration::from_millis(100);

/// The lines that are read first. They are what is kept if the runtime is too slow for more.
const FIRST_LINES: u64 = 200;

/// The most lines that are kept. Lines of ordinary length reach [`LOG_BYTES_MAX`] before that.
const LINES_MAX: u64 = 200_000;

/// The limits while a new container waits for the removal, as the service may be down until then.
const HURRIED_LINES_MAX: u64 = 5_000;
const HURRIED_READ_TIMEOUT: Duration = Duration::from_millis(500);

/// The length beyond which a line is stored in parts.
const LINE_BYTES_MAX: usize = 256 << 10;

/// The number of lines in an exit, and the length of each and of a health check's output.
const EXIT_LINES: usize = 20;
const EXIT_TEXT_CHARS_MAX: usize = 500;

/// A failure whose last lines have not been read yet.
pub(super) struct Failure {
    exit: ContainerExit,
    project: ProjectName,
    runtime_id: Option<RuntimeId>,
}

impl Recorder {
    /// The failure that an event reports, if it is of a container of this node. The container may run again already.
    pub(super) fn failure_of(&self, event: &Event) -> Option<Failure> {
        let view = self.view();
        let record = view.state.container(event.container.as_ref()?.parse().ok()?)?;
        let exit = ContainerExit {
            // The entry for its removal will have the same time, unless it is restarted first.
            at_ms: if record.state.has_ended() { record.state_since.0 } else { event.at_ms },
            reason: event.reason.clone(),
            exit_code: event.exit_code,
            ..self.exit_of(&view, record)
        };
        let project = record.service.project.clone();
        let runtime_id = record.runtime_id.clone();
        (record.node == view.me && record.one_off.is_none()).then_some(Failure {
            exit,
            project,
            runtime_id,
        })
    }

    pub(super) async fn record_failure(&self, Failure { exit, project, runtime_id }: Failure) {
        let mut lines = match &runtime_id {
            Some(id) => {
                timeout(READ_TIMEOUT, self.read_log(id, FIRST_LINES)).await.unwrap_or_default()
            }
            None => vec![],
        };
        // The lines of the next run do not belong to this exit. The restart policy may have begun it already.
        lines.retain(|line| line.at_ns / 1_000_000 <= exit.at_ms);
        let redactor = Redactor::for_project(&self.view(), &self.vault, &project);
        if let Ok((exit, _)) = tasks::blocking(move || redacted(exit, lines, &redactor)).await {
            self.history.record_exit(&exit);
        }
    }

    /// Saves the output of a container that is about to be removed, and why it is. This takes limited time and can't fail,
    /// as the removal must go on.
    pub(crate) async fn before_removal(
        &self,
        container: ContainerId,
        id: &RuntimeId,
        tasks: &Tasks,
    ) {
        let view = self.view();
        let Some(record) =
            view.state.container(container).filter(|record| record.one_off.is_none())
        else {
            return;
        };
        let exit = ContainerExit {
            replaced_because: Some(removal_reason(&view, record)),
            ..self.exit_of(&view, record)
        };
        let redactor = Redactor::for_project(&view, &self.vault, &record.service.project);
        let mut lines =
            timeout(READ_TIMEOUT, self.read_log(id, FIRST_LINES)).await.unwrap_or_default();
        // A runtime counts each part of a long line.
        if lines.len() as u64 >= FIRST_LINES / 2 && !redactor.withholds_all() {
            let is_awaited =
                successor(&view, record).is_some_and(|next| next.state == ContainerState::Pending);
            let (tail, time) = if is_awaited {
                (HURRIED_LINES_MAX, HURRIED_READ_TIMEOUT)
            } else {
                (LINES_MAX, READ_TIMEOUT)
            };
            let more = async {
                let _permit = self.log_reads.acquire().await;
                self.read_log(id, tail).await
            };
            lines = timeout(time, more)
                .await
                .ok()
                .filter(|more| lines.len() < more.len())
                .unwrap_or(lines);
        }
        // The removal may come before the task that reads the last run.
        self.save_runs(container, None, &lines);
        let bytes = lines.iter().map(|line| line.text.len()).sum::<usize>();
        let space = Arc::clone(&self.unsaved_bytes)
            .try_acquire_many_owned(u32::try_from(bytes).unwrap_or(u32::MAX));
        if space.is_err() {
            lines.drain(..lines.len().saturating_sub(EXIT_LINES));
        }
        let history = self.history.clone();
        let (done, is_done) = oneshot::channel::<()>();
        tasks.group(1).spawn_graceful("save log", async move {
            let _done = done;
            let Ok((exit, lines)) = tasks::blocking(move || redacted(exit, lines, &redactor)).await
            else {
                return;
            };
            history.record_exit(&exit);
            let ContainerExit { project, service, container, name, .. } = exit;
            if space.is_ok() && !lines.is_empty() {
                // The history reports its own failures.
                drop(history.save_log(SavedLog { project, service, container, name, lines }).await);
            }
        });
        drop(timeout(SAVE_WAIT, is_done).await);
    }

    fn exit_of(&self, view: &NodeView, record: &ContainerRecord) -> ContainerExit {
        let checks = view.checks.get(&record.id).into_iter().flat_map(|checks| checks.iter());
        let health = checks.map(|check| HealthResult {
            at_ms: check.at.0,
            passed: check.passed,
            output: check.output.to_string(),
        });
        let at: WallTime =
            if record.state.has_ended() { record.state_since } else { self.clock.now().wall };
        ContainerExit {
            at_ms: at.0,
            container: record.id.to_string(),
            name: record.name.to_string(),
            project: record.service.project.to_string(),
            service: record.service.service.to_string(),
            node: self.name.to_string(),
            // The reason of a container that works is about its earlier run, or a pause.
            reason: if record.is_healthy() {
                None
            } else {
                record.reason.as_deref().map(str::to_owned)
            },
            exit_code: record.exit_code,
            health: health.collect(),
            ..ContainerExit::default()
        }
    }

    /// The last lines of a container, up to [`LOG_BYTES_MAX`]. The parts of a long line are joined, so that a secret
    /// is found across them.
    pub(super) async fn read_log(&self, id: &RuntimeId, tail: u64) -> Vec<SavedLine> {
        let mut stream = self
            .runtime
            .logs(id, LogsRequest { follow: false, tail: Some(tail), since: None, until: None });
        let mut last = LastLines::default();
        let mut unfinished = [Vec::new(), Vec::new()];
        let mut at_ns = 0;
        while let Some(line) = stream.next().await {
            // Some logging drivers can't be read.
            let Ok(line) =
                line.inspect_err(|error| debug!(%id, %error, "can't save a container's log"))
            else {
                break;
            };
            let is_stderr = line.stream == StreamKind::Stderr;
            let text = &mut unfinished[usize::from(is_stderr)];
            text.extend_from_slice(&line.line);
            at_ns = line.at_ns;
            if !line.partial || text.len() >= LINE_BYTES_MAX {
                last.push(at_ns, is_stderr, std::mem::take(text));
            }
        }
        for (is_stderr, text) in [false, true].into_iter().zip(unfinished) {
            if !text.is_empty() {
                last.push(at_ns, is_stderr, text);
            }
        }
        last.lines.into()
    }
}

/// The last lines of a log, up to [`LOG_BYTES_MAX`].
#[derive(Default)]
struct LastLines {
    lines: VecDeque<SavedLine>,
    bytes: usize,
}

impl LastLines {
    fn push(&mut self, at_ns: u64, is_stderr: bool, text: Vec<u8>) {
        let text = String::from_utf8_lossy(&text).into_owned();
        self.bytes += text.len();
        self.lines.push_back(SavedLine { at_ns, is_stderr, text });
        while self.bytes > LOG_BYTES_MAX {
            self.bytes -= self.lines.pop_front().map_or(self.bytes, |line| line.text.len());
        }
    }
}

/// Removes secrets from an exit and its log, and adds the last lines to the exit. A long log takes a while.
fn redacted(
    mut exit: ContainerExit,
    mut lines: Vec<SavedLine>,
    redactor: &Redactor,
) -> (ContainerExit, Vec<SavedLine>) {
    exit.out_of_memory =
        exit.reason.as_deref().map(ContainerReason::parse) == Some(ContainerReason::OutOfMemory);
    if redactor.withholds_all() {
        lines.drain(..lines.len().saturating_sub(1));
    }
    lines.iter_mut().for_each(|line| redactor.redact(&mut line.text));
    let shortened = |text: &str| text.chars().take(EXIT_TEXT_CHARS_MAX).collect();
    let reason = if exit.out_of_memory { None } else { exit.reason.as_mut() };
    for text in exit.health.iter_mut().map(|check| &mut check.output).chain(reason) {
        redactor.redact(text);
        *text = shortened(text);
    }
    exit.logs = lines[lines.len().saturating_sub(EXIT_LINES)..]
        .iter()
        .map(|line| shortened(&line.text))
        .collect();
    (exit, lines)
}
