//! The output of migrations and failed replicas, by the version that they ran for.

use std::collections::BTreeSet;

use axum::{Json, extract::State, http::HeaderMap};
use fizz_history::Selection;
use fizz_model::WallTime;
use fizz_wire::RunOutput;

use super::query::{HistoryQuery, gather, member_path};
use crate::{app::App, extract::QueryParams, members::fan_out::Scope, problem::ApiResult};

pub(super) const PATH: &str = "/v1/history/runs";

/// The number of runs after which a node adds no further version to its answer.
const RUNS_MAX: usize = 100;

pub(super) async fn list(
    State(app): State<App>,
    scope: Scope,
    QueryParams(query): QueryParams<HistoryQuery>,
) -> ApiResult<(HeaderMap, Json<Vec<RunOutput>>)> {
    let (runs, warnings) = select(&app, scope, query.selection(&app)?).await?;
    Ok((warnings, Json(runs)))
}

/// The runs for the versions that were created in the selected period, sorted by their ends, and the warnings about nodes
/// whose runs may be missing.
pub(in crate::routes) async fn select(
    app: &App,
    scope: Scope,
    selection: Selection,
) -> ApiResult<(Vec<RunOutput>, HeaderMap)> {
    let path = member_path(PATH, &selection);
    let (lists, warnings) = gather(app, scope, &path, own_runs(app, selection)).await?;
    let mut runs: Vec<RunOutput> = lists.into_iter().flatten().collect();
    // A run that was read while its container was removed may have no lines.
    runs.sort_by_key(|run| (run.ended_ms.unwrap_or(u64::MAX), run.output.lines.is_empty()));
    let mut seen = BTreeSet::new();
    runs.retain(|run| seen.insert((run.container_id.clone(), run.ended_ms)));
    Ok((runs, warnings))
}

async fn own_runs(app: &App, selection: Selection) -> Result<Vec<RunOutput>, fizz_history::Error> {
    // The open runs come first, so that one that is recorded meanwhile is not missed.
    let mut runs = match (&app.backend.open_runs, &selection.project) {
        (Some(open_runs), Some(project)) => open_runs(project.clone()).await,
        (None, _) | (_, None) => vec![],
    };
    runs.retain(|run| {
        (selection.since..=selection.until).contains(&WallTime(run.version_ms))
            && selection.includes(Some(&run.project), run.output.service.as_deref())
    });
    runs.extend(app.backend.history.runs(selection, RUNS_MAX).await?);
    Ok(runs)
}
