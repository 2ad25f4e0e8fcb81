//! `/v1/volumes`: the volumes of all nodes that deployments created.

use std::time::Duration;

use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode},
};
use fizz_compose::confinement::ResourceOwners;
use fizz_model::{NodeId, ProjectName, ProjectSelector};
use fizz_node::{NodeView, Refusal, Request, VolumeRequest, copied_data_name};
use fizz_runtime::VolumeInfo;
use fizz_wire as wire;
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;
use utoipa::IntoParams;

use crate::{
    access::{confinement::ExistingNames, own_ports::OwnPorts},
    app::App,
    consent,
    extract::{PathParams, QueryParams},
    lookup,
    machine::mounts::container_mounting,
    members::{
        client,
        fan_out::{self, Scope},
    },
    problem::{ApiError, ApiResult},
    render,
};

/// The volumes that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct VolumesQuery {
    /// Only volumes of this project.
    project: Option<String>,
    /// Include volumes that no deployment created.
    #[serde(default)]
    all: bool,
}

/// The node of a volume.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct VolumeQuery {
    /// The node's id or name; required if several nodes have a volume with this name.
    node: Option<String>,
}

pub(super) async fn list(
    State(app): State<App>,
    scope: Scope,
    QueryParams(query): QueryParams<VolumesQuery>,
) -> ApiResult<(HeaderMap, Json<Vec<wire::Volume>>)> {
    let project = query.project.as_deref().map(lookup::parse_project).transpose()?;
    let (mut volumes, warnings) = list_all(&app, scope, project.as_ref(), query.all).await?;
    volumes.retain(|volume| query.all || volume.project.is_some());
    Ok((fan_out::warning_headers(&warnings), Json(volumes)))
}

/// The volumes of all nodes that answer, sorted by name and node, and a warning for each node that does not. With
/// `all`, the other nodes also send volumes that no deployment created.
pub(crate) async fn list_all(
    app: &App,
    scope: Scope,
    project: Option<&ProjectName>,
    all: bool,
) -> ApiResult<(Vec<wire::Volume>, Vec<String>)> {
    let view = app.backend.view();
    let nodes = scope.members_to_ask(&view);
    let selector = project.map(|project| format!("project={project}"));
    // Nodes with earlier versions do not know `all`, so it is sent only if needed.
    let query: Vec<String> = selector.into_iter().chain(all.then(|| "all=true".into())).collect();
    let path = format!("/v1/volumes?{}", query.join("&"));
    let (local_volumes, (remote_lists, warnings)) = tokio::join!(
        app.backend.runtime.volumes(None),
        fan_out::fetch_lists::<wire::Volume>(app, nodes, &path),
    );
    let local_volumes: Vec<VolumeInfo> = local_volumes?;
    let mut volumes: Vec<_> = local_volumes
        .into_iter()
        .map(|volume| render::volume(&view, volume))
        .filter(|volume| {
            project.is_none_or(|name| volume.project.as_deref() == Some(name.as_str()))
        })
        .collect();
    volumes.extend(remote_lists.into_iter().flat_map(|(_, list)| list));
    if !app.projects.is_all() {
        volumes.retain(|volume| {
            volume.project.as_ref().is_some_and(|project| app.is_visible(project))
        });
    }
    let users = view.volume_users();
    for volume in &mut volumes {
        let users = users.get(volume.name.as_str()).into_iter().flatten();
        let visible = users.filter(|user| app.is_visible(user.project.as_str()));
        volume.used_by = visible.map(ToString::to_string).collect();
    }
    volumes.sort_by(|a, b| (&a.name, &a.node_name).cmp(&(&b.name, &b.node_name)));
    Ok((volumes, warnings))
}

/// How long other nodes may take to list their volumes for [`existing_names`].
const EXISTING_NAMES_TIMEOUT: Duration = Duration::from_secs(10);

/// The existing resources that a project's Compose model can refer to by name, with the projects that own them. Volumes
/// of nodes that do not answer are missing.
pub(crate) async fn existing_names(app: &App, project: &ProjectName) -> ExistingNames {
    let view = app.backend.view();
    let others = view.projects.iter().filter(|(name, _)| *name != project);
    let mut existing = ExistingNames {
        owners: ResourceOwners::of(others.map(|(_, spec)| spec.as_ref())),
        own_ports: OwnPorts::of(&app.backend),
        ..ExistingNames::default()
    };
    let app = app.clone().limited_to(ProjectSelector::all());
    let volumes = timeout(EXISTING_NAMES_TIMEOUT, list_all(&app, Scope::Cluster, None, true)).await;
    let (volumes, _) = volumes.ok().and_then(Result::ok).unwrap_or_default();
    for volume in volumes {
        let owner = volume.project.as_ref().and_then(|name| name.parse().ok());
        if let Some(owner) = owner.filter(|owner| owner != project) {
            existing.owners.add_volume(&volume.name, &owner);
        }
        if volume.driver != "local" || !volume.options.is_empty() {
            let definition = json!({"driver": volume.driver, "driver_opts": volume.options});
            existing.custom_volumes.insert(volume.name, definition);
        }
    }
    existing
}

pub(super) async fn get_one(
    State(app): State<App>,
    scope: Scope,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<VolumeQuery>,
) -> ApiResult<Json<wire::Volume>> {
    Ok(Json(find(&app, scope, name, query).await?))
}

