//! `/v1/console`: publishes the web console, and approves the logins of browsers.

mod sign_in;
mod single_sign_on;

use std::sync::Arc;

use axum::{Extension, Json, extract::State, http::StatusCode};
use fizz_cluster::{
    access::{Target, authorize},
    state::{
        Change, ConsoleRecord, GrantRecord, LoginRecord, PEOPLE, PersonRecord, ProviderLoginRecord,
    },
    topology::deployed_routes,
};
use fizz_model::{
    AccessRole, HostName, LoginCode, Millis, ProjectPattern, ProjectSelector, WallTime,
};
use fizz_node::{RecordCheck, RecordRequest, Refusal, Request};
use fizz_wire as wire;

use super::grants;
use crate::{
    access::{
        confinement::Trust,
        guard::Authenticated,
        rights::{ADMIN, RouteScope::Common, read},
    },
    app::App,
    audit::local_caller,
    extract,
    lifetime::{self, LOGIN_DAYS_MAX},
    problem::{ApiError, ApiResult},
    server::connection::Peer,
    table::Route,
};

const PATH: &str = "/v1/console";

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    let mut routes = vec![
        Route::get(PATH, read(Common), show)
            .summary("Shows where the web console is published")
            .response::<wire::Console>("200", "The published console"),
        Route::put(PATH, ADMIN, publish)
            .summary("Publishes the web console at a host of the HTTP proxies")
            .json_body::<wire::PublishConsole>()
            .response::<wire::Console>("200", "The published console"),
        Route::delete(PATH, ADMIN, unpublish)
            .summary("Stops publishing the web console, and ends all logins")
            .empty_response("204", "The console is no longer published"),
        Route::post("/v1/console/logins", read(Common), approve)
            .summary("Approves the login of a browser, with at most the caller's rights")
            .json_body::<wire::ApproveLogin>()
            .response::<wire::Grant>("201", "The login"),
        Route::post("/v1/console/logout", read(Common), log_out)
            .summary("Ends the caller's login; an access token stays valid")
            .empty_response("204", "The caller has no login"),
    ];
    routes.extend(single_sign_on::routes());
    routes.extend(sign_in::routes());
    routes
}

async fn show(State(app): State<App>) -> ApiResult<Json<wire::Console>> {
    let view = app.backend.view();
    let console = view.state.console().ok_or(ApiError::NoConsole)?;
    Ok(Json(wire::Console { host: console.host.to_string(), max_role: console.role_max().into() }))
}

async fn publish(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::PublishConsole>,
) -> ApiResult<Json<wire::Console>> {
    let host: HostName = payload.host.parse().map_err(|why| invalid(format!("host: {why}")))?;
    if host.as_str().starts_with('*') {
        return Err(invalid("host: must not be a wildcard".to_owned()));
    }
    let allows_deploy = payload.max_role == wire::AccessRole::Deploy;
    if !allows_deploy && payload.max_role != wire::AccessRole::Read {
        let why = "max_role: use `read` or `deploy`; administrators run `fizz console` on their own machine";
        return Err(invalid(why.to_owned()));
    }
    let view = app.backend.view();
    // A page that a project has served there could have left a service worker in browsers.
    let routes = deployed_routes(&view.projects);
    if let Some(deployed) =
        routes.iter().find(|it| it.route.host.iter().any(|own| own.covers(host.as_str())))
    {
        return Err(ApiError::Refused(Refusal::Conflict(format!(
            "{} has a route for {host}, and the console needs a host of its own: choose another",
            deployed.service
        ))));
    }
    // Browsers keep their secrets at the old host, which any project may then take.
    if view.state.console().is_none_or(|console| console.host != host) {
        delete_logins(&app, |_| true).await?;
    }
    let console = ConsoleRecord { host, allows_deploy };
    let role_max = console.role_max();
    write(&app, RecordRequest::console(Some(console))).await?;
    // These are no longer listed, so they must not return when the limit is raised again.
    delete_logins(&app, |grant| grant.role > role_max).await?;
    show(State(app)).await
}

