//! Versions of deployments, rollbacks, rollouts, and the placement of replicas.

use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
};
use fizz_node::{
    MigrateToMeshRequest, Refusal, Request, Response as NodeResponse, RollbackRequest, RolloutVerb,
    last_version_with_data, rollback_target, snapshots_of_version,
};
use fizz_wire as wire;
use serde::Deserialize;
use utoipa::IntoParams;

use super::{history::audit::add_callers, services::parse_key, volume_reverts, volumes};
use crate::{
    access::confinement::{self, Trust},
    app::App,
    deploy::{moving_in, request::parse_services},
    extract::{self, PathParams, QueryParams},
    lookup,
    members::fan_out::{Scope, warning_headers},
    problem::{ApiError, ApiResult},
    render::{self, rollouts},
};

/// What to list of each version.
#[derive(Deserialize, IntoParams)]
pub(super) struct RevisionsQuery {
    /// Also look up who applied it. This may ask other nodes.
    #[serde(default)]
    callers: bool,
}

pub(super) async fn history(
    State(app): State<App>,
    scope: Scope,
    PathParams(project): PathParams<String>,
    QueryParams(query): QueryParams<RevisionsQuery>,
) -> ApiResult<Json<Vec<wire::Revision>>> {
    let view = app.backend.view();
    let name = lookup::deployed_project(&app.backend.view(), &project)?;
    let mut revisions = rollouts::history(&view, &name, (app.backend.clock)().wall);
    if query.callers {
        add_callers(&app, scope, &name, &mut revisions).await;
    }
    Ok(Json(revisions))
}

pub(super) async fn roll_back(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
    extract::Json(payload): extract::Json<wire::Rollback>,
) -> ApiResult<Response> {
    let dry_run = payload.dry_run;
    let with_data = payload.with_data;
    let variant = if with_data { Request::RollbackWithData } else { Request::Rollback };
    let mut request = rollback_request(&project, payload)?;
    if with_data {
        choose_version_with_data(&app, &mut request).await?;
    }
    // An access token without `--trusted` must not gain access to the node or to other projects.
    if trust != Trust::Trusted {
        let existing = volumes::existing_names(&app, &request.project).await;
        let view = app.backend.view();
        let (key, version) = rollback_target(&view.state, &request)?;
        confinement::check_rollback(&view, trust, &request, &version, &existing)?;
        // Pins the version that was checked, as others may be deployed meanwhile.
        request.version = Some(key.version);
        request.content = Some(key.content.to_string());
    }
    apply(&app, project, variant(Box::new(request)), dry_run).await
}

/// Pins the version of a rollback with data, and checks that its snapshots exist.
async fn choose_version_with_data(app: &App, request: &mut RollbackRequest) -> ApiResult<()> {
    let state = &app.backend.view().state;
    let project = lookup::deployed_project(&app.backend.view(), request.project.as_str())?;
    if request.service.is_some() {
        return Err(ApiError::Refused(Refusal::Conflict(format!(
            "the data belongs to a version of the whole project: run `fizz rollback {project} --with-data`"
        ))));
    }
    if request.version.is_none() {
        let key = last_version_with_data(state, &project)?;
        request.version = Some(key.version);
        request.content = Some(key.content.to_string());
        // An update that is applied meanwhile has a newer snapshot.
        let current = state.deployments().get(&project).map(|deployment| deployment.version);
        request.if_version = request.if_version.or(current);
    }
    let (key, record) = rollback_target(state, request)?;
    volume_reverts::check_snapshots(app, &snapshots_of_version(state, (&key, &record))?).await
}

/// Moves a deployment's networks to the mesh, which spans all nodes.
pub(super) async fn migrate(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
    extract::Json(payload): extract::Json<wire::Migrate>,
) -> ApiResult<Response> {
    let wire::Migrate { if_version, dry_run } = payload;
    let name = lookup::parse_project(&project)?;
    let view = app.backend.view();
    let mut warnings = vec![];
    if let Some(spec) = &view.extended_project(&name)
        && view.address_plan.is_some()
        && !view.state.uses_overlay(&name)
    {
        // The plan of a migration has no errors, so its dry run is refused, too.
        warnings = moving_in::check(&app, spec, trust, false).await?.warnings;
    }
    let request = Request::Migrate(MigrateToMeshRequest { project: name, if_version, dry_run });
    apply_with_warnings(&app, project, request, dry_run, warnings).await
}

/// Sends a request that the node plans first. Responds with the plan, or with the new version.
async fn apply(app: &App, project: String, request: Request, dry_run: bool) -> ApiResult<Response> {
    apply_with_warnings(app, project, request, dry_run, vec![]).await
}

/// Like [`apply`], and adds warnings to the plan.
async fn apply_with_warnings(
    app: &App,
    project: String,
    request: Request,
    dry_run: bool,
    warnings: Vec<fizz_node::FieldError>,
) -> ApiResult<Response> {
    let event = app.backend.events.last();
    let NodeResponse::Planned(mut planned) = app.send_request(request).await? else {
        return Err(unexpected_response());
    };
    planned.warnings.extend(warnings);
    let version = planned.version;
    let plan = render::plan(&app.backend.view(), project, *planned);
    Ok(if dry_run {
        Json(plan).into_response()
    } else {
        (StatusCode::ACCEPTED, Json(wire::Deployed { version, plan, event })).into_response()
    })
}

