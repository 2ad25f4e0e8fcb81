//! The audit trail. The role `deploy` reads only the entries about its projects, without the addresses of callers.

use axum::{Extension, Json, extract::State, http::HeaderMap};
use fizz_history::Selection;
use fizz_model::{AccessRole, ProjectName, WallTime};
use fizz_wire::{AuditPage, Revision};

use super::query::{HistoryQuery, PAGE_LENGTH, gather, member_path};
use crate::{
    access::guard::Authenticated,
    app::App,
    extract::QueryParams,
    members::fan_out::{self, Scope},
    problem::ApiResult,
};

pub(super) const PATH: &str = "/v1/audit";

/// How long before a version its request may have arrived.
const REQUEST_TIME_MAX_MS: u64 = 5 * 60_000;

pub(super) async fn list(
    State(app): State<App>,
    scope: Scope,
    caller: Option<Extension<Authenticated>>,
    QueryParams(query): QueryParams<HistoryQuery>,
) -> ApiResult<(HeaderMap, Json<AuditPage>)> {
    let selection = query.selection(&app)?;
    let own = async {
        let page = app.backend.history.audit(selection.clone(), PAGE_LENGTH).await?;
        Ok(AuditPage { entries: page.items, next_ms: page.next.map(|time| time.0) })
    };
    let (pages, warnings) = gather(&app, scope, &member_path(PATH, &selection), own).await?;
    let next_ms = pages.iter().filter_map(|page| page.next_ms).min();
    let mut entries: Vec<_> = pages.into_iter().flat_map(|page| page.entries).collect();
    if let Some(project) = &query.project {
        entries.retain(|entry| {
            entry.project.as_ref() == Some(project) || entry.versions.contains_key(project)
        });
    }
    if let Some(next_ms) = next_ms {
        entries.retain(|entry| entry.at_ms < next_ms);
    }
    entries.sort_by(|a, b| (a.at_ms, &a.id).cmp(&(b.at_ms, &b.id)));
    entries.dedup_by(|a, b| a.id == b.id);
    if caller.is_some_and(|caller| caller.grant.role < AccessRole::Admin) {
        entries.retain_mut(|entry| {
            entry.caller.address = None;
            entry.versions.retain(|project, _| app.is_visible(project));
            entry.project.as_ref().is_some_and(|project| app.is_visible(project))
        });
    }
    Ok((warnings, Json(AuditPage { entries, next_ms })))
}

/// Finds who has applied each version. Other nodes are asked only if this one lacks an entry.
pub(in crate::routes) async fn add_callers(
    app: &App,
    scope: Scope,
    project: &ProjectName,
    revisions: &mut [Revision],
) {
    for revision in revisions.iter_mut() {
        let since = WallTime(revision.at_ms.saturating_sub(REQUEST_TIME_MAX_MS));
        let selection = Selection {
            project: Some(project.clone()),
            ..Selection::between(since, WallTime(revision.at_ms))
        };
        let Ok(page) = app.backend.history.audit(selection, usize::MAX).await else { break };
        let entries = page.items.into_iter().filter(|entry| {
            entry.node == revision.by_name
                && entry.versions.get(project.as_str()) == Some(&revision.version)
        });
        let mut callers = entries.map(|entry| entry.caller);
        // Of several callers whose requests overlapped, any may have applied it.
        revision.caller = callers.next().filter(|first| callers.all(|other| other == *first));
    }
    if revisions.iter().any(|revision| revision.caller.is_none()) {
        let view = app.backend.view();
        let mut nodes = scope.members_to_ask(&view);
        nodes.retain(|node| view.unreachable_state(*node).is_none());
        let path = format!("/v1/deployments/{project}/revisions?callers=true");
        let (lists, _) = fan_out::fetch_lists::<Revision>(app, nodes, &path).await;
        for found in lists.into_iter().flat_map(|(_, list)| list) {
            let same = revisions
                .iter_mut()
                .find(|it| it.version == found.version && it.content == found.content);
            if let Some(revision) = same
                && revision.caller.is_none()
            {
                revision.caller = found.caller;
            }
        }
    }
    // The address is for administrators.
    for caller in revisions.iter_mut().filter_map(|revision| revision.caller.as_mut()) {
        caller.address = None;
    }
}