async fn unpublish(State(app): State<App>) -> ApiResult<StatusCode> {
    write(&app, RecordRequest::console(None)).await?;
    delete_logins(&app, |_| true).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn delete_logins(app: &App, is_selected: impl Fn(&GrantRecord) -> bool) -> ApiResult<()> {
    let view = app.backend.view();
    let selected = view.state.logins().iter().filter(|(_, login)| is_selected(&login.grant));
    let mut requests: Vec<_> =
        selected.map(|(name, _)| RecordRequest::login(name.clone(), None)).collect();
    let selected = view.state.provider_logins().iter().filter(|(_, it)| is_selected(&it.grant));
    requests.extend(selected.map(|(name, _)| RecordRequest::provider_login(name.clone(), None)));
    for request in requests {
        write(app, request).await?;
    }
    Ok(())
}

async fn approve(
    State(app): State<App>,
    approver: Option<Extension<Authenticated>>,
    Extension(peer): Extension<Peer>,
    extract::Json(payload): extract::Json<wire::ApproveLogin>,
) -> ApiResult<(StatusCode, Json<wire::Grant>)> {
    let code: LoginCode = payload.code.parse().map_err(|why| invalid(format!("code: {why}")))?;
    let name = code.name();
    let role: AccessRole =
        payload.role.as_str().parse().map_err(|why| invalid(format!("role: {why}")))?;
    let patterns = payload.projects.iter().map(|text| text.parse::<ProjectPattern>());
    let projects = match patterns.collect::<Result<ProjectSelector, _>>() {
        Ok(_) if payload.projects.is_empty() => {
            approver.as_ref().map_or(&app.projects, |it| &it.grant.projects).clone()
        }
        Ok(projects) => projects,
        Err(why) => return Err(invalid(format!("projects: {why}"))),
    };
    if let Some(problem) = lifetime::problem(payload.ttl_ms, LOGIN_DAYS_MAX) {
        return Err(invalid(problem));
    }
    let view = app.backend.view();
    let now = (app.backend.clock)().wall;
    let mut grant = GrantRecord {
        token: code.id(),
        verifier: code.verifier(),
        role,
        projects: projects.with_rights(grants::parse_rights(&app, &payload.allow, role, false)?),
        trusted: false,
        created: now,
        created_by: view.me,
        expires: now + Millis(payload.ttl_ms),
    };
    if let Some(Extension(approver)) = &approver {
        limit_to(approver, &mut grant)?;
    }
    let login = LoginRecord {
        grant: grant.clone(),
        approver: approver.map(|approver| approver.grant.token),
    };
    write(&app, RecordRequest::login(name.clone(), Some(login))).await?;
    if let Peer::Local(process) = peer
        && view.state.supports(PEOPLE).is_ok()
    {
        let person = PersonRecord {
            name: local_caller::identify(process).await.name,
            expires: grant.expires,
        };
        let change = Change::Person(name.clone(), Some(Arc::new(person)));
        write(&app, RecordRequest { change, feature: PEOPLE, check: RecordCheck::None }).await?;
    }
    Ok((StatusCode::CREATED, Json(grants::grant(&app.backend.view(), &name, &grant))))
}

/// Ensures that a login neither exceeds nor outlives the rights of its approver.
fn limit_to(approver: &Authenticated, login: &mut GrantRecord) -> ApiResult<()> {
    let Authenticated { name, grant, is_login } = approver;
    if *is_login {
        return Err(invalid("a login can't approve other logins; use an access token".to_owned()));
    }
    authorize(grant, login.role, Target::Common)
        .map_err(|why| ApiError::Denied { token: name.clone(), why })?;
    if !grant.projects.covers(&login.projects) {
        let granted = &grant.projects;
        return Err(invalid(format!(
            "projects: the access token `{name}` is only for `{granted}`"
        )));
    }
    Trust::from_grant(grant).require_rights(login.projects.rights(), "approving this login")?;
    login.expires = login.expires.min(grant.expires);
    Ok(())
}

async fn log_out(
    State(app): State<App>,
    caller: Option<Extension<Authenticated>>,
) -> ApiResult<StatusCode> {
    let view = app.backend.view();
    let Some(Extension(Authenticated { name, is_login: true, .. })) = caller else {
        return Ok(StatusCode::NO_CONTENT);
    };
    // The record counts towards the limit of its person or approver until it is deleted, so that nobody can write without end.
    if let Some(login) = view.state.provider_logins().get(&name) {
        let mut ended = ProviderLoginRecord::clone(login);
        ended.grant.expires = WallTime(0);
        write(&app, RecordRequest::provider_login(name, Some(ended))).await?;
    } else if let Some(login) = view.state.logins().get(&name) {
        let mut ended = LoginRecord::clone(login);
        ended.grant.expires = WallTime(0);
        write(&app, RecordRequest::login(name, Some(ended))).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn write(app: &App, request: RecordRequest) -> ApiResult<()> {
    app.send_change(Request::Record(Box::new(request))).await.map(drop)
}

fn invalid(problem: String) -> ApiError {
    ApiError::Invalid(vec![problem])
}
