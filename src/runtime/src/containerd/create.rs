//! Creates containers: their file systems, their files in `/etc`, their volumes and their specs.

use std::{collections::BTreeMap, fs::DirEntry, time::Duration};

use containerd_client::{
    services::v1::{
        Container, CreateContainerRequest,
        container::Runtime as OciRuntime,
        snapshots::{PrepareSnapshotRequest, RemoveSnapshotRequest},
    },
    types::Mount,
};
use fizz_model::spec::{MountKind, NamespaceMode, NetworkMode};
use prost::Message;
use prost_types::Any;
use serde_json::{Value, json};

use super::{
    apparmor,
    connect::{CHANGE_TIMEOUT, Connection, SNAPSHOTTER},
    errors::{CallError, ErrorContext, error_context, unsupported},
    hosts,
    ids::random_id,
    images::{self, ResolvedImage},
    log,
    metadata::{self, ContainerMetadata, ContainerMount, JoinedNamespaces},
    mounts,
    oci::ContainerDefaults,
    rootfs::Rootfs,
    spec::{self, SpecFields},
    unpack::{self, Lease},
    users::{self, User},
    volumes,
};
use crate::{CreateContainer, MountedFile, RuntimeError, RuntimeId, labels};

/// containerd's shim, the process that runs and supervises a container.
pub(super) const SHIM: &str = "io.containerd.runc.v2";

/// The default grace period for stopping a container, as in Docker.
const DEFAULT_STOP_GRACE_MS: u64 = 10_000;

/// The longest host name, in bytes.
const HOSTNAME_BYTES_MAX: usize = 63;

/// The age at which the files of an unfinished attempt are removed. No attempt takes this long.
const ATTEMPT_AGE_MAX: Duration = Duration::from_hours(1);

/// An attempt to create a container.
struct CreateAttempt<'a> {
    request: &'a CreateContainer,
    /// The container's id.
    id: String,
    /// The anonymous volumes that were created for it.
    volumes: Vec<String>,
}

pub(super) async fn create(
    connection: &Connection,
    request: &CreateContainer,
) -> Result<RuntimeId, RuntimeError> {
    let context = error_context("create", "container", request.name.as_str());
    connection.version().await?;
    if let Some(existing) = metadata::find_by_name(connection, request.name.as_str()).await? {
        return check_existing(&existing, request);
    }
    spec::check(request)?;
    remove_interrupted_attempts(connection).await;
    let platform = request.spec.platform.as_deref();
    let image = images::resolve(connection, &request.spec.image, platform).await?;
    let image = image.ok_or_else(|| RuntimeError::NotFound {
        kind: "image",
        name: request.spec.image.clone(),
    })?;
    let snapshot = unpack::unpack(connection, &image).await?;
    let attempt = CreateAttempt { request, id: random_id(), volumes: Vec::new() };
    // The lease protects the container's file system from containerd's garbage collection until the container refers to
    // it.
    let lease =
        Lease::acquire(connection).await.map_err(|error| connection.error(error, &context))?;
    let result = attempt.run(connection, &image, snapshot, &lease, &context).await;
    lease.release(connection).await;
    result
}

/// Removes the files of attempts whose daemon was killed. If that fails, the next call tries again.
async fn remove_interrupted_attempts(connection: &Connection) {
    let Ok(entries) = std::fs::read_dir(connection.container_directory("")) else { return };
    let mut directories: Vec<_> =
        entries.flatten().filter(is_old).map(|entry| entry.path()).collect();
    if directories.is_empty() {
        return;
    }
    let Ok(containers) = metadata::list_all(connection).await else { return };
    directories.retain(|directory| {
        !containers.iter().any(|(container, _)| directory.ends_with(&container.id))
    });
    for directory in directories {
        let id = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let snapshotter = SNAPSHOTTER.to_owned();
        let key = id;
        let _ = connection.call_with_long_timeout(RemoveSnapshotRequest { snapshotter, key }).await;
        if let Err(error) = mounts::remove(&directory).await {
            tracing::debug!(%error, "can't remove the files left by an interrupted container creation");
        }
    }
}

/// Whether a container's directory was last changed longer ago than an attempt may take.
fn is_old(entry: &DirEntry) -> bool {
    let changed = entry.metadata().and_then(|metadata| metadata.modified()).ok();
    changed.and_then(|time| time.elapsed().ok()).is_some_and(|age| age > ATTEMPT_AGE_MAX)
}

