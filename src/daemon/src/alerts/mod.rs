//! Watches for problems, and sends notifications about them. `fizz_alerts` makes the decisions.

mod channels;
mod http_client;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use fizz_alerts::{LocalFacts, Outbox, Tracker, Transition, conditions};
use fizz_api::{self as api, EventLog};
use fizz_history::History;
use fizz_io::tick;
use fizz_model::{ChannelName, WallTime};
use fizz_node::NodeView;
use fizz_wire::{Alert, Event, EventKind};
use futures_util::future::BoxFuture;
use tokio::{sync::watch, time::sleep};
use tracing::info;

use crate::{
    clock::Clock,
    duty,
    host::disks::Disks,
    members::MemberContext,
    redaction::Redactor,
    shared_vault::SharedVault,
    tasks::{self, Tasks},
};

/// The time between two searches for problems.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// What this node has seen and sent. It outlives a restart of the node within the process, as a full disk causes those,
/// and must be reported once.
#[derive(Clone, Default)]
pub(crate) struct AlertMemory(Arc<Mutex<Memory>>);

#[derive(Default)]
struct Memory {
    tracker: Tracker,
    facts: LocalFacts,
    /// By the name of each channel and the time at which it was added.
    outboxes: BTreeMap<(ChannelName, WallTime), Outbox>,
}

/// Watches for problems, and sends notifications about them.
pub(crate) struct AlertManager {
    pub(crate) memory: AlertMemory,
    pub(crate) daemon: MemberContext,
    pub(crate) view: watch::Receiver<Arc<NodeView>>,
    pub(crate) vault: Arc<SharedVault>,
    pub(crate) log: Arc<EventLog>,
    pub(crate) clock: Clock,
}

impl AlertManager {
    pub(crate) fn start(self: &Arc<Self>, disks: Disks, history: &History, tasks: &Tasks) {
        tasks.spawn("alert facts", Arc::clone(self).gather_facts(disks, history.clone()));
        let manager = Arc::clone(self);
        tasks.spawn("alerts", async move {
            loop {
                manager.check(&manager.view());
                sleep(tick::until_next(CHECK_INTERVAL)).await;
            }
        });
        duty::spawn("notifications", Arc::clone(self), self.view.clone(), tasks);
    }

    fn view(&self) -> Arc<NodeView> {
        self.view.borrow().clone()
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows the measurements of the disks, and looks at the history after each.
    async fn gather_facts(self: Arc<Self>, mut measurements: Disks, history: History) {
        while measurements.changed().await.is_ok() {
            let (disks, history) = (measurements.borrow_and_update().clone(), history.clone());
            let problem = tasks::blocking(move || history.problem()).await.ok().flatten();
            // A full disk is the cause of a history that can't be written, and has its own alert.
            let has_space = disks.iter().all(|disk| disk.problem().is_none());
            self.memory().facts =
                LocalFacts { history_problem: problem.filter(|_| has_space), disks };
        }
    }

    /// Looks for problems, and publishes those that begin or end.
    fn check(&self, view: &NodeView) {
        let mut memory = self.memory();
        let now = self.clock.now();
        let mut found =
            conditions(view, &api::certificates(view, now.wall), &memory.facts, now.wall);
        let mut redactors = BTreeMap::new();
        for condition in &mut found {
            if let Some(project) =
                condition.alert.project.as_ref().and_then(|name| name.parse().ok())
            {
                let redactor = redactors.entry(project).or_insert_with_key(|project| {
                    Redactor::for_project(view, &self.vault, project)
                });
                redactor.redact(&mut condition.alert.cause);
            }
            condition.shorten();
        }
        for transition in memory.tracker.observe(found, &view.state, now) {
            let (state, alert) = match transition {
                Transition::Firing(alert) => ("firing", alert),
                Transition::Resolved(alert) => ("resolved", alert),
            };
            info!(state, subject = alert.subject, problem = alert.title, "alert");
            let service = alert
                .project
                .as_ref()
                .and_then(|project| alert.subject.strip_prefix(project)?.strip_prefix('/'));
            self.log.append(Event {
                at_ms: now.wall.0,
                kind: EventKind::AlertState,
                service: service.map(str::to_owned),
                project: alert.project,
                name: Some(alert.subject),
                state: Some(state.to_owned()),
                reason: Some(alert.title),
                ..Event::default()
            });
        }
    }
}

impl api::Alerts for AlertManager {
    fn current(&self) -> Vec<Alert> {
        let view = self.view();
        self.check(&view);
        self.memory().tracker.alerts(&view.state, self.clock.now())
    }

    fn test<'a>(&'a self, channel: &'a ChannelName) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.send_test(channel))
    }
}
