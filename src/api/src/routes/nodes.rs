//! `/v1/nodes`: lists and removes nodes, and sets their labels and availability.

use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode},
};
use fizz_cluster::state::Availability;
use fizz_model::{NodeId, check_label};
use fizz_node::{NodeView, Request};
use fizz_wire as wire;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    app::App,
    consent,
    extract::{self, PathParams, QueryParams},
    lookup,
    members::fan_out::{self, Scope},
    problem::{ApiError, ApiResult},
    render,
};

/// The nodes that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct NodesQuery {
    /// Include nodes that have left.
    #[serde(default)]
    all: bool,
}

pub(super) async fn list(
    State(app): State<App>,
    QueryParams(query): QueryParams<NodesQuery>,
) -> Json<Vec<wire::Node>> {
    Json(render::nodes(&app.backend.view(), query.all, (app.backend.clock)().wall))
}

pub(super) async fn links(
    State(app): State<App>,
    scope: Scope,
) -> (HeaderMap, Json<Vec<wire::Link>>) {
    let view = app.backend.view();
    let mut members = scope.members_to_ask(&view);
    members.retain(|node| view.unreachable_state(*node).is_none());
    let (mut lists, warnings) =
        fan_out::fetch_lists::<wire::Node>(&app, members, "/v1/nodes").await;
    lists.push((view.me, render::nodes(&view, false, (app.backend.clock)().wall)));
    let links = lists.into_iter().flat_map(|(from, nodes)| {
        let from = view.name_of(from);
        nodes.into_iter().filter(|node| !node.is_self).map(move |node| wire::Link {
            from: from.clone(),
            to: node.name,
            state: node.state,
            round_trip_ms: node.round_trip_ms,
        })
    });
    (fan_out::warning_headers(&warnings), Json(links.collect()))
}

pub(super) async fn get_one(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
) -> ApiResult<Json<wire::Node>> {
    let view = app.backend.view();
    let (id, record) = lookup::node(&view, &id)?;
    Ok(Json(render::node(&view, id, record, (app.backend.clock)().wall)))
}

pub(super) async fn remove(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    QueryParams(query): QueryParams<wire::RemoveNode>,
) -> ApiResult<StatusCode> {
    let node = lookup::node(&app.backend.view(), &id)?.0;
    if app.is_plan() {
        return plan_removal(&app, node, &query).await;
    }
    consent::check_departure(&app, node)?;
    let removed = app.backend.cluster.remove(node, query.force, query.rotate).await;
    removed.map_err(ApiError::Cluster)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Rehearses the removal of a node without its new key, which the daemon would store.
async fn plan_removal(app: &App, node: NodeId, query: &wire::RemoveNode) -> ApiResult<StatusCode> {
    let request = Request::RemoveNode { node, force: query.force, rotation: None };
    match app.send_change(request).await {
        Ok(_) => {}
        Err(ApiError::Refused(refusal)) => return Err(ApiError::Cluster(refusal)),
        Err(failure) => return Err(failure),
    }
    if query.rotate {
        let step = "Fizz rotates the cluster's key, so earlier join tokens are no longer valid";
        app.announce(|plan| plan.steps.push(step.to_owned()));
    }
    Ok(StatusCode::OK)
}

/// Sets this node's availability: open to containers, cordoned or draining. As with labels, a node can change only its
/// own.
pub(super) async fn set_availability(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    extract::Json(payload): extract::Json<wire::Availability>,
) -> ApiResult<Json<wire::Node>> {
    let availability = match payload.availability {
        wire::NodeAvailability::Open => Availability::Schedulable,
        wire::NodeAvailability::Cordoned => Availability::Cordoned,
        wire::NodeAvailability::Draining => Availability::Draining,
        wire::NodeAvailability::Other(other) => {
            let why =
                format!("availability: unknown value `{other}`; use open, cordoned or draining");
            return Err(ApiError::Invalid(vec![why]));
        }
    };
    let view = app.backend.view();
    let node = lookup::node(&view, &id)?.0;
    require_this_node(&view, node)?;
    if view.cluster.is_none() && availability != Availability::Schedulable {
        return Err(ApiError::NoOtherNode);
    }
    app.send_change(Request::SetAvailability(availability)).await?;
    get_one(State(app), PathParams(node.to_string())).await
}

/// Changes this node's labels. A node can change only its own, so requests about other nodes have been forwarded to
/// them.
pub(super) async fn set_labels(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    extract::Json(wire::Labels(labels)): extract::Json<wire::Labels>,
) -> ApiResult<Json<wire::Node>> {
    let node = lookup::node(&app.backend.view(), &id)?.0;
    let problems: Vec<String> =
        labels.iter().filter_map(|(key, value)| check_label(key, value.as_deref()).err()).collect();
    if !problems.is_empty() {
        return Err(ApiError::Invalid(problems));
    }
    require_this_node(&app.backend.view(), node)?;
    app.send_change(Request::SetLabels(labels)).await?;
    get_one(State(app), PathParams(node.to_string())).await
}

/// Fails unless the request is about this node.
pub(super) fn require_this_node(view: &NodeView, node: NodeId) -> ApiResult<()> {
    if node == view.me {
        return Ok(());
    }
    let name = view.name_of(node);
    Err(ApiError::Elsewhere { name: name.clone(), node: name })
}
