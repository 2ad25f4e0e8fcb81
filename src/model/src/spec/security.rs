//! Capabilities, privileges and namespaces of a container.

use std::collections::BTreeMap;

use crate::ServiceName;

/// The capabilities that Docker gives every container.
pub const DEFAULT_CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// The security settings of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// Whether it has all privileges.
    pub privileged: bool,
    /// Whether its root file system is read-only.
    pub read_only: bool,
    /// The added capabilities.
    pub cap_add: Vec<String>,
    /// The dropped capabilities.
    pub cap_drop: Vec<String>,
    /// `security_opt`.
    pub options: Vec<String>,
    /// The IPC namespace.
    pub ipc: Option<NamespaceMode>,
    /// The PID namespace.
    pub pid: Option<NamespaceMode>,
    /// `uts: host`: whether it uses the UTS namespace of the host.
    pub uts_host: bool,
    /// `userns_mode`.
    pub userns: Option<String>,
    /// `cgroup`: `host` or `private`.
    pub cgroup: Option<String>,
    /// `cgroup_parent`.
    pub cgroup_parent: Option<String>,
    /// The kernel parameters of its namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// `isolation`.
    pub isolation: Option<String>,
}

/// The namespace that a container uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamespaceMode {
    /// That of the host.
    Host,
    /// That of a container of another service.
    Service(ServiceName),
    /// That of a container, by its name or id.
    Container(String),
    /// A mode of the runtime: `private`, `shareable` or `none`.
    Other(String),
}
