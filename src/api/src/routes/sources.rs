//! `/v1/sources`: the Git repositories and pasted files from which the nodes deploy projects.

use axum::{Json, extract::State, http::StatusCode};
use fizz_cluster::state::{
    PASTED_FILES, RELEASE_TAGS, RepositoryRecord, SealedSecret, SourceRecord, SourceSecret,
};
use fizz_model::{
    ContentHash, ProjectName,
    git::{GitRef, GitUrl, default_folder},
};
use fizz_node::{
    NodeView,
    sources::{SourceRequest, followers, webhook_path},
};
use fizz_wire::{self as wire, SourceVerb};

use super::{
    previews::{require_data_origin, require_same_previews},
    source_access::{controlled_project, open, require_settings, seal, send},
    source_logs::{LogQuery, log},
    variables::check_variables,
};
use crate::{
    access::{
        confinement::Trust,
        rights::{
            RouteScope::{Filtered, Project},
            deploy, read,
        },
    },
    app::App,
    extract::{self, PathParams},
    lookup::parse_project,
    pasted_files::PastedFiles,
    problem::{ApiError, ApiResult},
    render::{self, source_settings::parse_source},
    table::Route,
};

const CREDENTIAL_BYTES_MAX: usize = 4 << 10;
const HOST_KEYS_MAX: usize = 8;

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/sources", read(Filtered), list)
            .summary("Lists the sources of projects")
            .list_response::<wire::Source>("Sources"),
        Route::get("/v1/sources/{project}", read(Project), get_one)
            .summary("Shows the source of a project")
            .response::<wire::Source>("200", "The source"),
        Route::put("/v1/sources/{project}", deploy(Project), set)
            .summary("Lets a project follow a Git repository or a pasted Compose file")
            .json_body::<wire::SetSource>()
            .response::<wire::Source>("200", "The source, which a node will deploy"),
        Route::delete("/v1/sources/{project}", deploy(Project), remove)
            .planned()
            .summary("Removes the source of a project, which keeps running")
            .empty_response("204", "The source is removed"),
        Route::post("/v1/sources/{project}/actions", deploy(Project), act)
            .planned()
            .summary("Syncs, pauses or resumes a source, approves its changes to data, or refreshes a preview")
            .json_body::<wire::SourceAction>()
            .response::<wire::Source>("200", "The source"),
        Route::post("/v1/sources/{project}/plan", deploy(Project), plan)
            .summary("Plans the deployment of a source, and changes nothing")
            .json_body::<wire::PlanSource>()
            .response::<wire::SourcePlan>("200", "The plan"),
        Route::get("/v1/sources/{project}/log", deploy(Project), log)
            .summary("Shows the output of the last attempt to deploy a source, or of a version")
            .query::<LogQuery>()
            .response::<wire::SourceLog>("200", "Lines of the output"),
        Route::get("/v1/sources/{project}/file", deploy(Project), file)
            .summary("Shows a pasted Compose file and the files beside it")
            .response::<wire::SourceFile>("200", "The file"),
        Route::get("/v1/sources/{project}/webhook", deploy(Project), webhook)
            .audited()
            .summary("Shows the URLs and the secret of a repository's webhook")
            .response::<wire::Webhook>("200", "The webhook"),
    ]
}

async fn list(State(app): State<App>) -> Json<Vec<wire::Source>> {
    let view = app.backend.view();
    let visible = view.sources().filter(|source| app.projects.includes(source.project));
    Json(visible.map(|source| render::source(&view, &source)).collect())
}

async fn get_one(
    State(app): State<App>,
    PathParams(project): PathParams<String>,
) -> ApiResult<Json<wire::Source>> {
    show(&app, &parse_project(&project)?)
}

fn show(app: &App, project: &ProjectName) -> ApiResult<Json<wire::Source>> {
    let view = app.backend.view();
    Ok(Json(render::source(&view, &view.source(project).ok_or_else(|| no_source(project))?)))
}

fn no_source(project: &ProjectName) -> ApiError {
    ApiError::NotFound { kind: "source", name: project.to_string() }
}

fn existing(view: &NodeView, project: &ProjectName) -> ApiResult<SourceRecord> {
    view.source(project).map(|it| it.record.clone()).ok_or_else(|| no_source(project))
}

