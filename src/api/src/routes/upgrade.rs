//! `/v1/cluster/upgrade`: upgrades the Fizz binary (`program` in JSON) on all nodes, one after the other. The *canary*
//! is the first node.

use axum::{Json, extract::State, response::Response};
use fizz_model::BlobDigest;
use fizz_node::{Request, UpgradeRequest, UpgradeStart, UpgradeVerb, planned_upgrade};
use fizz_wire as wire;
use tokio_util::io::ReaderStream;

use crate::{
    access::rights::{ADMIN, RouteScope::Common, read},
    app::App,
    extract::{self, Octets},
    lookup,
    problem::{ApiError, ApiResult},
    render,
    table::Route,
};

/// The content type of a binary.
const BINARY: &str = "application/octet-stream";

/// The size of the chunks in which a binary is sent.
const CHUNK_BYTES: usize = 256 << 10;

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/cluster/upgrade", read(Common), show)
            .summary("Shows the last cluster upgrade")
            .response::<wire::Upgrade>("200", "The upgrade"),
        Route::get("/v1/cluster/upgrade/program", ADMIN, download)
            .summary("Returns the Fizz binary that this node runs, for a new node")
            .raw_response(BINARY, "The binary"),
        Route::put("/v1/cluster/upgrade/program", ADMIN, upload)
            .summary("Uploads a Fizz binary to this node for a cluster upgrade")
            .bytes_body()
            .response::<wire::Program>("200", "The SHA-256 of the binary"),
        Route::post("/v1/cluster/upgrade", ADMIN, start)
            .summary("Upgrades all nodes to a Fizz binary, one at a time")
            .json_body::<wire::StartUpgrade>()
            .response::<wire::Upgrade>("200", "The upgrade, or with `dry_run` the planned one"),
        Route::post("/v1/cluster/upgrade/actions", ADMIN, control)
            .planned()
            .summary("Pauses, resumes or aborts the cluster upgrade")
            .json_body::<wire::UpgradeAction>()
            .response::<wire::Upgrade>("200", "The upgrade"),
    ]
}

async fn show(State(app): State<App>) -> Json<wire::Upgrade> {
    let view = app.backend.view();
    Json(render::upgrade(&view, view.state.upgrade().map(AsRef::as_ref)))
}

async fn download(State(app): State<App>) -> ApiResult<Response> {
    let permit = app.stream_permit()?;
    // This link leads to the running binary even if a package has replaced its file.
    let binary = tokio::fs::File::open("/proc/self/exe").await;
    let binary =
        binary.map_err(|why| ApiError::Internal(format!("can't read the binary: {why}")))?;
    Ok(app.stream_bytes(permit, BINARY, ReaderStream::with_capacity(binary, CHUNK_BYTES)))
}

async fn upload(State(app): State<App>, Octets(chunks): Octets) -> ApiResult<Json<wire::Program>> {
    let _permit = app.stream_permit()?;
    let binary = tokio::select! {
        digest = app.backend.cluster.store_binary(chunks) => digest.map_err(ApiError::Cluster)?,
        () = app.shutdown.cancelled() => return Err(ApiError::DaemonStopping),
    };
    Ok(Json(wire::Program { program: binary.to_string() }))
}

async fn start(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::StartUpgrade>,
) -> ApiResult<Json<wire::Upgrade>> {
    let view = app.backend.view();
    let canary = payload.canary.as_deref().map(|name| lookup::node(&view, name)).transpose()?;
    let canary = canary.map(|(id, _)| id);
    let binary = payload.program.map(|text| text.parse::<BlobDigest>()).transpose();
    let binary = binary.map_err(|why| ApiError::Invalid(vec![format!("program: {why}")]))?;
    if payload.dry_run {
        let start = UpgradeStart { canary, ..UpgradeStart::default() };
        let planned = planned_upgrade(&view.state, view.me, start, (app.backend.clock)().wall);
        let planned = planned.map_err(ApiError::Cluster)?;
        return Ok(Json(render::planned_upgrade(&view, &planned)));
    }
    let Some(binary) = binary else {
        return Err(ApiError::Invalid(vec!["program: specify the new binary".to_owned()]));
    };
    let signature = payload.signature;
    let info = app.backend.cluster.check_binary(binary, signature.as_deref()).await;
    let info = info.map_err(ApiError::Cluster)?;
    let bytes = info.bytes;
    let version = info.version;
    let start = UpgradeStart { binary, bytes, version, signature, canary };
    send_change(app, UpgradeRequest::Start(start)).await
}

async fn control(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::UpgradeAction>,
) -> ApiResult<Json<wire::Upgrade>> {
    let verb = match payload.action {
        wire::UpgradeVerb::Pause => UpgradeVerb::Pause,
        wire::UpgradeVerb::Resume => UpgradeVerb::Resume,
        wire::UpgradeVerb::Abort => UpgradeVerb::Abort,
        wire::UpgradeVerb::Other(other) => {
            let why = format!("action: unknown value `{other}`; use pause, resume or abort");
            return Err(ApiError::Invalid(vec![why]));
        }
    };
    send_change(app, UpgradeRequest::Control(verb)).await
}

/// Sends a request to the node, and responds with the state of the upgrade after it.
async fn send_change(app: App, request: UpgradeRequest) -> ApiResult<Json<wire::Upgrade>> {
    match app.send_change(Request::Upgrade(Box::new(request))).await {
        Ok(_) => Ok(show(State(app)).await),
        Err(ApiError::Refused(refusal)) => Err(ApiError::Cluster(refusal)),
        Err(failure) => Err(failure),
    }
}
