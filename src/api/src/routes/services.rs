//! `/v1/services`, and actions on services.

use axum::{
    Json,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use fizz_model::{Millis, NodeState, ProjectName, ServiceKey, ServiceName, Slot};
use fizz_node::{NodeView, Request, ServiceVerb};
use fizz_runtime::signal_number;
use fizz_wire as wire;
use futures_util::future::join_all;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    app::App,
    deploy::request::{parse_service_map, parse_services},
    extract::{self, PathParams, QueryParams},
    lookup::{self, Filter},
    members::fan_out::{self, Scope},
    plans::planned_container,
    problem::{ApiError, ApiResult},
    render,
};

const DEFAULT_SIGNAL: &str = "SIGKILL";

/// The services that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ServicesQuery {
    /// Only services of this project.
    project: Option<String>,
}

pub(super) async fn list(
    State(app): State<App>,
    QueryParams(query): QueryParams<ServicesQuery>,
) -> ApiResult<Json<Vec<wire::Service>>> {
    let view = app.backend.view();
    let project = query.project.as_deref().map(lookup::parse_project).transpose()?;
    let all = view.state.services().iter();
    let all = all.filter(|(key, _)| {
        app.projects.includes(&key.project)
            && project.as_ref().is_none_or(|project| *project == key.project)
    });
    let now = (app.backend.clock)().wall;
    Ok(Json(all.map(|(key, entry)| render::service(&view, key, entry, now)).collect()))
}

pub(super) async fn get_one(
    State(app): State<App>,
    PathParams((project, service)): PathParams<(String, String)>,
) -> ApiResult<Json<wire::Service>> {
    let view = app.backend.view();
    let key = parse_key(&project, &service)?;
    let record = view
        .state
        .services()
        .get(&key)
        .ok_or_else(|| ApiError::NotFound { kind: "service", name: key.to_string() })?;
    Ok(Json(render::service(&view, &key, record, (app.backend.clock)().wall)))
}

/// Parses the names of a project and a service.
pub(super) fn parse_key(project: &str, service: &str) -> ApiResult<ServiceKey> {
    let project = lookup::parse_project(project)?;
    let service = lookup::parse_service(service)?;
    Ok(ServiceKey { project, service })
}

pub(super) async fn apply_action(
    State(app): State<App>,
    scope: Scope,
    PathParams(project): PathParams<String>,
    extract::Json(action): extract::Json<wire::ServiceAction>,
) -> ApiResult<Response> {
    let project = lookup::parse_project(&project)?;
    let mut problems = Vec::new();
    let services = parse_services("services", &action.services, &mut problems);
    let payload = action.clone();
    let is_kill = action.action == wire::ServiceVerb::Kill;
    // A forced removal with a timeout is a stop with that timeout, followed by the removal.
    let stop_grace = if action.force { action.timeout_ms.map(Millis) } else { None };
    let verb = match verb(action, &mut problems) {
        Some(verb) if problems.is_empty() => verb,
        Some(_) | None => return Err(ApiError::Invalid(problems)),
    };
    let event = app.backend.events.last();
    if let Some(grace) = stop_grace {
        let stop = ServiceVerb::Stop(Some(grace));
        app.send_change(Request::Services(project.clone(), services.clone(), stop)).await?;
    }
    app.send_change(Request::Services(project.clone(), services.clone(), verb)).await?;
    let mut warnings = vec![];
    if is_kill && app.is_plan() {
        announce_signal(&app, &project, &services, payload.signal.as_deref());
    } else if is_kill && scope == Scope::Cluster {
        // A signal is not part of the replicated state, so the request is sent to each node that has containers.
        let view = app.backend.view();
        let services = services.into_iter().collect();
        let filter = Filter { project: Some(project.clone()), services, ..Filter::default() };
        let nodes = fan_out::nodes_with_containers(&view, &filter, |record| record.state.is_up());
        let (dead, nodes): (Vec<_>, Vec<_>) = nodes
            .into_iter()
            .partition(|node| view.unreachable_state(*node) == Some(NodeState::Dead));
        warnings.extend(
            dead.into_iter().map(|node| fan_out::no_answer_warning(&view, node, "it is dead")),
        );
        let path = format!("/v1/deployments/{project}/actions");
        let requests = nodes.into_iter().map(|node| {
            let app = &app;
            let path = &path;
            let payload = &payload;
            async move { fan_out::post_to_member::<wire::Accepted>(app, node, path, payload).await }
        });
        join_all(requests).await.into_iter().collect::<ApiResult<Vec<_>>>()?;
    }
    let headers = fan_out::warning_headers(&warnings);
    Ok((StatusCode::ACCEPTED, headers, Json(wire::Accepted { event })).into_response())
}

