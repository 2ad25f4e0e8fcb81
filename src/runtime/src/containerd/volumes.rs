//! Volumes. containerd has none, so they are directories that Fizz manages.
//!
//! The directory of a volume has a subdirectory with its data, and a file with its metadata. If a volume has options,
//! the file system that they describe is mounted at the data directory by mount(8), when a container that uses the
//! volume is created or started. It stays mounted until the volume is removed.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write},
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    process::Stdio,
};

use fizz_io::atomic_file;
use fizz_model::{WallTime, spec::VolumeSpec};
use nix::{
    fcntl::OFlag,
    mount::{MntFlags, MsFlags, mount as mount_at, umount2},
};
use serde::{Deserialize, Serialize};

use super::{
    cifs::Credentials,
    connect::Connection,
    errors::{error_context, unsupported},
    metadata, mounts,
    rootfs::{self, Rootfs},
};
use crate::{
    RuntimeError, VolumeInfo, modes,
    mount_point::is_mount_point,
    options::{differing_options, mount_options},
};

/// The metadata of a volume, in `volume.json` next to `_data`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct VolumeMetadata {
    labels: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
    created_ms: u64,
}

/// The directory of a volume's data.
pub(super) fn data_directory(connection: &Connection, name: &str) -> PathBuf {
    connection.volumes_directory().join(name).join("_data")
}

fn metadata_path(connection: &Connection, name: &str) -> PathBuf {
    connection.volumes_directory().join(name).join("volume.json")
}

fn is_valid_name(name: &str) -> bool {
    let letter = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    name.chars().all(letter) && name.starts_with(|c: char| c.is_ascii_alphanumeric())
}

fn read_metadata(connection: &Connection, name: &str) -> Option<VolumeMetadata> {
    if !is_valid_name(name) {
        return None;
    }
    serde_json::from_slice(&fs::read(metadata_path(connection, name)).ok()?).ok()
}

pub(super) fn ensure(
    connection: &Connection,
    spec: &VolumeSpec,
    labels: &BTreeMap<String, String>,
) -> Result<(), RuntimeError> {
    let name = &spec.name;
    let existing = read_metadata(connection, name);
    if spec.external {
        return existing
            .map(drop)
            .ok_or_else(|| RuntimeError::NotFound { kind: "external volume", name: name.clone() });
    }
    if let Some(driver) = spec.driver.as_deref().filter(|text| *text != "local") {
        let instead = "use `local`, or run this on a node with Docker";
        return Err(unsupported(format!("volume driver `{driver}`"), instead));
    }
    let supported = ["type", "o", "device"];
    if let Some(unsupported_option) =
        spec.driver_options.keys().find(|option| !supported.contains(&option.as_str()))
    {
        let instead = "use `type`, `o` and `device`";
        return Err(unsupported(format!("volume option `{unsupported_option}`"), instead));
    }
    if let Some(existing) = existing {
        if existing.options == spec.driver_options {
            return Ok(());
        }
        let differing = differing_options(&existing.options, &spec.driver_options);
        return Err(RuntimeError::Conflict(format!(
            "volume {name} already exists with different `driver_opts` ({differing}) and contains data; remove it or \
             rename the new volume"
        )));
    }
    let all_labels = spec.labels.clone().into_iter().chain(labels.clone()).collect();
    create(connection, name, all_labels, spec.driver_options.clone())
}

/// Creates a volume.
pub(super) fn create(
    connection: &Connection,
    name: &str,
    labels: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
) -> Result<(), RuntimeError> {
    let context = error_context("make", "volume", name);
    if !is_valid_name(name) {
        return Err(context.failed("a volume name may contain only letters, digits and `_.-`"));
    }
    let metadata = VolumeMetadata { labels, options, created_ms: metadata::current_time().0 };
    write_volume(connection, name, &metadata).map_err(|error| context.failed(error))
}

/// Creates the directories and the metadata file of a volume.
fn write_volume(connection: &Connection, name: &str, metadata: &VolumeMetadata) -> io::Result<()> {
    fs::create_dir_all(connection.volumes_directory().join(name))?;
    modes::create_directory(&data_directory(connection, name))?;
    // The file is renamed into place, so that it is never incomplete. A volume exists once it has this file.
    let path = metadata_path(connection, name);
    atomic_file::replace(&path, 0o666, |file| file.write_all(&serde_json::to_vec(metadata)?))
}

pub(super) async fn remove(connection: &Connection, name: &str) -> Result<(), RuntimeError> {
    let context = error_context("remove", "volume", name);
    if read_metadata(connection, name).is_none() {
        return Ok(());
    }
    for (container, metadata) in metadata::list_all(connection).await? {
        if metadata.mounts.iter().any(|mount| mount.volume.as_deref() == Some(name)) {
            let user = metadata::name(&container);
            return Err(context.conflict(format!("in use by container {user}; remove it first")));
        }
    }
    let _lock = connection.lock_volume(name).await;
    let removed = mounts::remove(&connection.volumes_directory().join(name)).await;
    removed.map_err(|error| context.failed(error))
}

