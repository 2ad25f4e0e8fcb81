//! `GET /v1/logs`: the output of containers.
//!
//! Existing lines of all containers are sorted by time. With `follow`, lines are sent as containers write them, also
//! those of containers that start later. A client gets the output of all nodes, and another member only that of this
//! node.

use std::{collections::BTreeMap, sync::Arc};

use axum::{extract::State, response::Response};
use fizz_cluster::state::ContainerRecord;
use fizz_model::{ContainerId, ContainerState, NodeId, RuntimeId, WallTime};
use fizz_node::NodeView;
use fizz_runtime::{LogLine, LogsRequest, Runtime, RuntimeError};
use fizz_wire as wire;
use futures_util::{
    Stream, StreamExt,
    future::join_all,
    stream::{self, BoxStream},
};
use regex_lite::RegexBuilder;
use serde::Deserialize;
use utoipa::IntoParams;

use super::history::logs::{self as saved_logs, SavedLogsQuery};
use crate::{
    app::App,
    extract::QueryParams,
    lookup::{self, Filter},
    members::fan_out::{self, MemberStreamSource, MergedMemberStreams, Scope},
    problem::{ApiError, ApiResult},
    render::{self, warning_line},
    streams::{
        log_position::LogPosition,
        merge::{ContainerStreamSource, ItemStream, MergedStreams},
    },
};

const NS_PER_MS: u64 = 1_000_000;

/// The maximum size of a compiled pattern. The time to search a line is proportional to it.
const PATTERN_BYTES_MAX: usize = 16 << 10;

type Lines = BoxStream<'static, Result<wire::LogLine, RuntimeError>>;

/// The containers and the lines that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct LogsQuery {
    /// Only the output of this project.
    project: Option<String>,
    /// Only the output of these services, separated by commas.
    service: Option<String>,
    /// Only the output of this container.
    container: Option<String>,
    /// Keep streaming new lines as containers write them.
    #[serde(default)]
    follow: bool,
    /// Return at most this many of the most recent lines of each container.
    tail: Option<u64>,
    /// Only lines that were written at this time or later.
    since_ms: Option<u64>,
    /// Only lines that were written at this time or earlier.
    until_ms: Option<u64>,
    /// Also the saved output of removed containers and services.
    #[serde(default)]
    removed: bool,
    /// Only lines that match this regular expression. It applies after `tail`.
    grep: Option<String>,
}

pub(super) async fn get(
    State(app): State<App>,
    scope: Scope,
    QueryParams(query): QueryParams<LogsQuery>,
) -> ApiResult<Response> {
    let permit = app.stream_permit()?;
    let pattern = query
        .grep
        .as_deref()
        .map(|text| RegexBuilder::new(text).size_limit(PATTERN_BYTES_MAX).build());
    let pattern = pattern.transpose().map_err(|why| {
        ApiError::Query(format!("`grep` is not a valid regular expression: {why}"))
    })?;
    let lines = open(&app, scope, query).await?.filter_map(move |line| {
        let line = match (line, &pattern) {
            (Ok(line), Some(pattern)) if line.stream != wire::LogStream::Warning => {
                // The parts of a long line are searched separately, so each that matches is a line of its own.
                pattern.is_match(&line.line).then_some(Ok(wire::LogLine { partial: false, ..line }))
            }
            (line, _) => Some(line),
        };
        async {
            // A long search must let other tasks run.
            tokio::task::consume_budget().await;
            line
        }
    });
    Ok(app.stream_lines(permit, lines))
}

