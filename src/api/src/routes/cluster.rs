//! `/v1/cluster` and `/v1/tokens`: creates, joins, leaves, backs up and restores clusters, manages join tokens, and
//! rotates the cluster's key.

use std::{collections::BTreeMap, sync::Arc};

use age::x25519;
use axum::{
    Extension, Json,
    extract::State,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use fizz_model::{ClusterId, Millis, TokenId};
use fizz_node::{NodeView, Refusal};
use fizz_wire as wire;
use zeroize::Zeroizing;

use super::meta;
use crate::{
    access::rights::{ADMIN, RouteScope::Common, read},
    app::App,
    consent,
    extract::{self, PathParams, QueryParams},
    lifetime,
    problem::{ApiError, ApiResult},
    render,
    server::connection::AfterResponse,
    table::Route,
};

/// The content type of age files, for which none is registered.
const AGE: &str = "application/octet-stream";

/// The maximum lifetime of a join token: ten years.
const TOKEN_DAYS_MAX: u64 = 10 * 366;

/// How long a node waits for its containers to move before it leaves: by default, and at most.
const LEAVE_TIMEOUT_MS: u64 = 5 * 60_000;
const LEAVE_TIMEOUT_MS_MAX: u64 = 24 * 3_600_000;

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/cluster", read(Common), show)
            .summary("Shows the cluster as this node sees it")
            .response::<wire::Cluster>("200", "The cluster"),
        Route::post("/v1/cluster/init", ADMIN, init)
            .planned()
            .summary("Creates a cluster with this node as its only member; the daemon restarts after the response")
            .response::<wire::Founded>("200", "The cluster's id and its secret, which is shown only once"),
        Route::post("/v1/cluster/backup", ADMIN, backup)
            .summary("Returns a backup of everything that users created, encrypted to the age keys in the request; once \
                 decrypted, it contains all secrets in plain text")
            .json_body::<wire::MakeBackup>()
            .raw_response(AGE, "An age file with a `Backup`, as JSON"),
        Route::post("/v1/cluster/restore", ADMIN, restore)
            .summary("Creates a one-node cluster from a backup; the daemon restarts after the response")
            .json_body::<wire::Backup>()
            .response::<wire::Founded>("200", "The cluster's id and its secret, which is shown only once"),
        Route::post("/v1/cluster/join", ADMIN, join)
            .planned()
            .summary("Joins a cluster through one of its members; the daemon restarts after the response")
            .json_body::<wire::Join>()
            .response::<wire::Joined>("200", "The cluster's name"),
        Route::post("/v1/cluster/locate", ADMIN, locate)
            .summary("Tells this member the new address of another one, and waits until they reach each other")
            .json_body::<wire::Locate>()
            .response::<wire::Located>("200", "The member at that address"),
        Route::post("/v1/cluster/leave", ADMIN, leave)
            .planned()
            .summary("Moves this node's containers to other nodes, and leaves the cluster; the daemon restarts after the response")
            .query::<wire::Leave>()
            .empty_response("204", "The node has left"),
        Route::post("/v1/cluster/rotate", ADMIN, rotate)
            .summary("Rotates the cluster's key")
            .response::<wire::Rotated>("200", "The key's number"),
        Route::get("/v1/tokens", ADMIN, tokens)
            .summary("Lists join tokens, without their secrets")
            .list_response::<wire::Token>("Tokens"),
        Route::post("/v1/tokens", ADMIN, create_token)
            .summary("Creates a join token")
            .json_body::<wire::CreateToken>()
            .response::<wire::NewToken>("201", "The token, which is shown only once"),
        Route::delete("/v1/tokens/{id}", ADMIN, revoke_token)
            .summary("Revokes a token")
            .empty_response("204", "The token is revoked"),
    ]
}

