//! Creates and starts containers. Each step is idempotent, so that a repeated launch continues an earlier attempt.
//!
//! A *launch* is the instruction of this node's state machine to create or start one container, with its spec, name,
//! image and address in the mesh.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::DesiredState;
use fizz_model::{ContainerName, RuntimeId, spec::MountKind};
use fizz_node::{Activity, Event, Failure, Launch, NodeView};
use fizz_runtime::{IdOffset, InspectedContainer, RuntimeError, RuntimeState, labels};
use tokio::sync::SemaphorePermit;
use tracing::{debug, warn};

use super::{
    ExecutorState,
    confined_mounts::guard_mounts,
    failure::{permanent_failure, runtime_failure},
    pull::LaunchImage,
    request, secrets,
};
use crate::{host::port_holders, tasks};

impl ExecutorState {
    /// Creates and starts a container: networks, volumes, image, files, container, start, hooks. `id` is set once the
    /// container exists.
    pub(super) async fn launch(
        self: &Arc<Self>,
        launch: &Launch,
        id: &mut Option<RuntimeId>,
    ) -> Result<(), Failure> {
        if let Some(existing) = id.clone() {
            let observed = self.runtime.observe(&existing).await.map_err(runtime_failure)?;
            if observed.is_some() {
                return self.start_if_requested(launch, &existing, None).await;
            }
        }
        let image = tokio::select! {
            image = self.ensure_images(launch) => image?,
            () = self.until_removed(launch) => return Ok(()),
        };
        // A runtime mounts the volumes when it creates a container, as it copies the image's files into them.
        self.probe_nfs_and_cifs_servers(launch).await?;
        let permit = self.workers.acquire().await;
        if !should_exist(&self.node.views.borrow(), launch) {
            return Ok(());
        }
        self.report_activity(launch, Activity::Creating).await;
        let _creation = self.inspector.creations.begin(launch.container);
        let created = self.create(launch, image).await?;
        *id = Some(created.clone());
        // Without the permit, the start would wait until all other pending containers are created.
        self.start_if_requested(launch, &created, permit).await
    }

    /// Starts an existing container: files, name, start, hooks. `permit` is that of the worker that has just created it.
    pub(super) async fn start(
        &self,
        launch: &Launch,
        id: &RuntimeId,
        permit: Option<SemaphorePermit<'_>>,
    ) -> Result<(), Failure> {
        let servers_reachable = match permit {
            // They were probed for the creation.
            Some(_) => Ok(()),
            None => self.probe_nfs_and_cifs_servers(launch).await,
        };
        let was_running = {
            let _permit = match permit {
                Some(permit) => Some(permit),
                None => self.workers.acquire().await,
            };
            if !should_run(&self.node.views.borrow(), launch) {
                return Ok(());
            }
            self.report_activity(launch, Activity::Starting).await;
            let InspectedContainer { observed, runs_oci_hook } =
                self.inspect_before_start(id).await?;
            let is_running = matches!(observed.state, RuntimeState::Running { .. });
            if !is_running {
                servers_reachable?;
                guard_mounts(launch).await?;
                self.refuse_second_writer(launch, &observed).await?;
                self.verify_data(launch).await?;
                if launch.address.is_none() && observed.lacks_network(&launch.project, &launch.spec)
                {
                    self.connect(launch, id).await?;
                }
                self.copy_file_sets(launch).await?;
                self.write_files(launch).await?;
                if observed.name != launch.name.as_str() {
                    self.claim_name(launch, id).await?;
                }
                self.attach_to_mesh(launch, runs_oci_hook).await?;
                if let Err(error) = self.runtime.start(id).await {
                    let is_about_hook =
                        runs_oci_hook && error.to_string().to_lowercase().contains("cdi");
                    let failure = runtime_failure(error);
                    if is_about_hook && !failure.is_transient && self.has_lost_oci_hook().await {
                        self.send_event(Event::OciHookLost(launch.container)).await;
                        return Err(Failure { is_transient: true, ..failure });
                    }
                    return Err(with_port_users(launch, failure).await);
                }
            }
            is_running
        };
        if was_running {
            debug!(container = %launch.name, "the container is already running");
            return Ok(());
        }
        tokio::select! {
            result = self.run_post_start_hooks(launch, id) => result,
            () = self.until_stopped_or_updated(launch) => Ok(()),
        }
    }

    async fn inspect_before_start(&self, id: &RuntimeId) -> Result<InspectedContainer, Failure> {
        let inspected = match self.runtime.docker_api() {
            Some(docker) => docker.inspect_container(id).await.map_err(runtime_failure)?,
            None => {
                let observed = self.runtime.observe(id).await.map_err(runtime_failure)?;
                observed.map(|observed| InspectedContainer { observed, runs_oci_hook: false })
            }
        };
        inspected.ok_or_else(|| {
            runtime_failure(RuntimeError::NotFound { kind: "container", name: id.to_string() })
        })
    }

