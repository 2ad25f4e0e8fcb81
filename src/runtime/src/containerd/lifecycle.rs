//! Starts, stops, inspects and removes containers in containerd, which calls a container's main process its *task*.

use std::{collections::BTreeMap, net::IpAddr, path::Path, process::Stdio, time::Duration};

use containerd_client::{
    services::v1::{
        Container, CreateTaskRequest, DeleteContainerRequest, DeleteTaskRequest, KillRequest,
        ListPidsRequest, ResumeTaskRequest, StartRequest, UpdateContainerRequest, WaitRequest,
        snapshots::{MountsRequest, RemoveSnapshotRequest},
    },
    types::v1::Status,
};
use fizz_model::{ContainerName, Millis};
use nix::{
    mount::{MntFlags, MsFlags},
    sys::signal::Signal,
};
use prost_types::{Any, FieldMask};
use serde_json::{Value, json};

use super::{
    apparmor,
    connect::{CHANGE_TIMEOUT, Connection, SNAPSHOTTER},
    errors::{CallError, ErrorContext, error_context},
    log,
    metadata::{self, ContainerMetadata, ContainerMount, ExitStatus},
    mounts,
    reap::delete_task,
    spec, volumes,
};
use crate::{ProcessList, RuntimeError, cdi::CdiDirs, signal_number};

pub(super) async fn start(
    connection: &Connection,
    id: &str,
    cdi_dirs: &CdiDirs,
) -> Result<(), RuntimeError> {
    let _lock = connection.lock_container(id).await;
    let (mut container, metadata) = metadata::must_find(connection, id, "start").await?;
    let context = error_context("start", "container", id);
    if let Some(task) = metadata::task(connection, id).await? {
        match task.status() {
            Status::Running | Status::Paused | Status::Pausing => return Ok(()),
            Status::Stopped => delete_task(connection, &task, &context).await?,
            // A daemon was killed while it started this process.
            Status::Created | Status::Unknown => {
                send_signal(connection, id, Signal::SIGKILL as u32, true).await.ok();
                delete_task(connection, &task, &context).await?;
            }
        }
    }
    for mount in &metadata.mounts {
        if let Some(volume) = &mount.volume {
            volumes::mount(connection, volume).await?;
            if let (Some(subpath), Some(target)) = (&mount.subpath, mount.mount["source"].as_str())
            {
                volumes::mount_subpath(connection, volume, subpath, Path::new(target))?;
            }
        }
    }
    let directory = connection.container_directory(id);
    if let Some(bytes) = metadata.shared_memory_bytes {
        mount_shared_memory(&directory.join("shm"), bytes)
            .map_err(|error| context.failed(error))?;
    }
    if metadata.cdi.is_some() || log::uses_pipes(&metadata) {
        let mut spec = match &metadata.cdi {
            Some(devices) => devices.base_spec.clone(),
            None => read_spec(&container, &context)?,
        };
        if log::uses_pipes(&metadata) {
            // The binary that created the container may be gone after upgrades.
            spec["hooks"] = log::hooks(&directory, &connection.program);
        }
        if let Some(devices) = &metadata.cdi {
            for edits in cdi_dirs.read().edits(devices.names.iter().map(String::as_str))? {
                spec::apply_edits(&mut spec, edits)?;
            }
        }
        container.spec = Some(write_spec(connection, id, &spec, &context).await?);
    }
    if read_spec(&container, &context)?["process"]["apparmorProfile"] == apparmor::DEFAULT_PROFILE {
        apparmor::ensure_loaded().await.map_err(|error| context.failed(error))?;
    }
    join_namespaces(connection, &container, &metadata, &context).await?;
    start_task(connection, id, &metadata, &context).await
}

