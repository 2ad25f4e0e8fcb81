//! Authenticates and authorizes the requests of remote clients by their access tokens, before anything else is done.
//! Only the routes with which a browser signs in need no token.
//!
//! This happens on the node where a request enters the cluster. When that node forwards the request to other members, a
//! header lists the projects that the client may see.
//!
//! Unless the token is trusted, its client is *confined*: it gets no access to the node or to other projects through
//! containers.

use axum::{
    body::Body,
    extract::{FromRequestParts, MatchedPath, Query, RawPathParams, Request, State},
    http::{HeaderMap, header, request::Parts},
    middleware::Next,
    response::{IntoResponse, Response},
};
use fizz_cluster::{
    access::{Target, authorize, check_console, find_grant, find_login, person_of},
    state::GrantRecord,
};
use fizz_model::{AccessToken, GrantName, LoginCode, ProjectName, ProjectRights};
use fizz_node::{NodeView, sources::with_previews};
use fizz_wire as wire;
use serde::Deserialize;

use super::{
    confinement::{self, Trust},
    rights::{DEFAULT_PS_OPTIONS, Right, RouteScope},
};
use crate::{
    app::App,
    extract, lookup,
    problem::{ApiError, ApiResult},
    server::connection::{Peer, TokenInUse, VerifiedToken},
};

const NO_TOKEN: &str = "the request has no access token";

/// Enough for an authorization code, which has about 2 KiB at Microsoft Entra.
const VISITOR_BODY_BYTES_MAX: usize = 16 << 10;

/// The verified credential of a remote client's request.
#[derive(Clone)]
pub(crate) struct Authenticated {
    pub(crate) name: GrantName,
    pub(crate) grant: GrantRecord,
    /// Whether it is a browser's login to the console, and not an access token.
    pub(crate) is_login: bool,
}

impl Authenticated {
    /// Whose login it is. `None` for an access token.
    pub(crate) fn person(&self, view: &NodeView) -> Option<String> {
        person_of(&view.state, &self.name).filter(|_| self.is_login).map(str::to_owned)
    }
}

/// The middleware that passes on only authorized requests. Requests over the Unix socket have all rights.
pub(crate) async fn guard(State(app): State<App>, mut request: Request, next: Next) -> Response {
    match request.extensions().get::<Peer>() {
        Some(Peer::Client(_)) if is_for_visitors(&app, &request) => {
            match admit_visitor(&app, request).await {
                Ok(request) => next.run(request).await,
                Err(failure) => failure.into_response(),
            }
        }
        Some(Peer::Client(_)) => match authorize_request(&app, request).await {
            Ok((request, token)) => {
                let mut response = next.run(request).await;
                response.extensions_mut().insert(token);
                response
            }
            Err(failure) => failure.into_response(),
        },
        Some(Peer::Member(_)) => match super::visible_projects::read(request.headers()) {
            Ok(projects) => {
                request.extensions_mut().insert(projects);
                next.run(request).await
            }
            Err(failure) => failure.into_response(),
        },
        Some(Peer::Local(_)) => next.run(request).await,
        None => ApiError::Unauthenticated(NO_TOKEN.to_owned()).into_response(),
    }
}

fn is_for_visitors(app: &App, request: &Request) -> bool {
    let route = request.extensions().get::<MatchedPath>();
    let right = route.and_then(|route| app.rights.get(route.as_str(), request.method()));
    right.is_some_and(|right| right.scope == RouteScope::Visitor)
}

/// Returns a request without a credential, if its body is small.
async fn admit_visitor(app: &App, request: Request) -> ApiResult<Request> {
    require_current_state(&app.backend.view())?;
    let (parts, body) = request.into_parts();
    let bytes = extract::read_body(body, app, VISITOR_BODY_BYTES_MAX).await?;
    Ok(Request::from_parts(parts, Body::from(bytes)))
}

fn require_current_state(view: &NodeView) -> ApiResult<()> {
    if view.cluster.as_ref().is_some_and(|cluster| !cluster.ready) {
        let why = "it does not know yet which access tokens were revoked while it was offline";
        return Err(ApiError::NotReady(vec![why.to_owned()]));
    }
    Ok(())
}