    /// Connects a container to the runtime's networks, if it was disconnected from any.
    pub(super) async fn connect(&self, launch: &Launch, id: &RuntimeId) -> Result<(), Failure> {
        self.ensure_networks(launch).await?;
        let request = request::container_request(self.me, launch, vec![])?;
        self.runtime.connect(id, &request).await.map_err(runtime_failure)
    }

    async fn start_if_requested(
        &self,
        launch: &Launch,
        id: &RuntimeId,
        permit: Option<SemaphorePermit<'_>>,
    ) -> Result<(), Failure> {
        if launch.no_start { Ok(()) } else { self.start(launch, id, permit).await }
    }

    async fn create(&self, launch: &Launch, image: LaunchImage) -> Result<RuntimeId, Failure> {
        guard_mounts(launch).await?;
        self.verify_data(launch).await?;
        self.verify_read_paths(launch).await?;
        self.ensure_networks(launch).await?;
        self.ensure_volumes(launch).await?;
        // A runtime would create a directory in place of a missing file.
        self.copy_file_sets(launch).await?;
        self.require_untracked_paths(launch).await?;
        let files = self.write_files(launch).await?;
        let mut request = request::container_request(self.me, launch, files)?;
        secrets::fill_in(&mut request.spec.environment, launch, &self.node.view(), &self.vault)?;
        let mesh_range = launch.address.map(|_| self.admin.config().network.overlay);
        let variables = &launch.extension.proxy_variables;
        super::proxy_variables::add(&mut request.spec.environment, variables, mesh_range);
        let options = &mut request.spec.security.options;
        self.files.write_seccomp_profile(launch.container, options).await?;
        request.spec.image = image.name;
        if launch.has_temporary_name {
            request.name = temporary_name(launch)?;
        }
        let replaced = match &launch.replaced_container {
            Some(replaced) => Some(replaced.clone()),
            None => self.adopted_container(launch).await?,
        };
        if let Some(replaced) = &replaced
            && launch.keep_volumes
        {
            match self.runtime.inspect(replaced).await {
                Ok(inspection) => request::inherit_volumes(&mut request, &inspection),
                Err(RuntimeError::NotFound { .. }) => {}
                Err(error) => return Err(runtime_failure(error)),
            }
        }
        for (target, volume) in self.kept_anonymous_volumes(launch) {
            request::inherit_volume(&mut request, &volume, &target);
        }
        let _devices_guard = self.assign_devices(launch, &mut request).await?;
        self.set_network_namespace(launch, &image.id, &mut request).await?;
        // The runtime would create a volume that was removed while the network was prepared.
        self.verify_data(launch).await?;
        let created = self.runtime.create_with_warnings(&request).await.map_err(runtime_failure)?;
        for warning in &created.warnings {
            warn!(container = %launch.name, warning, "the runtime has created a container with a warning");
        }
        self.send_event(Event::ContainerCreated(launch.container, created.warnings)).await;
        Ok(created.id)
    }

    /// Gives a container its final name. A replacement is created with a temporary name. If an earlier container of its
    /// project still has the final name, as in a `start-first` update, that one is renamed first.
    async fn claim_name(&self, launch: &Launch, id: &RuntimeId) -> Result<(), Failure> {
        let runtime = &self.runtime;
        let mut result = runtime.rename(id, &launch.name).await;
        if !matches!(result, Err(RuntimeError::Conflict(_))) {
            return result.map_err(rename_failure);
        }
        // A replica can have several earlier containers, of which any may have the name.
        for earlier in self.earlier_containers(launch) {
            let old_name = format!("{}-{}", launch.name, short_id(&earlier.0));
            let old_name =
                old_name.parse().map_err(|error| permanent_failure(format!("{error}")))?;
            // It may have that name already, or be gone. The next step tells whether the name is free.
            if let Err(error) = runtime.rename(&earlier, &old_name).await {
                debug!(%error, container = %earlier, "an earlier container was not renamed");
            }
            result = runtime.rename(id, &launch.name).await;
            if !matches!(result, Err(RuntimeError::Conflict(_))) {
                break;
            }
        }
        result.map_err(rename_failure)
    }

    /// This node's other replicas with the name of a new one, beginning with the one that it replaces.
    fn earlier_containers(&self, launch: &Launch) -> Vec<RuntimeId> {
        let view = self.node.view();
        let others = view.state.containers_in(&launch.service.project).filter(|other| {
            other.node == view.me
                && other.name == launch.name
                && other.id != launch.container
                && other.one_off.is_none()
                && !launch.one_off
                && other.runtime_id != launch.replaced_container
        });
        let others = others.filter_map(|other| other.runtime_id.clone());
        launch.replaced_container.iter().cloned().chain(others).collect()
    }

