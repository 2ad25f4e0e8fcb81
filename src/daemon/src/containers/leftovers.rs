//! What a node leaves in its container runtime when it leaves a cluster or is uninstalled.

use std::time::Duration;

use fizz_model::NodeId;
use fizz_registry::CLUSTER_IMAGE_PREFIX;
use fizz_runtime::{Runtime, RuntimeError, labels};
use tokio::time::timeout;
use tracing::debug;

use super::executor::mask_owner;

const PAUSE_IMAGE_PREFIX: &str = "fizz.internal/pause:";

const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);

/// Removes the pause containers whose containers are gone, and Fizz's own images that no container uses. No node may be
/// running, as it creates a pause container before the other one.
pub(crate) async fn remove(runtime: &dyn Runtime) {
    let removal = async {
        let containers = runtime.container_summaries().await?;
        let exists =
            |id: &&String| containers.iter().any(|it| it.labels.get(labels::CONTAINER) == Some(id));
        let paused = containers.iter().filter_map(|it| it.labels.get(labels::SANDBOX_OF));
        for id in paused.filter(|id| !exists(id)).filter_map(|id| id.parse().ok()) {
            runtime.release_sandbox(id).await?;
        }
        // An engine removes the name of an image that is in use if the image has another name.
        if containers.iter().all(|it| it.node.is_none()) {
            for name in runtime.image_names().await? {
                if name.starts_with(CLUSTER_IMAGE_PREFIX) || name.starts_with(PAUSE_IMAGE_PREFIX) {
                    drop(runtime.remove_image(&name).await);
                }
            }
        }
        Ok::<_, RuntimeError>(())
    };
    if let Ok(Err(error)) = timeout(REMOVAL_TIMEOUT, removal).await {
        debug!(%error, "can't clean up the container runtime");
    }
}

/// The names of the containers that another node than this one has created, as before a purge.
pub(crate) async fn of_other_nodes(
    runtime: &dyn Runtime,
    me: NodeId,
) -> Result<Vec<String>, RuntimeError> {
    let containers = runtime.container_summaries().await?;
    let is_foreign =
        |node: Option<NodeId>| node.is_some_and(|node| ![me, mask_owner(me)].contains(&node));
    let foreign = containers.iter().filter(|it| is_foreign(it.node));
    let pause_container_of =
        |id: &String| containers.iter().find(|it| it.labels.get(labels::SANDBOX_OF) == Some(id));
    let all = foreign
        .flat_map(|it| [Some(it), it.labels.get(labels::CONTAINER).and_then(pause_container_of)]);
    Ok(all.flatten().map(|it| it.name.clone()).collect())
}