async fn show(State(app): State<App>) -> Json<wire::Cluster> {
    let problems = meta::readiness_problems(&app).await;
    let view = app.backend.view();
    let now = (app.backend.clock)().wall;
    let (name, id) = app.backend.cluster.name_and_id();
    let mut members = BTreeMap::new();
    for (id, record) in view.state.nodes().iter().filter(|(id, _)| !view.state.has_left(**id)) {
        let (state, _) = render::member_status(&view, *id, record, now);
        *members.entry(state.into()).or_default() += 1;
    }
    let cluster = view.cluster.as_ref();
    Json(wire::Cluster {
        name,
        id: id.map(|id| id.to_string()),
        node: view.name_of(view.me),
        key_epoch: cluster.map(|cluster| cluster.keys.newest().number()),
        members,
        clock_error_ms: cluster.and_then(|cluster| cluster.clock_error_ms),
        synced: cluster.is_none_or(|cluster| cluster.ready),
        state: state_hash(&view),
        ready: problems.is_empty(),
        problems,
    })
}

/// The hash of the replicated state in a snapshot. Nodes with the same state have the same hash.
fn state_hash(view: &NodeView) -> String {
    hex::encode(view.state.content_hash().unwrap_or_default())
}

async fn init(
    State(app): State<App>,
    Extension(after_response): Extension<AfterResponse>,
) -> ApiResult<Response> {
    if app.is_plan() {
        app.backend.cluster.check_init().map_err(ApiError::Cluster)?;
        return Ok(announce_step(&app, "creates a cluster, and is its first member"));
    }
    let created = app.backend.cluster.init().await;
    respond_and_restart(&app, &after_response, created)
}

async fn restore(
    State(app): State<App>,
    Extension(after_response): Extension<AfterResponse>,
    extract::Backup(backup): extract::Backup,
) -> ApiResult<Response> {
    let created = app.backend.cluster.restore(backup).await;
    respond_and_restart(&app, &after_response, created)
}

/// Responds with the new cluster's id and secret, and lets the daemon restart.
fn respond_and_restart(
    app: &App,
    after_response: &AfterResponse,
    created: Result<(ClusterId, Zeroizing<String>), Refusal>,
) -> ApiResult<Response> {
    let (id, secret) = created.map_err(ApiError::Cluster)?;
    restart_after_response(app, after_response);
    let cluster = wire::Founded { id: id.to_string(), secret: secret.to_string() };
    Ok(closing_response(Json(cluster)))
}

async fn backup(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::MakeBackup>,
) -> ApiResult<Response> {
    if payload.recipients.is_empty() {
        let problem = "recipients: specify at least one age key, as a backup has every secret";
        return Err(ApiError::Invalid(vec![problem.to_owned()]));
    }
    let recipients = age_recipients(&payload.recipients).map_err(ApiError::Invalid)?;
    let backup = app.backend.cluster.backup(recipients).await.map_err(ApiError::Cluster)?;
    Ok(([(header::CONTENT_TYPE, AGE)], backup).into_response())
}

/// Parses the public keys of age recipients. The error lists all problems.
pub(super) fn age_recipients(texts: &[String]) -> Result<Vec<x25519::Recipient>, Vec<String>> {
    let mut recipients = vec![];
    let mut problems = vec![];
    for text in texts {
        match text.parse::<x25519::Recipient>() {
            Ok(recipient) => recipients.push(recipient),
            Err(why) => {
                problems.push(format!("recipients: `{text}` is not an age key (`age1...`): {why}"))
            }
        }
    }
    if problems.is_empty() { Ok(recipients) } else { Err(problems) }
}

async fn join(
    State(app): State<App>,
    Extension(after_response): Extension<AfterResponse>,
    extract::Json(join): extract::Json<wire::Join>,
) -> ApiResult<Response> {
    if app.is_plan() {
        app.backend.cluster.check_join(&join.ticket).map_err(ApiError::Cluster)?;
        let warning = "only the member can tell whether it accepts the token, and it was not asked";
        app.announce(|plan| plan.warnings.push(warning.to_owned()));
        let step = format!("joins the cluster of the member at {}", join.address);
        return Ok(announce_step(&app, &step));
    }
    let joined = app.backend.cluster.join(&join.address, &join.ticket).await;
    let cluster = joined.map_err(ApiError::Cluster)?;
    restart_after_response(&app, &after_response);
    Ok(closing_response(Json(wire::Joined { cluster })))
}

