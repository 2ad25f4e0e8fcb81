//! Docker from 20.10 on (API 1.41, in Debian 12), through the `bollard` crate; and Podman from 4.0 on, whose service
//! supports the same API.
//!
//! Most files handle one kind of the engine's objects. If an engine is too old for a setting, the request is refused
//! with the engine's version and the required one; nothing is ignored silently. Every request has a timeout, after
//! which the engine is [`RuntimeError::Unreachable`]. Streams of logs and events have no timeout, because they may be
//! idle for any time.

mod archive;
mod build;
mod build_query;
mod buildkit;
mod compose;
mod connect;
mod containers;
mod create;
mod errors;
mod events;
mod flavour;
mod frames;
mod handle;
mod oci_hook;
mod http_client;
mod freezer;
mod images;
mod listing;
mod log_config;
mod logs;
mod lookups;
mod info;
mod inventory;
mod network_settings;
mod networks;
mod observed;
mod pause_networks;
mod podman;
mod podman_cdi;
mod podman_limits;
mod podman_transfer;
mod presence;
mod sandbox;
mod sessions;
mod stats;
mod stops;
mod timestamps;
mod volumes;

use std::{collections::BTreeMap, net::IpAddr, path::PathBuf, sync::Arc};

use bytes::Bytes;
use fizz_model::{
    ContainerId, ContainerName, ImageId, Millis, NodeId, ProjectName,
    spec::{NetworkSpec, VolumeSpec},
};
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;

use self::{connect::Connection, flavour::EngineSelector};
use super::{
    AttachRequest, BuildMemory, BuildRequest, ComposeChange, ComposeContainer, ContainerStats,
    ContainerSummary, CreateContainer, CreatedContainer, Credentials, ExecRequest, ExecSession,
    IdOffset, ImageInfo, LogLine, LogsRequest, ObservedContainer, PauseContainer, ProcessList,
    Progress, Reply, Runtime, RuntimeError, RuntimeEvent, RuntimeId, RuntimeInfo, Sandbox,
    SandboxRequest, Session, Terminal, VolumeInfo, cdi::CdiDirs,
};

pub use self::{
    buildkit::confined::BuildConfinement, flavour::Flavour, handle::Docker,
    inventory::RunningContainer, observed::InspectedContainer, oci_hook::OciHook,
};

impl Docker {
    /// The engine behind a Unix socket, Docker or Podman. The first call connects to it.
    #[must_use]
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Self::find(None, Some(socket.into()))
    }

    /// The engine of this kind, or the first that answers, behind this socket or the default ones. The first call looks
    /// for it.
    #[must_use]
    pub fn find(flavour: Option<Flavour>, socket: Option<PathBuf>) -> Self {
        Self {
            connection: Arc::new(Connection::new(EngineSelector::new(flavour, socket))),
            cdi_dirs: CdiDirs::default(),
        }
    }

    /// The same runtime with other directories of CDI (Container Device Interface) specs.
    #[must_use]
    pub fn with_cdi_dirs(self, cdi_dirs: CdiDirs) -> Self {
        Self { cdi_dirs, ..self }
    }

    /// Builds an image for a client that is not trusted.
    #[doc(hidden)]
    pub fn build_confined(
        &self,
        confinement: BuildConfinement,
        request: BuildRequest,
        context: BoxStream<'static, Result<Bytes, std::io::Error>>,
        credentials: Vec<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            buildkit::confined::build(&engine, confinement, request, context, credentials, progress)
                .await
        })
    }

    /// Builds an image for a trusted client. Its commands can mount these secrets.
    #[doc(hidden)]
    pub fn build_with_secrets(
        &self,
        secrets: fizz_wire::BuildSecrets,
        limit: Option<BuildMemory>,
        request: BuildRequest,
        context: BoxStream<'static, Result<Bytes, std::io::Error>>,
        credentials: Vec<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            build::build_with_secrets(
                &engine,
                request,
                limit,
                context,
                credentials,
                secrets,
                progress,
            )
            .await
        })
    }

    /// Whether the engine is Docker or Podman.
    #[doc(hidden)]
    pub async fn flavour(&self) -> Result<Flavour, RuntimeError> {
        Ok(self.connection.engine().await?.flavour)
    }
}

