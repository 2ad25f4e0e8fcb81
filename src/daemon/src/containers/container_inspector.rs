//! Inspects containers, the health checks of their images, and this node's *inventory*: the volumes, bind-mounted
//! paths, built images and devices that it has. The node *advertises* these in its replicated record, so that services
//! are placed where their data is.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use fizz_cluster::state::{DesiredState, Template};
use fizz_io::lock;
use fizz_model::{
    ENGINE_NETWORKS_MAX, ImageId, LocalResource, NodeId, ObservedContainer, PathContent,
    ProjectName, RuntimeId, RuntimeState, is_path,
    spec::{HealthSpec, ProjectSpec, is_node_local_volume},
};
use fizz_node::{Event, NodeInventory, NodeView, Observation, RuntimeRequest};
use fizz_runtime::{Flavour, Runtime, RuntimeError, VolumeInfo, is_anonymous_volume, labels};
use fizz_scheduler::{NodeDevices, TakenPortOrName, local_image_key};
use futures_util::{StreamExt, stream};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};

use super::{creations::Creations, devices::DeviceDiscovery, sandbox, taken_ports_and_names};
use crate::{
    config::Config,
    data::data_paths::{self, PathStatus},
    node_handle::NodeHandle,
};

/// The number of images whose health checks are cached. The cache never expires, as an image's id is the hash of its
/// content.
const HEALTH_CHECK_CACHE_MAX: usize = 1024;

/// The number of concurrent queries for built images, the time limit of all of them together, and how long an answer is
/// cached. There may be thousands of images, so a runtime that does not answer for all of them in time has not failed.
const IMAGE_QUERIES_MAX: usize = 8;
const IMAGES_TIMEOUT: Duration = Duration::from_secs(2);
const IMAGE_QUERY_INTERVAL: Duration = Duration::from_secs(5);

/// The exit statuses that are usual after `docker stop`: a clean end, and an end by `SIGKILL` or `SIGTERM`.
const STOP_STATUSES: [i64; 3] = [0, 137, 143];

/// Inspects containers and the inventory.
pub(crate) struct ContainerInspector {
    runtime: Arc<dyn Runtime>,
    view: watch::Receiver<Arc<NodeView>>,
    events: mpsc::Sender<Event>,
    devices: DeviceDiscovery,
    /// The last status of the advertised paths. It is kept because the node no longer advertises those on network file
    /// systems.
    path_status: Mutex<PathStatus>,
    /// When the runtime was last asked for each locally built image, and its last answer: whether it has the image.
    image_presence: Mutex<BTreeMap<ImageId, (Instant, Option<bool>)>>,
    /// A cache of the images' health checks.
    image_health: Mutex<BTreeMap<ImageId, Option<HealthSpec>>>,
    /// The containers that the executor is about to inspect.
    pub(super) creations: Creations,
}

impl ContainerInspector {
    pub(crate) fn new(config: &Config, runtime: Arc<dyn Runtime>, node: &NodeHandle) -> Self {
        Self {
            runtime,
            view: node.views.clone(),
            events: node.events.clone(),
            devices: DeviceDiscovery::new(config.devices.clone()),
            path_status: Mutex::default(),
            image_presence: Mutex::default(),
            image_health: Mutex::default(),
            creations: Creations::default(),
        }
    }

    /// Inspects one container.
    pub(crate) async fn inspect(&self, id: &RuntimeId) -> Result<Observation, RuntimeError> {
        let Some(container) = self.runtime.observe(id).await? else {
            return Ok(Observation::default());
        };
        if matches!(container.state, RuntimeState::Exited { .. })
            && self.has_mesh_address(&container)
        {
            // This must happen before the node learns that the container has exited, as its published ports then
            // forward no more packets of the container.
            sandbox::reset_connections(&*self.runtime, container.container).await;
        }
        self.report_request(&container).await?;
        let image_health = self.image_health_check(&container.image).await?;
        Ok(Observation { container: Some(Box::new(container)), image_health })
    }

    fn has_mesh_address(&self, container: &ObservedContainer) -> bool {
        container.networks.is_none() && self.view.borrow().address_plan.is_some()
    }

