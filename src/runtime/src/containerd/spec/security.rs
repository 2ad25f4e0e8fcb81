//! Converts namespaces and sysctls into the format of the OCI runtime specification, and restricts access to kernel
//! files.

use std::{collections::BTreeMap, path::Path};

use fizz_model::spec::{ContainerSpec, NamespaceMode, NetworkMode};
use serde_json::{Value, json};

use super::super::{errors::unsupported, metadata::JoinedNamespaces};
use crate::{CreateContainer, RuntimeError};

/// Paths that are hidden from containers (Docker's list).
const MASKED_PATHS: [&str; 10] = [
    "/proc/asound",
    "/proc/acpi",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
];

/// Paths that containers can only read.
const READ_ONLY_PATHS: [&str; 5] =
    ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// The field `linux.namespaces`. `pids` has the process ids of the containers whose namespaces are joined.
pub(in super::super) fn namespaces(
    request: &CreateContainer,
    joined: &JoinedNamespaces,
    pids: &BTreeMap<String, u32>,
) -> Result<Vec<Value>, RuntimeError> {
    let spec = &request.spec;
    let mut namespaces = vec![json!({ "type": "mount" })];
    let joined_namespace = |kind: &str, file: &str, id: &str| {
        let pid = pids.get(id).copied().unwrap_or_default();
        json!({ "type": kind, "path": format!("/proc/{pid}/ns/{file}") })
    };
    match (&request.network_namespace, &joined.network) {
        (Some(path), _) => namespaces.push(json!({ "type": "network", "path": path })),
        (None, Some(id)) => namespaces.push(joined_namespace("network", "net", id)),
        (None, None) if spec.network == NetworkMode::Host => {}
        (None, None) => namespaces.push(json!({ "type": "network" })),
    }
    for (kind, mode, owner) in
        [("ipc", &spec.security.ipc, &joined.ipc), ("pid", &spec.security.pid, &joined.pid)]
    {
        match (owner, mode) {
            (Some(id), _) => namespaces.push(joined_namespace(kind, kind, id)),
            (None, Some(NamespaceMode::Host)) => {}
            (None, Some(NamespaceMode::Other(mode_name)))
                if !matches!(
                    (kind, mode_name.as_str()),
                    ("ipc", "private" | "shareable") | ("pid", "private") | (_, "")
                ) =>
            {
                return Err(unsupported(
                    format!("`{kind}: {mode_name}`"),
                    "use `host` or `service:NAME`",
                ));
            }
            (None, _) => namespaces.push(json!({ "type": kind })),
        }
    }
    if !spec.security.uts_host {
        namespaces.push(json!({ "type": "uts" }));
    }
    match spec.security.cgroup.as_deref() {
        None if !has_only_cgroup_v2() => {}
        Some("host") => {}
        None | Some("private") => namespaces.push(json!({ "type": "cgroup" })),
        Some(other) => {
            return Err(unsupported(format!("`cgroup: {other}`"), "use `host` or `private`"));
        }
    }
    Ok(namespaces)
}

/// Whether the node has only control groups of version 2. Then containers have their own cgroup namespaces by default,
/// as in Docker.
pub(in super::super) fn has_only_cgroup_v2() -> bool {
    Path::new("/sys/fs/cgroup/cgroup.controllers").exists()
}

/// The field `linux.sysctl`. In a container with its own network namespace, all users can bind low ports, as in Docker.
pub(super) fn sysctls(request: &CreateContainer) -> BTreeMap<String, String> {
    let spec = &request.spec;
    let mut sysctls = BTreeMap::new();
    if request.network_namespace.is_some() || spec.network == NetworkMode::None {
        sysctls.insert("net.ipv4.ip_unprivileged_port_start".to_owned(), "0".to_owned());
    }
    sysctls.extend(spec.security.sysctls.clone());
    sysctls
}

/// The fields `linux.maskedPaths` and `linux.readonlyPaths`.
pub(super) fn mask_paths(linux: &mut Value, spec: &ContainerSpec) {
    let is_unconfined = spec.security.options.iter().any(|text| {
        text.split_once(['=', ':']).is_some_and(|option| option == ("systempaths", "unconfined"))
    });
    if spec.security.privileged || is_unconfined {
        return;
    }
    linux["maskedPaths"] = json!(MASKED_PATHS);
    linux["readonlyPaths"] = json!(READ_ONLY_PATHS);
}
