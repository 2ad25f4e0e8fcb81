//! Watches for problems, and sends notifications about them. `fizz_alerts` makes the decisions.

mod channels;
pub(crate) mod expiries;
mod multicast;
mod oom_kills;
mod ports;
mod smtp_client;
mod undelivered;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use fizz_alerts::{
    Assessment, BlackoutWatch, Deadlines, LocalFacts, Outbox, PROXY_LISTENER, Report, Tracker,
    Transition, assess,
};
use fizz_api::{self as api, EventLog, Federation};
use fizz_history::History;
use fizz_io::{lock, tick};
use fizz_model::{ChannelName, Now, RuntimeId, WallTime};
use fizz_node::NodeView;
use fizz_runtime::Runtime;
use fizz_wire::{Alert, Event, EventKind};
use futures_util::future::BoxFuture;
use tokio::time::{sleep, timeout};
use tracing::info;

use self::undelivered::UndeliveredAlerts;
use crate::{
    activity::{Activities, Activity},
    clock::Clock,
    containers::main_process::MainProcess,
    evidence::SharedEvidence,
    federation::FederationController,
    host::disks::Disks,
    http::HttpController,
    members::ClusterAdmin,
    mesh::MeshController,
    node_handle::NodeHandle,
    redaction::Redactor,
    services::Services,
    shared_vault::SharedVault,
    tasks,
};

/// The time between two searches for problems.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The time between two searches for other programs on published ports.
const TAKEN_PORTS_INTERVAL: Duration = Duration::from_secs(10);

const INSPECT_TIMEOUT: Duration = Duration::from_secs(3);

/// What this node has seen and sent. It outlives a restart of the node within the process, as a full disk causes those,
/// and must be reported once.
#[derive(Clone, Default)]
pub(crate) struct AlertMemory(Arc<Mutex<Memory>>);

impl AlertMemory {
    /// Notes that the machine has rebooted since the daemon last ran.
    pub(crate) fn note_reboot(&self, now: WallTime) {
        lock(&self.0).blackout = Some(BlackoutWatch::new(now));
    }
}

#[derive(Default)]
struct Memory {
    blackout: Option<BlackoutWatch>,
    tracker: Tracker,
    deadlines: Deadlines,
    facts: LocalFacts,
    /// By the name of each channel and the time at which it was added.
    outboxes: BTreeMap<(ChannelName, WallTime), Outbox>,
}

/// Watches for problems, and sends notifications about them.
pub(crate) struct AlertManager {
    memory: AlertMemory,
    undelivered: UndeliveredAlerts,
    evidence: SharedEvidence,
    activities: Activities,
    node: NodeHandle,
    admin: Arc<ClusterAdmin>,
    federation: FederationController,
    runtime: Arc<dyn Runtime>,
    vault: Arc<SharedVault>,
    log: Arc<EventLog>,
    clock: Clock,
}

impl AlertManager {
    pub(crate) fn new(services: &Services, memory: AlertMemory) -> Self {
        Self {
            memory,
            undelivered: UndeliveredAlerts::open(&services.config.data_dir),
            evidence: services.evidence.clone(),
            activities: services.activities.clone(),
            node: services.node.clone(),
            admin: Arc::clone(&services.admin),
            federation: services.federation.clone(),
            runtime: Arc::clone(&services.runtime),
            vault: Arc::clone(&services.vault),
            log: Arc::clone(&services.log),
            clock: services.clock,
        }
    }

    pub(crate) async fn watch_problems(self: Arc<Self>, activity: Activity) {
        loop {
            activity.run(async { self.check(&self.node.view()) }).await;
            sleep(tick::until_next(CHECK_INTERVAL)).await;
        }
    }

    /// The time by which all nodes date their notifications, also if this node's clock is wrong.
    fn shared_now(&self) -> Now {
        let now = self.clock.now();
        Now { wall: self.node.view().shared_time(now.wall), ..now }
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        lock(&self.memory.0)
    }

