//! `/v1/history` and `/v1/audit`: what the nodes have recorded. Each node answers with its own entries and its copies of
//! other nodes' entries, and the node with the client merges the answers.

pub(super) mod audit;
mod events;
mod exits;
pub(super) mod logs;
mod query;
pub(super) mod runs;
mod usage;

use axum::{Extension, Json, body::Body, extract::State};
use fizz_history::{COPIES_BYTES_MAX, CopyCursor};
use fizz_wire as wire;

use crate::{
    access::rights::{ADMIN, RouteScope::Filtered, read},
    app::App,
    extract::{self, JSON, NDJSON},
    problem::{ApiError, ApiResult},
    server::connection::Peer,
    table::Route,
};
use query::HistoryQuery;

/// The path at which a node takes copies of another node's history.
pub const COPIES_PATH: &str = "/v1/history/copies";

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(events::PATH, read(Filtered), events::list)
            .summary("Lists the past events of all nodes")
            .query::<HistoryQuery>()
            .response::<wire::EventPage>("200", "A page of events"),
        Route::get(exits::PATH, read(Filtered), exits::list)
            .summary("Lists the last containers that failed or were removed, with the reasons")
            .query::<HistoryQuery>()
            .list_response::<wire::ContainerExit>("Up to 100 exits, newest first"),
        Route::get(runs::PATH, read(Filtered), runs::list)
            .summary(
                "Lists the output of migrations and failed replicas, for the versions of a period",
            )
            .query::<HistoryQuery>()
            .list_response::<wire::RunOutput>(
                "The runs of the last versions, sorted by their ends",
            ),
        Route::get(logs::PATH, read(Filtered), logs::get)
            .summary("Streams the logs of the containers that were removed from this node")
            .query::<logs::SavedLogsQuery>()
            .stream_response::<wire::LogLine>(
                NDJSON,
                "The lines of this node's containers, sorted by time",
            ),
        Route::get(usage::PATH, read(Filtered), usage::get)
            .summary("Shows the past resource usage of services or nodes")
            .query::<usage::UsageQuery>()
            .response::<wire::UsageHistory>("200", "A series for each service or node"),
        Route::get(audit::PATH, crate::access::rights::deploy(Filtered), audit::list)
            .summary("Lists who changed what, from where, and with which result")
            .query::<HistoryQuery>()
            .response::<wire::AuditPage>("200", "A page of the audit trail"),
        Route::post(COPIES_PATH, ADMIN, store_copies)
            .summary("Stores copies of another node's history; only nodes can send them")
            .bytes_body()
            .raw_response(JSON, "The last sequence number that this node has of each kind"),
    ]
}

async fn store_copies(
    State(app): State<App>,
    Extension(peer): Extension<Peer>,
    body: Body,
) -> ApiResult<Json<CopyCursor>> {
    let Peer::Member(origin) = peer else {
        return Err(ApiError::Query(
            "only other nodes can send copies of their history".to_owned(),
        ));
    };
    let bytes = extract::read_body(body, &app, COPIES_BYTES_MAX).await?;
    Ok(Json(app.backend.history.store_copies(origin, &bytes).await?))
}