    async fn ensure_networks(&self, launch: &Launch) -> Result<(), Failure> {
        for (key, _) in launch.spec.attachments() {
            if launch.address.is_some() && !launch.extension.engine_networks.contains(key) {
                continue;
            }
            let spec = request::find_network(launch, key)?;
            let _guard = self.resource_locks.lock(format!("network {}", spec.name)).await;
            let labels = self.labels(launch, key);
            self.runtime.ensure_network(spec, &labels).await.map_err(runtime_failure)?;
        }
        Ok(())
    }

    async fn ensure_volumes(&self, launch: &Launch) -> Result<(), Failure> {
        let mut has_volumes = false;
        for mount in &launch.spec.mounts {
            let MountKind::Volume { name: Some(key), .. } = &mount.kind else { continue };
            let spec = request::find_volume(launch, key)?;
            let _guard = self.resource_locks.lock(format!("volume {}", spec.name)).await;
            let mut labels = self.labels(launch, key);
            labels.insert(labels::VOLUME_ID.to_owned(), launch.container.to_string());
            self.runtime.ensure_volume(spec, &labels).await.map_err(runtime_failure)?;
            has_volumes = true;
        }
        if has_volumes {
            self.report_inventory().await;
        }
        Ok(())
    }

    fn labels(&self, launch: &Launch, key: &str) -> BTreeMap<String, String> {
        let label = |name: &str, value: String| (name.to_owned(), value);
        BTreeMap::from([
            label(labels::NODE, self.me.to_string()),
            label(labels::PROJECT, launch.service.project.to_string()),
            label(labels::RESOURCE, key.to_owned()),
        ])
    }

    pub(super) async fn write_files(
        &self,
        launch: &Launch,
    ) -> Result<Vec<fizz_runtime::MountedFile>, Failure> {
        let view = self.node.views.borrow().clone();
        let spec = &launch.spec;
        let has_host_ids = spec.security.userns.as_deref() == Some("host");
        let offset = if has_host_ids || (spec.configs.is_empty() && spec.secrets.is_empty()) {
            IdOffset::default()
        } else {
            self.runtime.id_offset().await.map_err(runtime_failure)?
        };
        let mut files = self.files.write(launch, &view, &self.vault, offset).await?;
        self.unpack_file_sets(launch, &mut files).await?;
        Ok(files)
    }

    /// Resolves when the service is removed, so that a launch that still waits for its image is cancelled.
    async fn until_removed(&self, launch: &Launch) {
        self.until(|view| !should_exist(view, launch)).await;
    }

    /// Resolves when the service is stopped or gets another template (container definition). The node neither stops nor
    /// replaces a container during its launch, so a hook that never ends would hold back both.
    async fn until_stopped_or_updated(&self, launch: &Launch) {
        let template = |view: &NodeView| {
            view.state.services().get(&launch.service).map(|service| service.template.hash)
        };
        let before = template(&self.node.views.borrow());
        self.until(|view| {
            !should_run(view, launch) || (!launch.one_off && template(view) != before)
        })
        .await;
    }

    async fn until(&self, condition: impl Fn(&NodeView) -> bool + Send + Sync) {
        let mut view = self.node.views.clone();
        // An error means that the daemon stops.
        if view.wait_for(|view| condition(view)).await.is_err() {
            std::future::pending().await
        }
    }

    pub(super) async fn report_activity(&self, launch: &Launch, activity: Activity) {
        self.send_event(Event::OperationProgressed(launch.container, activity)).await;
    }
}

/// Whether the container should still exist. The service's desired state may have changed since the node
/// requested the launch.
fn should_exist(view: &NodeView, launch: &Launch) -> bool {
    match view.state.services().get(&launch.service).map(|service| service.desired_state) {
        Some(DesiredState::Run | DesiredState::Stop) => true,
        Some(DesiredState::RemoveContainers { .. }) => launch.one_off,
        Some(DesiredState::DeleteService { .. }) | None => false,
    }
}

/// Whether the container should still run.
fn should_run(view: &NodeView, launch: &Launch) -> bool {
    let desired_state =
        view.state.services().get(&launch.service).map(|service| service.desired_state);
    desired_state == Some(DesiredState::Run) || (launch.one_off && should_exist(view, launch))
}

