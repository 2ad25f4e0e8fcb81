//! Converts a container's spec into the format of the OCI runtime specification (1.0.2).
//!
//! Every field of [`ContainerSpec`] is converted in this folder, or belongs to the layers above the runtime (stop
//! order, placement, health checks). Settings that containerd and runc do not support are refused by name.

mod cdi;
mod default_seccomp;
mod mounts;
mod process;
mod resources;
mod seccomp;
mod security;

use serde_json::{Value, json};

pub(super) use self::{
    cdi::apply_edits,
    mounts::{bind_mount, default_mounts, mount, sort_mounts, tmpfs, use_shared_memory},
    process::{INIT_TARGET, all_capabilities, command_line, init_program, process},
    security::namespaces,
};

use fizz_model::spec::{ContainerSpec, NetworkMode};

use super::errors::unsupported;
use crate::{CreateContainer, RuntimeError, is_installed};

/// The type URL of OCI specs in containerd.
pub(super) const TYPE_URL: &str = "types.containerd.io/opencontainers/runtime-spec/1/Spec";

/// The version of the runtime specification: the newest that runc in Debian 12 supports.
const VERSION: &str = "1.0.2";

/// The default parent of the containers' control groups.
const DEFAULT_CGROUP_PARENT: &str = "/fizz";

/// The fields of a spec that depend on more than the request.
pub(super) struct SpecFields {
    /// The container's id.
    pub(super) id: String,
    /// The field `process`.
    pub(super) process: Value,
    /// The field `mounts`.
    pub(super) mounts: Vec<Value>,
    /// The field `linux.namespaces`.
    pub(super) namespaces: Vec<Value>,
    /// The container's host name.
    pub(super) hostname: String,
}

/// Converts the request for a container into an OCI spec.
pub(super) fn spec(request: &CreateContainer, fields: SpecFields) -> Result<Value, RuntimeError> {
    let container = &request.spec;
    let parent = container.security.cgroup_parent.as_deref().unwrap_or(DEFAULT_CGROUP_PARENT);
    let mut linux = json!({
        "cgroupsPath": format!("/{}/{}", parent.trim_matches('/'), fields.id),
        "namespaces": fields.namespaces,
        "resources": resources::resources(&container.resources, container.security.privileged)?,
        "devices": resources::devices(&container.resources, container.security.privileged)?,
        "sysctl": security::sysctls(request),
        "rootfsPropagation": propagation(&fields.mounts),
    });
    security::mask_paths(&mut linux, container);
    let capabilities = fields.process["capabilities"]["bounding"].as_array().into_iter().flatten();
    let capabilities: Vec<&str> = capabilities.filter_map(Value::as_str).collect();
    if let Some(profile) = seccomp::profile(&container.security, &capabilities)? {
        linux["seccomp"] = profile;
    }
    let mut spec = json!({
        "ociVersion": VERSION,
        "process": fields.process,
        "root": { "path": "rootfs", "readonly": container.security.read_only },
        "mounts": fields.mounts,
        "linux": linux,
        "annotations": container.annotations,
    });
    // Only a container with a UTS namespace of its own can have its own host name.
    if !container.security.uts_host {
        spec["hostname"] = json!(fields.hostname);
        if let Some(domain) = &container.domain_name {
            spec["linux"]["sysctl"]["kernel.domainname"] = json!(domain);
        }
    }
    Ok(spec)
}

/// The propagation of the container's root mount. It must allow that of every other mount.
fn propagation(mounts: &[Value]) -> &'static str {
    let options = || mounts.iter().filter_map(|value| value["options"].as_array()).flatten();
    let has_any = |modes: [&str; 2]| {
        options().filter_map(Value::as_str).any(|option| modes.contains(&option))
    };
    if has_any(["shared", "rshared"]) {
        "shared"
    } else if has_any(["slave", "rslave"]) {
        "rslave"
    } else {
        "rprivate"
    }
}

/// Refuses settings that containerd does not support.
pub(super) fn check(request: &CreateContainer) -> Result<(), RuntimeError> {
    let spec = &request.spec;
    let instead = "remove it, or run this on a node with Docker";
    let refuse = |feature: &str| Err(unsupported(feature, instead));
    if !spec.storage_options.is_empty() {
        return refuse("`storage_opt`");
    }
    if !spec.links.is_empty() || !spec.external_links.is_empty() {
        return refuse("`links` and `external_links`");
    }
    if spec.init == Some(true) && process::init_program().is_none() {
        return Err(unsupported(
            "init process on this node",
            "install `catatonit` or `tini`, or remove `init`",
        ));
    }
    if let Some(program) = spec.oci_runtime.as_deref().filter(|text| !is_runtime(text)) {
        return Err(unsupported(
            format!("OCI runtime `{program}` on this node"),
            "install it, or change or remove `runtime`",
        ));
    }
    match spec.security.userns.as_deref() {
        None | Some("" | "host") => {}
        Some(other) => {
            return refuse(&format!("`userns_mode: {other}`"));
        }
    }
    match spec.security.isolation.as_deref() {
        None | Some("" | "default") => {}
        Some(other) => return refuse(&format!("`isolation: {other}`")),
    }
    if request.network_namespace.is_none() {
        return check_network(spec);
    }
    if spec.extra_hosts.iter().any(|(_, address)| address == "host-gateway") {
        return refuse("`host-gateway` in an externally created network namespace");
    }
    Ok(())
}

/// Whether a name is one of containerd's shims, or a program that can replace runc.
fn is_runtime(name: &str) -> bool {
    name.is_empty() || name.starts_with("io.containerd.") || is_installed(name)
}

/// Refuses settings that need a network. Fizz does not create networks for containerd yet.
fn check_network(spec: &ContainerSpec) -> Result<(), RuntimeError> {
    let network = match &spec.network {
        NetworkMode::None
        | NetworkMode::Host
        | NetworkMode::Service(_)
        | NetworkMode::Container(_) => None,
        NetworkMode::Networks(_) => Some("project networks".to_owned()),
        NetworkMode::Bridge => Some("`network_mode: bridge`".to_owned()),
        NetworkMode::Named(name) => Some(format!("`network_mode: {name}`")),
    };
    if let Some(network) = network {
        return Err(no_networks(network));
    }
    let published = !spec.ports.is_empty();
    if published && spec.network == NetworkMode::None {
        return Err(no_networks("published ports"));
    }
    if spec.mac_address.is_some() {
        return Err(no_networks("`mac_address`"));
    }
    Ok(())
}

/// The error for settings that need a network.
pub(super) fn no_networks(feature: impl std::fmt::Display) -> RuntimeError {
    unsupported(
        format!("{feature}: it does not manage networks, and Fizz does not create them for it yet"),
        "use `network_mode: host`, `none` or `service:NAME`, or run this on a node with Docker or Podman",
    )
}
