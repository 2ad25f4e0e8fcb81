//! `/v1/data`, `/v1/volume-resets` and `/v1/nodes/{id}/volume-adoptions`: the records of the places where services keep
//! data, and the ways out if data is lost.

use std::{path::PathBuf, time::Duration};

use axum::{Json, extract::State, http::StatusCode};
use fizz_cluster::state::DataFinding;
use fizz_model::{ProjectName, is_path};
use fizz_node::{Refusal, Request, VolumeRequest};
use fizz_runtime::labels;
use fizz_storage::probe::{probe_path, probe_volume};
use fizz_wire as wire;
use serde::Deserialize;
use tokio::{task::spawn_blocking, time::timeout};
use utoipa::IntoParams;

use super::volume_moves::normalize;
use crate::{
    access::rights::{
        RouteScope::{Cluster, Filtered},
        deploy, read,
    },
    app::App,
    extract::{self, PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
    render,
    table::Route,
};

/// How long a disk may take to answer.
pub(super) const DISK_TIMEOUT: Duration = Duration::from_secs(10);

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/data", read(Filtered), list)
            .summary("Lists the volumes and paths in which services store data, with their state and last backup")
            .query::<DataQuery>()
            .list_response::<wire::Data>("The data"),
        Route::post("/v1/volume-resets", deploy(Cluster), reset)
            .planned()
            .summary("Abandons lost data, so that its services start with empty storage")
            .json_body::<wire::ResetVolume>()
            .empty_response("204", "The services no longer wait for the data"),
        Route::post("/v1/nodes/{id}/volume-adoptions", deploy(Cluster), adopt)
            .planned()
            .on_named_node()
            .summary("Makes services use the data on the given node instead of the data on other nodes")
            .json_body::<wire::AdoptVolume>()
            .empty_response("204", "The services now use that node's data"),
    ]
}

/// The data that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
struct DataQuery {
    /// Only data of this project.
    project: Option<String>,
}

async fn list(
    State(app): State<App>,
    QueryParams(query): QueryParams<DataQuery>,
) -> ApiResult<Json<Vec<wire::Data>>> {
    let project = query.project.as_deref().map(lookup::parse_project).transpose()?;
    let mut all = render::all_data(&app.backend.view());
    all.retain(|data| {
        app.is_visible(&data.project)
            && project.as_ref().is_none_or(|name| name.as_str() == data.project)
    });
    Ok(Json(all))
}

async fn reset(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::ResetVolume>,
) -> ApiResult<StatusCode> {
    let view = app.backend.view();
    let node = payload.node.as_deref().map(|text| lookup::node(&view, text)).transpose()?;
    let volume = normalize(&payload.volume);
    let request = if payload.force {
        VolumeRequest::Bootstrap(volume)
    } else {
        VolumeRequest::Reset { volume, node: node.map(|(id, _)| id) }
    };
    app.send_change(Request::Volume(Box::new(request))).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn adopt(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    extract::Json(payload): extract::Json<wire::AdoptVolume>,
) -> ApiResult<StatusCode> {
    // Requests for other nodes were forwarded.
    lookup::node(&app.backend.view(), &id)?;
    let volume = normalize(&payload.volume);
    let requested = payload.project.as_deref().map(lookup::parse_project).transpose()?;
    let view = app.backend.view();
    let is_holder = view.state.volume(&volume).is_some_and(|it| it.standby.contains_key(&view.me));
    let request = match check_content(&app, &volume).await {
        Ok(labelled) => VolumeRequest::Adopt { volume, project: requested.or(labelled) },
        Err(ApiError::Refused(_)) if is_holder => VolumeRequest::AdoptStandbyCopy(volume),
        Err(error) => return Err(error),
    };
    app.send_change(Request::Volume(Box::new(request))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Fails unless this node has a volume or path with content. Returns the project that a volume's labels name.
async fn check_content(app: &App, name: &str) -> ApiResult<Option<ProjectName>> {
    let path = is_path(name).then(|| PathBuf::from(name));
    let volume =
        app.backend.runtime.volumes(None).await?.into_iter().find(|volume| volume.name == name);
    let project =
        volume.as_ref().and_then(|volume| labels::project_of(&volume.labels)?.parse().ok());
    let probing = spawn_blocking(move || match (path, volume) {
        (Some(path), _) => probe_path(&path).map(Some).map_err(|error| error.to_string()),
        (None, Some(volume)) => Ok(probe_volume(&volume)),
        (None, None) => Ok(Some(DataFinding::Missing)),
    });
    let probed = timeout(DISK_TIMEOUT, probing).await.ok().and_then(Result::ok);
    let problem = match probed.unwrap_or_else(|| Err("its disk is not responding".to_owned())) {
        Ok(Some(DataFinding::Filled(_))) => return Ok(project),
        Ok(Some(DataFinding::Missing)) => "does not exist".to_owned(),
        Ok(Some(DataFinding::Empty { .. })) => "is empty".to_owned(),
        Ok(None) => "has a driver or `driver_opts`, so Fizz does not track it".to_owned(),
        Err(error) => format!("cannot be read ({error})"),
    };
    let view = app.backend.view();
    Err(ApiError::Refused(Refusal::Conflict(format!(
        "`{name}` {problem} on {}. Specify the node that has the data, or start empty with `fizz volume reset {name}`",
        view.name_of(view.me)
    ))))
}