async fn start_task(
    connection: &Connection,
    id: &str,
    metadata: &ContainerMetadata,
    context: &ErrorContext,
) -> Result<(), RuntimeError> {
    let to_runtime_error = |error: CallError| match error {
        // The error may be about a missing file of the container, not about a missing container.
        CallError::NotFound(_) | CallError::Other(_) => context.failed(error),
        CallError::Unavailable(_)
        | CallError::AlreadyExists(_)
        | CallError::FailedPrecondition(_) => connection.error(error, context),
    };
    let mounts = MountsRequest { snapshotter: SNAPSHOTTER.to_owned(), key: id.to_owned() };
    let rootfs = connection.call(mounts).await.map_err(to_runtime_error)?.mounts;
    let directory = connection.container_directory(id);
    let stdio_addresses = if metadata.log.is_kept || metadata.stdin {
        log::stdio_addresses(&directory, &connection.program, metadata)
    } else {
        log::StdioAddresses { stdin: String::new(), stdout: String::new(), stderr: String::new() }
    };
    let create = CreateTaskRequest {
        container_id: id.to_owned(),
        rootfs,
        stdin: stdio_addresses.stdin,
        stdout: stdio_addresses.stdout,
        stderr: stdio_addresses.stderr,
        terminal: metadata.terminal,
        ..Default::default()
    };
    connection.call_with_long_timeout(create).await.map_err(to_runtime_error)?;
    let started = async {
        metadata::record_start(connection, id, metadata::current_time()).await?;
        let start = StartRequest { container_id: id.to_owned(), exec_id: String::new() };
        connection.call_with_long_timeout(start).await
    };
    if let Err(error) = started.await {
        // Errors of the cleanup are ignored, so that the caller sees why the start failed.
        let delete = DeleteTaskRequest { container_id: id.to_owned() };
        let _ = connection.call_with_long_timeout(delete).await;
        let status = ExitStatus { code: 127, oom_killed: false, at: metadata::current_time() };
        let _ = metadata::record_exit(connection, id, status).await;
        return Err(to_runtime_error(error));
    }
    Ok(())
}

/// Mounts a tmpfs as shared memory for several containers.
fn mount_shared_memory(path: &Path, bytes: u64) -> std::io::Result<()> {
    std::fs::create_dir_all(path)?;
    let _ = nix::mount::umount2(path, MntFlags::MNT_DETACH);
    let options = format!("mode=1777,size={bytes}");
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC | MsFlags::MS_NODEV;
    nix::mount::mount(Some("shm"), path, Some("tmpfs"), flags, Some(options.as_str()))?;
    Ok(())
}

/// Updates the spec with the current paths of the namespaces that the container joins.
async fn join_namespaces(
    connection: &Connection,
    container: &Container,
    metadata: &ContainerMetadata,
    context: &ErrorContext,
) -> Result<(), RuntimeError> {
    let joined = &metadata.joined_namespaces;
    let mut pids = BTreeMap::new();
    for owner in [&joined.network, &joined.ipc, &joined.pid].into_iter().flatten() {
        let pid = metadata::pid(connection, owner).await?;
        let pid = pid.ok_or_else(|| {
            context
                .conflict(format!("container {owner}, whose namespaces it joins, is not running"))
        })?;
        pids.insert(owner.clone(), pid);
    }
    if pids.is_empty() && metadata.shared_memory_bytes.is_none() {
        return Ok(());
    }
    let mut spec = read_spec(container, context)?;
    for (kind, file, owner) in [
        ("network", "net", &joined.network),
        ("ipc", "ipc", &joined.ipc),
        ("pid", "pid", &joined.pid),
    ] {
        let Some(pid) = owner.as_ref().and_then(|id| pids.get(id)) else { continue };
        let namespaces = spec["linux"]["namespaces"].as_array_mut();
        for namespace in
            namespaces.into_iter().flatten().filter(|namespace| namespace["type"] == kind)
        {
            namespace["path"] = json!(format!("/proc/{pid}/ns/{file}"));
        }
    }
    // The shared memory belongs to the container that owns the IPC namespace.
    let shared_memory_owner =
        joined.ipc.as_deref().or(metadata.shared_memory_bytes.map(|_| container.id.as_str()));
    if let Some(owner) = shared_memory_owner {
        let path = connection.container_directory(owner).join("shm");
        if !path.exists() {
            return Err(context.conflict(format!(
                "container {owner} does not share its memory; set `ipc: shareable` on it"
            )));
        }
        if let Some(mounts) = spec["mounts"].as_array_mut() {
            spec::use_shared_memory(mounts, &path);
        }
    }
    write_spec(connection, &container.id, &spec, context).await.map(drop)
}

