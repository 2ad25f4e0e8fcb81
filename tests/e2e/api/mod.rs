//! The HTTP API with a real container engine: logs, sessions, files, images and usage.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod files;
mod images;
mod logs;
mod sessions;
mod usage;

#[path = "../../api/client.rs"]
mod client;
#[path = "../../api/no_cluster.rs"]
mod no_cluster;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
};

use client::Client;
use fizz_api::{
    DaemonHandle, EventLog, Limits, Listeners, Metrics, PendingRequest, ViewSource, serve, wire,
};
use fizz_cluster::{
    access::Authority,
    secrets::LockKeys,
    state::{Change, ClusterState, ContainerRecord, NodeRecord, OneOff, SealedSecret, WriterId},
};
use fizz_model::{ContainerState, MonotonicTime, NodeState, RuntimeId, ServiceKey, Slot, WallTime};
use fizz_node::{NodeView, Now, Refusal, Request, Response, RuntimeStatus};
use fizz_runtime::{CreateContainer, Docker, Runtime, RuntimeState};
use no_cluster::{LoneNode, NoCluster, pull_times};
use tokio::{
    net::UnixListener,
    sync::{mpsc, watch},
    task::JoinSet,
};

use crate::harness::Fixture;

/// An API server with a container engine. Its cluster state is real, and the tests write to it what a node would.
struct TestApi {
    fixture: Fixture,
    state: Arc<TestState>,
    client: Client,
    directory: PathBuf,
    _tasks: JoinSet<()>,
}

/// The cluster state that the API server shows.
struct TestState {
    cluster: Mutex<ClusterState>,
    view_sender: watch::Sender<Arc<NodeView>>,
    events: Arc<EventLog>,
    node: fizz_model::NodeId,
}

impl TestApi {
    fn new() -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let fixture = Fixture::new();
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let directory = fixture.engine.dir().join(format!("api-{number}"));
        std::fs::create_dir_all(&directory).unwrap();
        let listener = UnixListener::bind(directory.join("socket")).unwrap();
        let runtime: Arc<dyn Runtime> = Arc::new(Docker::new(fixture.engine.socket()));
        let mut cluster = ClusterState::new(WriterId(1));
        let _ =
            cluster.write_change(Change::Node(fixture.node, Some(Arc::new(node()))), WallTime(1));
        let (view_sender, view) = watch::channel(Arc::new(view(fixture.node, &cluster)));
        let events = Arc::new(EventLog::new(0));
        let (cluster, node) = (Mutex::new(cluster), fixture.node);
        let state = Arc::new(TestState { cluster, view_sender, events: Arc::clone(&events), node });
        let (requests, pending_requests) = mpsc::channel(8);
        let mut tasks = JoinSet::new();
        tasks.spawn(run_released_containers(
            pending_requests,
            Arc::clone(&state),
            Arc::clone(&runtime),
        ));
        let backend = DaemonHandle {
            open_runs: None,
            requests,
            backup_jobs: mpsc::channel(1).0,
            alerts: Arc::new(no_cluster::Problems(view.clone())),
            views: ViewSource::new(view),
            events,
            history: no_cluster::history(&directory),
            images: no_cluster::images(&directory, Arc::clone(&runtime)),
            runtime,
            taken_ports_and_names: Arc::new(|_| Box::pin(async { Ok(BTreeSet::new()) })),
            seal: Arc::new(|_, _| Ok(SealedSecret { ciphertext: vec![], fingerprint: [0; 16] })),
            cluster: Arc::new(LoneNode(None)),
            authority: Arc::new(Authority::new(&[5; 32])),
            clock: Arc::new(|| Now { monotonic: MonotonicTime(1), wall: WallTime(1) }),
            metrics: Arc::new(Metrics::new()),
            doctor: Arc::new(NoCluster),
            ingress: Arc::new(NoCluster),
            http: Arc::new(NoCluster),
            federation: Arc::new(NoCluster),
            acme: Arc::new(NoCluster),
            host: Arc::new(NoCluster),
            pull_times: Arc::new(pull_times(&directory)),
            address_order: fizz_cluster::topology::zone::AddressOrder::default(),
        };
        // There are no other members and no remote clients.
        let ((_, members), (_, clients)) = (mpsc::channel(1), mpsc::channel(1));
        let (listener, shutdown) = (Arc::new(listener), std::future::pending());
        let listeners = Listeners { socket: listener, members, clients };
        tasks.spawn(serve(listeners, backend, None, Limits::default(), shutdown));
        let client = Client::new(directory.join("socket"));
        Self { fixture, state, client, directory, _tasks: tasks }
    }

    /// Creates and starts a container, and records it as running.
    async fn run(&self, change: impl FnOnce(&mut CreateContainer)) -> (String, RuntimeId) {
        let request = self.fixture.request_with(change);
        let id = self.fixture.run(&request).await;
        self.state.record(&request, &id, ContainerState::Running, None);
        (request.name.to_string(), id)
    }

    /// Creates a container as `fizz run` does, which starts once a client attaches.
    async fn prepare(&self, change: impl FnOnce(&mut CreateContainer)) -> String {
        let request = self.fixture.request_with(|request| {
            request.one_off = true;
            change(request);
        });
        let id = self.fixture.runtime.create(&request).await.unwrap();
        let definition = serde_json::json!({"image": "busybox", "tty": request.spec.tty});
        let definition = definition.to_string().into();
        let one_off = OneOff { definition, remove: true, no_deps: true, waits_for_attach: false };
        self.state.record(&request, &id, ContainerState::Pending, Some(one_off));
        request.name.to_string()
    }
}

