//! The command line of the container runtime of a node in a lab. The runtime keeps all its data in the node's own
//! directories.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use fizz_client::Error;

use super::{
    model::{Engine, LabNode},
    record::LabPaths,
};

/// Directories of system programs. They are searched after `PATH`, which often lacks them.
const SBIN: [&str; 3] = ["/usr/local/sbin", "/usr/sbin", "/sbin"];

/// containerd's configuration. It disables the CRI plugin, which only Kubernetes
/// needs, and the `opt` plugin, whose directory all nodes would share.
const CONTAINERD_CONFIG: &str = r#"# Written by `fizz lab up`.
version = 2
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
"#;

impl Engine {
    /// The programs that the runtime needs, each with the package that contains it.
    pub fn required_programs(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Docker => &[
                ("dockerd", "docker.io (Debian, Ubuntu), moby-engine (Fedora) or docker (Arch)"),
                ("iptables", "iptables"),
            ],
            Self::Podman => &[("podman", "podman")],
            Self::Containerd => &[("containerd", "containerd"), ("runc", "runc")],
            Self::None => &[],
        }
    }

    /// The value of `runtime.kind` in the configuration of Fizz's daemon.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Podman => "podman",
            Self::Containerd => "containerd",
            Self::None => "none",
        }
    }

    /// The program of the runtime's daemon, if there is one.
    pub(crate) fn program(self) -> Option<&'static str> {
        match self {
            Self::Docker => Some("dockerd"),
            Self::Podman => Some("podman"),
            Self::Containerd => Some("containerd"),
            Self::None => None,
        }
    }

    /// Directories whose paths the runtime does not let us configure. Each node mounts its own there, which lasts until
    /// the node is powered off. They hold caches, locks, and address leases that would outlive their containers.
    pub(crate) fn private_dirs(self) -> &'static [&'static str] {
        match self {
            Self::Podman => &["/var/lib/cni", "/var/lib/containers", "/dev/shm"],
            Self::Docker | Self::Containerd | Self::None => &[],
        }
    }

    /// The content of the runtime's configuration file, which replaces the machine's own.
    pub(crate) fn config(self) -> Option<&'static str> {
        match self {
            Self::Containerd => Some(CONTAINERD_CONFIG),
            Self::Docker | Self::Podman | Self::None => None,
        }
    }

    /// The environment variables with which the runtime's own command line finds the runtime, for commands on the node.
    pub fn environment(self, paths: &LabPaths, node: LabNode) -> Vec<(&'static str, String)> {
        let socket = paths.runtime_socket(node).display().to_string();
        match self {
            Self::Docker | Self::Podman => vec![("DOCKER_HOST", format!("unix://{socket}"))],
            Self::Containerd => vec![
                ("CONTAINERD_ADDRESS", socket),
                // The containerd namespace of Fizz's containers and images.
                ("CONTAINERD_NAMESPACE", "fizz".to_owned()),
            ],
            Self::None => Vec::new(),
        }
    }

    /// The command that starts the runtime on the node.
    pub fn command(self, paths: &LabPaths, node: LabNode) -> Option<Command> {
        let socket = format!("unix://{}", paths.runtime_socket(node).display());
        let data = paths.node_data_dir(node).join(self.to_string());
        let mut command = Command::new(find_program(self.program()?)?);
        match self {
            Self::Docker => command
                .arg("--data-root")
                .arg(data)
                .args(["--exec-root", "/run/docker", "--pidfile", "/run/docker.pid"])
                .args(["--host", &socket, "--bip", &format!("172.30.{}.1/24", node.number())])
                .args(["--cgroup-parent", "/docker", "--log-level", "warn"]),
            Self::Podman => command
                .arg("--root")
                .arg(data)
                .args(["--runroot", "/run/podman", "--tmpdir", "/run/libpod"])
                .arg("--network-config-dir")
                .arg(paths.node_data_dir(node).join("networks"))
                .args(["--cgroup-manager", "cgroupfs", "--events-backend", "file"])
                .args(oci_runtime_args())
                .args(["system", "service", "--time", "0", &socket]),
            Self::Containerd => command
                .arg("--config")
                .arg(paths.runtime_config_file(node))
                .arg("--root")
                .arg(data)
                .args(["--state", "/run/containerd", "--log-level", "warn", "--address"])
                .arg(paths.runtime_socket(node)),
            Self::None => return None,
        };
        Some(command)
    }
}

/// Podman's options that select runc where cgroup version 2 is not the
/// only one: crun refuses machines that have both versions.
fn oci_runtime_args() -> Vec<PathBuf> {
    let has_version_1 = !Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    match find_program("runc") {
        Some(runc) if has_version_1 => vec!["--runtime".into(), runc],
        Some(_) | None => Vec::new(),
    }
}

/// The path of a program, searched for in `PATH` and [`SBIN`].
pub(crate) fn find_program(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain(SBIN.iter().map(PathBuf::from));
    let mut found = dirs.map(|dir| dir.join(program)).filter(|path| {
        fs::metadata(path)
            .is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
    });
    found.next()
}

/// Fails if one of the programs is not installed. `programs` has each with its package; `purpose` is what needs them.
pub fn require_programs(programs: &[(&str, &str)], purpose: &str) -> Result<(), Error> {
    let missing: Vec<String> = programs
        .iter()
        .filter(|(program, _)| find_program(program).is_none())
        .map(|(program, package)| format!("`{program}` is missing; install the package {package}"))
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(Error::Failed(format!("{purpose} needs more programs:\n  {}", missing.join("\n  "))))
}