/// Replaces a container's OCI spec, and returns it as containerd stores it.
async fn write_spec(
    connection: &Connection,
    id: &str,
    spec: &Value,
    context: &ErrorContext,
) -> Result<Any, RuntimeError> {
    let spec = Any { type_url: spec::TYPE_URL.to_owned(), value: spec.to_string().into_bytes() };
    let changed = Container { id: id.to_owned(), spec: Some(spec.clone()), ..Container::default() };
    let update_mask = Some(FieldMask { paths: vec!["spec".to_owned()] });
    let update = UpdateContainerRequest { container: Some(changed), update_mask };
    connection.call(update).await.map(|_| spec).map_err(|error| connection.error(error, context))
}

/// A container's OCI spec.
pub(super) fn read_spec(
    container: &Container,
    context: &ErrorContext,
) -> Result<Value, RuntimeError> {
    let spec = container.spec.as_ref().map(|any| any.value.as_slice()).unwrap_or_default();
    serde_json::from_slice(spec)
        .map_err(|error| context.failed(format!("can't parse its spec: {error}")))
}

async fn send_signal(
    connection: &Connection,
    id: &str,
    number: u32,
    all: bool,
) -> Result<(), CallError> {
    let container_id = id.to_owned();
    let call = KillRequest { container_id, exec_id: String::new(), signal: number, all };
    connection.call_with_long_timeout(call).await.map(drop)
}

pub(super) async fn kill(
    connection: &Connection,
    id: &str,
    name: &str,
) -> Result<(), RuntimeError> {
    let context = error_context("kill", "container", id);
    metadata::must_find(connection, id, "kill").await?;
    let number = signal_number(name)
        .ok_or_else(|| context.failed(format!("`{name}` is not a signal, such as `SIGTERM`")))?;
    if metadata::pid(connection, id).await?.is_none() {
        return Err(context.conflict("it is not running"));
    }
    match send_signal(connection, id, number, false).await {
        Ok(()) => Ok(()),
        // The process has ended meanwhile.
        Err(CallError::NotFound(_)) => Err(context.conflict("it is not running")),
        Err(error) => Err(connection.error(error, &context)),
    }
}

pub(super) async fn stop(
    connection: &Connection,
    id: &str,
    grace: Option<Millis>,
) -> Result<(), RuntimeError> {
    let context = error_context("stop", "container", id);
    let (_, metadata) = metadata::must_find(connection, id, "stop").await?;
    let Some(task) = metadata::task(connection, id).await? else { return Ok(()) };
    match task.status() {
        Status::Stopped => return Ok(()),
        // A paused process would not handle the signal.
        Status::Paused | Status::Pausing => {
            let resume = ResumeTaskRequest { container_id: id.to_owned() };
            connection
                .call_with_long_timeout(resume)
                .await
                .map_err(|error| connection.error(error, &context))?;
        }
        Status::Running | Status::Created | Status::Unknown => {}
    }
    let number = signal_number(&metadata.stop_signal).unwrap_or(Signal::SIGTERM as u32);
    match send_signal(connection, id, number, false).await {
        Ok(()) => {}
        Err(CallError::NotFound(_)) => return Ok(()),
        Err(error) => return Err(connection.error(error, &context)),
    }
    let grace = Duration::from_millis(grace.map_or(metadata.stop_grace_ms, |millis| millis.0));
    if wait_for_exit(connection, id, grace, &context).await? {
        return Ok(());
    }
    kill_task(connection, id, &context).await
}

/// Waits for the end of a container's process. Returns false after the timeout.
async fn wait_for_exit(
    connection: &Connection,
    id: &str,
    timeout: Duration,
    context: &ErrorContext,
) -> Result<bool, RuntimeError> {
    let exit = WaitRequest { container_id: id.to_owned(), exec_id: String::new() };
    let exit = connection.call_with_timeout(exit, timeout + CHANGE_TIMEOUT, None);
    match tokio::time::timeout(timeout, exit).await {
        Ok(Ok(_) | Err(CallError::NotFound(_))) => Ok(true),
        Ok(Err(error)) => Err(connection.error(error, context)),
        Err(_) => Ok(false),
    }
}

