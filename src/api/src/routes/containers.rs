//! `/v1/containers`: lists, shows, removes and waits for containers.

use std::time::Duration;

use axum::{
    Json,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use fizz_model::ContainerId;
use fizz_node::{NodeView, Request};
use fizz_runtime::RuntimeError;
use fizz_wire as wire;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::timeout;
use utoipa::IntoParams;

use crate::{
    access::rights::DEFAULT_PS_OPTIONS,
    app::App,
    events::{EventSubscription, LogEntry},
    extract::{PathParams, QueryParams},
    lookup::{self, Filter},
    plans::planned_container,
    problem::{ApiError, ApiResult},
    render,
};

/// How long to wait for the event with a container's exit code after its record was removed.
const EXIT_EVENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The containers that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ContainersQuery {
    /// Only containers of this project.
    project: Option<String>,
    /// Only containers of these services, separated by commas.
    service: Option<String>,
    /// Include containers that have exited, and those created by `fizz run`.
    #[serde(default)]
    all: bool,
}

pub(super) async fn list(
    State(app): State<App>,
    QueryParams(query): QueryParams<ContainersQuery>,
) -> ApiResult<Json<Vec<wire::Container>>> {
    let view = app.backend.view();
    let project = query.project.as_deref();
    let service = query.service.as_deref();
    let mut filter = Filter::parse(&app, &view, project, service, None)?;
    filter.includes_one_offs = query.all;
    let containers = filter.containers(&view);
    let listed = containers.iter().filter(|container| query.all || !container.state.has_ended());
    Ok(Json(listed.map(|container| render::container(&view, container)).collect()))
}

pub(super) async fn get_one(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> ApiResult<Json<wire::Container>> {
    let view = app.backend.view();
    let record = lookup::container(&view, &id)?;
    Ok(Json(render::container(&view, &record)))
}

/// How to remove a container.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct RemoveQuery {
    /// Remove the container even if it is running.
    #[serde(default)]
    force: bool,
    /// Remove its anonymous volumes, too.
    #[serde(default)]
    volumes: bool,
}

pub(super) async fn remove(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<RemoveQuery>,
) -> ApiResult<Response> {
    let container = lookup::container(&app.backend.view(), &id)?.id;
    let force = query.force;
    let volumes = query.volumes;
    let event = app.send_change(Request::Remove { container, force, volumes }).await?;
    Ok((StatusCode::ACCEPTED, Json(wire::Accepted { event })).into_response())
}

pub(super) async fn inspect(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> ApiResult<Json<Value>> {
    let view = app.backend.view();
    let container = lookup::container(&view, &id)?;
    let (_, id) = lookup::created_container(&app, &id)?;
    let mut description = app.backend.runtime.inspect(&id).await?;
    crate::access::secret_variables::hide(&view.state, &container, &mut description);
    Ok(Json(description))
}

pub(super) async fn pause(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> ApiResult<StatusCode> {
    set_paused(&app, &id, true).await
}

pub(super) async fn unpause(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> ApiResult<StatusCode> {
    set_paused(&app, &id, false).await
}

async fn set_paused(app: &App, id: &str, is_paused: bool) -> ApiResult<StatusCode> {
    let (record, id) = lookup::created_container(app, id)?;
    if !record.state.is_up() {
        return Err(ApiError::Conflict(format!("`{}` is not running", record.name)));
    }
    if app.is_plan() {
        let action =
            if is_paused { wire::ContainerAction::Suspend } else { wire::ContainerAction::Unpause };
        let planned = planned_container(&app.backend.view(), &record, action);
        app.announce(|plan| plan.containers.push(planned));
        return Ok(StatusCode::OK);
    }
    let _guard = app.backend.host.lock_pauses().await;
    let runtime = &app.backend.runtime;
    if is_paused { runtime.pause(&id) } else { runtime.unpause(&id) }.await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The columns of the list of processes.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct TopQuery {
    /// Arguments of ps(1), which runs on the node. An access token must be trusted to choose them.
    #[serde(default = "default_ps_arguments")]
    ps: String,
}

fn default_ps_arguments() -> String {
    DEFAULT_PS_OPTIONS.to_owned()
}

pub(super) async fn top(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<TopQuery>,
) -> ApiResult<Json<wire::Top>> {
    let (record, id) = lookup::created_container(&app, &id)?;
    let runtime = &app.backend.runtime;
    let default = default_ps_arguments();
    let list = match runtime.top(&id, &query.ps).await {
        // Runtimes report wrong arguments like any other failure.
        Err(RuntimeError::Failed { why, .. })
            if query.ps != default && runtime.top(&id, &default).await.is_ok() =>
        {
            return Err(ApiError::Query(format!("`ps`: {why}")));
        }
        result => result?,
    };
    let name = record.name.to_string();
    Ok(Json(wire::Top { name, titles: list.titles, processes: list.processes }))
}

pub(super) async fn wait(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> ApiResult<Json<wire::Ended>> {
    let _permit = app.stream_permit()?;
    let events = app.backend.events.subscribe(None);
    let id = lookup::container(&app.backend.view(), &id)?.id;
    tokio::select! {
        exit_code = wait_for_exit(&app, id, events) => Ok(Json(wire::Ended { exit_code: exit_code? })),
        () = app.shutdown.cancelled() => Err(ApiError::DaemonStopping),
    }
}

/// Waits until a container has ended, and returns its exit code. It follows the events and the views (snapshots of the
/// node's state), as a container that is removed when it ends may never have an exit code in a view.
pub(super) async fn wait_for_exit(
    app: &App,
    id: ContainerId,
    mut events: EventSubscription,
) -> ApiResult<i64> {
    let mut views = app.backend.views.subscribe();
    let id_text = id.to_string();
    loop {
        let view = views.borrow_and_update().clone();
        if view.state.container(id).is_none() {
            let exit_code = timeout(EXIT_EVENT_TIMEOUT, exit_event(&mut events, &id_text)).await;
            return exit_code.map_err(|_| ApiError::NotFound { kind: "container", name: id_text });
        }
        if let Some(result) = exit_code_of(&view, id) {
            return result;
        }
        tokio::select! {
            exit_code = exit_event(&mut events, &id_text) => return Ok(exit_code),
            changed = views.changed() => changed.map_err(|_| ApiError::NodeStopping)?,
        }
    }
}

/// Waits for the event with a container's exit code.
async fn exit_event(events: &mut EventSubscription, container: &str) -> i64 {
    loop {
        if let LogEntry::Event(event) = events.next().await
            && event.container.as_deref() == Some(container)
            && let Some(exit_code) = event.exit_code
        {
            return exit_code;
        }
    }
}

/// The exit code of a container, or an error if it never ran. `None` while it has not ended.
fn exit_code_of(view: &NodeView, id: ContainerId) -> Option<ApiResult<i64>> {
    let record = view.state.container(id)?;
    if !record.state.has_ended() {
        return None;
    }
    Some(record.exit_code.ok_or_else(|| {
        let reason = record.reason.as_deref().unwrap_or("unknown reason");
        ApiError::Conflict(format!("`{}` did not run: {reason}", record.name))
    }))
}