pub(super) fn list(
    connection: &Connection,
    label: Option<(String, String)>,
) -> Result<Vec<VolumeInfo>, RuntimeError> {
    let entries = match fs::read_dir(connection.volumes_directory()) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error_context("list", "volumes of", "this node").failed(error)),
    };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let volumes = names.filter_map(|name| {
        let VolumeMetadata { labels, options, created_ms } = read_metadata(connection, &name)?;
        let mountpoint = data_directory(connection, &name).display().to_string();
        let created = Some(WallTime(created_ms));
        let driver = "local".to_owned();
        Some(VolumeInfo { name, driver, is_global: false, mountpoint, labels, options, created })
    });
    let mut volumes: Vec<_> = volumes
        .filter(|volume| {
            label.as_ref().is_none_or(|(name, value)| volume.labels.get(name) == Some(value))
        })
        .collect();
    volumes.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(volumes)
}

/// Mounts the file system of a volume, if it has options and is not mounted yet.
pub(super) async fn mount(connection: &Connection, name: &str) -> Result<(), RuntimeError> {
    let context = error_context("mount", "volume", name);
    let metadata = read_metadata(connection, name).ok_or_else(|| context.missing())?;
    let data = data_directory(connection, name);
    if metadata.options.is_empty() {
        return Ok(());
    }
    // If two containers start at the same time, only one of them mounts the volume.
    let _lock = connection.lock_volume(name).await;
    if is_mount_point(&data).map_err(|error| context.failed(error))? {
        return Ok(());
    }
    let options = mount_options(&metadata.options);
    let option = |name: &str| options.get(name).map(String::as_str).filter(|text| !text.is_empty());
    let mut mount = tokio::process::Command::new("mount");
    if let Some(kind) = option("type") {
        mount.args(["-t", kind]);
    }
    let mut mount_flags = option("o").unwrap_or_default().to_owned();
    let credentials = match option("type") {
        Some("cifs" | "smb3") => {
            Credentials::move_to_file(&mut mount_flags, &connection.temporary_directory())
        }
        Some(_) | None => Ok(None),
    };
    let credentials = credentials.map_err(|error| context.failed(error))?;
    if !mount_flags.is_empty() {
        mount.args(["-o", &mount_flags]);
    }
    mount.arg("--").arg(option("device").unwrap_or("none")).arg(&data);
    let mounted = run(mount).await;
    drop(credentials);
    mounted.map_err(|error| context.failed(error))
}

/// Mounts a path of a volume at `target`, for a container that starts. The path is opened only once, so that no
/// container that writes to the volume can replace it meanwhile.
pub(super) fn mount_subpath(
    connection: &Connection,
    name: &str,
    subpath: &str,
    target: &Path,
) -> Result<(), RuntimeError> {
    let context = error_context("find", "path", format!("{subpath} of volume {name}"));
    let found = rootfs::open(&data_directory(connection, name), subpath, OFlag::O_PATH);
    let found = found.map_err(|error| {
        if error.kind() == io::ErrorKind::NotFound {
            return context.failed("it does not exist; create it in the volume first");
        }
        context.failed(error)
    })?;
    let found = PathBuf::from(format!("/proc/self/fd/{}", found.as_raw_fd()));
    bind(&found, target).map_err(|error| context.failed(error))
}

/// Mounts a file or directory at `target`, in place of an earlier mount.
fn bind(found: &Path, target: &Path) -> io::Result<()> {
    let _ = umount2(target, MntFlags::MNT_DETACH);
    if found.is_dir() {
        fs::create_dir_all(target)?;
    } else {
        fs::write(target, "")?;
    }
    let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
    mount_at(Some(found), target, None::<&str>, flags, None::<&str>)?;
    Ok(())
}

/// Copies the image's files at `target` into an empty volume, with their owners, modes and links.
pub(super) async fn populate(
    connection: &Connection,
    name: &str,
    rootfs: &Rootfs,
    target: &str,
) -> Result<(), RuntimeError> {
    let context = error_context("fill", "volume", name);
    // Other containers with this volume start only after the copy is complete.
    let _lock = connection.lock_volume(name).await;
    let data = data_directory(connection, name);
    let is_empty = fs::read_dir(&data).is_ok_and(|mut entries| entries.next().is_none());
    let Ok(source) = rootfs.directory(target) else { return Ok(()) };
    if !is_empty {
        return Ok(());
    }
    // `cp` reads the open directory through /proc, so that no symbolic link can replace it.
    let source = format!("/proc/{}/fd/{}/.", std::process::id(), source.as_raw_fd());
    let mut copy = tokio::process::Command::new("cp");
    copy.args(["-a", "--", &source]).arg(&data);
    run(copy).await.map_err(|error| context.failed(error))
}

async fn run(mut command: tokio::process::Command) -> Result<(), String> {
    let command = command.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(super::connect::CHANGE_TIMEOUT, command).await;
    let output = output.map_err(|_| "it timed out".to_owned())?;
    let output = output.map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("{}: {}", output.status, stderr.trim()))
}