async fn open(app: &App, scope: Scope, query: LogsQuery) -> ApiResult<Lines> {
    let LogsQuery {
        project,
        service,
        container,
        follow,
        tail,
        since_ms,
        until_ms,
        removed,
        grep: _,
    } = query;
    let view = app.backend.view();
    let removed = removed && container.is_none() && scope == Scope::Cluster;
    // The names of removed services would be refused here.
    let existing_services = if removed { None } else { service.as_deref() };
    let mut filter =
        Filter::parse(app, &view, project.as_deref(), existing_services, container.as_deref())?;
    let mut sources = Vec::new();
    let mut has_services = true;
    if removed {
        let names = service.iter().flat_map(|list| list.split(','));
        filter.services = names.map(lookup::parse_service).collect::<ApiResult<_>>()?;
        has_services = filter.retain_existing_services(&view);
        let streams = saved_logs::open_all(
            app,
            SavedLogsQuery { project, service, tail, since_ms, until_ms },
        )?;
        let opened = streams.into_iter().map(|mut lines| async move {
            Some(SortedLines::new(lines.next().await?, lines.map(Ok).boxed()))
        });
        sources.extend(join_all(opened).await.into_iter().flatten());
    }
    if !has_services {
        return Ok(merge_by_time(sources).boxed());
    }
    let request =
        LogsRequest { follow, tail, since: since_ms.map(WallTime), until: until_ms.map(WallTime) };
    let mut containers = filter.containers(&view);
    if filter.container.is_some() && scope == Scope::Node {
        for container in &containers {
            lookup::require_local(&view, container)?;
        }
    }
    let member_logs = MemberLogs { filter, request, last_line_ns: BTreeMap::new() };
    if follow {
        return Ok(merge_by_time(sources).chain(follow_all(app, scope, member_logs)).boxed());
    }
    let is_single = containers.len() == 1 && sources.is_empty();
    containers.retain(|container| container.node == view.me);
    sources.extend(open_local(app.backend.runtime.as_ref(), containers, request, is_single).await?);
    if scope == Scope::Cluster {
        sources.extend(open_remote(app, &view, member_logs).await);
    }
    Ok(merge_by_time(sources).boxed())
}

/// The lines of existing and future containers, as they are written.
fn follow_all(app: &App, scope: Scope, member_logs: MemberLogs) -> Lines {
    let filter = member_logs.filter.clone();
    let request = member_logs.request;
    let container_logs = ContainerLogs {
        runtime: Arc::clone(&app.backend.runtime),
        request,
        positions: BTreeMap::new(),
    };
    let merged = MergedStreams::new(app, filter.clone(), container_logs);
    let local_lines = stream::unfold(merged, |mut merged| async move {
        merged.next().await.map(|line| (Ok(line), merged))
    });
    if scope == Scope::Node {
        return local_lines.boxed();
    }
    let merged = MergedMemberStreams::new(app, filter, member_logs);
    let remote_lines = stream::unfold(merged, |mut merged| async move {
        merged.next().await.map(|line| (Ok(line), merged))
    });
    stream::select(local_lines, remote_lines).boxed()
}

/// The lines of one container or member, to be merged by time.
struct SortedLines {
    /// The time of `next_line`.
    at_ns: u64,
    next_line: wire::LogLine,
    rest: Lines,
}

impl SortedLines {
    fn new(next_line: wire::LogLine, rest: Lines) -> Self {
        Self { at_ns: time_of(&next_line), next_line, rest }
    }
}

/// The time of a line. A warning has none, so that it is sorted first.
fn time_of(line: &wire::LogLine) -> u64 {
    line.at_ns.parse().unwrap_or(0)
}

/// Opens the logs of this node's containers. If a log can't be read, the request fails with `is_single`. Otherwise a
/// warning in place of the lines reports it.
async fn open_local(
    runtime: &dyn Runtime,
    containers: Vec<Arc<ContainerRecord>>,
    request: LogsRequest,
    is_single: bool,
) -> Result<Vec<SortedLines>, RuntimeError> {
    let mut sources = Vec::new();
    for record in containers {
        let Some(id) = &record.runtime_id else { continue };
        let lines = runtime.logs(id, request);
        let mut rest = lines
            .filter_map(move |line| std::future::ready(convert_line(&record, line, is_single)))
            .boxed();
        if let Some(line) = rest.next().await.transpose()? {
            sources.push(SortedLines::new(line, rest));
        }
    }
    Ok(sources)
}

