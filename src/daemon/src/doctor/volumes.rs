//! Collects the facts about the servers of deployed NFS and CIFS volumes, which `fizz doctor` evaluates.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    time::Duration,
};

use fizz_doctor::{FactResult, FileServerFacts};
use fizz_model::{ServiceKey, spec::FileServer};
use fizz_network::file_server::probe;
use fizz_node::NodeView;
use fizz_runtime::{Runtime, VolumeInfo};
use futures_util::{StreamExt, stream};
use tokio::time::timeout;

use crate::{
    containers::file_servers::{mounted_volumes, server_of},
    tasks,
};

/// How long the runtime may take to answer.
const RUNTIME_TIMEOUT: Duration = Duration::from_secs(3);

/// The most servers that are asked at once.
const PROBES_MAX: usize = 32;

/// The volumes of one server.
#[derive(Default)]
struct ServerUse {
    volumes: BTreeSet<String>,
    is_used_here: bool,
}

/// What the runtime knows about volumes.
#[derive(Clone, Default)]
pub(super) struct RuntimeVolumes {
    uses_mount_helpers: bool,
    existing: Vec<VolumeInfo>,
}

impl RuntimeVolumes {
    pub(super) async fn read(runtime: &dyn Runtime) -> Self {
        let answers = async { tokio::try_join!(runtime.info(), runtime.volumes(None)) };
        match timeout(RUNTIME_TIMEOUT, answers).await {
            // Docker calls mount(2) itself. The other runtimes need a mount helper, such as mount.nfs(8).
            Ok(Ok((info, existing))) => {
                Self { uses_mount_helpers: info.name != "docker", existing }
            }
            // The check `runtime` reports a runtime that does not answer.
            Ok(Err(_)) | Err(_) => Self::default(),
        }
    }
}

/// The facts about the servers of all deployed volumes.
pub(super) async fn facts(runtime: &dyn Runtime, view: &NodeView) -> Vec<FileServerFacts> {
    let volumes = RuntimeVolumes::read(runtime).await;
    probe_servers(deployed_servers(view, &volumes.existing), volumes.uses_mount_helpers).await
}

/// The facts about the servers that this node's containers use.
pub(super) async fn facts_of_used_servers(
    view: &NodeView,
    volumes: &RuntimeVolumes,
) -> Vec<FileServerFacts> {
    let mut servers = deployed_servers(view, &volumes.existing);
    servers.retain(|_, uses| uses.is_used_here);
    probe_servers(servers, volumes.uses_mount_helpers).await
}

/// The names of the deployed volumes that have a server, or that may have one because they are external.
pub(super) fn possibly_remote(view: &NodeView) -> BTreeSet<String> {
    let volumes = view.projects.values().flat_map(|project| project.volumes.values());
    let remote = volumes.filter(|volume| volume.external || server_of(volume, &[]).is_some());
    remote.map(|volume| volume.name.clone()).collect()
}

async fn probe_servers(
    servers: BTreeMap<FileServer, ServerUse>,
    uses_mount_helpers: bool,
) -> Vec<FileServerFacts> {
    let servers = stream::iter(servers);
    let facts = servers.map(|(server, uses)| server_facts(server, uses, uses_mount_helpers));
    facts.buffered(PROBES_MAX).collect().await
}

fn deployed_servers(view: &NodeView, existing: &[VolumeInfo]) -> BTreeMap<FileServer, ServerUse> {
    let local_containers = view.state.containers_on(view.me);
    let local_services: BTreeSet<_> =
        local_containers.map(|container| &container.service).collect();
    let mut servers: BTreeMap<FileServer, ServerUse> = BTreeMap::new();
    for project in view.projects.values() {
        for service in project.services.values() {
            let key = ServiceKey { project: project.name.clone(), service: service.name.clone() };
            for volume in mounted_volumes(&service.container, project) {
                let Some(server) = server_of(volume, existing) else { continue };
                let uses = servers.entry(server).or_default();
                uses.volumes.insert(volume.name.clone());
                uses.is_used_here |= local_services.contains(&key);
            }
        }
    }
    servers
}

async fn server_facts(
    server: FileServer,
    uses: ServerUse,
    uses_mount_helpers: bool,
) -> FileServerFacts {
    let name = server.protocol.file_system();
    let has_file_system = tasks::blocking(move || has_file_system(name)).await;
    let has_mount_helper = |folder: &&str| Path::new(folder).join(format!("mount.{name}")).exists();
    FileServerFacts {
        error: probe(&server).await.err().map(|error| error.to_string()),
        server,
        volumes: uses.volumes.into_iter().collect(),
        is_used_here: uses.is_used_here,
        has_file_system: has_file_system.unwrap_or_else(|error| Err(error.to_string())),
        lacks_mount_helper: uses_mount_helpers
            && !["/sbin", "/usr/sbin"].iter().any(has_mount_helper),
    }
}

/// Whether the kernel has a file system, or loads a module for it at the first mount.
fn has_file_system(name: &str) -> FactResult<bool> {
    let read = |path: &str| fs::read_to_string(path).map_err(|error| format!("{path}: {error}"));
    if read("/proc/filesystems")?.split_whitespace().any(|word| word == name) {
        return Ok(true);
    }
    if !Path::new("/proc/modules").exists() {
        return Ok(false);
    }
    let release = read("/proc/sys/kernel/osrelease")?;
    let aliases = read(&format!("/lib/modules/{}/modules.alias", release.trim()))?;
    Ok(aliases.contains(&format!("alias fs-{name} ")))
}