async fn set(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
    extract::Json(payload): extract::Json<wire::SetSource>,
) -> ApiResult<Json<wire::Source>> {
    let project = controlled_project(&app, trust, &project)?;
    let view = app.backend.view();
    let mut source =
        parse_source(&payload.settings, present_folder(&view, &project)).map_err(invalid)?;
    if !payload.prereleases.unwrap_or_else(|| follows_prereleases_by_default(&view, &project)) {
        source = source.without_prereleases();
    }
    require_settings(&app, trust, &project, &source, payload.settings.folder.is_some())?;
    require_data_origin(&app, trust, &project, &source)?;
    if !payload.remove_previews {
        require_same_previews(&view, &project, &source)?;
    }
    let files = requested_files(&app, &project, payload.file.clone(), payload.other_files.clone())?;
    let (repository, file) = match (&source.git, files) {
        (Some((url, _)), None) => {
            (Some(prepare_repository(&app, trust, url, &payload).await?), None)
        }
        (None, Some(files)) => {
            (None, Some(seal(&app, SourceSecret::File(project.clone()), &files.encode())?))
        }
        (Some(_), Some(_)) | (None, None) => {
            return Err(invalid("a source has either a `url` or a `file`".to_owned()));
        }
    };
    send(&app, &project, SourceRequest::Set { source: Box::new(source), repository, file }).await?;
    show(&app, &project)
}

/// A source that follows prereleases keeps doing so, or it would return to an earlier release. Older nodes can't skip them.
fn follows_prereleases_by_default(view: &NodeView, project: &ProjectName) -> bool {
    let git = view.state.sources().get(project).and_then(|source| source.git.as_ref());
    match git.map(|(_, reference)| reference) {
        Some(GitRef::Tags(_)) => true,
        Some(GitRef::Releases(_)) => false,
        Some(GitRef::DefaultBranch | GitRef::Branch(_)) | None => {
            view.state.supports(RELEASE_TAGS).is_err()
        }
    }
}

/// A project keeps the folder of its data.
#[must_use]
pub fn present_folder(view: &NodeView, project: &ProjectName) -> String {
    let of_source = view.state.sources().get(project).map(|it| &it.folder);
    let deployed = view.state.deployments().get(project).map(|it| &it.working_dir);
    let present = deployed.into_iter().chain(of_source).find(|folder| folder.starts_with('/'));
    present.cloned().unwrap_or_else(|| default_folder(project.as_str()))
}

fn stored_files(app: &App, project: &ProjectName) -> ApiResult<Option<PastedFiles>> {
    let stored = open(app, SourceSecret::File(project.clone()))?;
    stored.map(|text| PastedFiles::decode(&text)).transpose().map_err(ApiError::Conflict)
}

/// The pasted files of a request, if it has a Compose file.
fn requested_files(
    app: &App,
    project: &ProjectName,
    compose: Option<String>,
    others: Option<Vec<wire::PastedFile>>,
) -> ApiResult<Option<PastedFiles>> {
    let (compose, others) = match (compose, others) {
        (None, None) => return Ok(None),
        (None, Some(_)) => return Err(invalid("other_files: they need a `file`".to_owned())),
        (Some(compose), Some(others)) => (compose, others),
        (Some(compose), None) => {
            (compose, stored_files(app, project)?.map(|it| it.others).unwrap_or_default())
        }
    };
    if !others.is_empty()
        && let Err(error) = app.backend.view().state.supports(PASTED_FILES)
    {
        return Err(ApiError::hinted(error.to_string(), "run `fizz cluster upgrade`"));
    }
    PastedFiles::new(compose, others).map(Some).map_err(invalid)
}

/// The keys of a repository open it for all its projects, so a client must have the rights of them all.
fn require_all_followers(app: &App, trust: Trust, url: &GitUrl) -> ApiResult<()> {
    let view = app.backend.view();
    for (project, source) in followers(&view.state, url) {
        if !app.projects.includes(project) || trust.require_control_of(source).is_err() {
            let detail =
                "this repository's keys also serve a project that the access token may not control";
            return Err(ApiError::hinted(detail.to_owned(), "ask an administrator to do this"));
        }
    }
    Ok(())
}

async fn prepare_repository(
    app: &App,
    trust: Trust,
    url: &GitUrl,
    wire::SetSource { token, host_keys, .. }: &wire::SetSource,
) -> ApiResult<(RepositoryRecord, SealedSecret)> {
    require_all_followers(app, trust, url)?;
    let is_unfit = |text: &String| {
        text.len() > CREDENTIAL_BYTES_MAX || text.is_empty() || text.contains(char::is_control)
    };
    let problem = match url.ssh_server() {
        Some(_) if token.is_some() => {
            "token: it works only with an HTTP URL; SSH uses a deploy key"
        }
        None if !host_keys.is_empty() => "host_keys: they work only with an SSH URL",
        _ if token.iter().any(is_unfit) => "token: it must be one line of at most 4 KiB",
        _ if host_keys.len() > HOST_KEYS_MAX
            || host_keys
                .iter()
                .any(|key| is_unfit(key) || render::key_fingerprint(key).is_none()) =>
        {
            "host_keys: give at most 8 keys, each as `ssh-ed25519 AAAA...`"
        }
        Some(_) | None => {
            let prepared =
                app.delivery()?.prepare_repository(url, token.clone(), host_keys.clone()).await;
            return prepared.map_err(|why| ApiError::hinted(why, "nothing was stored"));
        }
    };
    Err(invalid(problem.to_owned()))
}

