//! A program that was written against the library of release 0.6: a small daemon around the released `node` and `api`, to which
//! the released `client` deploys what the released `compose` has loaded.
//!
//! It uses only public paths, and must keep compiling and passing without a change.
#![expect(clippy::disallowed_methods, reason = "the tasks end with the test's runtime")]

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::{Arc, Mutex},
};

use clap::{Args, Command, FromArgMatches};
use fizz::{
    access::Authority,
    api::{Alerts, DaemonHandle, EventLog, Limits, Metrics, PendingRequest, serve},
    client::{Client, Project, ProjectOptions, Route, deploy::submit, wire},
    compose::{self, LoadOptions, LoadRequest, files::MemoryFiles},
    daemon::{args::DaemonArgs, config::Config, host_info::advertised_version},
    model::{
        ChannelName, ContainerState, Device, ImageId, LocalResource, MonotonicTime, NodeId,
        NodeState, ObservedContainer, RuntimeId, RuntimeState, WallTime,
    },
    node::{
        Effect, Event, Launch, Node, NodeView, Now, Observation, ParsedCompose, RecordRequest,
        Refusal, Request, RequestId, Response, RuntimeRequest,
    },
    runtime::Docker,
    scheduler::NodeDevices,
    state::{self, Change, ClusterState, NodeRecord, SealedSecret, WriterId},
};
use futures_util::future::BoxFuture;
use tokio::{
    net::UnixListener,
    sync::{mpsc, watch},
};

use crate::no_cluster::{LoneNode, NoCluster, history, images, pull_times};

const COMPOSE_FILE: &str = "name: shop\nservices:\n  web:\n    image: nginx\n    restart: always\n";

/// A node whose containers run as soon as it launches them.
struct Daemon {
    node: Node,
    time_ms: u64,
    containers: Vec<ObservedContainer>,
    /// A copy of the state, which gets each write as bytes, like another member.
    replica: ClusterState,
}

impl Daemon {
    fn new() -> Self {
        let record = NodeRecord {
            writer: WriterId(1),
            version: advertised_version(),
            cpus: 2,
            memory_bytes: 1 << 30,
            ..NodeRecord::without_machine_facts(
                "here".parse().unwrap(),
                NodeState::Alive,
                WallTime(0),
            )
        };
        let node = Node::new(NodeId(1), record, ClusterState::new(WriterId(1)), 1);
        let replica = ClusterState::new(WriterId(2));
        let mut daemon = Self { node, time_ms: 1_000_000, containers: vec![], replica };
        daemon.handle(Event::RuntimeFound("docker 28".into()));
        daemon.handle(Event::ContainersListed(vec![], BTreeMap::new()));
        daemon
    }

    fn request(&mut self, request: Request) -> Result<Response, Refusal> {
        self.handle(Event::Requested(RequestId(1), request)).unwrap()
    }

    /// Handles an event, all that follow from it, and the timers of the next second. Returns the answer to a request.
    fn handle(&mut self, event: Event) -> Option<Result<Response, Refusal>> {
        let end = MonotonicTime(self.time_ms + 1_000);
        let mut events = vec![event];
        let mut answer = None;
        while let Some(event) = events.pop() {
            self.time_ms += 1;
            let now = Now { monotonic: MonotonicTime(self.time_ms), wall: WallTime(self.time_ms) };
            for effect in self.node.handle(event, now) {
                if let Effect::Reply(_, reply) = effect {
                    answer = Some(reply);
                } else {
                    events.extend(self.carry_out(effect));
                }
            }
            if events.is_empty()
                && let Some(wake) = self.node.next_wake().filter(|wake| *wake < end)
            {
                self.time_ms = self.time_ms.max(wake.0);
                events.push(Event::Tick);
            }
        }
        answer
    }

    /// The match names every released effect, so it fails to compile if the enum gets another one.
    fn carry_out(&mut self, effect: Effect) -> Option<Event> {
        match effect {
            Effect::Persist(updates) => {
                for write in updates.iter().flat_map(|update| update.writes()) {
                    let write = state::decode_write(&state::encode_write(write).unwrap()).unwrap();
                    assert!(self.replica.apply(write, WallTime(self.time_ms)).update().is_some());
                }
                None
            }
            Effect::Launch(launch) | Effect::Start(launch) => {
                let container = running_container(&launch, WallTime(self.time_ms));
                self.containers.push(container.clone());
                Some(Event::OperationFinished(
                    launch.container,
                    Ok(()),
                    Some(observation(container)),
                ))
            }
            Effect::Reply(..)
            | Effect::Notify(_)
            | Effect::ReconnectNetworks(_)
            | Effect::Stop { .. }
            | Effect::Signal { .. }
            | Effect::Remove { .. }
            | Effect::TearDown { .. }
            | Effect::Probe { .. }
            | Effect::ProbePrimary { .. }
            | Effect::ReattachOverlay { .. }
            | Effect::Inspect(..)
            | Effect::PrefetchImage(_)
            | Effect::Send { .. }
            | Effect::Fetch(_)
            | Effect::UnwrapKey(..)
            | Effect::WrapKey(..)
            | Effect::RotateKey
            | Effect::FetchLockKey(_)
            | Effect::SetSecretsKey(_)
            | Effect::LeftCluster => None,
        }
    }
}