impl Drop for TestApi {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.directory));
    }
}

impl TestState {
    fn record(
        &self,
        request: &CreateContainer,
        runtime_id: &RuntimeId,
        state: ContainerState,
        one_off: Option<OneOff>,
    ) {
        let service =
            ServiceKey { project: request.project.clone(), service: request.service.clone() };
        let created = WallTime(u64::try_from(request.container.0 & 0xffff).unwrap());
        let (id, revision) = (request.container, request.template_hash);
        self.write(ContainerRecord {
            slot: Slot(1),
            name: request.name.clone(),
            one_off,
            runtime_id: Some(runtime_id.clone()),
            state,
            state_since: WallTime(1),
            ..ContainerRecord::pending(id, self.node, service, revision, created)
        });
    }

    /// Changes the record of a container.
    fn change(&self, name: &str, change: impl FnOnce(&mut ContainerRecord)) {
        let record = {
            let cluster = self.cluster.lock().unwrap();
            let record =
                cluster.containers().find(|container| container.name.as_str() == name).cloned();
            record.unwrap()
        };
        let mut record = (*record).clone();
        change(&mut record);
        self.write(record);
    }

    fn write(&self, record: ContainerRecord) {
        let mut cluster = self.cluster.lock().unwrap();
        let _ =
            cluster.write_change(Change::Container(record.id, Some(Arc::new(record))), WallTime(2));
        self.view_sender.send_replace(Arc::new(view(self.node, &cluster)));
    }

    /// Removes the record of a container.
    fn forget(&self, id: fizz_model::ContainerId) {
        let mut cluster = self.cluster.lock().unwrap();
        let _ = cluster.write_change(Change::Container(id, None), WallTime(3));
        self.view_sender.send_replace(Arc::new(view(self.node, &cluster)));
    }
}

/// Starts each container that a client has attached to. When it exits, reports that and removes its record, as for
/// `fizz run --rm`.
async fn run_released_containers(
    mut pending_requests: mpsc::Receiver<PendingRequest>,
    state: Arc<TestState>,
    runtime: Arc<dyn Runtime>,
) {
    while let Some(pending) = pending_requests.recv().await {
        let Request::StartAttached(id) = pending.request else {
            drop(pending.reply.send(Err(Refusal::Conflict("no test sends this request".into()))));
            continue;
        };
        let record = state.cluster.lock().unwrap().container(id).cloned().unwrap();
        let runtime_id = record.runtime_id.clone().unwrap();
        runtime.start(&runtime_id).await.unwrap();
        state.change(record.name.as_str(), |record| record.state = ContainerState::Running);
        drop(pending.reply.send(Ok(Response::Done)));
        let code = loop {
            let observed = runtime.observe(&runtime_id).await.unwrap().unwrap();
            if let RuntimeState::Exited { code, .. } = observed.state {
                break code;
            }
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        };
        state.events.append(wire::Event {
            kind: "container.state".into(),
            container: Some(id.to_string()),
            exit_code: Some(code),
            ..wire::Event::default()
        });
        state.forget(id);
    }
}

fn view(node: fizz_model::NodeId, cluster: &ClusterState) -> NodeView {
    NodeView::from(fizz_node::BaseView {
        me: node,
        state: Arc::new(cluster.clone()),
        projects: BTreeMap::new(),
        old_specs_with_routes: BTreeMap::new(),
        activities: BTreeMap::new(),
        checks: BTreeMap::new(),
        stuck: BTreeMap::new(),
        ready: Default::default(),
        without_data: Default::default(),
        runtime: RuntimeStatus::Up,
        address_plan: None,
        cluster: None,
        lock_keys: LockKeys::default(),
        volume_tasks: vec![],
        services_on_one_node: BTreeMap::new(),
        groups: vec![],
    })
}

fn node() -> NodeRecord {
    NodeRecord {
        writer: WriterId(1),
        version: "0".into(),
        cpus: 1,
        memory_bytes: 1,
        architecture: "x86_64".into(),
        kernel: "6".into(),
        ..NodeRecord::without_machine_facts("here".parse().unwrap(), NodeState::Alive, WallTime(0))
    }
}
