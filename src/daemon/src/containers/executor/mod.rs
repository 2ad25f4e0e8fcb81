//! The executor: carries out the node's effects on the container runtime and the disk.
//!
//! It makes no decisions and keeps no state. Every step is idempotent, so that a restarted daemon can repeat it. Each
//! operation on a container ends in exactly one [`Event::OperationFinished`], unless the daemon stops.

mod cleanup;
mod cluster_image;
mod compose;
mod confined_mounts;
mod data;
mod devices;
mod draining;
mod failure;
mod file_sets;
mod files;
mod hooks;
mod image_audit;
mod launch;
mod login;
mod masks;
mod network_volumes;
mod pinned_image;
mod proxy_variables;
mod pull;
mod request;
mod secrets;
mod sandbox;
mod shared_pulls;
mod start_check;
mod traefik;
mod workers;

use std::sync::Arc;

use fizz_api::EventLog;
use fizz_model::{ContainerId, Millis, NodeId, RuntimeId, spec::HookSpec};
use fizz_node::{Effect, Event, Failure, Observation};
use fizz_registry::NodeImages;
use fizz_runtime::{KeyedLocks, Runtime, RuntimeError};

pub(crate) use image_audit::ImageAudit;
pub(crate) use login::Logins;
pub(crate) use masks::mask_owner;

use super::{
    container_inspector::ContainerInspector, oci_hook::OciHookServer, pull_times::PullTimes,
};
use crate::{
    clock::Clock,
    data::data_watcher::DataWatcher,
    file_sets::FileSets,
    history::Recorder,
    members::{ClusterAdmin, Peers},
    mesh::MeshController,
    node_handle::NodeHandle,
    services::Services,
    shared_vault::SharedVault,
    tasks::Tasks,
};
use failure::{permanent_failure, runtime_failure};
use files::MountFiles;
use shared_pulls::SharedPulls;
use workers::Workers;

/// The largest number of concurrent operations. Most of them wait for images or for containers to stop.
const OPERATIONS_MAX: usize = 512;

/// How many services have their images pulled ahead of a failover at the same time.
const PREFETCHES_MAX: usize = 4;

/// Carries out effects. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Executor(Arc<ExecutorState>);

struct ExecutorState {
    me: NodeId,
    clock: Clock,
    node: NodeHandle,
    runtime: Arc<dyn Runtime>,
    mesh: Option<MeshController>,
    oci_hook: Option<Arc<OciHookServer>>,
    peers: Peers,
    admin: Arc<ClusterAdmin>,
    data: Arc<DataWatcher>,
    images: NodeImages,
    inspector: Arc<ContainerInspector>,
    vault: Arc<SharedVault>,
    logins: Logins,
    pull_times: Arc<PullTimes>,
    /// Receives the events of pulls and removals.
    log: Arc<EventLog>,
    /// Saves the logs of containers before they are removed.
    recorder: Arc<Recorder>,
    files: MountFiles,
    file_sets: Arc<FileSets>,
    pulls: SharedPulls,
    /// Each container has one operation at a time.
    container_locks: KeyedLocks<ContainerId>,
    /// Each network and volume has one operation at a time.
    resource_locks: KeyedLocks<String>,
    workers: Workers,
    tasks: Tasks,
    prefetches: Tasks,
}

/// An operation on a container.
enum Operation {
    Launch(Box<fizz_node::Launch>),
    Start(Box<fizz_node::Launch>),
    Reconnect(Box<fizz_node::Launch>),
    Stop { id: RuntimeId, hooks: Vec<HookSpec>, grace: Option<Millis>, drain: Option<Millis> },
    Remove { id: Option<RuntimeId>, volumes: bool },
}

impl Executor {
    pub(crate) fn new(services: &Services, tasks: &Tasks) -> Self {
        let config = &services.config;
        Self(Arc::new(ExecutorState {
            me: services.me,
            clock: services.clock,
            node: services.node.clone(),
            runtime: Arc::clone(&services.runtime),
            mesh: services.mesh.clone(),
            oci_hook: services.oci_hook.clone(),
            peers: services.peers.clone(),
            admin: Arc::clone(&services.admin),
            data: Arc::clone(&services.data),
            images: services.images.clone(),
            inspector: Arc::clone(&services.inspector),
            vault: Arc::clone(&services.vault),
            logins: Logins::new(services),
            pull_times: Arc::clone(&services.pull_times),
            log: Arc::clone(&services.log),
            recorder: Arc::clone(&services.recorder),
            files: MountFiles::new(&config.data_dir, &config.run_dir),
            file_sets: Arc::new(FileSets::new(services)),
            pulls: SharedPulls::default(),
            container_locks: KeyedLocks::default(),
            resource_locks: KeyedLocks::default(),
            workers: Workers::of_machine(),
            tasks: tasks.group(OPERATIONS_MAX),
            prefetches: tasks.group(PREFETCHES_MAX),
        }))
    }

