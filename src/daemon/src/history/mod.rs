//! Records what happens on this node in its [`History`], and sends copies to other nodes.

pub(crate) mod copies;
mod exits;
mod open_runs;
mod removal_reason;
mod runs;
pub(crate) mod sampler;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_api::{EventLog, events::LogEntry};
use fizz_history::{History, is_recorded};
use fizz_model::NodeName;
use fizz_node::NodeView;
use fizz_runtime::Runtime;
use fizz_wire::{ContainerState, Event, EventKind};
use tokio::{
    sync::{Semaphore, watch},
    time::timeout,
};

use crate::{
    clock::Clock, config::Config, redaction::Redactor, shared_vault::SharedVault, tasks::Tasks,
};

/// How many logs are read from the runtime at the same time. Each may take 10 MiB of memory.
const LOG_READS_MAX: usize = 2;

/// The size of the logs that wait for the disk. Further ones are not saved.
const UNSAVED_BYTES_MAX: usize = 48 << 20;

/// How many failures of containers are examined at the same time.
const FAILURES_MAX: usize = 4;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Adds to this node's history.
pub(crate) struct Recorder {
    pub(crate) history: History,
    name: NodeName,
    view: watch::Receiver<Arc<NodeView>>,
    runtime: Arc<dyn Runtime>,
    vault: Arc<SharedVault>,
    clock: Clock,
    log_reads: Semaphore,
    unsaved_bytes: Arc<Semaphore>,
    runs: Mutex<open_runs::OpenRuns>,
}

impl Recorder {
    pub(crate) fn new(
        config: &Config,
        view: watch::Receiver<Arc<NodeView>>,
        runtime: Arc<dyn Runtime>,
        vault: Arc<SharedVault>,
        clock: Clock,
    ) -> Self {
        let me = view.borrow().me;
        let views = view.clone();
        let history =
            History::new(&config.data_dir, me, config.history_bytes_max, move || clock.now().wall)
                .with_proven_time(move || views.borrow().deletion_time(clock.now()));
        let name = config.node.name.clone();
        let log_reads = Semaphore::new(LOG_READS_MAX);
        let unsaved_bytes = Arc::new(Semaphore::new(UNSAVED_BYTES_MAX));
        Self {
            history,
            name,
            view,
            runtime,
            vault,
            clock,
            log_reads,
            unsaved_bytes,
            runs: Mutex::default(),
        }
    }

    fn view(&self) -> Arc<NodeView> {
        self.view.borrow().clone()
    }

    /// Records the log's events until the daemon stops.
    pub(crate) async fn record_events(self: Arc<Self>, log: Arc<EventLog>, tasks: Tasks) {
        let mut events = log.subscribe(Some(0));
        let stopping = tasks.stopping();
        let failures = tasks.group(FAILURES_MAX);
        log.append(Event {
            at_ms: self.clock.now().wall.0,
            kind: EventKind::NodeStarted,
            name: Some(self.name.to_string()),
            state: Some(env!("CARGO_PKG_VERSION").to_owned()),
            ..Event::default()
        });
        self.resume_runs();
        // When the daemon stops, the events until then are still recorded.
        while let Some(entry) =
            stopping.run_until_cancelled(events.next()).await.or_else(|| events.try_next())
        {
            let LogEntry::Event(event) = entry else { continue };
            if !is_recorded(&event) {
                continue;
            }
            self.follow_runs(&event, &failures);
            if event.container_state() == Some(ContainerState::Failed)
                && let Some(failure) = self.failure_of(&event)
            {
                let recorder = Arc::clone(&self);
                failures.spawn("failure", async move { recorder.record_failure(failure).await });
            }
            let mut event =
                Event { recorded_by: Some(self.name.to_string()), ..Event::clone(&event) };
            let project = event.project.as_ref().and_then(|name| name.parse().ok());
            if let Some((reason, project)) = event.reason.as_mut().zip(project) {
                Redactor::for_project(&self.view(), &self.vault, &project).redact(reason);
            }
            self.history.record_event(&event);
            tokio::task::consume_budget().await;
        }
    }
}

/// Writes the last entries of a node that stops. One that has left its cluster deletes the history instead, as the users
/// of its next cluster must not read it.
pub(crate) async fn close(history: &History, has_left_cluster: bool) {
    let close =
        async { if has_left_cluster { history.delete().await } else { history.flush().await } };
    // The history reports its own failures.
    drop(timeout(CLOSE_TIMEOUT, close).await);
}
