//! The sandbox of a container: its network namespace in the mesh, which is attached before the container's process starts.
//!
//! | Engine | The namespace |
//! |---|---|
//! | Podman, containerd | Fizz creates it, and the container starts in it |
//! | Docker with the [OCI hook](crate::containers::oci_hook) | Docker creates it at each start, and the OCI hook has it attached |
//! | Docker without | A pause container holds it |

use std::{collections::BTreeSet, net::Ipv4Addr, path::PathBuf};

use fizz_cluster::topology::{RESOLVER, zone::DOMAIN};
use fizz_model::{
    ContainerId, ImageId, RuntimeId,
    spec::{ContainerSpec, MountKind, NetworkMode},
};
use fizz_network::Namespace;
use fizz_node::{ENGINE_NETWORKS, Failure, Launch};
use fizz_runtime::{
    CreateContainer, Docker, Flavour, RuntimeError, Sandbox, SandboxRequest, labels,
};

use super::{
    ExecutorState,
    failure::{permanent_failure, runtime_failure},
    request,
};
use crate::{
    containers::{
        mesh_link::MeshLink,
        oci_hook::OciHookServer,
        sandbox::{namespace_name, namespace_path},
    },
    mesh::MeshController,
};

/// The option of resolv.conf(5) that makes resolvers try a name without a dot, such as a service's, before they append
/// search domains.
const NDOTS_OPTION: &str = "ndots:0";

/// An option with its default value. Without any, Docker would copy the host's, which may have `ndots`.
const NEUTRAL_OPTION: &str = "attempts:2";

/// The value in `extra_hosts` of a Compose file that means the host's address.
const HOST_GATEWAY: &str = "host-gateway";

/// The desired network namespace of a container, and its address in the mesh.
struct DesiredSandbox<'a> {
    request: SandboxRequest,
    address: Ipv4Addr,
    link: MeshLink,
    mesh: &'a MeshController,
}

impl ExecutorState {
    /// Changes the runtime's request for the container to create (`launch`), so that it starts in its network
    /// namespace.
    pub(super) async fn set_network_namespace(
        &self,
        launch: &Launch,
        image: &ImageId,
        request: &mut CreateContainer,
    ) -> Result<(), Failure> {
        let Some(desired) = self.desired_sandbox(launch).await? else { return Ok(()) };
        let DesiredSandbox { request: sandbox, link, .. } = desired;
        keep_only_engine_networks(launch, request)?;
        request.spec.labels.extend(link.to_label().map(|it| (labels::MESH_LINK.to_owned(), it)));
        if self.may_use_oci_hook(launch).await? {
            OciHookServer::add_to(&mut request.spec, launch.container, &link);
            if let Some(docker) = self.runtime.docker_api()
                && may_share_shim(launch, &request.spec)
            {
                let name = format!("fizz/{}", launch.service);
                docker.share_shim(&mut request.spec, image, name).await.map_err(runtime_failure)?;
            }
            set_names(&mut request.spec, sandbox);
        } else if link.is_beside_engine {
            // Docker's DNS server knows only the pause container's own name.
            for network in &mut request.networks {
                network.attachment.aliases.push(launch.name.to_string());
            }
            let docker = self.docker().await?.ok_or_else(|| {
                permanent_failure("only Docker can join its own networks in addition to the mesh")
            })?;
            let pause = docker.create_pause_container(&sandbox, request).await;
            join_pause_container(request, &pause.map_err(runtime_failure)?);
        } else {
            match self.runtime.ensure_sandbox(&sandbox).await.map_err(runtime_failure)? {
                Sandbox::CallerProvided => {
                    request.network_namespace = Some(ensure_namespace(launch.container)?);
                    set_names(&mut request.spec, sandbox);
                }
                Sandbox::PauseContainer(pause) => join_pause_container(request, &pause.id),
            }
        }
        Ok(())
    }

