//! The interface of container runtimes.
//!
//! Calls are idempotent: starting a running container, stopping a stopped one and removing a missing one succeed. A
//! creation also succeeds if the engine has meanwhile completed the same request from a daemon that was killed. Every
//! stream ends when its receiver is dropped.

mod compose;
mod container;
mod error;
mod image;
pub mod labels;
mod sandbox;
mod session;
pub mod loopback_registry;

pub use compose::{ComposeChange, ComposeContainer, ComposeMount, ComposeMountKind};
pub(super) use container::container_from_labels;
pub use container::{
    ContainerStats, ContainerSummary, CreateContainer, CreatedContainer, IdOffset, MountedFile,
    ProcessList, ResolvedNetwork, RuntimeEvent, RuntimeEventKind,
};
pub use error::{Reply, RuntimeError};
pub use fizz_wire::{anonymous_mounts, is_anonymous_volume};
pub use image::{BuildRequest, Credentials, ImageInfo, Progress};
pub use sandbox::{PauseContainer, Sandbox, SandboxRequest};
pub use session::{
    AttachRequest, ExecRequest, ExecSession, LogLine, LogsRequest, Session, SessionInput,
    SessionOutput, StreamKind,
};

use std::{collections::BTreeMap, path::PathBuf};

use bytes::Bytes;
use fizz_model::{
    ContainerId, ContainerName, ImageId, Millis, NodeId, ObservedContainer, ProjectName, RuntimeId,
    WallTime,
    spec::{NetworkSpec, VolumeSpec},
};
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;

use crate::{BuildMemory, Docker, Terminal};

/// A runtime's version and settings, and the resources of its machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeInfo {
    /// The runtime's name, such as `docker`.
    pub name: &'static str,
    /// The runtime's version.
    pub version: String,
    /// The version of its API.
    pub api_version: String,
    /// The operating system: `linux`.
    pub os: String,
    /// The CPU architecture: `x86_64`.
    pub architecture: String,
    /// The number of CPU cores.
    pub cpus: u32,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Whether containers continue while the runtime restarts (Docker's `live-restore`).
    pub live_restore: bool,
    /// The data directory.
    pub root: String,
    /// The OCI runtimes that a service can select by `runtime`. Empty if they are unknown.
    pub oci_runtimes: Vec<String>,
}

/// A volume of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeInfo {
    /// The volume's name.
    pub name: String,
    /// The name of its driver.
    pub driver: String,
    /// Whether its driver has the scope `global`: the name means the same data on all machines.
    pub is_global: bool,
    /// The path of its data on the node.
    pub mountpoint: String,
    /// The volume's labels, by name.
    pub labels: BTreeMap<String, String>,
    /// Its driver's options.
    pub options: BTreeMap<String, String>,
    /// When it was created.
    pub created: Option<WallTime>,
}

