//! A test's share of a container engine: its own node id, project and containers.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use fizz_model::{
    ContainerId, NodeId, Slot, TemplateHash,
    spec::{CommandLine, ContainerSpec, NetworkAttachment, NetworkMode, NetworkSpec},
};
use fizz_runtime::{
    Containerd, CreateContainer, Docker, ExecRequest, LogsRequest, ResolvedNetwork, Runtime,
    RuntimeError, RuntimeEvent, RuntimeEventKind, RuntimeId, RuntimeState, labels,
};
use futures_util::{StreamExt, stream::BoxStream};

use super::{Engine, EngineKind, Options};
use crate::wait::{poll_until_async, shell_poll_until};

/// Registry with a login, on the engine's loopback. User and password are both `plain`.
pub(crate) const REGISTRY: &str = "127.0.0.1:5000";

/// Registry without a login.
pub(crate) const REGISTRY_OPEN: &str = "127.0.0.1:5001";

/// A test's share of an engine. Tests run in parallel on one engine, so each has its own node id and project.
pub(crate) struct Fixture {
    pub(crate) engine: &'static Engine,
    pub(crate) runtime: Box<dyn Runtime>,
    pub(crate) node: NodeId,
    pub(crate) project: String,
    containers: AtomicU32,
}

impl Fixture {
    /// Uses the engine that all tests share.
    pub(crate) fn new() -> Self {
        Self::on_engine(Engine::shared())
    }

    /// Uses an engine of its own, which the test may kill. Containers keep running then.
    pub(crate) fn with_live_restore() -> Self {
        let engine = Engine::start(Options { live_restore: true, ..Options::default() });
        super::image::load_busybox(&engine);
        // Leaked, as it lives as long as the process. The cleanup process removes it.
        Self::on_engine(Box::leak(Box::new(engine)))
    }