impl CreateAttempt<'_> {
    async fn run(
        mut self,
        connection: &Connection,
        image: &ResolvedImage,
        parent: String,
        lease: &Lease,
        context: &ErrorContext,
    ) -> Result<RuntimeId, RuntimeError> {
        let snapshotter = SNAPSHOTTER.to_owned();
        let key = self.id.clone();
        let prepare =
            PrepareSnapshotRequest { snapshotter, key, parent, labels: Default::default() };
        let prepared = connection.call_with_timeout(prepare, CHANGE_TIMEOUT, Some(&lease.id)).await;
        let mounts = prepared.map_err(|error| connection.error(error, context))?.mounts;
        let result = match prepare_container(connection, &mut self, image, mounts, context).await {
            Ok(container) => self.add_container(connection, container, context).await,
            Err(error) => Err(error),
        };
        if result.as_ref().ok().is_none_or(|id| *id.0 != *self.id) {
            self.clean_up(connection).await;
        }
        result
    }

    /// Adds the container to containerd, or returns the one that another attempt has added meanwhile.
    async fn add_container(
        &self,
        connection: &Connection,
        container: Container,
        context: &ErrorContext,
    ) -> Result<RuntimeId, RuntimeError> {
        // The lock ensures that no other container gets the name after the check.
        let _lock = connection.name_lock.lock().await;
        if let Some(existing) =
            metadata::find_by_name(connection, self.request.name.as_str()).await?
        {
            return check_existing(&existing, self.request);
        }
        let create = CreateContainerRequest { container: Some(container) };
        match connection.call_with_long_timeout(create).await {
            Ok(_) => Ok(RuntimeId(self.id.as_str().into())),
            Err(CallError::Other(why)) => Err(context.failed(why)),
            Err(error) => Err(connection.error(error, context)),
        }
    }

    /// Removes the files and volumes of a failed attempt. Errors are ignored, so that the caller sees why the attempt
    /// failed.
    async fn clean_up(&self, connection: &Connection) {
        let snapshotter = SNAPSHOTTER.to_owned();
        let key = self.id.clone();
        let _ = connection.call_with_long_timeout(RemoveSnapshotRequest { snapshotter, key }).await;
        let _ = mounts::remove(&connection.container_directory(&self.id)).await;
        for volume in &self.volumes {
            let _ = volumes::remove(connection, volume).await;
        }
    }
}

/// Returns the id of the container that has the name already, if it is the requested one. Otherwise this is a conflict.
fn check_existing(
    existing: &Container,
    request: &CreateContainer,
) -> Result<RuntimeId, RuntimeError> {
    let label = |name: &str| existing.labels.get(name).map(String::as_str);
    let name = request.name.as_str();
    if label(labels::CONTAINER) == Some(request.container.to_string().as_str()) {
        return Ok(RuntimeId(existing.id.as_str().into()));
    }
    Err(RuntimeError::Conflict(match (label(labels::SERVICE), label(labels::PROJECT)) {
        (Some(service), Some(project)) => format!(
            "container {name} already exists in service {service} of project {project}; remove it or choose another name"
        ),
        _ => format!(
            "container {name} already exists and is not managed by Fizz; remove it or choose another name"
        ),
    }))
}

