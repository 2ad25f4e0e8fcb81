//! Compose files through the real command line, daemon and engine: containers match their file, and
//! failures are reported with their cause.

mod builds;
mod compose_keys;
mod compose_keys_limits;
mod compose_keys_network;
mod commands;
mod examples;
mod failures;
mod init;
mod jobs;
mod migrations;
mod network_attachment;
mod pins;
mod scripts;
mod secrets;
mod service_actions;
mod shared_network;
mod terminals;
mod waits;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{
        OnceLock,
        atomic::{AtomicU32, Ordering},
    },
};

use serde_json::Value;

use crate::{
    daemon::machine::Machine,
    harness::{Engine, EngineKind, stderr_text},
    wait::poll_until,
};

/// Seconds after which `timeout` ends a command.
const COMMAND_SECONDS_MAX: &str = "120";

/// The machine that the tests of this module share. Each test has its own project there.
fn machine() -> &'static Machine {
    static SHARED: OnceLock<Machine> = OnceLock::new();
    SHARED.get_or_init(Machine::start)
}

fn engine() -> &'static Engine {
    machine().engine()
}

/// Whether the engine is Podman, which lacks or reports differently some of Docker's settings.
fn is_podman() -> bool {
    EngineKind::from_env() == EngineKind::Podman
}

/// The file; on Podman without the lines that start with one of `unsupported`.
fn without_on_podman(file: &str, unsupported: &[&str]) -> String {
    let is_kept = |line: &&str| {
        !is_podman() || !unsupported.iter().any(|prefix| line.trim().starts_with(prefix))
    };
    file.lines().filter(is_kept).map(|line| format!("{line}\n")).collect()
}

/// Expected values that only Docker's `inspect` shows: none on Podman, where tests look inside the container.
fn unless_podman<'a>(values: &[(&'a str, Value)]) -> Vec<(&'a str, Value)> {
    if is_podman() { Vec::new() } else { values.to_vec() }
}

/// The exit code and the output of a command.
struct CommandOutput {
    code: i32,
    stdout: String,
    stderr: String,
}

impl CommandOutput {
    /// Asserts exit code 0.
    fn expect_success(self) -> Self {
        assert_eq!(self.code, 0, "{}{}", self.stdout, self.stderr);
        self
    }

    /// Asserts exit code 1, which Fizz uses for its own errors; other codes are those of containers.
    fn expect_failure(self) -> Self {
        assert_eq!(self.code, 1, "{}{}", self.stdout, self.stderr);
        self
    }

    /// Asserts that standard error contains each of `expected`.
    fn stderr_contains(self, expected: &[&str]) -> Self {
        for text in expected {
            assert!(
                self.stderr.contains(text),
                "`{text}` is not in: {}{}",
                self.stdout,
                self.stderr
            );
        }
        self
    }
}

/// A directory with a Compose file, and its project. Dropping it removes both.
struct Stack {
    folder: PathBuf,
    project: String,
    variables: BTreeMap<String, String>,
}

impl Stack {
    /// Writes `file` as `compose.yaml` into a new directory.
    fn new(project: &str, file: &str) -> Self {
        let folder = folder(project);
        fs::create_dir_all(&folder).unwrap();
        let stack = Self { folder, project: project.to_owned(), variables: BTreeMap::new() };
        stack.write("compose.yaml", file);
        stack
    }