fn running_container(launch: &Launch, now: WallTime) -> ObservedContainer {
    ObservedContainer {
        runtime_id: RuntimeId(launch.name.to_string().into()),
        name: launch.name.to_string(),
        container: launch.container,
        project: launch.service.project.clone(),
        service: launch.service.service.clone(),
        slot: launch.slot,
        template_hash: launch.template_hash,
        one_off: launch.one_off,
        command: String::new(),
        image: ImageId("sha256:0".into()),
        state: RuntimeState::Running { started_at: now, paused: false },
        created: now,
        addresses: BTreeMap::new(),
        networks: None,
        ports: vec![],
        namespace_owners: vec![],
        writes_volumes: false,
    }
}

fn observation(container: ObservedContainer) -> Observation {
    Observation { container: Some(Box::new(container)), image_health: None }
}

/// Reports the problems in the node's view.
struct Problems(watch::Receiver<Arc<NodeView>>);

impl Alerts for Problems {
    fn current(&self) -> Vec<wire::Alert> {
        let conditions =
            fizz::alerts::conditions(&self.0.borrow(), &[], &<_>::default(), WallTime(2_000_000));
        conditions.into_iter().map(|condition| condition.alert).collect()
    }

    fn test<'a>(&'a self, _: &'a ChannelName) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async { Err("this node sends no notifications".to_owned()) })
    }
}

/// Serves the API of a daemon in a directory, and returns a client of it.
fn serve_api(daemon: Arc<Mutex<Daemon>>, directory: &Path) -> Client {
    let (requests, mut pending) = mpsc::channel(8);
    let (views, view) = watch::channel(Arc::new(daemon.lock().unwrap().node.view()));
    tokio::spawn(async move {
        while let Some(PendingRequest { request, reply }) = pending.recv().await {
            let mut daemon = daemon.lock().unwrap();
            let answer = daemon.request(request);
            // The API must read the latest view even if nobody is woken for it.
            views.send_if_modified(|view| {
                *view = Arc::new(daemon.node.view());
                false
            });
            drop(reply.send(answer));
        }
    });
    let runtime = Arc::new(Docker::new(directory.join("no-docker")));
    let backend = DaemonHandle {
        requests,
        backup_jobs: mpsc::channel(1).0,
        alerts: Arc::new(Problems(view.clone())),
        view,
        events: Arc::new(EventLog::new(1000)),
        history: history(directory),
        runtime: runtime.clone(),
        taken_ports_and_names: Arc::new(|_| Box::pin(async { Ok(BTreeSet::new()) })),
        seal: Arc::new(|_, bytes| {
            Ok(SealedSecret { ciphertext: bytes.into(), fingerprint: [0; 16] })
        }),
        cluster: Arc::new(LoneNode(None)),
        authority: Arc::new(Authority::new(&[5; 32])),
        clock: Arc::new(|| Now { monotonic: MonotonicTime(1_000_000), wall: WallTime(1_000_000) }),
        metrics: Arc::new(Metrics::new()),
        doctor: Arc::new(NoCluster),
        ingress: Arc::new(NoCluster),
        http: Arc::new(NoCluster),
        federation: Arc::new(NoCluster),
        acme: Arc::new(NoCluster),
        host: Arc::new(NoCluster),
        images: images(directory, runtime),
        pull_times: Arc::new(pull_times(directory)),
        address_order: <_>::default(),
    };
    let socket = directory.join("socket");
    let listener = Arc::new(UnixListener::bind(&socket).unwrap());
    let (members, clients) = (mpsc::channel(1).1, mpsc::channel(1).1);
    tokio::spawn(serve(
        listener,
        members,
        clients,
        backend,
        Limits::default(),
        std::future::pending(),
    ));
    Client::for_host(&format!("unix://{}", socket.display())).unwrap()
}

/// The canonical model of a Compose file.
fn load(compose_file: &str) -> serde_json::Value {
    let request = LoadRequest {
        files: vec![],
        env_files: vec![],
        profiles: vec![],
        project_name: None,
        project_directory: None,
        services: vec![],
        scale: BTreeMap::new(),
        working_dir: "/shop".into(),
        environment: BTreeMap::new(),
        options: LoadOptions::default(),
    };
    let files = MemoryFiles([("/shop/compose.yaml".into(), compose_file.into())].into());
    compose::json::from_tree(&compose::load(&request, &files).unwrap().model)
}

async fn deploy(client: &Client) -> wire::Deployed {
    submit(client, &wire::Deploy { model: load(COMPOSE_FILE), ..wire::Deploy::default() })
        .await
        .unwrap()
}

