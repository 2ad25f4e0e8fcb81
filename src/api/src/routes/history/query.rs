//! A query of the history, and the answers of all nodes to it.

use axum::http::HeaderMap;
use fizz_history::Selection;
use fizz_model::WallTime;
use fizz_node::NodeView;
use serde::{Deserialize, de::DeserializeOwned};
use utoipa::IntoParams;

use crate::{
    app::App,
    lookup,
    members::fan_out::{self, Scope},
    problem::ApiResult,
};

/// The number of entries after which a node ends a page.
pub(super) const PAGE_LENGTH: usize = 5000;

/// The part of the history that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct HistoryQuery {
    /// Only entries of this project.
    pub(super) project: Option<String>,
    /// Only entries of these services, separated by commas. They need not exist any more.
    pub(super) service: Option<String>,
    /// Only entries of this time or later.
    pub(super) since_ms: Option<u64>,
    /// Only entries of this time or earlier.
    pub(super) until_ms: Option<u64>,
}

impl HistoryQuery {
    pub(super) fn selection(&self, app: &App) -> ApiResult<Selection> {
        let services = self.service.iter().flat_map(|list| list.split(','));
        Ok(Selection {
            since: WallTime(self.since_ms.unwrap_or(0)),
            until: WallTime(self.until_ms.unwrap_or(u64::MAX)),
            visible: app.projects.clone(),
            project: self.project.as_deref().map(lookup::parse_project).transpose()?,
            services: services
                .map(|name| Ok(lookup::parse_service(name)?.to_string()))
                .collect::<ApiResult<_>>()?,
        })
    }
}

/// The path of the request for a selection to another member. Names need no escapes.
pub(super) fn member_path(path: &str, selection: &Selection) -> String {
    let mut path = format!("{path}?since_ms={}&until_ms={}", selection.since.0, selection.until.0);
    if let Some(project) = &selection.project {
        path.push_str(&format!("&project={project}"));
    }
    if !selection.services.is_empty() {
        path.push_str(&format!(
            "&service={}",
            Vec::from_iter(selection.services.clone()).join(",")
        ));
    }
    path
}

/// The answers of this node and, for a client, of all others, with a warning for each that is missing.
pub(super) async fn gather<T: DeserializeOwned>(
    app: &App,
    scope: Scope,
    path: &str,
    own: impl Future<Output = Result<T, fizz_history::Error>>,
) -> ApiResult<(Vec<T>, HeaderMap)> {
    if scope == Scope::Node {
        return Ok((vec![own.await?], HeaderMap::new()));
    }
    let view = app.backend.view();
    let headers = HeaderMap::new();
    let others = fan_out::fetch_documents(app, fan_out::live_members(&view), path, &headers);
    let (own, (others, mut warnings)) = tokio::join!(own, others);
    if let Err(why) = &own {
        warnings.push(unreadable(&view, why));
    }
    let dead = dead_nodes(&view).map(|name| {
        format!("node {name} is dead; its history is shown as far as other nodes have copies")
    });
    warnings.extend(dead);
    let answers = own.into_iter().chain(others.into_iter().map(|(_, answer)| answer));
    Ok((answers.collect(), fan_out::warning_headers(&warnings)))
}

pub(super) fn unreadable(view: &NodeView, why: &fizz_history::Error) -> String {
    format!("the history of node {} can't be read: {why}", view.name_of(view.me))
}

pub(super) fn dead_nodes(view: &NodeView) -> impl Iterator<Item = String> {
    view.state
        .members()
        .filter(|(id, _)| view.is_dead(*id))
        .map(|(_, record)| record.name.to_string())
}
