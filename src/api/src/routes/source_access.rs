//! What the routes of sources and of variables share: who may use them, their secrets, and their requests to the node.

use fizz_cluster::state::{SOURCES, SealedSecret, SecretPath, SourceRecord, SourceSecret};
use fizz_compose::{host_paths::is_below, lexical};
use fizz_model::{ProjectName, git::default_folder};
use fizz_node::{Refusal, Request, sources::SourceRequest};

use crate::{
    access::{
        confinement::{Trust, require_confined_project, require_support},
        data_directory,
    },
    app::App,
    lookup::parse_project,
    problem::{ApiError, ApiResult},
};

/// Parses the name of a project whose source the client may control. Whoever controls a trusted one is root on the nodes.
pub(super) fn controlled_project(app: &App, trust: Trust, project: &str) -> ApiResult<ProjectName> {
    let project = parse_project(project)?;
    let view = app.backend.view();
    view.state
        .supports(SOURCES)
        .map_err(|error| ApiError::hinted(error.to_string(), "run `fizz cluster upgrade`"))?;
    if let Some(source) = view.state.sources().get(&project) {
        trust.require_control_of(source)?;
    }
    Ok(project)
}

/// Fails unless the client may give a project this source. `names_folder` is whether the request has the source's folder.
pub(super) fn require_settings(
    app: &App,
    trust: Trust,
    project: &ProjectName,
    source: &SourceRecord,
    names_folder: bool,
) -> ApiResult<()> {
    let view = app.backend.view();
    trust.require_control_of(source)?;
    require_support(&view.state, source.rights)?;
    require_confined_project(&view, project, trust)?;
    let folder = lexical::clean(&source.folder);
    // Not a folder below the one that an administrator has named: a container may have made that a link.
    let is_granted = is_below(&folder, &default_folder(project.as_str()))
        || folder == data_directory::of(&view.state, project);
    if !source.rights.data || is_granted || (trust == Trust::Trusted && names_folder) {
        return Ok(());
    }
    Err(ApiError::Hinted {
        detail: format!(
            "the right `data` would let `{project}` read and change everything below {folder}"
        ),
        hint: format!(
            "to allow that, an administrator adds the source with `--project-directory {folder}`"
        ),
    })
}

pub(super) fn seal(app: &App, secret: SourceSecret, text: &str) -> ApiResult<SealedSecret> {
    let sealed = (app.backend.seal)(&SecretPath::Source(secret), text.as_bytes());
    sealed.map_err(|why| ApiError::Encryption { name: "source".to_owned(), why })
}

pub(super) fn open(app: &App, secret: SourceSecret) -> ApiResult<Option<String>> {
    let opened = app.backend.cluster.open_secret(&SecretPath::Source(secret));
    let opened = opened.map_err(|why| ApiError::Encryption { name: "source".to_owned(), why })?;
    Ok(opened.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

pub(super) async fn send(
    app: &App,
    project: &ProjectName,
    request: SourceRequest,
) -> ApiResult<()> {
    match app.send_change(Request::Source(project.clone(), Box::new(request))).await {
        Err(ApiError::Refused(Refusal::Conflict(why))) => Err(ApiError::hinted(why, "")),
        result => result.map(drop),
    }
}
