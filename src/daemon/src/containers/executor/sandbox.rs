//! The sandbox of a container: its network namespace in the mesh.
//!
//! Fizz creates the namespace, or a pause container holds it. It is attached to the mesh before the container starts.

use std::{net::Ipv4Addr, path::PathBuf};

use fizz_cluster::topology::RESOLVER;
use fizz_model::{ContainerId, spec::NetworkMode};
use fizz_network::Namespace;
use fizz_node::{Failure, Launch};
use fizz_runtime::{CreateContainer, RuntimeError, Sandbox, SandboxRequest, labels};

use super::{
    ExecutorState,
    failure::{permanent_failure, runtime_failure},
};
use crate::{
    containers::sandbox::{namespace_name, namespace_path},
    mesh::MeshController,
};

/// The option of resolv.conf(5) that makes resolvers try a name without a dot, such as a service's, before they append
/// search domains.
const NDOTS_OPTION: &str = "ndots:0";

/// The value in `extra_hosts` of a Compose file that means the host's address.
const HOST_GATEWAY: &str = "host-gateway";

/// Creates the network namespace of a container, if it does not exist. Returns its path.
fn ensure_namespace(container: ContainerId) -> Result<PathBuf, Failure> {
    Namespace::create_named(&namespace_name(container))
        .map_err(|error| permanent_failure(error.to_string()))
}

/// The desired network namespace of a container, and its address in the mesh.
struct DesiredSandbox<'a> {
    request: SandboxRequest,
    address: Ipv4Addr,
    mesh: &'a MeshController,
}

impl ExecutorState {
    /// Changes the runtime's request for the container to create (`launch`), so that it starts in its network
    /// namespace.
    pub(super) async fn set_network_namespace(
        &self,
        launch: &Launch,
        request: &mut CreateContainer,
    ) -> Result<(), Failure> {
        let Some(DesiredSandbox { request: sandbox, .. }) = self.desired_sandbox(launch)? else {
            return Ok(());
        };
        request.networks.clear();
        request.spec.ports.clear();
        request.spec.mac_address = None;
        // The node's DNS server resolves Compose's `links`.
        request.spec.links.clear();
        request.spec.external_links.clear();
        request.links.clear();
        match self.runtime.ensure_sandbox(&sandbox).await.map_err(runtime_failure)? {
            Sandbox::CallerProvided => {
                request.network_namespace = Some(ensure_namespace(launch.container)?);
                request.spec.dns = sandbox.dns;
                request.spec.dns_options = sandbox.dns_options;
                request.spec.extra_hosts = sandbox.extra_hosts;
                request.spec.hostname = Some(sandbox.hostname);
            }
            Sandbox::PauseContainer(pause) => {
                // The pause container has all network settings.
                request.spec.network = NetworkMode::Container(pause.id.to_string());
                request.spec.labels.insert(labels::SANDBOX.to_owned(), pause.id.to_string());
                request.spec.expose.clear();
                request.spec.dns.clear();
                request.spec.dns_search.clear();
                request.spec.dns_options.clear();
                request.spec.extra_hosts.clear();
                request.spec.hostname = None;
                request.spec.domain_name = None;
            }
        }
        Ok(())
    }

    /// Makes sure that a container's network namespace exists, and attaches it to the mesh. The container's process can
    /// start after that.
    pub(super) async fn attach_to_mesh(&self, launch: &Launch) -> Result<(), Failure> {
        let Some(desired) = self.desired_sandbox(launch)? else { return Ok(()) };
        let sandbox =
            self.runtime.ensure_sandbox(&desired.request).await.map_err(runtime_failure)?;
        let namespace = match sandbox {
            Sandbox::CallerProvided => ensure_namespace(launch.container)?,
            Sandbox::PauseContainer(pause) => pause.namespace,
        };
        let attached = desired.mesh.attach(launch.container, desired.address, &namespace).await;
        // The failure is transient, as the node's network may be ready soon.
        attached.map_err(|reason| Failure { reason: reason.into(), is_transient: true })
    }

    /// Attaches a running container to the mesh again.
    pub(super) async fn reattach(
        &self,
        container: ContainerId,
        address: Ipv4Addr,
    ) -> Result<(), String> {
        let Some(mesh) = &self.mesh else { return Ok(()) };
        let namespace =
            self.network_namespace_path(container).await.map_err(|error| error.to_string())?;
        mesh.attach(container, address, &namespace).await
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

    /// The desired network namespace of a container. `None` if it is not in the mesh.
    fn desired_sandbox(&self, launch: &Launch) -> Result<Option<DesiredSandbox<'_>>, Failure> {
        let Some(address) = launch.address else { return Ok(None) };
        let Some(mesh) = &self.mesh else {
            return Err(permanent_failure(
                "it has a mesh address, but this node is not in a mesh (network.driver: bridge)",
            ));
        };
        let spec = &launch.spec;
        let resolver = RESOLVER.to_string();
        let mut options = spec.dns_options.clone();
        if !options.iter().any(|option| option.starts_with("ndots:")) {
            options.push(NDOTS_OPTION.to_owned());
        }
        let hostname =
            spec.hostname.clone().unwrap_or_else(|| launch.container.short().to_string());
        let mut hosts = Vec::new();
        for (name, address) in &spec.extra_hosts {
            let address = if address == HOST_GATEWAY { &resolver } else { address };
            hosts.push((name.clone(), address.clone()));
        }
        // Programs may resolve their own host name, which no DNS server knows.
        if hosts.iter().all(|(name, _)| *name != hostname) {
            hosts.push((hostname.clone(), address.to_string()));
        }
        let request = SandboxRequest {
            container: launch.container,
            hostname,
            domain_name: spec.domain_name.clone(),
            dns: vec![resolver.clone()],
            dns_search: spec.dns_search.clone(),
            dns_options: options,
            extra_hosts: hosts,
        };
        Ok(Some(DesiredSandbox { request, address, mesh }))
    }
}
