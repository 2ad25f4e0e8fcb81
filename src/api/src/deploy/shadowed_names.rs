//! Finds the names of a project's services that lead to another container.
//!
//! A container on an engine network asks Docker's DNS server first. That knows the names on the engine's networks, but not
//! those in the mesh. So another project's `db` on a shared network would get the connections for the project's own.

use fizz_model::spec::{ProjectSpec, ServiceSpec};
use fizz_node::FieldError;
use fizz_runtime::{Neighbour, labels};

use super::neighbours::neighbours_of;
use crate::{app::App, confinement::Trust};

/// The labels in which Compose and Fizz name a container's service, which is one of its names on all its networks.
const SERVICE_LABELS: [&str; 2] = ["com.docker.compose.service", labels::SERVICE];

/// The warnings for a project in the mesh, as far as this node's engine tells.
pub(super) async fn warnings(app: &App, project: &ProjectSpec, trust: Trust) -> Vec<FieldError> {
    let mut services = project.services.values();
    if services.all(|service| service.container.engine_network_keys().next().is_none()) {
        return vec![];
    }
    find(project, &neighbours_of(app, project, trust).await.unwrap_or_default())
}

/// The names that these other containers take from the project's services.
pub(super) fn find(project: &ProjectSpec, neighbours: &[Neighbour]) -> Vec<FieldError> {
    let mut problems = vec![];
    for client in project.services.values() {
        for network in client.container.engine_networks(project) {
            let on_network = neighbours.iter().filter(|it| it.networks.contains(&network.name));
            for neighbour in on_network {
                let mut servers =
                    project.services.values().filter(|it| share_mesh_network(client, it));
                let Some(server) = servers.find(|it| has_name(neighbour, it.name.as_str())) else {
                    continue;
                };
                let message = format!(
                    "`{}` leads to container {} on Docker's network `{}`, and not to this project's service; rename one of \
                     them, or take one off that network",
                    server.name, neighbour.name, network.name
                );
                problems.push(FieldError::new(
                    &["services", client.name.as_str(), "networks"],
                    message,
                ));
            }
        }
    }
    problems
}

/// Whether a client reaches another service in the mesh, and not on one of its engine networks.
fn share_mesh_network(client: &ServiceSpec, server: &ServiceSpec) -> bool {
    let is_on = |key: &String| server.container.attachments().any(|(other, _)| other == key);
    let mut shared = client.container.attachments().filter(|(key, _)| is_on(key)).peekable();
    shared.peek().is_some() && shared.all(|(_, attachment)| !attachment.is_in_engine())
}

fn has_name(container: &Neighbour, name: &str) -> bool {
    let mut services = SERVICE_LABELS.iter().filter_map(|label| container.labels.get(*label));
    container.name == name || services.any(|service| service == name)
}
