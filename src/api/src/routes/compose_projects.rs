//! `/v1/compose-projects`: the containers that Docker Compose has created, and the steps of `fizz up --adopt`.
//!
//! A container is *set aside* while Fizz replaces it: it is stopped and renamed, and keeps its volumes. Afterwards it
//! is either removed or restored. Each step can be repeated, and checks for itself that it is safe.

use std::collections::BTreeSet;

use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode},
};
use fizz_model::{NodeState, ObservedContainer, ProjectName, ProjectSelector};
use fizz_runtime::{ComposeChange, ComposeContainer};
use fizz_wire as wire;

use crate::{
    access::rights::ADMIN,
    app::App,
    extract::{self, PathParams},
    lookup,
    members::fan_out::{self, Scope},
    problem::{ApiError, ApiResult},
    table::Route,
};

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    let containers = "/v1/compose-projects/{project}/containers";
    vec![
        Route::get(containers, ADMIN, list)
            .summary("Lists the containers that Docker Compose has created for a project")
            .list_response::<wire::ComposeContainer>("Containers"),
        Route::post("/v1/compose-projects/{project}/containers/{id}/set-aside", ADMIN, set_aside)
            .summary("Stops and renames a Docker Compose container on this node, so that a deployment can adopt its data")
            .empty_response("204", "The container is stopped"),
        Route::post("/v1/compose-projects/{project}/containers/{id}/restore", ADMIN, restore)
            .summary("Restores a container that was set aside, if the project is not deployed")
            .json_body::<wire::RestoreComposeContainer>()
            .empty_response("204", "The container is restored"),
        Route::delete(containers, ADMIN, remove)
            .summary("Removes the containers that were set aside, if the deployment has their volumes")
            .empty_response("204", "The containers are removed, and their volumes are kept"),
    ]
}

async fn list(
    State(app): State<App>,
    scope: Scope,
    PathParams(project): PathParams<String>,
) -> ApiResult<(HeaderMap, Json<Vec<wire::ComposeContainer>>)> {
    let project = lookup::parse_project(&project)?;
    let local = app.backend.runtime.compose_containers(&project).await?;
    let (mut containers, warnings) = match scope {
        Scope::Cluster => on_other_nodes(&app, &project).await,
        Scope::Node => (vec![], vec![]),
    };
    containers.extend(render(&app, &local));
    Ok((fan_out::warning_headers(&warnings), Json(containers)))
}

/// Containers of this node, as clients get them.
pub(crate) fn render(app: &App, containers: &[ComposeContainer]) -> Vec<wire::ComposeContainer> {
    let view = app.backend.view();
    let rendered = containers.iter().map(|container| wire::ComposeContainer {
        id: container.id.to_string(),
        name: container.name.clone(),
        node_name: view.name_of(view.me),
        service: container.service.clone(),
        one_off: container.replica.is_none(),
        running: container.is_running,
        set_aside: container.is_set_aside,
    });
    rendered.collect()
}

/// A project's containers on the other nodes that are alive, and a warning for each that does not list them.
pub(crate) async fn on_other_nodes(
    app: &App,
    project: &ProjectName,
) -> (Vec<wire::ComposeContainer>, Vec<String>) {
    let view = app.backend.view();
    let members = view.cluster.iter().flat_map(|cluster| &cluster.members);
    let alive = members.filter(|(_, member)| member.state == NodeState::Alive);
    let nodes: Vec<_> = alive.map(|(id, _)| *id).collect();
    let path = format!("/v1/compose-projects/{project}/containers");
    let app = app.clone().limited_to(ProjectSelector::all());
    let (lists, warnings) = fan_out::fetch_lists(&app, nodes, &path).await;
    (lists.into_iter().flat_map(|(_, list)| list).collect(), warnings)
}

async fn set_aside(
    State(app): State<App>,
    PathParams((project, id)): PathParams<(String, String)>,
) -> ApiResult<StatusCode> {
    change(&app, &lookup::parse_project(&project)?, id, ComposeChange::SetAside).await
}

async fn restore(
    State(app): State<App>,
    PathParams((project, id)): PathParams<(String, String)>,
    extract::Json(request): extract::Json<wire::RestoreComposeContainer>,
) -> ApiResult<StatusCode> {
    let project = lookup::parse_project(&project)?;
    let is_deployed = app.backend.view().state.deployments().get(&project).is_some();
    if is_deployed || !own_containers(&app, &project).await?.is_empty() {
        return Err(ApiError::ComposeProject {
            detail: format!(
                "Fizz still has containers of project `{project}`, which use the same data"
            ),
            hint: format!("remove them first with `fizz -p {project} down`"),
        });
    }
    let wait_for_health = request.wait_for_health;
    change(&app, &project, id, ComposeChange::Restore { wait_for_health }).await
}

async fn change(
    app: &App,
    project: &ProjectName,
    id: String,
    change: ComposeChange,
) -> ApiResult<StatusCode> {
    let runtime = &app.backend.runtime;
    let containers = runtime.compose_containers(project).await?;
    let container = containers.into_iter().find(|container| *container.id.0 == id);
    let container = container.ok_or(ApiError::NotFound { kind: "container", name: id })?;
    runtime.change_compose_container(&container.id, change).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(
    State(app): State<App>,
    PathParams(project): PathParams<String>,
) -> ApiResult<StatusCode> {
    let project = lookup::parse_project(&project)?;
    let runtime = &app.backend.runtime;
    let mut replaced = runtime.compose_containers(&project).await?;
    replaced.retain(|container| container.is_set_aside);
    let mut mounted = BTreeSet::new();
    for container in own_containers(&app, &project).await? {
        let inspection = runtime.inspect(&container.runtime_id).await?;
        let mounts = inspection["Mounts"].as_array().into_iter().flatten();
        mounted.extend(mounts.filter_map(|mount| Some(mount["Name"].as_str()?.to_owned())));
    }
    for container in &replaced {
        // Only the container leads to its anonymous volumes.
        if let Some(lost) = container.anonymous_volumes().find(|old| !mounted.contains(&old.source))
        {
            return Err(ApiError::ComposeProject {
                detail: format!(
                    "no new container has the anonymous volume that {} has at {}",
                    container.name, lost.target
                ),
                hint: "move that data to a named volume before you adopt the project".to_owned(),
            });
        }
    }
    for container in &replaced {
        runtime.remove(&container.id, false).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// The containers that Fizz has created for a project on this node, as the runtime has them.
async fn own_containers(app: &App, project: &ProjectName) -> ApiResult<Vec<ObservedContainer>> {
    let mut containers = app.backend.runtime.list_containers(app.backend.view().me).await?;
    containers.retain(|container| container.project == *project);
    Ok(containers)
}
