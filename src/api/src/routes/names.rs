//! `/v1/names`: DNS lookups, answered as the node's DNS server for containers would answer them.

use axum::{Json, extract::State};
use fizz_wire::NameAnswer;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    app::App,
    extract::{PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
    render::names::{self, NameQuestion},
};

/// The record type and the client of a DNS lookup.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct NameQuery {
    /// The type of record: `A`, `AAAA`, `SRV`, `PTR`, `ANY`.
    kind: Option<String>,
    /// The container for which the name is resolved, by name or id. By default it is the node itself.
    container: Option<String>,
}

pub(super) async fn get_one(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    QueryParams(query): QueryParams<NameQuery>,
) -> ApiResult<Json<NameAnswer>> {
    let view = app.backend.view();
    let question = NameQuestion::parse(&name, query.kind.as_deref());
    let question = question.map_err(|why| ApiError::Invalid(vec![why]))?;
    let client =
        query.container.map(|container| lookup::container(&view, &container)).transpose()?;
    // The address ranges of the mesh, the WireGuard network between the nodes.
    let plan = view.address_plan.ok_or(ApiError::NoMesh)?;
    Ok(Json(names::answer(&view, plan, client.as_deref(), &question, app.backend.address_order)))
}