    pub(crate) fn file_sets(&self) -> Arc<FileSets> {
        Arc::clone(&self.0.file_sets)
    }

    /// Removes the networks and the volumes of a project that has no containers on this node.
    pub(crate) async fn tear_down_with_volumes(
        &self,
        project: &fizz_model::ProjectName,
    ) -> Result<(), String> {
        self.0.tear_down(project, true, &[]).await.map_err(|failure| failure.reason.to_string())
    }

    /// Starts to carry out an effect. The result is sent to the node as an event. Effects that need no runtime are
    /// ignored, as the event loop handles them.
    pub(crate) fn execute(&self, effect: Effect) {
        match effect {
            Effect::Launch(launch) => {
                self.spawn_operation(launch.container, Operation::Launch(launch))
            }
            Effect::Start(launch) => {
                self.spawn_operation(launch.container, Operation::Start(launch))
            }
            Effect::ReconnectNetworks(launch) => {
                self.spawn_operation(launch.container, Operation::Reconnect(launch))
            }
            Effect::Stop { container, runtime_id: id, hooks, grace, drain } => {
                self.spawn_operation(container, Operation::Stop { id, hooks, grace, drain });
            }
            Effect::Signal { container, runtime_id: id, signal } => {
                let inner = Arc::clone(&self.0);
                self.0.tasks.spawn("signal", async move {
                    // This does not wait for the container's lock, as a stop that hangs holds it.
                    if let Err(error) = inner.runtime.kill(&id, &signal).await {
                        tracing::warn!(%container, signal, %error, "can't send the signal");
                    }
                    if let Ok(observation) = inner.inspector.inspect(&id).await {
                        inner.send_event(Event::ContainerObserved(container, observation)).await;
                    }
                });
            }
            Effect::Remove { container, runtime_id: id, volumes } => {
                self.spawn_operation(container, Operation::Remove { id, volumes });
            }
            Effect::TearDown { project, volumes, images } => {
                let inner = Arc::clone(&self.0);
                self.0.tasks.spawn("tear down", async move {
                    let result = inner.tear_down(&project, volumes, &images).await;
                    inner.send_event(Event::TornDown(project, result)).await;
                });
            }
            Effect::ReattachOverlay { container, address } => {
                let inner = Arc::clone(&self.0);
                self.0.tasks.spawn("reattach", async move {
                    let _guard = inner.container_locks.lock(container).await;
                    match inner.reattach(container, address).await {
                        Ok(()) => tracing::debug!(%container, %address, "reattached the container to the mesh"),
                        Err(error) => tracing::warn!(%container, %error, "can't assign the container's new address"),
                    }
                });
            }
            Effect::Inspect(container, id) => {
                let inner = Arc::clone(&self.0);
                self.0.tasks.spawn("inspect", async move {
                    // If the runtime does not answer, the task that follows its events (`observer`) reports that.
                    if let Ok(observation) = inner.inspector.inspect(&id).await {
                        inner.send_event(Event::ContainerObserved(container, observation)).await;
                    }
                });
            }
            Effect::PrefetchImage(service) => {
                self.0.prefetches.spawn("prefetch", Arc::clone(&self.0).prefetch_images(service));
            }
            Effect::Persist(_)
            | Effect::Reply(..)
            | Effect::Notify(_)
            | Effect::Probe { .. }
            | Effect::ProbePrimary { .. }
            | Effect::Send { .. }
            | Effect::Fetch(_)
            | Effect::UnwrapKey(..)
            | Effect::WrapKey(..)
            | Effect::RotateKey
            | Effect::Reconnect(_)
            | Effect::RestartAbove(_)
            | Effect::FetchLockKey(_)
            | Effect::SetSecretsKey(_)
            | Effect::LeftCluster => {}
        }
    }