/// Returns the request and its token's name, if the token's grant covers the request.
async fn authorize_request(app: &App, mut request: Request) -> ApiResult<(Request, GrantName)> {
    let view = app.backend.view();
    require_current_state(&view)?;
    let loader = request.extensions().get::<Authenticated>().cloned();
    let has_token = loader.is_none();
    let caller = loader.map_or_else(|| authenticate(app, &view, request.headers()), Ok)?;
    let name = &caller.name;
    let mut grant = caller.grant.clone();
    if has_token {
        grant.projects = with_previews(&view.state, &grant.projects);
    }
    let grant = &grant;
    request.extensions_mut().insert(caller.clone());
    if has_token && let Some(in_use) = request.extensions().get::<TokenInUse>() {
        in_use.set(name, grant);
    }
    if let Some(VerifiedToken(verified)) = request.extensions().get() {
        verified.get_or_init(|| (name.clone(), caller.person(&view)));
    }
    request.extensions_mut().insert(grant.projects.clone());
    request.extensions_mut().insert(Trust::from_grant(grant));
    let Some(route) = request.extensions().get::<MatchedPath>() else {
        // No route matches. Any authenticated client may learn that.
        return Ok((request, name.clone()));
    };
    let path = request.uri().path().to_owned();
    let method = request.method();
    let right = app.rights.get(route.as_str(), method);
    let right = right.ok_or_else(|| ApiError::WrongMethod { method: method.to_string(), path })?;
    Ok((check_right(app, &view, (name, grant), right, request).await?, name.clone()))
}

fn authenticate(app: &App, view: &NodeView, headers: &HeaderMap) -> ApiResult<Authenticated> {
    let credential = bearer_token(headers)?;
    let now = (app.backend.clock)().wall;
    if let Some(code) = LoginCode::of_secret(credential) {
        let (name, grant) = find_login(&view.state, &code, now).map_err(refused)?;
        return Ok(Authenticated { name, grant: grant.clone(), is_login: true });
    }
    let token = parse_token(credential)?;
    let found = find_grant(&view.state, app.backend.authority.id(), &token, now);
    let (name, grant) = found.map_err(refused)?;
    if headers.contains_key(wire::header::CONSOLE) {
        check_console(&view.state, grant).map_err(refused)?;
    }
    Ok(Authenticated { name: name.clone(), grant: GrantRecord::clone(grant), is_login: false })
}

fn parse_token(text: &str) -> ApiResult<AccessToken> {
    text.parse().map_err(refused)
}

fn refused(why: impl ToString) -> ApiError {
    ApiError::Unauthenticated(why.to_string())
}

/// The credential in the `Authorization` header.
fn bearer_token(headers: &HeaderMap) -> ApiResult<&str> {
    let no_token = || ApiError::Unauthenticated(NO_TOKEN.to_owned());
    let value = headers.get(header::AUTHORIZATION).ok_or_else(no_token)?;
    let (scheme, token) =
        value.to_str().ok().and_then(|text| text.split_once(' ')).ok_or_else(no_token)?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(no_token());
    }
    Ok(token)
}

/// Returns the request, if the grant has the role and covers the projects that its route needs. `view` is a snapshot of
/// the replicated state.
async fn check_right(
    app: &App,
    view: &NodeView,
    (token, grant): (&GrantName, &GrantRecord),
    right: Right,
    request: Request,
) -> ApiResult<Request> {
    let authorize_target = |target: Target<'_>| {
        authorize(grant, right.role, target)
            .map_err(|why| ApiError::Denied { token: token.clone(), why })
    };
    // First without a project, so that the body is not read when the role does not suffice.
    authorize_target(Target::Common)?;
    let (mut parts, body) = request.into_parts();
    let body = match right.scope {
        RouteScope::Common | RouteScope::Visitor => body,
        RouteScope::Engine => {
            require_engine(view, Trust::from_grant(grant), &mut parts).await?;
            body
        }
        RouteScope::Cluster => {
            authorize_target(Target::Cluster)?;
            body
        }
        RouteScope::Project => {
            authorize_target(Target::Project(&lookup::parse_project(
                &path_param(&mut parts, "project").await?,
            )?))?;
            body
        }
        RouteScope::Container => {
            container_project(view, grant, &mut parts).await?;
            body
        }
        RouteScope::ProcessList => {
            container_project(view, grant, &mut parts).await?;
            if has_ps_options(&parts)? {
                Trust::from_grant(grant).require_trusted("choosing the options of `ps`")?;
            }
            body
        }
        RouteScope::Processes | RouteScope::Command => {
            let project = container_project(view, grant, &mut parts).await?;
            confinement::require_confined_project(view, &project, Trust::from_grant(grant))?;
            let is_command = right.scope == RouteScope::Command;
            if !grant.trusted && is_command { require_unprivileged(app, body).await? } else { body }
        }
        RouteScope::Filtered => {
            if let Some(project) = queried_project(&parts)? {
                authorize_target(Target::Project(&project))?;
            }
            body
        }
        RouteScope::Model if grant.projects.is_all() => body,
        RouteScope::Model => {
            let bytes = extract::read_body(body, app, app.limits.json_bytes_max).await?;
            authorize_target(Target::Project(&deployed_project(&bytes)?))?;
            Body::from(bytes)
        }
    };
    Ok(Request::from_parts(parts, body))
}

