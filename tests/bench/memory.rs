//! The memory of a daemon that knows many containers.
//!
//! `cargo bench --bench memory` does not need root. For each size, the bench fills a data directory with the crate's
//! own types (a `Node` handles the deployments, and the `Store` writes its updates). Then a real daemon starts on the
//! directory, and the kernel reports the daemon's memory. A service has ten replicas, a project has ten services, and
//! the containers run on 100 nodes. The daemon has no container runtime and no contact to these nodes, so it is idle.
#![allow(clippy::print_stdout, reason = "a bench prints its figures")]
#![allow(clippy::unwrap_used, reason = "a bench may panic")]
#![allow(clippy::disallowed_methods, reason = "a bench reads the clock")]
#![allow(clippy::cast_precision_loss, reason = "figures for people")]

use std::{
    fs,
    io::{Read, Write},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use fizz_cluster::state::{
    AdvertisedRuntime, Change, ClusterState, ContainerRecord, NodeRecord, StateUpdate,
};
use fizz_daemon::store::Store;
use fizz_model::{
    ContainerId, ContainerState, ImageId, MonotonicTime, NodeId, NodeState, ProjectName, RuntimeId,
    ServiceKey, Slot, WallTime, mix,
};
use fizz_node::{DeployRequest, Effect, Event, Node, Now, Request, RequestId};
use serde_json::json;

#[path = "binary.rs"]
mod binary;
#[path = "goals.rs"]
#[allow(dead_code, reason = "shared with benches that have tables")]
mod goals;

const NODES: u64 = 100;
const SERVICES_A_PROJECT: u32 = 10;
const REPLICAS: u32 = 10;
const WALL: WallTime = WallTime(1_790_000_000_000);

/// The maximal memory of an idle daemon, in MB.
const RSS_MAX: f64 = 40.0;

/// The time in which the daemon must respond, and the idle time before its memory is measured.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const IDLE_PERIOD: Duration = Duration::from_secs(5);

fn main() {
    println!("memory of a daemon, MB, {REPLICAS} replicas a service, on {NODES} nodes");
    println!(
        "  containers  services   on disk   starts s     RSS    anonymous   bytes a container   RSS after a list of all"
    );
    let mut empty_anonymous = None;
    for containers in [0, 1_000, 10_000] {
        let daemon_dir = DaemonDir::with_services(containers / REPLICAS);
        let start = Instant::now();
        let daemon = Daemon::start(&daemon_dir);
        let start_seconds = start.elapsed().as_secs_f64();
        sleep(IDLE_PERIOD);
        let [rss, anonymous] = daemon.memory();
        let baseline = *empty_anonymous.get_or_insert(anonymous);
        let container_bytes = (anonymous - baseline) * 1e6 / f64::from(containers.max(1));
        let listed_containers =
            daemon.get("/v1/containers").matches(r#""state":"healthy""#).count();
        assert_eq!(listed_containers, containers as usize, "all containers are kept");
        sleep(IDLE_PERIOD);
        println!(
            "  {containers:>10} {:>9} {:>9.1} {start_seconds:>10.2} {rss:>7.1} {anonymous:>12.1} {container_bytes:>19.0} {:>12.1}   goal {RSS_MAX} MB: {}",
            containers / REPLICAS,
            daemon_dir.disk_megabytes(),
            daemon.memory()[0],
            goals::verdict(rss, RSS_MAX)
        );
    }
}

/// A temporary directory with the data, the socket and the log of a daemon.
struct DaemonDir(PathBuf);

impl DaemonDir {
    /// Writes a state with this number of services, all replicas of which run.
    fn with_services(services: u32) -> Self {
        let dir = std::env::temp_dir().join(format!("fizz-memory-{}", std::process::id()));
        let daemon_dir = Self(dir);
        fs::create_dir_all(daemon_dir.0.join("data")).unwrap();
        let (store, state) = Store::open(&daemon_dir.0.join("data"), None).unwrap();
        let mut writer = StateWriter::new(store, state);
        for number in 0..services / SERVICES_A_PROJECT {
            writer.deploy(number);
        }
        writer.start_containers();
        daemon_dir
    }

    fn socket(&self) -> PathBuf {
        self.0.join("fizz.sock")
    }

    fn disk_megabytes(&self) -> f64 {
        to_megabytes(fs::metadata(self.0.join("data/state.redb")).unwrap().len())
    }
}

impl Drop for DaemonDir {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0));
    }
}

/// Writes a state like a member without a container runtime.
struct StateWriter {
    store: Store,
    node: Node,
    request_count: u64,
}

impl StateWriter {
    fn new(store: Store, state: ClusterState) -> Self {
        Self { store, node: Node::new(node_id(0), node_record(0), state, 1), request_count: 0 }
    }

    /// Deploys a project of typical services, with an image, an environment, a health check and limits.
    fn deploy(&mut self, number: u32) {
        let service = |service_number: u32| {
            let service = json!({
                "image": format!("registry.example.com/team-{number}/service-{service_number}:1.2.{service_number}"),
                "command": null,
                "entrypoint": null,
                "environment": {"DATABASE_URL": "postgres://db.internal:5432/app", "LOG_LEVEL": "info", "WORKERS": "4"},
                "healthcheck": {"test": ["CMD", "wget", "-q", "-O", "-", "http://127.0.0.1:8080/health"], "interval": "10s"},
                "networks": {"default": null},
                "deploy": {"replicas": REPLICAS, "resources": {"limits": {"memory": "536870912"}}},
            });
            (format!("service-{service_number}"), service)
        };
        let services: serde_json::Map<_, _> = (0..SERVICES_A_PROJECT).map(service).collect();
        let model = json!({
            "name": project_name(number).as_str(),
            "services": services,
            "networks": {"default": {"name": format!("{}_default", project_name(number))}},
        });
        self.request_count += 1;
        let request = DeployRequest { model, ..DeployRequest::default() };
        let request = Request::Deploy(Box::new(request));
        let now = Now {
            monotonic: MonotonicTime(self.request_count),
            wall: WallTime(WALL.0 + self.request_count),
        };
        let mut all_updates: Vec<StateUpdate> = Vec::new();
        for effect in
            self.node.handle(Event::Requested(RequestId(self.request_count), request), now)
        {
            if let Effect::Persist(updates) = effect {
                all_updates.extend(updates);
            } else if let Effect::Reply(_, response) = effect {
                response.unwrap();
            }
        }
        self.store.commit(&all_updates).unwrap();
    }