    fn spawn_operation(&self, container: ContainerId, operation: Operation) {
        let inner = Arc::clone(&self.0);
        self.0.tasks.spawn("operation", async move {
            let _guard = inner.container_locks.lock(container).await;
            let (result, observation) = inner.run_operation(container, operation).await;
            inner.send_event(Event::OperationFinished(container, result, observation)).await;
        });
    }
}

impl ExecutorState {
    async fn run_operation(
        self: &Arc<Self>,
        container: ContainerId,
        operation: Operation,
    ) -> (Result<(), Failure>, Option<Observation>) {
        let runtime = &self.runtime;
        let (id, result) = match operation {
            Operation::Launch(launch) => {
                let mut id = launch.runtime_id.clone();
                let result = self.launch(&launch, &mut id).await;
                (id, result)
            }
            Operation::Start(launch) => {
                let result = match &launch.runtime_id {
                    Some(id) => self.start(&launch, id, None).await,
                    None => Err(permanent_failure("it has not been created yet")),
                };
                (launch.runtime_id.clone(), result)
            }
            Operation::Reconnect(launch) => {
                let result = match &launch.runtime_id {
                    Some(id) => self.connect(&launch, id).await,
                    None => Err(permanent_failure("it has not been created yet")),
                };
                (launch.runtime_id.clone(), result)
            }
            Operation::Stop { id, hooks, grace, drain } => {
                if let Some(drain) = drain {
                    self.drain(container, drain).await;
                }
                self.run_pre_stop_hooks(container, &id, &hooks, grace).await;
                let result = runtime
                    .stop(&id, grace)
                    .await
                    .or_else(ignore_not_found)
                    .map_err(runtime_failure);
                self.report_data_of(container).await;
                (Some(id), result)
            }
            Operation::Remove { id, volumes } => {
                self.report_data_of(container).await;
                if let Some(id) = &id {
                    self.recorder.before_removal(container, id, &self.tasks).await;
                }
                let result = self.remove_container(container, id, volumes).await;
                let observation = result.is_ok().then(Observation::default);
                return (result, observation);
            }
        };
        if result.as_ref().is_err_and(|error| !error.is_transient) {
            // Another program may use the container's name or port. Then the container must move to another node.
            self.report_inventory().await;
        }
        let observation = match id {
            Some(id) => self.inspector.inspect(&id).await.ok(),
            None => None,
        };
        (result, observation)
    }

    async fn remove_container(
        &self,
        container: ContainerId,
        id: Option<RuntimeId>,
        volumes: bool,
    ) -> Result<(), Failure> {
        let _permit = self.workers.acquire().await;
        let runtime = &self.runtime;
        let id = match id {
            Some(id) => Some(id),
            None => self.find_container(container).await.map_err(runtime_failure)?,
        };
        if let Some(id) = id {
            let removal = if volumes {
                self.remove_with_volumes(container, &id).await
            } else {
                runtime.remove(&id, false).await
            };
            removal.or_else(ignore_not_found).map_err(runtime_failure)?;
        }
        self.release_network_namespace(container).await?;
        self.files.remove(container).await
    }

    /// The runtime's id of a container, if it exists.
    async fn find_container(
        &self,
        container: ContainerId,
    ) -> Result<Option<RuntimeId>, RuntimeError> {
        if let Some(docker) = self.runtime.docker_api() {
            return docker.find_container(self.me, container).await;
        }
        let containers = self.runtime.list_containers(self.me).await?;
        let found = containers.into_iter().find(|observed| observed.container == container);
        Ok(found.map(|observed| observed.runtime_id))
    }

    /// Reports this machine's inventory to the node: volumes, images, and the ports and names that other programs use.
    async fn report_inventory(&self) {
        // The observer reports a runtime that does not answer.
        if let Ok(inventory) = self.inspector.inventory().await {
            self.send_event(Event::NodeInventory(inventory)).await;
        }
    }

    async fn send_event(&self, event: Event) {
        // When the daemon stops, events are no longer received.
        let _ = self.node.events.send(event).await;
    }
}

/// Treats an object that does not exist as removed.
fn ignore_not_found(error: RuntimeError) -> Result<(), RuntimeError> {
    if matches!(error, RuntimeError::NotFound { .. }) { Ok(()) } else { Err(error) }
}