async fn prepare_container(
    connection: &Connection,
    attempt: &mut CreateAttempt<'_>,
    image: &ResolvedImage,
    rootfs_mounts: Vec<Mount>,
    context: &ErrorContext,
) -> Result<Container, RuntimeError> {
    let request = attempt.request;
    let id = attempt.id.clone();
    let directory = connection.container_directory(&id);
    tokio::fs::create_dir_all(&directory).await.map_err(|error| context.failed(error))?;
    let joined_namespaces = joined_namespaces(connection, request).await?;
    let has_default_apparmor = apparmor::applies_to(&request.spec.security).await;
    let rootfs = Rootfs::mount(&rootfs_mounts, connection.temporary_directory().join(&id));
    let rootfs =
        rootfs.map_err(|error| context.failed(format!("mount its file system: {error}")))?;
    let defaults = image.config.config.clone().unwrap_or_default();
    let user = resolve_user(request, &defaults, &rootfs).map_err(|why| context.failed(why))?;
    let hostname = hostname(request, &id);
    hosts::write(&directory, &request.spec, &hostname, uses_host_network(request))
        .map_err(|error| context.failed(error))?;
    let bounding_set = connection.bounding_set();
    let mut process = spec::process(&request.spec, &defaults, &user, &hostname, bounding_set)?;
    if has_default_apparmor {
        process["apparmorProfile"] = apparmor::DEFAULT_PROFILE.into();
    }
    if process["args"].as_array().is_none_or(Vec::is_empty) {
        return Err(context.failed("no command is set, and the image has none; set `command`"));
    }
    let mut metadata = metadata(request, image, &defaults, joined_namespaces)?;
    metadata.mounts = service_mounts(connection, attempt, &defaults, &rootfs).await?;
    drop(rootfs);
    let mut mounts = spec::default_mounts(&request.spec);
    mounts.extend(etc_mounts(&directory, &metadata.joined_namespaces, connection));
    if request.spec.init == Some(true)
        && let Some((program, _)) = spec::init_program()
    {
        mounts.push(spec::mount("bind", program, spec::INIT_TARGET, &["bind", "ro"]));
    }
    mounts.extend(metadata.mounts.iter().map(|container_mount| container_mount.mount.clone()));
    mounts.extend(request.files.iter().map(file_mount));
    let fields = SpecFields {
        id: id.clone(),
        process,
        mounts: spec::sort_mounts(mounts),
        // The namespaces of other containers are looked up when this one starts.
        namespaces: spec::namespaces(request, &metadata.joined_namespaces, &BTreeMap::new())?,
        hostname,
    };
    let spec = spec::spec(request, fields)?;
    let names: Vec<String> = request.spec.resources.cdi_names().map(str::to_owned).collect();
    metadata.cdi =
        (!names.is_empty()).then(|| metadata::CdiDevices { names, base_spec: spec.clone() });
    log::create_files(&directory, &metadata).map_err(|error| context.failed(error))?;
    Ok(Container {
        id: id.clone(),
        labels: metadata::fizz_labels(request).into_iter().collect(),
        image: image.name.clone(),
        runtime: Some(oci_runtime(request.spec.oci_runtime.as_deref())),
        spec: Some(Any {
            type_url: spec::TYPE_URL.to_owned(),
            value: spec.to_string().into_bytes(),
        }),
        snapshotter: SNAPSHOTTER.to_owned(),
        snapshot_key: id,
        extensions: [metadata.extension()].into(),
        ..Container::default()
    })
}

/// `containerd.runc.v1.Options`, which `containerd-client` lacks.
#[derive(Clone, PartialEq, Message)]
struct RuncOptions {
    #[prost(string, tag = "6")]
    binary_name: String,
}

/// Converts the name of an OCI runtime for containerd. It is the full name of a shim, or a program that replaces runc.
fn oci_runtime(name: Option<&str>) -> OciRuntime {
    match name {
        None | Some("" | "runc") => OciRuntime { name: SHIM.to_owned(), options: None },
        Some(shim) if shim.starts_with("io.containerd.") => {
            OciRuntime { name: shim.to_owned(), options: None }
        }
        Some(program) => {
            let options = RuncOptions { binary_name: program.to_owned() };
            let type_url = "containerd.runc.v1.Options".to_owned();
            let options = Some(Any { type_url, value: options.encode_to_vec() });
            OciRuntime { name: SHIM.to_owned(), options }
        }
    }
}

fn resolve_user(
    request: &CreateContainer,
    defaults: &ContainerDefaults,
    rootfs: &Rootfs,
) -> Result<User, String> {
    let user = request.spec.user.as_deref().or(defaults.user.as_deref()).unwrap_or_default();
    let read = |path: &str| rootfs.text(path).map_err(|error| format!("read {path}: {error}"));
    users::resolve_user(user, &request.spec.group_add, &read("/etc/passwd")?, &read("/etc/group")?)
}

/// Whether the container uses the node's network namespace.
fn uses_host_network(request: &CreateContainer) -> bool {
    request.network_namespace.is_none() && request.spec.network == NetworkMode::Host
}

/// The host name of a container: the one in its spec, that of the node if it uses the node's network, or the first
/// characters of its id, as in Docker.
fn hostname(request: &CreateContainer, id: &str) -> String {
    if let Some(name) = &request.spec.hostname {
        return name.chars().take(HOSTNAME_BYTES_MAX).collect();
    }
    if uses_host_network(request) || request.spec.security.uts_host {
        return nix::unistd::gethostname()
            .map(|name| name.to_string_lossy().into_owned())
            .unwrap_or_default();
    }
    id.chars().take(12).collect()
}

