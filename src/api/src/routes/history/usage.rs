//! The past resource usage of services and nodes.

use axum::{Json, extract::State, http::HeaderMap};
use fizz_history::{Steps, UsageSubject, merge_usage};
use fizz_model::{Millis, WallTime};
use fizz_wire::UsageHistory;
use serde::Deserialize;
use utoipa::IntoParams;

use super::query::{HistoryQuery, gather, member_path};
use crate::{
    app::App,
    extract::QueryParams,
    members::fan_out::Scope,
    problem::{ApiError, ApiResult},
};

pub(super) const PATH: &str = "/v1/history/usage";

const PERIOD_DEFAULT_MS: u64 = 3_600_000;
const POINTS_DEFAULT: u64 = 60;
const POINTS_MAX: u64 = 500;

/// The series that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct UsageQuery {
    /// Only services of this project.
    project: Option<String>,
    /// Only these services, separated by commas.
    service: Option<String>,
    /// The usage of whole nodes instead. This needs a token for all projects.
    #[serde(default)]
    nodes: bool,
    /// The beginning of the period; by default an hour before its end.
    since_ms: Option<u64>,
    /// The end of the period; by default now.
    until_ms: Option<u64>,
    /// About how many steps the period has: 60 by default, and at most 500.
    points: Option<u64>,
    /// Between nodes: the length of a step.
    step_ms: Option<u64>,
}

pub(super) async fn get(
    State(app): State<App>,
    scope: Scope,
    QueryParams(query): QueryParams<UsageQuery>,
) -> ApiResult<(HeaderMap, Json<UsageHistory>)> {
    let UsageQuery { project, service, nodes, since_ms, until_ms, points, step_ms } = query;
    if nodes {
        app.require_all_projects("the usage of nodes")?;
    }
    let now = (app.backend.clock)().wall;
    let until = WallTime(until_ms.unwrap_or(now.0));
    let since = WallTime(since_ms.unwrap_or(until.0.saturating_sub(PERIOD_DEFAULT_MS)));
    let points = points.unwrap_or(POINTS_DEFAULT);
    if until < since || !(1..=POINTS_MAX).contains(&points) {
        return Err(ApiError::Query(format!(
            "the period must begin before it ends, and have 1 to {POINTS_MAX} points"
        )));
    }
    let steps = if scope == Scope::Node
        && let Some(length) = step_ms
    {
        Steps { since, length: Millis(length) }
    } else {
        Steps::new(since, until, points, now)
    };
    let selection =
        HistoryQuery { project, service, since_ms: Some(steps.since.0), until_ms: Some(until.0) }
            .selection(&app)?;
    let subject = if nodes { UsageSubject::Nodes } else { UsageSubject::Services };
    let document = |series| UsageHistory {
        since_ms: steps.since.0,
        until_ms: until.0,
        step_ms: steps.length.0,
        series,
    };
    let path =
        format!("{}&nodes={nodes}&step_ms={}", member_path(PATH, &selection), steps.length.0);
    let own =
        async { app.backend.history.usage(subject, selection, steps.length).await.map(document) };
    let (answers, warnings) = gather(&app, scope, &path, own).await?;
    let series = answers.into_iter().flat_map(|answer| answer.series).collect();
    Ok((
        warnings,
        Json(document(if scope == Scope::Cluster { merge_usage(subject, series) } else { series })),
    ))
}