impl Runtime for Docker {
    fn info(&self) -> Reply<'_, RuntimeInfo> {
        Box::pin(async {
            let engine = self.connection.engine().await?;
            let info = info::query(&engine).await?;
            let live_restore = match engine.flavour {
                Flavour::Docker => info.live_restore_enabled.unwrap_or(false),
                // Each container has a conmon process of its own, and does not need the service.
                Flavour::Podman => true,
            };
            Ok(RuntimeInfo {
                name: engine.flavour.name(),
                version: info.server_version.unwrap_or_else(|| engine.version.clone()),
                api_version: engine.api.to_string(),
                os: info.os_type.unwrap_or_default(),
                architecture: info.architecture.unwrap_or_default(),
                cpus: info.ncpu.and_then(|count| u32::try_from(count).ok()).unwrap_or(0),
                memory_bytes: images::positive(info.mem_total).unwrap_or(0),
                live_restore,
                root: info.docker_root_dir.unwrap_or_default(),
                oci_runtimes: info.runtimes.unwrap_or_default().into_keys().collect(),
            })
        })
    }

    fn id_offset(&self) -> Reply<'_, IdOffset> {
        Box::pin(async { info::id_offset(&*self.connection.engine().await?).await })
    }

    fn image_store_directories(&self) -> Reply<'_, Vec<PathBuf>> {
        Box::pin(async { info::image_store_directories(&*self.connection.engine().await?).await })
    }

    fn docker_api(&self) -> Option<&Docker> {
        Some(self)
    }

    fn list_containers(&self, node: NodeId) -> Reply<'_, Vec<ObservedContainer>> {
        Box::pin(async move { containers::list(&*self.connection.engine().await?, node).await })
    }

    fn container_summaries(&self) -> Reply<'_, Vec<ContainerSummary>> {
        Box::pin(async move { containers::summaries(&*self.connection.engine().await?).await })
    }

    fn compose_containers(&self, project: &ProjectName) -> Reply<'_, Vec<ComposeContainer>> {
        let project = project.clone();
        Box::pin(async move { compose::list(&*self.connection.engine().await?, &project).await })
    }

    fn change_compose_container(&self, id: &RuntimeId, change: ComposeChange) -> Reply<'_, ()> {
        self.connection.set_aside.note_creation();
        let id = id.clone();
        Box::pin(
            async move { compose::change(&*self.connection.engine().await?, &id.0, change).await },
        )
    }

    fn observe(&self, id: &RuntimeId) -> Reply<'_, Option<ObservedContainer>> {
        let id = id.clone();
        Box::pin(async move { containers::observe(&*self.connection.engine().await?, &id.0).await })
    }

    fn events(&self, node: NodeId) -> BoxStream<'static, Result<RuntimeEvent, RuntimeError>> {
        events::events(self.connection.clone(), node)
    }

    fn pull(
        &self,
        image: &str,
        platform: Option<&str>,
        credentials: Option<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        let image = image.to_owned();
        let platform = platform.map(str::to_owned);
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            images::pull(&engine, &image, platform.as_deref(), credentials, progress).await
        })
    }

    fn push(
        &self,
        image: &str,
        credentials: Option<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        let image = image.to_owned();
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            images::push(&engine, &image, credentials, progress).await
        })
    }

    fn build(
        &self,
        request: BuildRequest,
        context: BoxStream<'static, Result<Bytes, std::io::Error>>,
        credentials: Vec<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            build::build(&engine, request, None, context, credentials, progress).await
        })
    }

    fn build_within(
        &self,
        limit: BuildMemory,
        request: BuildRequest,
        context: BoxStream<'static, Result<Bytes, std::io::Error>>,
        credentials: Vec<Credentials>,
        progress: mpsc::Sender<Progress>,
    ) -> Reply<'_, ImageId> {
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            build::build(&engine, request, Some(limit), context, credentials, progress).await
        })
    }

    fn image(&self, reference: &str) -> Reply<'_, Option<ImageInfo>> {
        let reference = reference.to_owned();
        Box::pin(async move { images::image(&*self.connection.engine().await?, &reference).await })
    }

    fn image_names(&self) -> Reply<'_, Vec<String>> {
        Box::pin(async { images::tagged_names(&*self.connection.engine().await?).await })
    }

    fn tag_image(&self, reference: &str, name: &str) -> Reply<'_, ()> {
        let reference = reference.to_owned();
        let name = name.to_owned();
        Box::pin(
            async move { images::tag(&*self.connection.engine().await?, &reference, &name).await },
        )
    }

    fn remove_image(&self, reference: &str) -> Reply<'_, ()> {
        let reference = reference.to_owned();
        Box::pin(async move { images::remove(&*self.connection.engine().await?, &reference).await })
    }

    fn remove_image_and_build_cache(&self, reference: &str) -> Reply<'_, ()> {
        let reference = reference.to_owned();
        Box::pin(async move {
            buildkit::cache::remove_with_image(&*self.connection.engine().await?, &reference).await
        })
    }

    fn trim_build_cache(&self) -> Reply<'_, u64> {
        Box::pin(async { buildkit::cache::trim(&*self.connection.engine().await?).await })
    }

    fn ensure_network(
        &self,
        spec: &NetworkSpec,
        labels: &BTreeMap<String, String>,
    ) -> Reply<'_, ()> {
        let spec = spec.clone();
        let labels = labels.clone();
        Box::pin(async move {
            networks::ensure(&*self.connection.engine().await?, &spec, &labels).await
        })
    }

    fn remove_network(&self, name: &str) -> Reply<'_, ()> {
        let name = name.to_owned();
        Box::pin(async move { networks::remove(&*self.connection.engine().await?, &name).await })
    }

    fn networks(&self, label: &str, value: &str) -> Reply<'_, Vec<String>> {
        let label = label.to_owned();
        let value = value.to_owned();
        Box::pin(
            async move { networks::list(&*self.connection.engine().await?, &label, &value).await },
        )
    }

    fn subnets(&self) -> Reply<'_, Vec<(String, String)>> {
        Box::pin(async move { networks::subnets(&*self.connection.engine().await?).await })
    }

    fn ensure_volume(&self, spec: &VolumeSpec, labels: &BTreeMap<String, String>) -> Reply<'_, ()> {
        let spec = spec.clone();
        let labels = labels.clone();
        Box::pin(
            async move { volumes::ensure(&*self.connection.engine().await?, &spec, &labels).await },
        )
    }

    fn remove_volume(&self, name: &str) -> Reply<'_, ()> {
        let name = name.to_owned();
        Box::pin(async move { volumes::remove(&*self.connection.engine().await?, &name).await })
    }

    fn volumes(&self, label: Option<(&str, &str)>) -> Reply<'_, Vec<VolumeInfo>> {
        let label = label.map(|(name, value)| (name.to_owned(), value.to_owned()));
        Box::pin(async move { volumes::list(&*self.connection.engine().await?, label).await })
    }

    fn create(&self, request: &CreateContainer) -> Reply<'_, RuntimeId> {
        let creation = self.create_with_warnings(request);
        Box::pin(async { Ok(creation.await?.id) })
    }

    fn create_with_warnings(&self, request: &CreateContainer) -> Reply<'_, CreatedContainer> {
        let request = request.clone();
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            if engine.flavour == Flavour::Podman {
                self.cdi_dirs.check(&request.spec.resources)?;
            }
            containers::create(&engine, &request).await
        })
    }

    fn connect(&self, id: &RuntimeId, request: &CreateContainer) -> Reply<'_, ()> {
        let id = id.clone();
        let request = request.clone();
        Box::pin(async move {
            containers::connect(&*self.connection.engine().await?, &id.0, &request).await
        })
    }

    fn start(&self, id: &RuntimeId) -> Reply<'_, ()> {
        super::freezer::forget_pause(&id.0);
        let id = id.clone();
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            if engine.flavour == Flavour::Podman {
                podman_cdi::write_copies(&self.cdi_dirs.read());
            }
            containers::start(&engine, &id.0).await
        })
    }

    fn stop(&self, id: &RuntimeId, grace: Option<Millis>) -> Reply<'_, ()> {
        let id = id.clone();
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            // Podman refuses to stop a paused container.
            if engine.flavour == Flavour::Podman
                && containers::observe(&engine, &id.0).await?.is_some_and(|it| it.is_paused())
            {
                freezer::set_paused(&engine, &id.0, false).await?;
            }
            containers::stop(&engine, &id.0, grace).await
        })
    }

    fn kill(&self, id: &RuntimeId, signal: &str) -> Reply<'_, ()> {
        let id = id.clone();
        let signal = signal.to_owned();
        Box::pin(async move {
            containers::kill(&*self.connection.engine().await?, &id.0, &signal).await
        })
    }

    fn pause(&self, id: &RuntimeId) -> Reply<'_, ()> {
        let id = id.clone();
        Box::pin(super::freezer::pause(id.to_string(), async move {
            freezer::set_paused(&*self.connection.engine().await?, &id.0, true).await
        }))
    }

    fn unpause(&self, id: &RuntimeId) -> Reply<'_, ()> {
        let id = id.clone();
        Box::pin(super::freezer::unpause(id.to_string(), async move {
            freezer::set_paused(&*self.connection.engine().await?, &id.0, false).await
        }))
    }

    fn remove(&self, id: &RuntimeId, anonymous_volumes: bool) -> Reply<'_, ()> {
        let id = id.clone();
        Box::pin(async move {
            containers::remove(&*self.connection.engine().await?, &id.0, anonymous_volumes).await
        })
    }

    fn rename(&self, id: &RuntimeId, name: &ContainerName) -> Reply<'_, ()> {
        let id = id.clone();
        let name = name.clone();
        Box::pin(async move {
            containers::rename(&*self.connection.engine().await?, &id.0, &name).await
        })
    }

    fn inspect(&self, id: &RuntimeId) -> Reply<'_, serde_json::Value> {
        let id = id.clone();
        Box::pin(
            async move { containers::inspect_raw(&*self.connection.engine().await?, &id.0).await },
        )
    }

    fn logs(
        &self,
        id: &RuntimeId,
        request: LogsRequest,
    ) -> BoxStream<'static, Result<LogLine, RuntimeError>> {
        logs::logs(self.connection.clone(), id.clone(), request)
    }

    fn exec(&self, id: &RuntimeId, request: ExecRequest) -> Reply<'_, ExecSession> {
        let id = id.clone();
        Box::pin(super::freezer::exec(id.to_string(), async move {
            Ok(sessions::exec(self.connection.engine().await?, &id, request).await?.session)
        }))
    }

    fn exec_in_terminal(
        &self,
        id: &RuntimeId,
        request: ExecRequest,
        terminal: Terminal,
    ) -> Reply<'_, ExecSession> {
        let connection = self.connection.clone();
        let container = id.clone();
        let start =
            async move { sessions::exec(connection.engine().await?, &container, request).await };
        Box::pin(super::freezer::exec(id.to_string(), terminal.run(id.clone(), start)))
    }

    fn attach(&self, id: &RuntimeId, request: AttachRequest) -> Reply<'_, Session> {
        let id = id.clone();
        Box::pin(
            async move { sessions::attach(self.connection.engine().await?, &id, request).await },
        )
    }

    fn stats(&self, id: &RuntimeId) -> BoxStream<'static, Result<ContainerStats, RuntimeError>> {
        stats::stats(self.connection.clone(), id.clone())
    }

    fn top(&self, id: &RuntimeId, ps_arguments: &str) -> Reply<'_, ProcessList> {
        let id = id.clone();
        let arguments = ps_arguments.to_owned();
        Box::pin(async move {
            containers::top(&*self.connection.engine().await?, &id.0, arguments).await
        })
    }

    fn copy_out(
        &self,
        id: &RuntimeId,
        path: &str,
    ) -> BoxStream<'static, Result<Bytes, RuntimeError>> {
        archive::copy_out(self.connection.clone(), id.clone(), path.to_owned())
    }

    fn copy_in(
        &self,
        id: &RuntimeId,
        directory: &str,
        tar: BoxStream<'static, Result<Bytes, std::io::Error>>,
    ) -> Reply<'_, ()> {
        let id = id.clone();
        let directory = directory.to_owned();
        Box::pin(async move { archive::copy_in(&self.connection, &id, &directory, tar).await })
    }

    fn ensure_sandbox(&self, request: &SandboxRequest) -> Reply<'_, Sandbox> {
        let request = request.clone();
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            match engine.flavour {
                Flavour::Docker => {
                    self.connection.pause_containers.note_creation();
                    Ok(Sandbox::PauseContainer(sandbox::ensure(&engine, &request).await?))
                }
                Flavour::Podman => Ok(Sandbox::CallerProvided),
            }
        })
    }

    fn find_pause_container(&self, container: ContainerId) -> Reply<'_, Option<PauseContainer>> {
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            match engine.flavour {
                Flavour::Docker => sandbox::find(&engine, container).await,
                Flavour::Podman => Ok(None),
            }
        })
    }

    fn release_sandbox(&self, container: ContainerId) -> Reply<'_, ()> {
        Box::pin(async move {
            let engine = self.connection.engine().await?;
            if engine.flavour == Flavour::Docker
                && self.connection.pause_containers.is_possible(sandbox::has_any(&engine)).await?
            {
                sandbox::release(&engine, container).await?;
            }
            Ok(())
        })
    }

    fn probe_address(&self, id: &RuntimeId) -> Reply<'_, Option<IpAddr>> {
        let id = id.clone();
        Box::pin(async move {
            containers::probe_address(&*self.connection.engine().await?, &id.0).await
        })
    }
}
