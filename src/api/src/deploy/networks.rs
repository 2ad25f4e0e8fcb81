//! Creates a deployment's networks before its containers. The container runtime has addresses for a limited number of
//! networks. If they do not suffice, the whole deployment is refused, so that none is left half done.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::spec::{NetworkMode, ProjectSpec, ServiceSpec};
use fizz_node::{DeploymentPlan, PlannedAction};
use fizz_runtime::{RuntimeError, labels};
use tracing::warn;

use super::{admission::Admitted, submit};
use crate::{
    app::App,
    members::fan_out,
    problem::{ApiError, ApiResult},
};

/// Creates the new networks of a deployment that declares several, and returns their names. A single network is created
/// together with its first container, which also reports any error. A dry run creates none.
pub(super) async fn create(app: &App, admitted: &Admitted) -> ApiResult<Vec<String>> {
    // With several nodes, it is not known yet which of their runtimes need the networks.
    let is_single_node = fan_out::is_single_node(&app.backend.view());
    let Some(project) = admitted.spec() else { return Ok(vec![]) };
    if admitted.request().dry_run || !is_single_node || project.networks.len() < 2 {
        return Ok(vec![]);
    }
    let planned = submit::plan(app, admitted.request().clone()).await?;
    // Networks of the mesh span the nodes, and are not created by the container runtime.
    if planned.overlay {
        return Ok(vec![]);
    }
    create_all(app, project, &networks_to_create(project, &planned)).await
}

/// Removes networks that were created for a deployment that was then refused. No container uses them.
pub(super) async fn remove(app: &App, names: &[String]) {
    for name in names {
        if let Err(error) = app.backend.runtime.remove_network(name).await {
            warn!(network = name, %error, "could not remove the network of a refused deployment");
        }
    }
}

/// The networks, by their keys in the Compose file, that a deployment plan creates and its services use.
fn networks_to_create(project: &ProjectSpec, planned: &DeploymentPlan) -> Vec<String> {
    let applied = planned.services.iter().filter(|service| service.action != PlannedAction::Remove);
    let applied = applied.filter_map(|service| project.services.get(&service.service));
    let used: BTreeSet<&String> = applied.flat_map(|service| networks_of(service)).collect();
    planned.networks.iter().filter(|network| used.contains(network)).cloned().collect()
}

/// The keys of the networks that a service joins.
pub(super) fn networks_of(service: &ServiceSpec) -> Vec<&String> {
    match &service.container.network {
        NetworkMode::Networks(networks) => networks.keys().collect(),
        NetworkMode::None
        | NetworkMode::Host
        | NetworkMode::Bridge
        | NetworkMode::Service(_)
        | NetworkMode::Container(_)
        | NetworkMode::Named(_) => vec![],
    }
}

/// Creates networks, or none of them if there are not enough addresses for all. Other errors are reported by the
/// containers on them.
async fn create_all(app: &App, project: &ProjectSpec, keys: &[String]) -> ApiResult<Vec<String>> {
    let runtime = &app.backend.runtime;
    let Ok(existing) = runtime.networks(labels::PROJECT, project.name.as_str()).await else {
        return Ok(vec![]);
    };
    let node_id = app.backend.view().me.to_string();
    let mut created = vec![];
    for key in keys {
        let Some(spec) =
            project.networks.get(key).filter(|network| !existing.contains(&network.name))
        else {
            continue;
        };
        let labels = BTreeMap::from([
            (labels::NODE.to_owned(), node_id.clone()),
            (labels::PROJECT.to_owned(), project.name.to_string()),
            (labels::RESOURCE.to_owned(), key.clone()),
        ]);
        match runtime.ensure_network(spec, &labels).await {
            Ok(()) => created.push(spec.name.clone()),
            Err(error @ RuntimeError::NoAddresses { .. }) => {
                remove(app, &created).await;
                return Err(ApiError::Runtime(error));
            }
            Err(_) => break,
        }
    }
    Ok(created)
}