    /// Tells the node if a program has stopped a container that should run, or has failed to start it again. After an
    /// error the node must not learn that the container has exited, as it would restart it.
    async fn report_request(&self, container: &ObservedContainer) -> Result<(), RuntimeError> {
        if let Some(request) = self.find_request(container).await? {
            // The node no longer receives this when the daemon stops.
            drop(self.events.send(Event::RuntimeRequested(container.container, request)).await);
        }
        Ok(())
    }

    async fn find_request(
        &self,
        container: &ObservedContainer,
    ) -> Result<Option<RuntimeRequest>, RuntimeError> {
        let RuntimeState::Exited { code, oom_killed, finished_at } = container.state else {
            return Ok(None);
        };
        let Some(docker) = self.runtime.docker_api() else { return Ok(None) };
        let view = self.view.borrow().clone();
        let Some(record) = view.state.container(container.container) else { return Ok(None) };
        let service = view.state.services().get(&record.service);
        if service.is_none_or(|it| it.desired_state != DesiredState::Run) {
            return Ok(None);
        }
        let id = &container.runtime_id;
        if record.was_stopped_outside() {
            Ok(docker.has_failed_to_start(id).await?.then_some(RuntimeRequest::FailedStart))
        } else if record.may_receive_traffic() && !record.stopped_on_request {
            let was_stopped = docker.was_stopped(id, finished_at).await?;
            // If the engine can't tell, a backup tool may be copying the container's data.
            let may_be_stopped = !oom_killed && STOP_STATUSES.contains(&code);
            Ok(was_stopped.unwrap_or(may_be_stopped).then_some(RuntimeRequest::Stop(finished_at)))
        } else {
            Ok(None)
        }
    }

    /// Inspects all containers of a node.
    pub(crate) async fn inspect_all(
        &self,
        node: NodeId,
    ) -> Result<(Vec<ObservedContainer>, BTreeMap<ImageId, HealthSpec>), RuntimeError> {
        let containers = self.runtime.list_containers(node).await?;
        let mut health = BTreeMap::new();
        for container in &containers {
            self.report_request(container).await?;
            if let Some(spec) = self.image_health_check(&container.image).await? {
                health.insert(container.image.clone(), spec);
            }
        }
        Ok((containers, health))
    }

    /// The inventory: volumes, and those of the services' paths and images that are here.
    pub(crate) async fn inventory(&self) -> Result<NodeInventory, RuntimeError> {
        let inventory = self.runtime_inventory(self.taken_by_containers().await?).await?;
        Ok(self.with_paths_and_images(inventory).await)
    }

    /// Adds paths and images to the result of [`Self::runtime_inventory`]. If the disks or the runtime do not answer in
    /// time, the last answer stays valid.
    pub(crate) async fn with_paths_and_images(
        &self,
        mut inventory: NodeInventory,
    ) -> NodeInventory {
        let view = self.view.borrow().clone();
        let me = view.state.nodes().get(&view.me);
        let advertised: BTreeSet<String> =
            me.into_iter().flat_map(|node| &node.local_resources).cloned().collect();
        let images = locally_built_images(&view);
        let (missing, path_status) =
            tokio::join!(self.missing_images(&images), self.update_path_status(&advertised));
        inventory.read_paths = self.read_paths(&view).await;
        let image_presence = lock(&self.image_presence);
        for image in &images {
            let Some(resource) = local_image_key(image) else { continue };
            let was_present = image_presence.get(image).and_then(|entry| entry.1);
            if missing.contains(image) {
                inventory.missing.insert(resource);
            } else if was_present.unwrap_or_else(|| advertised.contains(&resource)) {
                inventory.images.insert(resource);
            }
        }
        inventory.missing.extend(path_status.missing.into_iter().flatten());
        inventory.network_mounts = path_status.network_paths;
        inventory
    }

    /// What the other nodes need to know of the paths that services only read. If the disks do not answer, that is what they
    /// know already.
    async fn read_paths(&self, view: &NodeView) -> BTreeMap<String, PathContent> {
        let Some(mut contents) = data_paths::contents(view.read_paths()).await else {
            let me = view.state.nodes().get(&view.me);
            let advertised = me.into_iter().flat_map(|node| &node.local_resources);
            let known = advertised.filter_map(|text| {
                let LocalResource::ReadPath(content, path) = LocalResource::parse(text) else {
                    return None;
                };
                Some((path.to_owned(), content))
            });
            return known.collect();
        };
        contents.retain(|path, content| {
            *content != PathContent::Filled || view.is_lacking_elsewhere(path)
        });
        contents
    }

