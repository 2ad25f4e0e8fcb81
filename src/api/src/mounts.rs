//! What the containers of this node mount, as their runtime describes it.

use fizz_model::NodeId;
use fizz_runtime::{Runtime, RuntimeError};
use serde_json::Value;

/// The source of each mount in a runtime's description of a container, and whether it is writable. Docker and Podman
/// have `Mounts`, containerd has the OCI spec.
#[doc(hidden)]
#[must_use]
pub fn container_mounts(description: &Value) -> Vec<(&str, bool)> {
    let list =
        |pointer| description.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
    let docker = list("/Mounts").filter_map(|m| Some((m["Source"].as_str()?, m["RW"] != false)));
    let oci = list("/spec/mounts").filter_map(|mount| {
        let mut options = mount["options"].as_array().into_iter().flatten();
        Some((mount["source"].as_str()?, !options.any(|option| option == "ro")))
    });
    docker.chain(oci).filter(|(source, _)| source.starts_with('/')).collect()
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
        if container_mounts(&description).iter().any(|(source, _)| *source == directory) {
            return Ok(Some(container.name));
        }
    }
    Ok(None)
}
