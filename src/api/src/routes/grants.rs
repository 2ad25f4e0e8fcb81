//! `/v1/grants`: access tokens. A grant calls its token's hash the *verifier*. `/v1/authority`: the CA certificate by
//! which clients authenticate the nodes.

use axum::{
    Extension, Json,
    extract::State,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use fizz_cluster::{
    access::{login_grant, person_of, valid_logins},
    state::GrantRecord,
};
use fizz_model::{
    AccessRole, AccessToken, GrantName, ProjectPattern, ProjectRights, ProjectSelector, TokenId,
    WallTime,
};
use fizz_node::{NodeView, RecordRequest, Request};
use fizz_wire::{self as wire, ProjectRight};
use zeroize::Zeroizing;

use crate::{
    access::{
        confinement::{Trust, require_support},
        guard::Authenticated,
    },
    app::{App, fill_random, random_bytes},
    extract::{self, PathParams},
    lifetime,
    problem::{ApiError, ApiResult},
};

/// The content type of certificates in PEM (RFC 8555, section 9.1).
pub(super) const PEM: &str = "application/pem-certificate-chain";

/// The maximum lifetime of a token: a year. It bounds how long a revoked token remains valid on a node that the other
/// nodes can't reach.
const TOKEN_DAYS_MAX: u64 = 366;

pub(super) async fn list(State(app): State<App>) -> Json<Vec<wire::Grant>> {
    let view = app.backend.view();
    let tokens = view.state.grants().iter().map(|(name, record)| (name, &**record));
    let all = tokens.chain(valid_logins(&view.state, (app.backend.clock)().wall));
    Json(all.map(|(name, record)| grant(&view, name, record)).collect())
}

pub(super) async fn own(
    State(app): State<App>,
    trust: Trust,
    caller: Option<Extension<Authenticated>>,
) -> Json<wire::Access> {
    let caller = caller.as_deref();
    Json(wire::Access {
        name: caller.map(|caller| caller.name.to_string()),
        person: caller.and_then(|caller| caller.person(&app.backend.view())),
        role: caller.map_or(AccessRole::Admin, |caller| caller.grant.role).into(),
        projects: caller
            .map_or(&app.projects, |caller| &caller.grant.projects)
            .patterns()
            .map(ToString::to_string)
            .collect(),
        expires_ms: caller.map(|caller| caller.grant.expires.0),
        trusted: caller.is_none_or(|caller| caller.grant.trusted),
        allow: ProjectRight::list(trust.rights()),
    })
}

pub(super) fn grant(view: &NodeView, name: &GrantName, record: &GrantRecord) -> wire::Grant {
    // An access token can have the name of a login that has ended.
    let is_login = view.state.grants().get(name).is_none_or(|token| token.token != record.token);
    wire::Grant {
        name: name.to_string(),
        role: record.role.into(),
        projects: record.projects.patterns().map(ToString::to_string).collect(),
        trusted: record.trusted,
        created_ms: record.created.0,
        by: record.created_by.to_string(),
        by_name: view.name_of(record.created_by),
        person: person_of(&view.state, name).filter(|_| is_login).map(str::to_owned),
        expires_ms: record.expires.0,
        allow: ProjectRight::list(record.projects.rights()),
    }
}

/// The rights that are requested for a new access token or login.
pub(super) fn parse_rights(
    app: &App,
    allow: &[ProjectRight],
    role: AccessRole,
    is_trusted: bool,
) -> ApiResult<ProjectRights> {
    let rights = ProjectRight::parse_list(allow).map_err(|why| ApiError::Invalid(vec![why]))?;
    if !rights.is_empty() && (role != AccessRole::Deploy || is_trusted) {
        let why =
            "allow: has an effect only with the role `deploy`, and without `trusted`; omit it";
        return Err(ApiError::Invalid(vec![why.to_owned()]));
    }
    require_support(&app.backend.view().state, rights)?;
    Ok(rights)
}

pub(super) async fn create(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::CreateGrant>,
) -> ApiResult<(StatusCode, Json<wire::NewGrant>)> {
    let GrantRequest { name, role, projects, trusted, ttl_ms } = parse_request(&payload)?;
    let projects = projects.with_rights(parse_rights(&app, &payload.allow, role, trusted)?);
    let mut secret = Zeroizing::new([0; 32]);
    fill_random(&mut *secret)?;
    let id = TokenId(u64::from_be_bytes(random_bytes()?));
    let token = AccessToken::new(id, app.backend.authority.id(), secret);
    let now = (app.backend.clock)().wall;
    let record = GrantRecord {
        token: id,
        verifier: token.verifier(),
        role,
        projects,
        trusted,
        created: now,
        created_by: app.backend.view().me,
        expires: WallTime(now.0.saturating_add(ttl_ms)),
    };
    app.send_change(Request::Record(Box::new(RecordRequest::grant(name, Some(record))))).await?;
    Ok((StatusCode::CREATED, Json(wire::NewGrant { token: token.text().to_string() })))
}

/// A valid [`wire::CreateGrant`].
#[derive(Debug, PartialEq, Eq)]
struct GrantRequest {
    name: GrantName,
    role: AccessRole,
    projects: ProjectSelector,
    trusted: bool,
    ttl_ms: u64,
}

/// Checks a request. The error lists all problems.
fn parse_request(payload: &wire::CreateGrant) -> ApiResult<GrantRequest> {
    let mut problems = Vec::new();
    let name = payload.name.parse::<GrantName>();
    if let Err(why) = &name {
        problems.push(format!("name: {why}"));
    }
    let role = payload.role.as_str().parse::<AccessRole>();
    if let Err(why) = &role {
        problems.push(format!("role: {why}"));
    }
    let role = role.ok();
    let mut projects = Vec::new();
    for text in &payload.projects {
        match text.parse::<ProjectPattern>() {
            Ok(pattern) => projects.push(pattern),
            Err(why) => problems.push(format!("projects: {why}")),
        }
    }
    problems.extend(lifetime::problem(payload.ttl_ms, TOKEN_DAYS_MAX));
    let projects =
        if projects.is_empty() { ProjectSelector::all() } else { projects.into_iter().collect() };
    if role == Some(AccessRole::Admin) && !projects.is_all() {
        let why = "projects: the role `admin` applies to the whole cluster; omit the projects, or use `deploy`";
        problems.push(why.to_owned());
    }
    if role == Some(AccessRole::Read) && payload.trusted {
        problems.push("trusted: has no effect with `read`; omit it, or use `deploy`".to_owned());
    }
    let trusted = payload.trusted || role == Some(AccessRole::Admin);
    match (name, role) {
        (Ok(name), Some(role)) if problems.is_empty() => {
            Ok(GrantRequest { name, role, projects, trusted, ttl_ms: payload.ttl_ms })
        }
        _ => Err(ApiError::Invalid(problems)),
    }
}

pub(super) async fn revoke(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> ApiResult<StatusCode> {
    let name = name.parse().map_err(|why| ApiError::Query(format!("{why}")))?;
    let view = app.backend.view();
    let request = match login_grant(&view.state, &name, (app.backend.clock)().wall) {
        Some(_) if view.state.provider_logins().get(&name).is_some() => {
            RecordRequest::provider_login(name, None)
        }
        Some(_) => RecordRequest::login(name, None),
        None => RecordRequest::grant(name, None),
    };
    app.send_change(Request::Record(Box::new(request))).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn authority(State(app): State<App>) -> Response {
    ([(header::CONTENT_TYPE, PEM)], app.backend.authority.certificate_text()).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn payload(role: &str, projects: &[&str]) -> wire::CreateGrant {
        let projects = projects.iter().map(|text| (*text).to_owned()).collect();
        let name = "ci".into();
        let role = role.into();
        wire::CreateGrant { name, role, projects, trusted: false, ttl_ms: 1, allow: vec![] }
    }

    #[test]
    fn an_error_lists_every_problem_of_a_request() {
        let invalid =
            wire::CreateGrant { name: "-".into(), ttl_ms: 0, ..payload("root", &["Shop"]) };
        let Err(ApiError::Invalid(problems)) = parse_request(&invalid) else {
            panic!("not refused")
        };
        assert_eq!(problems.len(), 4, "{problems:?}");
    }

    #[test]
    fn a_token_is_for_all_projects_unless_some_are_named() {
        assert!(parse_request(&payload("admin", &[])).unwrap().projects.is_all());
        let shop = parse_request(&payload("deploy", &["shop", "shop-*"])).unwrap().projects;
        assert_eq!(shop, "shop,shop-*".parse().unwrap());
        assert!(parse_request(&payload("admin", &["shop"])).is_err(), "an admin may do anything");
    }

    #[test]
    fn only_tokens_that_can_change_projects_can_be_trusted() {
        let trusted = |role: &str, trusted| {
            parse_request(&wire::CreateGrant { trusted, ..payload(role, &[]) })
                .map(|request| request.trusted)
        };
        assert!(!trusted("deploy", false).unwrap() && trusted("deploy", true).unwrap());
        assert!(trusted("admin", false).unwrap(), "an admin may do anything");
        assert!(!trusted("read", false).unwrap() && trusted("read", true).is_err());
    }
}
