//! `/v1/cluster/lock`: the lock of the cluster's secrets. Users keep Shamir shares of its key.

use axum::{Json, extract::State, http::StatusCode};
use fizz_cluster::secrets::THRESHOLD;
use fizz_wire as wire;

use super::cluster::age_recipients;
use crate::{
    LockStatus,
    app::App,
    extract,
    problem::{ApiError, ApiResult},
};

pub(super) async fn show(State(app): State<App>) -> Json<wire::SecretsLock> {
    Json(to_wire(&app, app.backend.cluster.lock_status()))
}

pub(super) async fn lock(
    State(app): State<App>,
    extract::Json(request): extract::Json<wire::LockSecrets>,
) -> ApiResult<Json<wire::LockShares>> {
    let recipients = age_recipients(&request.recipients).map_err(ApiError::Invalid)?;
    let shares = app.backend.cluster.lock_secrets(recipients).await.map_err(ApiError::Cluster)?;
    let shares = shares.iter().map(|share| share.to_string()).collect();
    Ok(Json(wire::LockShares { shares, needed: THRESHOLD }))
}

pub(super) async fn remove_lock(State(app): State<App>) -> ApiResult<StatusCode> {
    app.backend.cluster.remove_lock().await.map_err(ApiError::Cluster)?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn add_share(
    State(app): State<App>,
    extract::Json(request): extract::Json<wire::GiveShare>,
) -> ApiResult<Json<wire::SecretsLock>> {
    let status = app.backend.cluster.add_share(&request.share).await;
    Ok(Json(to_wire(&app, status.map_err(ApiError::Cluster)?)))
}

fn to_wire(app: &App, status: LockStatus) -> wire::SecretsLock {
    let view = app.backend.view();
    wire::SecretsLock {
        locked: status.is_locked,
        open: status.is_open,
        node: view.name_of(view.me),
        shares_given: status.shares,
        shares_needed: THRESHOLD,
    }
}
