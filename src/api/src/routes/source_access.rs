//! What the routes of sources and of variables share: who may use them, their secrets, and their requests to the node.

use fizz_cluster::state::{SOURCES, SealedSecret, SecretPath, SourceSecret};
use fizz_model::ProjectName;
use fizz_node::{Refusal, Request, sources::SourceRequest};

use crate::{
    app::App,
    confinement::Trust,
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
    if view.state.sources().get(&project).is_some_and(|source| source.is_trusted) {
        trust.require_trusted("a trusted source")?;
    }
    Ok(project)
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