/// Fails unless the client may build and share images on the node that the path names, or else on this one.
async fn require_engine(view: &NodeView, trust: Trust, parts: &mut Parts) -> ApiResult<()> {
    if trust == Trust::Trusted {
        return Ok(());
    }
    let needed = ProjectRights { build: true, data: false };
    trust.require_rights(needed, "building or sharing an image on a node")?;
    // Another node does not know the token, so it would not confine the build.
    let names_node =
        parts.extensions.get::<MatchedPath>().is_some_and(|it| it.as_str().contains("{id}"));
    if names_node && lookup::node(view, &path_param(parts, "id").await?)?.0 != view.me {
        trust.require_trusted("building or sharing an image on another node")?;
    }
    Ok(())
}

/// The project of the container that the path names, if the grant covers it.
async fn container_project(
    view: &NodeView,
    grant: &GrantRecord,
    parts: &mut Parts,
) -> ApiResult<ProjectName> {
    let id = path_param(parts, "id").await?;
    let project = lookup::container(view, &id).map(|found| found.service.project.clone());
    if grant.projects.is_all() {
        return project;
    }
    // Another project's container is reported as not found, so that its existence is not revealed.
    match project {
        Ok(project) if grant.projects.includes(&project) => Ok(project),
        Ok(_) | Err(_) => Err(ApiError::NotFound { kind: "container", name: id }),
    }
}

/// Returns the body of an `Exec`, if its command is not privileged.
async fn require_unprivileged(app: &App, body: Body) -> ApiResult<Body> {
    let bytes = extract::read_body(body, app, app.limits.json_bytes_max).await?;
    let exec: wire::Exec =
        serde_json::from_slice(&bytes).map_err(|why| ApiError::Body(why.to_string()))?;
    if exec.privileged {
        Trust::Confined(ProjectRights::NONE).require_trusted("a privileged command")?;
    }
    Ok(Body::from(bytes))
}

/// A path parameter.
async fn path_param(parts: &mut Parts, name: &str) -> ApiResult<String> {
    let params = RawPathParams::from_request_parts(parts, &()).await;
    let params = params.map_err(|why| ApiError::Query(why.body_text()))?;
    let param = params.iter().find(|(param_name, _)| *param_name == name);
    param
        .map(|(_, value)| value.to_owned())
        .ok_or_else(|| ApiError::Internal(format!("the route has no `{name}` in its path")))
}

/// The project that a query names.
fn queried_project(parts: &Parts) -> ApiResult<Option<ProjectName>> {
    #[derive(Deserialize)]
    struct ProjectQuery {
        project: Option<String>,
    }
    let Query(query) = Query::<ProjectQuery>::try_from_uri(&parts.uri)
        .map_err(|why| ApiError::Query(why.body_text()))?;
    query.project.as_deref().map(lookup::parse_project).transpose()
}

/// Whether a query has other options for `ps` than the default ones.
fn has_ps_options(parts: &Parts) -> ApiResult<bool> {
    let Query(query) = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri)
        .map_err(|why| ApiError::Query(why.body_text()))?;
    Ok(query.iter().any(|(name, value)| name == "ps" && value != DEFAULT_PS_OPTIONS))
}

/// The project that a deploy request names in its Compose model. A body with two models or two names is refused.
fn deployed_project(json: &[u8]) -> ApiResult<ProjectName> {
    #[derive(Deserialize)]
    struct Deploy {
        model: Model,
    }
    #[derive(Deserialize)]
    struct Model {
        name: String,
    }
    let deploy: Deploy =
        serde_json::from_slice(json).map_err(|why| ApiError::Body(why.to_string()))?;
    lookup::parse_project(&deploy.model.name)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn a_model_has_one_project() {
        let project =
            |json: &str| deployed_project(json.as_bytes()).ok().map(|name| name.to_string());
        let deploy = r#"{"dry_run": true, "model": {"services": {}, "name": "shop"}}"#;
        assert_eq!(project(deploy).as_deref(), Some("shop"));
        assert_eq!(project(r#"{"model": {"name": "shop", "name": "blog"}}"#), None);
        assert_eq!(project(r#"{"model": {"name": "shop"}, "model": {"name": "blog"}}"#), None);
        assert_eq!(project(r#"{"model": {}}"#), None);
    }

    /// The error for a request with this `Authorization` header.
    fn message(value: Option<&'static str>) -> String {
        let mut headers = HeaderMap::new();
        if let Some(value) = value {
            headers.insert(header::AUTHORIZATION, HeaderValue::from_static(value));
        }
        bearer_token(&headers).and_then(parse_token).unwrap_err().to_string()
    }

    #[test]
    fn a_missing_or_malformed_token_is_reported() {
        for missing in [None, Some(""), Some("Basic YTpi"), Some("Bearer")] {
            assert_eq!(message(missing), NO_TOKEN);
        }
        let malformed = message(Some("bearer fizz-access-abc"));
        assert!(malformed.contains("an access token has 110 characters"), "{malformed}");
    }
}
