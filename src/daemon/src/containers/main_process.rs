//! The main process of a running container, through which the kernel shows the container's counters and its network.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use fizz_model::RuntimeId;
use fizz_network::Namespace;
use serde_json::Value;

/// The main process of one run of a container.
#[derive(Clone, Debug)]
pub(crate) struct MainProcess {
    pub(crate) pid: u32,
    container: RuntimeId,
}

impl MainProcess {
    /// The process in the runtime's description of a container, if it runs.
    pub(crate) fn of(container: &RuntimeId, description: &Value) -> Option<Self> {
        // The first is the format of Docker and Podman, the second that of containerd.
        let paths = ["/State/Pid", "/task/pid"];
        let pid = paths.iter().find_map(|path| description.pointer(path)?.as_u64())?;
        let pid = u32::try_from(pid).ok().filter(|pid| *pid != 0)?;
        Some(Self { pid, container: container.clone() })
    }

    /// The inode of its network namespace, unless that is the machine's.
    pub(crate) fn network_inode(&self) -> Option<u64> {
        let inode =
            |process: &str| Some(fs::metadata(format!("/proc/{process}/ns/net")).ok()?.ino());
        inode(&self.pid.to_string()).filter(|own| inode("self") != Some(*own))
    }

    /// Opens its network namespace. Fails if that is the machine's, or if the process has ended.
    pub(crate) fn network(&self) -> io::Result<Namespace> {
        let pid = self.pid;
        let namespace = Namespace::open(Path::new(&format!("/proc/{pid}/ns/net")));
        // Checked after opening, as the id may belong to another process by now.
        let is_in_container =
            fs::read_to_string(format!("/proc/{pid}/cgroup"))?.contains(&*self.container.0);
        if !is_in_container || self.network_inode().is_none() {
            return Err(io::Error::other("the container has no network of its own"));
        }
        namespace.map_err(io::Error::other)
    }
}