    /// Writes the containers of all services, spread over the nodes.
    fn start_containers(self) {
        let mut state = ClusterState::clone(&self.node.view().state);
        let services: Vec<_> = state
            .services()
            .iter()
            .map(|(key, service)| (key.clone(), service.template.hash))
            .collect();
        let mut changes: Vec<Change> = Vec::new();
        if !services.is_empty() {
            let nodes = (1..=NODES)
                .map(|number| Change::Node(node_id(number), Some(Arc::new(node_record(number)))));
            changes.extend(nodes);
        }
        for (key, template_hash) in services {
            for slot in 1..=REPLICAS {
                let record =
                    running_container(&key, Slot(slot), template_hash, changes.len() as u64);
                changes.push(Change::Container(record.id, Some(Arc::new(record))));
            }
        }
        let updates: Vec<StateUpdate> =
            changes.into_iter().map(|change| state.write_change(change, WALL)).collect();
        self.store.commit(&updates).unwrap();
    }
}

fn project_name(number: u32) -> ProjectName {
    format!("project-{number}").parse().unwrap()
}

fn id(number: u64) -> u128 {
    u128::from(mix(number)) << 64 | u128::from(mix(number + (1 << 32)))
}

fn node_id(number: u64) -> NodeId {
    NodeId(id(number))
}

fn node_record(number: u64) -> NodeRecord {
    let name = format!("node-{number}").parse().unwrap();
    NodeRecord {
        address: Some(format!("10.0.0.{number}:7780").parse().unwrap()),
        age_recipient: "age1".to_owned() + &"q".repeat(58),
        version: "0.1.0".to_owned(),
        cpus: 16,
        memory_bytes: 64 << 30,
        architecture: "x86_64".to_owned(),
        kernel: "6.1.0-28-amd64".to_owned(),
        runtime: Some(AdvertisedRuntime::Disabled.text().to_owned()),
        ..NodeRecord::without_machine_facts(name, NodeState::Alive, WALL)
    }
}

/// A healthy container, with all fields of its record.
fn running_container(
    key: &ServiceKey,
    slot: Slot,
    template_hash: fizz_model::TemplateHash,
    number: u64,
) -> ContainerRecord {
    let network = format!("{}_default", key.project);
    let (id, node) = (ContainerId(id(number + (1 << 33))), node_id(number % NODES + 1));
    ContainerRecord {
        slot,
        name: format!("{}-{}-{}", key.project, key.service, slot.0).parse().unwrap(),
        image: Some(ImageId(format!("sha256:{:064x}", template_hash.0).into())),
        command: "/usr/local/bin/server --listen 0.0.0.0:8080".to_owned(),
        runtime_id: Some(RuntimeId(format!("{:064x}", self::id(number)).into())),
        state: ContainerState::Healthy,
        has_health_check: true,
        addresses: [(network, format!("172.18.{}.{}", number >> 8 & 255, number & 255))].into(),
        ..ContainerRecord::pending(id, node, key.clone(), template_hash, WALL)
    }
}

/// A daemon on a data directory.
struct Daemon {
    process: Child,
    socket: PathBuf,
}

impl Daemon {
    /// Starts a daemon, and waits until it responds.
    fn start(daemon_dir: &DaemonDir) -> Self {
        let log = fs::File::create(daemon_dir.0.join("fizz.log")).unwrap();
        let process = Command::new(binary::path())
            .args(["daemon", "--config", "/dev/null", "--node-name", "bench"])
            .args(["--runtime", "none", "--api-socket"])
            .arg(daemon_dir.socket())
            .arg("--data-dir")
            .arg(daemon_dir.0.join("data"))
            .arg("--run-dir")
            .arg(daemon_dir.0.join("run"))
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut daemon = Self { process, socket: daemon_dir.socket() };
        let start = Instant::now();
        while !is_ready(&daemon.socket) {
            let exit_status = daemon.process.try_wait().unwrap();
            let log = || fs::read_to_string(daemon_dir.0.join("fizz.log")).unwrap();
            assert!(
                exit_status.is_none() && start.elapsed() < START_TIMEOUT,
                "no response: {}",
                log()
            );
            sleep(Duration::from_millis(10));
        }
        daemon
    }

    fn get(&self, path: &str) -> String {
        get(&self.socket, path).unwrap()
    }

    /// The resident memory, and the anonymous part of it, which excludes the program file.
    fn memory(&self) -> [f64; 2] {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let kib = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.trim().strip_suffix(" kB").unwrap().parse::<u64>().unwrap()
        };
        ["VmRSS:", "RssAnon:"].map(|name| to_megabytes(kib(name) * 1024))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

fn is_ready(socket: &Path) -> bool {
    get(socket, "/healthz").is_ok_and(|text| text.starts_with("HTTP/1.1 200"))
}

/// Returns the whole HTTP response.
fn get(socket: &Path, path: &str) -> std::io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    write!(stream, "GET {path} HTTP/1.1\r\nhost: fizz\r\nconnection: close\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

fn to_megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}