    /// Makes sure that a container's process starts in a namespace that is attached to the mesh.
    pub(super) async fn attach_to_mesh(
        &self,
        launch: &Launch,
        runs_oci_hook: bool,
    ) -> Result<(), Failure> {
        if runs_oci_hook
            && let Some(address) = launch.address
            && let Some(mesh) = &self.mesh
            && let Some(oci_hook) = &self.oci_hook
        {
            oci_hook.install().await.map_err(runtime_failure)?;
            // An OCI hook that waits would block the other containers of its shim.
            let configured = mesh.attachments().wait_until_configured(address).await;
            return configured.map(drop).map_err(transient_failure);
        }
        let Some(desired) = self.desired_sandbox(launch).await? else { return Ok(()) };
        let DesiredSandbox { request, address, link, mesh } = desired;
        if launch.extension.has_fixed_engine_address(&launch.spec) {
            self.take_addresses_of_predecessors(launch).await?;
        }
        let namespace =
            match self.runtime.ensure_sandbox(&request).await.map_err(runtime_failure)? {
                Sandbox::CallerProvided => ensure_namespace(launch.container)?,
                Sandbox::PauseContainer(pause) => pause.namespace,
            };
        mesh.attachments()
            .attach(launch.container, address, &namespace, &link)
            .await
            .map_err(transient_failure)
    }

    /// Takes over the link of a running container, and attaches it again if the link does not have this address.
    pub(super) async fn reattach(
        &self,
        container: ContainerId,
        address: Ipv4Addr,
    ) -> Result<(), String> {
        let Some(mesh) = &self.mesh else { return Ok(()) };
        let namespace =
            self.network_namespace_path(container).await.map_err(|error| error.to_string())?;
        if mesh.attachments().adopt(container, address, &namespace).await? {
            return Ok(());
        }
        let all = self.runtime.container_summaries().await.map_err(|error| error.to_string())?;
        let id = container.to_string();
        let own = all.iter().find(|it| it.labels.get(labels::CONTAINER) == Some(&id));
        let label = own.ok_or("it does not exist")?.labels.get(labels::MESH_LINK);
        let link = MeshLink::from_label(label.map(String::as_str))?;
        mesh.attachments().attach(container, address, &namespace, &link).await
    }

    /// The path of a running container's network namespace.
    pub(super) async fn network_namespace_path(
        &self,
        container: ContainerId,
    ) -> Result<PathBuf, RuntimeError> {
        namespace_path(&*self.runtime, container).await
    }

    /// Releases a container's network namespace, if Fizz or a pause container holds one.
    pub(super) async fn release_network_namespace(
        &self,
        container: ContainerId,
    ) -> Result<(), Failure> {
        self.runtime.release_sandbox(container).await.map_err(runtime_failure)?;
        Namespace::remove_named(&namespace_name(container))
            .map_err(|error| permanent_failure(error.to_string()))
    }

    /// Whether a new container gets the OCI hook. An older binary could not start it, so none does while one may return.
    async fn may_use_oci_hook(&self, launch: &Launch) -> Result<bool, Failure> {
        let Some(oci_hook) = &self.oci_hook else { return Ok(false) };
        let has_older_members = self.node.views.borrow().state.supports(ENGINE_NETWORKS).is_err();
        if has_older_members || launch.spec.oci_runtime.is_some() {
            return Ok(false);
        }
        oci_hook.install().await.map_err(runtime_failure)
    }

    /// Whether the engine no longer runs the OCI hook, as after a downgrade, so that a new container would do without it.
    pub(super) async fn has_lost_oci_hook(&self) -> bool {
        let Some(docker) = self.runtime.docker_api() else { return false };
        docker.has_hook().await == Ok(false)
    }

    /// The runtime, if it is Docker itself.
    async fn docker(&self) -> Result<Option<&Docker>, Failure> {
        let Some(docker) = self.runtime.docker_api() else { return Ok(None) };
        let flavour = docker.flavour().await.map_err(runtime_failure)?;
        Ok((flavour == Flavour::Docker).then_some(docker))
    }

    /// Stops the pause containers of the service's containers that have ended, which keep their fixed addresses.
    async fn take_addresses_of_predecessors(&self, launch: &Launch) -> Result<(), Failure> {
        let Some(docker) = self.docker().await? else { return Ok(()) };
        let view = self.node.view();
        let replicas = view.state.containers_of(&launch.service);
        let ended = replicas.filter(|it| it.node == self.me && it.state.has_ended());
        let ended: Vec<ContainerId> = ended.map(|container| container.id).collect();
        for container in ended.into_iter().filter(|id| *id != launch.container) {
            docker.stop_pause_container(container).await.map_err(runtime_failure)?;
        }
        Ok(())
    }