#[tokio::test]
async fn the_client_deploys_a_compose_file_to_the_node() {
    let directory = tempfile::tempdir().unwrap();
    let daemon = Arc::new(Mutex::new(Daemon::new()));
    let client = serve_api(Arc::clone(&daemon), directory.path());
    let file = directory.path().join("compose.yaml");
    std::fs::write(&file, COMPOSE_FILE).unwrap();
    let options = ProjectOptions { files: vec![file.display().to_string()], ..<_>::default() };
    let project = Project::load(&options, &[], BTreeMap::new()).unwrap();

    let request = wire::Deploy { model: project.model, dry_run: true, ..<_>::default() };
    let plan: wire::Plan = client.post(&Route::new(&["deployments"]), &request).await.unwrap();
    assert_eq!(plan.services[0].action, wire::PlannedAction::Create);
    let deployed = submit(&client, &wire::Deploy { dry_run: false, ..request }).await.unwrap();
    assert_eq!(deployed.version, 1);

    let containers: Vec<wire::Container> = client.get(&Route::new(&["containers"])).await.unwrap();
    let containers =
        Vec::from_iter(containers.iter().map(|it| (it.name.as_str(), it.state.as_str())));
    assert_eq!(containers, [("shop-web-1", "running")]);
    let daemon = daemon.lock().unwrap();
    assert_eq!(daemon.replica.deployments().iter().count(), 1);
    assert_eq!(daemon.replica.version_vector(), daemon.node.state().version_vector());
}

#[tokio::test]
async fn a_container_that_another_tool_has_stopped_is_not_restarted() {
    let directory = tempfile::tempdir().unwrap();
    let daemon = Arc::new(Mutex::new(Daemon::new()));
    deploy(&serve_api(Arc::clone(&daemon), directory.path())).await;
    let mut daemon = daemon.lock().unwrap();
    let finished_at = WallTime(daemon.time_ms);
    let state = RuntimeState::Exited { code: 143, oom_killed: false, finished_at };
    let stopped = ObservedContainer { state, ..daemon.containers[0].clone() };
    let id = stopped.container;

    daemon.node.note_runtime_request(id, RuntimeRequest::Stop(finished_at));
    daemon.handle(Event::ContainerObserved(id, observation(stopped)));

    let record = daemon.node.state().container(id).unwrap();
    assert_eq!((record.state, record.was_stopped_outside()), (ContainerState::Stopped, true));
    assert_eq!(daemon.containers.len(), 1);
}

#[tokio::test]
async fn the_rules_of_a_record_hold_through_the_api() {
    let directory = tempfile::tempdir().unwrap();
    let client = serve_api(Arc::new(Mutex::new(Daemon::new())), directory.path());
    let silences = Route::new(&["silences"]);
    let silence =
        wire::CreateSilence { subject: "*".into(), ttl_ms: 60_000, comment: String::new() };
    let _: wire::Silence = client.post(&silences, &silence).await.unwrap();
    assert_eq!(client.get::<Vec<wire::Silence>>(&silences).await.unwrap().len(), 1);

    let error = client.delete::<serde_json::Value>(&Route::new(&["console"])).await.unwrap_err();
    assert!(error.to_string().contains("the console is not published"), "{error}");
}

#[test]
fn a_programs_own_rules_decide_about_its_record() {
    let request = RecordRequest {
        check: |_, change, _| Err(Refusal::Conflict(format!("not {:?}", change.key()))),
        ..RecordRequest::console(None)
    };
    assert_eq!(request.change, Change::Console(None));
    let answer = Daemon::new().request(Request::Record(Box::new(request)));
    assert_eq!(answer, Err(Refusal::Conflict("not Console".to_owned())));
}

#[test]
fn a_spec_names_its_engine_networks() {
    let model = load(
        "name: shop\nnetworks: {lan: {external: true}}\nservices:\n  web:\n    image: nginx\n    networks: [default, lan]\n    \
         x-fizz: {engine_networks: [lan]}\n",
    );
    let decoded =
        compose::decode::project(&compose::json::to_tree(&model), &mut <_>::default()).unwrap();
    for project in [&decoded, &ParsedCompose::parse(&model).unwrap().project] {
        let web = project.services.values().next().unwrap();
        assert_eq!(Vec::from_iter(web.container.engine_network_keys()), ["lan"]);
    }
}

#[test]
fn an_engine_network_is_one_of_a_nodes_devices() {
    let advertised = "device/fizz.internal/network=lan";
    assert_eq!(
        LocalResource::parse(advertised),
        LocalResource::Device("fizz.internal/network=lan")
    );
    let found = NodeDevices::from_resources(&[advertised.to_owned()].into());
    assert!(found.has_engine_network("lan"));
    assert_eq!(found.devices, [Device::of_engine_network("lan")]);
}

#[test]
fn flags_override_the_configuration_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "node: {name: a}\nnetwork: {port: 9000}\n").unwrap();
    let words = ["daemon", "--config", file.path().to_str().unwrap(), "--node-name", "b"];
    let matches = DaemonArgs::augment_args(Command::new("daemon")).get_matches_from(words);

    let config = Config::load(&DaemonArgs::from_arg_matches(&matches).unwrap()).unwrap();

    assert_eq!((config.node.name.as_str(), config.network.port), ("b", 9000));
}