    /// Copies an example, whose name becomes the project's.
    fn example(name: &str) -> Self {
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
        static IMAGES: OnceLock<()> = OnceLock::new();
        IMAGES.get_or_init(|| {
            let script = examples.join("images/build.sh");
            let output = engine().command("bash").arg(script).output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        });
        let folder = folder(name);
        let status =
            Command::new("cp").arg("-r").arg(examples.join(name)).arg(&folder).status().unwrap();
        assert!(status.success());
        Self { folder, project: name.to_owned(), variables: BTreeMap::new() }
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.folder.join(file), text).unwrap();
    }

    /// Replaces text that occurs exactly once in a file.
    fn edit(&self, file: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.folder.join(file)).unwrap();
        assert_eq!(text.matches(old).count(), 1, "{old} in {text}");
        self.write(file, &text.replace(old, new));
    }

    fn set(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    /// Runs `fizz` in the directory.
    fn fizz(&self, args: &[&str]) -> CommandOutput {
        self.fizz_with_socket(&machine().socket(), args)
    }

    fn fizz_with_socket(&self, socket: &Path, args: &[&str]) -> CommandOutput {
        self.fizz_with_input(Stdio::null(), socket, args)
    }

    fn fizz_with_input(&self, input: Stdio, socket: &Path, args: &[&str]) -> CommandOutput {
        let output = self.command(socket, args).stdin(input).output().unwrap();
        CommandOutput {
            code: output.status.code().unwrap(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: stderr_text(&output.stderr),
        }
    }

    /// `fizz` in the directory, which `timeout` ends with 124 if it takes too long.
    fn command(&self, socket: &Path, args: &[&str]) -> Command {
        let mut command = Command::new("timeout");
        command
            .args([COMMAND_SECONDS_MAX, env!("CARGO_BIN_EXE_fizz")])
            .args(args)
            .current_dir(&self.folder)
            .env("FIZZ_HOST", format!("unix://{}", socket.display()))
            .env("COMPOSE_PROJECT_NAME", &self.project)
            .envs(&self.variables);
        command
    }

    fn up(&self) -> CommandOutput {
        self.fizz(&["up", "--wait"]).expect_success()
    }

    /// `ps -o json`.
    fn ps(&self) -> Vec<Value> {
        let output = self.fizz(&["ps", "-a", "-o", "json"]).expect_success();
        serde_json::from_str(&output.stdout)
            .unwrap_or_else(|error| panic!("{error}: {}", output.stdout))
    }

    /// The engine's `inspect` output for a container of the project, such as `web-1`.
    fn inspect(&self, container: &str) -> Value {
        self.inspect_named(&format!("{}-{container}", self.project))
    }

    fn inspect_named(&self, name: &str) -> Value {
        let output = engine().docker(&["inspect", name]);
        let mut containers: Vec<Value> = serde_json::from_str(&output).unwrap();
        containers.remove(0)
    }

    /// Runs a shell script in a container of the project.
    fn exec(&self, container: &str, script: &str) -> String {
        let name = format!("{}-{container}", self.project);
        engine().docker(&["exec", &name, "sh", "-c", script])
    }

    /// The running containers: name to ID and start time.
    fn running(&self) -> BTreeMap<String, (String, String)> {
        let running = machine().running(&self.project).into_iter();
        running.map(|(name, id, started_at)| (name, (id, started_at))).collect()
    }

    /// The names of containers that were created or restarted after `before`.
    fn changed_since(&self, before: &BTreeMap<String, (String, String)>) -> Vec<String> {
        let running = self.running().into_iter();
        running
            .filter(|(name, container)| before.get(name) != Some(container))
            .map(|(name, _)| name)
            .collect()
    }

    /// Polls until `condition` holds, and fails after the usual timeout.
    fn wait_until(&self, description: &str, condition: impl Fn(&Self) -> bool) {
        let is_met = poll_until(|| condition(self));
        let containers = || self.fizz(&["ps", "-a"]).stdout;
        assert!(
            is_met,
            "{}: timed out waiting until {description}: {}",
            self.project,
            containers()
        );
    }

    /// Runs `down -v` for the whole project, and asserts that the engine has nothing left of the project.
    fn down(&self) {
        self.fizz(&["-p", &self.project, "down", "-v", "-t", "1"]).expect_success();
        assert_eq!(self.remaining_objects(), "");
    }

    /// The names of the project's containers, networks and volumes, found by label and by name.
    fn remaining_objects(&self) -> String {
        let label = format!("label=fizz.project={}", self.project);
        let label = label.as_str();
        let mut objects = String::new();
        for args in [
            ["ps", "-a", "--filter", label, "--format", "{{.Names}}"],
            ["network", "ls", "--filter", label, "--format", "{{.Name}}"],
            ["volume", "ls", "--filter", label, "--format", "{{.Name}}"],
        ] {
            objects.push_str(&engine().docker(&args));
        }
        for kind in ["network", "volume"] {
            let names = engine().docker(&[kind, "ls", "--format", "{{.Name}}"]);
            let prefix = format!("{}_", self.project);
            objects.extend(names.lines().filter(|name| name.starts_with(&prefix)));
        }
        objects
    }
}

impl Drop for Stack {
    fn drop(&mut self) {
        self.fizz(&["-p", &self.project, "down", "-v", "-t", "0"]);
        drop(fs::remove_dir_all(&self.folder));
    }
}

fn folder(project: &str) -> PathBuf {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let folder = engine().dir().join("stacks");
    fs::create_dir_all(&folder).unwrap();
    folder.join(format!("{}-{project}", COUNT.fetch_add(1, Ordering::Relaxed)))
}

/// Runs `wget` with these arguments in the machine's own network namespace.
fn http_get(args: &[&str]) -> String {
    let wget = ["run", "--rm", "--network", "host", "busybox", "wget", "-q", "-O-"];
    engine().docker(&[&wget, args].concat())
}

/// Asserts the value at each JSON pointer of an object that the engine reported.
fn assert_values(object: &Value, expected: &[(&str, Value)]) {
    let wrong: Vec<_> = expected
        .iter()
        .filter(|(pointer, value)| object.pointer(pointer).unwrap_or(&Value::Null) != value)
        .map(|(pointer, value)| {
            format!("{pointer}: expected {value}, is {:?}", object.pointer(pointer))
        })
        .collect();
    assert!(wrong.is_empty(), "{}:\n{}", object["Name"], wrong.join("\n"));
}
