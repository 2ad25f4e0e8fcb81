//! Labels by which the daemon recognises its containers, networks and volumes after a restart.

use std::collections::BTreeMap;

/// The node that created it: [`fizz_model::NodeId`].
pub const NODE: &str = "fizz.node";
/// The container: [`fizz_model::ContainerId`].
pub const CONTAINER: &str = "fizz.container";
/// The project's name.
pub const PROJECT: &str = "fizz.project";
/// The service's name.
pub const SERVICE: &str = "fizz.service";
/// The replica's number in its service, from one.
pub const SLOT: &str = "fizz.slot";
/// The hash of the service's template that the container was created from.
pub const REVISION: &str = "fizz.revision";
/// `true` on a container of `fizz run`, which is no replica of a service.
pub const ONE_OFF: &str = "fizz.one-off";
/// The id in the runtime of the pause container that holds this container's network namespace.
pub const SANDBOX: &str = "fizz.sandbox";
/// On a pause container: the id in Fizz of the container whose network namespace it holds.
pub const SANDBOX_OF: &str = "fizz.sandbox-of";
/// How the container's link to the mesh is set up, as JSON, unless it has the defaults.
pub const MESH_LINK: &str = "fizz.mesh-link";
/// The CDI (Container Device Interface) names of the devices that the container has, with commas between them.
pub const DEVICES: &str = "fizz.devices";
/// A network's or volume's key in its Compose file.
pub const RESOURCE: &str = "fizz.resource";
/// On a volume: a random id, by which it is told from a later volume of the same name.
pub const VOLUME_ID: &str = "fizz.volume-id";
/// The project for which Docker Compose has created it.
pub const COMPOSE_PROJECT: &str = "com.docker.compose.project";
/// The service for which Docker Compose has created a container.
pub const COMPOSE_SERVICE: &str = "com.docker.compose.service";
/// The key in its Compose file of a volume that Docker Compose has created.
pub const COMPOSE_VOLUME: &str = "com.docker.compose.volume";
/// The stack for which Swarm has created it.
pub const SWARM_STACK: &str = "com.docker.stack.namespace";

/// The project for which Fizz, Docker Compose or Swarm has created something with these labels.
#[must_use]
pub fn project_of(labels: &BTreeMap<String, String>) -> Option<&String> {
    [PROJECT, COMPOSE_PROJECT, SWARM_STACK].iter().find_map(|label| labels.get(*label))
}