/// Adds the programs that use the container's host ports to a failure. Runtimes only report that a port is in use.
async fn with_port_users(launch: &Launch, failure: Failure) -> Failure {
    let ports = launch.spec.host_ports(launch.address.is_some());
    let ports: Vec<_> = ports.map(|(spec, port)| (spec.protocol, spec.host_ip, port)).collect();
    let programs = tasks::blocking(move || {
        let listeners = port_holders::Listeners::read();
        let mut text = String::new();
        for (protocol, address, port) in ports {
            if let Some(program) = listeners.port_holder(protocol, address, port, false) {
                text += &format!("; port {port} on this node is in use by {program}");
            }
        }
        text
    });
    let programs = programs.await.unwrap_or_default();
    Failure { reason: format!("{}{programs}", failure.reason).into(), ..failure }
}

/// The failure for a name that the container could not get. It is transient if another container of the service has the
/// name, as that one is being removed.
fn rename_failure(error: RuntimeError) -> Failure {
    let is_conflict = matches!(error, RuntimeError::Conflict(_));
    let failure = runtime_failure(error);
    Failure { is_transient: is_conflict || failure.is_transient, ..failure }
}

/// The name of a replacement container until it gets its final name. It depends only on the launch, so that a repeated
/// launch finds the container.
fn temporary_name(launch: &Launch) -> Result<ContainerName, Failure> {
    let name = format!("{}-{}", launch.name, launch.container.short());
    name.parse().map_err(|error| permanent_failure(format!("{error}")))
}

/// The first 12 characters of a container's id, as Docker shows it.
fn short_id(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

#[cfg(test)]
mod tests {
    use fizz_cluster::state::{ClusterState, EncodingVersion, NodeRecord, WriterId};
    use fizz_model::{MonotonicTime, NodeId, NodeState, WallTime};
    use fizz_node::{
        DeployRequest, DownRequest, Effect, Node, Now, Request, RequestId, ServiceVerb,
    };
    use serde_json::json;

    use super::*;

    const NOW: Now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };

    /// A node that has requested a launch, which the executor has not carried out yet.
    fn node_with_pending_launch() -> (Node, Launch) {
        let name = "here".parse().unwrap();
        let record = NodeRecord {
            writer: WriterId(1),
            version: EncodingVersion::NEWEST.advertised_version("0"),
            cpus: 1,
            memory_bytes: 1 << 30,
            ..NodeRecord::without_machine_facts(name, NodeState::Alive, WallTime(0))
        };
        let mut node = Node::new(NodeId(1), record, ClusterState::new(WriterId(1)), 1);
        let model = json!({"name": "shop", "services": {"web": {"image": "web"}},
            "networks": {"default": {"name": "shop_default"}}});
        let up = Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }));
        let events = [
            Event::RuntimeFound("docker 28".into()),
            Event::ContainersListed(vec![], BTreeMap::new()),
            Event::Requested(RequestId(1), up),
        ];
        // The node may leave decoding and reconciling to later steps.
        let ticks = std::iter::repeat_with(|| Event::Tick).take(10);
        for event in events.into_iter().chain(ticks) {
            for effect in node.handle(event, NOW) {
                if let Effect::Launch(launch) = effect {
                    return (node, *launch);
                }
            }
        }
        panic!("the node requested no launch");
    }

    /// Whether a pending container is still created, and whether it is started, after this request.
    fn is_created_and_started_after(request: Request, one_off: bool) -> (bool, bool) {
        let (mut node, mut launch) = node_with_pending_launch();
        launch.base.one_off = one_off;
        let before = node.view();
        assert!(should_exist(&before, &launch) && should_run(&before, &launch));
        drop(node.handle(Event::Requested(RequestId(2), request), NOW));
        let after = node.view();
        (should_exist(&after, &launch), should_run(&after, &launch))
    }

    #[test]
    fn down_cancels_a_pending_launch() {
        for one_off in [false, true] {
            let down = Request::Down(DownRequest {
                project: "shop".parse().unwrap(),
                services: vec![],
                volumes: false,
                images: None,
                grace: None,
            });
            assert_eq!(is_created_and_started_after(down, one_off), (false, false));
        }
    }

    #[test]
    fn stop_and_rm_cancel_the_start_of_a_replica_but_not_of_a_one_off_container() {
        let request = |verb| Request::Services("shop".parse().unwrap(), vec![], verb);
        let stop = || request(ServiceVerb::Stop(None));
        let remove = || request(ServiceVerb::Remove { force: true, volumes: false });
        assert_eq!(is_created_and_started_after(stop(), false), (true, false));
        assert_eq!(is_created_and_started_after(remove(), false), (false, false));
        assert_eq!(is_created_and_started_after(stop(), true), (true, true));
        assert_eq!(is_created_and_started_after(remove(), true), (true, true));
    }
}
