//! The API server on a real socket with a real [`Node`], whose containers are simulated: they run as soon as the node starts
//! them.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::{Deref, DerefMut},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use fizz_api::{
    DaemonHandle, EventLog, Limits, Listeners, Metrics, PendingRequest, RemoteClient, ViewSource,
    serve, wire,
};
use fizz_cluster::{
    access::Authority,
    state::{ClusterState, NodeRecord, SealedSecret, WriterId},
};
use fizz_daemon::host_info::advertised_version;
use fizz_model::{
    ContainerId, ImageId, MonotonicTime, NodeId, NodeState, ObservedContainer, RuntimeId,
    RuntimeState, WallTime,
};
use fizz_node::{
    ApiEvent, Effect, Event, EventSubject, Failure, HealthCheckResult, Launch, Node, NodeView, Now,
    Observation, RequestId,
};
use fizz_runtime::Docker;
use http_body_util::Full;
use hyper::Request;
use serde_json::{Value, json};
use tokio::{
    io::DuplexStream,
    net::UnixListener,
    sync::{Semaphore, mpsc, oneshot, watch},
    task::JoinSet,
    time::timeout,
};

use crate::{
    client::{Client, HttpResponse, TIMEOUT, exchange},
    no_cluster::{LoneNode, NoCluster, Problems, history, images, pull_times, scramble},
};

const NODE_ID: NodeId = NodeId(7);

/// After each event, the node's timers of this time run at once.
const TIMERS_AHEAD_MS: u64 = 1_000;

/// A host port that another program uses, so that containers that publish it fail to start.
pub(crate) const TAKEN_PORT: u16 = 18_099;

/// The service whose containers exit with status 0 as soon as they start.
pub(crate) const FINISHING_SERVICE: &str = "finishing";

/// Numbers the directories of the harnesses of this process.
static HARNESS_COUNT: AtomicU32 = AtomicU32::new(0);

/// An API server, the node behind it, and a client.
pub(crate) struct Harness {
    pub(crate) backend: DaemonHandle,
    pub(crate) log: Arc<EventLog>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) node_events: mpsc::Sender<Event>,
    client: Client,
    clients: mpsc::Sender<RemoteClient>,
    directory: PathBuf,
    stop: Option<oneshot::Sender<()>>,
    server: JoinSet<()>,
    node: JoinSet<()>,
}

impl Harness {
    /// A harness with the default limits.
    pub(crate) fn new() -> Self {
        Self::with_limits(Limits::default())
    }

    pub(crate) fn with_limits(limits: Limits) -> Self {
        Self::with_version(&advertised_version(), limits)
    }

