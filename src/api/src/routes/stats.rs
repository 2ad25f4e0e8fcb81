//! `GET /v1/stats` and `GET /v1/containers/{id}/stats`: the resource usage of containers, on this node and on the other
//! members.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use axum::{extract::State, response::Response};
use fizz_cluster::state::ContainerRecord;
use fizz_model::{NodeId, RuntimeId};
use fizz_runtime::{ContainerStats, Runtime, RuntimeError};
use fizz_wire as wire;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use tokio::time::timeout;
use tracing::debug;
use utoipa::IntoParams;

use crate::{
    app::App,
    extract::{PathParams, QueryParams},
    lookup::{self, Filter},
    members::fan_out::{self, MemberStreamSource, MergedMemberStreams, Scope},
    problem::{ApiError, ApiResult},
    render,
    streams::merge::{ContainerStreamSource, ItemStream, MergedStreams},
};

/// How many containers are measured concurrently.
const CONCURRENT_MEASUREMENTS_MAX: usize = 32;

/// How long a measurement may take. The runtime needs about a second.
const MEASUREMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the client wants one measurement or a stream.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct StatsQuery {
    /// Send a measurement about once a second.
    #[serde(default)]
    stream: bool,
}

/// The containers to measure.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct StatsFilter {
    /// Only containers of this project.
    project: Option<String>,
    /// Only containers of these services, separated by commas.
    service: Option<String>,
    /// Send a measurement about once a second.
    #[serde(default)]
    stream: bool,
}

pub(super) async fn get_one(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<StatsQuery>,
) -> ApiResult<Response> {
    let (record, _) = lookup::created_container(&app, &id)?;
    if !record.state.is_up() {
        let why = format!("`{}` is {}, so it has no resource usage", record.name, record.state);
        return Err(ApiError::Conflict(why));
    }
    let filter = Filter { container: Some(record.id), ..Filter::default() };
    respond(&app, Scope::Node, filter, query.stream)
}

pub(super) async fn get_all(
    State(app): State<App>,
    scope: Scope,
    QueryParams(query): QueryParams<StatsFilter>,
) -> ApiResult<Response> {
    let view = app.backend.view();
    let project = query.project.as_deref();
    let service = query.service.as_deref();
    let mut filter = Filter::parse(&app, &view, project, service, None)?;
    filter.includes_one_offs = true;
    respond(&app, scope, filter, query.stream)
}

fn respond(app: &App, scope: Scope, filter: Filter, is_stream: bool) -> ApiResult<Response> {
    let permit = app.stream_permit()?;
    let runtime = Arc::clone(&app.backend.runtime);
    if is_stream {
        let merged = MergedStreams::new(app, filter.clone(), ContainerUsage(runtime));
        let local_stats = stream::unfold(merged, |mut merged| async move {
            merged.next().await.map(|line| (Ok::<_, RuntimeError>(line), merged))
        });
        if scope == Scope::Node {
            return Ok(app.stream_lines(permit, local_stats));
        }
        let merged = MergedMemberStreams::new(app, filter.clone(), MemberUsage(filter));
        let remote_stats = stream::unfold(merged, |mut merged| async move {
            merged.next().await.map(|line| (Ok::<_, RuntimeError>(line), merged))
        });
        return Ok(app.stream_lines(permit, stream::select(local_stats, remote_stats)));
    }
    let view = app.backend.view();
    let nodes = match scope {
        Scope::Cluster => {
            fan_out::nodes_with_containers(&view, &filter, |record| record.state.is_up())
        }
        Scope::Node => BTreeSet::new(),
    };
    let path = format!("/v1/stats?stream=false{}", filter.to_query());
    let remote_stats = nodes.into_iter().map(|node| {
        let name = view.name_of(node);
        let view = Arc::clone(&view);
        fan_out::request_lines(app, node, path.clone()).map(move |line| {
            Ok(line.unwrap_or_else(|why| {
                warning(&name, fan_out::no_answer_warning(&view, node, &why))
            }))
        })
    });
    let remote_stats = stream::select_all(remote_stats.collect::<Vec<_>>());
    let running = filter.containers(&view).into_iter();
    let running =
        running.filter(move |container| container.node == view.me && container.state.is_up());
    let local_stats = stream::iter(running)
        .map(move |record| measure(Arc::clone(&runtime), record))
        .buffered(CONCURRENT_MEASUREMENTS_MAX)
        .filter_map(|stats| std::future::ready(stats.transpose()));
    Ok(app.stream_lines(permit, stream::select(local_stats, remote_stats)))
}

/// The resource usage of other members' containers.
struct MemberUsage(Filter);

impl MemberStreamSource for MemberUsage {
    type Output = wire::Stats;

    fn has_output(&self, record: &ContainerRecord) -> bool {
        record.state.is_up()
    }

    fn path(&self, _: NodeId, _: bool) -> String {
        format!("/v1/stats?stream=true{}", self.0.to_query())
    }

    fn record_received(&mut self, _: NodeId, _: &wire::Stats) {}

    fn warning(&self, node: &str, text: String) -> wire::Stats {
        warning(node, text)
    }

    fn is_bounded(&self) -> bool {
        false
    }
}

fn warning(node: &str, text: String) -> wire::Stats {
    wire::Stats { name: node.to_owned(), warning: Some(text), ..wire::Stats::default() }
}

/// Measures a container once. Returns `None` if the container ends meanwhile.
async fn measure(
    runtime: Arc<dyn Runtime>,
    record: Arc<ContainerRecord>,
) -> Result<Option<wire::Stats>, RuntimeError> {
    let Some(id) = &record.runtime_id else { return Ok(None) };
    let first = timeout(MEASUREMENT_TIMEOUT, runtime.stats(id).into_future()).await;
    match first.map(|(first, _)| first) {
        Ok(Some(Ok(stats))) => Ok(Some(render::stats(&record, stats))),
        Ok(None | Some(Err(RuntimeError::NotFound { .. }))) => Ok(None),
        Ok(Some(Err(why))) => Err(why),
        Err(_) => {
            debug!(container = %record.name, "timed out reading resource usage");
            Ok(None)
        }
    }
}

/// The resource usage of this node's containers, as a stream.
struct ContainerUsage(Arc<dyn Runtime>);

impl ContainerStreamSource for ContainerUsage {
    type Item = ContainerStats;
    type Output = wire::Stats;

    fn has_output(&self, record: &ContainerRecord) -> bool {
        record.state.is_up()
    }

    fn open(&mut self, _: &ContainerRecord, id: &RuntimeId, _: bool) -> ItemStream<ContainerStats> {
        self.0.stats(id)
    }

    fn convert(&mut self, record: &ContainerRecord, stats: ContainerStats) -> Option<wire::Stats> {
        Some(render::stats(record, stats))
    }

    fn is_bounded(&self) -> bool {
        false
    }
}
