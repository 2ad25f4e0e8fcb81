//! Converts the mounts of a container into the format of the OCI runtime specification.

use std::path::Path;

use fizz_model::spec::{BindMount, ContainerSpec, Mount, NamespaceMode, Propagation};
use serde_json::{Value, json};

use super::super::errors::unsupported;
use crate::{RuntimeError, modes};

/// The default size of `/dev/shm` in bytes, as in Docker.
const DEFAULT_SHM_BYTES: u64 = 64 << 20;

/// The default options of a tmpfs, as in Docker, each with the option that disables it.
const TMPFS_OPTIONS: [(&str, &str); 3] = [("noexec", "exec"), ("nosuid", "suid"), ("nodev", "dev")];

/// The mounts that every container has.
pub(in super::super) fn default_mounts(spec: &ContainerSpec) -> Vec<Value> {
    let security = &spec.security;
    let access = if security.privileged { "rw" } else { "ro" };
    let mut mounts = vec![
        mount("proc", "proc", "/proc", &["nosuid", "noexec", "nodev"]),
        mount("tmpfs", "tmpfs", "/dev", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
        mount(
            "devpts",
            "devpts",
            "/dev/pts",
            &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
        ),
        mount("sysfs", "sysfs", "/sys", &["nosuid", "noexec", "nodev", access]),
        mount("cgroup", "cgroup", "/sys/fs/cgroup", &["nosuid", "noexec", "nodev", access]),
    ];
    if security.ipc == Some(NamespaceMode::Host) {
        // A node may not have message queues.
        for path in ["/dev/shm", "/dev/mqueue"].into_iter().filter(|p| Path::new(p).exists()) {
            mounts.push(mount("bind", path, path, &["rbind", "nosuid", "noexec", "nodev"]));
        }
    } else {
        let size = format!("size={}", spec.resources.shm_bytes.unwrap_or(DEFAULT_SHM_BYTES));
        let options = ["nosuid", "noexec", "nodev", "mode=1777", &size];
        mounts.push(mount("tmpfs", "shm", "/dev/shm", &options));
        mounts.push(mount("mqueue", "mqueue", "/dev/mqueue", &["nosuid", "noexec", "nodev"]));
    }
    mounts
}

/// Replaces the container's own shared memory by that at a path of the node, which several containers use.
pub(in super::super) fn use_shared_memory(mounts: &mut [Value], path: &Path) {
    for entry in mounts.iter_mut().filter(|entry| entry["destination"] == "/dev/shm") {
        let options = ["rbind", "nosuid", "noexec", "nodev"];
        *entry = mount("bind", &path.display().to_string(), "/dev/shm", &options);
    }
}

/// A mount in the format of the specification.
pub(in super::super) fn mount(kind: &str, source: &str, target: &str, options: &[&str]) -> Value {
    json!({ "type": kind, "source": source, "destination": target, "options": options })
}

/// A mount of a tmpfs, with the default options.
pub(in super::super) fn tmpfs(target: &str, options: &str) -> Value {
    let mut all_options: Vec<&str> =
        options.split(',').filter(|option| !option.is_empty()).collect();
    for (default, opposite) in TMPFS_OPTIONS {
        if !all_options.contains(&opposite) && !all_options.contains(&default) {
            all_options.push(default);
        }
    }
    mount("tmpfs", "tmpfs", target, &all_options)
}

/// A mount of a path of the node, which is created if the spec allows that.
pub(in super::super) fn bind_mount(spec: &Mount, bind: &BindMount) -> Result<Value, RuntimeError> {
    let failed = |why: String| RuntimeError::Failed {
        operation: format!("mount {} at {}", bind.source, spec.target),
        why,
    };
    if !bind.source.starts_with('/') {
        return Err(failed("a host path must begin with `/`".to_owned()));
    }
    if !Path::new(&bind.source).exists() {
        if !bind.create_host_path {
            return Err(failed(format!(
                "{} does not exist; create it on this node, or set `create_host_path: true`",
                bind.source
            )));
        }
        modes::create_directory(Path::new(&bind.source))
            .map_err(|error| failed(error.to_string()))?;
    }
    if bind.selinux.is_some() && Path::new("/sys/fs/selinux/enforce").exists() {
        return Err(unsupported(
            format!("SELinux relabelling, which the mount at {} requires", spec.target),
            "label the path with chcon(1) and remove the option",
        ));
    }
    let (kind, read_only) = match bind.recursive.as_deref() {
        None | Some("enabled" | "writable") => ("rbind", "ro"),
        Some("readonly") => ("rbind", "rro"),
        Some("disabled") => ("bind", "ro"),
        Some(other) => {
            return Err(RuntimeError::Unsupported(format!(
                "`recursive: {other}` of the mount at {} is not one of `enabled`, `disabled`, `writable`, `readonly`",
                spec.target
            )));
        }
    };
    let access = if spec.read_only { read_only } else { "rw" };
    let options = [kind, access, propagation(bind.propagation)];
    Ok(mount("bind", &bind.source, &spec.target, &options))
}

fn propagation(propagation: Option<Propagation>) -> &'static str {
    match propagation {
        Some(Propagation::Private) => "private",
        None | Some(Propagation::RPrivate) => "rprivate",
        Some(Propagation::Shared) => "shared",
        Some(Propagation::RShared) => "rshared",
        Some(Propagation::Slave) => "slave",
        Some(Propagation::RSlave) => "rslave",
    }
}

/// Sorts mounts so that each one comes after those at its parent directories. Of two mounts at the same path, only the
/// later one is kept.
pub(in super::super) fn sort_mounts(mounts: Vec<Value>) -> Vec<Value> {
    let mut sorted: Vec<Value> = Vec::new();
    for mount in mounts {
        sorted.retain(|value| path_components(value) != path_components(&mount));
        sorted.push(mount);
    }
    // The sort is stable, so the kernel's own file systems stay first among paths of the same length.
    sorted.sort_by_key(|value| path_components(value).len());
    sorted
}

/// The components of the path at which a mount appears in the container.
fn path_components(value: &Value) -> Vec<String> {
    let text = value["destination"].as_str().unwrap_or_default();
    text.split('/').filter(|component| !component.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_are_sorted_by_depth_and_later_ones_replace_earlier_ones() {
        let mount_at = |kind: &str, target: &str| mount(kind, "x", target, &[]);
        let sorted =
            sort_mounts(vec![mount_at("a", "/x/y"), mount_at("b", "/x"), mount_at("c", "/x/y/")]);
        let kinds: Vec<_> = sorted.iter().map(|value| value["type"].as_str().unwrap()).collect();
        assert_eq!(kinds, ["b", "c"]);
    }

    #[test]
    fn a_tmpfs_has_default_options() {
        let options = tmpfs("/x", "size=1m,exec")["options"].clone();
        assert_eq!(options, json!(["size=1m", "exec", "nosuid", "nodev"]));
    }
}