    /// What `host-gateway` becomes. Docker replaces it by the address of its default bridge, if it has one.
    async fn host_gateway(&self) -> Result<String, Failure> {
        if self.docker().await?.is_some() {
            let subnets = self.runtime.subnets().await.map_err(runtime_failure)?;
            if subnets.iter().any(|(network, _)| network == "bridge") {
                return Ok(HOST_GATEWAY.to_owned());
            }
        }
        Ok(RESOLVER.to_string())
    }

    /// The desired network namespace of a container. `None` if it is not in the mesh.
    async fn desired_sandbox(
        &self,
        launch: &Launch,
    ) -> Result<Option<DesiredSandbox<'_>>, Failure> {
        let Some(address) = launch.address else { return Ok(None) };
        let Some(mesh) = &self.mesh else {
            return Err(permanent_failure(
                "it has a mesh address, but this node is not in a mesh (network.driver: bridge)",
            ));
        };
        let spec = &launch.spec;
        let hostname =
            spec.hostname.clone().unwrap_or_else(|| launch.container.short().to_string());
        let mut hosts = spec.extra_hosts.clone();
        for (_, address) in hosts.iter_mut().filter(|(_, address)| address == HOST_GATEWAY) {
            *address = self.host_gateway().await?;
        }
        // Programs may resolve their own host name, which no DNS server knows. On its own networks the engine adds it.
        let has_mesh_network = launch.extension.mesh_attachments(spec).next().is_some();
        if has_mesh_network && hosts.iter().all(|(name, _)| *name != hostname) {
            hosts.push((hostname.clone(), address.to_string()));
        }
        hosts.extend(own_names(launch));
        let request = SandboxRequest {
            container: launch.container,
            hostname,
            domain_name: spec.domain_name.clone(),
            dns: vec![RESOLVER.to_string()],
            dns_search: spec.dns_search.clone(),
            dns_options: dns_options(launch),
            extra_hosts: hosts,
        };
        let link = MeshLink::of(launch);
        Ok(Some(DesiredSandbox { request, address, link, mesh }))
    }
}

/// Creates the network namespace of a container, if it does not exist. Returns its path.
fn ensure_namespace(container: ContainerId) -> Result<PathBuf, Failure> {
    Namespace::create_named(&namespace_name(container))
        .map_err(|error| permanent_failure(error.to_string()))
}

/// The node's network may be ready soon.
fn transient_failure(reason: String) -> Failure {
    Failure { reason: reason.into(), is_transient: true }
}

/// Removes from a request what the mesh does in place of the engine: the other networks, published ports and links.
/// It also keeps the engine from answering for the project's own names.
fn keep_only_engine_networks(
    launch: &Launch,
    request: &mut CreateContainer,
) -> Result<(), Failure> {
    let mut joined = Vec::new();
    for key in &launch.extension.engine_networks {
        joined.push(&request::find_network(launch, key)?.name);
    }
    request.networks.retain(|network| joined.contains(&&network.name));
    // Docker's DNS server would answer with this replica, whether it is the primary or not.
    let service = launch.project.services.get(&launch.service.service);
    if service.is_some_and(|service| service.x_fizz.primary.is_some()) {
        for network in &mut request.networks {
            network.attachment.aliases.clear();
        }
    }
    let spec = &mut request.spec;
    if joined.is_empty() {
        spec.mac_address = None;
    }
    // Other tools, such as Traefik, find a container's port among the exposed ones.
    let ports = spec.ports.drain(..);
    spec.expose.extend(ports.map(|port| format!("{}/{}", port.target, port.protocol.name())));
    // The node's DNS server resolves Compose's `links`.
    spec.links.clear();
    request.links.clear();
    if joined.is_empty() {
        spec.external_links.clear();
    } else {
        // Docker's DNS server looks up a link's name only as its target, and asks the node's server if no container has that.
        let names = names_in_mesh(launch).into_iter();
        spec.external_links.extend(names.map(|name| (format!("{name}.{DOMAIN}"), name)));
    }
    Ok(())
}

