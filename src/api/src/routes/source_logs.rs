//! The output of the attempts to deploy a source. Only the node that made an attempt has it.

use axum::{Json, extract::State, http::HeaderMap};
use fizz_model::ProjectName;
use fizz_node::sources::Provenance;
use fizz_wire as wire;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    app::App,
    extract::{PathParams, QueryParams},
    lookup::{self, parse_project},
    members::fan_out::{self, Scope},
    problem::{ApiError, ApiResult},
    render,
};

/// The part of the output that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct LogQuery {
    /// The number of the first line: `next` of the previous response.
    #[serde(default)]
    since: u64,
    /// The name of a version of the project. By default, the output is that of the last attempt.
    version: Option<String>,
}

pub(super) async fn log(
    State(app): State<App>,
    scope: Scope,
    PathParams(project): PathParams<String>,
    QueryParams(LogQuery { since, version }): QueryParams<LogQuery>,
) -> ApiResult<Json<wire::SourceLog>> {
    let project = parse_project(&project)?;
    if let Some(version) = version {
        return log_of_version(&app, scope, &project, &version, since).await.map(Json);
    }
    let view = app.backend.view();
    let source = view
        .source(&project)
        .ok_or_else(|| ApiError::NotFound { kind: "source", name: project.to_string() })?;
    let Some(status) = source.status else { return Ok(Json(wire::SourceLog::default())) };
    let log = if status.node == view.me || scope == Scope::Node {
        app.delivery()?.log(&project, since)
    } else {
        let path = format!("/v1/sources/{project}/log?since={since}");
        fan_out::fetch_documents(&app, [status.node], &path, &HeaderMap::new())
            .await
            .0
            .pop()
            .map(|(_, log)| log)
    };
    Ok(Json(log.unwrap_or_else(|| {
        let note = format!(
            "The output is not available, as node {} has stopped since.",
            view.name_of(status.node)
        );
        let detail = render::source(&view, &source).detail;
        let lines: Vec<String> =
            [note].into_iter().chain(detail.lines().map(str::to_owned)).collect();
        let next = since.max(lines.len() as u64);
        wire::SourceLog {
            started_ms: status.started.0,
            lines: if since == 0 { lines } else { vec![] },
            next,
        }
    })))
}

pub(super) async fn log_of_version(
    app: &App,
    scope: Scope,
    project: &ProjectName,
    version: &str,
    since: u64,
) -> ApiResult<wire::SourceLog> {
    let view = app.backend.view();
    let (_, revision) = lookup::version(&view, project, version)?;
    let Some(provenance) = Provenance::of(&revision.model) else {
        return Err(ApiError::hinted(
            format!("version {version} of `{project}` did not come from a source"),
            "Fizz does not keep the output of the builds of `fizz up`",
        ));
    };
    let own = app.delivery()?.stored_log(project, provenance.time_ms, since).await;
    if let Some(log) = own.map_err(ApiError::Internal)? {
        return Ok(log);
    }
    // A rollback has the output of the version that it restores, whose node may no longer be recorded.
    let mut nodes = scope.members_to_ask(&view);
    nodes.retain(|node| view.unreachable_state(*node).is_none());
    let path = format!("/v1/sources/{project}/log?version={version}&since={since}");
    let (mut logs, _) = fan_out::fetch_documents(app, nodes, &path, &HeaderMap::new()).await;
    logs.pop().map(|(_, log)| log).ok_or_else(|| {
        ApiError::hinted(
            format!("no reachable node has the output of version {version} of `{project}`"),
            "only the node that deployed it keeps it, since Fizz 0.6; see `fizz nodes`",
        )
    })
}
