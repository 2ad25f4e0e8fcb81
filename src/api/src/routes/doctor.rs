//! `/v1/doctor` and `/v1/nodes/{id}/doctor`: runs the diagnostic checks of `fizz doctor`. Requests about another node
//! have been forwarded to it.

use axum::{Json, extract::State};
use fizz_wire as wire;

use super::nodes::require_this_node;
use crate::{
    app::App,
    extract::{PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
};

pub(super) async fn get_local(State(app): State<App>) -> Json<wire::Examination> {
    Json(app.backend.doctor.examine().await)
}

pub(super) async fn get_one(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> ApiResult<Json<wire::Examination>> {
    let view = app.backend.view();
    require_this_node(&view, lookup::node(&view, &id)?.0)?;
    Ok(get_local(State(app)).await)
}

/// Answers another node that is being diagnosed with what this node observes of it.
pub(super) async fn check_peer(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<wire::PeerCheckQuery>,
) -> ApiResult<Json<wire::PeerCheck>> {
    let view = app.backend.view();
    require_this_node(&view, lookup::node(&view, &id)?.0)?;
    let peer = lookup::node(&view, &query.of)?.0;
    app.backend.doctor.check_peer(peer).await.map(Json).map_err(ApiError::Conflict)
}
