//! Finds the names of a project's services that lead to another container.
//!
//! A container on an engine network asks Docker's DNS server first. That knows the names on the engine's networks, but not
//! those in the mesh. So another project's `db` on a shared network would get the connections for the project's own.

use fizz_model::spec::{ExtendedProject, ServiceSpec};
use fizz_node::FieldError;
use fizz_runtime::{RunningContainer, labels};

use super::engine_inventory::EngineInventory;
use crate::{app::App, problem::ApiResult};

/// The labels in which Compose and Fizz name a container's service, which is one of its names on all its networks.
const SERVICE_LABELS: [&str; 2] = [labels::COMPOSE_SERVICE, labels::SERVICE];

/// The warnings for a project in the mesh, as far as this node's engine tells.
pub(super) async fn warnings(
    app: &App,
    inventory: &EngineInventory,
    project: &ExtendedProject,
) -> Vec<FieldError> {
    if project.extension.services.values().all(|service| service.engine_networks.is_empty()) {
        return vec![];
    }
    warnings_for(project, inventory.containers(app, project).await)
}

fn warnings_for(
    project: &ExtendedProject,
    listed: ApiResult<&[RunningContainer]>,
) -> Vec<FieldError> {
    match listed {
        Ok(other_containers) => find(project, other_containers),
        Err(error) => {
            let message = format!(
                "could not check whether other containers on Docker's networks hide the names of this project's services \
                 ({error}); run `fizz up --dry-run` once `docker ps` works on this node"
            );
            vec![FieldError::new(&["networks"], message)]
        }
    }
}

/// The names that these other containers take from the project's services.
pub(super) fn find(
    project: &ExtendedProject,
    other_containers: &[RunningContainer],
) -> Vec<FieldError> {
    let mut problems = vec![];
    for client in project.services.values() {
        for network in project.extension.of(&client.name).engine_network_specs(project) {
            let on_network =
                other_containers.iter().filter(|it| it.networks.contains(&network.name));
            for other in on_network {
                let mut servers =
                    project.services.values().filter(|it| share_mesh_network(project, client, it));
                let Some(server) = servers.find(|it| has_name(other, it.name.as_str())) else {
                    continue;
                };
                let message = format!(
                    "`{}` leads to container {} on Docker's network `{}`, and not to this project's service; rename one of \
                     them, or take one off that network",
                    server.name, other.name, network.name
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
fn share_mesh_network(
    project: &ExtendedProject,
    client: &ServiceSpec,
    server: &ServiceSpec,
) -> bool {
    let is_on = |key: &String| server.container.attachments().any(|(other, _)| other == key);
    let mut shared = client.container.attachments().filter(|(key, _)| is_on(key)).peekable();
    let engine_networks = &project.extension.of(&client.name).engine_networks;
    shared.peek().is_some() && shared.all(|(key, _)| !engine_networks.contains(key))
}

fn has_name(container: &RunningContainer, name: &str) -> bool {
    let mut services = SERVICE_LABELS.iter().filter_map(|label| container.labels.get(*label));
    container.name == name || services.any(|service| service == name)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use fizz_node::ParsedCompose;
    use serde_json::json;

    use super::*;
    use crate::problem::ApiError;

    #[test]
    fn a_hidden_name_and_a_failed_check_are_both_warnings() {
        let model = json!({
            "name": "shop",
            "services": {
                "db": {"image": "db", "networks": {"default": null}},
                "web": {"image": "web", "networks": {"default": null, "proxy": null},
                        "x-fizz": {"engine_networks": ["proxy"]}},
            },
            "networks": {
                "default": {"name": "shop_default"},
                "proxy": {"name": "proxy", "external": true},
            },
        });
        let project = ParsedCompose::parse(&model).unwrap().extended_project();
        let other_containers = [RunningContainer {
            name: "db".to_owned(),
            image: "other".to_owned(),
            labels: BTreeMap::new(),
            networks: BTreeSet::from(["proxy".to_owned()]),
        }];
        let hidden = warnings_for(&project, Ok(other_containers.as_slice()));
        assert_eq!(hidden.len(), 1, "{hidden:?}");
        assert!(hidden[0].message.starts_with("`db` leads to container db"), "{hidden:?}");
        let failed = warnings_for(&project, Err(ApiError::Conflict("no answer".to_owned())));
        assert_eq!(failed.len(), 1, "{failed:?}");
        assert!(failed[0].message.starts_with("could not check"), "{failed:?}");
        assert!(failed[0].message.contains("no answer"), "{failed:?}");
    }
}
