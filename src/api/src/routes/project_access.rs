//! `/v1/access/{project}`: the actions that the caller may take in a project. It runs the checks of those actions' routes.

use axum::{Extension, Json, extract::State};
use fizz_cluster::access::{Target, authorize};
use fizz_model::{AccessRole, ProjectName, ProjectRights};
use fizz_wire::{ProjectAccess, ProjectAction};

use super::source_access::controlled_project;
use crate::{
    access::{
        confinement::{Trust, require_confined_project},
        guard::Authenticated,
    },
    app::App,
    extract::PathParams,
    lookup::parse_project,
    problem::{ApiError, ApiResult},
};

pub(super) async fn show(
    State(app): State<App>,
    trust: Trust,
    caller: Option<Extension<Authenticated>>,
    PathParams(name): PathParams<String>,
) -> ApiResult<Json<ProjectAccess>> {
    let project = parse_project(&name)?;
    let role_error = caller
        .and_then(|it| authorize(&it.grant, AccessRole::Deploy, Target::Project(&project)).err())
        .map(|why| why.to_string());
    let source_error = controlled_project(&app, trust, &name).err().map(reason);
    let project_error =
        require_confined_project(&app.backend.view(), &project, trust).err().map(reason);
    let mut access = ProjectAccess::default();
    for (action, error) in [
        (ProjectAction::Operate, None),
        (ProjectAction::Sync, None),
        (ProjectAction::EditSource, source_error),
        (ProjectAction::RollBack, rollback_error(&app, &project, trust).or(project_error.clone())),
        (ProjectAction::Exec, project_error),
    ] {
        if let Some(why) = role_error.clone().or(error) {
            access.denied.insert(action.to_string(), why);
        } else {
            access.allowed.push(action);
        }
    }
    Ok(Json(access))
}

/// The earlier versions of a project that builds are taken to build, too.
fn rollback_error(app: &App, project: &ProjectName, trust: Trust) -> Option<String> {
    let view = app.backend.view();
    let build = view.projects.get(project)?.services.values().any(|service| service.has_build);
    let needed = ProjectRights { build, data: false };
    trust.require_rights(needed, "a version with `build`").err().map(reason)
}

fn reason(error: ApiError) -> String {
    if let ApiError::LeavesProject { violations, .. } = &error
        && let Some(first) = violations.first()
    {
        return first.clone();
    }
    error.to_string()
}
