//! `/v1/earlier-copies` and `/v1/volume-reverts`: the copies named `NAME.before-TIME`, and putting one back in place.

use std::{collections::BTreeSet, fs, io, path::Path};

use axum::{Json, extract::State, http::HeaderMap};
use fizz_cluster::state::RevertStage;
use fizz_model::{earlier_copy_of, is_path};
use fizz_node::{KeptSnapshot, NodeView, Refusal, Request, VolumeRequest, leftover_data_name};
use fizz_wire as wire;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tokio::{task::spawn_blocking, time::timeout};
use utoipa::IntoParams;

use super::{data::DISK_TIMEOUT, volume_moves::normalize};
use crate::{
    app::App,
    extract::{self, PathParams, QueryParams},
    fan_out::{self, Scope},
    lookup,
    problem::{ApiError, ApiResult},
    rights::{RouteScope::Cluster, deploy, read},
    table::Route,
    volume_backups::RESTORE_STAGING_SUFFIX,
};

const COPIES_PATH: &str = "/v1/earlier-copies";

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
    let (copies, warnings) = list_copies(&app, scope, &normalize(&query.volume)).await?;
    Ok((fan_out::warning_headers(&warnings), Json(copies)))
}

/// The copies on all nodes that answer, and a warning for each other node that may have one.
async fn list_copies(
    app: &App,
    scope: Scope,
    volume: &str,
) -> ApiResult<(Vec<wire::EarlierCopy>, Vec<String>)> {
    let view = app.backend.view();
    let path = format!("{COPIES_PATH}?volume={}", utf8_percent_encode(volume, NON_ALPHANUMERIC));
    let (own, (others, mut warnings)) = tokio::join!(
        own_copies(app, volume),
        fan_out::fetch_lists::<wire::EarlierCopy>(app, scope.members_to_ask(&view), &path),
    );
    let mut copies = own?;
    copies.extend(others.into_iter().flat_map(|(_, copies)| copies));
    copies.sort_by(|a, b| (a.time_ms, &a.name, &a.node).cmp(&(b.time_ms, &b.name, &b.node)));
    if let Some(record) = view.state.volume(volume).filter(|_| scope == Scope::Cluster) {
        let former = [record.owner].into_iter().chain(record.previous_owner);
        let dead = former.filter(|node| view.is_dead(*node) && !view.state.has_left(*node));
        warnings.extend(dead.map(|node| format!("{} is dead", view.name_of(node))));
    }
    Ok((copies, warnings))
}

/// The copies on this node.
async fn own_copies(app: &App, volume: &str) -> ApiResult<Vec<wire::EarlierCopy>> {
    let path = volume.to_owned();
    let listing = match is_path(volume) {
        true => spawn_blocking(move || paths_beside(&path)),
        false => {
            let mut volumes = app.backend.runtime.volumes(None).await?;
            volumes.retain(|it| earlier_copy_of(&it.name).is_some_and(|(data, _)| data == volume));
            spawn_blocking(move || {
                volumes.retain(|it| !is_unfinished_restore(&it.mountpoint));
                Ok(volumes.into_iter().map(|it| it.name).collect())
            })
        }
    };
    let listed = timeout(DISK_TIMEOUT, listing).await.ok().and_then(Result::ok);
    let listed = listed.unwrap_or_else(|| Err(io::Error::other("its disk is not responding")));
    let names =
        listed.map_err(|why| ApiError::Conflict(format!("can't look beside {volume}: {why}")))?;
    let view = app.backend.view();
    let copy = |name: String| {
        let (_, time) = earlier_copy_of(&name).filter(|(data, _)| *data == volume)?;
        let node_name = view.name_of(view.me);
        Some(wire::EarlierCopy { name, node: view.me.to_string(), node_name, time_ms: time.0 })
    };
    Ok(names.into_iter().filter_map(copy).collect())
}

/// Whether the directory of a volume was meant for the previous data of a restore that was interrupted. A revert to it
/// would start services on empty data.
fn is_unfinished_restore(directory: &str) -> bool {
    Path::new(&format!("{directory}{RESTORE_STAGING_SUFFIX}")).exists()
        && fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none())
}

/// The entries of the directory that has a path.
fn paths_beside(path: &str) -> io::Result<Vec<String>> {
    let entries = match Path::new(path).parent().map(fs::read_dir) {
        Some(Err(error)) if error.kind() == io::ErrorKind::NotFound => return Ok(vec![]),
        None => return Ok(vec![]),
        Some(entries) => entries?,
    };
    entries.map(|entry| Ok(entry?.path().to_string_lossy().into_owned())).collect()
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
    let exists = own_copies(&app, &volume).await?.iter().any(|it| it.name == copy);
    let Some(suffix) = copy.strip_prefix(&volume).filter(|_| exists).map(str::to_owned) else {
        return Err(ApiError::NotFound { kind: "earlier copy", name: copy });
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
    let Some(revert) = view.state.reverts().get(&volume) else {
        return Err(ApiError::NotFound { kind: "revert", name: volume });
    };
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
    Ok(Json(wire::VolumeRevert {
        state,
        reason,
        requested_ms: revert.time.0,
        node_name,
        volumes: revert.group.clone(),
        services: revert.services.iter().map(ToString::to_string).collect(),
        kept_as: revert.group.iter().map(|name| leftover_data_name(name, revert.time)).collect(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_volume_beside_a_download_is_no_copy() {
        let volume = std::env::temp_dir().join(format!("fizz-aside-{}", std::process::id()));
        let data = volume.join("_data");
        let is_unfinished = || is_unfinished_restore(data.to_str().unwrap());
        fs::create_dir_all(&data).unwrap();
        assert!(!is_unfinished());
        fs::create_dir(volume.join(format!("_data{RESTORE_STAGING_SUFFIX}"))).unwrap();
        assert!(is_unfinished());
        fs::write(data.join("rows"), "1").unwrap();
        assert!(!is_unfinished());
        fs::remove_dir_all(volume).unwrap();
    }
}
