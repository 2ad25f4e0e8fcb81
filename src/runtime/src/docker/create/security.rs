//! Converts capabilities, privileges and namespaces into the format of the engine.

use bollard::models::{HostConfig, HostConfigCgroupnsModeEnum, HostConfigIsolationEnum};
use fizz_model::{ServiceName, spec::NamespaceMode};

use super::super::flavour::Flavour;
use crate::{CreateContainer, RuntimeError, RuntimeId};

pub(super) async fn set(
    host: &mut HostConfig,
    flavour: Flavour,
    request: &CreateContainer,
) -> Result<(), RuntimeError> {
    let security = &request.spec.security;
    host.privileged = Some(security.privileged);
    host.readonly_rootfs = Some(security.read_only);
    host.cap_add = super::non_empty_list(&security.cap_add);
    host.cap_drop = super::non_empty_list(&security.cap_drop);
    host.ipc_mode = namespace(request, security.ipc.as_ref())?;
    host.pid_mode = namespace(request, security.pid.as_ref())?;
    host.uts_mode = security.uts_host.then(|| "host".to_owned());
    host.cgroup_parent.clone_from(&security.cgroup_parent);
    host.sysctls = super::non_empty_map(security.sysctls.clone());
    host.cgroupns_mode = match security.cgroup.as_deref() {
        None => None,
        Some("host") => Some(HostConfigCgroupnsModeEnum::HOST),
        Some("private") => Some(HostConfigCgroupnsModeEnum::PRIVATE),
        Some(other) => return Err(unknown_value("cgroup", other, "`host` or `private`")),
    };
    // The engine accepts any text here, and ignores all but this one.
    host.userns_mode = match security.userns.as_deref() {
        None | Some("") => None,
        Some("host") => Some("host".to_owned()),
        Some(other) => return Err(unknown_value("userns_mode", other, "`host`")),
    };
    host.isolation = match security.isolation.as_deref() {
        None | Some("default") => None,
        Some("process") => Some(HostConfigIsolationEnum::PROCESS),
        Some("hyperv") => Some(HostConfigIsolationEnum::HYPERV),
        Some(other) => return Err(unknown_value("isolation", other, "`default` on Linux")),
    };
    options(host, flavour, &security.options).await
}

fn unknown_value(key: &str, value: &str, valid: &str) -> RuntimeError {
    RuntimeError::Unsupported(format!("Docker does not support `{key}: {value}`; use {valid}"))
}

fn namespace(
    request: &CreateContainer,
    mode: Option<&NamespaceMode>,
) -> Result<Option<String>, RuntimeError> {
    Ok(match mode {
        None => None,
        Some(NamespaceMode::Host) => Some("host".to_owned()),
        Some(NamespaceMode::Service(service)) => {
            Some(format!("container:{}", service_container(request, service)?))
        }
        Some(NamespaceMode::Container(name)) => Some(format!("container:{name}")),
        Some(NamespaceMode::Other(mode)) => Some(mode.clone()),
    })
}

/// The container that `service:NAME` refers to.
pub(super) fn service_container<'a>(
    request: &'a CreateContainer,
    service: &ServiceName,
) -> Result<&'a RuntimeId, RuntimeError> {
    request.service_containers.get(service).ok_or_else(|| RuntimeError::NotFound {
        kind: "container of service",
        name: service.to_string(),
    })
}

/// Converts `security_opt`. The engine expects the content of a seccomp profile instead of its path. It has no option
/// for `systempaths=unconfined`; empty lists of masked and read-only paths have the same effect.
async fn options(
    host: &mut HostConfig,
    flavour: Flavour,
    options: &[String],
) -> Result<(), RuntimeError> {
    let mut converted = Vec::new();
    for option in options {
        let (name, value) = option.split_once(['=', ':']).unwrap_or((option, ""));
        match (name, value) {
            ("systempaths", "unconfined") => {
                host.masked_paths = Some(Vec::new());
                host.readonly_paths = Some(Vec::new());
                match flavour {
                    Flavour::Docker => {}
                    // Podman ignores the lists.
                    Flavour::Podman => converted.push("unmask=ALL".to_owned()),
                }
            }
            ("seccomp", path) if !matches!(path, "unconfined" | "builtin") => {
                let profile = seccomp_profile(path).await?;
                converted.push(match flavour {
                    Flavour::Docker => format!("seccomp={profile}"),
                    Flavour::Podman if path.starts_with('{') => {
                        return Err(RuntimeError::Unsupported(
                            "Podman accepts `security_opt: seccomp` only as a file path; save the profile to a file on \
                             the node"
                                .to_owned(),
                        ));
                    }
                    // Podman reads the file itself. It is validated here before.
                    Flavour::Podman => format!("seccomp={path}"),
                });
            }
            ("no-new-privileges", "") => converted.push(option.clone()),
            _ => converted.push(format!("{name}={value}")),
        }
    }
    host.security_opt = Some(converted);
    Ok(())
}

async fn seccomp_profile(path: &str) -> Result<String, RuntimeError> {
    let failed = |why: String| RuntimeError::Failed {
        operation: format!("read seccomp profile {path}"),
        why: format!("{why}; specify a JSON file on this node, or `unconfined`"),
    };
    let text = if path.starts_with('{') {
        path.to_owned()
    } else {
        tokio::fs::read_to_string(path).await.map_err(|error| failed(error.to_string()))?
    };
    let profile: serde_json::Value =
        serde_json::from_str(&text).map_err(|error| failed(error.to_string()))?;
    Ok(profile.to_string())
}
