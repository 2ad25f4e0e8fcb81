//! `/v1/containers/{id}/archive`: copies files from and to containers, as tar streams.

use axum::{extract::State, http::StatusCode, response::Response};
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    app::App,
    extract::{PathParams, QueryParams, TAR, Tar},
    lookup,
    problem::{ApiError, ApiResult},
};

/// A path in the container.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ArchiveQuery {
    /// The path to copy, or the directory to extract to.
    #[serde(deserialize_with = "crate::extract::non_empty")]
    path: String,
}

pub(super) async fn get(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<ArchiveQuery>,
) -> ApiResult<Response> {
    let permit = app.stream_permit()?;
    let (_, id) = lookup::created_container(&app, &id)?;
    let mut chunks = app.backend.runtime.copy_out(&id, &query.path);
    // Waits for the first chunk, as an error can be sent only before the response begins.
    let first = chunks.next().await.transpose()?;
    let chunks = stream::iter(first.map(Ok)).chain(chunks);
    Ok(app.stream_bytes(permit, TAR, chunks))
}

pub(super) async fn put(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<ArchiveQuery>,
    Tar(tar): Tar,
) -> ApiResult<StatusCode> {
    let _permit = app.stream_permit()?;
    let (_, id) = lookup::created_container(&app, &id)?;
    tokio::select! {
        copied = app.backend.runtime.copy_in(&id, &query.path, tar) => copied?,
        () = app.shutdown.cancelled() => return Err(ApiError::DaemonStopping),
    }
    Ok(StatusCode::NO_CONTENT)
}
