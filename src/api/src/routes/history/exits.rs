//! The containers that failed or were removed.

use std::collections::BTreeSet;

use axum::{Json, extract::State, http::HeaderMap};
use fizz_cluster::state::ContainerRecord;
use fizz_history::Selection;
use fizz_node::NodeView;
use fizz_wire::ContainerExit;

use super::query::{HistoryQuery, gather, member_path};
use crate::{app::App, extract::QueryParams, members::fan_out::Scope, problem::ApiResult};

pub(super) const PATH: &str = "/v1/history/exits";

const EXITS_MAX: usize = 100;

pub(super) async fn list(
    State(app): State<App>,
    scope: Scope,
    QueryParams(query): QueryParams<HistoryQuery>,
) -> ApiResult<(HeaderMap, Json<Vec<ContainerExit>>)> {
    let selection = query.selection(&app)?;
    let own = app.backend.history.exits(selection.clone(), EXITS_MAX);
    let (lists, warnings) = gather(&app, scope, &member_path(PATH, &selection), own).await?;
    let mut exits: Vec<ContainerExit> = lists.into_iter().flatten().collect();
    if scope == Scope::Cluster {
        exits.extend(on_dead_nodes(&app.backend.view(), &selection));
    }
    // A container that failed and was then removed has two entries of the same time. That of the removal says more.
    exits.sort_by_key(|exit| std::cmp::Reverse((exit.at_ms, exit.replaced_because.is_some())));
    let mut seen = BTreeSet::new();
    exits.retain(|exit| seen.insert((exit.container.clone(), exit.at_ms)));
    exits.truncate(EXITS_MAX);
    Ok((warnings, Json(exits)))
}

/// The containers that ran on nodes when those died. No node has recorded their end.
fn on_dead_nodes(view: &NodeView, selection: &Selection) -> Vec<ContainerExit> {
    let lost = view
        .state
        .containers()
        .filter(|it| view.is_dead(it.node) && it.state.is_up() && it.one_off.is_none());
    let exits = lost.filter_map(|container| {
        let died = view.cluster.as_ref()?.members.get(&container.node)?.state_since;
        let key = &container.service;
        let node = view.name_of(container.node);
        let is_selected = (selection.since..=selection.until).contains(&died)
            && selection.includes(Some(key.project.as_str()), Some(key.service.as_str()));
        is_selected.then(|| ContainerExit {
            at_ms: died.0,
            container: container.id.to_string(),
            name: container.name.to_string(),
            project: key.project.to_string(),
            service: key.service.to_string(),
            replaced_because: is_replaced(view, container).then(|| "its node died".to_owned()),
            reason: Some(format!("node {node} is dead")),
            node,
            ..ContainerExit::default()
        })
    });
    exits.collect()
}

/// Whether a node that is not dead has a newer container of the same replica.
fn is_replaced(view: &NodeView, container: &ContainerRecord) -> bool {
    let mut others =
        view.state.containers().filter(|it| !view.is_dead(it.node) && it.one_off.is_none());
    others.any(|it| {
        it.service == container.service
            && it.slot == container.slot
            && it.created > container.state_since
    })
}