fn rollback_request(project: &str, payload: wire::Rollback) -> ApiResult<RollbackRequest> {
    let project = lookup::parse_project(project)?;
    let mut problems = Vec::new();
    let service = parse_services("service", payload.service.as_slice(), &mut problems).pop();
    if payload.content.is_some() && payload.version.is_none() {
        problems.push("content: selects among versions of one number; set `version`".to_owned());
    }
    if payload.run_migrations && payload.skip_migrations {
        problems.push("skip_migrations: contradicts `run_migrations`; set only one".to_owned());
    }
    if !problems.is_empty() {
        return Err(ApiError::Invalid(problems));
    }
    let wire::Rollback { version, content, run_migrations, if_version, dry_run, .. } = payload;
    Ok(RollbackRequest {
        project,
        service,
        version,
        content,
        runs_migrations: run_migrations,
        if_version,
        dry_run,
    })
}

/// Pauses, resumes, promotes or aborts rollouts.
pub(super) async fn control(
    State(app): State<App>,
    PathParams(project): PathParams<String>,
    extract::Json(payload): extract::Json<wire::RolloutAction>,
) -> ApiResult<Response> {
    let project = lookup::parse_project(&project)?;
    let mut problems = Vec::new();
    let services = parse_services("services", &payload.services, &mut problems);
    let verb = match verb(payload.action) {
        Ok(verb) if problems.is_empty() => verb,
        Ok(_) => return Err(ApiError::Invalid(problems)),
        Err(why) => {
            problems.push(why);
            return Err(ApiError::Invalid(problems));
        }
    };
    let event = app.send_change(Request::Rollout(project, services, verb)).await?;
    Ok((StatusCode::ACCEPTED, Json(wire::Accepted { event })).into_response())
}

fn verb(action: wire::RolloutVerb) -> Result<RolloutVerb, String> {
    match action {
        wire::RolloutVerb::Pause => Ok(RolloutVerb::Pause),
        wire::RolloutVerb::Resume => Ok(RolloutVerb::Resume),
        wire::RolloutVerb::Promote => Ok(RolloutVerb::Promote),
        wire::RolloutVerb::Abort => Ok(RolloutVerb::Abort),
        wire::RolloutVerb::Other(other) => {
            Err(format!("action: unknown value `{other}`; use pause, resume, promote or abort"))
        }
    }
}

pub(super) async fn explain(
    State(app): State<App>,
    PathParams((project, service)): PathParams<(String, String)>,
) -> ApiResult<Json<wire::Explanation>> {
    let key = parse_key(&project, &service)?;
    let NodeResponse::Explained(explanation) =
        app.send_request(Request::Explain(key.clone())).await?
    else {
        return Err(unexpected_response());
    };
    let now = (app.backend.clock)().wall;
    Ok(Json(rollouts::explanation(&app.backend.view(), &key, *explanation, now)))
}

/// The number of replicas to plan for.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct ScalePlanQuery {
    /// The new number of replicas.
    replicas: u32,
}

pub(super) async fn plan_scale(
    State(app): State<App>,
    PathParams((project, service)): PathParams<(String, String)>,
    QueryParams(query): QueryParams<ScalePlanQuery>,
) -> ApiResult<(HeaderMap, Json<Vec<wire::DataChange>>)> {
    let request = Request::PlanScale(parse_key(&project, &service)?, query.replicas);
    let NodeResponse::Planned(plan) = app.send_request(request).await? else {
        return Err(unexpected_response());
    };
    let warnings: Vec<String> = plan.warnings.into_iter().map(|it| it.message).collect();
    let changes = plan.data.into_iter().map(render::data_change).collect();
    Ok((warning_headers(&warnings), Json(changes)))
}

pub(super) async fn rebalance(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::Rebalance>,
) -> ApiResult<Json<Vec<wire::Move>>> {
    let request = Request::Rebalance { dry_run: payload.dry_run };
    let NodeResponse::Moves(moves) = app.send_request(request).await? else {
        return Err(unexpected_response());
    };
    let view = app.backend.view();
    Ok(Json(moves.into_iter().map(|replica| rollouts::replica_move(&view, replica)).collect()))
}

fn unexpected_response() -> ApiError {
    ApiError::Internal("the node returned an unexpected response".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_content_prefix_needs_a_version() {
        let mut payload = wire::Rollback::default();
        payload.service = Some("a b".into());
        payload.content = Some("1a2b".into());
        let Err(ApiError::Invalid(problems)) = rollback_request("shop", payload) else {
            panic!("not refused")
        };
        assert_eq!(problems.len(), 2, "{problems:?}");
    }

    #[test]
    fn an_unknown_action_is_refused_with_the_known_ones() {
        assert_eq!(verb("promote".into()), Ok(RolloutVerb::Promote));
        assert!(verb("undo".into()).unwrap_err().contains("use pause, resume, promote or abort"));
    }
}