    fn on_engine(engine: &'static Engine) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(1);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        Self {
            engine,
            runtime: runtime(engine),
            node: NodeId(u128::from(number) << 64),
            project: format!("p{number}"),
            containers: AtomicU32::new(1),
        }
    }

    /// A request for a container of a service that sleeps for an hour and has no network.
    pub(crate) fn request(&self, service: &str) -> CreateContainer {
        let number = self.containers.fetch_add(1, Ordering::Relaxed);
        CreateContainer {
            node: self.node,
            container: ContainerId(self.node.0 + u128::from(number)),
            name: format!("{}-{service}-{number}", self.project).parse().unwrap(),
            project: self.project.parse().unwrap(),
            service: service.parse().unwrap(),
            slot: Slot(1),
            template_hash: TemplateHash(7),
            one_off: false,
            spec: ContainerSpec {
                image: "busybox".to_owned(),
                command: command_line(&["sleep", "3600"]),
                network: NetworkMode::None,
                ..ContainerSpec::default()
            },
            networks: Vec::new(),
            network_namespace: None,
            volumes: BTreeMap::new(),
            files: Vec::new(),
            service_containers: BTreeMap::new(),
            links: BTreeMap::new(),
        }
    }

    /// Whether the engine is Podman, which lacks some of Docker's features or has them in another form.
    pub(crate) fn is_podman(&self) -> bool {
        self.engine.kind() == EngineKind::Podman
    }

    pub(crate) async fn major_version(&self) -> u32 {
        let version = self.runtime.info().await.unwrap().version;
        version.split('.').next().unwrap().parse().unwrap()
    }

    pub(crate) fn is_containerd(&self) -> bool {
        self.engine.kind() == EngineKind::Containerd
    }

    /// A value of Podman's own API for a container, which has fields that its Docker-compatible API lacks.
    pub(crate) fn inspect_libpod(&self, id: &RuntimeId, pointer: &str) -> serde_json::Value {
        let response = self.engine.shell(&format!(
            "curl -sf --unix-socket {} http://engine/v4.0.0/libpod/containers/{id}/json",
            self.engine.socket().display()
        ));
        let container: serde_json::Value = serde_json::from_str(&response).unwrap();
        container.pointer(pointer).unwrap_or_else(|| panic!("{pointer} in {container:#}")).clone()
    }

    /// A request for a container of the service `web`, changed by `change`.
    pub(crate) fn request_with(
        &self,
        change: impl FnOnce(&mut CreateContainer),
    ) -> CreateContainer {
        let mut request = self.request("web");
        change(&mut request);
        request
    }

    /// Creates and starts a container.
    pub(crate) async fn run(&self, request: &CreateContainer) -> RuntimeId {
        let id = self.runtime.create(request).await.unwrap();
        self.runtime.start(&id).await.unwrap();
        id
    }

    /// Creates and starts a container of the service `web`, whose request `change` has changed.
    pub(crate) async fn run_with(&self, change: impl FnOnce(&mut CreateContainer)) -> RuntimeId {
        self.run(&self.request_with(change)).await
    }

    /// Runs a shell command in a container, and returns its output and its exit code.
    pub(crate) async fn try_sh(&self, id: &RuntimeId, line: &str) -> (String, i64) {
        let command = ["sh", "-c", line].map(str::to_owned).to_vec();
        let request = ExecRequest { command, ..ExecRequest::default() };
        let mut exec = self.runtime.exec(id, request).await.unwrap();
        let mut output = Vec::new();
        while let Some(chunk) = exec.session.output.next().await {
            output.extend(chunk.unwrap().bytes);
        }
        (text(&output), exec.exit_code.await.unwrap().unwrap())
    }

    /// Runs a shell command in a container, and returns its output. Panics if it fails.
    pub(crate) async fn sh(&self, id: &RuntimeId, line: &str) -> String {
        let (output, status) = self.try_sh(id, line).await;
        assert_eq!(status, 0, "{line}: {output}");
        output
    }

    /// Waits until a container has exited, and returns its exit code.
    pub(crate) async fn wait_for_exit(&self, id: &RuntimeId) -> i64 {
        let mut exit_code = None;
        let has_exited = poll_until_async(async || {
            if let RuntimeState::Exited { code, .. } = self.state(id).await {
                exit_code = Some(code);
            }
            exit_code.is_some()
        });
        assert!(has_exited.await, "{id} did not exit");
        exit_code.unwrap()
    }

    /// Waits until a container's first process runs this program. The runtime's own init process may be there before.
    pub(crate) async fn wait_for_process(&self, id: &RuntimeId, program: &str) {
        self.sh(id, &shell_poll_until(&format!("grep -q {program} /proc/1/comm"))).await;
    }

    /// Waits until a container's state meets a condition.
    pub(crate) async fn wait_for_state(
        &self,
        id: &RuntimeId,
        description: &str,
        condition: impl Fn(&RuntimeState) -> bool,
    ) {
        let is_met = poll_until_async(async || condition(&self.state(id).await)).await;
        assert!(is_met, "{id}: timed out waiting until {description}: {:?}", self.state(id).await);
    }

    /// Subscribes to the events of the node's containers. Returns once the engine has reported the removal of a container
    /// that was created and removed for this purpose, so no later event is missed.
    pub(crate) async fn subscribe(&self) -> BoxStream<'static, Result<RuntimeEvent, RuntimeError>> {
        let mut events = self.runtime.events(self.node);
        // The time limit includes the creation and the removal, so it grows for a slow engine.
        for attempt in 1..=12 {
            let probe = self.request("probe");
            let create_and_remove = async {
                let id = self.runtime.create(&probe).await.unwrap();
                self.runtime.remove(&id, true).await.unwrap();
            };
            let removal = async {
                loop {
                    let event = events.next().await.unwrap().unwrap();
                    if (event.container, event.kind) == (probe.container, RuntimeEventKind::Removed)
                    {
                        return;
                    }
                }
            };
            let removal = tokio::time::timeout(Duration::from_secs(3 * attempt), removal);
            if tokio::join!(removal, create_and_remove).0.is_ok() {
                return events;
            }
        }
        panic!("the engine reports no events");
    }

    pub(crate) async fn state(&self, id: &RuntimeId) -> RuntimeState {
        self.runtime.observe(id).await.unwrap().unwrap().state
    }

    /// Everything that a container has written to its output.
    pub(crate) async fn logs(&self, id: &RuntimeId) -> String {
        let lines = self.runtime.logs(id, LogsRequest::default());
        let lines: Vec<_> = lines.map(|line| text(&line.unwrap().line)).collect().await;
        lines.join("\n")
    }

    /// A value that the engine has for a container, by its place in Docker's API: `/HostConfig/Memory`.
    pub(crate) async fn inspect_value(&self, id: &RuntimeId, pointer: &str) -> serde_json::Value {
        let container = self.runtime.inspect(id).await.unwrap();
        let pointer = if self.is_containerd() { oci_pointer(pointer) } else { pointer };
        container.pointer(pointer).unwrap_or_else(|| panic!("{pointer} in {container:#}")).clone()
    }

    /// The label of the test's project.
    pub(crate) fn project_labels(&self) -> BTreeMap<String, String> {
        [(labels::PROJECT.to_owned(), self.project.clone())].into()
    }

    /// Creates a network of the project, and returns its name.
    pub(crate) async fn create_network(
        &self,
        key: &str,
        change: impl FnOnce(&mut NetworkSpec),
    ) -> String {
        let mut spec =
            NetworkSpec { name: format!("{}_{key}", self.project), ..NetworkSpec::default() };
        change(&mut spec);
        self.runtime.ensure_network(&spec, &self.project_labels()).await.unwrap();
        spec.name
    }
}