/// The names of the project's services that a container reaches on its networks in the mesh. No container of another project
/// on an engine network may take them.
fn names_in_mesh(launch: &Launch) -> BTreeSet<String> {
    let (spec, extension) = (&launch.spec, &launch.extension);
    let is_in_mesh = |key: &String| extension.mesh_attachments(spec).any(|(own, _)| own == key);
    // With this option, Docker passes on no name without a dot, so only its own answer leads to such a service.
    let has_ndots = dns_options(launch).iter().any(|option| option.starts_with("ndots:"));

    let mut names = BTreeSet::new();
    for service in launch.project.services.values() {
        let attachments = || service.container.attachments();
        if has_ndots && attachments().any(|(key, _)| extension.engine_networks.contains(key)) {
            continue;
        }
        for (_, attachment) in attachments().filter(|(key, _)| is_in_mesh(key)) {
            let links = spec.links.iter().filter(|(to, _)| *to == service.name);
            names.insert(service.name.to_string());
            names.extend(attachment.aliases.iter().chain(links.map(|(_, name)| name)).cloned());
        }
    }

    // Docker refuses a link with a colon in its name.
    names.retain(|name| {
        !name.contains(':') && spec.external_links.iter().all(|(_, linked)| linked != name)
    });
    names
}

/// The options of a container's resolver.
fn dns_options(launch: &Launch) -> Vec<String> {
    let mut options = launch.spec.dns_options.clone();
    if !launch.extension.engine_networks.is_empty() {
        // Docker adds this option itself. If it is given any `ndots`, its DNS server forwards no name without a dot.
        options.retain(|option| option != NDOTS_OPTION);
        if options.is_empty() {
            options.push(NEUTRAL_OPTION.to_owned());
        }
    } else if !options.iter().any(|option| option.starts_with("ndots:")) {
        options.push(NDOTS_OPTION.to_owned());
    }
    options
}

/// The names of a replica with its fixed addresses in the mesh. By its mesh address it would not reach its own program, if
/// that listens only at a fixed one.
fn own_names(launch: &Launch) -> Vec<(String, String)> {
    let mut entries = Vec::new();
    if launch.one_off {
        return entries;
    }
    for (_, attachment) in launch.extension.mesh_attachments(&launch.spec) {
        let mut names = vec![launch.service.service.to_string(), launch.name.to_string()];
        names.extend(attachment.aliases.iter().cloned());
        names.retain(|name| launch.spec.extra_hosts.iter().all(|(other, _)| other != name));
        for address in attachment.fixed_addresses() {
            entries.extend(names.iter().map(|name| (name.clone(), address.to_string())));
        }
    }
    entries
}

/// Gives a container the host name and the resolver of its sandbox.
fn set_names(spec: &mut ContainerSpec, sandbox: SandboxRequest) {
    spec.dns = sandbox.dns;
    spec.dns_options = sandbox.dns_options;
    spec.extra_hosts = sandbox.extra_hosts;
    spec.hostname = Some(sandbox.hostname);
}

/// Makes a container join a pause container, which has all network settings.
fn join_pause_container(request: &mut CreateContainer, pause: &RuntimeId) {
    request.networks.clear();
    let spec = &mut request.spec;
    spec.network = NetworkMode::Container(pause.to_string());
    spec.labels.insert(labels::SANDBOX.to_owned(), pause.to_string());
    spec.mac_address = None;
    spec.expose.clear();
    spec.dns.clear();
    spec.dns_search.clear();
    spec.dns_options.clear();
    spec.extra_hosts.clear();
    spec.external_links.clear();
    spec.hostname = None;
    spec.domain_name = None;
}

/// Whether a container may share the shim of its service's other replicas. Those with data must not end together.
fn may_share_shim(launch: &Launch, spec: &ContainerSpec) -> bool {
    let writes_data = spec.mounts.iter().any(|mount| match mount.kind {
        MountKind::Volume { .. } | MountKind::Bind(_) => !mount.read_only,
        MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
    });
    let service = launch.project.services.get(&launch.service.service);
    let is_member =
        service.is_none_or(|it| it.x_fizz.group.is_some() || it.x_fizz.primary.is_some());
    !launch.one_off && !writes_data && !is_member && spec.volumes_from.is_empty()
}