    /// Checks the advertised paths, and returns their status.
    async fn update_path_status(&self, advertised: &BTreeSet<String>) -> PathStatus {
        let known_network_paths = {
            let path_status = lock(&self.path_status);
            path_status.network_paths.clone()
        };
        let paths = advertised.iter().filter(|text| is_path(text)).cloned().collect();
        let new_status = data_paths::inspect(paths, &known_network_paths).await;
        let mut path_status = lock(&self.path_status);
        if let Some(new_status) = new_status {
            let missing = new_status.missing.or_else(|| path_status.missing.take());
            *path_status = PathStatus { missing, ..new_status };
        }
        path_status.clone()
    }

    /// Asks the runtime for images, and first for those with the oldest answer. Returns the images that it does not
    /// have.
    async fn missing_images(&self, images: &BTreeSet<ImageId>) -> BTreeSet<ImageId> {
        let mut due: Vec<(Option<Instant>, ImageId)> = {
            let mut image_presence = lock(&self.image_presence);
            image_presence.retain(|image, _| images.contains(image));
            images
                .iter()
                .map(|image| (image_presence.get(image).map(|entry| entry.0), image.clone()))
                .collect()
        };
        due.retain(|(at, _)| at.is_none_or(|instant| instant.elapsed() >= IMAGE_QUERY_INTERVAL));
        due.sort();
        let missing = Mutex::new(BTreeSet::new());
        let queries = stream::iter(due).for_each_concurrent(IMAGE_QUERIES_MAX, |(_, image)| {
            let missing = &missing;
            async move {
                self.record_image_query(&image, None);
                match self.runtime.image(&image.0).await {
                    Ok(found) => {
                        self.record_image_query(&image, Some(found.is_some()));
                        if found.is_none() {
                            lock(missing).insert(image);
                        }
                    }
                    Err(error) => {
                        tracing::debug!(%image, %error, "can't check whether the runtime has the image");
                    }
                }
            }
        });
        if timeout(IMAGES_TIMEOUT, queries).await.is_err() {
            tracing::debug!("timed out checking the runtime's images");
        }
        missing.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the runtime is asked for an image, or its answer.
    fn record_image_query(&self, image: &ImageId, is_present: Option<bool>) {
        let mut image_presence = lock(&self.image_presence);
        let previous = image_presence.get(image).and_then(|entry| entry.1);
        image_presence.insert(image.clone(), (Instant::now(), is_present.or(previous)));
    }

    /// The container names and host ports that services need, but that programs other than Fizz have taken on this
    /// machine. `planned` is a project that is about to be deployed, whose needs count, too.
    pub(crate) async fn taken_ports_and_names(
        &self,
        planned: &ProjectSpec,
    ) -> Result<BTreeSet<TakenPortOrName>, RuntimeError> {
        let mut taken = self.taken_by_containers().await?;
        let view = self.view.borrow().clone();
        taken.extend(taken_ports_and_names::of_programs(&view, Some(planned)).await);
        Ok(taken)
    }

    /// The names and host ports of the containers that are not this node's.
    pub(super) async fn taken_by_containers(
        &self,
    ) -> Result<BTreeSet<TakenPortOrName>, RuntimeError> {
        let me = self.view.borrow().me;
        taken_ports_and_names::of_containers(self.runtime.as_ref(), me).await
    }

    /// The devices and the generic resources of this machine.
    pub(crate) async fn devices(&self) -> Result<NodeDevices, RuntimeError> {
        self.devices.discover(&*self.runtime).await
    }

    /// The volumes whose data is only on this machine, its devices, and the names and ports that other programs use.
    /// `taken` is the result of [`Self::taken_by_containers`].
    pub(super) async fn runtime_inventory(
        &self,
        mut taken: BTreeSet<TakenPortOrName>,
    ) -> Result<NodeInventory, RuntimeError> {
        let volumes = self.runtime.volumes(None).await?;
        let view = self.view.borrow().clone();
        let plugin_volumes = plugin_volumes(&view, &volumes);
        let local = volumes
            .into_iter()
            .filter(|volume| is_node_local_volume(Some(&volume.driver), &volume.options));
        let (project_volumes, external_volumes): (Vec<VolumeInfo>, Vec<VolumeInfo>) =
            local.partition(is_of_a_project);
        let names = |volumes: Vec<VolumeInfo>| {
            volumes.into_iter().map(|volume| volume.name).collect::<BTreeSet<_>>()
        };
        taken.extend(taken_ports_and_names::of_programs(&view, None).await);
        let mut devices = self.devices().await?;
        devices.engine_networks = self.engine_networks().await?;
        Ok(NodeInventory {
            project_volumes: names(project_volumes),
            external_volumes: names(external_volumes),
            taken_ports_and_names: taken,
            devices,
            plugin_volumes,
            ..NodeInventory::default()
        })
    }

    /// The networks of the engine that containers of the mesh can join.
    async fn engine_networks(&self) -> Result<BTreeSet<String>, RuntimeError> {
        let is_in_mesh = self.view.borrow().address_plan.is_some();
        let Some(docker) = self.runtime.docker_api() else { return Ok(BTreeSet::new()) };
        if !is_in_mesh || docker.flavour().await? != Flavour::Docker {
            return Ok(BTreeSet::new());
        }
        let names = docker.local_networks().await?;
        Ok(names.into_iter().take(ENGINE_NETWORKS_MAX).collect())
    }

    /// An image's own health check. `None` if it has none, or if the image was removed although a container uses it.
    async fn image_health_check(
        &self,
        image: &ImageId,
    ) -> Result<Option<HealthSpec>, RuntimeError> {
        let cached = lock(&self.image_health).get(image).cloned();
        if let Some(cached) = cached {
            return Ok(cached);
        }
        let health = match self.runtime.image(&image.0).await {
            Ok(found) => found.and_then(|image| image.health),
            Err(error) if error.is_unavailable() => return Err(error),
            Err(error) => {
                tracing::debug!(%image, %error, "can't read the image's health check");
                return Ok(None);
            }
        };
        let mut cache = lock(&self.image_health);
        if cache.len() >= HEALTH_CHECK_CACHE_MAX {
            cache.clear();
        }
        cache.insert(image.clone(), health.clone());
        Ok(health)
    }
}

/// Whether Fizz, Docker Compose or Swarm has created a named volume for a project. A project of that name then has its
/// data on this node.
fn is_of_a_project(volume: &VolumeInfo) -> bool {
    labels::project_of(&volume.labels).is_some() && !is_anonymous_volume(&volume.name)
}

/// The volumes that a plugin keeps on this machine, and that a project has created or uses.
fn plugin_volumes(view: &NodeView, volumes: &[VolumeInfo]) -> BTreeSet<String> {
    let is_used = |name: &str| view.projects.values().any(|it| it.volume_named(name).is_some());
    let local = volumes.iter().filter(|volume| {
        volume.driver != "local"
            && !volume.is_global
            && view.advertises_data_ties()
            && (is_of_a_project(volume) || is_used(&volume.name))
    });
    local.map(|volume| volume.name.clone()).collect()
}

/// The images that services run or have run, of all projects that build images or never pull them.
fn locally_built_images(view: &NodeView) -> BTreeSet<ImageId> {
    let needs_local_images = |project: &ProjectName| {
        view.projects.get(project).is_some_and(|project| {
            project.services.values().any(|service| service.needs_local_image())
        })
    };
    let services = view.state.services().iter().filter(|(key, _)| needs_local_images(&key.project));
    let templates = services.flat_map(|(_, service)| {
        let previous: Option<&Template> = service.previous.as_deref();
        previous.into_iter().chain([&service.template])
    });
    let versions =
        view.state.revisions().iter().filter(|(key, _)| needs_local_images(&key.project));
    let versions = versions.flat_map(|(_, revision)| revision.services.values());
    templates.chain(versions).filter_map(|template| template.image.clone()).collect()
}
