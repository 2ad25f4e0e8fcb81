//! Removes the mesh from a host. Its configuration stays in the kernel when the daemon stops, for the next daemon, so
//! it must be removed explicitly.

use fizz_network::{
    Gateway, Namespace,
    firewall::{self, Forwarding},
    wireguard::Device,
};
use fizz_runtime::Docker;
use tracing::{info, warn};

use super::{
    device::userspace,
    error::MeshError,
    ingress::{IngressPrograms, IngressProgramsError},
};
use crate::{
    config::Config,
    host::link_names::{CONTAINER_INTERFACE_PREFIX, GATEWAY, MESH},
};

/// Removes what is left of a mesh that this node is no longer in: its configuration has changed, or its daemon ended
/// while the node left the cluster.
pub(crate) async fn remove_stale_mesh(config: &Config) {
    if !matches!(firewall::table_exists(), Ok(true)) {
        return;
    }
    info!("cleaning up a mesh that this node is no longer in");
    if let Err(error) = remove_mesh(config).await {
        warn!(%error, "can't remove the mesh completely");
    }
}

/// Removes the mesh's device, in the kernel or in a process, and its nftables tables and eBPF programs. Containers keep
/// their links, but reach nothing through them.
pub(crate) async fn remove_mesh(config: &Config) -> Result<(), MeshError> {
    let host = Namespace::current()?;
    Device::Userspace(userspace(config)).remove(&host, MESH).await?;
    remove_from_kernel(&Device::Kernel, &host, &Forwarding::new(&config.run_dir)).await
}

/// Removes the OCI hook, the programs, the device, the gateway link and the firewall's tables. The tables are last, as
/// [`remove_stale_mesh`] recognises an incomplete removal by them.
pub(super) async fn remove_from_kernel(
    device: &Device,
    host: &Namespace,
    forwarding: &Forwarding,
) -> Result<(), MeshError> {
    if let Err(error) = Docker::remove_hook() {
        warn!(%error, "can't remove Docker's hook");
    }
    let ingress_result = IngressPrograms::remove();
    device.remove(host, MESH).await?;
    Gateway::remove(GATEWAY, host).await?;
    forwarding.disable().await?;
    firewall::remove_from_host_firewalls(CONTAINER_INTERFACE_PREFIX, MESH).await;
    firewall::remove().await?;
    Ok(ingress_result.map_err(IngressProgramsError::Ingress)?)
}