/// The place in containerd's answer (an OCI runtime specification) of a value of Docker's API.
fn oci_pointer(pointer: &str) -> &str {
    match pointer {
        "/HostConfig/MemoryReservation" => "/spec/linux/resources/memory/reservation",
        "/HostConfig/MemorySwap" => "/spec/linux/resources/memory/swap",
        "/HostConfig/MemorySwappiness" => "/spec/linux/resources/memory/swappiness",
        "/HostConfig/OomKillDisable" => "/spec/linux/resources/memory/disableOOMKiller",
        "/HostConfig/CpuShares" => "/spec/linux/resources/cpu/shares",
        "/HostConfig/CpuPeriod" => "/spec/linux/resources/cpu/period",
        "/HostConfig/CpuQuota" => "/spec/linux/resources/cpu/quota",
        "/HostConfig/CpuRealtimeRuntime" => "/spec/linux/resources/cpu/realtimeRuntime",
        "/Config/Labels" => "/fizz/labels",
        "/State/Pid" => "/task/pid",
        other => other,
    }
}

fn runtime(engine: &Engine) -> Box<dyn Runtime> {
    match engine.kind() {
        EngineKind::Docker | EngineKind::Podman => Box::new(Docker::new(engine.socket())),
        EngineKind::Containerd => {
            let (root, program) = (engine.dir().join("data"), env!("CARGO_BIN_EXE_fizz"));
            Box::new(Containerd::new(Some(engine.socket()), root, program.into()))
        }
    }
}

/// Has a container join networks, given by name and aliases.
pub(crate) fn join_networks(request: &mut CreateContainer, networks: &[(&str, &[&str])]) {
    request.spec.network = NetworkMode::default();
    request.networks = networks
        .iter()
        .map(|(name, aliases)| ResolvedNetwork {
            name: (*name).to_owned(),
            attachment: NetworkAttachment {
                aliases: aliases.iter().map(|alias| (*alias).to_owned()).collect(),
                ..NetworkAttachment::default()
            },
        })
        .collect();
}

/// A command with these arguments, as in a container's spec.
pub(crate) fn command_line(args: &[&str]) -> CommandLine {
    CommandLine::Words(args.iter().map(|arg| (*arg).to_owned()).collect())
}

/// Output of a command as text, without whitespace at its end.
pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim_end().to_owned()
}

/// Standard error of `fizz` as text, without the warning that the daemon is slow to answer: on a busy machine, any
/// command may print it.
pub(crate) fn stderr_text(bytes: &[u8]) -> String {
    let is_warning = |line: &str| line.contains(" is not responding; still waiting");
    let text = String::from_utf8_lossy(bytes);
    let mut lines = text.split_inclusive('\n').peekable();
    let mut filtered = String::new();
    while let Some(line) = lines.next() {
        if is_warning(line) {
            lines.next_if(|next| next.starts_with("  hint: "));
        } else {
            filtered.push_str(line);
        }
    }
    filtered
}

/// Adds the capability that `ping` needs, which Podman 4.4 and newer do not grant by default.
pub(crate) fn allow_ping(request: &mut CreateContainer) {
    request.spec.security.cap_add.push("NET_RAW".to_owned());
}
