//! The network namespaces of the containers in the mesh, as seen from the host.

use std::path::PathBuf;

use fizz_model::ContainerId;
use fizz_network::{Namespace, NetworkError, sockets};
use fizz_runtime::{Runtime, RuntimeError};
use tracing::debug;

/// The name of a container's namespace, if the container has no pause container.
pub(crate) fn namespace_name(container: ContainerId) -> String {
    format!("fizz-{container}")
}

/// The path of a container's namespace: the one that Fizz has named, or that of its pause container.
pub(crate) async fn namespace_path(
    runtime: &dyn Runtime,
    container: ContainerId,
) -> Result<PathBuf, RuntimeError> {
    let name = namespace_name(container);
    if !Namespace::is_named(&name)
        && let Some(pause) = runtime.find_pause_container(container).await?
    {
        return Ok(pause.namespace);
    }
    Ok(Namespace::path_of(&name))
}

/// Resets the connections that a container has left open when it ended. Without a reset, their clients would wait for
/// data that will never arrive.
pub(crate) async fn reset_connections(runtime: &dyn Runtime, container: ContainerId) {
    let Ok(path) = namespace_path(runtime, container).await else { return };
    let reset: Result<usize, NetworkError> = async {
        let namespace = Namespace::open(&path)?;
        sockets::reset_leftover_connections(&namespace).await
    }
    .await;
    match reset {
        Ok(0) => {}
        Ok(count) => debug!(%container, count, "reset the connections of an exited container"),
        Err(why) => {
            debug!(%container, %why, "can't reset the connections of an exited container; its clients may hang")
        }
    }
}