async fn remove(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
) -> ApiResult<StatusCode> {
    send(&app, &controlled_project(&app, trust, &project)?, SourceRequest::Remove).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn act(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
    extract::Json(payload): extract::Json<wire::SourceAction>,
) -> ApiResult<Json<wire::Source>> {
    // These deploy nothing but what was pushed.
    let is_harmless =
        [SourceVerb::Sync, SourceVerb::Pause].contains(&payload.action) && !payload.force;
    let project =
        controlled_project(&app, if is_harmless { Trust::Trusted } else { trust }, &project)?;
    let request = match payload.action {
        SourceVerb::Sync => SourceRequest::Sync { force: payload.force },
        SourceVerb::Pause => SourceRequest::Pause(true),
        SourceVerb::Resume => SourceRequest::Pause(false),
        SourceVerb::Refresh => SourceRequest::Refresh,
        SourceVerb::Approve => {
            let hash = payload.approval.and_then(|text| u128::from_str_radix(&text, 16).ok());
            let Some(hash) = hash else {
                return Err(invalid("approval: give the `approval` of the source".to_owned()));
            };
            SourceRequest::Approve(ContentHash(hash))
        }
        other @ (SourceVerb::Other(_) | _) => {
            return Err(invalid(format!(
                "action: unknown value `{other}`; use one of {}",
                SourceVerb::SPELLINGS.join(", ")
            )));
        }
    };
    send(&app, &project, request).await?;
    show(&app, &project)
}

async fn plan(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
    extract::Json(mut payload): extract::Json<wire::PlanSource>,
) -> ApiResult<Json<wire::SourcePlan>> {
    let project = controlled_project(&app, trust, &project)?;
    check_variables(&payload.variables)?;
    if payload.trusted {
        trust.require_trusted("a trusted source")?;
    }
    let rights = wire::ProjectRight::parse_list(&payload.allow).map_err(invalid)?;
    trust.require_rights(rights, "this source")?;
    let source = existing(&app.backend.view(), &project);
    match (&payload.file, source) {
        (Some(_), Ok(SourceRecord { git: Some((url, _)), .. })) => {
            return Err(ApiError::hinted(
                format!("`{project}` follows {url}"),
                "edit its Compose file there",
            ));
        }
        (Some(_), _) => {}
        (None, source) => drop(source?),
    }
    let files = requested_files(&app, &project, payload.file.clone(), payload.other_files.take())?;
    payload.other_files = files.map(|it| it.others);
    let planned = app.delivery()?.plan(&project, payload).await;
    Ok(Json(planned.map_err(|why| ApiError::hinted(why, "nothing was changed"))?))
}

async fn file(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
) -> ApiResult<Json<wire::SourceFile>> {
    let project = controlled_project(&app, trust, &project)?;
    let files = stored_files(&app, &project)?;
    let files =
        files.ok_or(ApiError::NotFound { kind: "pasted file", name: project.to_string() })?;
    Ok(Json(wire::SourceFile { file: files.compose, other_files: files.others }))
}

async fn webhook(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
) -> ApiResult<Json<wire::Webhook>> {
    let project = controlled_project(&app, trust, &project)?;
    let view = app.backend.view();
    let Some((url, _)) = existing(&view, &project)?.git else {
        return Err(ApiError::hinted(
            format!("`{project}` follows no repository"),
            "add one with `fizz git add`",
        ));
    };
    let urls = view.webhook_hosts(&url).into_iter().map(|(host, tls)| {
        format!(
            "{}://{host}{}",
            if tls.serves_https() { "https" } else { "http" },
            webhook_path(&url)
        )
    });
    let secret = app.delivery()?.webhook_secret(&url).map_err(ApiError::Conflict)?;
    Ok(Json(wire::Webhook { urls: urls.collect(), secret }))
}

fn invalid(why: String) -> ApiError {
    ApiError::Invalid(vec![why])
}