/// A container runtime.
pub trait Runtime: Send + Sync + 'static {
    /// The runtime's version and settings. An error if it does not answer.
    fn info(&self) -> Reply<'_, RuntimeInfo>;

    /// By how much the ids of users and groups on the host exceed those in containers.
    #[doc(hidden)]
    fn id_offset(&self) -> Reply<'_, IdOffset> {
        Box::pin(async { Ok(IdOffset::default()) })
    }

    /// The directories with images and the files of containers that may be outside of [`RuntimeInfo::root`].
    #[doc(hidden)]
    fn image_store_directories(&self) -> Reply<'_, Vec<PathBuf>> {
        Box::pin(async { Ok(vec![]) })
    }

    /// What only Docker's API offers, if the runtime is Docker or Podman. These share their machine with other tools.
    #[doc(hidden)]
    fn docker_api(&self) -> Option<&Docker> {
        None
    }

    /// All containers with this node's label, running or not.
    fn list_containers(&self, node: NodeId) -> Reply<'_, Vec<ObservedContainer>>;

    /// All containers, whether Fizz created them or not.
    fn container_summaries(&self) -> Reply<'_, Vec<ContainerSummary>>;

    /// The containers that Docker Compose has created for a project, running or not. There are none in a runtime that
    /// Compose cannot use.
    fn compose_containers(&self, _project: &ProjectName) -> Reply<'_, Vec<ComposeContainer>> {
        Box::pin(async { Ok(vec![]) })
    }

    /// Sets one of [`Runtime::compose_containers`] aside, or restores it.
    fn change_compose_container(&self, id: &RuntimeId, _change: ComposeChange) -> Reply<'_, ()> {
        let name = id.to_string();
        Box::pin(async { Err(RuntimeError::NotFound { kind: "container", name }) })
    }

    /// The state of a container; `None` if it does not exist.
    fn observe(&self, id: &RuntimeId) -> Reply<'_, Option<ObservedContainer>>;

    /// The events from now on of containers with this node's label. The stream ends with an error when the runtime
    /// stops.
    fn events(&self, node: NodeId) -> BoxStream<'static, Result<RuntimeEvent, RuntimeError>>;

    /// Pulls an image and returns its id.
    fn pull(
        &self,
        image: &str,
        platform: Option<&str>,
        credentials: Option<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId>;

    /// Pushes an image to the registry in its name, and returns its id.
    fn push(
        &self,
        image: &str,
        credentials: Option<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId>;

    /// Builds an image from a context, a tar stream, and returns its id.
    fn build(
        &self,
        request: BuildRequest,
        context: BoxStream<'static, Result<Bytes, std::io::Error>>,
        credentials: Vec<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId>;

    /// Builds an image like [`Self::build`], and kills the commands that exceed a memory limit. The progress says whether
    /// the limit holds. Only a runtime that builds nothing keeps this default.
    #[doc(hidden)]
    fn build_within(
        &self,
        _limit: BuildMemory,
        request: BuildRequest,
        context: BoxStream<'static, Result<Bytes, std::io::Error>>,
        credentials: Vec<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        self.build(request, context, credentials, progress)
    }

    /// An image by any of its names, if the node has it.
    fn image(&self, reference: &str) -> Reply<'_, Option<ImageInfo>>;

    /// The names with tags of all images of the node.
    fn image_names(&self) -> Reply<'_, Vec<String>>;

    /// Gives an image another name, which it takes from any other image.
    fn tag_image(&self, reference: &str, name: &str) -> Reply<'_, ()>;

    /// Removes an image. A conflict if a container uses it.
    fn remove_image(&self, reference: &str) -> Reply<'_, ()>;

    /// Removes an image like [`Self::remove_image`], and from the build cache the layers that only this image had.
    #[doc(hidden)]
    fn remove_image_and_build_cache(&self, reference: &str) -> Reply<'_, ()> {
        self.remove_image(reference)
    }

    /// Removes old layers from the build cache if it is too large, and returns the freed bytes. It does nothing until this
    /// runtime has built an image.
    #[doc(hidden)]
    fn trim_build_cache(&self) -> Reply<'_, u64> {
        Box::pin(async { Ok(0) })
    }

    /// Creates a network if it does not exist; an external one must exist. An existing network that differs from the
    /// spec is recreated. A conflict if that has containers.
    fn ensure_network(
        &self,
        spec: &NetworkSpec,
        labels: &BTreeMap<String, String>,
    ) -> Reply<'_, ()>;

    /// Removes a network.
    fn remove_network(&self, name: &str) -> Reply<'_, ()>;

    /// The names of the networks with this label.
    fn networks(&self, label: &str, value: &str) -> Reply<'_, Vec<String>>;

    /// The subnets of all networks of the node, as pairs of the network's name and the subnet in CIDR notation.
    fn subnets(&self) -> Reply<'_, Vec<(String, String)>>;

    /// Creates a volume if it does not exist; an external one must exist.
    fn ensure_volume(&self, spec: &VolumeSpec, labels: &BTreeMap<String, String>) -> Reply<'_, ()>;

    /// Removes a volume. A conflict if a container uses it.
    fn remove_volume(&self, name: &str) -> Reply<'_, ()>;

    /// All volumes, or those with a label.
    fn volumes(&self, label: Option<(&str, &str)>) -> Reply<'_, Vec<VolumeInfo>>;

    /// Creates a container; the node must have its image. If a container with this name and the same [`ContainerId`]
    /// exists, its id is returned.
    fn create(&self, request: &CreateContainer) -> Reply<'_, RuntimeId>;

    /// Creates a container like [`Self::create`], and also returns the runtime's warnings.
    #[doc(hidden)]
    fn create_with_warnings(&self, request: &CreateContainer) -> Reply<'_, CreatedContainer> {
        let creation = self.create(request);
        Box::pin(async { creation.await.map(CreatedContainer::without_warnings) })
    }

    /// Connects a container again to the networks in its request that it was disconnected from.
    fn connect(&self, id: &RuntimeId, request: &CreateContainer) -> Reply<'_, ()>;

    /// Starts a container.
    fn start(&self, id: &RuntimeId) -> Reply<'_, ()>;

    /// Sends a container its stop signal, and kills it after `grace`.
    fn stop(&self, id: &RuntimeId, grace: Option<Millis>) -> Reply<'_, ()>;

    /// Sends a container a signal.
    fn kill(&self, id: &RuntimeId, signal: &str) -> Reply<'_, ()>;

    /// Freezes the processes of a container. Succeeds if it is paused already, does not run, or does not exist.
    fn pause(&self, id: &RuntimeId) -> Reply<'_, ()>;

    /// Lets the processes of a paused container continue. Succeeds if it is not paused, or does not exist.
    fn unpause(&self, id: &RuntimeId) -> Reply<'_, ()>;

    /// Removes a container, also a running one, and its anonymous volumes if `anonymous_volumes` is set.
    fn remove(&self, id: &RuntimeId, anonymous_volumes: bool) -> Reply<'_, ()>;

    /// Renames a container.
    fn rename(&self, id: &RuntimeId, name: &ContainerName) -> Reply<'_, ()>;

    /// The runtime's full description of a container, in the runtime's format.
    fn inspect(&self, id: &RuntimeId) -> Reply<'_, serde_json::Value>;

    /// The lines of a container's output.
    fn logs(
        &self,
        id: &RuntimeId,
        request: LogsRequest,
    ) -> BoxStream<'static, Result<LogLine, RuntimeError>>;

    /// Runs a command in a container.
    fn exec(&self, id: &RuntimeId, request: ExecRequest) -> Reply<'_, ExecSession>;

    /// Runs a command like [`Self::exec`], and hangs up its terminal when the guard of `terminal` is dropped. Only a
    /// runtime that runs no commands keeps this default.
    #[doc(hidden)]
    fn exec_in_terminal(
        &self,
        id: &RuntimeId,
        request: ExecRequest,
        _terminal: Terminal,
    ) -> Reply<'_, ExecSession> {
        self.exec(id, request)
    }

    /// Attaches to a container's main process. The output begins with what it writes from now on.
    fn attach(&self, id: &RuntimeId, request: AttachRequest) -> Reply<'_, Session>;

    /// The resource usage of a container, about once a second.
    fn stats(&self, id: &RuntimeId) -> BoxStream<'static, Result<ContainerStats, RuntimeError>>;

    /// The processes of a container.
    fn top(&self, id: &RuntimeId, ps_arguments: &str) -> Reply<'_, ProcessList>;

    /// Packs a path of a container's file system into a tar stream.
    fn copy_out(
        &self,
        id: &RuntimeId,
        path: &str,
    ) -> BoxStream<'static, Result<Bytes, RuntimeError>>;

    /// Unpacks a tar stream into a directory of a container.
    fn copy_in(
        &self,
        id: &RuntimeId,
        directory: &str,
        tar: BoxStream<'static, Result<Bytes, std::io::Error>>,
    ) -> Reply<'_, ()>;

    /// Prepares the sandbox of a container, a network namespace that outlives its processes, and returns how the
    /// container gets into it. If the runtime needs a pause container for that, it is started.
    fn ensure_sandbox(&self, request: &SandboxRequest) -> Reply<'_, Sandbox>;

    /// The running pause container that holds the network namespace of a container, if there is one.
    fn find_pause_container(&self, container: ContainerId) -> Reply<'_, Option<PauseContainer>>;

    /// Removes the pause container of a container, if there is one.
    fn release_sandbox(&self, container: ContainerId) -> Reply<'_, ()>;

    /// The address by which the node reaches a container, for HTTP and TCP health checks.
    fn probe_address(&self, id: &RuntimeId) -> Reply<'_, Option<std::net::IpAddr>>;
}