    async fn main_process(&self, id: &RuntimeId) -> Option<MainProcess> {
        MainProcess::of(id, &timeout(INSPECT_TIMEOUT, self.runtime.inspect(id)).await.ok()?.ok()?)
    }

    /// Follows the measurements of the disks, and looks at the history after each.
    pub(crate) async fn gather_facts(
        self: Arc<Self>,
        mut measurements: Disks,
        history: History,
        activity: Activity,
    ) {
        while measurements.changed().await.is_ok() {
            let disks = measurements.borrow_and_update().clone();
            let history = history.clone();
            let problem =
                activity.run(tasks::blocking(move || history.problem())).await.ok().flatten();
            // A full disk is the cause of a history that can't be written, and has its own alert.
            let has_space =
                disks.iter().all(|disk| disk.has_only_service_data() || disk.problem().is_none());
            let history_problem = if has_space { problem } else { None };
            self.memory().facts = LocalFacts { history_problem, disks };
        }
    }

    pub(crate) async fn watch_published_ports(
        self: Arc<Self>,
        mesh: MeshController,
        activity: Activity,
    ) {
        loop {
            let taken = activity.run(mesh.taken_ports(&self.node.view())).await;
            self.evidence.lock().record_taken_ports(taken);
            sleep(tick::until_next(TAKEN_PORTS_INTERVAL)).await;
        }
    }

    pub(crate) async fn watch_proxy(self: Arc<Self>, http: HttpController, activity: Activity) {
        loop {
            self.evidence.lock().record_listener(PROXY_LISTENER, http.listener_failure());
            if let Some(routes) = activity.run(http.request_counts()).await {
                self.evidence.lock().record_requests(
                    &self.node.view(),
                    routes,
                    self.clock.now().monotonic,
                );
            }
            sleep(tick::until_next(CHECK_INTERVAL)).await;
        }
    }

    /// The state of everything now. It also publishes the kills for lack of memory since the last call.
    fn assess(&self, view: &NodeView, facts: &LocalFacts, now: WallTime) -> Assessment {
        let mut evidence = self.evidence.lock();
        evidence.record_tasks(self.activities.states());
        evidence.record_disk_stall(self.admin.disk_stall());
        evidence.record_gateway(self.federation.gateway());
        for (id, count) in evidence.advance(view, now) {
            let Some(container) = view.state.container(id) else { continue };
            self.log.append(Event {
                at_ms: now.0,
                kind: EventKind::ContainerOom,
                project: Some(container.service.project.to_string()),
                service: Some(container.service.service.to_string()),
                container: Some(id.to_string()),
                runtime_id: container.runtime_id.as_ref().map(ToString::to_string),
                name: Some(container.name.to_string()),
                state: Some(count.to_string()),
                ..Event::default()
            });
        }
        assess(view, &api::certificates(view, now), facts, &evidence, now)
    }

    /// Looks for problems, and publishes those that begin or end.
    fn check(&self, view: &NodeView) -> Report {
        let mut memory = self.memory();
        let mut assessment = self.assess(view, &memory.facts, self.clock.now().wall);
        let now = self.shared_now();
        memory.deadlines.enforce(&mut assessment, now.monotonic);
        let mut redactors = BTreeMap::new();
        assessment.redact(|project, text| {
            if let Ok(project) = project.parse() {
                let redactor = redactors.entry(project).or_insert_with_key(|project| {
                    Redactor::for_project(view, &self.vault, project)
                });
                redactor.redact(text);
            }
        });
        let mut found = assessment.take_conditions();
        found.extend(memory.blackout.as_mut().and_then(|watch| watch.observe(view, now)));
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
        assessment.into_report(memory.tracker.alerts(&view.state, now))
    }
}

impl api::Alerts for AlertManager {
    fn current(&self) -> Vec<Alert> {
        self.report().problems
    }

    fn report(&self) -> Report {
        self.check(&self.node.view())
    }

    fn test<'a>(&'a self, channel: &'a ChannelName) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.send_test(channel))
    }
}
