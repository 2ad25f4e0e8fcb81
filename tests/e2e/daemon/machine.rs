//! A machine with a container engine of its own and a daemon that tests can kill.

use std::{
    fs,
    io::{Read, Write},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    process::Command,
};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use serde_json::{Value, json};

use crate::{
    harness::{Engine, Fixture, REGISTRY_OPEN, text},
    wait::poll_until,
};

/// A running container: its name, its id, and the time of its start.
pub(crate) type RunningContainer = (String, String, String);

/// An engine with a daemon. The engine's containers keep running when the engine's daemon is killed.
pub(crate) struct Machine {
    fixture: Fixture,
    pid: u32,
}

impl Machine {
    pub(crate) fn start() -> Self {
        let mut machine = Self { fixture: Fixture::with_live_restore(), pid: 0 };
        machine.start_daemon();
        machine
    }

    /// A machine on which the daemon's data directory is a file system of 24 MB.
    pub(crate) fn with_small_disk() -> Self {
        let mut machine = Self { fixture: Fixture::with_live_restore(), pid: 0 };
        let data = machine.data_dir();
        let data = data.display();
        machine.engine().shell(&format!("mkdir {data} && mount -t tmpfs -o size=24m none {data}"));
        machine.start_daemon();
        machine
    }

    pub(crate) fn engine(&self) -> &'static Engine {
        self.fixture.engine
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.engine().dir().join("fizz.sock")
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.engine().dir().join("fizz")
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.engine().dir().join("fizz.log")
    }

    /// Starts the daemon and waits until it answers.
    pub(crate) fn start_daemon(&mut self) {
        self.start_daemon_with_runtime(&self.engine().socket());
    }

    /// The same, with another socket for the engine.
    pub(crate) fn start_daemon_with_runtime(&mut self, runtime_socket: &Path) {
        let pid = self.engine().shell(&format!(
            "{} daemon --config /dev/null --node-name here --runtime-socket {} --api-socket {} \
             --data-dir {} --log-level debug >>{} 2>&1 </dev/null & echo $!",
            env!("CARGO_BIN_EXE_fizz"),
            runtime_socket.display(),
            self.socket().display(),
            self.data_dir().display(),
            self.log().display(),
        ));
        self.pid = pid.parse().unwrap();
        self.wait_until("the daemon answers", |machine| {
            machine.request("GET", "/v1/nodes", None).is_ok()
        });
    }

    /// Kills the daemon with SIGKILL, and waits until it has ended.
    pub(crate) fn kill_daemon(&mut self) {
        self.signal("KILL");
    }

    /// Stops the daemon with SIGTERM, and waits until it has ended.
    pub(crate) fn stop_daemon(&mut self) {
        self.signal("TERM");
    }

    /// Sends a signal, and waits until all threads of the daemon have ended. Until then, it keeps files open. The init process
    /// of the namespaces reaps it later.
    fn signal(&self, signal: &str) {
        let pid = self.pid;
        self.engine().shell(&format!(
            "kill -{signal} {pid}; while grep -q '^State:.[^Z]' /proc/{pid}/task/*/status 2>/dev/null; \
             do sleep 0.01; done"
        ));
    }

    /// Deploys a Compose file. Panics if the daemon refuses it.
    pub(crate) fn deploy(&self, file: &str, secrets: &[(&str, &str)]) {
        self.try_deploy(file, secrets).unwrap();
    }

    /// Deploys a Compose file. Returns the error if the daemon refuses it.
    pub(crate) fn try_deploy(&self, file: &str, secrets: &[(&str, &str)]) -> Result<(), String> {
        let path = self.engine().dir().join("compose.yaml");
        fs::write(&path, file).unwrap();
        let config = Command::new(env!("CARGO_BIN_EXE_fizz"))
            .args(["-f", path.to_str().unwrap(), "config", "--format", "json"])
            .env("SHOP_PASSWORD", "unused here")
            .output()
            .unwrap();
        assert!(config.status.success(), "{}", String::from_utf8_lossy(&config.stderr));
        let model: Value = serde_json::from_slice(&config.stdout).unwrap();
        let secrets: serde_json::Map<_, _> = secrets
            .iter()
            .map(|(key, value)| ((*key).to_owned(), BASE64.encode(value).into()))
            .collect();
        let body = json!({ "model": model, "secrets": secrets });
        self.request("POST", "/v1/deployments", Some(&body)).map(drop)
    }

    /// Removes a project with its volumes.
    pub(crate) fn remove(&self, project: &str) {
        self.request(
            "DELETE",
            &format!("/v1/deployments/{project}?volumes=true&timeout_ms=500"),
            None,
        )
        .unwrap();
    }

    pub(crate) fn is_deployed(&self, project: &str) -> bool {
        self.request("GET", &format!("/v1/deployments/{project}"), None).is_ok()
    }

    /// Whether every service of a project is ready.
    pub(crate) fn is_ready(&self, project: &str) -> bool {
        let Ok(deployment) = self.request("GET", &format!("/v1/deployments/{project}"), None)
        else {
            return false;
        };
        deployment["services"].as_array().unwrap().iter().all(|service| service["ready"] == true)
    }

    pub(crate) fn wait_until_ready(&self, project: &str) {
        self.wait_until("the project is ready", |machine| machine.is_ready(project));
    }

    /// The daemon's reason for not reaching the container engine, if it does not.
    pub(crate) fn runtime_problem(&self) -> Option<String> {
        let nodes = self.request("GET", "/v1/nodes", None).unwrap();
        nodes[0]["runtime_problem"].as_str().map(str::to_owned)
    }

    /// The states of a project's containers, as the daemon reports them.
    pub(crate) fn states(&self, project: &str) -> Vec<String> {
        let containers =
            self.request("GET", &format!("/v1/containers?all=true&project={project}"), None);
        let state = |value: &Value| value["state"].as_str().unwrap().to_owned();
        containers.unwrap().as_array().unwrap().iter().map(state).collect()
    }

    /// What the daemon is doing with each of a project's containers.
    pub(crate) fn activities(&self, project: &str) -> Vec<String> {
        let containers =
            self.request("GET", &format!("/v1/containers?all=true&project={project}"), None);
        let activity = |value: &Value| value["doing"].as_str().unwrap_or_default().to_owned();
        containers.unwrap().as_array().unwrap().iter().map(activity).collect()
    }

    /// Pushes an image to the registry without a login that takes some time to pull, and returns its name.
    pub(crate) fn push_large_image(&self) -> String {
        let image = format!("{REGISTRY_OPEN}/large:1");
        let (docker, socket) = ("docker -H unix://", self.engine().socket());
        let docker = format!("{docker}{}", socket.display());
        self.engine().shell(&format!(
            "printf 'FROM busybox\\nRUN head -c 120000000 /dev/urandom > /large\\n' | {docker} build -q -t {image} - \
             && {docker} push -q {image} && {docker} rmi {image} && {docker} image prune -f"
        ));
        image
    }

    /// A project's running containers, as the engine lists them, sorted by name.
    pub(crate) fn running(&self, project: &str) -> Vec<RunningContainer> {
        let label = format!("label=fizz.project={project}");
        let ids = self.engine().docker(&["ps", "-q", "--no-trunc", "--filter", &label]);
        let inspect = |id: &str| -> Option<RunningContainer> {
            let args = ["inspect", "-f", "{{.Name}} {{.State.StartedAt}}", id];
            let output = self.engine().command("docker").args(args).output().unwrap();
            // A container may have been removed since it was listed.
            let output = output.status.success().then(|| text(&output.stdout))?;
            let (name, started_at) = output.split_once(' ').unwrap();
            Some((name.trim_start_matches('/').to_owned(), id.to_owned(), started_at.to_owned()))
        };
        let mut running: Vec<_> = ids.lines().filter_map(inspect).collect();
        running.sort();
        running
    }

    /// Waits until a condition is met. Panics with the containers and the last lines of the daemon's log if that takes too long.
    pub(crate) fn wait_until(&self, description: &str, condition: impl Fn(&Self) -> bool) {
        if poll_until(|| condition(self)) {
            return;
        }
        let log = fs::read_to_string(self.log()).unwrap_or_default();
        let last_lines: Vec<_> = log.lines().rev().take(60).collect();
        let containers = self.engine().docker(&["ps", "-a"]);
        panic!(
            "timed out waiting until {description}:\n{containers}\n{}",
            last_lines.into_iter().rev().collect::<Vec<_>>().join("\n")
        );
    }

    fn request(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value, String> {
        request(&self.socket(), method, path, body)
    }
}

/// Sends an HTTP request on a new connection. Returns the body as JSON, or the error.
pub(crate) fn request(
    socket: &Path,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, String> {
    let body = body.map(Value::to_string).unwrap_or_default();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: fizz\r\nConnection: close\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = UnixStream::connect(socket).map_err(|error| error.to_string())?;
    let mut response = String::new();
    let mut exchange = || {
        stream.write_all(head.as_bytes())?;
        stream.write_all(body.as_bytes())?;
        stream.read_to_string(&mut response)
    };
    exchange().map_err(|error| error.to_string())?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or("no response")?;
    let status = head.split(' ').nth(1).unwrap_or_default();
    if !status.starts_with('2') {
        return Err(format!("{method} {path}: {status} {body}"));
    }
    if body.is_empty() {
        Ok(Value::Null)
    } else {
        serde_json::from_str(body).map_err(|error| error.to_string())
    }
}
