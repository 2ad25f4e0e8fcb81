//! `/v1/earlier-copies` and `/v1/volume-reverts`: the copies named `NAME.before-TIME`, and putting one back in place.

use std::collections::BTreeSet;

use axum::{Json, extract::State, http::HeaderMap};
use fizz_cluster::state::RevertStage;
use fizz_node::{KeptSnapshot, NodeView, Refusal, Request, VolumeRequest, leftover_data_name};
use fizz_wire as wire;
use serde::Deserialize;
use utoipa::IntoParams;

use super::{
    earlier_copies::{COPIES_PATH, list_copies, own_copies},
    group_reverts,
    volume_moves::normalize,
};
use crate::{
    access::rights::{RouteScope::Cluster, deploy, read},
    app::App,
    extract::{self, PathParams, QueryParams},
    lookup,
    members::fan_out::{self, Scope},
    problem::{ApiError, ApiResult},
    table::Route,
};

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(COPIES_PATH, read(Cluster), copies)
            .summary("Lists the `.before-TIME` copies of a volume or path on all nodes, the oldest first")
            .query::<DataQuery>()
            .list_response::<wire::EarlierCopy>("The copies"),
        Route::post("/v1/nodes/{id}/volume-reverts", deploy(Cluster), start)
            .planned()
            .on_named_node()
            .summary("Starts replacing data with an earlier copy that the given node has")
            .json_body::<wire::RevertVolume>()
            .response::<wire::VolumeRevert>("200", "The revert"),
        Route::get("/v1/volume-reverts", read(Cluster), last)
            .summary("Returns the last revert of a volume or path")
            .query::<DataQuery>()
            .response::<wire::VolumeRevert>("200", "The revert"),
    ]
}

/// The data that the client asks about.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
struct DataQuery {
    /// The volume's name, or the absolute path of the data.
    volume: String,
}

async fn copies(
    State(app): State<App>,
    scope: Scope,
    QueryParams(query): QueryParams<DataQuery>,
) -> ApiResult<(HeaderMap, Json<Vec<wire::EarlierCopy>>)> {
    let view = app.backend.view();
    let (copies, warnings) = match view.group_volume(&query.volume) {
        Some(volume) => group_reverts::copies(&app, &view, &volume).await?,
        None => list_copies(&app, scope, &normalize(&query.volume)).await?,
    };
    Ok((fan_out::warning_headers(&warnings), Json(copies)))
}

/// Refuses a rollback whose snapshots were removed with other tools, before it stops any service.
pub(super) async fn check_snapshots(app: &App, snapshots: &[KeptSnapshot]) -> ApiResult<()> {
    for snapshot in snapshots {
        let (copies, warnings) = list_copies(app, Scope::Cluster, &snapshot.volume).await?;
        let name = leftover_data_name(&snapshot.volume, snapshot.time);
        if !copies.iter().any(|copy| copy.name == name && copy.node == snapshot.node.to_string()) {
            let node = app.backend.view().name_of(snapshot.node);
            let causes: String = warnings.iter().flat_map(|warning| ["; ", warning]).collect();
            return Err(ApiError::Refused(Refusal::Conflict(format!(
                "can't find the snapshot {name} on {node}{causes}. Roll back without `--with-data`, or restore a \
                 backup with `fizz volume restore`"
            ))));
        }
    }
    Ok(())
}

async fn start(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    extract::Json(payload): extract::Json<wire::RevertVolume>,
) -> ApiResult<Json<wire::VolumeRevert>> {
    let view = app.backend.view();
    // Requests for other nodes were forwarded.
    lookup::node(&view, &id)?;
    let volume = normalize(&payload.volume);
    let copy = normalize(&payload.copy);
    if let Some(group_volume) = view.group_volume(&volume) {
        group_reverts::start(&app, &view, &group_volume, &copy).await?;
        return last_revert(&app.backend.view(), volume);
    }
    let exists = own_copies(&app, &volume).await?.iter().any(|it| it.name == copy);
    let suffix = match copy.strip_prefix(&volume) {
        Some(suffix) if exists => suffix.to_owned(),
        Some(_) | None => return Err(ApiError::NotFound { kind: "earlier copy", name: copy }),
    };
    let mut available = BTreeSet::from([volume.clone()]);
    let project = view.state.data_named(&volume).next().map(|(_, data)| &data.project);
    let recorded = view.state.all_data().filter(|(_, data)| Some(&data.project) == project);
    let group = view.state.volume(&volume).into_iter().flat_map(|record| &record.group);
    let related: BTreeSet<&String> = recorded.map(|(key, _)| &key.name).chain(group).collect();
    for name in related {
        let wanted = format!("{name}{suffix}");
        if own_copies(&app, name).await?.iter().any(|it| it.name == wanted) {
            available.insert(name.clone());
        }
    }
    let request = VolumeRequest::Revert { volume: volume.clone(), suffix, available };
    app.send_change(Request::Volume(Box::new(request))).await?;
    last_revert(&app.backend.view(), volume)
}

async fn last(
    State(app): State<App>,
    QueryParams(query): QueryParams<DataQuery>,
) -> ApiResult<Json<wire::VolumeRevert>> {
    last_revert(&app.backend.view(), normalize(&query.volume))
}

fn last_revert(view: &NodeView, volume: String) -> ApiResult<Json<wire::VolumeRevert>> {
    let revert = match view.group_volume(&volume) {
        Some(group_volume) => {
            let volumes = [group_volume].into_iter().chain(group_volume.derived());
            let members = volumes.flat_map(|volume| volume.members());
            group_reverts::combine(members.filter_map(|name| render_revert(view, &name)).collect())
        }
        None => render_revert(view, &volume).map(|revert| wire::VolumeRevert {
            warnings: Vec::from_iter(group_reverts::single_member_warning(view, &volume)),
            ..revert
        }),
    };
    revert.map(Json).ok_or(ApiError::NotFound { kind: "revert", name: volume })
}

fn render_revert(view: &NodeView, volume: &String) -> Option<wire::VolumeRevert> {
    let revert = view.state.reverts().get(volume)?;
    let node_name = view.name_of(revert.node);
    let (state, reason) = match &revert.stage {
        RevertStage::Pending if view.is_dead(revert.node) => {
            (wire::RevertState::Failing, Some(format!("{node_name} is dead")))
        }
        RevertStage::Pending => (wire::RevertState::Pending, None),
        RevertStage::Failing(reason) => (wire::RevertState::Failing, Some(reason.clone())),
        RevertStage::Done => (wire::RevertState::Done, None),
        RevertStage::Abandoned => (wire::RevertState::Abandoned, None),
    };
    Some(wire::VolumeRevert {
        state,
        reason,
        requested_ms: revert.time.0,
        node_name,
        volumes: revert.group.clone(),
        services: revert.services.iter().map(ToString::to_string).collect(),
        kept_as: revert.group.iter().map(|name| leftover_data_name(name, revert.time)).collect(),
        warnings: vec![],
    })
}