fn metadata(
    request: &CreateContainer,
    image: &ResolvedImage,
    defaults: &ContainerDefaults,
    joined_namespaces: JoinedNamespaces,
) -> Result<ContainerMetadata, RuntimeError> {
    let spec = &request.spec;
    let is_memory_shared =
        matches!(&spec.security.ipc, Some(NamespaceMode::Other(mode)) if mode == "shareable");
    let signal = spec.stop_signal.as_deref().or(defaults.stop_signal.as_deref());
    let labels = defaults.labels.clone().unwrap_or_default();
    Ok(ContainerMetadata {
        image: image.id.clone(),
        command: spec::command_line(spec, defaults),
        labels: labels.into_iter().chain(spec.labels.clone()).collect(),
        joined_namespaces,
        terminal: spec.tty,
        stdin: spec.stdin_open,
        stdin_once: spec.stdin_open && request.one_off,
        stop_signal: signal.filter(|text| !text.is_empty()).unwrap_or("SIGTERM").to_owned(),
        stop_grace_ms: spec.stop_grace.map_or(DEFAULT_STOP_GRACE_MS, |millis| millis.0),
        mounts: Vec::new(),
        shared_memory_bytes: is_memory_shared.then(|| spec.resources.shm_bytes.unwrap_or(64 << 20)),
        log: log::log_settings(spec.logging.as_ref())?,
        cdi: None,
    })
}

/// The ids of the containers whose namespaces this one joins.
async fn joined_namespaces(
    connection: &Connection,
    request: &CreateContainer,
) -> Result<JoinedNamespaces, RuntimeError> {
    let network = match (&request.network_namespace, &request.spec.network) {
        (Some(_), _) => None,
        (None, NetworkMode::Service(name)) => Some(service_container(request, name)?),
        (None, NetworkMode::Container(name)) => Some(container_id(connection, name).await?),
        (
            None,
            NetworkMode::Networks(_)
            | NetworkMode::None
            | NetworkMode::Host
            | NetworkMode::Bridge
            | NetworkMode::Named(_),
        ) => None,
    };
    let mut owners = [None, None];
    let modes = [&request.spec.security.ipc, &request.spec.security.pid];
    for (mode, owner) in modes.into_iter().zip(&mut owners) {
        *owner = match mode {
            Some(NamespaceMode::Service(name)) => Some(service_container(request, name)?),
            Some(NamespaceMode::Container(name)) => Some(container_id(connection, name).await?),
            Some(NamespaceMode::Host | NamespaceMode::Other(_)) | None => None,
        };
    }
    let [ipc, pid] = owners;
    Ok(JoinedNamespaces { network, ipc, pid })
}

/// The id of the container of another service whose namespace a new container joins.
fn service_container(
    request: &CreateContainer,
    name: &fizz_model::ServiceName,
) -> Result<String, RuntimeError> {
    let service_container_id = request.service_containers.get(name).map(|id| id.0.to_string());
    service_container_id.ok_or_else(|| RuntimeError::NotFound {
        kind: "container of service",
        name: name.to_string(),
    })
}

/// The id of a container, by its name or id.
async fn container_id(connection: &Connection, name: &str) -> Result<String, RuntimeError> {
    let found = metadata::find_by_name(connection, name).await?;
    found
        .map(|container| container.id)
        .ok_or_else(|| RuntimeError::NotFound { kind: "container", name: name.to_owned() })
}

/// The mounts of `hosts`, `hostname` and `resolv.conf`. A container that joins another's network uses that one's files.
fn etc_mounts(
    directory: &std::path::Path,
    joined: &JoinedNamespaces,
    connection: &Connection,
) -> Vec<Value> {
    let owner = joined.network.as_ref().map(|text| connection.container_directory(text));
    let source_directory = owner.as_deref().unwrap_or(directory);
    let mounts = hosts::FILES.iter().map(|name| {
        let source = source_directory.join(name).display().to_string();
        spec::mount("bind", &source, &format!("/etc/{name}"), &["rbind", "rprivate", "rw"])
    });
    mounts.collect()
}

fn file_mount(file: &MountedFile) -> Value {
    let source = file.source.display().to_string();
    spec::mount("bind", &source, &file.target, &["rbind", "rprivate", "ro"])
}

