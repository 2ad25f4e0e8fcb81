//! What the containers of this node mount, as their runtime describes it.

use fizz_model::NodeId;
use fizz_runtime::{Runtime, RuntimeError};
use serde_json::Value;

/// A path of the host that a container mounts.
pub struct ContainerMount<'a> {
    /// The path on the host.
    pub source: &'a str,
    /// Whether the container may write to it.
    pub is_writable: bool,
}

/// The mounts in a runtime's description of a container. Docker and Podman have `Mounts`, containerd has the OCI spec.
#[must_use]
pub fn container_mounts(description: &Value) -> Vec<ContainerMount<'_>> {
    let list =
        |pointer| description.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
    let docker = list("/Mounts").filter_map(|mount| {
        let is_writable = mount["RW"] != false;
        Some(ContainerMount { source: mount["Source"].as_str()?, is_writable })
    });
    let oci = list("/spec/mounts").filter_map(|mount| {
        let mut options = mount["options"].as_array().into_iter().flatten();
        let is_writable = !options.any(|option| option == "ro");
        Some(ContainerMount { source: mount["source"].as_str()?, is_writable })
    });
    docker.chain(oci).filter(|mount| mount.source.starts_with('/')).collect()
}

/// The name of a container of this node that mounts a directory, whether it runs or not.
pub(crate) async fn container_mounting(
    runtime: &dyn Runtime,
    node: NodeId,
    directory: &str,
) -> Result<Option<String>, RuntimeError> {
    for container in runtime.list_containers(node).await? {
        let description = match runtime.inspect(&container.runtime_id).await {
            Err(RuntimeError::NotFound { .. }) => continue,
            description => description?,
        };
        if container_mounts(&description).iter().any(|mount| mount.source == directory) {
            return Ok(Some(container.name));
        }
    }
    Ok(None)
}