/// Removes only volumes that a deployment created. All others belong to the user.
pub(super) async fn remove(
    State(app): State<App>,
    scope: Scope,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<VolumeQuery>,
) -> ApiResult<StatusCode> {
    let volume = find(&app, scope, name, query).await?;
    if volume.driver.is_empty()
        && let Some(data) = &volume.data
    {
        return forget(&app, data).await;
    }
    if volume.project.is_none() {
        let why = format!("volume `{}` was not created by Fizz; remove it yourself", volume.name);
        return Err(ApiError::Conflict(why));
    }
    let view = app.backend.view();
    refuse_copy_in_use(&view, &volume)?;
    // A member that passes the request on has checked it.
    if scope == Scope::Cluster {
        consent::check_deletion(&app, &volume)?;
    }
    match volume.node.parse::<NodeId>() {
        Ok(node) if node != view.me => {
            let unreachable = |why| ApiError::Unreachable { node: volume.node_name.clone(), why };
            let stream = client::dial(&app, node).await.map_err(unreachable)?;
            // The name needs no escapes, as it is from the node's own list.
            let path = app.path_at_member(&format!("/v1/volumes/{}", volume.name));
            let removed = client::request_member(stream, "DELETE", &path).await;
            removed.map_err(ApiError::Conflict)?;
        }
        Ok(_) | Err(_) if app.is_plan() => refuse_mounted(&app, &volume).await?,
        Ok(_) | Err(_) => {
            let result = app.backend.runtime.remove_volume(&volume.name).await;
            // A removal that fails halfway leaves a copy that must not take over.
            if result.is_ok() || copied_data_name(&volume.name).is_some() {
                // Errors are ignored: a node that is stopping reads its volumes again when it starts.
                drop(app.send_request(Request::VolumeRemoved(volume.name.clone())).await);
            }
            result?;
        }
    }
    let step = format!("node {} removes the volume {}", volume.node_name, volume.name);
    app.announce(|plan| plan.steps.push(step));
    Ok(StatusCode::NO_CONTENT)
}

/// Refuses the plan to remove a volume that a container mounts, as the runtime would refuse its removal.
async fn refuse_mounted(app: &App, volume: &wire::Volume) -> ApiResult<()> {
    let me = app.backend.view().me;
    match container_mounting(&*app.backend.runtime, me, &volume.mountpoint).await? {
        Some(container) => Err(ApiError::Conflict(format!(
            "volume `{}` is in use by the container {container}; remove that first",
            volume.name
        ))),
        None => Ok(()),
    }
}

/// Refuses to remove a copy that is about to become the data. No container mounts it, so the runtime would not refuse.
fn refuse_copy_in_use(view: &NodeView, volume: &wire::Volume) -> ApiResult<()> {
    let Some(name) = copied_data_name(&volume.name) else { return Ok(()) };
    let receiver = view.state.volume(name).and_then(|record| match record.copy_to_install {
        Some(_) => Some(record.owner),
        None => record.outgoing_move().map(|moving| moving.to),
    });
    if receiver.is_some_and(|node| node.to_string() == volume.node) {
        return Err(ApiError::Conflict(format!(
            "`{name}` is moving to {}, and `{}` has its data; try again when `fizz volume ls` lists `{name}` there",
            volume.node_name, volume.name
        )));
    }
    Ok(())
}

/// Removes the record of a volume that no node lists, if it is lost.
async fn forget(app: &App, data: &wire::Data) -> ApiResult<StatusCode> {
    if data.state != wire::DataState::Lost {
        let wire::Data { description, node_name, .. } = data;
        let why = if data.kind == wire::DataKind::Path {
            format!("Fizz keeps paths: remove {description} on {node_name} yourself")
        } else {
            format!(
                "{description} is on {node_name}, which is dead: remove it when that node is back online"
            )
        };
        return Err(ApiError::Refused(Refusal::Conflict(why)));
    }
    let request = VolumeRequest::Reset { volume: data.name.clone(), node: data.node.parse().ok() };
    app.send_change(Request::Volume(Box::new(request))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Finds a volume by its name on all nodes, or on the one that the query names. If no runtime has it, its record does.
async fn find(
    app: &App,
    scope: Scope,
    name: String,
    query: VolumeQuery,
) -> ApiResult<wire::Volume> {
    let view = app.backend.view();
    let node = query.node.as_deref().map(|text| lookup::node(&view, text)).transpose()?;
    let node = node.map(|(id, _)| id.to_string());
    let (volumes, _) = list_all(app, scope, None, false).await?;
    let matching = volumes.into_iter().filter(|volume| volume.name == name);
    let mut found: Vec<wire::Volume> =
        matching.filter(|volume| node.as_ref().is_none_or(|node| *node == volume.node)).collect();
    if found.is_empty() {
        let recorded = render::all_data(&view).into_iter().filter(|data| {
            data.name == name
                && data.state != wire::DataState::Released
                && app.is_visible(&data.project)
                && node.as_ref().is_none_or(|node| *node == data.node)
                && (data.kind == wire::DataKind::Path || data.state != wire::DataState::Available)
        });
        found.extend(recorded.map(wire::Volume::from));
    }
    if found.len() > 1 {
        let candidates =
            found.iter().map(|volume| format!("{name} on {}", volume.node_name)).collect();
        return Err(ApiError::Ambiguous { kind: "volume", text: name, candidates });
    }
    found.pop().ok_or(ApiError::NotFound { kind: "volume", name })
}