async fn locate(
    State(app): State<App>,
    extract::Json(locate): extract::Json<wire::Locate>,
) -> ApiResult<Json<wire::Located>> {
    app.backend.cluster.locate(&locate.address).await.map(Json).map_err(ApiError::Cluster)
}

/// Ends the plan of a request that changes this node's membership, by saying what the node does.
fn announce_step(app: &App, step: &str) -> Response {
    let view = app.backend.view();
    let step = format!("node {} {step}. Its daemon restarts", view.name_of(view.me));
    app.announce(|plan| plan.steps.push(step));
    StatusCode::OK.into_response()
}

/// Lets the daemon restart once the response is sent or the client has disconnected.
fn restart_after_response(app: &App, after_response: &AfterResponse) {
    let cluster = Arc::clone(&app.backend.cluster);
    after_response.set(Box::pin(async move { cluster.restart() }));
}

/// A response after which the server closes the connection.
fn closing_response(response: impl IntoResponse) -> Response {
    ([(header::CONNECTION, "close")], response).into_response()
}

async fn leave(
    State(app): State<App>,
    QueryParams(query): QueryParams<wire::Leave>,
) -> ApiResult<Response> {
    let timeout = Millis(query.timeout_ms.unwrap_or(LEAVE_TIMEOUT_MS).min(LEAVE_TIMEOUT_MS_MAX));
    if app.is_plan() {
        app.backend.cluster.check_leave(query.force).map_err(ApiError::Cluster)?;
        let is_last = app.backend.view().state.members().count() == 1;
        let step = if is_last {
            "is the last node, so the cluster ends with its projects and secrets; the volumes stay"
        } else if query.force {
            "leaves the cluster at once, without moving its containers"
        } else {
            "moves its replicas to other nodes, and then leaves the cluster"
        };
        return Ok(announce_step(&app, step));
    }
    if let Err(unconfirmed) = consent::check_departure(&app, app.backend.view().me) {
        // Nobody should be asked to agree to what is refused anyway.
        app.backend.cluster.check_leave(query.force).map_err(ApiError::Cluster)?;
        return Err(unconfirmed);
    }
    app.backend.cluster.leave(query.force, timeout).await.map_err(ApiError::Cluster)?;
    Ok(closing_response(StatusCode::NO_CONTENT))
}

async fn rotate(State(app): State<App>) -> ApiResult<Json<wire::Rotated>> {
    let epoch = app.backend.cluster.rotate().await.map_err(ApiError::Cluster)?;
    Ok(Json(wire::Rotated { key_epoch: epoch.number() }))
}

async fn tokens(State(app): State<App>) -> Json<Vec<wire::Token>> {
    let view = app.backend.view();
    let mut tokens = app.backend.cluster.tokens();
    tokens.sort_by_key(|token| (token.created, token.id));
    Json(tokens.iter().map(|token| render::token(&view, token)).collect())
}

async fn create_token(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::CreateToken>,
) -> ApiResult<(StatusCode, Json<wire::NewToken>)> {
    if let Some(why) = lifetime::problem(payload.ttl_ms, TOKEN_DAYS_MAX) {
        return Err(ApiError::Invalid(vec![why]));
    }
    let created = app.backend.cluster.create_token(Millis(payload.ttl_ms), payload.uses).await;
    let created = created.map_err(ApiError::Cluster)?;
    let token = wire::NewToken { id: created.id.to_string(), token: created.text.to_string() };
    Ok((StatusCode::CREATED, Json(token)))
}

async fn revoke_token(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> ApiResult<StatusCode> {
    let id: TokenId = id.parse().map_err(|why| ApiError::Query(format!("{why}")))?;
    app.backend.cluster.revoke_token(id).await.map_err(ApiError::Cluster)?;
    Ok(StatusCode::NO_CONTENT)
}