fn convert_line(
    record: &ContainerRecord,
    line: Result<LogLine, RuntimeError>,
    is_single: bool,
) -> Option<Result<wire::LogLine, RuntimeError>> {
    match line {
        Ok(line) => Some(Ok(render::log_line(record, &line))),
        // The container was removed since the snapshot of the state was taken, and its output with it.
        Err(RuntimeError::NotFound { .. }) => None,
        Err(why) if is_single => Some(Err(why)),
        Err(why) => {
            let name = record.name.as_str();
            Some(Ok(warning_line(name, format!("could not read the logs of {name}: {why}"))))
        }
    }
}

/// Opens the logs of other members. A warning reports each member that does not answer.
async fn open_remote(app: &App, view: &NodeView, member_logs: MemberLogs) -> Vec<SortedLines> {
    let nodes = fan_out::nodes_with_containers(view, &member_logs.filter, |record| {
        member_logs.has_output(record)
    });
    let sources =
        nodes.into_iter().map(|node| {
            let name = view.name_of(node);
            let view = app.backend.view();
            let path = member_logs.path(node, false);
            let lines = fan_out::request_lines(app, node, path).map(move |line| {
                Ok(line.unwrap_or_else(|why| {
                    warning_line(&name, fan_out::no_answer_warning(&view, node, &why))
                }))
            });
            let mut lines = lines.boxed();
            async move {
                lines.next().await.and_then(Result::ok).map(|line| SortedLines::new(line, lines))
            }
        });
    join_all(sources).await.into_iter().flatten().collect()
}

/// Merges lines by time. It buffers one line of each source.
fn merge_by_time(
    sources: Vec<SortedLines>,
) -> impl Stream<Item = Result<wire::LogLine, RuntimeError>> + Send + use<> {
    stream::unfold(sources, |mut sources| async move {
        let earliest = sources.iter().enumerate().min_by_key(|(_, source)| source.at_ns)?.0;
        let source = sources.get_mut(earliest)?;
        let line = match source.rest.next().await {
            Some(Ok(next)) => {
                source.at_ns = time_of(&next);
                std::mem::replace(&mut source.next_line, next)
            }
            Some(Err(why)) => return Some((Err(why), Vec::new())),
            None => sources.swap_remove(earliest).next_line,
        };
        Some((Ok(line), sources))
    })
}

/// The logs of other members' containers.
struct MemberLogs {
    filter: Filter,
    request: LogsRequest,
    /// The time of each member's last line, in nanoseconds since the Unix epoch.
    last_line_ns: BTreeMap<NodeId, u64>,
}

impl MemberStreamSource for MemberLogs {
    type Output = wire::LogLine;

    fn has_output(&self, record: &ContainerRecord) -> bool {
        has_output(record)
    }

    fn path(&self, node: NodeId, is_reconnect: bool) -> String {
        let LogsRequest { follow, mut tail, mut since, until } = self.request;
        if is_reconnect && let Some(last_ns) = self.last_line_ns.get(&node) {
            // Continues at the next millisecond. This may lose lines of the current one. It repeats none, except with
            // Podman, whose times are in whole seconds.
            tail = None;
            since = Some(WallTime(last_ns / NS_PER_MS + 1));
        }
        let mut path = format!("/v1/logs?follow={follow}");
        let parameter = |name: &str, value: Option<u64>| {
            value.map(|value| format!("&{name}={value}")).unwrap_or_default()
        };
        path.push_str(&parameter("tail", tail));
        path.push_str(&parameter("since_ms", since.map(|since| since.0)));
        path.push_str(&parameter("until_ms", until.map(|until| until.0)));
        path + &self.filter.to_query()
    }