/// Adds the containers that a signal would reach to the plan.
fn announce_signal(
    app: &App,
    project: &ProjectName,
    services: &[ServiceName],
    signal: Option<&str>,
) {
    let view = app.backend.view();
    let running = view.state.containers().filter(|it| {
        it.state.is_up()
            && it.service.project == *project
            && is_selected(&view, services, &it.service)
    });
    app.announce(|plan| {
        for container in running {
            if view.is_dead(container.node) {
                let name = &container.name;
                plan.warnings.push(format!("{name} gets no signal, as its node is dead"));
            } else {
                let action = wire::ContainerAction::Kill;
                plan.containers.push(planned_container(&view, container, action));
            }
        }
        if !plan.containers.is_empty() {
            plan.steps.push(format!("Fizz sends the signal {}", signal.unwrap_or(DEFAULT_SIGNAL)));
        }
    });
}

/// Whether an action on these services, or on all if there are none, applies to a service or to its init container.
fn is_selected(view: &NodeView, services: &[ServiceName], key: &ServiceKey) -> bool {
    let initialized = render::spec_of(view, key).and_then(|spec| spec.init_container_of());
    services.is_empty()
        || services.iter().any(|name| *name == key.service || initialized == Some(name.as_str()))
}

/// Converts an action for the node. A field that does not apply to the action is a problem, and never ignored.
fn verb(action: wire::ServiceAction, problems: &mut Vec<String>) -> Option<ServiceVerb> {
    use wire::ServiceVerb as V;
    let allowed_fields: &[&str] = match &action.action {
        V::Start | V::Force => &[],
        V::Stop => &["timeout_ms", "index"],
        V::Restart => &["timeout_ms", "no_deps", "index", "rolling"],
        V::Kill => &["signal"],
        V::Remove => &["timeout_ms", "force", "volumes"],
        V::Scale => &["scale"],
        V::Other(name) => {
            problems.push(format!(
                "action: unknown value `{name}`; use start, stop, restart, kill, remove, scale or force"
            ));
            return None;
        }
    };
    let fields = [
        ("timeout_ms", action.timeout_ms.is_some()),
        ("signal", action.signal.is_some()),
        ("force", action.force),
        ("volumes", action.volumes),
        ("no_deps", action.no_deps),
        ("scale", !action.scale.is_empty()),
        ("index", action.index.is_some()),
        ("rolling", action.rolling),
    ];
    for (field, _) in
        fields.iter().filter(|(field, is_set)| *is_set && !allowed_fields.contains(field))
    {
        problems.push(format!("{field}: not supported by `{}`; omit it", action.action));
    }
    if let Some(signal) = action.signal.as_ref().filter(|it| signal_number(it).is_none()) {
        problems
            .push(format!("signal: `{signal}` is unknown; use a name such as SIGHUP, or a number"));
    }
    if action.index.is_some() && (action.services.is_empty() || action.rolling) {
        problems.push("index: needs `services`, and can't be combined with `rolling`".to_owned());
    }
    let grace = action.timeout_ms.map(Millis);
    let no_deps = action.no_deps;
    let slot = action.index.map(Slot);
    match action.action {
        V::Start => Some(ServiceVerb::Start),
        V::Force => Some(ServiceVerb::Force),
        V::Stop => {
            Some(slot.map_or(ServiceVerb::Stop(grace), |it| ServiceVerb::StopReplica(it, grace)))
        }
        V::Restart => Some(match slot {
            Some(slot) => ServiceVerb::RestartReplica(slot, grace),
            None if action.rolling => ServiceVerb::RollingRestart { grace, no_deps },
            None => ServiceVerb::Restart { grace, no_deps },
        }),
        V::Kill => {
            Some(ServiceVerb::Kill(action.signal.unwrap_or_else(|| DEFAULT_SIGNAL.to_owned())))
        }
        V::Remove => Some(ServiceVerb::Remove { force: action.force, volumes: action.volumes }),
        V::Scale => Some(ServiceVerb::Scale(parse_service_map("scale", action.scale, problems))),
        V::Other(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(action: wire::ServiceAction) -> Result<ServiceVerb, Vec<String>> {
        let mut problems = Vec::new();
        match verb(action, &mut problems) {
            Some(verb) if problems.is_empty() => Ok(verb),
            Some(_) | None => Err(problems),
        }
    }

    #[test]
    fn the_default_signal_is_sigkill() {
        let kill = wire::ServiceAction { action: "kill".into(), ..Default::default() };
        assert_eq!(parse(kill), Ok(ServiceVerb::Kill("SIGKILL".into())));
    }

    #[test]
    fn an_unknown_signal_is_refused() {
        let kill = wire::ServiceAction {
            action: "kill".into(),
            signal: Some("HUPP".into()),
            ..Default::default()
        };
        assert!(parse(kill).unwrap_err()[0].contains("`HUPP` is unknown"));
    }

    #[test]
    fn a_field_of_another_action_is_refused() {
        let stop = wire::ServiceAction {
            action: "stop".into(),
            signal: Some("SIGHUP".into()),
            force: true,
            ..Default::default()
        };
        assert_eq!(parse(stop).unwrap_err().len(), 2);
        let unknown = wire::ServiceAction { action: "pause".into(), ..Default::default() };
        assert!(parse(unknown).unwrap_err()[0].contains("use start"));
    }
}
