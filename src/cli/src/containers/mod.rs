//! Finds the containers of a project.

pub(crate) mod archive;
pub(crate) mod attach;
pub(crate) mod attached;
pub(crate) mod container_row;
pub(crate) mod cp;
pub(crate) mod env_file;
pub(crate) mod exec;
pub(crate) mod follow;
pub(crate) mod inspect;
pub(crate) mod logs;
mod primary;
pub(crate) mod ps;
pub(crate) mod run;
pub(crate) mod stats;
pub(crate) mod top;
pub(crate) mod wait;

use std::collections::BTreeMap;

use fizz_client::Client;
pub(crate) use fizz_client::containers::{
    belongs_to, init_container_service, is_lost, is_running, list, operation,
};
use fizz_wire::{Container, Deployment, ReplicaRole};

use super::{error::CliError, invocation::Invocation};
use crate::projects::deployments;

/// The containers of a project's services, sorted by service and slot. It is an error if the project is not deployed,
/// or has no such service.
pub(super) async fn list_of_services(
    client: &Client,
    project: &str,
    services: &[String],
    all: bool,
) -> Result<Vec<Container>, CliError> {
    let deployment = deployments::get(client, project).await?;
    list_of_deployment(client, &deployment, services, all).await
}

/// Like [`list_of_services`], for commands that change nothing. As in `docker compose`, a project that is not deployed
/// has no containers. Its services are then those of its Compose files, if there are any.
pub(super) async fn find_or_empty(
    invocation: &Invocation,
    project: &str,
    services: &[String],
    all: bool,
) -> Result<Vec<Container>, CliError> {
    let client = &invocation.client;
    if let Some(deployment) = client.deployment(project).await? {
        return list_of_deployment(client, &deployment, services, all).await;
    }
    if invocation.globals.project_name.is_some() {
        let suggestion = deployments::did_you_mean(client, project).await;
        if !suggestion.is_empty() {
            invocation.output.warn(&format!("project \"{project}\" is not deployed{suggestion}"));
        }
    } else if let Err(CliError::NoComposeFile(_)) = invocation.load_quietly(&[], BTreeMap::new()) {
        invocation.output.warn(&format!(
            "this folder has no Compose file, and no project \"{project}\" is deployed; list the projects with `fizz ls \
             -a`, and select one with -p"
        ));
    }
    if !services.is_empty() {
        match invocation.load_project(services) {
            Ok(project) => drop(project.services(services)?),
            Err(CliError::NoComposeFile(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Vec::new())
}

/// Like [`list_of_services`], for a deployment that has been read already.
pub(super) async fn list_of_deployment(
    client: &Client,
    deployment: &Deployment,
    services: &[String],
    all: bool,
) -> Result<Vec<Container>, CliError> {
    deployments::check_services(deployment, services)?;
    let mut containers = list(client, &deployment.name, all).await?;
    containers.retain(|container| services.is_empty() || services.contains(&container.service));
    containers.sort_by(|a, b| (&a.service, a.slot, &a.name).cmp(&(&b.service, b.slot, &b.name)));
    Ok(containers)
}

/// A running container of a service: the replica with the index, or the [preferred](preference) one.
pub(super) async fn running_container(
    client: &Client,
    project: &str,
    service: &str,
    index: Option<u32>,
) -> Result<Container, CliError> {
    let containers = list_of_services(client, project, &[service.to_owned()], false).await?;
    select_replica(containers, service, index)
}

/// The running replica with the index, or the preferred one.
fn select_replica(
    containers: Vec<Container>,
    service: &str,
    index: Option<u32>,
) -> Result<Container, CliError> {
    let mut running =
        containers.into_iter().filter(|container| is_running(container) && !container.one_off);
    let container = match index {
        Some(index) => running.find(|container| container.slot == index),
        None => running.min_by_key(preference),
    };
    container.ok_or_else(|| {
        let index_text = index.map(|index| format!(" with index {index}")).unwrap_or_default();
        CliError::Failed(format!(
            "service \"{service}\" has no running container{index_text}\n  hint: list its containers with `fizz ps -a \
             {service}`, or start it with `fizz up -d {service}`"
        ))
    })
}

/// Orders the containers from which a command chooses one: those that run and can be reached come first, and of them the
/// primary.
fn preference(container: &Container) -> impl Ord + use<> {
    let is_unreachable = container.node_state.is_some() || container.runtime_away;
    (!is_running(container), is_unreachable, !is_primary(container))
}

fn is_primary(container: &Container) -> bool {
    container.role == Some(ReplicaRole::Primary)
}

/// The id that the container engine gave the container, as `docker inspect` accepts it. Until the engine has created
/// the container, this is Fizz's own id for it.
#[must_use]
pub(super) fn engine_id(container: &Container) -> &str {
    container.runtime_id.as_ref().unwrap_or(&container.id)
}

/// Containers for tests.
#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// A container with these fields. `overrides` is a JSON object, whose fields replace the default values.
    pub(crate) fn container(service: &str, slot: u32, state: &str, overrides: Value) -> Container {
        let mut fields = json!({
            "id": format!("{service}{slot}"), "name": format!("shop-{service}-{slot}"),
            "node": "n", "node_name": "one", "project": "shop", "service": service, "slot": slot,
            "one_off": false, "image": "busybox", "state": state, "restarts": 0, "revision": "r1",
            "created_ms": 0, "since_ms": 60_000, "command": "sleep 1000000000000000", "ports": [],
            "addresses": {},
        });
        fields.as_object_mut().unwrap().extend(overrides.as_object().unwrap().clone());
        serde_json::from_value(fields).unwrap()
    }

    fn replicas() -> Vec<Container> {
        vec![
            container("web", 1, "stopped", json!({})),
            container("web", 2, "running", json!({})),
            container("web", 3, "running", json!({})),
        ]
    }

    #[test]
    fn the_primary_is_preferred_and_then_a_replica_that_can_be_reached() {
        let mut containers = vec![
            container("db", 1, "healthy", json!({"node_state": "suspicious"})),
            container("db", 2, "healthy", json!({"role": "replica"})),
            container("db", 3, "healthy", json!({"role": "primary"})),
        ];
        assert_eq!(select_replica(containers.clone(), "db", None).unwrap().slot, 3);
        assert_eq!(select_replica(containers.clone(), "db", Some(2)).unwrap().slot, 2);
        containers.pop();
        assert_eq!(select_replica(containers, "db", None).unwrap().slot, 2);
    }

    #[test]
    fn an_index_selects_a_replica_and_without_one_the_first_that_runs_is_selected() {
        assert_eq!(select_replica(replicas(), "web", None).unwrap().slot, 2);
        assert_eq!(select_replica(replicas(), "web", Some(3)).unwrap().slot, 3);
        let error = select_replica(replicas(), "web", Some(1)).unwrap_err().to_string();
        assert!(error.contains("no running container with index 1"), "{error}");
    }
}
