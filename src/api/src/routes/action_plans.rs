//! What starting, stopping, restarting or removing services would do, for clients that show it first.

use std::collections::BTreeSet;

use axum::{Json, extract::State};
use fizz_cluster::state::ContainerRecord;
use fizz_model::{ProjectName, ServiceKey, ServiceName};
use fizz_node::{NodeView, transitive_dependents};
use fizz_wire::{self as wire, DataEffect, DataKind};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    app::App,
    extract::{PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
    render,
    rights::{RouteScope::Project, deploy},
    table::Route,
};

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/deployments/{project}/action-plan", deploy(Project), plan_action)
            .summary("Lists the containers that an action on services would change")
            .query::<ActionQuery>()
            .response::<wire::ActionPlan>("200", "The plan"),
        Route::get("/v1/deployments/{project}/removal-plan", deploy(Project), plan_removal)
            .summary("Lists the containers that the removal of a deployment would remove, and what happens to their data")
            .query::<wire::RemoveDeployment>()
            .response::<wire::ActionPlan>("200", "The plan"),
    ]
}

/// The action to plan.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
struct ActionQuery {
    /// `start`, `stop`, `restart` or `remove`.
    action: String,
    /// The services, separated by commas; empty means all.
    #[serde(default)]
    services: String,
    /// Only the replica with this number.
    index: Option<u32>,
}

async fn plan_action(
    State(app): State<App>,
    PathParams(project): PathParams<String>,
    QueryParams(query): QueryParams<ActionQuery>,
) -> ApiResult<Json<wire::ActionPlan>> {
    let view = app.backend.view();
    let project = lookup::deployed_project(&view, &project)?;
    let mut services = select(&view, &project, &query.services)?;
    let is_changed: fn(&ContainerRecord) -> bool = match query.action.as_str() {
        "start" | "remove" => |container| container.state.has_ended(),
        "stop" => |container| !container.state.has_ended(),
        "restart" => |_| true,
        other => {
            return Err(ApiError::Query(format!(
                "action: unknown value `{other}`; use start, stop, restart or remove"
            )));
        }
    };
    if let Some(spec) =
        view.projects.get(&project).filter(|_| query.action == "restart" && query.index.is_none())
    {
        services.extend(transitive_dependents(spec.services.iter(), &services));
    }
    let is_selected = |it: &ContainerRecord| {
        is_changed(it) && it.one_off.is_none() && query.index.is_none_or(|index| it.slot.0 == index)
    };
    Ok(Json(wire::ActionPlan {
        containers: containers(&view, &project, &services, is_selected),
        data: vec![],
    }))
}

async fn plan_removal(
    State(app): State<App>,
    PathParams(project): PathParams<String>,
    QueryParams(query): QueryParams<wire::RemoveDeployment>,
) -> ApiResult<Json<wire::ActionPlan>> {
    let view = app.backend.view();
    let project = lookup::deployed_project(&view, &project)?;
    let services = select(&view, &project, &query.services)?;
    let declared = view
        .projects
        .get(&project)
        .into_iter()
        .flat_map(|spec| spec.volumes.values())
        .filter(|it| !it.external);
    let own = render::all_data(&view).into_iter().filter(|data| {
        data.project == project.as_str()
            && data.services.iter().any(|name| services.iter().any(|it| it.as_str() == name))
    });
    let data = own.map(|data| {
        let is_declared =
            query.services.is_empty() && declared.clone().any(|volume| volume.has_name(&data.name));
        let (effect, message) =
            match query.volumes && (is_declared || data.kind == DataKind::AnonymousVolume) {
                true => (DataEffect::Deleted, format!("will be deleted from {}", data.node_name)),
                false => (DataEffect::LeftBehind, format!("stays on {}", data.node_name)),
            };
        wire::DataChange {
            effect,
            subject: data.description,
            message,
            last_backup_ms: data.last_backup_ms,
        }
    });
    Ok(Json(wire::ActionPlan {
        containers: containers(&view, &project, &services, |_| true),
        data: data.collect(),
    }))
}

/// The services in a list with commas, or all.
fn select(view: &NodeView, project: &ProjectName, list: &str) -> ApiResult<BTreeSet<ServiceName>> {
    if list.is_empty() {
        return Ok(view.state.services_of(project).map(|(key, _)| key.service.clone()).collect());
    }
    let find = |name| {
        let key = ServiceKey { project: project.clone(), service: lookup::parse_service(name)? };
        view.state
            .services()
            .get(&key)
            .ok_or(ApiError::NotFound { kind: "service", name: key.to_string() })?;
        Ok(key.service)
    };
    list.split(',').map(find).collect()
}

fn containers(
    view: &NodeView,
    project: &ProjectName,
    services: &BTreeSet<ServiceName>,
    is_selected: impl Fn(&ContainerRecord) -> bool,
) -> Vec<wire::PlannedContainer> {
    let own = view
        .state
        .containers()
        .filter(|it| it.service.project == *project && services.contains(&it.service.service));
    let planned = own.filter(|it| is_selected(it)).map(|it| wire::PlannedContainer {
        name: it.name.to_string(),
        service: it.service.service.to_string(),
        node_name: view.name_of(it.node),
    });
    let mut planned: Vec<_> = planned.collect();
    planned.sort_by(|a, b| a.name.cmp(&b.name));
    planned
}
