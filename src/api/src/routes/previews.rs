//! `/v1/previews`: the previews of a project's branches, and the passes with which browsers visit them.

use axum::{Extension, Json, extract::State};
use fizz_cluster::state::SourceRecord;
use fizz_model::{ProjectName, counted};
use fizz_node::{
    NodeView,
    sources::{parent_of, previews_ended_by},
};
use fizz_wire as wire;

use crate::{
    access::{
        confinement::{Trust, require_confined_project},
        guard::Authenticated,
        rights::{RouteScope::Project, read},
    },
    app::App,
    extract::{self, PathParams},
    lookup::parse_project,
    problem::{ApiError, ApiResult},
    table::Route,
};

/// The most branches that an error names.
const NAMED_BRANCHES_MAX: usize = 5;

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/previews/{project}", read(Project), list)
            .summary("Lists the previews of a project, and the branches that wait for one")
            .list_response::<wire::Preview>("Previews"),
        Route::post("/v1/previews/{project}/visits", read(Project), visit)
            .summary("Returns the pass with which the caller's browser can open the preview of this name")
            .json_body::<wire::VisitPreview>()
            .response::<wire::PreviewPass>("200", "The pass"),
    ]
}

async fn list(
    State(app): State<App>,
    PathParams(project): PathParams<String>,
) -> ApiResult<Json<Vec<wire::Preview>>> {
    let parent = parse_project(&project)?;
    let view = app.backend.view();
    let all = view.branch_previews(&parent, view.deletion_time((app.backend.clock)()));
    let previews = all.into_iter().map(|preview| {
        // The name may be that of another project.
        let hosts =
            if preview.inactivity.is_none() { view.hosts_of(&preview.project) } else { vec![] };
        wire::Preview {
            branch: preview.name.to_owned(),
            project: preview.project.to_string(),
            hosts: hosts.iter().map(ToString::to_string).collect(),
            commit: preview.branch.map(|branch| branch.commit.clone()),
            pushed_ms: preview.branch.map(|branch| branch.pushed.0),
            inactive: preview.inactivity.map(|why| why.to_string()),
        }
    });
    Ok(Json(previews.collect()))
}

async fn visit(
    State(app): State<App>,
    caller: Option<Extension<Authenticated>>,
    PathParams(project): PathParams<String>,
    extract::Json(payload): extract::Json<wire::VisitPreview>,
) -> ApiResult<Json<wire::PreviewPass>> {
    let project = parse_project(&project)?;
    let view = app.backend.view();
    if parent_of(&view.state, &project).is_none() {
        return Err(ApiError::NotFound { kind: "preview", name: project.to_string() });
    }
    // The console sends the pass to this host, which anybody can put into a link.
    if view.hosts_of(&project).iter().all(|host| host.as_str() != payload.host) {
        return Err(ApiError::Invalid(vec![format!(
            "host: it is none of the hosts of `{project}`"
        )]));
    }
    let Some(Extension(caller)) = caller else {
        let detail = "a pass belongs to an access token or to a login".to_owned();
        return Err(ApiError::hinted(
            detail,
            "open the preview in a browser, or send this request with a token",
        ));
    };
    let pass = app.delivery()?.preview_pass(&project, &caller.grant);
    Ok(Json(wire::PreviewPass { pass: pass.map_err(ApiError::Conflict)? }))
}

/// Fails unless the client may read the data that a source gives to previews: it must be able to run commands in the origin.
/// This holds for each change of the source, as its other settings decide who gets that data.
pub(super) fn require_data_origin(
    app: &App,
    trust: Trust,
    project: &ProjectName,
    source: &SourceRecord,
) -> ApiResult<()> {
    let Some(origin) = source.preview_settings().and_then(|it| it.origin.as_ref()) else {
        return Ok(());
    };
    let (view, origin) = (app.backend.view(), &origin.project);
    if !app.projects.includes(origin) {
        return Err(ApiError::hinted(
            format!(
                "the access token may not read the data of `{origin}`, so it can't give that to previews"
            ),
            "ask somebody with the role `deploy` for both projects to do this",
        ));
    }
    if let Some(parent) = parent_of(&view.state, origin) {
        return Err(ApiError::hinted(
            format!("`{origin}` is itself a preview of `{parent}`"),
            "name a real project in `--preview-data`",
        ));
    }
    if origin != project && view.state.deployments().get(origin).is_none() {
        return Err(ApiError::hinted(
            format!("previews can't get the data of `{origin}`, as it is not deployed"),
            "name a project from `fizz ls` in `--preview-data`",
        ));
    }
    require_confined_project(&view, origin, trust)
}

/// Fails if a source would end previews. A mistyped pattern, or a client that does not know their settings, deletes no data.
pub(super) fn require_same_previews(
    view: &NodeView,
    project: &ProjectName,
    source: &SourceRecord,
) -> ApiResult<()> {
    let ended = previews_ended_by(&view.state, project, source);
    if ended.is_empty() {
        return Ok(());
    }
    let mut named = ended[..ended.len().min(NAMED_BRANCHES_MAX)].join(", ");
    if ended.len() > NAMED_BRANCHES_MAX {
        named.push_str(" and others");
    }
    let hint = if source.preview_settings().is_some() {
        "check the URL and the pattern of `--previews`, or add `--prune-previews` to remove them"
    } else {
        "repeat `--previews` and `--preview-domain` to keep them, or add `--no-previews` to remove them"
    };
    let previews = counted(ended.len(), "preview");
    Err(ApiError::hinted(
        format!("these settings would remove {previews} of `{project}` with their data: {named}"),
        hint,
    ))
}