/// The mounts of the service, and volumes for the paths that its image declares as volumes.
async fn service_mounts(
    connection: &Connection,
    attempt: &mut CreateAttempt<'_>,
    defaults: &ContainerDefaults,
    rootfs: &Rootfs,
) -> Result<Vec<ContainerMount>, RuntimeError> {
    let request = attempt.request;
    let mut mounts = volumes_from(connection, request).await?;
    for (target, options) in &request.spec.tmpfs {
        let mount = spec::tmpfs(target, options);
        mounts.push(ContainerMount { mount, ..ContainerMount::default() });
    }
    for mount in &request.spec.mounts {
        let container_mount = match &mount.kind {
            MountKind::Bind(bind) => ContainerMount {
                mount: spec::bind_mount(mount, bind)?,
                ..ContainerMount::default()
            },
            MountKind::Tmpfs { size_bytes, mode } => {
                let size = size_bytes.map(|bytes| format!("size={bytes}"));
                let mode = mode.map(|mode| format!("mode={mode:o}"));
                let options: Vec<_> = size.into_iter().chain(mode).collect();
                let mut mount_value = spec::tmpfs(&mount.target, &options.join(","));
                if mount.read_only
                    && let Some(options) = mount_value["options"].as_array_mut()
                {
                    options.push(json!("ro"));
                }
                ContainerMount { mount: mount_value, ..ContainerMount::default() }
            }
            MountKind::Volume { name, no_copy, subpath, labels } => {
                let key = name.as_deref();
                let subpath = subpath.as_deref();
                let volume_request = VolumeRequest { key, no_copy: *no_copy, subpath, labels };
                let target = (mount.target.as_str(), mount.read_only);
                volume_mount(connection, attempt, target, volume_request, rootfs).await?
            }
            MountKind::Image { image, .. } => {
                return Err(unsupported(
                    format!("support for mounting image {image} (at {})", mount.target),
                    "copy the files into a volume, or run this on a node with Docker 28 or newer",
                ));
            }
        };
        mounts.push(container_mount);
    }
    for target in defaults.volumes.iter().flat_map(BTreeMap::keys) {
        let normalized = |path: &str| path.trim_end_matches('/').to_owned();
        let destination =
            |mount: &ContainerMount| mount.mount["destination"].as_str().map(normalized);
        if mounts.iter().any(|mount| destination(mount) == Some(normalized(target))) {
            continue;
        }
        let labels = BTreeMap::new();
        let volume_request =
            VolumeRequest { key: None, no_copy: false, subpath: None, labels: &labels };
        let target = (target.as_str(), false);
        mounts.push(volume_mount(connection, attempt, target, volume_request, rootfs).await?);
    }
    Ok(mounts)
}

/// The volume for a mount.
struct VolumeRequest<'a> {
    /// The volume's key in the Compose file; `None` creates an anonymous volume.
    key: Option<&'a str>,
    no_copy: bool,
    subpath: Option<&'a str>,
    labels: &'a BTreeMap<String, String>,
}

async fn volume_mount(
    connection: &Connection,
    attempt: &mut CreateAttempt<'_>,
    (target, read_only): (&str, bool),
    request: VolumeRequest<'_>,
    rootfs: &Rootfs,
) -> Result<ContainerMount, RuntimeError> {
    let name = match request.key {
        Some(key) => attempt.request.volumes.get(key).cloned().ok_or_else(|| {
            RuntimeError::NotFound { kind: "project volume", name: key.to_owned() }
        })?,
        None => {
            let name = random_id();
            attempt.volumes.push(name.clone());
            volumes::create(connection, &name, request.labels.clone(), BTreeMap::new())?;
            name
        }
    };
    volumes::mount(connection, &name).await?;
    if !request.no_copy {
        volumes::populate(connection, &name, rootfs, target).await?;
    }
    let source = match request.subpath {
        None => volumes::data_directory(connection, &name),
        Some(_) => {
            connection.container_directory(&attempt.id).join(format!("part-{}", random_id()))
        }
    };
    let access = if read_only { "ro" } else { "rw" };
    let options = ["rbind", "rprivate", access];
    let mount = spec::mount("bind", &source.display().to_string(), target, &options);
    let subpath = request.subpath.map(str::to_owned);
    Ok(ContainerMount { volume: Some(name), subpath, anonymous: request.key.is_none(), mount })
}

/// The mounts for `volumes_from`.
async fn volumes_from(
    connection: &Connection,
    request: &CreateContainer,
) -> Result<Vec<ContainerMount>, RuntimeError> {
    let mut mounts = Vec::new();
    for source in request.spec.volumes_sources() {
        let name = source.name;
        let id = if source.is_container {
            container_id(connection, name).await?
        } else {
            let service_container_id =
                request.service_containers.iter().find(|(service, _)| service.as_str() == name);
            service_container_id.map(|(_, id)| id.0.to_string()).ok_or_else(|| {
                RuntimeError::NotFound { kind: "container of service", name: name.to_owned() }
            })?
        };
        let (_, metadata) = metadata::must_find(connection, &id, "take volumes from").await?;
        for mut mount in metadata.mounts.into_iter().filter(|mount| mount.mount["type"] == "bind") {
            // The volume still belongs to the other container.
            mount.anonymous = false;
            if source.is_read_only()
                && let Some(options) = mount.mount["options"].as_array_mut()
            {
                options.retain(|option| option != "rw");
                options.push(json!("ro"));
            }
            mounts.push(mount);
        }
    }
    Ok(mounts)
}