    /// A harness whose node announces this version to others.
    pub(crate) fn with_version(version: &str, limits: Limits) -> Self {
        let number = HARNESS_COUNT.fetch_add(1, Ordering::Relaxed);
        let directory =
            std::env::temp_dir().join(format!("fizz-api-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let listener = UnixListener::bind(directory.join("socket")).unwrap();
        let (requests, pending_requests) = mpsc::channel(64);
        let (node_events, event_receiver) = mpsc::channel(64);
        let log = Arc::new(EventLog::new(1000));
        let simulated = SimulatedNode::new(Arc::clone(&log), version);
        let (view_sender, view) = watch::channel(Arc::new(simulated.node.view()));
        let metrics = Arc::new(Metrics::new());
        let backend = DaemonHandle {
            open_runs: None,
            requests,
            backup_jobs: mpsc::channel(1).0,
            alerts: Arc::new(Problems(view.clone())),
            views: ViewSource::new(view),
            events: Arc::clone(&log),
            history: history(&directory),
            // There is no container runtime: `tests/e2e` tests what needs one.
            runtime: Arc::new(Docker::new(directory.join("no-docker"))),
            taken_ports_and_names: Arc::new(|_| Box::pin(async { Ok(BTreeSet::new()) })),
            seal: Arc::new(|_, bytes| {
                let ciphertext = scramble(bytes);
                let mut fingerprint = [0; 16];
                for (index, byte) in bytes.iter().enumerate() {
                    fingerprint[index % 16] ^= byte;
                }
                Ok(SealedSecret { ciphertext, fingerprint })
            }),
            cluster: Arc::new(LoneNode(Some(view_sender.subscribe()))),
            authority: Arc::new(Authority::new(&[5; 32])),
            clock: Arc::new(|| Now {
                monotonic: MonotonicTime(2_000_000),
                wall: WallTime(2_000_000),
            }),
            metrics: Arc::clone(&metrics),
            doctor: Arc::new(NoCluster),
            ingress: Arc::new(NoCluster),
            http: Arc::new(NoCluster),
            federation: Arc::new(NoCluster),
            acme: Arc::new(NoCluster),
            host: Arc::new(NoCluster),
            images: images(&directory, Arc::new(Docker::new(directory.join("no-docker")))),
            pull_times: Arc::new(pull_times(&directory)),
            address_order: fizz_cluster::topology::zone::AddressOrder::default(),
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let (mut node, mut server) = (JoinSet::new(), JoinSet::new());
        node.spawn(simulated.run(pending_requests, event_receiver, view_sender));
        // There are no other members.
        let (_, members) = mpsc::channel(1);
        let (clients, accepted) = mpsc::channel(1);
        let (listener, shutdown) = (Arc::new(listener), async { drop(stopped.await) });
        let listeners = Listeners { socket: listener, members, clients: accepted };
        server.spawn(serve(listeners, backend.clone(), None, limits, shutdown));
        let client = Client::new(directory.join("socket"));
        let stop = Some(stop);
        Self { backend, log, metrics, node_events, client, clients, directory, stop, server, node }
    }

    /// A client of the library that uses the server's socket.
    pub(crate) fn library_client(&self) -> fizz_client::Client {
        let socket = self.directory.join("socket");
        fizz_client::Client::for_host(&format!("unix://{}", socket.display())).unwrap()
    }

    /// Sends a request as a remote client, and reads the response as far as it arrives.
    pub(crate) async fn send_remote(&self, request: Request<Full<Bytes>>) -> HttpResponse {
        exchange(self.connect_remote().await, request).await
    }

    /// A connection of a remote client.
    pub(crate) async fn connect_remote(&self) -> DuplexStream {
        let (client_stream, stream) = tokio::io::duplex(1 << 16);
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        let address = ([192, 0, 2, 9], 4000).into();
        let client = RemoteClient { stream: Box::new(stream), address, permit };
        assert!(self.clients.send(client).await.is_ok());
        client_stream
    }

    /// Deploys a project with these services, and waits until they are ready.
    pub(crate) async fn deploy(&self, project: &str, services: Value) {
        let model = json!({"name": project, "services": services,
            "networks": {"default": {"name": format!("{project}_default")}}});
        let response = self.post("/v1/deployments", json!({"model": model})).await;
        assert_eq!(response.status, 202, "{:?}", response.body);
        let all_ready = async {
            loop {
                let services = self.get(&format!("/v1/services?project={project}")).await.json();
                if services.as_array().unwrap().iter().all(|service| service["ready"] == true) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(TIMEOUT, all_ready).await.unwrap();
    }

    /// Stops the server gracefully, and waits until it has ended.
    pub(crate) async fn stop(&mut self) {
        drop(self.stop.take());
        timeout(TIMEOUT, self.server.join_next()).await.unwrap().unwrap().unwrap();
    }

    /// Ends the node's event loop, as if it had crashed.
    pub(crate) async fn stop_node_loop(&mut self) {
        self.node.shutdown().await;
    }
}

impl Deref for Harness {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl DerefMut for Harness {
    fn deref_mut(&mut self) -> &mut Client {
        &mut self.client
    }
}

impl Drop for Harness {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.directory));
    }
}

/// A node whose effects on containers take place at once.
struct SimulatedNode {
    node: Node,
    log: Arc<EventLog>,
    time_ms: u64,
    containers: BTreeMap<RuntimeId, ObservedContainer>,
}

impl SimulatedNode {
    fn new(log: Arc<EventLog>, version: &str) -> Self {
        let record = NodeRecord {
            writer: WriterId(1),
            version: version.to_owned(),
            cpus: 2,
            memory_bytes: 1 << 30,
            architecture: "x86_64".into(),
            kernel: "6.18".into(),
            ..NodeRecord::without_machine_facts(
                "here".parse().unwrap(),
                NodeState::Alive,
                WallTime(0),
            )
        };
        let node = Node::new(NODE_ID, record, ClusterState::new(WriterId(1)), 1);
        let mut simulated = Self { node, log, time_ms: 1_000_000, containers: BTreeMap::new() };
        simulated.step(Event::RuntimeFound("docker 28".into()), &mut BTreeMap::new());
        simulated.step(Event::ContainersListed(vec![], BTreeMap::new()), &mut BTreeMap::new());
        simulated
    }

    async fn run(
        mut self,
        mut pending_requests: mpsc::Receiver<PendingRequest>,
        mut events: mpsc::Receiver<Event>,
        view_sender: watch::Sender<Arc<NodeView>>,
    ) {
        let (mut replies, mut request_count) = (BTreeMap::new(), 0);
        loop {
            let event = tokio::select! {
                Some(pending) = pending_requests.recv() => {
                    request_count += 1;
                    replies.insert(RequestId(request_count), pending.reply);
                    Event::Requested(RequestId(request_count), pending.request)
                }
                Some(event) = events.recv() => event,
                else => return,
            };
            self.step(event, &mut replies);
            view_sender.send_replace(Arc::new(self.node.view()));
        }
    }

    /// Handles an event, then the events that follow from its effects, and the timers of the next second.
    fn step(&mut self, event: Event, replies: &mut BTreeMap<RequestId, ReplyTo>) {
        let mut events = VecDeque::from([event]);
        let end = self.time_ms + TIMERS_AHEAD_MS;
        loop {
            let timer =
                || self.node.next_wake().map(|moment| moment.0).filter(|time_ms| *time_ms < end);
            let event = match events.pop_front() {
                Some(event) => event,
                None => match timer() {
                    Some(timer) => {
                        self.time_ms = self.time_ms.max(timer);
                        Event::Tick
                    }
                    None => return,
                },
            };
            self.time_ms += 1;
            let now = Now { monotonic: MonotonicTime(self.time_ms), wall: WallTime(self.time_ms) };
            for effect in self.node.handle(event, now) {
                events.extend(self.execute(effect, replies));
            }
        }
    }

    /// Carries out an effect. Returns the event that reports its result, if there is one.
    fn execute(
        &mut self,
        effect: Effect,
        replies: &mut BTreeMap<RequestId, ReplyTo>,
    ) -> Option<Event> {
        match effect {
            Effect::Persist(_)
            | Effect::Inspect(..)
            | Effect::Send { .. }
            | Effect::Fetch(_)
            | Effect::UnwrapKey(..)
            | Effect::ReattachOverlay { .. }
            | Effect::WrapKey(..)
            | Effect::RotateKey
            | Effect::Reconnect(_)
            | Effect::RestartAbove(_)
            | Effect::PrefetchImage(_)
            | Effect::ProbePrimary { .. }
            | Effect::FetchLockKey(_)
            | Effect::SetSecretsKey(_)
            | Effect::LeftCluster => None,
            Effect::Probe { container, .. } => {
                let result = HealthCheckResult { passed: true, output: "".into() };
                Some(Event::HealthChecked(container, Some(result)))
            }
            Effect::Reply(id, response) => {
                // The client may have closed its connection.
                if let Some(reply) = replies.remove(&id) {
                    drop(reply.send(response));
                }
                None
            }
            Effect::Notify(api_event) => {
                self.log.append(wire_event(api_event));
                None
            }
            Effect::Launch(launch) | Effect::Start(launch) if needs_taken_port(&launch) => {
                let reason = format!("port {TAKEN_PORT} is taken").into();
                let failure = Failure { reason, is_transient: false };
                Some(Event::OperationFinished(launch.container, Err(failure), None))
            }
            Effect::Launch(launch) | Effect::Start(launch) | Effect::ReconnectNetworks(launch) => {
                let observed = observed_container(&launch, WallTime(self.time_ms));
                self.containers.insert(observed.runtime_id.clone(), observed.clone());
                Some(operation_finished(launch.container, Some(observed)))
            }
            Effect::Stop { container, runtime_id, .. }
            | Effect::Signal { container, runtime_id, .. } => {
                let observed = self.containers.get_mut(&runtime_id)?;
                let at = WallTime(self.time_ms);
                observed.state =
                    RuntimeState::Exited { code: 0, oom_killed: false, finished_at: at };
                Some(operation_finished(container, Some(observed.clone())))
            }
            Effect::Remove { container, .. } => Some(operation_finished(container, None)),
            Effect::TearDown { project, .. } => Some(Event::TornDown(project, Ok(()))),
        }
    }
}

type ReplyTo = oneshot::Sender<Result<fizz_node::Response, fizz_node::Refusal>>;

fn needs_taken_port(launch: &Launch) -> bool {
    launch.spec.host_ports(false).any(|(_, port)| port == TAKEN_PORT)
}

fn operation_finished(container: ContainerId, observed: Option<ObservedContainer>) -> Event {
    let observation = Observation { container: observed.map(Box::new), image_health: None };
    Event::OperationFinished(container, Ok(()), Some(observation))
}

fn observed_container(launch: &Launch, now: WallTime) -> ObservedContainer {
    let running = RuntimeState::Running { started_at: WallTime(1), paused: false };
    let finished_at = WallTime(now.0 + 1);
    let exited = RuntimeState::Exited { code: 0, oom_killed: false, finished_at };
    let started =
        if launch.service.service.as_str() == FINISHING_SERVICE { exited } else { running };
    ObservedContainer {
        runtime_id: RuntimeId(format!("rt-{}", launch.name).into()),
        name: launch.name.to_string(),
        container: launch.container,
        project: launch.service.project.clone(),
        service: launch.service.service.clone(),
        slot: launch.slot,
        template_hash: launch.template_hash,
        one_off: launch.one_off,
        command: String::new(),
        image: ImageId("sha256:0".into()),
        state: if launch.no_start { RuntimeState::Created } else { started },
        created: WallTime(1),
        addresses: BTreeMap::new(),
        networks: None,
        ports: vec![],
        namespace_owners: vec![],
        writes_volumes: false,
    }
}

fn wire_event(api_event: ApiEvent) -> wire::Event {
    let mut event = wire::Event {
        kind: api_event.kind.into(),
        state: api_event.state,
        exit_code: api_event.exit_code,
        ..wire::Event::default()
    };
    match api_event.subject {
        EventSubject::Node => {}
        EventSubject::Peer(_, name) => event.name = Some(name.to_string()),
        EventSubject::Volume(name) => event.name = Some(name),
        EventSubject::Neighbour(name) => event.name = Some(name.to_string()),
        EventSubject::Certificate(name) => event.name = Some(name.to_string()),
        EventSubject::Project(project) => event.project = Some(project.to_string()),
        EventSubject::Service(key) => event.project = Some(key.project.to_string()),
        EventSubject::Container { id, runtime_id, service, name } => {
            event.project = Some(service.project.to_string());
            event.container = Some(id.to_string());
            event.runtime_id = runtime_id.map(|runtime_id| runtime_id.to_string());
            event.name = Some(name.to_string());
        }
    }
    event
}
