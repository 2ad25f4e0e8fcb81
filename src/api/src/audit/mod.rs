//! Records the audit trail: each change, each access to a container's processes or files, and each refusal.
//!
//! A request is recorded on the node where it enters the cluster, which knows its client.

mod details;
pub(crate) mod local_caller;
mod refusals;

use std::sync::{Arc, Mutex};

use axum::{
    body::Body,
    extract::{FromRequestParts, MatchedPath, RawPathParams, Request, State},
    http::{StatusCode, request::Parts},
    middleware::Next,
    response::Response,
};
use fizz_io::{lock, random};
use fizz_model::WallTime;
use fizz_wire::{AuditEntry, Caller, CallerKind};
use http_body_util::BodyExt;
use zeroize::Zeroizing;

use crate::{
    app::App,
    lookup,
    server::connection::{Peer, VerifiedToken},
    table::route_map::RouteMap,
};
use refusals::RefusalLimiter;

/// What the audit trail records of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AuditRule {
    /// Only the requests that are refused.
    Refusals,
    /// All requests.
    Requests,
    /// All requests but dry runs, with the names in their JSON bodies.
    RequestsWithNames,
}

/// Why a visitor was refused, as an extension of the response. Nothing else in the entry tells who that was.
#[derive(Clone)]
pub(crate) struct RefusalReason(pub(crate) String);

/// The rules of all routes.
pub(super) type AuditRules = RouteMap<AuditRule>;

/// The state of the middleware.
pub(super) struct Auditor {
    app: App,
    rules: AuditRules,
    refusals: Mutex<RefusalLimiter>,
}

/// A request in progress. It is recorded when this is dropped, which also happens if the client disconnects.
struct Pending {
    auditor: Arc<Auditor>,
    rule: AuditRule,
    entry: AuditEntry,
    token: VerifiedToken,
    /// What the handler has read of a JSON body.
    body: Arc<Mutex<Zeroizing<Vec<u8>>>>,
    /// Whether the request can create versions of projects.
    may_deploy: bool,
}

impl Auditor {
    pub(super) fn new(app: &App, rules: AuditRules) -> Self {
        Self { app: app.clone(), rules, refusals: Mutex::default() }
    }
}

/// The middleware.
pub(super) async fn audit(
    State(auditor): State<Arc<Auditor>>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, mut body) = request.into_parts();
    let route = parts
        .extensions
        .get::<MatchedPath>()
        .map(|route| route.as_str().to_owned())
        .unwrap_or_default();
    let rule = auditor.rules.get(&route, &parts.method).unwrap_or(AuditRule::Refusals);
    let caller = match parts.extensions.get::<Peer>().copied() {
        Some(Peer::Local(process)) if rule != AuditRule::Refusals => {
            local_caller::identify(process).await
        }
        Some(Peer::Client(address)) => {
            let address = Some(address.ip().to_canonical().to_string());
            Caller { kind: CallerKind::Anonymous, address, ..Caller::default() }
        }
        Some(Peer::Local(_) | Peer::Member(_)) | None => {
            return next.run(Request::from_parts(parts, body)).await;
        }
    };
    let entry = AuditEntry { caller, ..describe(&auditor.app, &route, &mut parts).await };
    let may_deploy = (route.starts_with("/v1/deployments") && !route.ends_with("/run"))
        || route == "/v1/secrets/{name}/rotate";
    let bytes_max = auditor.app.limits.json_bytes_max;
    let mut pending =
        Pending { auditor, rule, entry, token: <_>::default(), body: <_>::default(), may_deploy };
    parts.extensions.insert(pending.token.clone());
    if rule == AuditRule::RequestsWithNames {
        let copy = Arc::clone(&pending.body);
        body = Body::new(body.inspect_frame(move |frame| {
            let mut copy = lock(&copy);
            if copy.len() <= bytes_max
                && let Some(data) = frame.data_ref()
            {
                copy.extend_from_slice(data);
            }
        }));
    }
    let response = next.run(Request::from_parts(parts, body)).await;
    pending.entry.status = Some(response.status().as_u16());
    if let Some(RefusalReason(reason)) = response.extensions().get() {
        pending.entry.details.insert("reason".to_owned(), details::shortened(reason));
    }
    response
}