    fn record_received(&mut self, node: NodeId, line: &wire::LogLine) {
        let last_ns = self.last_line_ns.entry(node).or_default();
        *last_ns = (*last_ns).max(time_of(line));
    }

    fn warning(&self, node: &str, text: String) -> wire::LogLine {
        warning_line(node, text)
    }

    fn is_bounded(&self) -> bool {
        self.request.until.is_some()
    }
}

/// Whether a container has run. Before that it has no output, and some runtimes end its stream at once.
fn has_output(record: &ContainerRecord) -> bool {
    record.state != ContainerState::Pending || record.restart_count > 0
}

/// The logs of this node's containers, with `follow`.
struct ContainerLogs {
    runtime: Arc<dyn Runtime>,
    request: LogsRequest,
    positions: BTreeMap<ContainerId, LogPosition>,
}

impl ContainerStreamSource for ContainerLogs {
    type Item = LogLine;
    type Output = wire::LogLine;

    fn has_output(&self, record: &ContainerRecord) -> bool {
        has_output(record)
    }

    fn open(
        &mut self,
        record: &ContainerRecord,
        id: &RuntimeId,
        is_initial: bool,
    ) -> ItemStream<LogLine> {
        let mut request = self.request;
        if !is_initial {
            request.tail = None;
        }
        let Some(position) = self.positions.get(&record.id) else {
            return self.runtime.logs(id, request);
        };
        // `since` has a resolution of milliseconds, so the runtime repeats lines of the last one. They are dropped.
        request.since = Some(WallTime(position.at_ns / NS_PER_MS));
        let lines = self.runtime.logs(id, request);
        let mut is_new = position.clone().into_filter();
        lines
            .filter(move |line| std::future::ready(line.as_ref().map_or(true, &mut is_new)))
            .boxed()
    }

    fn convert(&mut self, record: &ContainerRecord, line: LogLine) -> Option<wire::LogLine> {
        self.positions.entry(record.id).or_default().advance(&line);
        Some(render::log_line(record, &line))
    }

    fn is_bounded(&self) -> bool {
        self.request.until.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(at_ns: u64, text: &str) -> wire::LogLine {
        wire::LogLine {
            at_ns: at_ns.to_string(),
            line: text.to_owned(),
            ..warning_line("b", String::new())
        }
    }

    fn sorted_lines(mut lines: Vec<wire::LogLine>) -> SortedLines {
        let first = lines.remove(0);
        SortedLines::new(first, stream::iter(lines.into_iter().map(Ok)).boxed())
    }

    #[tokio::test]
    async fn lines_of_several_nodes_are_sorted_by_time_after_warnings() {
        let sources = vec![
            sorted_lines(vec![line(3, "three"), line(9, "nine")]),
            sorted_lines(vec![line(2, "two"), line(4, "four")]),
            sorted_lines(vec![warning_line("c", "away".to_owned())]),
        ];
        let all: Vec<String> =
            merge_by_time(sources).map(|line| line.unwrap().line).collect().await;
        assert_eq!(all, ["away", "two", "three", "four", "nine"]);
    }

    #[test]
    fn a_reconnected_stream_requests_only_new_lines() {
        let filter = Filter {
            project: Some("shop".parse().unwrap()),
            services: ["web", "db"].map(|text| text.parse().unwrap()).into(),
            ..Filter::default()
        };
        let request = LogsRequest { follow: true, tail: Some(5), since: None, until: None };
        let mut member_logs = MemberLogs { filter, request, last_line_ns: BTreeMap::new() };
        let node = NodeId(1);
        let first = "/v1/logs?follow=true&tail=5&project=shop&service=db,web";
        assert_eq!(member_logs.path(node, false), first);
        assert_eq!(member_logs.path(node, true), first, "no line was received yet");
        member_logs.record_received(node, &line(7_999_999, "x"));
        let reconnect = "/v1/logs?follow=true&since_ms=8&project=shop&service=db,web";
        assert_eq!(member_logs.path(node, true), reconnect);
    }
}
