//! `/v1/volume-locations` and `/v1/nodes/{id}/volume-moves`: which node has each local volume or bind-mounted path, and
//! moves of that data between nodes.

use axum::{Json, extract::State};
use fizz_compose::lexical;
use fizz_model::is_path;
use fizz_node::{Request, VolumeRequest};
use fizz_wire as wire;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    access::rights::{RouteScope::Cluster, deploy, read},
    app::App,
    extract::{self, PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
    render,
    table::Route,
};

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/volume-locations", read(Cluster), locations)
            .summary("Lists the nodes that hold local volumes and bind mount data, with any moves")
            .query::<LocationsQuery>()
            .list_response::<wire::VolumeLocation>("The locations"),
        Route::post("/v1/nodes/{id}/volume-moves", deploy(Cluster), start)
            .planned()
            .on_named_node()
            .summary("Starts or cancels moving a node's data and its services to another node")
            .json_body::<wire::MoveVolume>()
            .response::<wire::VolumeLocation>("200", "The data's location, with the move"),
    ]
}

/// The data that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
struct LocationsQuery {
    /// Only the volume with this name, or the data at this absolute path.
    volume: Option<String>,
}

/// A volume's name or path as nodes advertise it.
pub(super) fn normalize(volume: &str) -> String {
    if is_path(volume) { lexical::clean(volume) } else { volume.to_owned() }
}

async fn locations(
    State(app): State<App>,
    QueryParams(query): QueryParams<LocationsQuery>,
) -> Json<Vec<wire::VolumeLocation>> {
    let volume = query.volume.as_deref().map(normalize);
    Json(render::volume_locations(&app.backend.view(), volume.as_deref()))
}

async fn start(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    extract::Json(payload): extract::Json<wire::MoveVolume>,
) -> ApiResult<Json<wire::VolumeLocation>> {
    let view = app.backend.view();
    // Requests for other nodes were forwarded.
    lookup::node(&view, &id)?;
    let volume = normalize(&payload.volume);
    let (to, _) = lookup::node(&view, &payload.to)?;
    let request = VolumeRequest::Move { volume: volume.clone(), to };
    app.send_change(Request::Volume(Box::new(request))).await?;
    let mut locations = render::volume_locations(&app.backend.view(), Some(&volume));
    locations.sort_by_key(|location| location.node != view.me.to_string());
    let location = locations.into_iter().next();
    location.map(Json).ok_or(ApiError::NotFound { kind: "volume", name: volume })
}