/// What a request's line says. A container is looked up now, as the request may remove it.
async fn describe(app: &App, route: &str, parts: &mut Parts) -> AuditEntry {
    let view = app.backend.view();
    let mut entry = AuditEntry {
        at_ms: (app.backend.clock)().wall.0,
        node: view.name_of(view.me),
        method: details::shortened(parts.method.as_str()),
        path: details::shortened(parts.uri.path()),
        details: details::of_query(&parts.uri),
        ..AuditEntry::default()
    };
    entry.project = entry.details.remove("project");
    let params = RawPathParams::from_request_parts(parts, &()).await;
    for (name, value) in params.iter().flatten() {
        if name == "project" {
            entry.project = Some(details::shortened(value));
        } else if route.starts_with("/v1/containers/")
            && let Ok(container) = lookup::container(&view, value)
        {
            entry.project = Some(container.service.project.to_string());
            entry.details.insert("container".to_owned(), container.name.to_string());
        } else if route.starts_with("/v1/nodes/")
            && let Ok((_, node)) = lookup::node(&view, value)
        {
            entry.details.insert("on_node".to_owned(), node.name.to_string());
        }
    }
    entry
}

impl Pending {
    /// Completes the entry. `None` if the request is not recorded.
    fn finish(&mut self) -> Option<AuditEntry> {
        let app = &self.auditor.app;
        let mut entry = std::mem::take(&mut self.entry);
        if let Some((token, person)) = self.token.0.get() {
            entry.caller.kind = CallerKind::Token;
            entry.caller.name = person.clone().unwrap_or_else(|| token.to_string());
            entry.caller.as_user = person.is_some().then(|| token.to_string());
        }
        let is_refused = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN]
            .iter()
            .any(|status| entry.status == Some(status.as_u16()));
        let body = details::of_body(&lock(&self.body));
        let has_failed = entry.status.is_some_and(|status| status >= 400);
        // `fizz up` begins with a dry run, so one that fails is the only trace of an attempt.
        let is_harmless = self.rule == AuditRule::Refusals
            || entry.caller.kind == CallerKind::Anonymous
            || (body.is_dry_run && !has_failed);
        if is_harmless && !is_refused {
            return None;
        }
        entry.project = body.project.or(entry.project);
        entry.details.extend(body.details);
        if entry.details.contains_key("on_node") && entry.path.ends_with("/labels") {
            entry.details.insert("labels".to_owned(), body.keys);
        }
        // Other requests that fail may have had an effect.
        let had_no_effect = is_refused || entry.status == Some(404) || body.is_dry_run;
        if had_no_effect && [CallerKind::Token, CallerKind::Anonymous].contains(&entry.caller.kind)
        {
            let mut refusals = lock(&self.auditor.refusals);
            let omitted = refusals.admit(&entry.caller.name, (app.backend.clock)().monotonic)?;
            entry.omitted_refusals = (omitted > 0).then_some(omitted);
        }
        if self.may_deploy && !has_failed {
            let view = app.backend.view();
            let projects = view
                .projects
                .keys()
                .filter(|name| entry.project.as_ref().is_none_or(|own| own == name.as_str()));
            let newest = projects.filter_map(|name| view.state.revisions_of(name).last());
            let created = newest
                .filter(|(_, it)| it.created_by == view.me && WallTime(entry.at_ms) <= it.created);
            entry.versions =
                created.map(|(key, _)| (key.project.to_string(), key.version)).collect();
        }
        Some(AuditEntry { id: format!("{:016x}", random::number()), ..entry })
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(entry) = self.finish() {
            self.auditor.app.backend.history.record_audit(&entry);
        }
    }
}
