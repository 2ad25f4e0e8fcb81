//! The containers of a lab's nodes as their container engines list them.

use std::{
    fs::File,
    io::Write,
    process::{Command, Stdio},
    sync::{
        OnceLock,
        atomic::{AtomicU32, Ordering},
    },
};

use super::nodes::Nodes;
use crate::harness::{EngineKind, busybox_archive, busybox_tar};

impl Nodes {
    /// Loads the busybox image on these nodes, with the same id on all.
    pub(crate) fn load_busybox(&self, names: &[String]) {
        match self.engine {
            EngineKind::Docker => {
                // It is imported only once, as each import would create another id. Node a always gets it.
                static ARCHIVE: OnceLock<Vec<u8>> = OnceLock::new();
                let archive = ARCHIVE.get_or_init(|| {
                    let import = ["import", "-c", r#"CMD ["sh"]"#, "-", "busybox:latest"];
                    run_with_input(self.docker("a", &import), &busybox_tar());
                    self.docker("a", &["save", "busybox:latest"]).output().unwrap().stdout
                });
                let others = names.iter().map(String::as_str).filter(|name| *name != "a");
                for name in others.chain(["a"]) {
                    run_with_input(self.docker(name, &["load"]), archive);
                }
            }
            EngineKind::Podman => {
                let archive = busybox_archive();
                names
                    .iter()
                    .for_each(|name| run_with_input(self.docker(name, &["load"]), &archive));
            }
            EngineKind::Containerd => {
                let archive = busybox_archive();
                let import = ["images", "import", "-"];
                names.iter().for_each(|name| run_with_input(self.ctr(name, &import), &archive));
            }
        }
    }

    /// Ids of a service's running containers on a node, in its container engine.
    pub(crate) fn running_containers(&self, node: &str, service: &str) -> Vec<String> {
        let (label, filter);
        let mut list = match self.engine {
            EngineKind::Docker | EngineKind::Podman => {
                label = format!("label=fizz.service={service}");
                self.docker(node, &["ps", "-q", "--no-trunc", "--filter", &label])
            }
            EngineKind::Containerd => {
                filter = format!("labels.\"fizz.service\"=={service}");
                self.ctr(node, &["containers", "ls", "-q", &filter])
            }
        };
        let ids = output_lines(&mut list);
        if self.engine != EngineKind::Containerd {
            return ids;
        }
        let tasks = output_lines(&mut self.ctr(node, &["tasks", "ls"]));
        let is_running =
            |id: &String| tasks.iter().any(|task| task.contains(id) && task.contains("RUNNING"));
        ids.into_iter().filter(is_running).collect()
    }

    /// Runs a shell command in a service's only container on a node. Returns its output, or `None` if it fails.
    pub(crate) fn exec_in_service(
        &self,
        node: &str,
        service: &str,
        script: &str,
    ) -> Option<String> {
        self.exec_in_container(node, &self.running_containers(node, service).pop()?, script)
    }

    /// Like [`Self::exec_in_service`], repeated until it succeeds: a busy engine refuses some commands.
    pub(crate) fn retry_exec_in_service(&self, node: &str, service: &str, script: &str) -> String {
        let output = std::cell::OnceCell::new();
        self.wait_until(&format!("{service} on {node} runs `{script}`"), || {
            self.exec_in_service(node, service, script)
                .is_some_and(|new_output| output.set(new_output).is_ok())
        });
        output.into_inner().unwrap()
    }

    /// Runs a shell command in a container. Returns its output, or `None` if it fails.
    pub(crate) fn exec_in_container(&self, node: &str, id: &str, script: &str) -> Option<String> {
        let output = self.exec_command(node, id, script).output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout).trim().to_owned();
        output.status.success().then_some(stdout)
    }

    /// A shell command in a container, not yet started.
    pub(crate) fn exec_command(&self, node: &str, id: &str, script: &str) -> Command {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = format!("e2e-{}", COUNT.fetch_add(1, Ordering::Relaxed));
        let mut exec = match self.engine {
            EngineKind::Docker | EngineKind::Podman => {
                self.docker(node, &["exec", id, "sh", "-c", script])
            }
            EngineKind::Containerd => {
                self.ctr(node, &["tasks", "exec", "--exec-id", &number, id, "sh", "-c", script])
            }
        };
        exec.stdin(Stdio::null());
        exec
    }

    /// The PID of a container's first process on its node, or `None` if the container does not exist. It changes when the
    /// container restarts.
    pub(crate) fn container_pid(&self, node: &str, id: &str) -> Option<String> {
        match self.engine {
            EngineKind::Docker | EngineKind::Podman => {
                let mut inspect = self.docker(node, &["inspect", "-f", "{{.State.Pid}}", id]);
                let output = inspect.output().unwrap();
                let pid = String::from_utf8(output.stdout).unwrap().trim().to_owned();
                output.status.success().then_some(pid)
            }
            EngineKind::Containerd => {
                let tasks = output_lines(&mut self.ctr(node, &["tasks", "ls"]));
                let task = tasks.iter().find(|task| task.starts_with(id));
                task?.split_whitespace().nth(1).map(str::to_owned)
            }
        }
    }

    /// The engine's description of a container.
    pub(crate) fn inspect_container(&self, node: &str, id: &str) -> String {
        let mut inspect = match self.engine {
            EngineKind::Docker | EngineKind::Podman => self.docker(node, &["inspect", id]),
            EngineKind::Containerd => self.ctr(node, &["containers", "info", id]),
        };
        output_lines(&mut inspect).join("\n")
    }

    /// The network namespace of a service's only container on a node.
    pub(crate) fn open_container_netns(&self, node: &str, service: &str) -> File {
        let id = self.running_containers(node, service).pop().unwrap();
        let pid = self.container_pid(node, &id).unwrap();
        let node_pid = self.lab_status(node)["pid"].to_string();
        File::open(format!("/proc/{node_pid}/root/proc/{pid}/ns/net")).unwrap()
    }

    /// `docker` for a node's Docker or Podman, not yet started.
    pub(crate) fn docker(&self, node: &str, args: &[&str]) -> Command {
        let mut docker = Command::new("docker");
        let socket = format!("unix:///run/fizz-lab/{}/{node}/runtime.sock", self.name);
        docker.args(["-H", &socket]).args(args);
        docker
    }

    /// `ctr` on a node, not yet started. It runs on the node, as it shares pipes with containerd.
    fn ctr(&self, node: &str, args: &[&str]) -> Command {
        let mut fizz = Command::new(env!("CARGO_BIN_EXE_fizz"));
        fizz.args(["lab", "exec", "--name", &self.name, node, "--", "ctr"]).args(args);
        fizz
    }
}

/// Runs a command with something on its standard input. Panics if it fails.
fn run_with_input(mut command: Command, input: &[u8]) {
    let mut command = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    command.stdin.take().unwrap().write_all(input).unwrap();
    assert!(command.wait().unwrap().success());
}

/// The lines of a command's output. Panics if it fails.
fn output_lines(command: &mut Command) -> Vec<String> {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}
