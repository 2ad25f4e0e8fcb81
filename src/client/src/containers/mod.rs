//! Lists the containers of a project, and answers questions about them.

pub mod operation;

use fizz_model::spec::INIT_SERVICE_LABEL;
use fizz_wire::{Container, NodeState};

use crate::{api::Client, error::Error};

/// The containers of a project. `all` includes ended and one-off containers. Empty if the project is not deployed.
pub async fn list(client: &Client, project: &str, all: bool) -> Result<Vec<Container>, Error> {
    let containers = if all {
        client.all_containers(Some(project)).await
    } else {
        client.containers(Some(project)).await
    };
    match containers {
        Err(error) if error.is_not_found() => Ok(Vec::new()),
        result => result,
    }
}

/// The service of an init container. `None` for any other container.
#[must_use]
pub fn init_container_service(container: &Container) -> Option<&str> {
    container.labels.get(INIT_SERVICE_LABEL).map(String::as_str)
}

/// Whether a container belongs to a service that `is_wanted` accepts, also as an init container.
#[must_use]
pub fn belongs_to(container: &Container, is_wanted: impl Fn(&str) -> bool) -> bool {
    is_wanted(&container.service) || init_container_service(container).is_some_and(is_wanted)
}

/// Whether the container's process runs.
#[must_use]
pub fn is_running(container: &Container) -> bool {
    // The containers of a dead node count as ended, as other nodes replace them.
    container.state.is_up() && !is_lost(container)
}

/// Whether a container's node is dead, so that its state is only the last one that is known.
#[must_use]
pub fn is_lost(container: &Container) -> bool {
    container.node_state == Some(NodeState::Dead)
}