/// Kills a container's process and all its child processes.
async fn kill_task(
    connection: &Connection,
    id: &str,
    context: &ErrorContext,
) -> Result<(), RuntimeError> {
    match send_signal(connection, id, Signal::SIGKILL as u32, true).await {
        Ok(()) | Err(CallError::NotFound(_)) => {}
        Err(error) => return Err(connection.error(error, context)),
    }
    if wait_for_exit(connection, id, CHANGE_TIMEOUT, context).await? {
        return Ok(());
    }
    Err(context.failed(format!("it did not exit within {} s of SIGKILL", CHANGE_TIMEOUT.as_secs())))
}

pub(super) async fn remove(
    connection: &Connection,
    id: &str,
    anonymous_volumes: bool,
) -> Result<(), RuntimeError> {
    let context = error_context("remove", "container", id);
    let _lock = connection.lock_container(id).await;
    let found =
        metadata::find(connection, id).await.map_err(|error| connection.error(error, &context))?;
    let metadata = found.as_ref().and_then(ContainerMetadata::from_container);
    if let Some(task) = metadata::task(connection, id).await? {
        match task.status() {
            Status::Stopped => {}
            Status::Paused | Status::Pausing => {
                let _ = connection
                    .call_with_long_timeout(ResumeTaskRequest { container_id: id.to_owned() })
                    .await;
                kill_task(connection, id, &context).await?;
            }
            Status::Running | Status::Created | Status::Unknown => {
                kill_task(connection, id, &context).await?;
            }
        }
        let delete = DeleteTaskRequest { container_id: id.to_owned() };
        match connection.call_with_long_timeout(delete).await {
            Ok(_) | Err(CallError::NotFound(_)) => {}
            Err(error) => return Err(connection.error(error, &context)),
        }
    }
    let snapshot =
        RemoveSnapshotRequest { snapshotter: SNAPSHOTTER.to_owned(), key: id.to_owned() };
    let results = [
        connection.call_with_long_timeout(DeleteContainerRequest { id: id.to_owned() }).await,
        connection.call_with_long_timeout(snapshot).await,
    ];
    for result in results {
        match result {
            Ok(()) | Err(CallError::NotFound(_)) => {}
            Err(error) => return Err(connection.error(error, &context)),
        }
    }
    let removed = mounts::remove(&connection.container_directory(id)).await;
    removed.map_err(|error| context.failed(error))?;
    if anonymous_volumes && let Some(metadata) = metadata {
        let anonymous_mounts = metadata.mounts.into_iter().filter(|mount| mount.anonymous);
        for volume in anonymous_mounts.filter_map(|mount| mount.volume) {
            volumes::remove(connection, &volume).await?;
        }
    }
    Ok(())
}

pub(super) async fn rename(
    connection: &Connection,
    id: &str,
    name: &ContainerName,
) -> Result<(), RuntimeError> {
    let context = error_context("rename", "container", id);
    let _lock = connection.name_lock.lock().await;
    metadata::must_find(connection, id, "rename").await?;
    match metadata::find_by_name(connection, name.as_str()).await? {
        Some(existing) if existing.id == id => return Ok(()),
        Some(_) => return Err(context.conflict(format!("the name {name} is already in use"))),
        None => {}
    }
    let renamed =
        metadata::set_labels(connection, id, &[(metadata::NAME_LABEL, name.to_string())]).await;
    renamed.map_err(|error| connection.error(error, &context))
}

pub(super) async fn inspect(connection: &Connection, id: &str) -> Result<Value, RuntimeError> {
    let (container, metadata) = metadata::must_find(connection, id, "inspect").await?;
    let spec = read_spec(&container, &error_context("inspect", "container", id))?;
    let task = metadata::task(connection, id).await?;
    let task = task.map(|process| {
        json!({ "pid": process.pid, "status": format!("{:?}", process.status()), "exitStatus": process.exit_status })
    });
    let runtime = container.runtime.map(|runtime| runtime.name);
    let mounts: Vec<Value> = metadata.mounts.iter().filter_map(volume_mount).collect();
    let metadata = serde_json::to_value(&metadata).unwrap_or_default();
    Ok(json!({
        "id": container.id,
        "image": container.image,
        "labels": BTreeMap::from_iter(container.labels),
        "runtime": runtime,
        "snapshotter": container.snapshotter,
        "snapshotKey": container.snapshot_key,
        "createdAtMs": metadata::wall_time(container.created_at).0,
        "task": task,
        "Mounts": mounts,
        "fizz": metadata,
        "spec": spec,
    }))
}

/// A volume mount in the format of `docker inspect`. The daemon reads it to pass anonymous volumes on to a
/// replacement container.
fn volume_mount(mount: &ContainerMount) -> Option<Value> {
    let name = mount.volume.as_ref()?;
    let target = &mount.mount["destination"];
    Some(json!({ "Type": "volume", "Name": name, "Destination": target }))
}

pub(super) async fn top(
    connection: &Connection,
    id: &str,
    arguments: &str,
) -> Result<ProcessList, RuntimeError> {
    let context = error_context("list processes of", "container", id);
    metadata::must_find(connection, id, "list processes of").await?;
    let listed = connection.call(ListPidsRequest { container_id: id.to_owned() }).await;
    let pids = match listed {
        Ok(pids) => pids.processes,
        Err(CallError::NotFound(_)) => return Err(context.conflict("it is not running")),
        Err(error) => return Err(connection.error(error, &context)),
    };
    let arguments = if arguments.trim().is_empty() { "-ef" } else { arguments };
    let mut ps = tokio::process::Command::new("ps");
    ps.args(arguments.split_whitespace()).stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(CHANGE_TIMEOUT, ps.output()).await;
    let output = output.map_err(|_| context.failed("ps timed out"))?;
    let output =
        output.map_err(|error| context.failed(format!("run ps: {error}; install procps")))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        return Err(context.failed(format!("ps {arguments}: {stderr}")));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    let mut lines = text.lines();
    let titles: Vec<String> =
        lines.next().unwrap_or_default().split_whitespace().map(str::to_owned).collect();
    let pid_column = titles.iter().position(|title| title == "PID");
    let pid_column =
        pid_column.ok_or_else(|| context.failed("the ps output must include the PID column"))?;
    let columns = titles.len();
    let rows = lines.map(|line| cells(line, columns)).filter(|row| {
        let pid = row.get(pid_column).and_then(|cell| cell.parse::<u32>().ok());
        pids.iter().any(|process| Some(process.pid) == pid)
    });
    Ok(ProcessList { processes: rows.collect(), titles })
}

/// Splits a line of the output of ps into cells. The last one has the rest of the line, which may contain spaces.
fn cells(line: &str, columns: usize) -> Vec<String> {
    let mut rest = line.trim_start();
    let mut cells = Vec::new();
    while cells.len() + 1 < columns && !rest.is_empty() {
        let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
        cells.push(rest[..end].to_owned());
        rest = rest[end..].trim_start();
    }
    cells.push(rest.to_owned());
    cells
}

/// The address at which the node's HTTP and TCP health checks reach a container.
pub(super) async fn probe_address(
    connection: &Connection,
    id: &str,
) -> Result<Option<IpAddr>, RuntimeError> {
    let mut id = id.to_owned();
    // A container in the network namespace of another has the other's address.
    for _ in 0..2 {
        let (container, metadata) = metadata::must_find(connection, &id, "inspect").await?;
        if let Some(owner) = metadata.joined_namespaces.network {
            id = owner;
            continue;
        }
        let spec = read_spec(&container, &error_context("inspect", "container", &*id))?;
        let namespaces = spec["linux"]["namespaces"].as_array();
        let has_network_namespace =
            namespaces.into_iter().flatten().any(|namespace| namespace["type"] == "network");
        return Ok((!has_network_namespace).then(|| IpAddr::from([127, 0, 0, 1])));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_column_may_contain_spaces() {
        assert_eq!(cells("root  7 sh -c  x", 3), ["root", "7", "sh -c  x"]);
    }
}
